//! The events and actions of a [`crate::Process`].

use crate::cluster::{ConfigKey, ObservedCluster};
use crate::record::{KafkaRequest, PartitionMove, Record};
use crate::request::{ClientRequest, Parameters};
use crate::restrictions::Restrictions;
use crate::task::{ClientResponse, Refused, Report};
use quorate_base::{NodeId, Offset};
use std::collections::BTreeSet;

/// Names a client's request. The driver counts them; a number is never used twice in the life of a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestNumber(pub u64);

/// The part that waits for the result of an action. The driver returns it unchanged in the event. Each waits for one result
/// at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Waiter {
    /// The part that moves data, or watches the process that does.
    Executor,
    /// A client's request.
    Client(RequestNumber),
}

/// What can happen to a process.
#[derive(Clone, PartialEq, Hash, Debug)]
pub enum Event {
    /// A client sent a request. One [`Action::Respond`] follows, unless the client disconnects.
    Request(RequestNumber, ClientRequest),
    /// The client closed its connection before it got a response.
    Disconnected(RequestNumber),
    /// The result of [`Action::ReadTopic`].
    TopicRead {
        /// As in the action.
        waiter: Waiter,
        /// The records, or why the topic cannot be read.
        result: Result<TopicContent, Failure>,
        /// Whether the client is still connected. The driver checks this after the read has ended, not before: the process may
        /// have been frozen for a long time. Always true for [`Waiter::Executor`].
        is_connected: bool,
    },
    /// The result of [`Action::Write`] and [`Action::WriteAsOwner`].
    Written(Waiter, WriteResult),
    /// The result of [`Action::TakeOver`].
    TakenOver(Result<(), Failure>),
    /// The result of [`Action::Observe`].
    Observed(Result<ObservedCluster, Failure>),
    /// The result of [`Action::Plan`].
    Planned(RequestNumber, Result<NewPlan, Refused>),
    /// The result of [`Action::Inspect`].
    Inspected(RequestNumber, Result<ObservedCluster, Failure>),
    /// The result of [`Action::Send`], one for each request, in their order.
    Sent(Vec<KafkaResponse>),
    /// The time that [`crate::Process::next_timeout`] names has come. Harmless at any other time.
    Timeout,
    /// The process is to end. It gives its role to another process, if it can, and then returns [`Action::Exit`].
    Stop,
}

/// Records of the internal topic.
#[derive(Clone, PartialEq, Hash, Debug, Default)]
pub struct TopicContent {
    /// Records with their offsets, in order. At the first read all of them, later only new ones; records that were
    /// delivered before do no harm.
    pub records: Vec<(Offset, Record)>,
    /// The end offset up to which the topic was read.
    pub end: Offset,
}

/// Why an action failed.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Failure {
    /// What failed, why, and what to do next. It goes to clients and the log.
    pub why: String,
}

/// The result of a write.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum WriteResult {
    /// All of them are in the topic, replicated as its min ISR demands.
    Written,
    /// None of them is in the topic, and none will be.
    Failed(Failure),
    /// Some or all of them may be in the topic now or later.
    Unknown(Failure),
}

/// A plan that the driver made.
#[derive(Clone, PartialEq, Debug)]
pub struct NewPlan {
    /// The changes, in the order in which they are to begin.
    pub moves: Vec<PartitionMove>,
    /// What the client gets to see.
    pub report: Report,
    /// The cluster for which the plan was made.
    pub cluster: ObservedCluster,
}

impl std::hash::Hash for NewPlan {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.moves.hash(state);
        self.cluster.hash(state);
    }
}

/// Kafka's response to one request.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum KafkaResponse {
    /// Kafka accepted it.
    Accepted,
    /// Kafka refused it. It has no effect, now or later.
    Refused(Failure),
    /// Its broker did not accept a connection in time, or Kafka is not ready for it yet. It has no effect.
    NotSent(Failure),
    /// There was no response in time. The driver has closed the connection. The request may have an effect now or later.
    Missing(Failure),
}

/// What a process wants done. The driver executes actions in their order.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Read the internal topic from where the last read ended up to its end (`read_committed`). The end is the high watermark,
    /// requested after this action. If transactions before it are still open, the driver waits until they are decided: the result
    /// must contain every record that was reported as written before this action. Returns [`Event::TopicRead`], also if the topic
    /// does not exist yet: then without records.
    ReadTopic(Waiter),
    /// Append records in this order, without a transaction, with `acks=all`. Creates the topic if necessary. Returns
    /// [`Event::Written`].
    Write(RequestNumber, Vec<Record>),
    /// Append records in one transaction of the producer that [`Action::TakeOver`] initialised. Returns [`Event::Written`] with
    /// [`Waiter::Executor`] within half the send limit. If the commit is not confirmed by then, the result is unknown. If another
    /// process has initialised the transactional id since, the write failed. Each [`crate::Operation`] gets the producer's epoch.
    WriteAsOwner(Vec<Record>),
    /// Initialise the transactional id, so that no other process can write as the owner. Creates the topic if necessary. Returns
    /// [`Event::TakenOver`]. If Kafka cannot create `__transaction_state`, the failure names the setting
    /// `transaction.state.log.replication.factor` and the number of brokers.
    TakeOver,
    /// Request the state of the cluster for the executor, with these configuration entries, and the log directories of these
    /// brokers. All requests must be sent after this action. Returns [`Event::Observed`].
    Observe(BTreeSet<ConfigKey>, BTreeSet<NodeId>),
    /// The same, but only for the partitions that are being reassigned, and for these configuration entries. It must end within the
    /// send limit, and the metadata of a large cluster takes longer. Returns [`Event::Observed`].
    ObserveMoves(BTreeSet<ConfigKey>),
    /// Like [`Action::ObserveMoves`] without entries, but also with the leaders and in-sync replicas of those partitions.
    ObserveForStop,
    /// Make a plan for these parameters. Returns [`Event::Planned`]. If the client disconnects, the driver may give up without an
    /// event.
    Plan(RequestNumber, Parameters, Restrictions),
    /// Request the state of the cluster for a client, with sizes, and without configuration entries. It shows whether a stored plan or result
    /// is still valid. Returns [`Event::Inspected`].
    Inspect(RequestNumber),
    /// Start the kernel timer that kills this process after the send limit. It must run before the next action begins. At
    /// most one timer runs.
    StartTimer,
    /// Stop that timer. After [`Action::Send`], the driver does this as soon as each request of it is written to its connection
    /// completely or will never be written. It does not wait for responses.
    StopTimer,
    /// Send these requests to Kafka. They are independent of each other, and each broker has its own connection: a frozen
    /// broker delays only its own requests. A request that is not written to its connection within the send limit is given up.
    /// Returns [`Event::Sent`].
    Send(Vec<KafkaRequest>),
    /// Respond to a client.
    Respond(RequestNumber, Result<ClientResponse, Refused>),
    /// Write a line to the log.
    Log(Level, String),
    /// End this process. Nothing is left to do.
    Exit,
}

/// How much a line of the log matters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Level {
    /// Something normal happened.
    Info,
    /// An administrator should look at it.
    Warning,
}
