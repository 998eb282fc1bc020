//! Explains why a replica or leader did not move although it should have.

use crate::by_broker::SlotsByBroker;
use crate::figures::{FIGURES, Figure, of_leadership, of_replica};
use crate::goals::View;
use crate::model::BrokerIndex;
use std::fmt;

/// Why a partition keeps a replica that should have moved.
#[derive(Clone, PartialEq, Debug)]
pub enum Reason {
    /// The topic is excluded.
    Excluded,
    /// The plan has reached its limit of moved data.
    DataLimit,
    /// Its target has room only after other moves, which are blocked too.
    NoRoomOnTheWay,
    /// No other replica can become the leader.
    NoOtherLeader,
    /// All possible brokers are in racks that already have a replica of this partition.
    Racks,
    /// It is so large that it would push any broker above the limit.
    TooLarge,
    /// It would push every possible broker out of its limits.
    OthersFull,
    /// The request does not allow this move.
    NotAsked,
    /// It would keep a replica on a cordoned broker.
    Cordoned,
    /// One of its replicas should move, and no broker can take it.
    NoPlace,
    /// The same, but another of its replicas moves.
    NoPlaceForOne,
    /// No broker leads it.
    NoLeader,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::Excluded => "its topic is excluded",
            Reason::DataLimit => "the plan may not move more data",
            Reason::NoRoomOnTheWay => {
                "its target broker is full, and the moves that would free space are blocked too"
            }
            Reason::NoOtherLeader => "no other replica of it may lead",
            Reason::Racks => "all brokers with room are in racks that already have a replica of it",
            Reason::TooLarge => "it is so large that any broker with it is above the limit",
            Reason::OthersFull => "every broker that may take it would be outside its own limits",
            Reason::NotAsked => "the request does not allow to move it",
            Reason::Cordoned => "Kafka refuses moves that keep a replica on a cordoned broker",
            Reason::NoPlaceForOne => "one offline replica has no other place, so only others move",
            Reason::NoLeader => "no broker leads it, so it cannot be copied",
            Reason::NoPlace => {
                "it has an offline replica, and no broker that may get replicas can take it"
            }
        })
    }
}

/// A partition that should have moved, but did not.
#[derive(Clone, PartialEq, Debug)]
pub struct Left {
    pub partition: u32,
    /// Why it did not move.
    pub reason: Reason,
}

/// A broker that is outside the band after the plan.
#[derive(Clone, PartialEq, Debug)]
pub struct Outside {
    pub broker: BrokerIndex,
    /// The figure that is too high or too low.
    pub figure: Figure,
    /// The value, as a multiple of the fair share.
    pub share: f64,
    /// If the value is too high: the partition whose move would help most, and why it does not move.
    pub left: Option<Left>,
}

/// What a request allows to move.
#[derive(Clone, Copy)]
pub(crate) struct Allowed<'a> {
    pub gives: &'a dyn Fn(BrokerIndex) -> bool,
    pub receives: &'a dyn Fn(BrokerIndex) -> bool,
    pub fixed_topics: &'a [bool],
}

/// All figures that are outside the band, with the reasons.
pub(crate) fn outside(view: &View<'_>, allowed: &Allowed<'_>) -> Vec<Outside> {
    let mut found = Vec::new();
    for (broker, _) in (0..).zip(view.holds).filter(|(_, holds)| **holds) {
        for figure in Figure::SHARED {
            let fair = view.limits.fair(broker, figure);
            let (low, high) = view.limits.around(broker, figure, view.settings.band);
            let used = view.usage.get(broker, figure);
            if used < low || used > high {
                let share = if fair > 0.0 { used / fair } else { f64::INFINITY };
                found.push(Outside { broker, figure, share, left: None });
            }
        }
    }
    if found.iter().any(|it| it.share > 1.0) {
        let by_broker = SlotsByBroker::new(view.placement, view.cluster.brokers.len());
        for it in found.iter_mut().filter(|it| it.share > 1.0) {
            it.left =
                best_to_leave(view, allowed, by_broker.slots(it.broker), it.broker, it.figure);
        }
    }
    found
}

/// The partition that contributes most to a figure, and why it does not move.
fn best_to_leave(
    view: &View<'_>,
    allowed: &Allowed<'_>,
    slots: &[u32],
    broker: BrokerIndex,
    figure: Figure,
) -> Option<Left> {
    let load = |partition: u32| -> [f32; FIGURES] {
        let load = &view.cluster.loads[partition as usize];
        let leads = view.placement.partition(partition).leader_broker() == broker;
        let (replica, leadership) = (of_replica(load), of_leadership(load));
        std::array::from_fn(|at| replica[at] + if leads { leadership[at] } else { 0.0 })
    };
    let partitions = slots.iter().map(|slot| view.placement.partition_of(*slot));
    let partition = partitions
        .max_by(|a, b| load(*a)[figure as usize].total_cmp(&load(*b)[figure as usize]))?;
    let load = load(partition);
    let amount = f64::from(load[figure as usize]);
    let topic = view.cluster.topic_of(partition);
    let reason = if allowed.fixed_topics.get(topic).is_some_and(|it| *it) {
        Reason::Excluded
    } else if !(allowed.gives)(broker) {
        Reason::NotAsked
    } else {
        let replicas = view.placement.partition(partition).replicas;
        let targets: Vec<BrokerIndex> = (0..)
            .zip(view.holds)
            .filter(|(it, holds)| **holds && (allowed.receives)(*it) && !replicas.contains(it))
            .map(|(it, _)| it)
            .collect();
        let high = |it: BrokerIndex| view.limits.around(it, figure, view.settings.band).1;
        let is_free = |it: &&BrokerIndex| {
            let others = replicas.iter().filter(|other| **other != broker);
            others
                .map(|other| view.cluster.rack(*other))
                .all(|rack| rack != view.cluster.rack(**it))
        };
        let has_room = |it: &BrokerIndex| view.usage.get(*it, figure) + amount <= high(*it);
        if targets.is_empty() {
            Reason::NotAsked
        } else if targets.iter().all(|it| amount > high(*it)) {
            Reason::TooLarge
        } else if targets.iter().any(has_room) && !targets.iter().filter(is_free).any(has_room) {
            Reason::Racks
        } else {
            Reason::OthersFull
        }
    };
    Some(Left { partition, reason })
}
