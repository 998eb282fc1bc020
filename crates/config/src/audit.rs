//! The settings `quorate.audit.*`.

use super::values::Values;
use quorate_base::METADATA_DIR;
use std::path::PathBuf;
use std::time::Duration;

/// Settings of the audit log.
#[derive(Clone, Debug)]
pub struct AuditConfig {
    /// `quorate.audit.enable`.
    pub enabled: bool,
    /// `quorate.audit.dir`; `None` means the directory of the metadata log.
    pub dir: Option<PathBuf>,
    /// `quorate.audit.file.bytes`, but at most half of the total. Otherwise the room for a new file would take all closed ones.
    pub file_bytes: u64,
    /// `quorate.audit.file.ms`.
    pub file_age: Duration,
    /// `quorate.audit.total.bytes`.
    pub total_bytes: u64,
    /// `quorate.audit.min.free.bytes`.
    pub min_free_bytes: u64,
    /// `quorate.audit.broker.requests`.
    pub routine: bool,
}

pub(super) fn read_audit(v: &mut Values<'_>) -> AuditConfig {
    let dir = v.present("quorate.audit.dir").map(|property| PathBuf::from(&property.value));
    if dir.iter().flatten().any(|it| it == METADATA_DIR) {
        let why = "Kafka cannot start with other files in __cluster_metadata-0, and repairs move that folder away. Choose another one";
        v.wrong_named("quorate.audit.dir", why);
    }
    let total_bytes: u64 = v.number("quorate.audit.total.bytes");
    AuditConfig {
        enabled: v.boolean("quorate.audit.enable"),
        dir,
        file_bytes: (total_bytes / 2).min(v.number("quorate.audit.file.bytes")),
        file_age: v.millis("quorate.audit.file.ms"),
        total_bytes,
        min_free_bytes: v.number("quorate.audit.min.free.bytes"),
        routine: v.boolean("quorate.audit.broker.requests"),
    }
}
