//! Whether all nodes accept a higher `metadata.version`, and what that would add.

use quorate_base::NodeId;
use quorate_client::{CONTROLLERS, DescribedQuorum};
use quorate_ops::names::printable;
use quorate_protocol::features::{Feature, MetadataVersion, default_level};
use quorate_protocol::messages::update_features_request::FeatureUpdateKey;
use quorate_protocol::messages::{DescribeClusterRequest, UpdateFeaturesRequest};
use quorate_protocol::releases::{BECOMES_DYNAMIC, raise_command};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode};

/// The upgrade type of UpdateFeatures that only raises levels.
const UPGRADE: i8 = 1;

/// Bit of ALTER among the authorized operations.
const ALTER: i32 = 1 << 7;

/// Returns a hint if every registered broker and controller accepts a higher level than the cluster has. The leader
/// decides that, also if it is Kafka's: it validates an update without applying it. The request is sent only if this
/// user may raise the level. Any other user would be refused, and that would appear in the audit log.
pub fn hint(described: &mut DescribedQuorum, bootstrap: &str) -> Option<String> {
    // A cluster without brokers accepts every level, and may be waiting for older ones.
    let controllers = super::observe::addresses(described);
    let is_controller = |id| controllers.contains_key(&NodeId(id));
    if described.quorum.observers.iter().all(|it| is_controller(it.replica_id)) {
        return None;
    }
    let name = Feature::MetadataVersion.name();
    let versions = described.leader.connection().api_versions();
    let finalized = versions.finalized_features.iter().find(|it| it.name == name)?;
    let supported = versions.supported_features.iter().find(|it| it.name == name)?.max_version;
    let current = MetadataVersion::from_level(finalized.max_version_level)?;
    let mut levels = versions.finalized_features.iter();
    let is_static =
        !levels.any(|it| it.name == Feature::KRaftVersion.name() && it.max_version_level > 0);
    if !may_alter(described) {
        return None;
    }
    let mut accepted = None;
    // Tries one release after another. Usually the first one is refused, so one request is enough.
    let mut next = MetadataVersion::from_level(current.newest_of_release().level() + 1);
    while let Some(newest) = next.map(MetadataVersion::newest_of_release) {
        if newest.level() > supported
            || validate(described, [(name, newest.level())]) != Some(Ok(()))
        {
            break;
        }
        accepted = Some(newest);
        next = MetadataVersion::from_level(newest.level() + 1);
    }
    Some(text(current, accepted?, bootstrap, is_static))
}

/// DescribeCluster returns this to any user who may describe the cluster, which this command needs anyway.
pub fn may_alter(described: &mut DescribedQuorum) -> bool {
    let request = AnyRequest::DescribeCluster(DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        endpoint_type: CONTROLLERS,
        ..Default::default()
    });
    match described.leader.connection().send(&request) {
        Ok(AnyResponse::DescribeCluster(answer)) => {
            let operations = answer.cluster_authorized_operations;
            answer.error_code == 0 && operations != i32::MIN && operations & ALTER != 0
        }
        _ => false,
    }
}

/// Asks the leader whether it would raise features to these levels, or why not. `None` if it does not respond.
pub fn validate<'a>(
    described: &mut DescribedQuorum,
    levels: impl IntoIterator<Item = (&'a str, i16)>,
) -> Option<Result<(), String>> {
    let update = |(name, level): (&str, i16)| FeatureUpdateKey {
        feature: name.into(),
        max_version_level: level,
        upgrade_type: UPGRADE,
        ..Default::default()
    };
    let request = AnyRequest::UpdateFeatures(UpdateFeaturesRequest {
        timeout_ms: 10_000,
        feature_updates: levels.into_iter().map(update).collect(),
        validate_only: true,
        ..Default::default()
    });
    let AnyResponse::UpdateFeatures(answer) = described.leader.connection().send(&request).ok()?
    else {
        return None;
    };
    let each = answer.results.into_iter().map(|it| (it.error_code, it.error_message));
    let mut all = [(answer.error_code, answer.error_message)].into_iter().chain(each);
    Some(match all.find(|(code, _)| *code != ErrorCode::None.code()) {
        None => Ok(()),
        Some((code, why)) => {
            Err(why.map_or(format!("error {code}"), |it| printable(&it).to_string()))
        }
    })
}

fn text(current: MetadataVersion, to: MetadataVersion, bootstrap: &str, is_static: bool) -> String {
    let mut text = format!(
        "All registered brokers and controllers accept metadata.version {to}; the cluster has {current}.\n\
         Raising it adds:\n"
    );
    for added in current.raise_brings(to) {
        text += &format!("  - {added}\n");
    }
    if is_static {
        text += &format!("  - {BECOMES_DYNAMIC}\n");
    }
    let has_elr = |version| default_level(Feature::EligibleLeaderReplicas, version) > 0;
    if has_elr(to) && !has_elr(current) {
        text += "First set min.insync.replicas for the whole cluster (kafka-configs.sh --entity-type brokers --entity-default). Otherwise the \
                 active controller's value overrides that in the brokers' files.\n";
    }
    text + &format!(
        "To raise it, once you will not go back to an older release: {}\n",
        raise_command(bootstrap, to)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_names_levels_additions_and_command() {
        let to = MetadataVersion::from_name("4.3").unwrap();
        let text = text(MetadataVersion::FORMAT_DEFAULT, to, "h:9093", true);
        assert!(text.contains("the quorum becomes dynamic"), "{text}");
        assert!(text.starts_with("All registered brokers and controllers accept metadata.version 4.3-IV0; the cluster has 3.9-IV0."));
        assert!(text.contains("\n  - share groups (share.version 1)\n"), "{text}");
        let command =
            "kafka-features.sh --bootstrap-controller h:9093 upgrade --release-version 4.3";
        assert!(text.contains("First set min.insync.replicas"), "{text}");
        assert!(text.contains(command), "{text}");
        assert!(!text.contains("unregistered"), "{text}");
    }
}
