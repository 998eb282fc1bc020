use crate::pmap::PMap;
use crate::{ApplyErrorKind, Str};
use quorate_protocol::records::ConfigRecord;
use quorate_protocol::{KStr, MetadataRecord};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// What Kafka writes into a snapshot for a kind that it does not know, as 3.9 does for groups. No release uses such a setting.
const UNKNOWN_KIND: i8 = 0;

/// The kinds of resources that have configurations, with Kafka's numbers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(i8)]
pub enum ConfigResourceKind {
    /// 2, named by the topic's name.
    Topic = 2,
    /// Resource type 4. The name is the broker's id; the empty name is the default of all brokers.
    Broker = 4,
    /// 8, log levels; never stored in the log.
    BrokerLogger = 8,
    /// 16, named by the subscription (KIP-714).
    ClientMetrics = 16,
    /// 32, named by the group (KIP-848).
    Group = 32,
}

impl ConfigResourceKind {
    /// The kind with this number in Kafka.
    pub fn from_i8(number: i8) -> Option<ConfigResourceKind> {
        Some(match number {
            2 => ConfigResourceKind::Topic,
            4 => ConfigResourceKind::Broker,
            8 => ConfigResourceKind::BrokerLogger,
            16 => ConfigResourceKind::ClientMetrics,
            32 => ConfigResourceKind::Group,
            _ => return None,
        })
    }

    /// Kafka's number.
    pub const fn number(self) -> i8 {
        self as i8
    }
}

impl fmt::Display for ConfigResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ConfigResourceKind::Topic => "TOPIC",
            ConfigResourceKind::Broker => "BROKER",
            ConfigResourceKind::BrokerLogger => "BROKER_LOGGER",
            ConfigResourceKind::ClientMetrics => "CLIENT_METRICS",
            ConfigResourceKind::Group => "GROUP",
        })
    }
}

/// Whether another value of this setting can make brokers delete records, according to its name.
pub fn may_delete_records(name: &str) -> bool {
    ["retention.", "compaction.lag.", "cleanup.policy"].iter().any(|part| name.contains(part))
        || name.starts_with("remote.")
}

/// Whether this record is about a setting of topics that Kafka 4.0 has removed. Kafka 4.3 leaves these out of its snapshots, and
/// earlier releases keep them. So two correct copies of the metadata can differ in them.
pub fn is_removed_setting(record: &MetadataRecord) -> bool {
    const REMOVED: [&str; 3] = [
        "message.downconversion.enable",
        "message.format.version",
        "message.timestamp.difference.max.ms",
    ];
    matches!(record, MetadataRecord::Config(it)
        if it.resource_type == ConfigResourceKind::Topic.number() && REMOVED.contains(&it.name.as_str()))
}

/// A resource that has a configuration.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConfigResource {
    pub kind: ConfigResourceKind,
    /// Its name; see [`ConfigResourceKind`].
    pub name: Str,
}

impl ConfigResource {
    /// A resource of any kind.
    pub fn new(kind: ConfigResourceKind, name: impl Into<Str>) -> ConfigResource {
        ConfigResource { kind, name: name.into() }
    }

    /// A topic by name.
    pub fn topic(name: impl Into<Str>) -> ConfigResource {
        ConfigResource::new(ConfigResourceKind::Topic, name)
    }

    /// One broker.
    pub fn broker(id: quorate_base::NodeId) -> ConfigResource {
        ConfigResource::new(ConfigResourceKind::Broker, id.to_string())
    }

    /// The defaults of all brokers.
    pub fn default_broker() -> ConfigResource {
        ConfigResource::new(ConfigResourceKind::Broker, "")
    }
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.kind, self.name)
    }
}

/// The values that were set on each resource, without defaults.
#[derive(Clone, Debug, Default)]
pub struct Configs {
    pub(crate) by_resource: PMap<ConfigResource, Arc<BTreeMap<Str, Str>>>,
    topic_bytes: u64,
    group_bytes: u64,
}

/// About what one value costs in memory or in a snapshot, whichever is more. Its record has a copy of the resource's name.
pub fn config_bytes(resource: &ConfigResource, name: &str, value: &str) -> u64 {
    (256 + resource.name.len() + name.len() + value.len()) as u64
}

impl Configs {
    /// All values set on a resource; `None` if there are none.
    pub fn get(&self, resource: &ConfigResource) -> Option<&BTreeMap<Str, Str>> {
        self.by_resource.get(resource).map(Arc::as_ref)
    }

    /// One value set on a resource.
    pub fn value(&self, resource: &ConfigResource, name: &str) -> Option<&Str> {
        self.get(resource)?.get(name)
    }

    /// The value for a node: set on the node itself, or else on all nodes.
    pub fn node_value(&self, node: quorate_base::NodeId, name: &str) -> Option<&Str> {
        self.value(&ConfigResource::broker(node), name)
            .or_else(|| self.value(&ConfigResource::default_broker(), name))
    }

    /// All resources that have values, by kind, then name.
    pub fn iter(&self) -> impl Iterator<Item = (&ConfigResource, &BTreeMap<Str, Str>)> {
        self.by_resource.iter().map(|(resource, values)| (resource, values.as_ref()))
    }

    /// The sum of [`config_bytes`] for all topics, or for all groups. Other kinds are not counted, and have 0.
    pub fn bytes(&self, kind: ConfigResourceKind) -> u64 {
        match kind {
            ConfigResourceKind::Topic => self.topic_bytes,
            ConfigResourceKind::Group => self.group_bytes,
            _ => 0,
        }
    }

    pub(crate) fn apply(&mut self, record: &ConfigRecord) -> Result<(), ApplyErrorKind> {
        if record.resource_type == UNKNOWN_KIND {
            return Ok(());
        }
        let kind = ConfigResourceKind::from_i8(record.resource_type).ok_or(
            ApplyErrorKind::MeaninglessValue {
                field: "resourceType",
                value: i64::from(record.resource_type),
            },
        )?;
        let resource = ConfigResource { kind, name: Str::from(&record.resource_name) };
        let bytes = |value: &str| config_bytes(&resource, &record.name, value);
        let removed = self.value(&resource, &record.name).map_or(0, |it| bytes(it));
        let total = self.bytes(kind) + record.value.as_deref().map_or(0, bytes);
        match kind {
            ConfigResourceKind::Topic => self.topic_bytes = total - removed,
            ConfigResourceKind::Group => self.group_bytes = total - removed,
            _ => {}
        }
        match &record.value {
            Some(value) => {
                let values = self.by_resource.get_or_insert_with(resource, Arc::default);
                Arc::make_mut(values).insert(Str::from(&record.name), Str::from(value));
            }
            None => {
                let Some(values) = self.by_resource.get_mut(&resource) else {
                    return Ok(());
                };
                Arc::make_mut(values).remove(record.name.as_str());
                if values.is_empty() {
                    self.by_resource.remove(&resource);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn remove_topic(&mut self, name: &Str) {
        let topic = ConfigResource::topic(name.clone());
        let values = self.get(&topic).into_iter().flatten();
        self.topic_bytes -= values.map(|(name, it)| config_bytes(&topic, name, it)).sum::<u64>();
        self.by_resource.remove(&topic);
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.iter().flat_map(|(resource, values)| {
            values.iter().map(|(name, value)| config_record(resource, name, Some(value)))
        })
    }
}

/// The record that sets a value. `None` removes the value.
pub fn config_record(resource: &ConfigResource, name: &Str, value: Option<&Str>) -> MetadataRecord {
    MetadataRecord::Config(ConfigRecord {
        resource_type: resource.kind.number(),
        resource_name: KStr::from(&resource.name),
        name: KStr::from(name),
        value: value.map(KStr::from),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ConfigResourceKind::{Broker, Group, Topic};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn counted_bytes_are_those_of_the_values(
            changes in prop::collection::vec((0..3usize, 1..3usize, 1..3usize, 0..6usize), 0..60),
        ) {
            let text = |length| Str::from("x".repeat(length));
            let mut configs = Configs::default();
            for (kind, resource, name, value) in changes {
                let resource = ConfigResource::new([Topic, Group, Broker][kind], text(resource));
                match config_record(&resource, &text(name), (value > 1).then(|| text(value)).as_ref()) {
                    MetadataRecord::Config(record) if value > 0 => configs.apply(&record).unwrap(),
                    _ => configs.remove_topic(&resource.name),
                }
                for kind in [Topic, Group] {
                    let all = configs.iter().filter(|(it, _)| it.kind == kind).flat_map(|(it, values)| {
                        values.iter().map(move |(name, value)| config_bytes(it, name, value))
                    });
                    prop_assert_eq!(configs.bytes(kind), all.sum::<u64>());
                }
            }
        }
    }
}

#[cfg(test)]
#[test]
fn compaction_deletes_records_too() {
    let names = ["min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", "flush.ms"];
    assert_eq!(names.map(may_delete_records), [true, true, false]);
}
