//! Who changed what: matches the lines of audit logs to the records of the metadata log, and filters the result.

mod audit;
mod entry;
mod time;

pub use audit::{Audit, Line};
pub use entry::{Doubt, Entry, Filter, asker_text, in_order, may_hide_topics};
pub use time::parse_utc;
