//! The search for a placement that moves little data and brings every broker inside its limits.

mod board;
mod bulk;
mod halves;
mod last;
mod penalty;
mod place;
mod problem;
mod repair;
mod topic_cells;
mod undo;

pub(crate) use problem::{Problem, Role};

use crate::figures::{Figure, Usage};
use crate::goals::Goal;
use crate::model::Placement;
use crate::number::{broker_index, index_u32};
use board::Board;
use penalty::{ALL, HEAVY, Units};

/// A cluster with fewer replicas is searched several times, because each replica has more influence there.
const REPLICAS_FOR_ONE_SEARCH: usize = 10_000;
const SEARCHES_MAX: usize = 8;

/// Moves all replicas that cannot stay where they are. Then improves `placement` until every broker is inside its
/// limits, or no change helps. `usage` has the current figures of the cluster. Returns the slots that do not fit on
/// any broker; they stay where they are. If one of them `must_move`, nothing is improved.
pub(crate) fn balance(
    problem: &Problem<'_>,
    usage: &Usage,
    placement: &mut Placement,
    must_move: impl Fn(&u32) -> bool,
) -> Vec<u32> {
    let mut homeless = problem.homeless();
    let needs_leaders = !homeless.is_empty();
    if problem.is_free() && problem.settings.aims_at(Goal::RackAware) {
        homeless.extend(place::doubled_in_racks(problem));
        homeless.sort_unstable();
        homeless.dedup();
    }
    let mut figures = in_units(problem, usage);
    let mut unplaced = Vec::new();
    if !homeless.is_empty() {
        let mut board = whole(problem, figures, placement, 0);
        if needs_leaders {
            board.replace_leaders();
        }
        let (first, optional) = homeless.into_iter().partition(&must_move);
        unplaced = [board.place(first), board.place(optional)].concat();
        // A replica that shares a rack with another one can stay if there is no better broker.
        unplaced.retain(|slot| problem.is_homeless(*slot));
        if unplaced.iter().any(must_move) {
            return unplaced;
        }
        figures = in_units(problem, &Usage::of(problem.cluster, placement));
    }
    search_best(problem, figures, placement);
    unplaced.retain(|it| {
        placement.brokers[*it as usize] == problem.cluster.placement.brokers[*it as usize]
    });
    unplaced
}

/// Keeps the best of several searches.
fn search_best(problem: &Problem<'_>, figures: Vec<Units>, placement: &mut Placement) {
    let searches = REPLICAS_FOR_ONE_SEARCH / placement.replicas().max(1);
    if searches < 2 {
        search(problem, figures, placement, 0);
        return;
    }
    let mut best: Option<(f32, f64, Placement)> = None;
    for attempt in 0..searches.min(SEARCHES_MAX) as u64 {
        let mut candidate = placement.clone();
        let penalty = search(problem, figures.clone(), &mut candidate, attempt);
        let moved_mb = moved_mb(problem, &candidate);
        if best.as_ref().is_none_or(|(least, mb, _)| (penalty, moved_mb) < (*least, *mb)) {
            best = Some((penalty, moved_mb, candidate));
        }
    }
    if let Some((_, _, found)) = best {
        *placement = found;
    }
}

/// Runs one search. Returns the distance of all brokers from their limits at the end.
fn search(
    problem: &Problem<'_>,
    mut figures: Vec<Units>,
    placement: &mut Placement,
    attempt: u64,
) -> f32 {
    // With only a few brokers outside their limits, the search in halves is not needed.
    let is_outside = |(figures, (low, high)): (&Units, (&Units, &Units))| {
        penalty::penalty(figures, low, high, &ALL) > 0.0
    };
    let limits = problem.low.iter().zip(&problem.high);
    let outside = figures.iter().zip(limits).filter(|it| is_outside(*it)).count();
    if outside * 20 > problem.roles.len() && halves::balance_halves(problem, &figures, placement) {
        figures = in_units(problem, &Usage::of(problem.cluster, placement));
    }
    let mut board = whole(problem, figures, placement, attempt);
    improve(&mut board, problem.settings.topic_cells_max);
    board.settle_last();
    board.penalties.iter().sum()
}

/// The size of all replicas that are on a new broker.
fn moved_mb(problem: &Problem<'_>, placement: &Placement) -> f64 {
    let moved = |partition: u32| {
        let old = problem.cluster.placement.partition(partition).replicas;
        let new = placement.partition(partition).replicas;
        let count = new.iter().filter(|it| !old.contains(it)).count();
        count as f64 * f64::from(problem.cluster.loads[partition as usize].size_mb)
    };
    (0..index_u32(problem.cluster.partitions())).map(moved).sum()
}

/// Replaces leaders on brokers that must not lead. Returns the partitions without another replica that can.
pub(crate) fn hand_over_leaders(
    problem: &Problem<'_>,
    usage: &Usage,
    placement: &mut Placement,
) -> Vec<u32> {
    whole(problem, in_units(problem, usage), placement, 0).replace_leaders()
}

/// Creates a board with all topics.
fn whole<'a>(
    problem: &'a Problem<'a>,
    figures: Vec<Units>,
    placement: &'a mut Placement,
    attempt: u64,
) -> Board<'a> {
    let partitions = 0..index_u32(problem.cluster.partitions());
    let (brokers, leaders) = (&mut placement.brokers, &mut placement.leaders);
    let seed = problem.settings.seed ^ attempt << 40;
    Board::new(problem, partitions, brokers, leaders, figures, 1.0, seed)
}

fn improve(board: &mut Board<'_>, topic_cells_max: usize) {
    let spreads_topics = board.problem.settings.aims_at(Goal::TopicReplicaDistribution);
    // Leaders can still change later, without moving data.
    board.count_only(HEAVY);
    if spreads_topics {
        board.spread_topics_of_full_brokers();
    }
    board.move_in_bulk();
    board.count_only(ALL);
    board.repair(repair::NARROW);
    if spreads_topics {
        board.spread_topics(topic_cells_max);
    }
    board.repair(repair::NARROW);
    board.undo();
}

/// The figures of all brokers, in units of the average broker.
fn in_units(problem: &Problem<'_>, usage: &Usage) -> Vec<Units> {
    let brokers = 0..broker_index(problem.roles.len());
    let in_units =
        |broker, it: Figure| (usage.get(broker, it) * f64::from(problem.unit[it as usize])) as f32;
    brokers.map(|broker| Figure::ALL.map(|it| in_units(broker, it))).collect()
}
