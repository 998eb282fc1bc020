//! Random migrations with failovers, outages and mistakes of the operator. The world checks each write and request. In the end
//! everything works again, and ZooKeeper and the brokers must have the metadata of the log.
//!
//! `QUORATE_SEEDS=FIRST..END` runs other seeds than the first few.

use crate::world::changes::{self, pick};
use crate::world::zookeeper::BEFORE;
use crate::world::{BROKERS, Backup, Fate, World, broker};
use quorate_base::{NodeId, Prng};
use quorate_zookeeper::path;
use std::time::Duration;

const SEEDS: std::ops::Range<u64> = 0..60;
const STEPS: usize = 600;
/// The znodes whose ACLs may be wrong for a while: those of notifications, settings and deletions.
const PROTECTED: [&str; 7] = [
    "/config/changes/config_change_",
    "/kafka-acl-changes/acl_changes_",
    "/kafka-acl-extended-changes/acl_changes_",
    "/delegation_token/token_changes/token_change_",
    "/config/topics/a",
    "/brokers/topics/a.b",
    "/brokers/topics/orders/partitions/0/state",
];

#[test]
fn random_migrations_lose_nothing() {
    let given = std::env::var("QUORATE_SEEDS").ok().map(|it| {
        let (first, end) = it.split_once("..").expect("FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let seeds = given.unwrap_or(SEEDS);
    let count = seeds.clone().count();
    let busy = seeds.filter(|seed| {
        let outcome = std::panic::catch_unwind(|| run(*seed));
        outcome.unwrap_or_else(|_| panic!("seed {seed} has failed"))
    });
    let busy = busy.count();
    assert!(
        count < 10 || busy * 2 > count,
        "only {busy} of {count} runs had dual writes during their faults"
    );
}

/// True if metadata was written to ZooKeeper before the faults ended.
fn run(seed: u64) -> bool {
    let (world, prng) = (&mut World::new(BEFORE), &mut Prng::new(seed));
    let (failures, has_mistakes) = (prng.below(20), prng.chance(1, 2));
    let (has_wrong_acls, has_both_modes) = (prng.chance(1, 3), prng.chance(1, 3));
    let (mut outage, mut backup) = (0..0, None);
    for step in 0..STEPS {
        let at = if prng.chance(3, 4) { world.leader } else { prng.below(3) as usize };
        let id = pick(prng, &BROKERS).unwrap();
        let fate = match prng.chance(failures, 100) {
            true => pick(prng, &[Fate::Lost, Fate::Unanswered, Fate::Late]).unwrap(),
            false => Fate::Done,
        };
        match prng.below(200) {
            0..50 => drop(
                world.serve_zookeeper(at, if outage.contains(&step) { Fate::Lost } else { fate }),
            ),
            50..110 => drop(world.serve_broker(at, id, fate)),
            110..130 => world.publish(at),
            130..140 => drop(world.serve_copy(at)),
            140..155 => {
                // An empty record.
                world.end += 1;
                world.wait(Duration::from_millis(prng.below(1500)))
            }
            155 if has_wrong_acls => {
                let path = pick(prng, &PROTECTED).unwrap().to_owned();
                if !world.zookeeper.protected.remove(&path) {
                    world.zookeeper.protected.extend([path, PROTECTED[step % 7].to_owned()]);
                }
            }
            156 if has_both_modes && world.is_copied() => {
                world.commit(vec![changes::broker_in_kraft_mode()])
            }
            155..180 => change(world, prng),
            180..186 => world.unfence(id),
            186..189 => world.elect_broker(),
            189..191 if !world.late_writes.is_empty() => {
                let writes = world.late_writes.remove(0);
                let _ = world.write(&writes);
            }
            191..193 => world.elect(prng.below(3) as usize),
            193 => world.restart_controller(at),
            194 => world.restart_broker(id),
            195 => world.commit(changes::fence(&world.image, id, world.brokers[&id].epoch)),
            196 if prng.chance(1, 2) => outage = step..step + prng.below(100) as usize,
            197..199 if has_mistakes => mistake(world, prng),
            199 if !has_mistakes && world.is_copied() => {
                backup = Some(world.backup());
                // The quorum keeps running.
                world.end += 1;
            }
            _ => {}
        }
    }
    world.zookeeper.protected.clear();
    let was_busy = world.metadata_writes > 0;
    BROKERS.into_iter().for_each(|id| world.unfence(id));
    // Only a new leader notices what another client has changed.
    if has_mistakes {
        world.elect(world.leader);
    }
    world.settle();
    if has_mistakes && (world.is_outdated || !world.is_copied()) {
        assert!(world.has_logged("does not take control"), "{:#?}", world.log);
        start_again(world, true, true);
        world.settle();
    }
    // A broker with the log of a deleted topic fails several rounds, if a new topic has that name.
    if world.status().failing_brokers > 0 {
        world.settle();
    }
    world.assert_in_step();
    if let Some(backup) = backup {
        start_old_copy(world, backup, prng);
    }
    was_busy
}

/// The old directories elect leaders in the same epochs as the real quorum did, and their log passes its offsets.
fn start_old_copy(world: &mut World, backup: Backup, prng: &mut Prng) {
    let (before, epoch, end) = (world.zookeeper.tree.clone(), world.epoch, world.end);
    let leader = world.leader;
    world.restore(backup);
    while world.epoch <= epoch {
        world.elect(leader);
        if world.epoch >= epoch {
            world.end = world.end.max(end) + prng.below(3) as i64;
            world.settle();
        }
    }
    assert!(world.zookeeper.tree == before, "an old copy has taken control");
}

/// The current controller changes something.
fn change(world: &mut World, prng: &mut Prng) {
    let live: Vec<NodeId> = broker::live(&world.image).into_iter().collect();
    if world.zookeeper.has_broker_in_control() {
        let data =
            format!(r#"{{"version":1,"config":{{"request_percentage":"{}"}}}}"#, prng.below(99));
        world.zookeeper.put("/config/clients/in-zookeeper", &data);
    }
    if world.is_copied() && !live.is_empty() {
        world.commit(changes::any(&world.image, &live, prng));
    }
}

fn mistake(world: &mut World, prng: &mut Prng) {
    let zookeeper = &mut world.zookeeper;
    match prng.below(8) {
        0 => zookeeper.delete_all(path::CONTROLLER),
        1 => zookeeper.delete_all(path::MIGRATION),
        2 => zookeeper.put(path::CONTROLLER_EPOCH, &(zookeeper.controller_epoch() + 9).to_string()),
        3 => start_again(world, prng.chance(1, 2), prng.chance(1, 2)),
        _ if !world.image.is_migrating() || world.metadata_writes == 0 || world.is_outdated => {}
        4 => zookeeper.delete_all("/brokers/topics/orders"),
        5 => zookeeper.delete_all("/brokers/topics/orders/partitions/0/state"),
        6 => zookeeper.put("/config/topics/orders", "nonsense"),
        _ => zookeeper.put("/admin/delete_topics/orders", ""),
    }
}

/// A rollback that may forget a step, and a second attempt. ZooKeeper's controller repairs and finishes everything.
fn start_again(world: &mut World, deletes_controller: bool, deletes_migration: bool) {
    let before = World::new(BEFORE).zookeeper;
    let zookeeper = &mut world.zookeeper;
    for part in ["/brokers", "/config", "/admin"] {
        zookeeper.delete_all(part);
        let recorded = before.tree.iter().filter(|(path, _)| path.starts_with(part));
        zookeeper.tree.extend(recorded.map(|(path, node)| (path.clone(), node.clone())));
    }
    if deletes_controller {
        zookeeper.delete_all(path::CONTROLLER);
    }
    if deletes_migration {
        zookeeper.delete_all(path::MIGRATION);
    }
    (world.metadata_writes, world.is_outdated) = (0, false);
    world.format();
    world.elect_broker();
}
