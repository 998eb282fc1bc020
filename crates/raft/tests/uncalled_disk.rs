//! An empty voter of a static quorum, and a leader that may belong to another cluster (docs/decisions/0007-logs-are-compared.md, rule 15).

use crate::replica::*;
use crate::same_quorum::describes;
use quorate_protocol::UnknownTags;
use quorate_protocol::messages::fetch_response::PartitionData;

fn pass() -> UnknownTags {
    let mut pass = UnknownTags::default();
    pass.insert(quorate_protocol::own_tags::PASS, vec![7; 16].into());
    pass
}

/// A pass counts only once the leader at that address has recognized it: both quorums may have a leader 2 in epoch 6.
#[test]
fn empty_voter_copies_only_from_a_leader_that_knows_it() {
    let (pass, none) = (pass(), UnknownTags::default());
    let strangers = [on_disk(1, 610), on_disk(2, 620)];
    let cases: [(&[ReplicaKey], _, _); 5] = [
        (&strangers, &none, false),
        (&strangers[1..], &none, false),
        (&strangers, &pass, true),
        (&[on_disk(1, 0xd001), on_disk(2, 620)], &none, true),
        (&[], &none, true),
    ];
    for (named, echo, copies) in cases {
        let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
        let (mut one, _) = Setup { log, state: Some(epoch(4)), ..Setup::default() }.start();
        one.ignores_describe = true;
        let mut call = begin_request(2, 6);
        call.topics[0].partitions[0].unknown_tags = pass.clone();
        let rpc = sent_describe(&one.ask(1, PeerRequest::BeginQuorumEpoch(call))).unwrap();
        let (rpc, _) = sent_fetch(&one.respond(rpc, describes(named))).unwrap();
        one.ms += 1100;
        let first = showing(2, 6, batch(0, 6, 1, b"first"));
        let actions =
            one.respond_to_fetch(rpc, PartitionData { unknown_tags: echo.clone(), ..first });
        assert_eq!(one.raft.log_end().offset > 0, copies, "{named:?}");
        assert_eq!(warnings(&actions).contains("another cluster"), !copies, "{actions:?}");
    }
}

/// Leader 2 has one committed record. It knows other directories, and recognizes a pass only after five seconds.
#[test]
fn new_disk_copies_without_a_call_but_does_not_vote() {
    let log = LogSummary { start: 0, end: at(0, 0), epoch_starts: Vec::new() };
    let (mut one, mut actions) = Setup { log, state: None, ..Setup::default() }.start();
    one.ignores_describe = true;
    let mut run = |one: &mut Replica, until_ms, echo: UnknownTags| {
        while one.ms < until_ms {
            let mut next = Vec::new();
            for action in std::mem::take(&mut actions) {
                let Action::Send { rpc, request, .. } = action else { continue };
                one.ms += 1;
                next.extend(match request {
                    PeerRequest::DescribeQuorum(_) => {
                        one.respond(rpc, describes(&[on_disk(2, 620)]))
                    }
                    PeerRequest::Fetch(_) => {
                        let first = showing(2, 6, batch(0, 6, 1, b"first"));
                        let response = PartitionData {
                            high_watermark: 1,
                            unknown_tags: echo.clone(),
                            ..first
                        };
                        [one.respond_to_fetch(rpc, response), one.synced()]
                            .into_iter()
                            .flatten()
                            .collect()
                    }
                    _ => one.respond(rpc, refused(2, 6)),
                });
            }
            actions = if next.is_empty() { one.timeout() } else { next };
        }
    };
    let until_ms = one.ms + 5000;
    run(&mut one, until_ms, UnknownTags::default());
    assert!(one.raft.log_end() == at(1, 6) && one.raft.is_recovering());
    run(&mut one, until_ms + 1000, pass());
    assert!(!one.raft.is_recovering());
}
