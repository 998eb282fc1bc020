//! Limits the configurations of all topics, and of all groups. An ordinary user may write those, and no quota counts them. Kafka has
//! no such limit, so one user can fill the memory of its controllers.

use crate::MAX_RECORDS_PER_USER_OP;
use crate::decide::refusal::ApiError;
use quorate_config::{ControllerSettings, TopicPolicy};
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image, config_bytes};
use quorate_protocol::{ErrorCode, MetadataRecord};

/// Refuses records for one resource that add bytes beyond the limit. Those that add none always pass, so a user can make room.
pub(super) fn check_room(
    settings: &ControllerSettings,
    image: &Image,
    resource: &ConfigResource,
    records: &[MetadataRecord],
) -> Result<(), ApiError> {
    let (kind, limit) = match resource.kind {
        // Otherwise a user who has filled the room would keep brokers from creating their own topics.
        ConfigResourceKind::Topic if TopicPolicy::is_internal(&resource.name) => return Ok(()),
        ConfigResourceKind::Topic => ("topic", settings.topic_configs_max_bytes),
        ConfigResourceKind::Group => ("group", settings.group_configs_max_bytes),
        ConfigResourceKind::Broker => return check_count(image, resource, records),
        _ => return Ok(()),
    };
    let before = image.configs.bytes(resource.kind);
    let mut after = before;
    for record in records {
        let MetadataRecord::Config(record) = record else { continue };
        let bytes = |value: &str| config_bytes(resource, &record.name, value);
        after += record.value.as_deref().map_or(0, bytes);
        after -= image.configs.value(resource, &record.name).map_or(0, |it| bytes(it));
    }
    if after <= before.max(limit) {
        return Ok(());
    }
    let why = format!(
        "The configurations of all {kind}s would take {after} bytes, and the limit is {limit}. Delete those that nobody needs, or \
         raise quorate.{kind}.configs.max.bytes on the controllers."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}

/// A broker accepts any names. One request can remove all its settings, so there must not be more than that may write.
fn check_count(
    image: &Image,
    resource: &ConfigResource,
    records: &[MetadataRecord],
) -> Result<(), ApiError> {
    let before = image.configs.get(resource).map_or(0, |it| it.len());
    let mut after = before;
    for record in records {
        let MetadataRecord::Config(record) = record else { continue };
        after += usize::from(record.value.is_some());
        after -= usize::from(image.configs.value(resource, &record.name).is_some());
    }
    if after <= before.max(MAX_RECORDS_PER_USER_OP) {
        return Ok(());
    }
    let why = format!(
        "This resource would have {after} settings, and the limit is {MAX_RECORDS_PER_USER_OP}. Delete those that nobody needs."
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_metadata::config_record;

    #[test]
    fn settings_of_a_broker_fit_one_request() {
        let brokers = ConfigResource { kind: ConfigResourceKind::Broker, name: "".into() };
        let set =
            |name: usize| config_record(&brokers, &name.to_string().into(), Some(&"v".into()));
        let mut image = Image::empty();
        (0..MAX_RECORDS_PER_USER_OP).for_each(|it| image.apply(&set(it)).expect("applies"));
        let has_room = |records: &[MetadataRecord]| {
            check_room(&ControllerSettings::default(), &image, &brokers, records).is_ok()
        };
        let (new, removal) = (set(usize::MAX), config_record(&brokers, &"0".into(), None));
        assert!(!has_room(std::slice::from_ref(&new)));
        assert!(has_room(&[set(0)]) && has_room(&[new, removal]));
    }

    #[test]
    fn internal_topics_need_no_room() {
        let settings = ControllerSettings { topic_configs_max_bytes: 0, ..Default::default() };
        let has_room = |name: &str| {
            let topic = ConfigResource::topic(name);
            let record = config_record(&topic, &"cleanup.policy".into(), Some(&"compact".into()));
            check_room(&settings, &Image::empty(), &topic, &[record]).is_ok()
        };
        assert!(has_room("__consumer_offsets") && !has_room("__orders"));
    }
}
