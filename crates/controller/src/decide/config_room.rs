//! Limits the configurations of all topics, and of all groups. An ordinary user may write those, and no quota counts them. Kafka has
//! no such limit, so one user can fill the memory of its controllers.

use crate::decide::refusal::ApiError;
use quorate_config::ControllerSettings;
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
        ConfigResourceKind::Topic => ("topic", settings.topic_configs_max_bytes),
        ConfigResourceKind::Group => ("group", settings.group_configs_max_bytes),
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
