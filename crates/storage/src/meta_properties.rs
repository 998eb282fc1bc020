//! `meta.properties`: the cluster and node that a directory belongs to.

use crate::disk::{Disk, read_text, replace_file};
use crate::error::StorageError;
use quorate_base::{NodeId, Prng, UtcDate, Uuid};
use quorate_config::Properties;
use std::fmt::Write;
use std::path::{Path, PathBuf};

/// The file, in the root of each log directory.
pub const META_PROPERTIES: &str = "meta.properties";

/// The content of the file. KRaft writes version 1. A broker that has begun with ZooKeeper keeps version 0 for ever.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MetaProperties {
    /// Any text, normally a UUID.
    pub cluster_id: String,
    /// The node that owns the directory.
    pub node_id: NodeId,
    /// The directory's own id (KIP-858). It is missing if a very old Kafka formatted the directory. It is part of a
    /// voter's identity, so it never changes.
    pub directory_id: Option<Uuid>,
}

impl MetaProperties {
    /// Reads the file in `dir`; `None` if the directory is not formatted.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Option<MetaProperties>, StorageError> {
        let file = dir.join(META_PROPERTIES);
        let parsed = match read_text(disk, &file) {
            Ok(None) => return Ok(None),
            Ok(Some(text)) => Self::parse(&text),
            Err(StorageError::BadFile { why, .. }) => Err(Unusable::Damaged(why)),
            Err(error) => return Err(error),
        };
        match parsed {
            Ok(meta) => Ok(Some(meta)),
            Err(Unusable::OtherVersion(why)) => Err(StorageError::BadFile { file, why }),
            Err(Unusable::Damaged(why)) => {
                Err(StorageError::DamagedProperties { dir: dir.to_owned(), why })
            }
        }
    }

    /// Whether the file in `dir` can be read, and has version 0.
    pub fn is_from_zookeeper(disk: &dyn Disk, dir: &Path) -> bool {
        let text = read_text(disk, &dir.join(META_PROPERTIES)).ok().flatten().unwrap_or_default();
        Properties::parse(text.as_bytes(), META_PROPERTIES)
            .is_ok_and(|it| it.get("version").is_some_and(|it| it.value == "0"))
    }

    /// Writes the file in `dir`, durably. `now_ms` is wall time, for the comment that Kafka writes.
    pub fn save(&self, disk: &dyn Disk, dir: &Path, now_ms: i64) -> Result<(), StorageError> {
        replace_file(disk, &dir.join(META_PROPERTIES), self.text(now_ms).as_bytes())
    }

    pub(crate) fn parse(text: &str) -> Result<MetaProperties, Unusable> {
        if text.trim().is_empty() {
            return Err("it is empty".into());
        }
        let properties = Properties::parse(text.as_bytes(), META_PROPERTIES);
        let properties = properties.map_err(|error| error.to_string())?;
        let get = |key: &str| properties.get(key).map(|it| it.value.as_str());
        let id_key = match get("version") {
            Some("1") => "node.id",
            Some("0") => "broker.id",
            Some(other) => {
                let why = format!("it has version {other}, this build reads versions 0 and 1");
                return Err(Unusable::OtherVersion(why));
            }
            None => return Err("it has no version".into()),
        };
        let node_id = get(id_key).ok_or(format!("it has no {id_key}"))?;
        let node_id = node_id.parse::<NodeId>().ok();
        let directory_id = get("directory.id").map(str::parse::<Uuid>).transpose();
        Ok(MetaProperties {
            cluster_id: get("cluster.id").ok_or("it has no cluster.id")?.to_owned(),
            node_id: node_id.ok_or(format!("its {id_key} is not a number from 0 up"))?,
            directory_id: directory_id.map_err(|error| format!("its directory.id: {error}"))?,
        })
    }

    fn text(&self, now_ms: i64) -> String {
        let directory = self.directory_id.map(|id| format!("directory.id={id}\n"));
        format!(
            "#\n#{}\nnode.id={}\n{}version=1\ncluster.id={}\n",
            java_date(now_ms),
            self.node_id,
            directory.unwrap_or_default(),
            escape(&self.cluster_id)
        )
    }
}

/// Why a file cannot be used.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unusable {
    /// Another Kafka or Quorate wrote it.
    OtherVersion(String),
    /// Lines are missing or wrong.
    Damaged(String),
}

impl From<String> for Unusable {
    fn from(why: String) -> Unusable {
        Unusable::Damaged(why)
    }
}

impl From<&str> for Unusable {
    fn from(why: &str) -> Unusable {
        Unusable::Damaged(why.to_owned())
    }
}

/// Draws a directory id that none of the given directories has.
pub fn new_directory_id(prng: &mut Prng, taken: &[(PathBuf, MetaProperties)]) -> Uuid {
    loop {
        let id = Uuid::random(prng);
        if taken.iter().all(|(_, meta)| meta.directory_id != Some(id)) {
            return id;
        }
    }
}

fn escape(value: &str) -> String {
    let mut out = String::new();
    for c in value.chars() {
        match c {
            '\\' | '=' | ':' | '#' | '!' => out.extend(['\\', c]),
            ' '..='~' => out.push(c),
            _ => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    let _ = write!(out, "\\u{unit:04X}");
                }
            }
        }
    }
    out
}

/// `Sun Nov 22 14:16:22 UTC 2026`: the date format in files of `java.util.Properties`.
fn java_date(wall_ms: i64) -> String {
    const DAYS: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let UtcDate { year, month, day, day_of_week, hour, minute, second } = UtcDate::from_ms(wall_ms);
    format!(
        "{} {} {day:02} {hour:02}:{minute:02}:{second:02} UTC {year}",
        DAYS[day_of_week as usize],
        MONTHS[month as usize - 1],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_java() {
        assert_eq!(java_date(1_795_356_982_302), "Sun Nov 22 14:16:22 UTC 2026");
        assert_eq!(java_date(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(java_date(1_709_210_096_000), "Thu Feb 29 12:34:56 UTC 2024");
    }

    #[test]
    fn meta_properties_survive_a_round_trip() {
        for cluster_id in ["AAAAAAAAQACAAAAAAAAAAA", "a=b:c#d!e\\f", "with space", "Zürich 😀"] {
            let cluster_id = cluster_id.to_owned();
            let meta =
                MetaProperties { cluster_id, node_id: NodeId(3), directory_id: Some(Uuid::ONE) };
            assert_eq!(MetaProperties::parse(&meta.text(0)), Ok(meta));
        }
    }

    #[test]
    fn file_of_a_migrated_broker_is_read() {
        let meta = MetaProperties::parse("version=0\nbroker.id=11\ncluster.id=x\n");
        assert_eq!(meta.map(|it| it.node_id), Ok(NodeId(11)));
    }

    #[test]
    fn kafkas_unicode_escapes_are_read() {
        let meta = MetaProperties::parse("version=1\nnode.id=1\ncluster.id=Z\\u00FCrich\n");
        assert_eq!(meta.map(|it| it.cluster_id), Ok("Zürich".to_owned()));
    }

    #[test]
    fn other_versions_differ_from_damaged_files() {
        let parse = |text| MetaProperties::parse(text).unwrap_err();
        assert!(matches!(parse("version=7\n"), Unusable::OtherVersion(why) if why.contains('7')));
        for (text, part) in [
            ("", "empty"),
            ("version=0\nnode.id=4\ncluster.id=x\n", "broker.id"),
            ("#\n#Sun Nov 22 14:16:22 UTC 2026\nnode.id=3\n", "no version"),
            ("version=1\ncluster.id=x\n", "node.id"),
            ("version=1\nnode.id=-4\ncluster.id=x\n", "from 0 up"),
            ("version=1\nnode.id=4\n", "cluster.id"),
        ] {
            let Unusable::Damaged(why) = parse(text) else { panic!("{text}") };
            assert!(why.contains(part), "{why}");
        }
    }
}
