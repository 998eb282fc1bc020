//! New brokers: the operator fills them, and they wait for the addresses of their listeners.

use crate::script::{MOVING, QUEUED, running, says, started, warning};
use crate::world::UserAction::{Reconfigure, ScaleDown, ScaleUp, Stop};
use crate::world::{AUTO, FILL, POOL, Scenario, World, pool};
use crate::{CRASH, LATE, NONE, is_correct, with};
use quorate_base::NodeId;
use quorate_reconciler::{AutoRebalanceStatus, Broker, Change, Mode, Reason};

const NEW: NodeId = NodeId(3);

fn automatic(scenario: Scenario) -> Scenario {
    Scenario { has_auto_fill: true, has_auto_drain: true, ..scenario }
}

fn cluster() -> World {
    running(&automatic(Scenario::default()))
}

fn status(emptied: &[i32], filled: &[i32]) -> Option<AutoRebalanceStatus> {
    let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
    Some(AutoRebalanceStatus { emptied: ids(emptied), filled: ids(filled) })
}

#[test]
fn operator_fills_new_brokers_itself() {
    is_correct(automatic(with(&[], &[ScaleUp], CRASH)));
    is_correct(automatic(with(&[], &[ScaleUp], LATE)));
    is_correct(automatic(with(&[], &[ScaleUp, ScaleDown], NONE)));
}

#[test]
fn reused_id_is_named_until_a_rebalance_adds_it() {
    let mut world = started(&[]);
    world.truth.spec.disk_drain = Some("disks".to_owned());
    world.broker(NodeId(2)).replicas = 0;
    world.after(ScaleDown);
    let is_named =
        |it: &World| it.kafka().warnings.iter().any(|it| it.reason == Reason::BrokersNotAdded);
    assert!(!is_named(&world));
    world.when(|it| it.pool(POOL).replicas = 3);
    assert!(is_named(&world));
    world.create("add", Mode::AddBrokers, &[2]);
    assert!(!is_named(&world));
}

#[test]
fn offline_partitions_of_a_forced_scale_down_are_named() {
    let mut world = started(&[]);
    let offline_partition = Some("t-0".to_owned());
    let gone = Broker { is_fenced: true, replicas: 1, offline_partition, ..Broker::default() };
    world.when(|it| drop(it.metadata().brokers.insert(NodeId(7), gone)));
    says(&world.kafka().message, "Brokers [7] have replicas, but no pod");
}

#[test]
fn row_22_new_broker_is_filled_after_the_drain() {
    let mut world = cluster();
    world.after(ScaleDown);
    world.when(|it| drop(it.truth.pools.insert("other".to_owned(), pool(1, true, false))));
    assert_eq!(
        (world.registered(), world.state(FILL), world.state(AUTO)),
        (vec![0, 1, 2, 3], QUEUED, MOVING)
    );
    assert_eq!(world.kafka().auto_rebalance, status(&[2], &[3]));
    world.finish_drain();
    says(world.executing(), "add_broker?brokerid=3&");
    world.finish();
    assert_eq!(
        (world.truth.rebalances.len(), &world.kafka().auto_rebalance),
        (0, &status(&[], &[]))
    );
}

#[test]
fn scale_up_during_an_election_is_not_forgotten() {
    let mut world = cluster();
    let metadata = world.truth.metadata.take();
    assert!(world.after(ScaleUp).is_only_status());
    world.when(|it| it.truth.metadata = metadata);
    assert_eq!(world.state(FILL), MOVING);
}

#[test]
fn stopped_or_needless_filling_ends() {
    let mut world = cluster();
    world.after(ScaleUp);
    let mut reverted = world.clone();
    world.after(Stop("auto-fill1"));
    reverted.when(|it| it.pool(POOL).replicas = 3);
    for world in [world, reverted] {
        assert_eq!((world.executing(), world.truth.rebalances.len()), ("nothing", 0));
        assert!(world.truth.queue.unfilled.is_empty());
    }
}

#[test]
fn failed_filling_is_a_warning() {
    let mut world = cluster();
    world.balancer.refusal = Some((true, "No plan meets the hard goals."));
    world.after(ScaleUp);
    says(warning(&world.kafka().warnings, Reason::RebalanceFailed), "[3] are not filled");
    assert!(world.kafka().is_ready);
}

#[test]
fn only_new_brokers_wait_for_their_address() {
    let (mut world, old) = (started(&[]), NodeId(0));
    let why = |id| (id, format!("the Service s-{id} has no address"));
    world.truth.listeners.incomplete = [why(old), why(NEW)].into();
    world.act(ScaleUp);
    assert_eq!(world.after(Reconfigure).restarts(), [1, 2]);
    assert_eq!(
        (world.registered(), world.kafka().reason),
        (vec![0, 1, 2], Reason::WaitingForAddress)
    );
    says(&world.kafka().message, "the Service s-3 has no address");
    world.delete_pod(old);
    world.when(|it| it.fail(old)).at(&Change::CreatePod(old));
    world.when(|it| it.truth.listeners.incomplete.clear()).at(&Change::CreatePod(NEW));
    assert!(world.kafka().is_ready);
}
