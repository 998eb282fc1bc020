//! Compares two metadata states. They can come from directories, snapshot files or running quorums. The comparison uses
//! the highest offset that both have.

use crate::inspection::{InspectOptions, inspect};
use crate::log_state::ImageAt;
use crate::snapshots;
use quorate_base::{Offset, OffsetAndEpoch, Uuid};
use quorate_client::{LiveError, LiveImage, LiveOptions, Options};
use quorate_config::table::is_hidden;
use quorate_metadata::{
    Change, ConfigResource, ConfigResourceKind, Image, Str, config_record, is_removed_setting,
};
use quorate_storage::{BOOTSTRAP_SNAPSHOT_ID, parse_snapshot_file_name};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

/// Printed instead of a secret.
const HIDDEN: &str = "(secret)";

/// The source of a metadata state.
#[derive(Clone, Debug)]
pub enum Source {
    /// A node's log directory.
    Directory(PathBuf),
    /// A `.checkpoint` file.
    Snapshot(PathBuf),
    /// A running quorum. One controller's address is enough; the state is read from the leader.
    Quorum {
        /// `host:port`.
        address: String,
        /// The connection options.
        client: Options,
    },
}

/// Why two states cannot be compared.
#[derive(Debug, thiserror::Error)]
pub enum CompareError {
    /// The text is neither a file, nor a directory, nor an address.
    #[error("{0} is neither a directory nor a file, nor HOST:PORT")]
    NoSource(String),
    /// Only the name of a snapshot has its offset.
    #[error(
        "the name of {0} does not say at which offset this snapshot ends. Give it its original name, OFFSET-EPOCH.checkpoint"
    )]
    RenamedSnapshot(String),
    /// The source contains no usable metadata.
    #[error("{name} holds no metadata that can be read: {why}")]
    Unusable {
        /// The source as given.
        name: String,
        /// The reason.
        why: String,
    },
    /// The source has no image at this offset.
    #[error("{name} has no metadata as of offset {wanted}: {why}")]
    OutOfReach {
        /// The source as given.
        name: String,
        /// The offset for the comparison.
        wanted: Offset,
        /// What the source has instead.
        why: String,
    },
    /// The running quorum cannot be read.
    #[error("{name}: {source}")]
    Live {
        /// The source as given.
        name: String,
        /// What went wrong.
        source: LiveError,
    },
}

impl Source {
    /// Parses a command line argument. `client` contains the connection options for a running quorum.
    pub fn parse(text: &str, client: &Options) -> Result<Source, CompareError> {
        let path = PathBuf::from(text);
        match std::fs::metadata(&path) {
            Ok(it) if it.is_dir() => Ok(Source::Directory(path)),
            Ok(_) => Ok(Source::Snapshot(path)),
            Err(_) => {
                let port = text.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
                let is_address = port.is_some() && !text.contains('/');
                let address = is_address
                    .then(|| Source::Quorum { address: text.to_owned(), client: client.clone() });
                address.ok_or_else(|| CompareError::NoSource(text.to_owned()))
            }
        }
    }

    fn name(&self) -> String {
        match self {
            Source::Directory(path) | Source::Snapshot(path) => path.display().to_string(),
            Source::Quorum { address, .. } => address.clone(),
        }
    }

    fn is_renamed_snapshot(&self) -> bool {
        let Source::Snapshot(path) = self else { return false };
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        parse_snapshot_file_name(name).is_none() && name != "bootstrap.checkpoint"
    }

    /// The highest offset of the source. A snapshot has only one.
    fn end(&self, timeout: Duration) -> Result<Offset, CompareError> {
        match self {
            Source::Directory(_) => match self.load(None, timeout)?.at.offset {
                // It has only the voters from its format. At offset 0, all logs are the same.
                0 => Err(self.without_records()),
                end => Ok(end),
            },
            Source::Snapshot(path) => Ok(snapshot_id(path).offset),
            Source::Quorum { address, client } => {
                let mut live =
                    LiveImage::new(LiveOptions::anonymous(vec![address.clone()], client.clone()));
                live.catch_up(timeout).map_err(|source| self.live(source))?;
                Ok(live.applied().offset)
            }
        }
    }

    fn without_records(&self) -> CompareError {
        CompareError::Unusable { name: self.name(), why: "it has no records".to_owned() }
    }

    fn live(&self, source: LiveError) -> CompareError {
        CompareError::Live { name: self.name(), source }
    }

    /// Loads the image at `offset`, or at the end.
    pub fn load(&self, offset: Option<Offset>, timeout: Duration) -> Result<ImageAt, CompareError> {
        let unusable = |why: String| CompareError::Unusable { name: self.name(), why };
        let loaded = match self {
            Source::Directory(path) => {
                let options = InspectOptions { stop_at: offset, ..InspectOptions::of(path) };
                let found = inspect(&options);
                let problems = found.findings.iter().filter(|it| it.severity().is_problem());
                let problems: Vec<String> =
                    problems.map(|it| format!("{} ({})", it.kind.text().what, it.place)).collect();
                if offset.is_none() && found.is_image_cut_short() {
                    return Err(unusable(problems.join("; ")));
                }
                let start = found.log.start;
                found.log.image.ok_or_else(|| match offset.filter(|it| *it < start) {
                    Some(wanted) => CompareError::OutOfReach {
                        name: self.name(),
                        wanted,
                        why: format!("its log starts at offset {start}"),
                    },
                    None if problems.is_empty() => self.without_records(),
                    None => unusable(problems.join("; ")),
                })?
            }
            Source::Snapshot(path) => {
                let mut findings = Vec::new();
                let id = snapshot_id(path);
                let (state, image) = snapshots::scan(path, id, &mut findings);
                let why =
                    findings.first().map(|it| format!("{} ({})", it.kind.text().what, it.place));
                let image = image.ok_or_else(|| unusable(why.unwrap_or_default()))?;
                ImageAt { image, at: id, base: id, records: state.records }
            }
            Source::Quorum { address, client } => {
                let mut live =
                    LiveImage::new(LiveOptions::anonymous(vec![address.clone()], client.clone()));
                if let Some(offset) = offset {
                    live = live.stopping_at(offset);
                }
                live.catch_up(timeout).map_err(|source| self.live(source))?;
                let (at, base, records) = (live.applied(), live.base(), live.records());
                ImageAt { image: live.image().clone(), at, base, records }
            }
        };
        match offset {
            Some(wanted) if loaded.at.offset != wanted || loaded.base.offset > wanted => {
                let (at, base) = (loaded.at.offset, loaded.base.offset);
                let why = if base == at {
                    format!("it is a snapshot at offset {at}")
                } else {
                    format!("what can be read goes from offset {base} to {at}")
                };
                Err(CompareError::OutOfReach { name: self.name(), wanted, why })
            }
            _ => Ok(loaded),
        }
    }
}

fn snapshot_id(path: &std::path::Path) -> OffsetAndEpoch {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    parse_snapshot_file_name(name).unwrap_or(BOOTSTRAP_SNAPSHOT_ID)
}

/// Loads both images at the given offset, or at the highest one that both have.
pub fn load_pair(
    a: &Source,
    b: &Source,
    at: Option<Offset>,
    timeout: Duration,
) -> Result<(ImageAt, ImageAt), CompareError> {
    // Two such files need no offset.
    if a.is_renamed_snapshot() != b.is_renamed_snapshot() {
        return Err(CompareError::RenamedSnapshot(
            if a.is_renamed_snapshot() { a } else { b }.name(),
        ));
    }
    let offset = match (at, a, b) {
        (Some(at), ..) => at,
        // A snapshot has only one offset.
        (None, Source::Snapshot(path), _) | (None, _, Source::Snapshot(path)) => {
            snapshot_id(path).offset
        }
        (None, ..) => a.end(timeout)?.min(b.end(timeout)?),
    };
    Ok((a.load(Some(offset), timeout)?, b.load(Some(offset), timeout)?))
}

/// Something that differs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Difference {
    /// The kind of thing: `topic`, `partition`, `config`, ...
    pub kind: &'static str,
    /// Which one it is.
    pub key: String,
    /// The value in the first state. `None` if it is missing there.
    pub a: Option<String>,
    /// The value in the second state.
    pub b: Option<String>,
}

/// All differences, by kind and key.
pub fn differences(a: &Image, b: &Image) -> Vec<Difference> {
    let diff = a.diff(b);
    let mut all: Vec<Difference> = Vec::new();
    let topic_name = |id: Uuid| {
        let topic = a.topics.by_id(id).or_else(|| b.topics.by_id(id));
        topic.map_or_else(|| id.to_string(), |topic| topic.name.to_string())
    };
    all.extend(diff.features().map(|it| of("feature", it.key.to_string(), it)));
    all.extend(diff.brokers().map(|it| of("broker", it.key.to_string(), it)));
    all.extend(diff.controllers().map(|it| of("controller", it.key.to_string(), it)));
    all.extend(diff.topics().map(|it| {
        let key = format!("{} ({})", topic_name(it.key), it.key);
        of("topic", key, it)
    }));
    all.extend(diff.partitions().map(|it| {
        let (id, index) = it.key;
        of("partition", format!("{}-{index} ({id})", topic_name(id)), it)
    }));
    let configs = diff.configs().filter(|it| kept(it.key, it.old) != kept(it.key, it.new));
    all.extend(configs.map(|it| Difference {
        kind: "config",
        key: format!("{:?}", it.key),
        a: it.old.map(|all| settings(it.key.kind, all)),
        b: it.new.map(|all| settings(it.key.kind, all)),
    }));
    all.extend(diff.client_quotas().map(|it| of("client quota", format!("{:?}", it.key), it)));
    all.extend(diff.producer_ids().map(|it| of("producer ids", "next".to_owned(), it)));
    all.extend(diff.acls().map(|it| of("acl", it.key.to_string(), it)));
    // Credentials are secret, so only show that they differ.
    all.extend(diff.scram().map(|it| secret("scram credential", format!("{:?}", it.key), it)));
    all.extend(
        diff.delegation_tokens().map(|it| secret("delegation token", it.key.to_string(), it)),
    );
    all
}

fn of<K, V: Debug>(kind: &'static str, key: String, it: Change<K, V>) -> Difference {
    let text = |value: V| format!("{value:?}");
    Difference { kind, key, a: it.old.map(text), b: it.new.map(text) }
}

/// The settings without those that Kafka has removed. The content hash has only these.
fn kept<'a>(of: &ConfigResource, all: Option<&'a BTreeMap<Str, Str>>) -> Vec<(&'a Str, &'a Str)> {
    let is_kept = |(name, _): &(&Str, &Str)| !is_removed_setting(&config_record(of, name, None));
    all.into_iter().flatten().filter(is_kept).collect()
}

/// The settings of one resource. Values that may be passwords are hidden.
fn settings(kind: ConfigResourceKind, all: &BTreeMap<Str, Str>) -> String {
    let shown =
        |(name, value): (&Str, &Str)| match is_hidden(name, kind == ConfigResourceKind::Broker) {
            true => format!("{name}={HIDDEN}"),
            false => format!("{name}={value}"),
        };
    format!("{{{}}}", all.iter().map(shown).collect::<Vec<_>>().join(", "))
}

fn secret<K, V>(kind: &'static str, key: String, it: Change<K, V>) -> Difference {
    let hidden = |_| HIDDEN.to_owned();
    Difference { kind, key, a: it.old.map(hidden), b: it.new.map(hidden) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_that_kafka_drops_is_no_difference() {
        let topic = ConfigResource { kind: ConfigResourceKind::Topic, name: "orders".into() };
        let mut image = Image::empty();
        for (name, count) in [("message.format.version", 0), ("retention.ms", 1)] {
            image.apply(&config_record(&topic, &name.into(), Some(&"3".into()))).unwrap();
            assert_eq!(differences(&Image::empty(), &image).len(), count, "{name}");
        }
    }

    #[test]
    fn settings_are_shown_without_passwords() {
        let all = BTreeMap::from(
            [("listener.name.x.ssl.key.password", "p1"), ("log.retention.ms", "5")]
                .map(|(name, value)| (Str::from(name), Str::from(value))),
        );
        let shown = "{listener.name.x.ssl.key.password=(secret), log.retention.ms=5}";
        assert_eq!(settings(ConfigResourceKind::Broker, &all), shown);
        let of_plugin = BTreeMap::from([(Str::from("plugin.user.info"), Str::from("a:b"))]);
        assert_eq!(settings(ConfigResourceKind::Broker, &of_plugin), "{plugin.user.info=(secret)}");
    }
}
