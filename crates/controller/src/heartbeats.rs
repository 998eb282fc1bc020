//! Sessions and heartbeat states of brokers: last contact, metadata offset, and the offset at which a controlled
//! shutdown began. They exist only while this node is the active controller, are rebuilt at activation, and are never
//! written to the log.

use quorate_base::{NodeId, Offset, Time};
use quorate_metadata::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A broker that applies no metadata is reported each time this has passed.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// Sessions and heartbeat states of brokers.
///
/// As in Kafka, the two are separate. A session belongs to a broker id and epoch, and starts with the first contact. A
/// heartbeat state belongs to a registered broker id.
#[derive(Clone, Debug)]
pub struct Heartbeats {
    session_timeout: Duration,
    contacts: BTreeMap<(NodeId, i64), Time>,
    /// The same, oldest first.
    by_age: BTreeSet<(Time, (NodeId, i64))>,
    grace: Option<Grace>,
    /// Brokers that wait for the controller. Their sessions do not end.
    paused: BTreeSet<NodeId>,
    states: BTreeMap<NodeId, BrokerHeartbeatState>,
    /// When another process last tried to register with the id of a broker that has a session.
    successors: BTreeMap<NodeId, Time>,
}

/// More time for brokers that have not found this leader after a fast failover.
#[derive(Clone, Copy, Debug)]
struct Grace {
    /// A contact after this time is a real one, and ends the grace of its broker.
    since: Time,
    /// The other sessions count from this time.
    from: Time,
}

/// The state of one registered broker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct BrokerHeartbeatState {
    fenced: bool,
    /// Highest offset that the broker has reported as replayed; `None` before its first heartbeat.
    metadata_offset: Option<Offset>,
    /// When it is reported, if it stays behind at that offset.
    stuck_at: Option<Time>,
    /// Offset of the last record that moved its leaderships. The broker may stop once every active broker has read that
    /// far. `None` while it is not shutting down.
    controlled_shutdown_offset: Option<Offset>,
    /// Offset of its RegisterBroker record. It may be unfenced once it has read that far.
    registered_at: Offset,
}

impl Heartbeats {
    /// Starts without any session.
    pub fn new(session_timeout: Duration) -> Heartbeats {
        Heartbeats {
            session_timeout,
            contacts: BTreeMap::new(),
            by_age: BTreeSet::new(),
            grace: None,
            paused: BTreeSet::new(),
            states: BTreeMap::new(),
            successors: BTreeMap::new(),
        }
    }

    /// Starts a new term as the active controller. Every unfenced broker gets a full session from `now`, because its
    /// last contact with the previous controller is unknown. Offsets of RegisterBroker records, known from replay, are
    /// kept.
    pub fn activate(&mut self, now: Time, cluster: &Cluster) {
        self.contacts.clear();
        self.by_age.clear();
        let registered_at: BTreeMap<NodeId, Offset> =
            self.states.iter().map(|(id, standing)| (*id, standing.registered_at)).collect();
        self.states.clear();
        for broker in cluster.brokers() {
            let standing = BrokerHeartbeatState {
                fenced: broker.fenced,
                metadata_offset: None,
                stuck_at: None,
                controlled_shutdown_offset: None,
                registered_at: registered_at.get(&broker.id).copied().unwrap_or(broker.epoch),
            };
            self.states.insert(broker.id, standing);
            if !broker.fenced {
                self.contact(broker.id, broker.epoch, now);
            }
        }
    }

    /// Ends the term as the active controller. Uncommitted registrations are forgotten.
    pub fn deactivate(&mut self, cluster: &Cluster) {
        self.contacts.clear();
        self.by_age.clear();
        self.grace = None;
        self.paused.clear();
        self.successors.clear();
        self.states.retain(|id, _| cluster.broker(*id).is_some());
    }

    /// A RegisterBroker record was decided or replayed.
    pub fn register(&mut self, broker: NodeId, fenced: bool, registered_at: Offset) {
        let metadata_offset = self.states.get(&broker).and_then(|it| it.metadata_offset);
        let standing = BrokerHeartbeatState {
            fenced,
            metadata_offset,
            stuck_at: None,
            controlled_shutdown_offset: None,
            registered_at,
        };
        self.states.insert(broker, standing);
    }

    /// The broker was unregistered.
    pub fn remove(&mut self, broker: NodeId) {
        self.states.remove(&broker);
        self.successors.remove(&broker);
        self.contacts.retain(|(id, _), _| *id != broker);
        self.by_age.retain(|(_, (id, _))| *id != broker);
    }

    /// A heartbeat of this broker arrived. Even one that is rejected or handled late shows that the process is alive
    /// (KAFKA-15019).
    pub fn contact(&mut self, broker: NodeId, epoch: i64, at: Time) {
        let last = self.contacts.entry((broker, epoch)).or_insert(at);
        self.by_age.remove(&(*last, (broker, epoch)));
        *last = at.max(*last);
        self.by_age.insert((*last, (broker, epoch)));
    }

    /// Makes every session longer by this time, but no longer than one that begins now.
    pub(crate) fn extend_all(&mut self, by: Duration, now: Time) {
        self.contacts.values_mut().for_each(|it| *it = now.min(*it + by));
        self.grace = self.grace.map(|it| Grace { since: now.min(it.since + by), ..it });
        self.by_age = self.contacts.iter().map(|(key, at)| (*at, *key)).collect();
    }

    /// The sessions of brokers that have not found this leader yet count from `from`. Brokers wait for their own fetch timeout before
    /// they look for a new leader, and a leader that is cut off keeps them even longer. A fast failover must not use up their time.
    pub(crate) fn count_from(&mut self, now: Time, from: Time) {
        self.grace = Some(Grace { since: now, from });
    }

    /// When the session ends that has its last contact at this time.
    pub(crate) fn session_end(&self, contact: Time) -> Time {
        let grace = self.grace.filter(|it| contact <= it.since);
        grace.map_or(contact, |it| it.from.max(contact)) + self.session_timeout
    }

    /// The broker waits for the controller, so it is not fenced until [`Heartbeats::resume`].
    pub(crate) fn pause(&mut self, broker: NodeId) {
        self.paused.insert(broker);
    }

    pub(crate) fn resume(&mut self, broker: NodeId) {
        self.paused.remove(&broker);
    }

    /// The broker's process is known to be dead, so its session ends.
    pub fn end_session(&mut self, broker: NodeId, epoch: i64) {
        if let Some(last) = self.contacts.remove(&(broker, epoch)) {
            self.by_age.remove(&(last, (broker, epoch)));
        }
    }

    /// Whether to report that an unfenced broker stays at `offset`, although the committed log ends later. Call this before
    /// [`Heartbeats::touch`].
    pub(crate) fn check_stuck(
        &mut self,
        now: Time,
        broker: NodeId,
        offset: Offset,
        committed_end: Offset,
    ) -> bool {
        let Some(state) = self.states.get_mut(&broker) else { return false };
        if state.fenced || state.metadata_offset != Some(offset) || offset >= committed_end - 1 {
            state.stuck_at = None;
            return false;
        }
        let is_due = state.stuck_at.take_if(|at| *at <= now).is_some();
        state.stuck_at.get_or_insert(now + STUCK_AFTER);
        is_due
    }

    /// Records the state after a heartbeat.
    pub fn touch(&mut self, broker: NodeId, fenced: bool, metadata_offset: Offset) {
        let Some(standing) = self.states.get_mut(&broker) else { return };
        standing.fenced = fenced;
        standing.metadata_offset = Some(metadata_offset);
        if fenced {
            standing.controlled_shutdown_offset = None;
        }
    }

    /// The broker was fenced for another reason than its own heartbeat.
    pub fn fence(&mut self, broker: NodeId) {
        if let Some(standing) = self.states.get_mut(&broker) {
            standing.fenced = true;
            standing.controlled_shutdown_offset = None;
        }
    }

    /// True if this broker id and epoch had contact within the session timeout.
    pub fn has_valid_session(&self, now: Time, broker: NodeId, epoch: i64) -> bool {
        self.last_contact(broker, epoch).is_some_and(|contact| now < self.session_end(contact))
    }

    /// Another process wants the id of this registered broker, and has to wait for the end of its session.
    pub(crate) fn note_successor(&mut self, broker: NodeId, now: Time) {
        self.successors.insert(broker, now);
    }

    /// The brokers that have been silent since another process asked for their id. They have most likely crashed. The new process
    /// already fetches the metadata, but serves nobody.
    pub fn restarting(&self, cluster: &Cluster) -> Vec<NodeId> {
        let is_silent = |(id, since): &(&NodeId, &Time)| {
            let last = cluster.broker(**id).and_then(|it| self.last_contact(it.id, it.epoch));
            last.is_some_and(|it| it <= **since)
        };
        self.successors.iter().filter(is_silent).map(|(id, _)| *id).collect()
    }

    /// When the broker had its last contact.
    pub fn last_contact(&self, broker: NodeId, epoch: i64) -> Option<Time> {
        self.contacts.get(&(broker, epoch)).copied()
    }

    /// The time since the broker's last contact, at most one session. Without any contact, it is a whole session.
    pub fn time_since_contact(&self, now: Time, broker: NodeId, epoch: i64) -> Duration {
        let since = self.last_contact(broker, epoch).map(|contact| now.since(contact));
        since.map_or(self.session_timeout, |it| it.min(self.session_timeout))
    }

    /// Removes and returns the broker whose session ended first, if any has. One at a time, because each fencing is a
    /// separate batch.
    pub fn take_expired(&mut self, now: Time) -> Option<(NodeId, i64)> {
        let (contact, key) = self.earliest()?;
        if now < self.session_end(contact) {
            return None;
        }
        self.end_session(key.0, key.1);
        Some(key)
    }

    /// When the next session ends.
    pub fn next_expiry(&self) -> Option<Time> {
        self.earliest().map(|(contact, _)| self.session_end(contact))
    }

    fn earliest(&self) -> Option<(Time, (NodeId, i64))> {
        let mut running =
            self.by_age.iter().filter(|(_, (broker, _))| !self.paused.contains(broker));
        let oldest = *running.next()?;
        // A later session may end before those with a grace.
        let since = self.grace.map(|it| it.since).filter(|it| oldest.0 <= *it);
        let later = since.and_then(|since| running.find(|it| it.0 > since)).copied();
        [oldest].into_iter().chain(later).min_by_key(|it| self.session_end(it.0))
    }

    /// The offset of the broker's RegisterBroker record.
    pub fn registered_at(&self, broker: NodeId) -> Option<Offset> {
        self.states.get(&broker).map(|it| it.registered_at)
    }

    /// The offset that the broker has reported as replayed.
    pub fn metadata_offset(&self, broker: NodeId) -> Option<Offset> {
        self.states.get(&broker).and_then(|it| it.metadata_offset)
    }

    /// True from the start of a controlled shutdown until the broker may stop.
    pub fn is_shutting_down(&self, broker: NodeId) -> bool {
        self.controlled_shutdown_offset(broker).is_some()
    }

    /// See [`Heartbeats::begin_controlled_shutdown`].
    pub fn controlled_shutdown_offset(&self, broker: NodeId) -> Option<Offset> {
        self.states.get(&broker).and_then(|it| it.controlled_shutdown_offset)
    }

    /// Records that the records that moved the broker's leaderships end at `offset`. Only the first call per shutdown
    /// counts.
    pub fn begin_controlled_shutdown(&mut self, broker: NodeId, offset: Offset) {
        if let Some(standing) = self.states.get_mut(&broker)
            && !standing.fenced
        {
            standing.controlled_shutdown_offset.get_or_insert(offset);
        }
    }

    /// More records have moved the broker's leaderships, and end at `offset`.
    pub(crate) fn extend_controlled_shutdown(&mut self, broker: NodeId, offset: Offset) {
        let standing = self.states.get_mut(&broker);
        if let Some(end) = standing.and_then(|it| it.controlled_shutdown_offset.as_mut()) {
            *end = offset;
        }
    }

    /// Whether every active broker (neither fenced nor shutting down) has replayed this offset.
    pub fn have_active_replayed(&self, offset: Offset) -> bool {
        let states = self.states.values();
        let mut active = states.filter(|it| !it.fenced && it.controlled_shutdown_offset.is_none());
        active.all(|it| it.metadata_offset >= Some(offset))
    }

    /// Whether this broker counts as fenced. One without any heartbeat does.
    pub fn is_fenced(&self, broker: NodeId) -> bool {
        self.states.get(&broker).is_none_or(|it| it.fenced)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Time {
        Time::from_millis(seconds * 1000)
    }

    fn three() -> Heartbeats {
        let mut beats = Heartbeats::new(10 * SECOND);
        beats.register(NodeId(1), true, 5);
        beats.register(NodeId(2), false, 6);
        beats.register(NodeId(3), false, 7);
        beats
    }

    #[test]
    fn registration_alone_starts_no_session() {
        let mut beats = three();
        assert!(!beats.has_valid_session(at(0), NodeId(1), 5));
        beats.contact(NodeId(1), 5, at(0));
        assert!(beats.has_valid_session(at(9), NodeId(1), 5));
        assert!(!beats.has_valid_session(at(9), NodeId(1), 6), "another epoch is another broker");
        assert!(!beats.has_valid_session(at(10), NodeId(1), 5));
    }

    #[test]
    fn time_since_contact_is_at_most_a_session() {
        let mut beats = three();
        assert_eq!(beats.time_since_contact(at(3), NodeId(2), 6), 10 * SECOND, "no heartbeat yet");
        beats.contact(NodeId(2), 6, at(1));
        assert_eq!(beats.time_since_contact(at(3), NodeId(2), 6), 2 * SECOND);
        assert_eq!(beats.time_since_contact(at(30), NodeId(2), 6), 10 * SECOND);
    }

    #[test]
    fn grace_ends_with_the_first_contact() {
        let mut beats = three();
        beats.contact(NodeId(2), 6, at(1));
        beats.contact(NodeId(3), 7, at(1));
        beats.count_from(at(1), at(30));
        beats.contact(NodeId(3), 7, at(2));
        assert_eq!(beats.next_expiry(), Some(at(12)));
        assert_eq!(beats.take_expired(at(12)), Some((NodeId(3), 7)));
        assert_eq!(beats.next_expiry(), Some(at(40)));
    }

    #[test]
    fn sessions_expire_in_order_of_contact() {
        let mut beats = three();
        beats.contact(NodeId(3), 7, at(0));
        beats.contact(NodeId(2), 6, at(1));
        assert_eq!(beats.next_expiry(), Some(at(10)));
        assert_eq!(beats.take_expired(at(9)), None);
        assert_eq!(beats.take_expired(at(20)), Some((NodeId(3), 7)));
        assert_eq!(beats.take_expired(at(20)), Some((NodeId(2), 6)));
        assert_eq!(beats.take_expired(at(20)), None);
        assert_eq!(beats.next_expiry(), None);
    }

    #[test]
    fn earlier_heartbeat_never_shortens_session() {
        let mut beats = three();
        beats.contact(NodeId(2), 6, at(5));
        beats.contact(NodeId(2), 6, at(3));
        assert_eq!(beats.last_contact(NodeId(2), 6), Some(at(5)));
    }

    #[test]
    fn replayed_offset_ignores_inactive_brokers() {
        let mut beats = three();
        assert!(!beats.have_active_replayed(0));
        beats.touch(NodeId(2), false, 20);
        beats.touch(NodeId(3), false, 15);
        assert!(beats.have_active_replayed(15) && !beats.have_active_replayed(16));
        beats.begin_controlled_shutdown(NodeId(3), 30);
        beats.begin_controlled_shutdown(NodeId(3), 40);
        assert_eq!(beats.controlled_shutdown_offset(NodeId(3)), Some(30), "the first one counts");
        assert!(beats.have_active_replayed(20) && !beats.have_active_replayed(21));
        beats.touch(NodeId(3), true, 50);
        assert_eq!(beats.controlled_shutdown_offset(NodeId(3)), None);
        beats.fence(NodeId(2));
        assert!(beats.have_active_replayed(Offset::MAX));
        beats.begin_controlled_shutdown(NodeId(1), 9);
        assert!(!beats.is_shutting_down(NodeId(1)), "a fenced broker leads nothing");
    }
}
