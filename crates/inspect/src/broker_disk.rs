//! Recognizes a broker's directory that is not the one with which the broker last ran.

use crate::inspection::Inspection;
use quorate_base::NodeId;
use quorate_metadata::Image;
use std::fmt;

/// A directory that may lack records for which the metadata counts its broker as in sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StaleDisk {
    /// The node id in its `meta.properties`.
    pub broker: NodeId,
    /// It has no metadata log, and an id that the broker has not registered. Otherwise its log is too old.
    is_new: bool,
}

impl StaleDisk {
    /// Compares a directory with the newest metadata. A copy that was made since the broker's last start is not recognized.
    pub fn find(directory: &Inspection, image: &Image) -> Option<StaleDisk> {
        let meta = directory.meta()?;
        let broker = image.cluster.broker(meta.node_id)?;
        // A broker without replicas cannot lose records.
        image.topics.on_broker(broker.id).next()?;
        let end = directory.log_end().offset;
        let is_new =
            end == 0 && meta.directory_id.is_none_or(|it| !broker.directories.contains(&it));
        // A broker is unfenced only after it has read its own registration.
        let is_old = end > 0 && end <= broker.epoch && !broker.fenced;
        (is_new || is_old).then_some(StaleDisk { broker: broker.id, is_new })
    }
}

/// Continues a sentence that begins with the directory.
impl fmt::Display for StaleDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.broker;
        match self.is_new {
            true => write!(
                f,
                "looks like a new disk of broker {id}: it has no metadata log, and an unknown directory.id"
            ),
            false => write!(
                f,
                "looks like an old copy of broker {id}'s disk: its metadata ends before that broker's last start"
            ),
        }
    }
}
