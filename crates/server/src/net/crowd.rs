//! The open connections of a port, and which one to close when there are too many.

mod owners;

pub use owners::Owner;
use owners::Owners;
use quorate_metadata::Str;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// A connection that never sent a request can be closed after 1/N of the normal idle time, where N is this number. A
/// flood opens thousands of connections within seconds.
const PART_BEFORE_FIRST_REQUEST: u64 = 5;
/// At most this many connections are considered for each new one, so that a flood of new ones costs little.
const CONSIDERED: usize = 1_000;
/// A user keeps this many connections at an address that has reached its limit.
const KEPT_FOR_A_USER: usize = 8;

/// All open connections of a port.
pub struct Crowd {
    started: Instant,
    members: Mutex<Members>,
}

#[derive(Default)]
struct Members {
    next_id: u64,
    /// Where the search for a connection to close continues.
    search_from: u64,
    by_id: BTreeMap<u64, Member>,
    owners: Owners,
}

struct Member {
    from: IpAddr,
    network: IpAddr,
    /// Its network, its address in that, and its principal after it has logged in.
    owners: Vec<Owner>,
    presence: Arc<Presence>,
    /// `None` for the short time between registration and start.
    task: Option<AbortHandle>,
}

/// What a connection is doing, and since when.
#[derive(Default)]
struct Presence {
    is_served: AtomicBool,
    has_asked: AtomicBool,
    /// Milliseconds since the crowd was created.
    since_ms: AtomicU64,
}

/// A connection's entry. Dropping it removes the connection.
pub struct Place {
    crowd: Arc<Crowd>,
    id: u64,
    presence: Arc<Presence>,
}

impl Place {
    /// Whether a request is being handled from now on, or the connection waits for one.
    pub fn is_served(&self, is_served: bool) {
        self.presence.since_ms.store(self.crowd.now_ms(), Relaxed);
        self.presence.is_served.store(is_served, Relaxed);
        self.presence.has_asked.fetch_or(is_served, Relaxed);
    }

    /// Counts the connection for another owner too, after a login.
    pub fn belongs_to(&self, owner: Owner) {
        let mut members = self.crowd.lock();
        let Members { by_id, owners, .. } = &mut *members;
        if let Some(member) = by_id.get_mut(&self.id).filter(|it| !it.owners.contains(&owner)) {
            owners.add(&owner, self.id);
            member.owners.push(owner);
        }
    }

    /// Counts the connection for an ordinary user, at its address and in its network. One machine can take any address of that.
    pub fn belongs_to_user(&self, name: &Str) {
        let places = self.crowd.lock().by_id.get(&self.id).map(|it| [it.from, it.network]);
        for at in places.into_iter().flatten() {
            self.belongs_to(Owner::UserAt(at, name.clone()));
        }
    }
}

impl Members {
    fn remove(&mut self, id: u64) -> Option<Member> {
        let member = self.by_id.remove(&id)?;
        member.owners.iter().for_each(|owner| self.owners.remove(owner, id));
        Some(member)
    }

    /// Closes one connection of the largest owner that has more than `fair`, and has one that may go: the one that has been idle
    /// longest, at the IPv6 address with the most. It may also be busy.
    fn close_of_largest(
        &mut self,
        fair: usize,
        may_go: impl Fn(&Owner) -> bool,
        is_kept: impl Fn(IpAddr) -> bool,
    ) -> bool {
        let candidate = |id: &u64| {
            let member = self.by_id.get(id).filter(|it| it.task.is_some() && !is_kept(it.from))?;
            let Presence { is_served, since_ms, .. } = &*member.presence;
            let host = Owner::Host { network: member.network, address: member.from };
            Some((
                Reverse(self.owners.count(&host)),
                is_served.load(Relaxed),
                since_ms.load(Relaxed),
                *id,
            ))
        };
        let large = self.owners.by_size().take_while(|(_, all)| all.len() > fair);
        let found = large
            .filter(|(owner, _)| may_go(owner))
            .find_map(|(_, all)| all.iter().take(CONSIDERED).filter_map(candidate).min());
        let Some((.., id)) = found else { return false };
        self.close(id);
        true
    }

    /// Ends a connection's task.
    fn close(&mut self, id: u64) {
        if let Some(Member { from, task: Some(task), .. }) = self.remove(id) {
            tracing::debug!(%from, "closed a connection to make room for a new one");
            task.abort();
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let gone = self.crowd.lock().remove(self.id);
        drop(gone);
    }
}

impl Default for Crowd {
    fn default() -> Crowd {
        Crowd { started: Instant::now(), members: Mutex::default() }
    }
}

impl Crowd {
    fn lock(&self) -> MutexGuard<'_, Members> {
        self.members.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The number of connections.
    pub fn count(&self) -> usize {
        self.lock().by_id.len()
    }

    /// Registers a connection and starts its task. `network` has `from` in it, and counts as one client.
    pub fn join(
        self: &Arc<Crowd>,
        from: IpAddr,
        network: IpAddr,
        start: impl FnOnce(Place) -> AbortHandle,
    ) {
        let presence = Arc::new(Presence::default());
        presence.since_ms.store(self.now_ms(), Relaxed);
        let mut members = self.lock();
        let id = members.next_id;
        members.next_id += 1;
        let mut owners = vec![Owner::Network(network)];
        owners.extend(from.is_ipv6().then_some(Owner::Host { network, address: from }));
        owners.iter().for_each(|it| members.owners.add(it, id));
        members
            .by_id
            .insert(id, Member { from, network, owners, presence: presence.clone(), task: None });
        // The task may end at once, and then needs this lock.
        drop(members);
        let task = start(Place { crowd: self.clone(), id, presence });
        if let Some(member) = self.lock().by_id.get_mut(&id) {
            member.task = Some(task);
        }
    }

    /// Closes one connection to make room for a new one. Returns false if there is none to close. Candidates are
    /// connections from addresses that pass `may_go`, if they have sent no request for `silent_for` (a shorter time,
    /// if they never sent one). With `also_served`, all connections from these addresses are candidates. Selects the
    /// network with the most connections, the address with most in it, and there the connection that has been idle longest. If most connections wait for a
    /// response, one of those goes first. Otherwise each new connection would replace the previous one before its request arrives.
    pub fn make_room(
        &self,
        may_go: impl Fn(IpAddr) -> bool,
        silent_for: Duration,
        also_served: bool,
    ) -> bool {
        let silent_ms = u64::try_from(silent_for.as_millis()).unwrap_or(u64::MAX);
        let now_ms = self.now_ms();
        let mut members = self.lock();
        // For the cluster's own nodes, all connections are considered, so that room is found if there is any.
        let considered = if also_served { usize::MAX } else { CONSIDERED };
        let from = members.search_from;
        let some = || {
            let all = members.by_id.range(from..).chain(members.by_id.range(..from));
            all.take(considered)
        };
        let mut counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        let (mut of_networks, mut served) = (counts.clone(), 0);
        for (_, member) in some() {
            *counts.entry(member.from).or_default() += 1;
            *of_networks.entry(member.network).or_default() += 1;
            served += usize::from(member.presence.is_served.load(Relaxed));
        }
        let are_most_served = 2 * served > members.by_id.len();
        let next = some().last().map_or(0, |(id, _)| id + 1);
        let candidates = some().filter_map(|(id, it)| {
            let (is_served, since) =
                (it.presence.is_served.load(Relaxed), it.presence.since_ms.load(Relaxed));
            let may_be_silent_ms = match it.presence.has_asked.load(Relaxed) {
                true => silent_ms,
                false => silent_ms / PART_BEFORE_FIRST_REQUEST,
            };
            let is_silent = !is_served && since.saturating_add(may_be_silent_ms) <= now_ms;
            let is_meant = may_go(it.from) && it.task.is_some();
            let crowd = Reverse((of_networks.get(&it.network), counts.get(&it.from)));
            (is_meant && (also_served || is_silent)).then_some((
                crowd,
                is_served != are_most_served,
                since,
                *id,
            ))
        });
        let found = candidates.min();
        members.search_from = next;
        let Some((.., id)) = found else { return false };
        members.close(id);
        true
    }

    /// Closes a connection of the network or principal with the most connections, to make room for a new one of
    /// `network`. Returns false if none has more than twice as many as `network` would have. Selects the connection
    /// that has been idle longest, but it may also be busy.
    ///
    /// `is_node` accepts the addresses of voters and brokers. They lose nothing while others have at least half of all connections.
    pub fn make_room_for(&self, network: IpAddr, is_node: impl Fn(IpAddr) -> bool) -> bool {
        let mut members = self.lock();
        let count = |it: &IpAddr| members.owners.count(&Owner::Network(*it));
        let fair = 2 * (count(&network) + 1);
        // This is the usual case in a flood, and must be cheap.
        if members.owners.by_size().next().is_none_or(|(_, all)| all.len() <= fair) {
            return false;
        }
        let of_nodes = members.owners.by_size().filter_map(|(owner, all)| {
            matches!(owner, Owner::Network(it) if is_node(*it)).then_some(all.len())
        });
        let spares_nodes = 2 * of_nodes.sum::<usize>() <= members.by_id.len();
        members.close_of_largest(fair, |_| true, |it| spares_nodes && is_node(it))
    }

    /// Like [`Crowd::make_room_for`], among the addresses of one IPv6 network. A data center may have all its machines in one.
    pub fn make_room_among_neighbors(&self, address: IpAddr, network: IpAddr) -> bool {
        let mut members = self.lock();
        let fair = 2 * (members.owners.count(&Owner::Host { network, address }) + 1);
        let is_neighbor =
            |it: &Owner| matches!(it, Owner::Host { network: of, .. } if *of == network);
        address.is_ipv6() && members.close_of_largest(fair, is_neighbor, |_| false)
    }

    /// Closes a connection of the ordinary user who has most at this address, or in this network. Behind a proxy or NAT, the new one may be that of a
    /// controller or an administrator.
    pub fn make_room_among_users(&self, address: IpAddr) -> bool {
        let is_there = |owner: &Owner| matches!(owner, Owner::UserAt(at, _) if *at == address);
        self.lock().close_of_largest(KEPT_FOR_A_USER, is_there, |_| false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn many_strangers_take_no_connection_of_a_node() {
        let (crowd, mut places) = (Arc::new(Crowd::default()), Vec::new());
        let address = |host| IpAddr::from([10, 0, 0, host]);
        for host in [1, 1, 1, 1, 2, 2, 2, 3, 4, 5] {
            crowd.join(address(host), address(host), |place| {
                places.push(place);
                tokio::spawn(std::future::pending::<()>()).abort_handle()
            });
        }
        let make_room = || crowd.make_room_for(address(9), |it| it == address(1));
        assert_eq!([make_room(), make_room()], [true, false], "only address 2 gives one up");
        places.truncate(5);
        assert!(make_room(), "a client on a node's machine cannot take the whole port");
    }

    #[tokio::test]
    async fn largest_user_gives_way_at_a_shared_address() {
        let (crowd, mut places) = (Arc::new(Crowd::default()), Vec::new());
        let (shared, other) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        for (user, count) in [(None, 20), (Some("bob"), 8), (Some("eve"), 10)] {
            for _ in 0..count {
                crowd.join(shared, shared, |place| {
                    user.inspect(|it| place.belongs_to_user(&(*it).into()));
                    places.push(place);
                    tokio::spawn(std::future::pending::<()>()).abort_handle()
                });
            }
        }
        let made = [other, shared, shared, shared].map(|it| crowd.make_room_among_users(it));
        assert_eq!(made, [false, true, true, false]);
        assert!(places[..28].iter().all(|it| crowd.lock().by_id.contains_key(&it.id)));
    }

    #[tokio::test]
    async fn user_with_many_addresses_gives_way_in_its_network() {
        let (crowd, mut places) = (Arc::new(Crowd::default()), Vec::new());
        let address = |host| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host]);
        for host in 1..=10 {
            crowd.join(address(host), address(0), |place| {
                place.belongs_to_user(&"eve".into());
                places.push(place);
                tokio::spawn(std::future::pending::<()>()).abort_handle()
            });
        }
        let made = [1, 0, 0, 0].map(|it| crowd.make_room_among_users(address(it)));
        assert_eq!(made, [false, true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn one_machine_gives_way_to_its_neighbors() {
        let address = |host| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host]);
        // A machine can also take the address of the network itself.
        for (large, new) in [(2, 3), (0, 3), (2, 0)] {
            let (crowd, mut places) = (Arc::new(Crowd::default()), Vec::new());
            for host in [1, large, large, large, large, large] {
                crowd.join(address(host), address(0), |place| {
                    places.push(place);
                    tokio::spawn(std::future::pending::<()>()).abort_handle()
                });
            }
            assert!(crowd.make_room(|_| true, Duration::ZERO, true));
            let made = [large, new, new, new]
                .map(|it| crowd.make_room_among_neighbors(address(it), address(0)));
            assert_eq!(made, [false, true, true, false]);
            assert!(crowd.lock().by_id.contains_key(&places[0].id));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn largest_machine_of_a_network_gives_way_to_another_network() {
        let (crowd, mut places) = (Arc::new(Crowd::default()), Vec::new());
        let address = |host| IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, host]);
        for host in [1, 2, 2, 2, 2] {
            crowd.join(address(host), address(0), |place| {
                place.is_served(host == 2);
                places.push(place);
                tokio::spawn(std::future::pending::<()>()).abort_handle()
            });
        }
        assert!(crowd.make_room_for([10, 0, 0, 1].into(), |_| false));
        assert!(crowd.lock().by_id.contains_key(&places[0].id));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_requests_leave_room_for_new_connections() {
        let crowd = Arc::new(Crowd::default());
        let mut places = Vec::new();
        for host in 0..9 {
            let address = IpAddr::from([10, 0, 0, host]);
            crowd.join(address, address, |place| {
                place.is_served(host < 8);
                places.push(place);
                tokio::spawn(std::future::pending::<()>()).abort_handle()
            });
        }
        for _ in 0..4 {
            assert!(crowd.make_room(|_| true, Duration::ZERO, true));
        }
        assert!(crowd.lock().by_id.contains_key(&places[8].id));
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_never_asked_gives_way_sooner() {
        let crowd = Arc::new(Crowd::default());
        let address = IpAddr::from([10, 0, 0, 1]);
        let places: Arc<Mutex<Vec<Place>>> = Arc::default();
        for _ in 0..2 {
            crowd.join(address, address, |place| {
                places.lock().unwrap().push(place);
                tokio::spawn(std::future::pending::<()>()).abort_handle()
            });
        }
        let places = std::mem::take(&mut *places.lock().unwrap());
        let asked = &places[0];
        asked.is_served(true);
        asked.is_served(false);
        let silence = Duration::from_secs(5);
        let make_room = || crowd.make_room(|it| it == address, silence, false);
        assert!(!make_room());
        tokio::time::advance(silence / 5).await;
        assert_eq!([make_room(), make_room()], [true, false]);
        assert!(crowd.lock().by_id.contains_key(&asked.id));
        tokio::time::advance(silence).await;
        assert!(make_room());
    }
}
