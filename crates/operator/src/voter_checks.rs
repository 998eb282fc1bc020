//! Asks the voters whether they can do without one of them, as `safe-to-stop` and `remove-controller` do. The leader only knows who
//! has caught up. It does not know who can save a vote, or call the others. These functions block.

use crate::kafka_reader::RunningKafka;
use quorate_base::NodeId;
use quorate_ops::stop_node::enough_can_vote;
use quorate_ops::{Controller, ControllerInfo, ObservedQuorum, Program, majority};
use quorate_questions::{TIMEOUT, ask_all, check_rest, report};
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
        let works =
            |id: &NodeId| self.quorum.voters.get(id).is_some_and(|it| self.quorum.is_caught_up(it));
        if !works(&id) {
            return Ok(());
        }
        let (mut asked, began) = (self.quorum.clone(), Instant::now());
        for (voter, address) in addresses.iter().filter(|(it, _)| works(it)) {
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
        self.check_reports(&asked, id, absence)
    }

    fn check_reports(
        &self,
        asked: &ObservedQuorum,
        id: NodeId,
        absence: Absence,
    ) -> Result<(), String> {
        // The quorum loses nothing with such a follower, and its restart may be the repair.
        if id != asked.leader_id && enough_can_vote(&asked.reports, &[id], 1).is_err() {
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
    use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};

    let voter = |replica_id| ReplicaState {
        replica_id,
        last_fetch_timestamp: 1,
        last_caught_up_timestamp: 1,
        ..Default::default()
    };
    let may_go = |voters: i32, id| {
        let described = PartitionData {
            leader_id: 1,
            current_voters: (1..=voters).map(voter).collect(),
            ..Default::default()
        };
        let mut quorum = ObservedQuorum::new("", BTreeMap::new(), &described, 1);
        let mut broken = TimedReport::default();
        broken.report.unwritable = Some("no inodes".to_owned());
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
    assert_eq!(
        [may_go(3, 3), may_go(3, 2), may_go(4, 3)],
        [[false, false], [true, true], [false, true]]
    );
}
