//! How much work one decision may do, and the work that it leaves for later steps.
//!
//! The time for a broker's event depends on the number of its partitions. There are three sizes:
//!
//! | partitions | when it is decided | how |
//! |---|---|---|
//! | a few | at once | as a whole, like Kafka |
//! | up to one batch | when its turn comes, so that thousands of them do not delay other requests | as a whole, like Kafka |
//! | more | in turns with other such events | in steps, with other decisions in between |
//!
//! All three are smaller while there are partitions with very many replicas (`Partition::weight`).
//! `docs/decisions/0014-decisions-in-steps.md` explains why the steps are safe.

use crate::leaving::{Departure, Leaving};
use quorate_base::NodeId;
use std::sync::Arc;

/// How many partitions a step looks at. It also ends after this many changes. That takes a few milliseconds, and other requests may wait for several steps.
pub const PARTITIONS_PER_STEP: usize = crate::MAX_RECORDS_PER_BATCH / STEPS_PER_BATCH;
/// An event of up to this many steps is decided as a whole, because Kafka writes it as one batch.
const STEPS_PER_BATCH: usize = 4;
/// An event is decided at once if it is no larger than a step divided by this.
const FEW_PER_STEP: usize = 8;

/// Work for later steps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Work {
    /// Decide the waiting event of this broker again, as a whole.
    Turn(NodeId),
    /// Change the broker's partitions, then decide its waiting event again. A controlled shutdown has none.
    Depart(NodeId, Departure),
    /// Elect leaders for partitions without one.
    Elect,
}

/// A decision cannot be finished now. Its records so far are written. The decision is made again after the work that it
/// requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Postponed(pub(crate) NodeId);

/// The limits of one decision.
#[derive(Clone, Debug)]
pub(crate) struct Pace {
    /// How many partitions a step looks at.
    pub(crate) step: usize,
    /// It has waited already, for its turn or for earlier jobs, and must not wait again.
    pub(crate) has_turn: bool,
    pub(crate) leaving: Arc<Leaving>,
    /// Earlier steps have changed all partitions for this departure.
    pub(crate) departed: Option<(NodeId, Departure)>,
    /// An earlier step has reported unclean elections, and the last one will report how many there were.
    pub(crate) has_reported_unclean: bool,
    /// What it leaves for later steps.
    pub(crate) work: Vec<Work>,
}

impl Default for Pace {
    /// No limit. Tools need that to simulate a whole decision.
    fn default() -> Pace {
        Pace::new(usize::MAX, Arc::default())
    }
}

impl Pace {
    pub(crate) fn new(step: usize, leaving: Arc<Leaving>) -> Pace {
        Pace {
            step,
            has_turn: false,
            leaving,
            departed: None,
            has_reported_unclean: false,
            work: Vec::new(),
        }
    }

    /// Whether this many partitions need several steps.
    pub(crate) fn needs_steps(&self, partitions: usize) -> bool {
        partitions > self.whole_max()
    }

    /// The maximum number of partitions of an event that is decided as a whole.
    pub(crate) fn whole_max(&self) -> usize {
        self.step.saturating_mul(STEPS_PER_BATCH)
    }

    /// Lets an event of this broker wait for its turn, if it has more than a few partitions, and needs no steps.
    pub(crate) fn take_turn(&mut self, broker: NodeId, partitions: usize) -> Result<(), Postponed> {
        if self.has_turn || partitions <= self.step / FEW_PER_STEP || self.needs_steps(partitions) {
            return Ok(());
        }
        self.work.push(Work::Turn(broker));
        Err(Postponed(broker))
    }

    /// Succeeds if the departure can be finished in this decision.
    pub(crate) fn depart(
        &mut self,
        broker: NodeId,
        departure: Departure,
        partitions: usize,
    ) -> Result<(), Postponed> {
        if self.has_departed(broker, &departure) || partitions <= self.step / FEW_PER_STEP {
            return Ok(());
        }
        self.work.push(Work::Depart(broker, departure));
        Err(Postponed(broker))
    }

    pub(crate) fn has_departed(&self, broker: NodeId, departure: &Departure) -> bool {
        self.departed.as_ref().is_some_and(|(id, done)| *id == broker && done == departure)
    }
}
