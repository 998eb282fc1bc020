//! Compares an image with a checkpoint of another controller, record by record.
//!
//! The order does not matter, because Kafka takes topics, and some lists within registrations, from hash maps.
//! Everything else must be the same: the set of records, their versions, and every field.

use crate::RecordKey;
use bytes::Bytes;
use quorate_base::OffsetAndEpoch;
use quorate_config::table::is_hidden;
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, is_removed_setting};
use quorate_protocol::MetadataRecord;
use quorate_protocol::control::Voter;
use quorate_storage::{SnapshotReader, StorageError};
use std::collections::BTreeMap;

/// More differences than this are only counted.
const KEPT: usize = 20;

/// A record that differs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// What the record describes, as text.
    pub key: String,
    /// The record's key. `None` for the voter set.
    pub record_key: Option<RecordKey>,
    /// The record from replaying the log. `None` if there is none.
    pub ours: Option<String>,
    /// The record in the checkpoint. `None` if there is none.
    pub theirs: Option<String>,
}

/// The result of a comparison.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Comparison {
    /// The number of records in the checkpoint.
    pub records: u64,
    /// The number of records that differ.
    pub differing: u64,
    /// The first differences, in the checkpoint's order. Records that are missing in the checkpoint come last.
    pub differences: Vec<Difference>,
    /// Settings in the checkpoint whose topics do not exist. They do not count as differences. If a topic is created
    /// and deleted within one round of a Kafka node's image loader, its settings stay in that node's image indefinitely
    /// (observed with 4.3.0). The checkpoints of other nodes do not have them.
    pub orphaned_settings: Vec<String>,
}

impl Comparison {
    fn add(&mut self, difference: Difference) {
        self.differing += 1;
        if self.differences.len() < KEPT {
            self.differences.push(difference);
        }
    }
}

/// The voters according to the log, for the comparison with a checkpoint's header.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QuorumFacts {
    /// The finalized `kraft.version`. `None` if the log does not contain it.
    pub kraft_version: Option<i16>,
    /// The voter set. `None` if the log does not contain it.
    pub voters: Option<Vec<Voter>>,
}

/// Compares the image from replaying the log with the checkpoint at the same offset. Returns an error with the position
/// if the file is damaged.
///
/// `quorum` is `None` if the log before the checkpoint is not available.
pub fn compare(
    ours: &Image,
    quorum: Option<&QuorumFacts>,
    id: OffsetAndEpoch,
    checkpoint: &mut SnapshotReader,
) -> Result<Comparison, StorageError> {
    let mut expected: BTreeMap<RecordKey, (i16, Bytes)> = BTreeMap::new();
    for (record, version) in ours.to_records().filter(|(it, _)| !keeps_nothing(it)) {
        let key = RecordKey::of(&record);
        expected.insert(key, (version, canonical(record, version)));
    }
    let mut result = Comparison::default();
    while let Some(values) = checkpoint.next_values()? {
        for value in values {
            result.records += 1;
            let (record, version) = match MetadataRecord::decode_framed(value) {
                Ok(decoded) => decoded,
                Err(error) => {
                    result.add(Difference {
                        key: format!("record {} of checkpoint {id}", result.records),
                        record_key: None,
                        ours: None,
                        theirs: Some(format!("cannot be decoded: {error}")),
                    });
                    continue;
                }
            };
            let key = RecordKey::of(&record);
            if keeps_nothing(&record) {
                continue;
            }
            if is_orphaned(&record, ours) {
                result.orphaned_settings.push(key.to_string());
                continue;
            }
            let theirs = (version, canonical(record, version));
            let here = expected.remove(&key);
            if here.as_ref() != Some(&theirs) {
                result.add(Difference {
                    key: key.describe(ours),
                    record_key: Some(key),
                    ours: here.as_ref().map(shown),
                    theirs: Some(shown(&theirs)),
                });
            }
        }
    }
    for (key, here) in &expected {
        result.add(Difference {
            key: key.describe(ours),
            record_key: Some(key.clone()),
            ours: Some(shown(here)),
            theirs: None,
        });
    }
    if let Some(quorum) = quorum {
        let theirs = QuorumFacts {
            kraft_version: checkpoint.kraft_version(),
            voters: checkpoint.voters().map(<[Voter]>::to_vec),
        };
        if sorted(quorum) != sorted(&theirs) {
            result.add(Difference {
                key: "the voter set".to_owned(),
                record_key: None,
                ours: Some(format!("{quorum:?}")),
                theirs: Some(format!("{theirs:?}")),
            });
        }
    }
    Ok(result)
}

/// Whether this is a setting of a topic that does not exist. Quorate removes the settings with the topic.
fn is_orphaned(record: &MetadataRecord, ours: &Image) -> bool {
    let MetadataRecord::Config(it) = record else { return false };
    it.resource_type == ConfigResourceKind::Topic as i8
        && ours.topics.by_name(&it.resource_name).is_none()
        && ours.configs.get(&ConfigResource::topic(it.resource_name.as_str())).is_none()
}

/// Whether this is a record without meaning that older releases write into snapshots.
fn keeps_nothing(record: &MetadataRecord) -> bool {
    matches!(record, MetadataRecord::ZkMigrationState(_) | MetadataRecord::NoOp(_))
        || is_removed_setting(record)
}

/// The version and the sorted voters, for the comparison. No recorded version means version 0.
fn sorted(facts: &QuorumFacts) -> (i16, Vec<Voter>) {
    let mut voters = facts.voters.clone().unwrap_or_default();
    voters.sort_by_key(|it| it.key);
    (facts.kraft_version.unwrap_or(0), voters)
}

/// Encodes a record after sorting the lists whose order does not matter.
fn canonical(mut record: MetadataRecord, version: i16) -> Bytes {
    match &mut record {
        MetadataRecord::RegisterBroker(it) => {
            it.features.sort_by(|a, b| a.name.cmp(&b.name));
            it.end_points.sort_by(|a, b| a.name.cmp(&b.name));
            it.log_dirs.sort();
        }
        MetadataRecord::RegisterController(it) => {
            it.features.sort_by(|a, b| a.name.cmp(&b.name));
            it.end_points.sort_by(|a, b| a.name.cmp(&b.name));
        }
        MetadataRecord::ClientQuota(it) => {
            it.entity.sort_by(|a, b| a.entity_type.cmp(&b.entity_type));
        }
        _ => {}
    }
    record.encode_framed(version).expect("a record of that version can be written in it")
}

fn shown((version, bytes): &(i16, Bytes)) -> String {
    match MetadataRecord::decode_framed(bytes.clone()) {
        Ok((record, _)) => format!("version {version}: {:?}", without_secrets(record)),
        Err(error) => format!("version {version}: {error}"),
    }
}

/// Removes secrets, so that users can share the report. It still shows which credentials differ.
pub(crate) fn without_secrets(mut record: MetadataRecord) -> MetadataRecord {
    match &mut record {
        MetadataRecord::Config(it)
            if is_hidden(&it.name, it.resource_type == ConfigResourceKind::Broker.number()) =>
        {
            it.value = it.value.as_ref().map(|_| "(secret)".into());
        }
        MetadataRecord::UserScramCredential(it) => {
            for secret in [&mut it.salt, &mut it.stored_key, &mut it.server_key] {
                *secret = Default::default();
            }
        }
        _ => {}
    }
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::records::{ConfigRecord, UserScramCredentialRecord};

    #[test]
    fn setting_that_kafka_drops_is_no_difference() {
        for (name, is_dropped) in [("message.format.version", true), ("retention.ms", false)] {
            let topic = ConfigResource::topic("t");
            let record = quorate_metadata::config_record(&topic, &name.into(), Some(&"1".into()));
            let mut image = Image::empty();
            image.apply(&record).unwrap();
            assert_eq!(keeps_nothing(&record), is_dropped);
            assert_eq!(image.content_hash() == Image::empty().content_hash(), is_dropped);
        }
    }

    #[test]
    fn a_report_holds_no_secrets() {
        let config = |name: &str| {
            MetadataRecord::Config(ConfigRecord {
                resource_type: 4,
                resource_name: "1".into(),
                name: name.into(),
                value: Some("xyzzy".into()),
                ..Default::default()
            })
        };
        let scram = MetadataRecord::UserScramCredential(UserScramCredentialRecord {
            salt: "xyzzy".into(),
            stored_key: "xyzzy".into(),
            server_key: "xyzzy".into(),
            ..Default::default()
        });
        let tells = |record: MetadataRecord| format!("{:?}", without_secrets(record));
        assert!(tells(config("log.retention.ms")).contains("xyzzy"));
        for secret in [config("ssl.keystore.password"), config("plugin.user.info"), scram] {
            assert!(!tells(secret).contains("xyzzy"));
        }
    }
}
