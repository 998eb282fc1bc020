//! Whether all registered nodes support a higher `metadata.version`, for `/status`.

use quorate_base::NodeId;
use quorate_controller::is_replaced;
use quorate_metadata::{Image, Str};
use quorate_protocol::features::{Feature, MetadataVersion};
use quorate_protocol::releases::raise_command;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The cluster's level, and the highest level that all nodes support, if that is higher. `controller` is an address
/// for the upgrade command.
pub fn metadata_version(image: &Image, voters: &[NodeId], controller: &str) -> Value {
    let current = image.features.metadata_version();
    let mut shown = json!({ "level": current.level(), "name": current.name() });
    if let Some(to) = accepted_by_all(image, voters).filter(|to| *to > current) {
        shown["all_nodes_accept"] = json!(to.name());
        shown["raising_adds"] = json!(current.raise_brings(to));
        shown["raise_with"] = json!(raise_command(controller, to));
    }
    shown
}

/// `None` while no broker is registered, because older ones may still start, or while a voter has not registered.
fn accepted_by_all(image: &Image, voters: &[NodeId]) -> Option<MetadataVersion> {
    let cluster = &image.cluster;
    let is_known = |id: &NodeId| cluster.controller(*id).is_some();
    if cluster.broker_count() == 0 || !voters.iter().all(is_known) {
        return None;
    }
    let newest = |features: &BTreeMap<Str, (i16, i16)>| {
        features.get(Feature::MetadataVersion.name()).map_or(0, |(_, newest)| *newest)
    };
    let brokers = cluster.brokers().map(|it| newest(&it.features));
    let controllers = cluster
        .controllers()
        .filter(|it| !is_replaced(image, voters, it.id))
        .map(|it| newest(&it.features));
    let ours = MetadataVersion::LATEST_PRODUCTION.level();
    MetadataVersion::from_level(brokers.chain(controllers).min()?.min(ours))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::MetadataRecord;
    use quorate_protocol::records::register_broker_record::BrokerFeature;
    use quorate_protocol::records::register_controller_record::ControllerFeature;
    use quorate_protocol::records::{
        FeatureLevelRecord, RegisterBrokerRecord, RegisterControllerRecord,
    };

    fn broker(broker_id: NodeId, newest: i16) -> MetadataRecord {
        let name = Feature::MetadataVersion.name().into();
        let supports = BrokerFeature {
            name,
            min_supported_version: 7,
            max_supported_version: newest,
            ..Default::default()
        };
        RegisterBrokerRecord {
            broker_id: broker_id.0,
            features: vec![supports],
            ..Default::default()
        }
        .into()
    }

    fn controller(controller_id: NodeId, newest: i16) -> MetadataRecord {
        let name = Feature::MetadataVersion.name().into();
        let supports = ControllerFeature {
            name,
            min_supported_version: 7,
            max_supported_version: newest,
            ..Default::default()
        };
        RegisterControllerRecord {
            controller_id: controller_id.0,
            features: vec![supports],
            ..Default::default()
        }
        .into()
    }

    #[test]
    fn higher_level_is_shown_once_every_node_accepts_it() {
        let mut image = Image::empty();
        let mut take = |records: &[MetadataRecord]| {
            records.iter().for_each(|record| image.apply(record).expect("applies"));
            metadata_version(&image, &[1, 2].map(NodeId), "h:9093")
        };
        let level = FeatureLevelRecord {
            name: Feature::MetadataVersion.name().into(),
            feature_level: 21,
            ..Default::default()
        };
        let none = json!({ "level": 21, "name": "3.9-IV0" });
        // Older brokers may still start.
        assert_eq!(take(&[level.into(), controller(NodeId(1), 33)]), none);
        // Voter 2 has not registered its supported versions.
        assert_eq!(take(&[broker(NodeId(11), 30)]), none);
        let shown = take(&[controller(NodeId(2), 33)]);
        assert_eq!(shown["all_nodes_accept"], "4.3-IV0");
        assert!(shown["raise_with"].as_str().unwrap().ends_with("upgrade --release-version 4.3"));
        assert_eq!(shown["raising_adds"].as_array().unwrap().len(), 8, "{shown}");
        // One broker of 3.9 is enough.
        assert_eq!(take(&[broker(NodeId(12), 21)]), none);
    }
}
