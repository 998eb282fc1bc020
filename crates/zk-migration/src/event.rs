//! All inputs of the driver, and all its outputs.

use crate::{BrokerRequest, BrokerResponse, Part, Tree, WriteError};
use quorate_base::{Epoch, LogLevel, NodeId, Offset, RECOVERY_EPOCH_GAP};
use quorate_metadata::{Image, ZooKeeperCopy};
use quorate_zookeeper::Write;
use std::sync::Arc;

/// Connects a result with its action. The driver ignores results that it no longer waits for.
pub type CallId = u64;

/// What this controller knows about its quorum.
#[derive(Clone, Debug)]
pub struct QuorumState {
    /// The committed metadata.
    pub image: Image,
    /// One past the last record in the image.
    pub offset: Offset,
    /// The epoch in which this node is the active controller; `None` if it is not.
    pub active: Option<Epoch>,
    /// The first offset of each epoch that is still in the log, ascending.
    pub epoch_starts: Arc<[(Offset, Epoch)]>,
    /// The voters' ids.
    pub voters: Vec<NodeId>,
    /// Brokers in ZooKeeper mode that have sent a heartbeat to this active controller.
    pub heard_brokers: Vec<NodeId>,
    /// Grows when the controller refuses an [`Action::Copy`].
    pub refused_copies: u64,
}

impl QuorumState {
    /// The first offset of an epoch. The oldest epoch in the log may have begun before the log's start, so it has none.
    pub(crate) fn start_of(&self, epoch: Epoch) -> Option<Offset> {
        self.epoch_starts.iter().skip(1).find(|(_, it)| *it == epoch).map(|(start, _)| *start)
    }

    /// Whether there is a gap between this record and the start of the log. Nothing shows then whether the log had it, and each
    /// old copy gets there in time.
    pub(crate) fn has_forgotten(&self, offset: Offset) -> bool {
        self.epoch_starts.first().is_some_and(|(start, _)| offset < start - 1)
    }

    /// Whether the log has a record of this epoch at this offset, as far as it remembers. An old copy of the log can elect a
    /// leader in the same epoch, but that epoch then has another `start`.
    pub(crate) fn may_have_record(
        &self,
        offset: Offset,
        epoch: Epoch,
        start: Option<Offset>,
    ) -> bool {
        let found = self.epoch_starts.iter().rfind(|(start, _)| *start <= offset);
        // A log that was restored or recovered begins with a far higher epoch, and may lack any earlier record.
        let is_rebuilt =
            |(_, first): &(_, Epoch)| first.saturating_sub(epoch) >= RECOVERY_EPOCH_GAP;
        offset < self.offset
            && start.zip(self.start_of(epoch)).is_none_or(|(theirs, own)| theirs == own)
            && match found {
                Some((_, own)) => *own == epoch,
                None => !self.epoch_starts.first().is_some_and(is_rebuilt),
            }
    }
}

/// An input.
#[derive(Debug)]
pub enum Event {
    /// The quorum has changed. States in between may be left out.
    Quorum(Box<QuorumState>),
    /// The result of [`Action::Read`].
    Read { call: CallId, result: Result<Tree, String> },
    /// The result of [`Action::Write`].
    Written { call: CallId, result: Result<(), WriteError> },
    /// The result of [`Action::Send`].
    Responded { call: CallId, broker: NodeId, result: Result<BrokerResponse, String> },
    /// The time given by `next_timeout` has come.
    Timeout,
}

/// An instruction. Each call gets exactly one result.
#[derive(Debug)]
pub enum Action {
    /// Read these znodes, with [`crate::read_tree`]. The result must include all writes that ZooKeeper has completed before.
    Read { call: CallId, parts: Vec<Part> },
    /// Make these changes in one transaction of ZooKeeper.
    Write { call: CallId, writes: Vec<Write> },
    /// Append the metadata to the log, if this node is still active in that epoch.
    Copy { epoch: Epoch, copy: ZooKeeperCopy },
    /// Send a request to a broker in ZooKeeper mode, at `host:port`. Each broker has at most one at a time.
    Send { call: CallId, broker: NodeId, address: String, request: Box<BrokerRequest> },
    /// Close the connection to a broker. Its next request must not wait for the current one.
    Disconnect { broker: NodeId },
    /// Give the leadership of the quorum to this voter, if it has caught up.
    HandOver { to: NodeId },
    /// A line for the operator.
    Log { level: LogLevel, message: String },
}

/// Collects the actions of one step.
pub(crate) struct Out<'a> {
    pub(crate) actions: &'a mut Vec<Action>,
    pub(crate) last_call: &'a mut CallId,
}

impl Out<'_> {
    /// Adds an action that has a result.
    pub(crate) fn call(&mut self, action: impl FnOnce(CallId) -> Action) -> CallId {
        *self.last_call += 1;
        self.actions.push(action(*self.last_call));
        *self.last_call
    }

    pub(crate) fn log(&mut self, level: LogLevel, message: impl Into<String>) {
        self.actions.push(Action::Log { level, message: message.into() });
    }
}
