//! The scenarios of the suite, with their default sizes.

pub mod churn;
pub mod create;
pub mod departures;
mod failover;
pub mod scaling;
pub mod storm;

use crate::figures::{Sheet, Size};
use crate::rig::{Outcome, Setup};

/// What the suite can measure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    Storm,
    Departures,
    Create,
    Churn,
    Failover,
    Scaling,
}

impl Scenario {
    /// All, in the order of the page.
    pub const ALL: [Scenario; 6] = [
        Scenario::Storm,
        Scenario::Departures,
        Scenario::Create,
        Scenario::Churn,
        Scenario::Failover,
        Scenario::Scaling,
    ];

    /// Its name in commands and in the data file.
    pub fn name(self) -> &'static str {
        match self {
            Scenario::Storm => "storm",
            Scenario::Departures => "departures",
            Scenario::Create => "create",
            Scenario::Churn => "churn",
            Scenario::Failover => "failover",
            Scenario::Scaling => "scaling",
        }
    }

    /// The size without options. A zero means that the option does not apply. For `scaling` it is the largest size.
    pub fn default_size(self) -> Size {
        let usual = Size { partitions: 100_000, brokers: 10, voters: 1, minutes: 0 };
        match self {
            Scenario::Storm | Scenario::Departures | Scenario::Create => usual,
            Scenario::Churn => Size { minutes: 1, ..usual },
            Scenario::Failover => Size { partitions: 0, brokers: 0, voters: 3, minutes: 0 },
            Scenario::Scaling => {
                Size { partitions: 2_000_000, brokers: 2_000, voters: 7, minutes: 0 }
            }
        }
    }

    /// Runs it once, with one program.
    pub fn run(self, setup: Setup, rounds: u32, sheet: &mut Sheet) -> Outcome<()> {
        match self {
            Scenario::Storm => storm::run(setup, sheet),
            Scenario::Departures => departures::run(setup, sheet),
            Scenario::Create => create::run(setup, sheet),
            Scenario::Churn => churn::run(setup, sheet),
            Scenario::Failover => failover::run(setup, rounds, sheet),
            Scenario::Scaling => scaling::run(setup, sheet),
        }
    }
}
