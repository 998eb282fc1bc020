//! A client that changes something through a broker finds it there at once.
//!
//! The broker learns of the change from the metadata log, and the client's next request to it may be faster than that. With Kafka's
//! controllers, a new topic is often unknown to the broker that created it. So the response to a forwarded change waits
//! until that broker has fetched the change and knows that it is committed.
//!
//! Another thread of the broker then applies the change, and no request tells when. So the response waits a moment longer. That also
//! paces the broker's changes: if they arrive faster than that thread creates logs, it falls behind further and further.
//!
//! A broker sends one forwarded request at a time. So the wait is short, and there is none for a broker that does not
//! fetch.

use crate::event::RequestId;
use crate::node::Node;
use quorate_base::{NodeId, Now, Offset, Time};
use quorate_controller::{Effect, RequestContext, effect};
use quorate_protocol::{AnyResponse, ControllerRequest};
use quorate_raft::Raft;
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait.
const PATIENCE: Duration = Duration::from_millis(200);
/// The time for a broker to apply a change that it has fetched.
const TO_APPLY: Duration = Duration::from_millis(2);
/// The same for a change that creates or deletes logs. One log takes a broker about 5 ms.
const TO_APPLY_TO_LOGS: Duration = Duration::from_millis(15);
/// Brokers fetch at least every 500 ms. One that is silent for longer than this is down or frozen.
const SILENCE: Duration = Duration::from_secs(1);
/// If more responses than this are waiting, others are sent at once.
const WAITING_MAX: usize = 1_000;

/// A request that is being decided.
#[derive(Debug)]
struct Undecided {
    broker: NodeId,
    log_end: Offset,
    to_apply: Duration,
}

/// A response that waits for a broker.
#[derive(Debug)]
struct Waiting {
    broker: NodeId,
    /// The broker has to know that everything below is committed.
    end: Offset,
    /// How long the broker needs once it knows that. `None` if `until` includes it.
    to_apply: Option<Duration>,
    until: Time,
    response: AnyResponse,
}

/// The changes that brokers have forwarded for their clients.
#[derive(Debug, Default)]
pub(crate) struct ForwardedChanges {
    undecided: BTreeMap<RequestId, Undecided>,
    waiting: BTreeMap<RequestId, Waiting>,
}

impl Node {
    /// Remembers which broker has forwarded a change.
    pub(crate) fn note_forwarded_change(
        &mut self,
        token: RequestId,
        context: &RequestContext,
        request: &ControllerRequest,
    ) {
        let sender = context.envelope_sender.as_ref().and_then(|sender| sender.node_id);
        if let Some(broker) = sender
            && effect(request) == Effect::Change
        {
            let log_end = self.raft.log_end().offset;
            let to_apply = match request {
                ControllerRequest::CreateTopics(_)
                | ControllerRequest::CreatePartitions(_)
                | ControllerRequest::DeleteTopics(_) => TO_APPLY_TO_LOGS,
                _ => TO_APPLY,
            };
            self.forwarded.undecided.insert(token, Undecided { broker, log_end, to_apply });
        }
    }

    /// The response if it is to be sent now.
    pub(crate) fn await_broker(
        &mut self,
        now: Now,
        token: RequestId,
        response: AnyResponse,
    ) -> Option<AnyResponse> {
        let Some(Undecided { broker, log_end, to_apply }) = self.forwarded.undecided.remove(&token)
        else {
            return Some(response);
        };
        let end = self.applied.end;
        let waits = end > log_end
            && self.forwarded.waiting.len() < WAITING_MAX
            && fetching(&self.raft, now, broker).is_some();
        if !waits {
            return Some(response);
        }
        let (to_apply, until) = (Some(to_apply), now.time + PATIENCE);
        self.forwarded.waiting.insert(token, Waiting { broker, end, to_apply, until, response });
        None
    }

    /// The responses that have waited long enough.
    pub(crate) fn responses_to_forwarded_changes(
        &mut self,
        now: Now,
    ) -> Vec<(RequestId, AnyResponse)> {
        let is_ready = |_: &RequestId, it: &mut Waiting| {
            let Some(knows_committed) = fetching(&self.raft, now, it.broker) else { return true };
            if let Some(to_apply) = it.to_apply.take_if(|_| knows_committed >= it.end) {
                it.until = it.until.min(now.time + to_apply);
            }
            it.until <= now.time
        };
        let ready = self.forwarded.waiting.extract_if(.., is_ready);
        ready.map(|(token, it)| (token, it.response)).collect()
    }

    /// The broker has disconnected.
    pub(crate) fn forget_forwarded_change(&mut self, token: RequestId) {
        self.forwarded.undecided.remove(&token);
        self.forwarded.waiting.remove(&token);
    }

    /// When the next response has waited long enough.
    pub(crate) fn forwarded_change_timeout(&self) -> Option<(Time, &'static str)> {
        let next = self.forwarded.waiting.values().map(|it| it.until).min();
        next.map(|until| (until, "a broker has to learn of a change"))
    }
}

/// The offset below which a broker knows that all records are committed; `None` if it does not fetch.
fn fetching(raft: &Raft, now: Now, broker: NodeId) -> Option<Offset> {
    let observer = raft.observer(broker).filter(|it| now.time <= it.last_fetch + SILENCE)?;
    Some(observer.knows_committed)
}
