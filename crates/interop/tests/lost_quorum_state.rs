//! Some start scripts delete `quorum-state` at each start (Strimzi's do). Quorate keeps a second copy of its vote, so
//! that no epoch gets two leaders. Here controllers are killed repeatedly at any time, and the file is deleted each
//! time.
use quorate_interop::{
    Controller, Failure, HeartbeatingBrokers, KafkaVersion, Quorum, QuorumBuilder, TestResult,
    TopicCreator, drill_rounds, each_exactly_once, ensure, finish_drill,
};
use std::time::Duration;

#[test]
fn a_static_quorum_that_forgets_quorum_state_has_one_leader_an_epoch() -> TestResult<()> {
    drill("forgets-static", Quorum::builder("forgets-static"))
}

#[test]
fn a_dynamic_quorum_that_forgets_quorum_state_has_one_leader_an_epoch() -> TestResult<()> {
    drill("forgets-dynamic", Quorum::builder("forgets-dynamic").dynamic())
}

/// Different delays, so that SIGKILL hits the controllers at different points of their start and of elections.
const PAUSES_MS: [u64; 6] = [0, 40, 5, 150, 15, 400];

fn drill(name: &str, builder: QuorumBuilder) -> TestResult<()> {
    let mut quorum = (0..3).fold(builder, |it, _| it.voter(Controller::Quorate)).start()?;
    let (leader, _) = quorum.await_leader()?;
    let addresses = quorum.addresses();
    let ids: Vec<i32> = addresses.keys().copied().collect();
    let controllers: Vec<String> = addresses.values().cloned().collect();
    let brokers =
        HeartbeatingBrokers::start(&addresses[&leader], &controllers, quorum.cluster_id, 1)?;
    let creates = TopicCreator::start(name, controllers, Duration::from_secs(2));
    let mut pauses = PAUSES_MS.iter().cycle();
    let mut kills = 0;
    for round in 0..drill_rounds(2) {
        creates.await_more(5)?;
        let (leader, _) = quorum.await_leader()?;
        let follower = ids[(round + usize::from(ids[round % 3] == leader)) % 3];
        // One controller, another one, two, and all. Later kills also hit controllers during an election.
        for victims in [vec![leader], vec![follower], vec![leader, follower], ids.clone()] {
            for id in &victims {
                quorum.controller(*id).kill();
                kills += 1;
            }
            for id in victims {
                forget(&quorum, id)?;
                quorum.controller(id).start()?;
                let pause_ms = *pauses.next().unwrap_or(&0);
                std::thread::sleep(Duration::from_millis(pause_ms));
                look(&mut quorum, &ids);
            }
        }
        quorum.await_leader()?;
        quorum.await_caught_up(&ids)?;
    }
    creates.await_more(5)?;
    let acked = creates.stop();
    drop(brokers);
    let log = quorum.compare_logs()?;
    each_exactly_once(&acked, &log)?;
    let epochs = log.one_leader_an_epoch()?;
    quorum.compare_images()?;
    let result = format!("{kills} kills, {} creates, {epochs} epochs", acked.len());
    if drill_rounds(1) > 1 {
        quorum.swap_programs(KafkaVersion::V4_3_0, &acked)?;
    }
    finish_drill(quorum, name, result)
}

/// Deletes `quorum-state`, like the start script.
fn forget(quorum: &Quorum, id: i32) -> TestResult<()> {
    let file = quorum.controllers[&id].dir().join("__cluster_metadata-0/quorum-state");
    match std::fs::remove_file(&file) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(Failure(format!("{}: {e}", file.display())))
        }
        _ => {
            ensure!(!file.exists(), "{} is still there", file.display());
            Ok(())
        }
    }
}

/// Records every controller that claims to be the leader now. Most are not running yet, which is fine.
fn look(quorum: &mut Quorum, ids: &[i32]) {
    for id in ids {
        let address = quorum.controllers[id].address();
        let _ = quorum.epochs.ask(*id, &address);
    }
}
