//! When a controller is ready, alive, and safe to stop.

use quorate_base::{Epoch, NodeId, Now, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_node::{QuorumView, Status};
use quorate_raft::{FetchStatus, MissingVote, ReplicaStatus, Role};
use quorate_server::driver::meter::CoreView;
use quorate_server::http::health::{self, HealthInputs};
use std::time::Duration;

const LATELY: Duration = Duration::from_secs(2);

/// The view of a caught-up node at the time `at`.
pub fn view(role: Role, name: &'static str, at: Now) -> CoreView {
    let follows = role == Role::Follower;
    let member = |id: i32| ReplicaStatus {
        key: ReplicaKey { id: NodeId(id), directory_id: Some(Uuid::ZERO) },
        listeners: Vec::new(),
        log_end: Some(100),
        last_fetch: (id != 1).then_some(at),
        last_caught_up: (id != 1).then_some(at),
    };
    let epoch: Epoch = 7;
    CoreView {
        at,
        node: QuorumView {
            status: Status {
                role: name,
                epoch,
                leader: Some(if follows { NodeId(2) } else { NodeId(1) }),
                active: role == Role::Leader,
                high_watermark: Some(100),
                applied: 100,
                log_end: 100,
            },
            uncommitted_bytes: 0,
            restarting_brokers: Vec::new(),
            quorum: quorate_raft::QuorumView {
                role,
                is_voter: true,
                missing_vote: None,
                uncounted: None,
                lacks_pass_since: None,
                epoch,
                voted: None,
                leader: Some(NodeId(1)),
                voters: (1..=3).map(member).collect(),
                other_lists: Vec::new(),
                observers: Vec::new(),
                kraft_version: 1,
                voter_change: (!follows).then_some(false),
                log_start: 0,
                log_end: OffsetAndEpoch { offset: 100, epoch },
                persisted: 100,
                high_watermark: Some(100),
                latest_snapshot: None,
                following: follows.then_some(FetchStatus {
                    leader: NodeId(2),
                    last_fetch: Some(at.time),
                    leader_high_watermark: Some(100),
                    download: None,
                    leader_is_quorate: true,
                    clock_ahead_ms: None,
                }),
                fetch_timeout: LATELY,
            },
            applied_timestamp_ms: at.wall_ms,
            snapshot: OffsetAndEpoch::default(),
            writing_snapshot: false,
            backlog: Default::default(),
            fast_fencing: Default::default(),
            next_timeout: Some((at.time + LATELY, "the leader is silent")),
        },
        broker_silences: vec![(NodeId(7), LATELY)],
        caught_up: Some(at.time),
        unsynced_since: None,
    }
}

fn at(millis: u64) -> Now {
    Now { time: Time::from_millis(millis), wall_ms: 1_700_000_000_000 + millis as i64 }
}

/// The readiness of a node, `later` milliseconds after its view, with a running core thread.
fn verdict(view: &CoreView, later: u64) -> Result<(), String> {
    let now = at(10_000 + later);
    health::ready(&HealthInputs {
        view: Some(view),
        heartbeat: Some(now.time),
        stopping: false,
        now,
    })
}

#[test]
fn a_leader_is_ready_once_it_decides() {
    let mut leader = view(Role::Leader, "leader", at(10_000));
    assert_eq!(verdict(&leader, 0), Ok(()));
    leader.node.status.active = false;
    let why = verdict(&leader, 0).unwrap_err();
    assert!(why.contains("not active yet") && why.contains("epoch 7"), "{why}");
    for (role, name, hint) in [
        (Role::Resigned, "resigned", "resigned"),
        (Role::Unattached, "unattached", "no leader"),
        (Role::Prospective, "prospective", "asks for votes"),
        (Role::Candidate, "candidate", "asks for votes"),
    ] {
        let why = verdict(&view(role, name, at(10_000)), 0).unwrap_err();
        assert!(why.contains(hint), "{name}: {why}");
    }
}

#[test]
fn view_of_a_stuck_core_thread_is_not_current() {
    let leader = view(Role::Leader, "leader", at(10_000));
    let heartbeat = Some(at(10_000).time);
    let signs =
        |later| HealthInputs { view: Some(&leader), heartbeat, stopping: false, now: at(later) };
    assert!(health::is_current(&signs(20_000)));
    assert!(!health::is_current(&signs(20_001)), "another node leads by now");
}

#[test]
fn view_of_a_leader_that_waits_for_its_disk_is_not_current() {
    let is_current = |role, name| {
        let (view, now) = (view(role, name, at(10_000)), at(20_001));
        let heartbeat = Some(now.time);
        health::is_current(&HealthInputs { view: Some(&view), heartbeat, stopping: false, now })
    };
    assert!(!is_current(Role::Leader, "leader"));
    assert!(is_current(Role::Follower, "follower"));
}

#[test]
fn append_hangs_after_two_seconds_whatever_the_fetch_timeout_is() {
    let mut leader = view(Role::Leader, "leader", at(20_000));
    leader.node.quorum.fetch_timeout = Duration::from_secs(30);
    leader.unsynced_since = Some(at(17_000).time);
    assert_eq!(health::hanging_write(Some(&leader), None, leader.at), Some(Duration::from_secs(3)));
}

/// It fetches and is caught up, but the quorum may lose its majority at the next restart.
#[test]
fn observer_that_the_quorum_counts_as_a_voter_is_not_ready() {
    let mut observer = view(Role::Follower, "observer", at(10_000));
    observer.node.quorum.is_voter = false;
    assert_eq!(verdict(&observer, 0), Ok(()));
    let voters = vec![1, 2, 3];
    observer.node.quorum.missing_vote =
        Some(MissingVote::NotConfigured { voters: NodeId::list(&voters) });
    let why = verdict(&observer, 0).unwrap_err();
    assert!(why.contains("the voters are 1, 2, 3"), "{why}");
    assert!(why.contains("Put controller.quorum.voters back"), "{why}");
    let voter = Uuid::from_u128(0xd001);
    observer.node.quorum.missing_vote = Some(MissingVote::OtherDirectory { voter });
    let why = verdict(&observer, 0).unwrap_err();
    assert!(why.contains(&voter.to_string()) && why.contains("replace-controller"), "{why}");
}

#[test]
fn a_follower_is_ready_while_it_fetches_and_keeps_up() {
    let follower = view(Role::Follower, "follower", at(10_000));
    assert_eq!(verdict(&follower, 2_000), Ok(()));
    let why = verdict(&follower, 2_001).unwrap_err();
    assert!(why.contains("leader 2 was 2001 ms ago"), "{why}");

    let mut behind = follower.clone();
    behind.caught_up = None;
    behind.node.quorum.following.as_mut().unwrap().leader_high_watermark = Some(5000);
    let why = verdict(&behind, 0).unwrap_err();
    assert!(why.contains("applied up to 100") && why.contains("high watermark 5000"), "{why}");

    let mut downloading = follower.clone();
    let id = OffsetAndEpoch { offset: 90, epoch: 3 };
    downloading.node.quorum.following.as_mut().unwrap().download = Some((id, 4096));
    assert!(verdict(&downloading, 0).unwrap_err().contains("4096 bytes so far"));

    let mut new = follower;
    new.node.quorum.following.as_mut().unwrap().last_fetch = None;
    assert!(verdict(&new, 0).unwrap_err().contains("has not fetched from leader 2 yet"));
}

#[test]
fn a_stuck_core_or_disk_is_not_ready_and_later_not_alive() {
    let leader = view(Role::Leader, "leader", at(10_000));
    let signs =
        |now, heartbeat, stopping| HealthInputs { view: Some(&leader), heartbeat, stopping, now };
    let beat = Some(at(10_000).time);
    assert_eq!(health::ready(&signs(at(12_000), beat, false)), Ok(()));
    let why = health::ready(&signs(at(12_001), beat, false)).unwrap_err();
    assert!(why.contains("core thread has been stuck for 2001 ms"), "{why}");
    assert_eq!(health::alive(&signs(at(20_000), beat, false)), Ok(()));
    assert!(health::alive(&signs(at(20_001), beat, false)).unwrap_err().contains("10 s"));
    assert!(health::ready(&signs(at(10_000), beat, true)).unwrap_err().contains("stop signal"));
    // Before the core thread runs, the process is alive but not ready.
    let starting = HealthInputs { view: None, heartbeat: None, stopping: false, now: at(90_000) };
    assert_eq!(health::alive(&starting), Ok(()));
    assert!(health::ready(&starting).unwrap_err().contains("starting"));

    let mut slow_disk = view(Role::Leader, "leader", at(30_000));
    slow_disk.unsynced_since = Some(at(15_000).time);
    let now = at(30_000);
    let signs =
        HealthInputs { view: Some(&slow_disk), heartbeat: Some(now.time), stopping: false, now };
    assert!(
        health::ready(&signs)
            .unwrap_err()
            .contains("an append has been waiting for fsync for 15 s")
    );
}

#[test]
fn write_that_hangs_is_reported() {
    let mut leader = view(Role::Leader, "leader", at(20_000));
    let waited = |view: &CoreView, saving_ms| {
        health::hanging_write(Some(view), Some(at(saving_ms).time), view.at)
    };
    assert_eq!(waited(&leader, 15_000), None, "a slow disk can save a vote");
    assert_eq!(waited(&leader, 9_000), Some(Duration::from_secs(11)));
    leader.unsynced_since = Some(at(17_000).time);
    assert_eq!(waited(&leader, 20_000), Some(Duration::from_secs(3)));
}

#[test]
fn the_leader_knows_who_may_stop() {
    let mut leader = view(Role::Leader, "leader", at(10_000));
    let may_stop = |view: &CoreView| {
        let all = health::voter_health(view, NodeId(1), view.at).expect("a leader");
        (
            all.iter().map(|it| it.is_safe_to_stop).collect::<Vec<_>>(),
            health::failures_tolerated(&all, &view.node.quorum.other_lists),
        )
    };
    assert_eq!(may_stop(&leader), (vec![true, true, true], 1));
    // The followers commit without the leader's disk, which hangs.
    leader.unsynced_since = Some(at(7_000).time);
    assert_eq!(may_stop(&leader), (vec![true, false, false], 0));
    leader.unsynced_since = None;
    // Voter 3 last fetched too long ago. It can stop, but no other voter can.
    leader.node.quorum.voters[2].last_fetch = Some(at(7_000));
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // The same holds if the leader's clock was set back by an hour since then.
    leader.at.wall_ms -= 3_600_000;
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // It fetches, but has been behind for a long time.
    leader.node.quorum.voters[2].last_fetch = Some(at(10_000));
    leader.node.quorum.voters[2].log_end = Some(50);
    leader.node.quorum.voters[2].last_caught_up = Some(at(7_000));
    assert_eq!(may_stop(&leader), (vec![false, false, true], 0));
    // A voter that is behind only for a moment counts as caught up.
    leader.node.quorum.voters[2].last_caught_up = Some(at(9_000));
    assert_eq!(may_stop(&leader), (vec![true, true, true], 1));
    // `controller.quorum.voters` is edited on one node after another. The last leader was elected with the list {1,
    // 4, 5}.
    leader.node.quorum.other_lists = vec![vec![NodeId(1), NodeId(4), NodeId(5)]];
    assert_eq!(may_stop(&leader), (vec![false, false, false], -1));
    leader.node.quorum.other_lists = vec![vec![NodeId(1), NodeId(2), NodeId(5)]];
    assert_eq!(
        may_stop(&leader),
        (vec![false, false, true], 0),
        "1 and 2 are needed for that list"
    );
    let why = health::is_safe_to_stop(&leader, NodeId(2), NodeId(1), leader.at).why;
    assert!(
        why.contains("the list [1, 2, 5] counts as well: 2 of its voters are caught up"),
        "{why}"
    );
    leader.node.quorum.other_lists.clear();
    leader.node.quorum.voters.truncate(1);
    assert_eq!(may_stop(&leader), (vec![false], 0));
    let follower = view(Role::Follower, "follower", at(10_000));
    assert_eq!(health::voter_health(&follower, NodeId(1), at(10_000)), None);
}
