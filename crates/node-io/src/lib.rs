//! A node's disk work, without threads: loading an open directory, the jobs of the disk thread and the snapshot thread,
//! and completing responses with bytes from disk. The server runs these jobs on its threads; the simulator calls the
//! same code.
#![forbid(unsafe_code)]

mod disk_reads;
mod log;
mod recover;
mod rescue;
mod shared_topics;
mod snapshots;
mod votes;

pub use disk_reads::{DiskRead, LogSource, read_into_response, read_log, read_snapshot};
pub use log::{RetentionResult, append, apply_retention, sync, truncate};
pub use recover::recover;
pub use rescue::{keep_displaced, rescue};
pub use shared_topics::OwnLog;
pub use snapshots::{InstallError, LoadedSnapshot, SnapshotManager, load_snapshot};
pub use votes::VoteFiles;
