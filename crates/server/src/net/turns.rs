//! Divides a limited number of permits among many clients. Clients with more trust go first. Within a level of trust,
//! addresses take turns, however many connections each of them opens. So do the machines of an IPv6 network, which
//! counts as one address. Within a machine, the newest client goes
//! first: in a flood, the oldest ones have given up, or soon will. A client that is overtaken for too long is
//! refused, and can reconnect as the newest one. No address gets all permits, because a flood may come from the
//! address of a trusted client. And a level without any permit goes before those that have one: each user who has
//! logged in has more trust than the administrator who is about to.

use super::memory::{Holder, Trust};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Maximum number of waiting clients. Beyond that, the oldest one of the longest queue is refused.
const WAITING_MAX: usize = 4096;
/// A waiting client is refused when a client from the same address that came this much later gets a permit. Clients
/// that all arrive at the same time, as after a power failure, are served one after another.
const OVERTAKEN_MAX: Duration = Duration::from_millis(500);

/// The permits, and the clients that wait for them. Cheap to clone.
#[derive(Clone)]
pub(super) struct Turns {
    shared: Arc<Shared>,
}

struct Shared {
    /// Maximum number of permits for each level of trust, together with the levels below it.
    places: [usize; Trust::ALL.len()],
    /// Maximum number of permits per address.
    of_one_address: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    taken: [usize; Trust::ALL.len()],
    taken_by_address: HashMap<IpAddr, usize>,
    lines: HashMap<Queue, Line>,
    /// The queues, in the order in which they are served.
    order: BTreeMap<Turn, Queue>,
    waiting: usize,
    next: u64,
}

/// The level of trust, and a number that grows each time the queue is served.
type Turn = (Reverse<Trust>, u64);

/// The clients with one level of trust and one [`Holder::address`] wait together.
type Queue = (Trust, IpAddr);

struct Line {
    turn: Turn,
    /// By machine, and from the oldest to the newest.
    waiting: BTreeMap<(IpAddr, u64), Waiting>,
    served_last: IpAddr,
}

struct Waiting {
    since: Instant,
    place: oneshot::Sender<Place>,
}

/// The client that gets a permit, and those that were overtaken for too long.
struct Served {
    who: Holder,
    next: Waiting,
    overtaken: Vec<Waiting>,
}

/// A permit. Dropping it passes it to the next client.
pub(super) struct Place {
    shared: Arc<Shared>,
    who: Holder,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.shared.lock().give_back(self.who);
        // One returned permit may allow two clients to proceed: one of the same address, and one with the same level
        // of trust.
        while Shared::serve_next(&self.shared) {}
    }
}

/// Removes the client from the queue, however the wait ends.
struct InLine<'a> {
    shared: &'a Shared,
    who: Holder,
    number: u64,
}

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        let gone = self.shared.lock().remove(self.who, self.number);
        drop(gone);
    }
}

impl State {
    fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn take(&mut self, who: Holder) {
        self.taken[who.trust as usize] += 1;
        *self.taken_by_address.entry(who.address).or_default() += 1;
    }

    fn give_back(&mut self, who: Holder) {
        self.taken[who.trust as usize] -= 1;
        if let Some(count) = self.taken_by_address.get_mut(&who.address) {
            *count -= 1;
            if *count == 0 {
                self.taken_by_address.remove(&who.address);
            }
        }
    }

    fn taken_by(&self, address: IpAddr) -> usize {
        self.taken_by_address.get(&address).copied().unwrap_or(0)
    }

    fn join(&mut self, who: Holder, place: oneshot::Sender<Place>) -> u64 {
        let number = self.number();
        let turn = (Reverse(who.trust), number);
        let queue = (who.trust, who.address);
        let line = self.lines.entry(queue).or_insert_with(|| {
            self.order.insert(turn, queue);
            Line { turn, waiting: BTreeMap::new(), served_last: who.machine }
        });
        line.waiting.insert((who.machine, number), Waiting { since: Instant::now(), place });
        self.waiting += 1;
        number
    }

    fn remove(&mut self, who: Holder, number: u64) -> Option<Waiting> {
        let queue = (who.trust, who.address);
        let line = self.lines.get_mut(&queue)?;
        let gone = line.waiting.remove(&(who.machine, number))?;
        self.waiting -= 1;
        if line.waiting.is_empty() {
            let turn = line.turn;
            self.order.remove(&turn);
            self.lines.remove(&queue);
        }
        Some(gone)
    }

    /// Selects the newest client of the next queue at this level of trust. Skips addresses that already have
    /// `of_one_address` permits. Moves the queue to the end.
    fn next(&mut self, trust: Trust, of_one_address: usize) -> Option<Served> {
        let of_trust = (Reverse(trust), 0)..=(Reverse(trust), u64::MAX);
        let mut lines = self.order.range(of_trust);
        let (&turn, &queue) = lines.find(|(_, it)| self.taken_by(it.1) < of_one_address)?;
        let Line { waiting, served_last, .. } = self.lines.get(&queue)?;
        let (&(machine, _), _) = waiting.range((*served_last, u64::MAX)..).chain(waiting).next()?;
        let who = Holder { trust, address: queue.1, machine };
        let mut own =
            waiting.range((machine, 0)..=(machine, u64::MAX)).map(|(key, it)| (key.1, it.since));
        let (newest, came) = own.next_back()?;
        let overtaken = Vec::from_iter(own.take_while(|(_, since)| *since + OVERTAKEN_MAX < came));
        let overtaken = overtaken.into_iter().filter_map(|(it, _)| self.remove(who, it)).collect();
        let next = self.remove(who, newest)?;
        let later = (turn.0, self.number());
        if let Some(line) = self.lines.get_mut(&queue) {
            (line.turn, line.served_last) = (later, machine);
            self.order.remove(&turn);
            self.order.insert(later, queue);
        }
        Some(Served { who, next, overtaken })
    }

    /// Removes the oldest client of the longest queue at the lowest level of trust.
    fn surplus(&mut self) -> Option<Waiting> {
        let longest = |(queue, line): &(&Queue, &Line)| (Reverse(queue.0), line.waiting.len());
        let (&(trust, address), line) = self.lines.iter().max_by_key(longest)?;
        let &(machine, oldest) = line.waiting.keys().min_by_key(|(_, number)| *number)?;
        self.remove(Holder { trust, address, machine }, oldest)
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_free(&self, state: &State, who: Holder) -> bool {
        self.has_room(state, who.trust) && state.taken_by(who.address) < self.of_one_address
    }

    fn has_room(&self, state: &State, trust: Trust) -> bool {
        let levels = Trust::ALL.into_iter().filter(|it| *it >= trust);
        levels
            .map(|it| (state.taken[..=it as usize].iter().sum::<usize>(), it))
            .all(|(taken, it)| taken < self.places[it as usize])
    }

    /// Gives a free permit to the next client that can have it. Returns false if there is no permit or no such
    /// client.
    fn serve_next(shared: &Arc<Shared>) -> bool {
        let mut state = shared.lock();
        let mut levels = Trust::ALL;
        levels.sort_by_key(|it| (state.taken[*it as usize] > 0, Reverse(*it)));
        for trust in levels {
            if shared.has_room(&state, trust)
                && let Some(Served { who, next, overtaken }) =
                    state.next(trust, shared.of_one_address)
            {
                state.take(who);
                drop(state);
                drop(overtaken);
                // If the client no longer waits, this drops the permit, and the next client gets it.
                let _ = next.place.send(Place { shared: shared.clone(), who });
                return true;
            }
        }
        false
    }
}

impl Turns {
    /// `places`: the maximum number of permits for unknown clients, for unknown and known clients together, and for
    /// all.
    pub(super) fn new(places: [usize; Trust::ALL.len()], of_one_address: usize) -> Turns {
        Turns { shared: Arc::new(Shared { places, of_one_address, state: Mutex::default() }) }
    }

    /// Returns a permit if one is free.
    pub(super) fn take_now(&self, who: Holder) -> Option<Place> {
        let mut state = self.shared.lock();
        let is_free = self.shared.is_free(&state, who);
        is_free.then(|| {
            state.take(who);
            Place { shared: self.shared.clone(), who }
        })
    }

    /// Waits for a permit. `None` if too many clients wait.
    pub(super) async fn take(&self, who: Holder) -> Option<Place> {
        let (place, served) = oneshot::channel();
        let shared = &self.shared;
        let (number, surplus) = {
            let mut state = shared.lock();
            if shared.is_free(&state, who) {
                state.take(who);
                return Some(Place { shared: shared.clone(), who });
            }
            let number = state.join(who, place);
            let surplus = if state.waiting > WAITING_MAX { state.surplus() } else { None };
            (number, surplus)
        };
        drop(surplus);
        let _in_line = InLine { shared, who, number };
        served.await.ok()
    }

    /// Whether any client waits.
    pub(super) fn is_crowded(&self) -> bool {
        self.shared.lock().waiting > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    fn who(trust: Trust, last: u8) -> Holder {
        Holder::at(trust, [10, 0, 0, last].into())
    }

    type Take<'a> = Pin<Box<dyn Future<Output = Option<Place>> + 'a>>;

    /// Returns the clients that have their permit.
    fn served(all: &mut Vec<(&'static str, Take<'_>)>) -> Vec<(&'static str, Option<Place>)> {
        let mut cx = Context::from_waker(Waker::noop());
        let mut done = Vec::new();
        all.retain_mut(|(name, take)| match take.as_mut().poll(&mut cx) {
            Poll::Ready(place) => {
                done.push((*name, place));
                false
            }
            Poll::Pending => true,
        });
        done
    }

    #[test]
    fn trusted_clients_go_first_and_addresses_take_turns() {
        let turns = Turns::new([1, 2, 2], 2);
        let mut all: Vec<(&str, Take<'_>)> = [
            ("flood 1", who(Trust::Stranger, 1)),
            ("flood 2", who(Trust::Stranger, 1)),
            ("flood 3", who(Trust::Stranger, 1)),
            ("flood 4", who(Trust::Stranger, 1)),
            ("stranger", who(Trust::Stranger, 2)),
            ("broker", who(Trust::Known, 3)),
            ("gone", who(Trust::Known, 3)),
            ("broker 2", who(Trust::Known, 3)),
            ("voter", who(Trust::Quorum, 4)),
        ]
        .map(|(name, who)| (name, Box::pin(turns.take(who)) as Take<'_>))
        .into();
        let mut order = Vec::new();
        let mut held = served(&mut all);
        assert_eq!(held.len(), 2, "a stranger and a broker");
        assert!(turns.is_crowded());
        all.retain(|(name, _)| *name != "gone");
        while let Some((name, place)) = held.pop() {
            order.push(name);
            drop(place);
            held.extend(served(&mut all));
        }
        let expected =
            ["broker", "voter", "broker 2", "flood 1", "flood 4", "stranger", "flood 3", "flood 2"];
        assert_eq!(order, expected);
        let state = turns.shared.lock();
        assert_eq!((state.waiting, state.lines.len(), state.order.len()), (0, 0, 0));
    }

    #[test]
    fn machines_of_one_network_take_turns() {
        let turns = Turns::new([1, 1, 1], 1);
        let address = |last| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, last]);
        let take = |name, last| {
            let who =
                Holder { trust: Trust::Stranger, address: address(0), machine: address(last) };
            (name, Box::pin(turns.take(who)) as Take<'_>)
        };
        for last in [1, 9] {
            let mut all = vec![take("flood", 5), take("flood", 5), take("check", last)];
            all.extend((0..10).map(|_| take("flood", 5)));
            let mut held = served(&mut all);
            for next in ["check", "flood"] {
                held.clear();
                held = served(&mut all);
                assert_eq!(held[0].0, next);
            }
        }
    }

    #[test]
    fn known_clients_do_not_keep_all_places() {
        let turns = Turns::new([1, 2, 3], 2);
        let take = |name, who| (name, Box::pin(turns.take(who)) as Take<'_>);
        let mut all = Vec::from_iter((1..9).map(|last| take("flood", who(Trust::Known, last))));
        all.extend([9, 10].map(|last| take("administrator", who(Trust::Stranger, last))));
        let mut held = served(&mut all);
        for next in ["administrator", "flood", "administrator"] {
            held.remove(0);
            held.extend(served(&mut all));
            assert_eq!(held[1].0, next);
        }
    }

    #[test]
    fn one_address_leaves_places_to_less_trusted_ones() {
        let turns = Turns::new([1, 2, 3], 2);
        let mut all: Vec<(&str, Take<'_>)> = [
            ("flood 1", who(Trust::Quorum, 1)),
            ("flood 2", who(Trust::Quorum, 1)),
            ("flood 3", who(Trust::Quorum, 1)),
            ("broker", who(Trust::Known, 2)),
            ("broker 2", who(Trust::Known, 2)),
        ]
        .map(|(name, who)| (name, Box::pin(turns.take(who)) as Take<'_>))
        .into();
        let mut held = served(&mut all);
        assert!(matches!(held[..], [("flood 1", _), ("flood 2", _), ("broker", _)]));
        held.remove(2);
        assert!(matches!(served(&mut all)[..], [("broker 2", Some(_))]), "not the flood");
        held.remove(0);
        assert!(matches!(served(&mut all)[..], [("flood 3", Some(_))]));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_is_overtaken_for_too_long_can_come_again() {
        let turns = Turns::new([1, 1, 1], 1);
        let take =
            |name, last| (name, Box::pin(turns.take(who(Trust::Stranger, last))) as Take<'_>);
        let mut all = vec![take("first", 1), take("old", 1), take("other", 2)];
        let mut held = served(&mut all);
        tokio::time::advance(OVERTAKEN_MAX / 2).await;
        all.push(take("later", 1));
        assert!(served(&mut all).is_empty());
        tokio::time::advance(OVERTAKEN_MAX / 2 + Duration::from_millis(1)).await;
        all.push(take("newest", 1));
        assert!(served(&mut all).is_empty());
        held.clear();
        held = served(&mut all);
        assert!(matches!(held[..], [("old", None), ("newest", Some(_))]));
        held.clear();
        assert!(matches!(served(&mut all)[..], [("other", Some(_))]));
        assert!(matches!(served(&mut all)[..], [("later", Some(_))]));
    }

    #[test]
    fn a_full_queue_refuses_the_oldest_of_a_flood() {
        let turns = Turns::new([1, 1, 1], 1);
        let take =
            |name, last| (name, Box::pin(turns.take(who(Trust::Stranger, last))) as Take<'_>);
        let mut all = vec![take("other", 2)];
        let held = served(&mut all);
        all.extend([take("other", 2), take("oldest", 1)]);
        all.extend((2..WAITING_MAX).map(|_| take("flood", 1)));
        assert!(served(&mut all).is_empty());
        all.push(take("newest", 1));
        assert!(served(&mut all).is_empty(), "the newest one waits");
        assert!(matches!(served(&mut all)[..], [("oldest", None)]));
        drop(held);
        assert!(matches!(served(&mut all)[..], [("other", Some(_))]), "it was there first");
        assert!(matches!(served(&mut all)[..], [("newest", Some(_))]));
    }
}
