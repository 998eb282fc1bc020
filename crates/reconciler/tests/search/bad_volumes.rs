//! A user asks for storage that Kubernetes does not provide, and then takes that back.

use crate::script::{running, says};
use crate::world::{LAST, Operator, POOL, Scenario, UserAction, World};
use quorate_base::NodeId;
use quorate_reconciler::{Claim, Observed, Reason, Volume, not_deleted};

const BAD: u32 = 7;
const TYPO: &str = "typo";

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum BadVolume {
    /// Its size is impossible, or exceeds a quota.
    Rejected,
    /// Its class does not exist.
    NeverBound,
}

impl World {
    /// Adds it to the brokers' spec, if this world has one.
    pub fn add_bad_volume(&mut self) {
        let claim = Some(Claim { bytes: 100, class: Some(TYPO.to_owned()), is_deletable: false });
        if let Some(pool) = self.truth.pools.get_mut(POOL).filter(|_| self.bad_volume.is_some()) {
            pool.shape.volumes.push(Volume { name: Volume::name_of(BAD), claim });
            self.other_changes += 1;
            self.is_excused |= self.operator != Operator::Idle;
        }
    }

    pub fn remove_bad_volume(&mut self) {
        self.pool(POOL).shape.volumes.retain(|it| it.id() != Some(BAD));
        self.other_changes += u8::from(self.bad_volume.is_some());
    }

    /// Whether Kubernetes refuses a claim of the node's next pod.
    pub fn rejects(&self, seen: &Observed, id: NodeId) -> bool {
        self.bad_volume == Some(BadVolume::Rejected)
            && seen.volumes(id).iter().any(|it| it.id() == Some(BAD))
    }

    /// Whether the node's pod never starts.
    pub fn waits_for_volume(&self, id: NodeId) -> bool {
        self.truth.pods.get(&id).is_some_and(|it| it.volumes.contains(&BAD))
    }

    pub fn describe_bad_volume(&self, seen: &mut Observed) {
        let rejected = not_deleted(seen).into_iter().filter(|id| self.rejects(seen, *id));
        seen.rejections = rejected.map(|id| (id, "claim: it is too large".to_owned())).collect();
        let claims = seen.volume_claims.iter().filter(|(_, name)| Volume::id_in(name) == Some(BAD));
        seen.unbound_claims = claims.map(|it| (it.clone(), Some(TYPO.to_owned()))).collect();
    }
}

fn with(bad_volume: BadVolume) -> World {
    World {
        bad_volume: Some(bad_volume),
        ..running(&Scenario { controllers: 3, ..Scenario::default() })
    }
}

#[test]
fn node_keeps_its_pod_while_kubernetes_refuses_the_next_one() {
    let mut world = with(BadVolume::Rejected);
    assert_eq!(world.when(World::add_bad_volume).restarts(), [0; 0]);
    says(&world.kafka().message, "Node 0 needs a restart, but Kubernetes would refuse its claim");
    world.when(|it| it.delete_pod(NodeId(1)));
    assert!(!world.truth.pods.contains_key(&NodeId(1)));
    world.when(World::remove_bad_volume);
    assert!(world.kafka().is_ready && world.truth.queue.volumes.is_empty(), "{:?}", world.kafka());
}

#[test]
fn volume_that_never_came_can_be_removed_or_corrected() {
    let mut world = with(BadVolume::NeverBound);
    assert_eq!(world.when(World::add_bad_volume).restarts(), [0]);
    let mut corrected = world.clone();
    assert_eq!(world.when(World::remove_bad_volume).restarts(), [0]);
    assert!(world.kafka().is_ready && world.truth.queue.volumes.is_empty(), "{:?}", world.kafka());

    let class = Some("fast".to_owned());
    let claim = Some(Claim { bytes: 100, class, is_deletable: false });
    corrected.when(|it| it.pool(POOL).shape.volumes[1].claim.clone_from(&claim));
    assert_eq!(corrected.truth.queue.shapes[POOL].volumes[1].claim, claim);
    says(corrected.pool_warning(Reason::ChangeRefused), "volume data-7 of node 0 waits");
}

#[test]
fn growth_can_be_taken_back_until_a_claim_has_it() {
    let mut world = running(&Scenario::default());
    let resize = |world: &mut World, bytes| {
        world.when(|it| {
            it.pool(POOL).shape.volumes[0].claim.as_mut().expect("it has one").bytes = bytes
        });
        world.truth.queue.shapes[POOL].volumes[0].claim.as_ref().expect("it has one").bytes
    };
    world.truth.claim_bytes = (0..3).map(|id| ((NodeId(id), Volume::name_of(0)), 100)).collect();
    assert_eq!([9000, 100, 99, 200].map(|it| resize(&mut world, it)), [9000, 100, 100, 200]);
    world.truth.claim_bytes.insert((NodeId(1), Volume::name_of(0)), 200);
    assert_eq!(resize(&mut world, 100), 200);
}

#[test]
fn claim_without_its_label_may_have_replicas() {
    let mut world = running(&Scenario { has_two_volumes: true, ..Scenario::default() });
    world.break_node(LAST.0);
    world.delete_pod(LAST);
    world.truth.unlabelled_claims.insert((LAST, Volume::name_of(1)));
    world.truth.volume_claims.remove(&(LAST, Volume::name_of(1)));
    world.after(UserAction::RemoveVolume);
    assert!(world.truth.pods[&LAST].volumes.contains(&1));
}
