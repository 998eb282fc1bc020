//! A running quorum: what its leader reports about all replicas, and what each controller reports about itself. Kafka's
//! controllers report the same from 3.9 on.

use crate::health::Reports;
use quorate_base::{Epoch, NodeId, Offset, ReplicaKey};
use quorate_protocol::features::Feature;
use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use std::collections::BTreeMap;
use std::time::Duration;

/// Kafka's default of `controller.quorum.fetch.timeout.ms`.
pub const FETCH_TIMEOUT: Duration = Duration::from_secs(2);

/// A quorum as it was seen at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedQuorum {
    /// The cluster's id.
    pub cluster_id: String,
    /// The leader.
    pub leader_id: NodeId,
    /// The leader's epoch.
    pub leader_epoch: Epoch,
    /// End of the committed records; `None` until the leader has committed one.
    pub high_watermark: Option<Offset>,
    /// How far the leader's clock is ahead of this machine's. Includes the duration of the request.
    pub clock_ahead_ms: Option<i64>,
    /// The finalized level of each feature. Level 0 is not reported.
    pub finalized: BTreeMap<String, i16>,
    /// The voters by id.
    pub voters: BTreeMap<NodeId, Replica>,
    /// All others that fetch: brokers, and controllers that are not voters. Two may have the same id, if one of them
    /// has an old disk.
    pub observers: Vec<Replica>,
    /// What each controller with a known address reports about itself; empty if none was asked.
    pub controllers: BTreeMap<NodeId, Controller>,
    /// The reports of the voters among them, and of the others that run.
    pub reports: Reports,
}

/// A replica as the leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its id, and that of its metadata directory. The directories of a static quorum's voters are not known.
    pub key: ReplicaKey,
    /// End of its log, if the leader knows it.
    pub log_end: Option<Offset>,
    /// The time since it last fetched, by the leader's clock; `None` if it never did.
    pub since_fetch: Option<Duration>,
    /// The time since it last had everything that the leader had; `None` if it never did.
    pub since_caught_up: Option<Duration>,
}

impl Replica {
    /// True if it fetched within this time.
    pub fn fetched_within(&self, time: Duration) -> bool {
        self.since_fetch.is_some_and(|it| it <= time)
    }

    /// True if a follower counts for a majority: it fetches, and has everything that is committed, or had everything
    /// that the leader had within this time.
    pub fn is_caught_up(&self, high_watermark: Option<Offset>, within: Duration) -> bool {
        let has_all =
            self.log_end.zip(high_watermark).is_some_and(|(end, committed)| end >= committed);
        let had_all = self.since_caught_up.is_some_and(|it| it <= within);
        // It fetches twice a second, whatever the timeout is. An older fetch may also be that of a former process.
        self.fetched_within(within.min(FETCH_TIMEOUT)) && (has_all || had_all)
    }
}

/// One controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Controller {
    /// `host:port`.
    pub address: String,
    /// What it reports, or why it did not respond.
    pub info: Result<ControllerInfo, String>,
}

/// What a controller reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ControllerInfo {
    /// The program that it runs.
    pub program: Program,
    /// The lowest and the highest supported level of each feature.
    pub supported: BTreeMap<String, (i16, i16)>,
    /// Its settings by name; empty if this client may not see them.
    pub settings: BTreeMap<String, Setting>,
}

impl ControllerInfo {
    /// The value of a setting; `None` if it has none, or this client may not see it.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name)?.value.as_deref()
    }

    /// The node's `min.insync.replicas`; `None` if this client may not see it.
    pub fn min_insync_replicas(&self) -> Option<i32> {
        self.setting("min.insync.replicas")?.parse().ok()
    }
}

/// The program that a controller runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Apache Kafka.
    Kafka,
    /// Quorate.
    Quorate,
    /// The controller did not show its settings: it is too old, or this client may not see them.
    Unknown,
}

impl Program {
    /// The name to print.
    pub fn name(self) -> &'static str {
        match self {
            Program::Kafka => "Kafka",
            Program::Quorate => "Quorate",
            Program::Unknown => "unknown",
        }
    }
}

/// A setting as DescribeConfigs returns it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setting {
    /// `None` if it is secret or not set.
    pub value: Option<String>,
    /// True if the node's file sets it.
    pub in_file: bool,
    /// The default of the node's release; `None` if it has none, or does not report it.
    pub default: Option<String>,
    /// What the node's file says, also if a dynamic value overrides that. `None` if it says nothing, or the value is secret.
    pub file_value: Option<String>,
}

impl ObservedQuorum {
    /// The controllers' addresses, and those at which they look for their quorum. Some may be listed twice.
    pub fn known_addresses(&self) -> impl Iterator<Item = String> {
        let listed = self
            .controllers
            .keys()
            .filter_map(|id| self.info(*id)?.setting("controller.quorum.bootstrap.servers"));
        let own = self.controllers.values().map(|it| it.address.as_str());
        let listed = listed.flat_map(quorate_config::parts);
        own.chain(listed.map(quorate_config::address::controller_address)).map(str::to_owned)
    }

    /// The leader's `min.insync.replicas`, which applies to topics without their own value; `None` if it is not known.
    pub fn min_insync_replicas(&self) -> Option<i32> {
        self.info(self.leader_id)?.min_insync_replicas()
    }

    /// Reads the leader's response to DescribeQuorum, which arrived at `now_ms` of this machine's clock. No controller has
    /// been asked about itself yet.
    pub fn new(
        cluster_id: &str,
        finalized: BTreeMap<String, i16>,
        quorum: &PartitionData,
        now_ms: i64,
    ) -> ObservedQuorum {
        // The leader puts the time of its response into its own entry.
        let leader = quorum.current_voters.iter().find(|it| it.replica_id == quorum.leader_id);
        let leader_time_ms = leader.map(|it| it.last_fetch_timestamp).filter(|ms| *ms > 0);
        let since = |time_ms| leader_time_ms.and_then(|now| age(now, time_ms));
        let replica = |it: &ReplicaState| Replica {
            key: ReplicaKey {
                id: NodeId(it.replica_id),
                directory_id: Some(it.replica_directory_id).filter(|id| !id.is_zero()),
            },
            log_end: Some(it.log_end_offset).filter(|end| *end >= 0),
            since_fetch: since(it.last_fetch_timestamp),
            since_caught_up: since(it.last_caught_up_timestamp),
        };
        ObservedQuorum {
            cluster_id: cluster_id.to_owned(),
            leader_id: NodeId(quorum.leader_id),
            leader_epoch: quorum.leader_epoch,
            high_watermark: Some(quorum.high_watermark).filter(|it| *it >= 0),
            clock_ahead_ms: leader_time_ms.map(|ms| ms - now_ms),
            finalized,
            voters: quorum
                .current_voters
                .iter()
                .map(|it| (NodeId(it.replica_id), replica(it)))
                .collect(),
            observers: quorum.observers.iter().map(replica).collect(),
            controllers: BTreeMap::new(),
            reports: Reports::new(),
        }
    }

    /// The voter or observer with that id.
    pub fn replica(&self, id: NodeId) -> Option<&Replica> {
        self.voters.get(&id).or_else(|| self.observers.iter().find(|it| it.key.id == id))
    }

    /// True for the leader, and for a follower that counts for a majority.
    pub fn is_caught_up(&self, replica: &Replica) -> bool {
        replica.key.id == self.leader_id
            || replica.is_caught_up(self.high_watermark, self.fetch_timeout())
    }

    /// The number of committed records that a replica lacks.
    pub fn lag(&self, replica: &Replica) -> Offset {
        (self.high_watermark.unwrap_or(0) - replica.log_end.unwrap_or(0)).max(0)
    }

    /// `controller.quorum.fetch.timeout.ms` of the leader, or Kafka's default.
    pub fn fetch_timeout(&self) -> Duration {
        let settings = self.info(self.leader_id).map(|it| &it.settings);
        let setting = settings.and_then(|it| it.get("controller.quorum.fetch.timeout.ms"));
        let ms = setting.and_then(|it| it.value.as_ref()?.parse().ok());
        ms.map_or(FETCH_TIMEOUT, Duration::from_millis)
    }

    /// True if the voters are in each node's configuration (kraft.version 0), not in the log.
    pub fn is_static(&self) -> bool {
        let has_directories = self.voters.values().any(|voter| voter.key.directory_id.is_some());
        let level = self.finalized.get(Feature::KRaftVersion.name());
        // Kafka 3.9 accepts a higher level, and reports it, but its quorum stays static.
        !has_directories || !self.finalized.is_empty() && level.is_none_or(|level| *level == 0)
    }

    /// What a controller reports about itself, if it responded.
    pub fn info(&self, id: NodeId) -> Option<&ControllerInfo> {
        self.controllers.get(&id).and_then(|controller| controller.info.as_ref().ok())
    }

    /// The program that a controller runs.
    pub fn program(&self, id: NodeId) -> Program {
        self.info(id).map_or(Program::Unknown, |info| info.program)
    }

    /// A controller's address, and why it did not respond there. `None` if it did, or if its address is not known.
    pub fn unreachable_reason(&self, id: NodeId) -> Option<(&str, &str)> {
        let controller = self.controllers.get(&id)?;
        controller.info.as_ref().err().map(|why| (controller.address.as_str(), why.as_str()))
    }

    /// The ids in a controller's `controller.quorum.voters`. `None` if the quorum is dynamic, or the setting is not known.
    pub fn configured_voters(&self, id: NodeId) -> Option<Vec<NodeId>> {
        let settings = &self.info(id)?.settings;
        if !self.is_static() || settings.is_empty() {
            return None;
        }
        let voters = settings.get("controller.quorum.voters").and_then(|it| it.value.as_deref());
        let entries = voters.unwrap_or_default().split(',');
        Some(entries.filter_map(|it| it.trim().split_once('@')?.0.parse().ok()).collect())
    }

    /// Why a controller that the leader counts as a voter does not vote. In a static quorum each node needs
    /// `controller.quorum.voters`. Without it the node only observes, but the leader sees a voter that has caught up.
    pub fn missing_vote(&self, id: NodeId) -> Option<String> {
        if self.configured_voters(id).is_some_and(|it| !it.contains(&id)) {
            return Some(format!(
                "node {id} does not vote: kraft.version is 0, and its controller.quorum.voters does not name it. Put \
                 the setting back and restart node {id} first"
            ));
        }
        let why = self.reports.get(&id)?.as_ref().ok()?.report.no_vote.as_ref()?;
        Some(format!("node {id} says: {why}"))
    }
}

/// How far a leader's timestamps may be out of order although its clock was not changed.
const CLOCK_JITTER_MS: i64 = 1_000;

/// The difference between two timestamps in one response of the leader. This machine's clock is not used, because it may
/// differ. `None` if the event never happened, or if the leader's clock was set back since: then the earlier time is in
/// the leader's future.
fn age(now_ms: i64, time_ms: i64) -> Option<Duration> {
    let is_past = time_ms > 0 && time_ms <= now_ms + CLOCK_JITTER_MS;
    is_past.then(|| Duration::from_millis(u64::try_from(now_ms - time_ms).unwrap_or(0)))
}

/// Node ids as a list to print.
pub(crate) fn list<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    ids.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A follower that last fetched, and last had everything, this long ago; `None`: it fetches, but never had everything.
    pub(crate) fn replica(key: ReplicaKey, ms_ago: Option<u64>) -> Replica {
        let since = |ms| Duration::from_millis(ms);
        Replica {
            key,
            log_end: Some(if ms_ago.is_some() { 100 } else { 40 }),
            since_fetch: Some(since(ms_ago.unwrap_or(0))),
            since_caught_up: ms_ago.map(since),
        }
    }

    /// A static quorum led by node 1, with these voters.
    pub(crate) fn quorum(voters: &[(NodeId, Option<u64>)]) -> ObservedQuorum {
        let replica = |id: NodeId, ms| replica(ReplicaKey { id, directory_id: None }, ms);
        ObservedQuorum {
            cluster_id: "c".to_owned(),
            leader_id: NodeId(1),
            leader_epoch: 3,
            high_watermark: Some(100),
            clock_ahead_ms: None,
            finalized: BTreeMap::new(),
            voters: voters.iter().map(|(id, ms)| (*id, replica(*id, *ms))).collect(),
            observers: Vec::new(),
            controllers: BTreeMap::new(),
            reports: Reports::new(),
        }
    }

    #[test]
    fn old_fetch_does_not_count_with_a_long_timeout() {
        let counts = |program, ms_ago| {
            let mut observed = quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(ms_ago))]);
            let timeout = Setting { value: Some("15000".to_owned()), ..Default::default() };
            let settings = [("controller.quorum.fetch.timeout.ms".to_owned(), timeout)].into();
            let info = Ok(ControllerInfo { program, supported: BTreeMap::new(), settings });
            let controller = Controller { address: String::new(), info };
            observed.controllers = [1, 2].map(|id| (NodeId(id), controller.clone())).into();
            observed.is_caught_up(&observed.voters[&NodeId(2)])
        };
        for program in [Program::Kafka, Program::Quorate] {
            assert!(counts(program, 500) && !counts(program, 9_000));
        }
    }

    #[test]
    fn voters_without_directories_are_static_at_any_level() {
        let mut observed = quorum(&[(NodeId(1), Some(0))]);
        observed.finalized.insert("kraft.version".to_owned(), 1);
        assert!(observed.is_static());
    }

    #[test]
    fn time_in_the_leaders_future_has_no_age() {
        let hour = 3_600_000;
        assert_eq!(age(10 * hour, 10 * hour - 300), Some(Duration::from_millis(300)));
        assert_eq!(age(10 * hour, 10 * hour + 5), Some(Duration::ZERO));
        // The clock was set back by an hour, and the replica has not fetched since.
        assert_eq!(age(9 * hour, 10 * hour), None);
        assert_eq!(age(hour, -1), None);
    }
}
