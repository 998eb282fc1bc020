//! A small value that one thread sets, and others read.

use std::sync::{Mutex, PoisonError};

/// Readers get a copy, so none of them keeps a lock. With a `watch` channel, two borrows in one statement can wait for ever behind a
/// writer that came between them.
#[derive(Debug, Default)]
pub struct Latest<T>(Mutex<T>);

impl<T: Clone> Latest<T> {
    /// A copy of the value.
    pub fn get(&self) -> T {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets the value, and returns the previous one.
    pub fn replace(&self, value: T) -> T {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), value)
    }
}
