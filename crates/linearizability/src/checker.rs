//! Checks whether one order of events explains all responses. The search follows Wing and Gong (1993) with the memory
//! of Lowe (2017), and has three shortcuts:
//!
//! - A response that changes nothing is put into the order as soon as it fits. That never excludes a solution.
//! - Two paths may lead to the same state with the same responses explained. The one that needed fewer of the
//!   unanswered requests is enough, because the others can still follow.
//! - If two unanswered requests are equal and both may take effect now, it is enough to try one of them.

use quorate_base::Time;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// The system whose events are checked.
pub trait Model {
    /// A request.
    type Input: Clone + PartialEq + Debug;
    /// A response.
    type Output: Clone + Debug;
    /// The state before the first event is the default.
    type State: Clone + Ord + Default + Debug;

    /// The state after a request with this response, or without one if the request took effect but got no response.
    /// `None` if that is impossible in this state.
    fn after(
        state: &Self::State,
        ask: &Self::Input,
        told: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// True if the response reports a change.
    fn is_change(told: &Self::Output) -> bool;

    /// An unanswered request, reduced to the effects that any response could depend on; `None` if there are none.
    fn relevant(
        ask: &Self::Input,
        events: &[Event<Self::Input, Self::Output>],
    ) -> Option<Self::Input>;
}

/// The end of a request.
#[derive(Clone, Debug)]
pub struct Outcome<T> {
    /// When the response arrived.
    pub at: Time,
    /// The process that responded, with a new number after each restart. `None`: the response is known to be current.
    pub by: Option<u64>,
    /// The response.
    pub told: T,
}

/// A request and its known outcome.
#[derive(Clone, Debug)]
pub struct Event<A, T> {
    /// When it was sent.
    pub since: Time,
    /// The request.
    pub ask: A,
    /// `None`: the request may take effect at any later time, or never.
    pub outcome: Option<Outcome<T>>,
}

/// The verdict on one history.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CheckResult {
    /// One order explains all responses.
    Linearizable,
    /// No order does; the text shows how far the best attempt came.
    Contradiction(String),
    /// The search was given up: too many requests without a response at the same time.
    Unknown,
}

/// The search is given up after this many states.
const STATES_MAX: usize = 50_000;

/// Searches for an order that explains all responses.
pub fn check<M: Model>(events: &[Event<M::Input, M::Output>]) -> CheckResult {
    let relevant = events.iter().filter_map(|event| match event.outcome {
        Some(_) => Some(event.clone()),
        None => Some(Event { ask: M::relevant(&event.ask, events)?, ..event.clone() }),
    });
    let relevant: Vec<_> = relevant.collect();
    let mut search = Search::<M> {
        events: &relevant,
        before: predecessors::<M>(&relevant),
        seen: BTreeMap::new(),
        states: 0,
        best: None,
    };
    match search.explore() {
        Some(true) => CheckResult::Linearizable,
        Some(false) => CheckResult::Contradiction(search.failure_text()),
        None => CheckResult::Unknown,
    }
}

/// A set of events, by index.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Set(Vec<u64>);

impl Set {
    fn new(size: usize) -> Set {
        Set(vec![0; size.div_ceil(64)])
    }

    fn insert(&mut self, at: usize) {
        self.0[at / 64] |= 1 << (at % 64);
    }

    fn contains(&self, at: usize) -> bool {
        self.0[at / 64] & (1 << (at % 64)) != 0
    }

    fn is_within(&self, other: &Set) -> bool {
        self.0.iter().zip(&other.0).all(|(mine, theirs)| mine & !theirs == 0)
    }

    fn len(&self) -> u32 {
        self.0.iter().map(|bits| bits.count_ones()).sum()
    }
}

/// A partial order: its events with responses, the unanswered ones it needed, and the state.
#[derive(Clone, Debug)]
struct SearchState<S> {
    answered: Set,
    unanswered: Set,
    state: S,
}

struct Search<'a, M: Model> {
    events: &'a [Event<M::Input, M::Output>],
    /// The events that must come before each event.
    before: Vec<Set>,
    /// For each set of explained responses and state, the smallest sets of unanswered events that led there.
    seen: BTreeMap<(Set, M::State), Vec<Set>>,
    states: usize,
    best: Option<SearchState<M::State>>,
}

/// If a response arrived before another request was sent, it comes first. But a response that changes nothing may be
/// out of date: it only has to come after earlier responses of the same process.
fn predecessors<M: Model>(events: &[Event<M::Input, M::Output>]) -> Vec<Set> {
    let may_speak_of_the_past = |event: &Event<M::Input, M::Output>| {
        let outcome = event.outcome.as_ref();
        outcome.is_some_and(|outcome| outcome.by.is_some() && !M::is_change(&outcome.told))
    };
    let before = |event: &Event<M::Input, M::Output>| {
        let mut before = Set::new(events.len());
        for (at, earlier) in events.iter().enumerate() {
            let Some(first) = &earlier.outcome else { continue };
            let same = event.outcome.as_ref().is_some_and(|second| second.by == first.by);
            if first.at < event.since && (same || !may_speak_of_the_past(event)) {
                before.insert(at);
            }
        }
        before
    };
    events.iter().map(before).collect()
}

impl<M: Model> Search<'_, M> {
    /// Whether all responses can be explained; `None` if the search takes too long.
    fn explore(&mut self) -> Option<bool> {
        let nothing = Set::new(self.events.len());
        let start = SearchState {
            answered: nothing.clone(),
            unanswered: nothing,
            state: M::State::default(),
        };
        let answered = self.events.iter().filter(|event| event.outcome.is_some()).count();
        let mut open = vec![start];
        while let Some(mut place) = open.pop() {
            self.apply_reads(&mut place);
            if place.answered.len() as usize == answered {
                return Some(true);
            }
            if !self.is_new(&place) {
                continue;
            }
            self.states += 1;
            if self.states > STATES_MAX {
                return None;
            }
            if self.best.as_ref().is_none_or(|best| best.answered.len() < place.answered.len()) {
                self.best = Some(place.clone());
            }
            // Taken from the end: events with a response first, the earliest response before all others.
            let mut next = self.next(&place);
            next.sort_by_key(|(_, at)| Reverse((at.is_none(), *at)));
            open.extend(next.into_iter().map(|(place, _)| place));
        }
        Some(false)
    }

    fn is_possible(&self, place: &SearchState<M::State>, at: usize) -> bool {
        !place.answered.contains(at)
            && !place.unanswered.contains(at)
            && self.before[at].is_within(&place.answered)
    }

    fn apply_reads(&self, place: &mut SearchState<M::State>) {
        loop {
            let mut found = false;
            for (at, event) in self.events.iter().enumerate() {
                let told = event.outcome.as_ref().map(|outcome| &outcome.told);
                let Some(told) = told.filter(|told| !M::is_change(told)) else { continue };
                if self.is_possible(place, at)
                    && M::after(&place.state, &event.ask, Some(told)).is_some()
                {
                    place.answered.insert(at);
                    found = true;
                }
            }
            if !found {
                return;
            }
        }
    }

    /// Every change that may come next, with the time of its response.
    fn next(&self, place: &SearchState<M::State>) -> Vec<(SearchState<M::State>, Option<Time>)> {
        let mut next = Vec::new();
        let mut unanswered: Vec<&M::Input> = Vec::new();
        for (at, event) in self.events.iter().enumerate() {
            let outcome = event.outcome.as_ref();
            if outcome.is_some_and(|it| !M::is_change(&it.told)) || !self.is_possible(place, at) {
                continue;
            }
            if outcome.is_none() {
                if unanswered.contains(&&event.ask) {
                    continue;
                }
                unanswered.push(&event.ask);
            }
            let told = outcome.map(|it| &it.told);
            let Some(state) = M::after(&place.state, &event.ask, told) else { continue };
            let mut after = SearchState { state, ..place.clone() };
            match outcome {
                Some(outcome) => {
                    after.answered.insert(at);
                    next.push((after, Some(outcome.at)));
                }
                None if after.state != place.state => {
                    after.unanswered.insert(at);
                    next.push((after, None));
                }
                None => {}
            }
        }
        next
    }

    fn is_new(&mut self, place: &SearchState<M::State>) -> bool {
        let ways = self.seen.entry((place.answered.clone(), place.state.clone())).or_default();
        if ways.iter().any(|way| way.is_within(&place.unanswered)) {
            return false;
        }
        ways.retain(|way| !place.unanswered.is_within(way));
        ways.push(place.unanswered.clone());
        true
    }

    /// The history in the order of its responses, and what the best attempt could not explain.
    fn failure_text(&self) -> String {
        let Some(best) = &self.best else { return "nothing fits".to_owned() };
        let mut events: Vec<usize> = (0..self.events.len()).collect();
        let answered_at = |at: usize| self.events[at].outcome.as_ref().map(|it| it.at);
        events.sort_by_key(|at| (answered_at(*at).is_none(), answered_at(*at)));
        let line = |at: usize| {
            let event = &self.events[at];
            let mark = match (best.answered.contains(at), best.unanswered.contains(at)) {
                (true, _) => "explained",
                (_, true) => "assumed  ",
                _ if event.outcome.is_none() => "open     ",
                _ if self.is_possible(best, at) => "STUCK    ",
                _ => "later    ",
            };
            let since = ms(event.since);
            let end = event.outcome.as_ref().map_or("no answer".to_owned(), |outcome| {
                let by = outcome.by.map_or("the log".to_owned(), |by| format!("{by:x}"));
                format!("{:>8} ms by {by}: {:?}", ms(outcome.at), outcome.told)
            });
            format!("{mark} {since:>8} ms {:?} -> {end}", event.ask)
        };
        let lines: Vec<String> = events.into_iter().map(line).collect();
        format!(
            "no order of events explains all responses; the best attempt ends in {:?}:\n{}",
            best.state,
            lines.join("\n")
        )
    }
}

fn ms(time: Time) -> u64 {
    time.as_nanos() / 1_000_000
}
