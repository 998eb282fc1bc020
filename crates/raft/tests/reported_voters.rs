//! Reports of voters to an earlier term of the same leader.

use crate::replica::*;
use quorate_protocol::batch::batches;
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::UpdateRaftVoterRequest;

fn report(id: NodeId, directory: Uuid, epoch: i32) -> PeerRequest {
    PeerRequest::UpdateRaftVoter(UpdateRaftVoterRequest {
        voter_directory_id: directory,
        ..update_request(id, epoch)
    })
}

fn update_error(actions: &[Action]) -> i16 {
    let AnyResponse::UpdateRaftVoter(r) = answered(actions) else { panic!("{actions:?}") };
    r.error_code
}

fn commit(leader: &mut Replica) {
    leader.synced();
    let end = leader.raft.log_end().offset;
    leader.fetched(2, end);
    leader.fetched(3, end);
}

#[test]
fn upgrade_ignores_reports_of_earlier_terms() {
    let mut node = replica(epoch(4));
    node.lead();
    commit(&mut node);
    for id in [2, 3] {
        let at = node.raft.epoch();
        let directory = key(NodeId(id)).directory_id.unwrap();
        assert_eq!(update_error(&node.ask(0, report(NodeId(id), directory, at))), 0);
    }
    // 3 leads for a while. Meanwhile the disk of 2 is replaced: its directory has another id, which it reports to 3.
    let next = node.raft.epoch() + 1;
    node.begin(3, next);
    // 1 leads again, and has no report of 2's new directory.
    node.lead();
    commit(&mut node);
    let actions = node.step(Event::UpgradeKraftVersion {
        token: RequestId(999),
        level: 1,
        validate_only: false,
    });
    let appended: Vec<_> = actions
        .iter()
        .filter_map(|a| match a {
            Action::AppendLog { batch } => Some(batch.bytes.clone()),
            _ => None,
        })
        .flat_map(|bytes| batches(bytes).map(Result::unwrap).collect::<Vec<_>>())
        .flat_map(|batch| control_records(&batch).unwrap())
        .filter_map(|(_, record)| match record {
            ControlRecord::Voters(voters) => Some(voters),
            _ => None,
        })
        .collect();
    assert!(appended.is_empty(), "written with a report from two terms ago: {appended:?}");
}
