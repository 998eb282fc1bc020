//! `mirror.json`, which marks a directory as a backup or another copy of a quorum's log.

use serde_json::{Value, json};

/// The content of [`crate::COPY_MANIFEST`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyManifest {
    /// The cluster. Kafka's log and snapshots do not name it, so a restore has no other source.
    pub cluster_id: String,
    /// The command that keeps the copy; empty if the file does not say.
    pub purpose: String,
}

impl CopyManifest {
    /// `None` if the text is damaged. Older files have no checksum.
    pub fn parse(text: &str) -> Option<CopyManifest> {
        let fields: Value = serde_json::from_str(text).ok()?;
        let cluster_id = fields["cluster_id"].as_str()?.to_owned();
        let purpose = fields["purpose"].as_str().unwrap_or_default().to_owned();
        let manifest = CopyManifest { cluster_id, purpose };
        fields.get("crc").is_none_or(|it| *it == manifest.crc()).then_some(manifest)
    }

    /// The file's text. `created_ms` counts from 1970, and is only for people.
    pub fn to_text(&self, created_ms: i64) -> String {
        let fields = json!({
            "format": 1,
            "cluster_id": self.cluster_id,
            "purpose": self.purpose,
            "created_ms": created_ms,
            "crc": self.crc(),
        });
        format!("{fields:#}\n")
    }

    fn crc(&self) -> u32 {
        crc32c::crc32c(format!("{} {}", self.cluster_id, self.purpose).as_bytes())
    }
}

#[cfg(test)]
#[test]
fn no_flipped_bit_changes_the_manifest() {
    let manifest =
        CopyManifest { cluster_id: "JEXY6aqzQY-32P5TStzaFg".into(), purpose: "backup".into() };
    let text = manifest.to_text(1);
    assert_eq!(CopyManifest::parse(&text).as_ref(), Some(&manifest));
    for bit in 0..text.len() * 8 {
        let mut bytes = text.clone().into_bytes();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let read = CopyManifest::parse(&String::from_utf8_lossy(&bytes));
        assert!(read.is_none_or(|it| it == manifest), "bit {bit}");
    }
}
