//! Asks the voters whether they can do without one of them, as `safe-to-stop` and `remove-controller` do. The leader only knows who
//! has caught up. It does not know who can save a vote, or call the others. These functions block.

use crate::kafka_reader::RunningKafka;
use quorate_base::NodeId;
use quorate_ops::stop_node::{enough_can_vote, is_follower_without_vote};
use quorate_ops::{Controller, ControllerInfo, ObservedQuorum, Program, majority};
use quorate_questions::{TIMEOUT, ask_all, check_rest, report};
use quorate_reconciler::Observed;
use std::collections::BTreeMap;
use std::time::Instant;

/// For how long a voter leaves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    Restart,
    Removal,
}

impl RunningKafka {
    /// Fails if the other voters report that they need this one. `addresses` has the `host:port` of the controllers' pods.
    pub fn check_absence(
        &self,
        addresses: &BTreeMap<NodeId, String>,
        id: NodeId,
        absence: Absence,
    ) -> Result<(), String> {
        if !self.is_working_voter(id) {
            return Ok(());
        }
        self.check_reports(&self.ask_voters(addresses)?, id, absence)
    }

    /// Adds the voters that could not vote, if a controller needs a restart or is to be removed. Returns why no node may stop, if that
    /// took too long.
    pub fn add_votes(
        &self,
        seen: &mut Observed,
        addresses: &BTreeMap<NodeId, String>,
    ) -> Option<String> {
        let is_due = |id| {
            seen.pods.get(id).is_some_and(|it| !it.is_current)
                || seen.queue.removal.iter().any(|it| it.controllers.contains(id))
        };
        self.quorum.voters.keys().find(|id| is_due(*id))?;
        let asked = match self.ask_voters(addresses) {
            Ok(asked) => asked,
            Err(why) => return Some(why),
        };
        let unable = asked
            .voters
            .keys()
            .copied()
            .filter(|id| enough_can_vote(&asked.reports, &[*id], 1).is_err());
        seen.metadata.as_mut()?.quorum.unable_to_vote = unable.collect();
        None
    }

    fn is_working_voter(&self, id: NodeId) -> bool {
        self.quorum.voters.get(&id).is_some_and(|it| self.quorum.is_caught_up(it))
    }

    /// The quorum with the reports of its working voters.
    fn ask_voters(&self, addresses: &BTreeMap<NodeId, String>) -> Result<ObservedQuorum, String> {
        let (mut asked, began) = (self.quorum.clone(), Instant::now());
        for (voter, address) in addresses.iter().filter(|(it, _)| self.is_working_voter(**it)) {
            let info = ControllerInfo {
                program: Program::Unknown,
                supported: BTreeMap::new(),
                settings: BTreeMap::new(),
            };
            asked
                .controllers
                .insert(*voter, Controller { address: address.clone(), info: Ok(info) });
        }
        asked.reports = ask_all(&asked, &self.options, report);
        if began.elapsed() >= TIMEOUT {
            return Err("a controller is slow to respond, and may no longer work".to_owned());
        }
        Ok(asked)
    }

    fn check_reports(
        &self,
        asked: &ObservedQuorum,
        id: NodeId,
        absence: Absence,
    ) -> Result<(), String> {
        if is_follower_without_vote(asked, id) {
            return Ok(());
        }
        let voters = asked.voters.len() - usize::from(absence == Absence::Removal);
        check_rest(asked, &self.options, id, majority(voters))
    }
}

#[cfg(test)]
#[test]
fn voter_that_cannot_vote_keeps_the_others_in_the_quorum() {
    use quorate_ops::health::TimedReport;
    use quorate_ops::report::NodeReport;
    use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};

    let voter = |replica_id| ReplicaState {
        replica_id,
        last_fetch_timestamp: 1,
        last_caught_up_timestamp: 1,
        ..Default::default()
    };
    let may_go_next_to = |report: &NodeReport, voters: i32, id| {
        let described = PartitionData {
            leader_id: 1,
            current_voters: (1..=voters).map(voter).collect(),
            ..Default::default()
        };
        let mut quorum = ObservedQuorum::new("", BTreeMap::new(), &described, 1);
        let broken = TimedReport { report: report.clone(), ..Default::default() };
        quorum.reports.insert(NodeId(2), Ok(broken));
        let kafka = RunningKafka {
            controllers: Vec::new(),
            options: Default::default(),
            image: Default::default(),
            quorum,
        };
        [Absence::Restart, Absence::Removal]
            .map(|it| kafka.check_reports(&kafka.quorum, NodeId(id), it).is_ok())
    };
    let slow = NodeReport { slow_save_ms: Some(1_500), ..Default::default() };
    assert_eq!([1, 3].map(|id| may_go_next_to(&slow, 3, id)), [[false, false], [true, true]]);
    let broken = NodeReport { unwritable: Some("no inodes".to_owned()), ..Default::default() };
    let may_go = |voters, id| may_go_next_to(&broken, voters, id);
    assert_eq!(
        [may_go(3, 3), may_go(3, 2), may_go(4, 3)],
        [[false, false], [true, true], [false, true]]
    );
}
