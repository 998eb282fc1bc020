//! Checks whether Quorate can run the quorum's metadata log.

use crate::findings::Severity::{Refusal, Warning};
use crate::findings::{Findings, listed};
use quorate_controller::settings_of_4_4;
use quorate_metadata::{ConfigResource, Image};
use std::collections::BTreeSet;

const METADATA: &str = "the metadata";

/// The quorum's metadata, as an observer reads it.
pub enum ReadMetadata<'a> {
    /// It was read completely.
    Complete(&'a Image),
    /// Quorate cannot apply it. Holds the reason.
    Inapplicable(String),
    /// It could not be read. Holds the reason.
    Unreadable(String),
}

/// Adds the findings about the metadata.
pub(super) fn check(metadata: ReadMetadata<'_>, to_kafka: bool, findings: &mut Findings) {
    match metadata {
        ReadMetadata::Complete(image) => {
            check_tags(image, to_kafka, findings);
            if to_kafka {
                check_connection_limits(image, findings);
                check_new_settings(image, findings);
            }
        }
        ReadMetadata::Inapplicable(error) if !to_kafka => {
            findings.add(Refusal, METADATA, format!("Quorate cannot run this log: {error}"));
        }
        ReadMetadata::Inapplicable(error) | ReadMetadata::Unreadable(error) => findings.add(
            Warning,
            METADATA,
            format!(
                "the metadata log was not checked, because it could not be read: {error}. `quorate fsck` \
                 checks a controller's directory"
            ),
        ),
    }
}

/// Only Quorate exempts the voters and the administrator.
fn check_connection_limits(image: &Image, findings: &mut Findings) {
    let own = image
        .cluster
        .controllers()
        .map(|it| (format!("node {}", it.id), ConfigResource::broker(it.id)));
    let owners = own.chain([("the cluster".to_owned(), ConfigResource::default_broker())]);
    let settings = owners.flat_map(|(owner, resource)| {
        image.configs.get(&resource).into_iter().flatten().map(move |it| (owner.clone(), it))
    });
    for (owner, (name, value)) in settings.filter(|(_, (name, _))| name.contains("max.connection"))
    {
        let text = format!(
            "{owner} has the dynamic setting {name}={value}. Kafka's controllers also apply it to each other, and to whoever wants to \
             take it back. Check that it admits them"
        );
        findings.add(Warning, METADATA, crate::names::printable(&text));
    }
    let rates = image.client_quotas.iter().filter_map(|(_, it)| it.get("connection_creation_rate"));
    if let Some(lowest) = rates.copied().reduce(f64::min) {
        let text = format!(
            "addresses have the quota connection_creation_rate, the lowest {lowest} per second. Only Kafka's controllers apply it, also to \
             each other and to the administrator. Check that it admits them"
        );
        findings.add(Warning, METADATA, text);
    }
}

/// No feature level guards these settings.
fn check_new_settings(image: &Image, findings: &mut Findings) {
    let names = Vec::from_iter(BTreeSet::from_iter(settings_of_4_4(image)));
    if !names.is_empty() {
        let text = format!(
            "topics or groups have the setting(s) {}, which Kafka 4.3 drops from its snapshots. Go to Kafka 4.4 or later, or delete them first",
            listed(&names)
        );
        findings.add(Warning, METADATA, crate::names::printable(&text));
    }
}

/// Fields of another vendor.
fn check_tags(image: &Image, to_kafka: bool, findings: &mut Findings) {
    let topics = || image.topics.iter_by_id();
    let partitions = topics().flat_map(|topic| image.topics.partitions(topic.id));
    let all = partitions
        .filter_map(|(_, partition)| partition.tags())
        .chain(topics().map(|topic| &topic.tags))
        .chain(image.cluster.brokers().map(|broker| &broker.tags))
        .chain(image.cluster.controllers().map(|controller| &controller.tags));
    let (mut count, mut tags) = (0, BTreeSet::new());
    for kept in all.filter(|kept| !kept.is_empty()) {
        count += 1;
        tags.extend(kept.iter().map(|(tag, _)| tag));
    }
    if count == 0 {
        return;
    }
    let tags: Vec<String> = tags.iter().map(u32::to_string).collect();
    let then = match to_kafka {
        true => "Apache Kafka's controllers drop them; only the vendor's keep them",
        false => {
            "Quorate keeps them, but does not act on them: what needs the vendor's own controller \
             will not work"
        }
    };
    findings.add(
        Warning,
        METADATA,
        format!(
            "{count} record(s) have tagged fields that Apache Kafka does not know ({}), so another \
             vendor's controller wrote them. {then}",
            tags.join(", ")
        ),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;
    use quorate_protocol::records::{ConfigRecord, PartitionRecord, TopicRecord};
    use quorate_protocol::{MetadataRecord, UnknownTags};

    fn image(tags: &[u32]) -> Image {
        let mut unknown_tags = UnknownTags::default();
        tags.iter().for_each(|tag| unknown_tags.insert(*tag, vec![1].into()));
        let topic_id = Uuid::from_u128(7);
        let mut image = Image::empty();
        let topic = TopicRecord { name: "t".into(), topic_id, ..Default::default() };
        image.apply(&MetadataRecord::Topic(topic)).expect("applies");
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            unknown_tags,
            ..Default::default()
        };
        image.apply(&MetadataRecord::Partition(partition)).expect("applies");
        image
    }

    #[test]
    fn fields_of_another_vendor_are_named() {
        let mut findings = Findings::default();
        check(ReadMetadata::Complete(&image(&[])), false, &mut findings);
        assert!(findings.0.is_empty());
        check(ReadMetadata::Complete(&image(&[100, 102])), false, &mut findings);
        assert!(!findings.refuses());
        let text = findings.text();
        assert!(text.contains("1 record(s)") && text.contains("(100, 102)"), "{text}");
    }

    #[test]
    fn connection_limit_is_named_on_the_way_to_kafka() {
        let mut image = image(&[]);
        let limit = ConfigRecord {
            resource_type: 4,
            name: "max.connections.per.ip".into(),
            value: Some("0".into()),
            ..Default::default()
        };
        image.apply(&limit.into()).expect("applies");
        for to_kafka in [false, true] {
            let mut findings = Findings::default();
            check(ReadMetadata::Complete(&image), to_kafka, &mut findings);
            assert_eq!(findings.text().contains("per.ip=0"), to_kafka);
        }
    }

    #[test]
    fn limit_of_one_controller_and_new_settings_are_named() {
        let mut image = image(&[]);
        let controller = quorate_protocol::records::RegisterControllerRecord {
            controller_id: 1,
            ..Default::default()
        };
        image.apply(&controller.into()).expect("applies");
        for (resource, name) in [
            (ConfigResource::broker(quorate_base::NodeId(1)), "max.connections"),
            (ConfigResource::topic("t"), "remote.copy.lag.ms"),
        ] {
            let record =
                quorate_metadata::config_record(&resource, &name.into(), Some(&"0".into()));
            image.apply(&record).expect("applies");
            let mut findings = Findings::default();
            check(ReadMetadata::Complete(&image), true, &mut findings);
            assert!(findings.text().contains(name), "{findings:?}");
        }
    }

    #[test]
    fn quota_for_connections_is_named() {
        use quorate_protocol::records::{ClientQuotaRecord, client_quota_record::EntityData};
        let entity = vec![EntityData { entity_type: "ip".into(), ..Default::default() }];
        let key = "connection_creation_rate".into();
        let (mut image, mut findings) = (image(&[]), Findings::default());
        image
            .apply(&ClientQuotaRecord { entity, key, value: 1.0, ..Default::default() }.into())
            .unwrap();
        check(ReadMetadata::Complete(&image), true, &mut findings);
        assert!(findings.text().contains("the lowest 1 per second"), "{findings:?}");
    }

    #[test]
    fn log_that_quorate_cannot_apply_refuses_only_the_way_to_quorate() {
        for (to_kafka, refuses) in [(false, true), (true, false)] {
            let mut findings = Findings::default();
            let error = "the tagged field 101".to_owned();
            check(ReadMetadata::Inapplicable(error), to_kafka, &mut findings);
            assert_eq!(findings.refuses(), refuses);
            assert!(findings.text().contains("the tagged field 101"), "{}", findings.text());
        }
    }
}
