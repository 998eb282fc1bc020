//! Another `metadata.version`, with the feature levels that go with it: which nodes do not support them.

use super::InvalidQuestion;
use crate::{ObservedQuorum, Program};
use quorate_base::{NodeId, Now, Prng};
use quorate_controller::decide::features::update_features;
use quorate_controller::{
    ControllerConfig, Draft, Env, Heartbeats, OwnRegistration, RaftView, RequestContext,
    TokenSecrets, is_replaced,
};
use quorate_metadata::{Image, Str};
use quorate_protocol::features::{Feature, MetadataVersion, advertised, default_level};
use quorate_protocol::messages::UpdateFeaturesRequest;
use quorate_protocol::messages::update_features_request::FeatureUpdateKey;
use quorate_protocol::{ErrorCode, KStr};
use std::collections::BTreeMap;

/// A node that does not support a level.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IncompatibleNode {
    /// "broker 3" or "controller 1".
    pub node: String,
    /// The feature.
    pub feature: String,
    /// The level it would have.
    pub level: i16,
    /// What the node supports.
    pub supports: (i16, i16),
}

/// What is known about the quorum of an upgrade.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UpgradeQuorum {
    /// Empty if they are not known.
    pub voters: Vec<NodeId>,
    /// Whether kraft.version is 0.
    pub is_static: bool,
    /// The voters that do not fetch from the leader.
    pub silent: Vec<NodeId>,
}

/// What an upgrade (or downgrade) would change and what blocks it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upgrade {
    /// `metadata.version` before and after, by name.
    pub metadata_version: (String, String),
    /// Features that change: level before, level after.
    pub changes: BTreeMap<String, (i16, i16)>,
    /// Nodes that block it.
    pub blockers: Vec<IncompatibleNode>,
    /// Voters that have not registered, so their supported levels are unknown.
    pub unregistered_voters: Vec<NodeId>,
    /// True if kraft.version is raised: from then on the log has the voters, and not the configuration.
    pub makes_dynamic: bool,
    /// Voters that are down. The leader needs the directory of each voter to raise kraft.version.
    pub silent_voters: Vec<NodeId>,
    /// The number of partitions without a leader, if eligible leader replicas are turned on or off. The controller would forget
    /// which of their brokers has all records.
    pub offline_partitions: usize,
    /// The controller's own reason, if it would refuse the change.
    pub refusal: Option<String>,
    /// True if the change cannot be reverted.
    pub one_way: bool,
    /// True if `metadata.version` gets lower.
    pub is_downgrade: bool,
}

impl Upgrade {
    /// True if no obstacle was found.
    pub fn is_possible(&self) -> bool {
        self.silent_voters.is_empty()
            && self.offline_partitions == 0
            && self.blockers.is_empty()
            && self.unregistered_voters.is_empty()
            && self.refusal.is_none()
    }

    /// The command for exactly these changes, if they are a downgrade. With `--release-version`, Kafka's tool would also set
    /// kraft.version, which the controller may refuse.
    pub fn downgrade_command(&self) -> Option<String> {
        let features =
            self.changes.iter().map(|(name, (_, level))| format!(" --feature {name}={level}"));
        self.is_downgrade
            .then(|| format!("kafka-features.sh downgrade{}", String::from_iter(features)))
    }
}

/// `release`: a Kafka release ("4.4") or a level's name ("4.4-IV0").
pub fn upgrade(
    image: &Image,
    config: &ControllerConfig,
    quorum: &UpgradeQuorum,
    release: &str,
) -> Result<Upgrade, InvalidQuestion> {
    let voters = quorum.voters.as_slice();
    let target =
        MetadataVersion::from_name(release).map_err(|error| InvalidQuestion(error.to_string()))?;
    let now = image.metadata_version();
    let mut wanted: BTreeMap<&'static str, i16> = BTreeMap::new();
    wanted.insert(Feature::MetadataVersion.name(), target.level());
    for feature in Feature::ALL {
        if matches!(feature, Feature::MetadataVersion | Feature::KRaftVersion) {
            continue;
        }
        // kafka-features sets each feature to the release's default level. An upgrade never lowers a level.
        let level = default_level(feature, target);
        let known = image.features.level(feature.name());
        wanted.insert(
            feature.name(),
            if target >= now { level.max(known) } else { level.min(known) },
        );
    }
    // It is not in the image, so it counts as 0 below.
    let kraft_version = default_level(Feature::KRaftVersion, target);
    let makes_dynamic = quorum.is_static && target >= now && kraft_version > 0;
    if makes_dynamic {
        wanted.insert(Feature::KRaftVersion.name(), kraft_version);
    }
    let current = |name: &str| match name == Feature::MetadataVersion.name() {
        true => now.level(),
        false => image.features.level(name),
    };
    wanted.retain(|name, level| current(name) != *level);
    let changes = wanted.iter().map(|(name, level)| ((*name).to_owned(), (current(name), *level)));
    let changes_elections = wanted.contains_key(Feature::EligibleLeaderReplicas.name());
    Ok(Upgrade {
        offline_partitions: if changes_elections { image.topics.count_without_leader() } else { 0 },
        metadata_version: (now.name().to_owned(), target.name().to_owned()),
        changes: changes.collect(),
        blockers: blockers(image, voters, &wanted),
        unregistered_voters: match now.supports_controller_registration() {
            true => voters
                .iter()
                .copied()
                .filter(|id| image.cluster.controller(*id).is_none())
                .collect(),
            false => Vec::new(),
        },
        makes_dynamic,
        is_downgrade: target < now,
        silent_voters: if makes_dynamic { quorum.silent.clone() } else { Vec::new() },
        refusal: refusal(image, config, voters, &wanted),
        one_way: target > now && now.metadata_changes_between(target),
    })
}

fn blockers(
    image: &Image,
    voters: &[NodeId],
    wanted: &BTreeMap<&'static str, i16>,
) -> Vec<IncompatibleNode> {
    let mut out = Vec::new();
    let mut check = |node: String, features: &BTreeMap<Str, (i16, i16)>| {
        for (name, level) in wanted {
            let (min, max) = features.get(*name).copied().unwrap_or((0, 0));
            if *level != 0 && !(min..=max).contains(level) {
                let (feature, supports) = ((*name).to_owned(), (min, max));
                out.push(IncompatibleNode { node: node.clone(), feature, level: *level, supports });
            }
        }
    };
    for broker in image.cluster.brokers() {
        check(format!("broker {}", broker.id), &broker.features);
    }
    for controller in image.cluster.controllers().filter(|it| !is_replaced(image, voters, it.id)) {
        check(format!("controller {}", controller.id), &controller.features);
    }
    out
}

/// The response of a controller that supports all levels itself.
fn refusal(
    image: &Image,
    config: &ControllerConfig,
    voters: &[NodeId],
    wanted: &BTreeMap<&'static str, i16>,
) -> Option<String> {
    let features = advertised().map(|(name, min, max)| (Str::from(name), (min, max))).collect();
    let config = ControllerConfig {
        // Not a real node: the voters are checked one by one.
        node_id: ControllerConfig::default().node_id,
        own_registration: OwnRegistration { features, ..OwnRegistration::default() },
        ..config.clone()
    };
    let update = |(name, level): (&&'static str, &i16)| FeatureUpdateKey {
        feature: KStr::from(*name),
        max_version_level: *level,
        upgrade_type: match *level < image.features.level(name)
            || (*name == Feature::MetadataVersion.name()
                && *level < image.metadata_version().level())
        {
            true => 2,
            false => 1,
        },
        ..Default::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: wanted.iter().map(update).collect(),
        validate_only: true,
        ..Default::default()
    };
    let mut env = Env {
        now: Now::default(),
        config: &config,
        prng: &mut Prng::new(1),
        heartbeats: &mut Heartbeats::new(config.settings.broker_session_timeout),
        token_secrets: &mut TokenSecrets::default(),
        permissions: Default::default(),
        raft: RaftView { voters: voters.to_vec(), kraft_version: 1, ..RaftView::default() },
    };
    let mut draft = Draft::new(image.clone(), 0);
    let answer =
        update_features(&mut env, &mut draft, &RequestContext::internal(1), &request).response;
    (answer.error_code != ErrorCode::None.code())
        .then(|| answer.error_message.map(|it| it.to_string()).unwrap_or_default())
}

/// Why a static quorum should not become dynamic under Kafka's leader, which writes each voter's advertised address unchecked.
pub fn unchecked_address(observed: &ObservedQuorum) -> Option<String> {
    if observed.program(observed.leader_id) == Program::Quorate {
        return None;
    }
    observed.voters.keys().find_map(|id| {
        let (address, why) = observed.unreachable_reason(*id)?;
        Some(format!(
            "voter {id} does not respond at {address} ({why}). A leader that runs Kafka does not check the addresses that it writes into \
             the voter set. Check advertised.listeners of that node"
        ))
    })
}

#[cfg(test)]
#[test]
fn voter_that_nobody_reaches_stops_an_upgrade() {
    let mut observed = crate::quorum::tests::quorum(&[1, 2].map(|id| (NodeId(id), Some(0))));
    assert_eq!(unchecked_address(&observed), None);
    let absent =
        crate::Controller { address: "typo:1".to_owned(), info: Err("refused".to_owned()) };
    observed.controllers.insert(NodeId(2), absent);
    assert!(
        unchecked_address(&observed)
            .is_some_and(|it| it.contains("voter 2 does not respond at typo:1"))
    );
}
