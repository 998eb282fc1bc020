//! Advises how many brokers a cluster needs for its load.

use crate::figures::{Figure, Usage};
use crate::limits::Limits;
use crate::model::{BrokerState, Cluster};
use crate::settings::Settings;
use std::fmt;

/// The figures with a limit per broker.
const LIMITED: [Figure; 5] =
    [Figure::Disk, Figure::NetworkIn, Figure::NetworkOut, Figure::Cpu, Figure::Replicas];
/// A smaller cluster must keep this share of each limit free.
const RESERVE: f64 = 0.3;
/// The smallest cluster that is recommended. Most topics have three replicas, and one broker may fail.
const BROKERS_MIN: usize = 4;

/// Whether a cluster has the right number of brokers.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub enum Sizing {
    /// No broker needs to be added or removed.
    #[default]
    Right,
    /// The load exceeds the limits of all brokers together.
    TooSmall {
        /// Brokers to add, of the average size.
        missing: usize,
        /// The figure that needs most of them.
        figure: Figure,
    },
    /// The load also fits on fewer brokers.
    TooLarge {
        /// Brokers that are not needed.
        spare: usize,
    },
}

impl Sizing {
    /// Compares the load of all running brokers with their limits.
    pub fn of(cluster: &Cluster, settings: &Settings) -> Sizing {
        let holds: Vec<bool> =
            cluster.brokers.iter().map(|it| it.state == BrokerState::Alive).collect();
        let brokers = holds.iter().filter(|it| **it).count();
        if brokers == 0 || cluster.partitions() == 0 {
            return Sizing::Right;
        }
        let usage = Usage::of(cluster, &cluster.placement);
        let limits = Limits::new(cluster, settings, &usage, &holds);
        let used = |figure: Figure| {
            let alive = (0..).zip(&holds).filter(|(_, holds)| **holds);
            let room: f64 = alive.map(|(it, _)| limits.hard(it, figure)).sum();
            // Replicas of dead brokers will need room, too.
            if room > 0.0 && room.is_finite() { usage.total(figure) / room } else { 0.0 }
        };
        let most = LIMITED.into_iter().map(|it| (it, used(it)));
        let Some((figure, used)) = most.max_by(|(_, one), (_, other)| one.total_cmp(other)) else {
            return Sizing::Right;
        };
        let needed = |used: f64| (used * brokers as f64).ceil() as usize;
        if used > 1.0 {
            return Sizing::TooSmall { missing: needed(used) - brokers, figure };
        }
        match brokers.saturating_sub(needed(used / (1.0 - RESERVE)).max(BROKERS_MIN)) {
            0 => Sizing::Right,
            spare => Sizing::TooLarge { spare },
        }
    }

    /// Cruise Control's name.
    pub const fn name(self) -> &'static str {
        match self {
            Sizing::Right => "RIGHT_SIZED",
            Sizing::TooSmall { .. } => "UNDER_PROVISIONED",
            Sizing::TooLarge { .. } => "OVER_PROVISIONED",
        }
    }
}

impl fmt::Display for Sizing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Sizing::Right => f.write_str("The number of brokers fits the load."),
            Sizing::TooSmall { missing, figure } => write!(
                f,
                "Add {missing} brokers: the cluster exceeds the limit for {}.",
                figure.name()
            ),
            Sizing::TooLarge { spare } => write!(
                f,
                "{spare} brokers could be removed: {:.0} % of every limit would stay free.",
                RESERVE * 100.0
            ),
        }
    }
}
