//! Copies a running quorum's log and builds the image from it. Compares the image with Kafka's checkpoints
//! ([`compare`]), repeats Kafka's decisions ([`decision_check`]), and restores clusters from the copy ([`restore`]).
#![forbid(unsafe_code)]

mod backup;
mod backup_damage;
pub mod compare;
pub mod decision_check;
mod error;
mod follow;
mod mirror;
mod record_key;
mod replica;
pub mod restore;
mod time_target;

pub use backup::Backup;
pub use error::ShadowError;
pub(crate) use error::storage_at;
pub use follow::{
    ColdStart, ComparedCheckpoint, DamagedCheckpoint, HistoryRetention, Shadow, cold_start,
};
pub use mirror::{Mirror, Step, mirrored_cluster};
pub use record_key::RecordKey;
pub use replica::{Applied, Replica, load_snapshot};
pub use time_target::ClockFault;

use std::time::Duration;

/// The connection options if nothing else is configured. The timeouts are short, because a controller may be offline.
pub fn client() -> quorate_client::Options {
    quorate_client::Options {
        client_id: "quorate-shadow".to_owned(),
        connect_timeout: Duration::from_secs(2),
        request_timeout: Duration::from_secs(10),
        ..Default::default()
    }
}
