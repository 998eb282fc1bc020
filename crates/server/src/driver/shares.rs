//! Limits the number of permits per client, across all of its connections.

use quorate_controller::Client;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Below this number of clients, idle ones are not removed.
const CLIENTS_KEPT: usize = 256;

/// The permits of all clients.
pub struct Shares {
    of_each: usize,
    clients: Mutex<Clients>,
}

#[derive(Default)]
struct Clients {
    all: HashMap<Client, Arc<Semaphore>>,
    /// Idle clients are removed when there are more than this.
    kept: usize,
}

impl Shares {
    /// `of_each` permits per client.
    pub fn new(of_each: usize) -> Shares {
        Shares { of_each, clients: Mutex::default() }
    }

    /// Waits for a permit of this client. Dropping the permit releases it.
    pub async fn take(&self, client: Client) -> Option<OwnedSemaphorePermit> {
        let own = self.semaphore(client);
        // The semaphore is never closed.
        own.acquire_owned().await.ok()
    }

    fn semaphore(&self, client: Client) -> Arc<Semaphore> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if clients.all.len() > clients.kept {
            // A client that waits for a permit, or has one, also holds a reference.
            clients.all.retain(|_, it| Arc::strong_count(it) > 1);
            clients.kept = CLIENTS_KEPT.max(2 * clients.all.len());
        }
        let new = || Arc::new(Semaphore::new(self.of_each));
        clients.all.entry(client).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn clients_that_are_gone_take_no_memory() {
        let shares = Shares::new(1);
        let client = |n: usize| Client::Principal(n.to_string());
        let held = shares.take(client(0)).await;
        for n in 1..10_000 {
            drop(shares.take(client(n)).await);
        }
        assert!(shares.clients.lock().unwrap().all.len() <= CLIENTS_KEPT + 1);
        assert_eq!(shares.semaphore(client(0)).available_permits(), 0, "it is still counted");
        drop(held);
    }
}
