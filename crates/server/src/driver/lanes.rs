//! The order in which the core thread handles its inputs.
//!
//! First come events of the process itself, then the requests of each [`Lane`]. Within a lane, clients take turns, so a client with
//! many requests delays only itself.
//!
//! A later lane is slow under load, but not shut out: see [`Share`]. It shares by time, because a voter's fetch takes turns with
//! those of all brokers. It must not wait for a slow request after each of them.

#[cfg(test)]
mod search;

use super::queue::{Input, Queued};
use quorate_base::Time;
use quorate_controller::{Client, Handler, Operation, cluster_operation, handler};
use quorate_node::{Event, RequestId};
use quorate_protocol::ControllerRequest;
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

/// Maximum number of other inputs in a row while client requests wait, unless the last of those was slow.
const OTHERS_AT_MOST: usize = 16;
/// A request is charged with at most this time. If it took longer, the whole process was probably paused.
pub(super) const REQUEST_TIME_MAX: Duration = Duration::from_secs(1);
/// Larger requests go to the clients' lane, whoever sends them. Quorum requests are small.
const QUORUM_REQUEST_BYTES_MAX: usize = 64 * 1024;

/// The queue for a request, from the most urgent to the least.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lane {
    /// Elections and replication among the voters, whose requests must not wait for a place behind thousands of others.
    Voters,
    /// All other requests for raft, such as the fetches of brokers. They are fast.
    Raft,
    /// A broker gives up a heartbeat that waits for long, and may then be fenced.
    Heartbeats,
    /// What else brokers and controllers send on their own. One report may change thousands of partitions.
    Reports,
    /// Everything else.
    Clients,
}

impl Lane {
    pub(super) const ALL: [Lane; 5] =
        [Lane::Voters, Lane::Raft, Lane::Heartbeats, Lane::Reports, Lane::Clients];

    /// The lane for a request of this size, if a broker has sent it.
    pub fn of(request: &ControllerRequest, body_bytes: usize) -> Lane {
        match (handler(request), request) {
            _ if body_bytes > QUORUM_REQUEST_BYTES_MAX => Lane::Clients,
            // This includes DescribeQuorum, which a follower sends in place of a fetch.
            (Handler::Raft, _) => Lane::Raft,
            (_, ControllerRequest::BrokerHeartbeat(_)) => Lane::Heartbeats,
            _ if cluster_operation(request) == Some(Operation::ClusterAction) => Lane::Reports,
            _ => Lane::Clients,
        }
    }
}

/// Client requests, in turns.
#[derive(Default)]
struct Turns {
    by_client: HashMap<Client, VecDeque<Queued>>,
    /// Each client with waiting requests once, the next one first.
    next: VecDeque<Client>,
}

impl Turns {
    fn put(&mut self, client: Client, queued: Queued) {
        let own = self.by_client.entry(client.clone()).or_default();
        if own.is_empty() {
            self.next.push_back(client);
        }
        own.push_back(queued);
    }

    fn take(&mut self) -> Option<Queued> {
        let client = self.next.pop_front()?;
        let own = self.by_client.get_mut(&client)?;
        let queued = own.pop_front();
        if own.is_empty() {
            self.by_client.remove(&client);
        } else {
            self.next.push_back(client);
        }
        queued
    }

    /// Removes a request. Returns false if it is not here.
    fn cancel(&mut self, token: RequestId) -> bool {
        let is_it = |it: &Queued| matches!(&it.input, Input::Request(it) if it.token == token);
        let mut all = self.by_client.iter_mut();
        let found = all.find_map(|(client, own)| {
            own.remove(own.iter().position(is_it)?)?;
            Some((client.clone(), own.is_empty()))
        });
        if let Some((client, true)) = &found {
            self.by_client.remove(client);
            self.next.retain(|it| it != client);
        }
        found.is_some()
    }
}

/// The state of a lane. It goes before earlier lanes once those have had some inputs, and as much time as its own last request
/// took. The time of later lanes does not count: otherwise two slow lanes could take turns and leave none for raft.
#[derive(Default)]
struct Share {
    waiting: Turns,
    /// Inputs of earlier lanes for which its next request has waited.
    others: usize,
    /// The time that the earlier lanes still get.
    owed: Duration,
}

/// All waiting inputs, in their lanes.
#[derive(Default)]
pub(super) struct Lanes {
    own: VecDeque<Queued>,
    shares: [Share; Lane::ALL.len()],
    /// The lane of the input that is being handled, and when it was taken. The process's own events count for the first lane.
    current: Option<(Lane, Instant)>,
}

impl Lanes {
    pub(super) fn put(&mut self, queued: Queued) {
        match &queued.input {
            Input::Request(request) => {
                let client = match request.lane {
                    Lane::Clients => Client::of(&request.context),
                    // Controllers and brokers may share a principal, but not an address.
                    _ => Client::Address(request.context.client_address),
                };
                self.shares[request.lane as usize].waiting.put(client, queued);
            }
            Input::Event(event) => {
                // The cancellation must not overtake its request. Otherwise the core would decide the request for a
                // client that has left.
                let is_done = match **event {
                    Event::Cancelled { token } | Event::Withdrawn { token } => {
                        self.shares.iter_mut().any(|it| it.waiting.cancel(token))
                    }
                    _ => false,
                };
                if !is_done {
                    self.own.push_back(queued);
                }
            }
            Input::Failed(_) => self.own.push_front(queued),
        }
    }

    /// The next input that is in no lane after `last`. The previous one has been handled by `now`.
    pub(super) fn take(&mut self, now: Instant, last: Lane) -> Option<Queued> {
        if let Some((lane, since)) = self.current.take() {
            self.count(lane, now.saturating_duration_since(since).min(REQUEST_TIME_MAX));
        }
        let open = &Lane::ALL[..=last as usize];
        let mut waiting =
            open.iter().copied().filter(|it| !self.shares[*it as usize].waiting.next.is_empty());
        let due = waiting.clone().rfind(|it| self.is_due(*it));
        let (lane, queued) = match due.or_else(|| waiting.next()) {
            Some(lane) if self.own.is_empty() || due == Some(Lane::Clients) => {
                (lane, self.shares[lane as usize].waiting.take()?)
            }
            _ => (Lane::Voters, self.own.pop_front()?),
        };
        self.current = Some((lane, now));
        Some(queued)
    }

    /// An input of this lane has been handled.
    fn count(&mut self, lane: Lane, took: Duration) {
        for later in &mut self.shares[lane as usize + 1..] {
            later.owed = later.owed.saturating_sub(took);
            later.others += usize::from(!later.waiting.next.is_empty());
        }
        let share = &mut self.shares[lane as usize];
        (share.others, share.owed) = (0, took);
    }

    /// Whether the earlier lanes have had their time and their inputs.
    fn is_due(&self, lane: Lane) -> bool {
        let share = &self.shares[lane as usize];
        let others = if lane == Lane::Clients { OTHERS_AT_MOST } else { 1 };
        share.others >= others && share.owed.is_zero()
    }

    /// The arrival time of the oldest request in [`Lane::Heartbeats`].
    pub(super) fn oldest_heartbeat(&self) -> Option<Time> {
        let arrived = |queued: &Queued| match &queued.input {
            Input::Request(it) => Some(it.context.received_at),
            _ => None,
        };
        let heartbeats = self.shares[Lane::Heartbeats as usize].waiting.by_client.values();
        heartbeats.flatten().filter_map(arrived).min()
    }
}

#[cfg(test)]
mod tests {
    use super::Lane;
    use crate::driver::queue::{CoreInbox, CoreQueue, Input, OF_ONE_CLIENT_MAX, core_queue};
    use quorate_base::Time;
    use quorate_controller::{Principal, RequestContext};
    use quorate_node::Event;
    use quorate_protocol::messages::{
        AllocateProducerIdsRequest, BrokerHeartbeatRequest, DescribeConfigsRequest, VoteRequest,
    };
    use quorate_protocol::{ApiKey, ControllerRequest};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    /// Each client sends `times` requests, each on its own connection. Returns when no more can be queued.
    async fn all_ask(queue: &CoreQueue, who: &str, request: ControllerRequest, times: usize) {
        let asked = Arc::new(AtomicUsize::new(0));
        for _ in 0..times {
            let (queue, request, asked) = (queue.clone(), request.clone(), asked.clone());
            let principal = Principal::user(who);
            let context = RequestContext { principal, ..RequestContext::internal(1) };
            tokio::spawn(async move {
                asked.fetch_add(1, Relaxed);
                let lane = Lane::of(&request, 100);
                let answer = queue.request(context, request, lane, Vec::new()).await;
                let _ = answer.expect("the core is there").1.await;
            });
        }
        while asked.load(Relaxed) < times {
            tokio::task::yield_now().await;
        }
    }

    fn look() -> ControllerRequest {
        DescribeConfigsRequest::default().into()
    }

    fn vote() -> ControllerRequest {
        VoteRequest::default().into()
    }

    /// The next client, and its request.
    fn next(inbox: &CoreInbox) -> Option<(String, ApiKey)> {
        match inbox.take()?.input {
            Input::Request(it) => Some((it.context.principal.to_string(), it.request.api_key())),
            _ => panic!("not a request"),
        }
    }

    #[tokio::test]
    async fn a_client_with_many_requests_holds_up_neither_the_quorum_nor_others() {
        let (queue, inbox) = core_queue();
        all_ask(&queue, "alice", look(), 2000).await;
        assert_eq!(queue.waiting().count(), OF_ONE_CLIENT_MAX, "the others wait outside");
        all_ask(&queue, "bob", look(), 1).await;
        all_ask(&queue, "controller", vote(), 1).await;
        assert_eq!(next(&inbox), Some(("User:controller".to_owned(), ApiKey::Vote)));
        let two = [next(&inbox), next(&inbox)].map(|it| it.expect("both wait").0);
        assert!(two.contains(&"User:bob".to_owned()), "{two:?}");
    }

    #[test]
    fn forged_envelope_waits_in_the_queue_of_its_sender() {
        for (is_believed, expected) in
            [(true, "User:admin (through brokers)"), (false, "User:sender")]
        {
            let (principal, address) = (Principal::user("sender"), [10, 0, 0, 1].into());
            let sender = quorate_controller::EnvelopeSender {
                principal,
                address,
                node_id: None,
                is_believed,
            };
            let context = RequestContext {
                principal: Principal::user("admin"),
                envelope_sender: Some(sender),
                ..RequestContext::internal(1)
            };
            assert_eq!(super::Client::of(&context).to_string(), expected);
        }
    }

    #[tokio::test]
    async fn one_address_does_not_fill_the_lane_of_reports() {
        let (queue, inbox) = core_queue();
        let report = || ControllerRequest::from(AllocateProducerIdsRequest::default());
        all_ask(&queue, "flood", report(), 3000).await;
        let (principal, client_address) = (Principal::user("other"), [10, 0, 0, 1].into());
        let context = RequestContext { principal, client_address, ..RequestContext::internal(1) };
        let entering = queue.request(context, report(), Lane::Reports, Vec::new());
        let entered = tokio::time::timeout(std::time::Duration::ZERO, entering).await;
        assert!(entered.is_ok(), "it waits behind the flood");
        let two = [(); 2].map(|()| next(&inbox).expect("some wait").0);
        assert_eq!(two, ["User:flood", "User:other"]);
    }

    #[tokio::test]
    async fn clients_are_served_however_much_the_quorum_asks() {
        let (queue, inbox) = core_queue();
        all_ask(&queue, "controller", vote(), 1000).await;
        all_ask(&queue, "alice", look(), 1).await;
        let before = (0..).take_while(|_| next(&inbox).expect("one waits").1 == ApiKey::Vote);
        assert_eq!(before.count(), super::OTHERS_AT_MOST);
    }

    #[tokio::test]
    async fn quorum_gets_as_much_time_as_a_slow_client() {
        let (queue, inbox) = core_queue();
        let begin = std::time::Instant::now();
        let is_vote = |ms| match inbox
            .take_at(begin + std::time::Duration::from_millis(ms))
            .expect("one waits")
            .input
        {
            Input::Request(it) => it.request.api_key() == ApiKey::Vote,
            _ => panic!("not a request"),
        };
        all_ask(&queue, "alice", look(), 2).await;
        assert!(!is_vote(0));
        all_ask(&queue, "broker", vote(), 1000).await;
        // The client's request has taken 40 ms, and each of these takes one.
        assert_eq!((40..).take_while(|ms| is_vote(*ms)).count(), 40);
    }

    #[tokio::test]
    async fn voter_does_not_wait_for_a_report_of_each_broker() {
        let (queue, inbox) = core_queue();
        let report = || quorate_protocol::messages::AlterPartitionRequest::default().into();
        let mut answers = Vec::new();
        for (host, request) in (0..200).map(|host| (host, report())).chain([(200, vote())]) {
            let context = RequestContext {
                client_address: [10, 0, 0, host].into(),
                ..RequestContext::internal(1)
            };
            let lane = Lane::of(&request, 100);
            answers.push(queue.request(context, request, lane, Vec::new()).await);
        }
        assert_eq!(next(&inbox).expect("all wait").1, ApiKey::Vote);
        all_ask(&queue, "controller", vote(), 100).await;
        assert_eq!(
            next(&inbox).expect("all wait").1,
            ApiKey::AlterPartition,
            "brokers are not shut out"
        );
    }

    #[tokio::test]
    async fn client_waits_while_its_lane_is_closed() {
        let (queue, inbox) = core_queue();
        all_ask(&queue, "alice", look(), 1).await;
        all_ask(&queue, "controller", vote(), 100).await;
        assert_eq!(std::iter::from_fn(|| inbox.take_up_to(Lane::Reports)).count(), 100);
        assert_eq!(next(&inbox).expect("it waits").1, ApiKey::DescribeConfigs);
    }

    #[test]
    fn no_request_for_raft_waits_with_clients() {
        let all = quorate_testkit::requests::of_the_cluster()
            .into_iter()
            .filter_map(|it| ControllerRequest::try_from(it).ok());
        let of_raft = Vec::from_iter(all.filter(|it| super::handler(it) == super::Handler::Raft));
        assert!(of_raft.iter().any(|it| it.api_key() == ApiKey::DescribeQuorum));
        for request in of_raft {
            assert_eq!(Lane::of(&request, 100), Lane::Raft, "{}", request.api_key());
        }
    }

    #[tokio::test]
    async fn oldest_waiting_heartbeat_is_found() {
        let (queue, inbox) = core_queue();
        let heartbeat = || BrokerHeartbeatRequest::default().into();
        let mut answers = Vec::new();
        for (millis, request) in [(1, vote()), (2, heartbeat()), (3, heartbeat())] {
            let context = RequestContext {
                received_at: Time::from_millis(millis),
                ..RequestContext::internal(1)
            };
            let lane = Lane::of(&request, 100);
            answers.push(queue.request(context, request, lane, Vec::new()).await);
        }
        for expected in [Some(2), Some(2), Some(3), None] {
            assert_eq!(inbox.oldest_heartbeat(), expected.map(Time::from_millis));
            inbox.take();
        }
    }

    #[tokio::test]
    async fn a_request_that_was_given_up_is_never_decided() {
        let (queue, inbox) = core_queue();
        let asked =
            queue.request(RequestContext::internal(1), look(), Lane::Clients, Vec::new()).await;
        let (token, _answer) = asked.expect("the core is there");
        queue.tell(Event::Cancelled { token });
        assert!(inbox.take().is_none());
        assert_eq!(queue.waiting().count(), 0);
    }
}
