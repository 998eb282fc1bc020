//! A hostile machine that reaches the port of the controllers. It names any epochs, starts elections, claims that somebody
//! leads or resigns, and fetches in the name of voters, as if they had all records.

use crate::options::pick;
use crate::world::{INTRUDER, NOBODY, OPERATOR, PORT, World, cluster_id, host_name};
use quorate_base::{Attempt, Epoch, NodeId, OffsetAndEpoch, RECOVERY_EPOCH_GAP, Uuid, epoch_limit};
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, VoteRequest,
    begin_quorum_epoch_request as begin, end_quorum_epoch_request as end, fetch_request as fetch,
    vote_request as vote,
};
use std::time::Duration;

/// The name of the hostile machine.
pub(super) const HOSTILE_HOST: &str = "hostile";
const TOPIC: &str = "__cluster_metadata";

impl World {
    /// If all controllers get high epochs, the quorum soon passes each of them. That hides a single node that stays out.
    pub(super) fn choose_target(&mut self) {
        let controllers: Vec<NodeId> = self.options.node_ids().collect();
        let prng = &mut self.operator.prng;
        self.operator.target = prng.chance(1, 2).then(|| *pick(prng, &controllers));
    }

    /// Brokers that have seen the leader's epoch must be able to join a quorum that is restored from an earlier backup.
    pub fn check_epoch_for_restore(&self, epoch: Epoch) {
        let restored = Attempt::at(self.wall_ms()).epoch(0, 0);
        assert!(
            self.options.mistakes.len() > 1 || restored > Some(epoch),
            "EPOCHS: requests have raised the epoch to {epoch}, and a restore would begin at {restored:?}"
        );
    }

    /// Tells each follower of a working quorum that the leader has resigned, or has the hostile machine's address. None may believe that.
    pub fn speak_for_leader(&mut self, leader: NodeId, epoch: Epoch) {
        self.note("op", &format!("a hostile machine speaks for c{leader}"));
        for to in self.options.voter_ids().filter(|id| *id != leader) {
            let request = match self.operator.prng.chance(1, 2) {
                // A fetch that times out confirms a resignation. With short timeouts, that happens to parked ones (seed 3983).
                true if self.options.timeout_percent < 100 => continue,
                true => resigns(leader, epoch, to),
                false => leads(leader, epoch, to, Uuid::ZERO, HOSTILE_HOST.to_owned()),
            };
            self.call(INTRUDER, 0, to, &request, Duration::from_secs(1));
        }
    }

    /// Raises the epoch, and tells one voter in advance that a wrong node wins the election. No later request hides the result.
    pub fn name_wrong_leader(&mut self) {
        self.wait_until("a controller is active", |world| world.active().is_some());
        let leader = self.active().expect("it was waited for");
        let epoch = self.process(leader).expect("it is active").node.raft().epoch();
        let gap = *pick(&mut self.operator.prng, &[1, RECOVERY_EPOCH_GAP]);
        let (epoch, victim, wrong) = (epoch + gap, self.any_voter(), self.any_voter());
        self.invariants.hear_strangers();
        self.note(
            "op",
            &format!("a hostile machine tells c{victim} that c{wrong} leads epoch {}", epoch + 1),
        );
        for to in self.options.voter_ids() {
            let request = match to == victim {
                true => leads(wrong, epoch + 1, to, Uuid::ZERO, host_name(wrong)),
                false => vote_for(NOBODY, epoch, to, Uuid::ZERO, true),
            };
            self.call(INTRUDER, 0, to, &request, Duration::from_secs(1));
        }
        // The candidates must not hear of it.
        self.hosts.get_mut(&victim).expect("it exists").frozen_until =
            Some(self.now + Duration::from_secs(3));
    }

    /// Sends one request, and returns when the next one follows.
    pub(super) fn attack(&mut self) -> Option<Duration> {
        let controllers: Vec<NodeId> = self.options.node_ids().collect();
        let (limit, stays_at_limit) = (epoch_limit(self.wall_ms()), self.options.seed % 4 == 3);
        let prng = &mut self.operator.prng;
        let to = self.operator.target.unwrap_or_else(|| *pick(prng, &controllers));
        let claimed = if prng.chance(1, 4) { NOBODY } else { *pick(prng, &controllers) };
        let host = host_name(*pick(prng, &controllers));
        let epoch = {
            let known = self.hosts[&to].process.as_ref().map_or(0, |it| it.node.raft().epoch());
            match prng.below(10) {
                _ if stays_at_limit && known < limit => limit - 1,
                _ if stays_at_limit => known.saturating_add(prng.below(20_000) as Epoch),
                0 => Epoch::MAX - 1,
                1 => prng.below(1 << 31) as Epoch,
                2 => known.saturating_add(prng.below(20_000) as Epoch),
                _ => known.saturating_add(prng.below(4) as Epoch),
            }
        };
        let directory = if prng.chance(1, 2) { self.hosts[&to].directory_id } else { Uuid::ZERO };
        let pre_vote = prng.chance(1, 4);
        let request = match prng.below(4) {
            0 => vote_for(claimed, epoch, to, directory, pre_vote),
            1 => leads(claimed, epoch, to, directory, host),
            2 => resigns(claimed, epoch, to),
            _ => self.acknowledges_all(claimed, to),
        };
        self.invariants.hear_strangers();
        let api = request.api_key();
        let what =
            format!("a hostile machine sends {api} to c{to}: node {claimed} in epoch {epoch}");
        self.note("op", &what);
        self.call(OPERATOR, 0, to, &request, Duration::from_secs(1));
        Some(Duration::from_millis(self.operator.prng.below(if stays_at_limit {
            400
        } else {
            1000
        })))
    }
}

impl World {
    /// A fetch by this node from the end of the receiver's log.
    fn acknowledges_all(&self, claimed: NodeId, to: NodeId) -> AnyRequest {
        let raft = self.hosts[&to].process.as_ref().map(|it| it.node.raft());
        let end = raft.map_or_else(OffsetAndEpoch::default, |it| it.log_end());
        let directory = self.hosts.get(&claimed).map_or(Uuid::ZERO, |it| it.directory_id);
        let partition = fetch::FetchPartition {
            current_leader_epoch: raft.map_or(0, |it| it.epoch()),
            fetch_offset: end.offset,
            last_fetched_epoch: end.epoch,
            replica_directory_id: directory,
            ..Default::default()
        };
        let topic = fetch::FetchTopic {
            topic_id: Uuid::METADATA_TOPIC,
            partitions: vec![partition],
            ..Default::default()
        };
        AnyRequest::Fetch(FetchRequest {
            cluster_id: cluster_id(),
            replica_state: fetch::ReplicaState { replica_id: claimed.0, ..Default::default() },
            topics: vec![topic],
            ..Default::default()
        })
    }
}

fn vote_for(
    candidate: NodeId,
    epoch: Epoch,
    to: NodeId,
    directory: Uuid,
    pre_vote: bool,
) -> AnyRequest {
    let partition = vote::PartitionData {
        replica_epoch: epoch,
        replica_id: candidate.0,
        voter_directory_id: directory,
        last_offset_epoch: (epoch - 1).max(0),
        last_offset: 1_000_000,
        pre_vote,
        ..Default::default()
    };
    let topic = vote::TopicData {
        topic_name: TOPIC.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    AnyRequest::Vote(VoteRequest {
        cluster_id: cluster_id(),
        voter_id: to.0,
        topics: vec![topic],
        ..Default::default()
    })
}

fn leads(leader: NodeId, epoch: Epoch, to: NodeId, directory: Uuid, host: String) -> AnyRequest {
    let partition = begin::PartitionData {
        voter_directory_id: directory,
        leader_id: leader.0,
        leader_epoch: epoch,
        ..Default::default()
    };
    let topic = begin::TopicData {
        topic_name: TOPIC.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let endpoint = |name: &str, host: String| begin::LeaderEndpoint {
        name: name.into(),
        host: host.into(),
        port: PORT,
        ..Default::default()
    };
    AnyRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
        cluster_id: cluster_id(),
        voter_id: to.0,
        topics: vec![topic],
        leader_endpoints: vec![endpoint("CONTROLLER", host), endpoint("OTHER", host_name(leader))],
        ..Default::default()
    })
}

fn resigns(leader: NodeId, epoch: Epoch, successor: NodeId) -> AnyRequest {
    let candidate = end::ReplicaInfo { candidate_id: successor.0, ..Default::default() };
    let partition = end::PartitionData {
        leader_id: leader.0,
        leader_epoch: epoch,
        preferred_candidates: vec![candidate],
        ..Default::default()
    };
    let topic = end::TopicData {
        topic_name: TOPIC.into(),
        partitions: vec![partition],
        ..Default::default()
    };
    AnyRequest::EndQuorumEpoch(EndQuorumEpochRequest {
        cluster_id: cluster_id(),
        topics: vec![topic],
        ..Default::default()
    })
}
