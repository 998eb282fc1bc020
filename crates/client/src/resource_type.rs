//! The numbers for `resource_type` in DescribeConfigs and IncrementalAlterConfigs. ACLs have other ones.

use quorate_metadata::ConfigResourceKind;

/// The resource's name is that of a topic.
pub const TOPIC: i8 = ConfigResourceKind::Topic as i8;
/// The resource's name is the id of a node. The empty name stands for the defaults of all brokers.
pub const BROKER: i8 = ConfigResourceKind::Broker as i8;
