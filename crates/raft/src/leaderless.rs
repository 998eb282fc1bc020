//! Log lines for the operator while there is no leader: since when, how each other controller responds, and what to do.

use crate::log_comparison::{AFTER_RECOVERY, LAST_COPY};
use crate::outcome::error_of;
use crate::peers::Outstanding;
use crate::raft::{Cx, Raft};
use crate::role::RoleState;
use crate::{Endpoint, PeerAddress, PeerResponse, RpcFailure, Voter};
use quorate_base::{Incident, NodeId, ReplicaKey, Time};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::BTreeMap;
use std::time::Duration;

/// An election takes one or two seconds, and so does the restart of a controller.
const REPORT_AFTER: Duration = Duration::from_secs(10);
/// How often the line is repeated.
const REPORT_AGAIN: Duration = Duration::from_secs(60);

/// Kafka's cluster ids have 22 characters. Other nodes may send any text.
const CLUSTER_ID_CHARS: usize = 40;

/// The last response of another controller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LastResponse {
    Responds,
    Silent,
    ConnectionRefused,
    Unreachable,
    AccessDenied,
    OtherCluster,
    OtherDirectory,
}

/// State that is kept while there is no leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Leaderless {
    since: Option<Time>,
    reported: Option<Time>,
    responses: BTreeMap<PeerAddress, LastResponse>,
    /// When a peer last named a leader with this node's id and another address, and that address.
    namesake: Option<(Time, Endpoint)>,
    /// Why the vote of a voter did not count (`outdated_voters.rs`).
    outdated_voter: Option<String>,
}

impl Raft {
    /// Records how another controller responded.
    pub(crate) fn note_last_response(
        &mut self,
        call: &Outstanding,
        result: &Result<PeerResponse, RpcFailure>,
    ) {
        if self.leaderless.since.is_none() {
            return;
        }
        let is = |code: i16, error: ErrorCode| code == error.code();
        let response = match result {
            Err(RpcFailure::Timeout) => LastResponse::Silent,
            Err(RpcFailure::Refused | RpcFailure::Disconnected) => LastResponse::ConnectionRefused,
            Err(RpcFailure::Unreachable) => LastResponse::Unreachable,
            Err(RpcFailure::Authentication) => LastResponse::AccessDenied,
            Err(RpcFailure::Malformed | RpcFailure::UnsupportedVersion) => LastResponse::Responds,
            Ok(response) => match first_error(response) {
                code if is(code, ErrorCode::InconsistentClusterId) => LastResponse::OtherCluster,
                code if is(code, ErrorCode::InvalidVoterKey) => LastResponse::OtherDirectory,
                code if is(code, ErrorCode::ClusterAuthorizationFailed) => {
                    LastResponse::AccessDenied
                }
                _ => LastResponse::Responds,
            },
        };
        self.leaderless.responses.insert(call.to.clone(), response);
    }

    /// Records why a vote did not count. A majority responds, so nothing else explains that there is no leader.
    pub(crate) fn note_outdated_voter(&mut self, why: String) {
        self.leaderless.outdated_voter = Some(why);
    }

    /// Warns when there has been no leader for a while, and again every minute.
    pub(crate) fn poll_leaderless(&mut self, cx: &mut Cx) {
        let now = cx.now.time;
        if self.has_leader(now) {
            self.leaderless = Leaderless::default();
            return;
        }
        let since = *self.leaderless.since.get_or_insert(now);
        let is_due = match self.leaderless.reported {
            None => now >= since + REPORT_AFTER,
            Some(at) => now >= at + REPORT_AGAIN,
        };
        if is_due && let Some(text) = self.leaderless_text(now) {
            self.leaderless.reported = Some(now);
            self.report(cx, Incident::NoLeader, text);
            if let Some((at, Endpoint { host, port, .. })) = self.leaderless.namesake.take()
                && now < at + self.config.fetch_timeout
            {
                let text = format!(
                    "node.id {} is taken: the controller at {}:{port} has it, and leads the quorum. Stop this process, give it a \
                     node.id of its own, and format a new directory for it",
                    self.config.node_id,
                    host.escape_debug()
                );
                self.report(cx, Incident::DuplicateNode, text);
            }
        }
    }

    /// A peer names a leader with this node's id. Shortly after a restart, that is just outdated information.
    pub(crate) fn note_leading_namesake(&mut self, cx: &Cx, endpoints: &[Endpoint]) {
        let is_own = |it: &Endpoint| self.is_own_address(&it.host, it.port);
        if let Some(other) = endpoints.first().filter(|_| !endpoints.iter().any(is_own)) {
            self.leaderless.namesake = Some((cx.now.time, other.clone()));
        }
    }

    /// A follower whose leader is dead asks the others, and returns to the same leader if they cannot elect another. So
    /// only a leader that responds counts.
    fn has_leader(&self, now: Time) -> bool {
        match &self.role {
            RoleState::Leader(_) => true,
            RoleState::Follower(state) => {
                let lately = |at: Time| now < at + self.config.fetch_timeout * 2;
                state.download.is_some() || state.last_fetch.is_some_and(lately)
            }
            _ => false,
        }
    }

    /// Since when there is no leader, how the other controllers respond, and what to do. `None` while there is a
    /// leader.
    pub(crate) fn leaderless_text(&self, now: Time) -> Option<String> {
        let silence = now.since(self.leaderless.since?);
        if silence < self.config.election_timeout {
            return None;
        }
        let waits = |it: &PeerAddress| it.node.is_some_and(|node| self.peers.waits_for(node));
        let response = |it: &PeerAddress| {
            let last = self.leaderless.responses.get(it).copied();
            last.or_else(|| waits(it).then_some(LastResponse::Silent))
        };
        let heard: Vec<(PeerAddress, Option<LastResponse>)> =
            self.discovery_addresses().into_iter().map(|it| (it.clone(), response(&it))).collect();
        let texts: Vec<String> =
            heard.iter().map(|(place, response)| response_text(place, *response)).collect();
        let (needed, of) = (self.voters().majority(), self.voters().len());
        let needed = match of {
            0 => "this node knows no voters yet".to_owned(),
            _ if self.voters_outdated => "this node may not know the current voters".to_owned(),
            _ => format!("{needed} of {of} voters elect one"),
        };
        Some(format!(
            "this controller has known no leader for {} s, in epoch {}; {needed}. {}. {}",
            silence.as_secs(),
            self.epoch,
            if texts.is_empty() {
                "This node knows no other controller".to_owned()
            } else {
                texts.join("; ")
            },
            self.advice(now, &heard)
        ))
    }

    fn advice(&self, now: Time, heard: &[(PeerAddress, Option<LastResponse>)]) -> String {
        if let Some(why) = &self.leaderless.outdated_voter {
            return format!("But {why}");
        }
        if let Some(why) = self.why_left_to_later_voters(now).or_else(|| self.why_uncounted()) {
            return format!("But {why}");
        }
        let ids = |wanted: &[Option<LastResponse>]| -> Vec<NodeId> {
            let found = heard.iter().filter(|(_, response)| wanted.contains(response));
            found.filter_map(|(place, _)| place.node).collect()
        };
        let other_cluster = ids(&[Some(LastResponse::OtherCluster)]);
        if !other_cluster.is_empty() {
            return format!(
                "This node belongs to cluster {}. Compare cluster.id in its meta.properties with that of the nodes \
                 {other_cluster:?}. If a directory has the wrong id and never held metadata, format it again",
                self.config.cluster_id
            );
        }
        let other_directory = ids(&[Some(LastResponse::OtherDirectory)]);
        if !other_directory.is_empty() {
            let listed: Vec<String> = self.voters().iter().map(|it| it.key.to_string()).collect();
            return format!(
                "This node's voters are {}. The nodes {other_directory:?} do not answer as the voters that this node \
                 knows. First check that each address leads to its own node: swapped addresses look the same. If they are \
                 right, the nodes were formatted with another voter list, or their disks were replaced: see \"A disk is lost\" \
                 in docs/guide/drills.md. Only if the cluster never held metadata, format its controllers again, with one \
                 list for all",
                listed.join(", ")
            );
        }
        if self.is_left_behind_by_recovery() {
            return format!(
                "This node does not follow a quorum that was recovered without it. {AFTER_RECOVERY}"
            );
        }
        let refused = self.refused_logs.iter().filter(|(_, until)| now < **until);
        let refused: Vec<NodeId> = refused.map(|(id, _)| *id).collect();
        if !refused.is_empty() {
            return format!(
                "This node has refused to follow the nodes {refused:?}: their logs may lack records that it has. If they are right, \
                 run `quorate quorum replace-controller` on this node. {LAST_COPY}"
            );
        }
        if self.voters().is_empty() {
            return "Start the controllers of the quorum, and check controller.quorum.bootstrap.servers".to_owned();
        }
        if self.voters_outdated {
            return format!("Its log {}", crate::recovery::OUTDATED_VOTERS);
        }
        if self.log.persisted() < self.log.end().offset {
            return "This node's disk has not synced its log, so it does not fetch. Check that disk first".to_owned();
        }
        let missing = ids(&[
            None,
            Some(LastResponse::Silent),
            Some(LastResponse::ConnectionRefused),
            Some(LastResponse::Unreachable),
        ]);
        if !missing.is_empty() {
            // Needed even if enough of the others respond: the missing nodes may have records that these lack.
            return format!(
                "Start the nodes {missing:?}, and look at their logs. If the controllers have new addresses, see \"The \
                 addresses have changed\" in docs/guide/recover.md"
            );
        }
        if let Some(took) = self.slow_disks.slow_save {
            return format!(
                "This node's disk is slow, and so are elections: it took {} ms to save a vote",
                took.as_millis()
            );
        }
        "All of them respond: their logs show why there is no leader".to_owned()
    }

    /// A candidate requested a vote from this node's id with another directory. If both are voters by their own lists,
    /// the lists differ.
    pub(crate) fn report_other_list(&mut self, cx: &mut Cx, from: ReplicaKey, wanted: ReplicaKey) {
        let me = self.config.local_key();
        if wanted.id != me.id {
            let why = format!(
                "node {from} expects node {} at this node's address, but this is node {}: the addresses of the two nodes were \
                 swapped, in a configuration or in DNS. Correct the addresses; no directory has to be formatted",
                wanted.id, me.id
            );
            return self.warn_once_a_minute(cx, from.id, why);
        }
        if !self.is_voter() || wanted.id != me.id || wanted.directory_id.is_none() || wanted == me {
            return;
        }
        let why = format!(
            "node {from} counts {wanted} as a voter, but this is {me}: the two have different voter lists. Format all \
             controllers of a new cluster with the same list; if a disk was replaced, see \"A disk is lost\" in \
             docs/guide/drills.md"
        );
        self.warn_once_a_minute(cx, from.id, why);
    }

    /// The leader names an address that this node's voter list gives to another voter. While the leader works, nothing else shows
    /// the mistake. Without the leader, this node cannot help to elect the next one.
    pub(crate) fn report_swapped_address(&mut self, cx: &mut Cx, leader: NodeId) {
        let listener = &self.config.default_listener;
        let told = self.leader_endpoints.iter().find(|it| it.name.eq_ignore_ascii_case(listener));
        let Some(told) = told else { return };
        let is_told = |voter: &&Voter| {
            let listed = voter.endpoint(listener);
            listed.is_some_and(|it| (&it.host, it.port) == (&told.host, told.port))
        };
        let Some(owner) = self.voters().iter().find(is_told).map(|it| it.key.id) else { return };
        if owner != leader {
            let why = format!(
                "node {leader} leads at {}:{}, which is the address of node {owner} in this node's voter list: the addresses of the \
                 two nodes were swapped. Correct controller.quorum.voters",
                told.host, told.port
            );
            self.warn_once_a_minute(cx, leader, why);
        }
    }

    /// A node of another cluster sent a request.
    pub(crate) fn report_other_cluster(
        &mut self,
        cx: &mut Cx,
        from: Option<NodeId>,
        cluster_id: Option<&KStr>,
    ) {
        let (Some(from), Some(cluster_id)) = (from, cluster_id) else { return };
        let why = format!(
            "node {from} belongs to cluster {}, and this node to {}: they cannot form a quorum. If both should be in \
             one cluster, compare cluster.id in their meta.properties",
            cluster_id.as_str().chars().take(CLUSTER_ID_CHARS).collect::<String>().escape_debug(),
            self.config.cluster_id
        );
        self.warn_once_a_minute(cx, from, why);
    }

    /// Logs at most once a minute per node.
    pub(crate) fn warn_once_a_minute(&mut self, cx: &mut Cx, node: NodeId, why: String) {
        let caller = PeerAddress { node: Some(node), host: String::new(), port: 0 };
        if self.peers.should_log_failure(&caller, &why, cx.now.time) {
            self.warn(cx, why);
        }
    }
}

fn response_text(place: &PeerAddress, response: Option<LastResponse>) -> String {
    let node = place.node.map(|id| format!("Node {id} at ")).unwrap_or_default();
    let words = match response {
        None => "was not called yet",
        Some(LastResponse::Responds) => "responds",
        Some(LastResponse::Silent) => "does not respond",
        Some(LastResponse::ConnectionRefused) => {
            "cannot be reached: no process listens there, or DNS does not resolve its name"
        }
        Some(LastResponse::Unreachable) => {
            "cannot be reached: there is no route to it, or DNS does not respond"
        }
        Some(LastResponse::AccessDenied) => "denies access to this node",
        Some(LastResponse::OtherCluster) => "belongs to another cluster",
        Some(LastResponse::OtherDirectory) => "responds, but is not the voter that this node knows",
    };
    format!("{node}{}:{} {words}", place.host, place.port)
}

/// The error code of a response, or else of the metadata log's partition in it.
fn first_error(response: &PeerResponse) -> i16 {
    let of_log = match response {
        PeerResponse::Vote(r) => {
            r.topics.first().and_then(|it| it.partitions.first()).map(|it| it.error_code)
        }
        PeerResponse::BeginQuorumEpoch(r) => {
            r.topics.first().and_then(|it| it.partitions.first()).map(|it| it.error_code)
        }
        _ => None,
    };
    match error_of(response) {
        0 => of_log.unwrap_or_default(),
        whole => whole,
    }
}
