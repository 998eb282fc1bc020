//! Helpers for tests that follow one run.

use crate::balancer::Execution;
use crate::world::{LAST, POOL, Scenario, UserAction, World, rebalance, spec};
use quorate_base::{NodeId, Now};
use quorate_reconciler::{
    Change, KafkaStatus, Mode, Reason, RebalanceState, RebalanceStatus, Warning, events, plan,
};

pub type State = (RebalanceState, Reason);

pub const REMOVED: State = (RebalanceState::Ready, Reason::CompletedBrokersRemoved);
pub const COMPLETED: State = (RebalanceState::Ready, Reason::Completed);
pub const MOVING: State = (RebalanceState::Rebalancing, Reason::MovingReplicas);
pub const QUEUED: State = (RebalanceState::PendingProposal, Reason::QueuedBehind);
pub const PROPOSED: State = (RebalanceState::ProposalReady, Reason::AwaitingApproval);
pub const STOPPED: State = (RebalanceState::Stopped, Reason::StoppedByUser);

/// What the operator did.
#[derive(Debug, Default)]
pub struct Done {
    pub changes: Vec<Change>,
    /// The reasons of the events of rebalances and pools.
    pub events: Vec<Reason>,
}

impl Done {
    /// The position of the first such change.
    #[track_caller]
    pub fn first(&self, wanted: impl Fn(&Change) -> bool) -> usize {
        self.changes
            .iter()
            .position(wanted)
            .unwrap_or_else(|| panic!("it is not among {:?}", self.changes))
    }

    /// The position at which a rebalance got this reason.
    #[track_caller]
    pub fn reason(&self, reason: Reason) -> usize {
        self.first(|it| matches!(it, Change::WriteRebalance(_, it) if it.reason == reason))
    }

    #[track_caller]
    pub fn at(&self, change: &Change) -> usize {
        self.first(|it| it == change)
    }

    /// The ids of the restarted nodes, in their order.
    pub fn restarts(&self) -> Vec<i32> {
        self.changes
            .iter()
            .filter_map(|it| if let Change::RestartPod(id) = it { Some(id.0) } else { None })
            .collect()
    }

    /// Whether only statuses were written.
    pub fn is_only_status(&self) -> bool {
        self.changes.iter().all(|it| {
            matches!(it, Change::WriteKafka(_) | Change::WriteRebalance(..) | Change::WritePool(..))
        })
    }
}

/// A cluster whose rebalances need no approval, and were started.
pub fn started(rebalances: &[&'static str]) -> World {
    running(&Scenario {
        rebalances: rebalances.to_vec(),
        approves_itself: true,
        ..Scenario::default()
    })
}

/// A cluster whose rebalances wait for an approval.
pub fn proposed(rebalances: &[&'static str]) -> World {
    running(&Scenario { rebalances: rebalances.to_vec(), ..Scenario::default() })
}

pub fn running(scenario: &Scenario) -> World {
    let mut world = World::first(scenario);
    world.settle();
    world
}

/// The message of the warning with this reason.
#[track_caller]
pub fn warning(warnings: &[Warning], reason: Reason) -> &str {
    let found = warnings.iter().find(|it| it.reason == reason);
    &found.unwrap_or_else(|| panic!("{reason:?} is not among {warnings:?}")).message
}

#[track_caller]
pub fn says(message: &str, part: &str) {
    assert!(message.contains(part), "{part:?} is not in {message:?}");
}

impl World {
    /// The operator works until it waits for somebody else.
    pub fn settle(&mut self) -> Done {
        self.work(Now::default(), usize::MAX)
    }

    /// The same at this time, but it stops after `limit` changes.
    pub fn work(&mut self, now: Now, limit: usize) -> Done {
        let mut done = Done::default();
        for _ in 0..200 {
            let seen = self.complete(self.truth.clone());
            self.balancer.admits(seen.queue.fence(seen.epoch));
            let before = self.clone();
            for change in plan(&seen, now) {
                if done.changes.len() == limit {
                    return done;
                }
                if self
                    .execute(&seen, &change)
                    .unwrap_or_else(|it| panic!("{it:?} by {change:?} after {done:?}"))
                {
                    let own = events(&seen, &change)
                        .into_iter()
                        .filter(|_| !matches!(change, Change::WriteKafka(_)));
                    done.events.extend(own.map(|it| it.reason));
                    done.changes.push(change);
                } else if !change.is_independent() {
                    break;
                }
            }
            if *self == before {
                return done;
            }
        }
        panic!("the operator does not settle: {:?}", done.changes.last());
    }

    /// The user acts, and the operator follows.
    pub fn after(&mut self, action: UserAction) -> Done {
        self.act(action);
        self.settle()
    }

    /// Somebody changes something, and the operator follows.
    pub fn when(&mut self, change: impl FnOnce(&mut World)) -> Done {
        change(self);
        self.compare_pods();
        self.settle()
    }

    /// The user creates a rebalance that needs no approval.
    pub fn create(&mut self, uid: &str, mode: Mode, brokers: &[i32]) -> Done {
        self.truth.rebalances.insert(uid.to_owned(), rebalance(uid, spec(mode, brokers), true));
        self.settle()
    }

    /// The execution empties the last broker, and completes.
    pub fn finish_drain(&mut self) -> Done {
        self.broker(LAST).replicas = 0;
        self.finish()
    }

    /// The execution completes.
    pub fn finish(&mut self) -> Done {
        assert!(self.balancer.running().is_some(), "nothing runs");
        self.when(|world| world.balancer.end(Execution::Completed))
    }

    #[track_caller]
    pub fn status(&self, name: &str) -> &RebalanceStatus {
        let resource = self.truth.rebalances.values().find(|it| it.name == name);
        resource.expect("the rebalance exists").status.as_ref().expect("it has a status")
    }

    #[track_caller]
    pub fn state(&self, name: &str) -> State {
        (self.status(name).state, self.status(name).reason)
    }

    pub fn kafka(&self) -> &KafkaStatus {
        self.truth.kafka.as_ref().expect("it has a status")
    }

    /// The message of a warning of the brokers' pool. The `Kafka` resource must have it too.
    #[track_caller]
    pub fn pool_warning(&self, reason: Reason) -> &str {
        warning(&self.kafka().warnings, reason);
        warning(&self.truth.pools[POOL].status.warnings, reason)
    }

    pub fn ids(&self, pool: &str) -> Vec<i32> {
        self.truth.pools[pool].status.node_ids.iter().map(|it| it.0).collect()
    }

    fn brokers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.truth.metadata.iter().flat_map(|it| it.brokers.keys()).copied()
    }

    pub fn registered(&self) -> Vec<i32> {
        self.brokers()
            .filter(|id| self.truth.broker(*id).is_some_and(|it| it.is_registered))
            .map(|it| it.0)
            .collect()
    }

    pub fn cordoned(&self) -> Vec<i32> {
        self.brokers()
            .filter(|id| self.truth.broker(*id).is_some_and(|it| it.is_cordoned == Some(true)))
            .map(|it| it.0)
            .collect()
    }

    pub fn voters(&self) -> Vec<i32> {
        self.truth.metadata.iter().flat_map(|it| it.quorum.voters.keys()).map(|it| it.0).collect()
    }

    /// The request that the balancer executes.
    pub fn executing(&self) -> &str {
        self.balancer.running().map_or("nothing", |(_, path)| path)
    }

    /// A node's process ends, and does not start again.
    pub fn break_node(&mut self, id: i32) {
        self.node(NodeId(id)).is_broken = true;
        self.fail(NodeId(id));
    }

    pub fn repair_node(&mut self, id: i32) -> Done {
        self.node(NodeId(id)).is_broken = false;
        self.advance_all().expect("it starts");
        self.settle()
    }
}
