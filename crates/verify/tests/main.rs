//! The comparer with logs in memory.

mod brokers;
mod cleaner;
mod logs;
mod model;
