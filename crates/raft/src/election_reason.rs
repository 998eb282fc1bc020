//! Why this voter starts an election. The log says it each time, because an election that nobody asked for is the first sign of
//! a slow disk, a slow network or a busy machine.

use crate::raft::{Cx, Raft};
use quorate_base::{Incident, NodeId};
use std::fmt;
use std::time::Duration;

/// What happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ElectionReason {
    LeaderResigned(NodeId),
    /// The connection to the leader was reset or refused.
    ConnectionLost(NodeId),
    /// The leader has held a fetch for this long.
    FetchOverdue(NodeId, Duration),
    /// No fetch has succeeded for this long.
    LeaderSilent(NodeId, Duration),
    /// This voter knows no leader.
    NoLeader,
    /// Its last election ended without a leader.
    Again,
    /// It has resigned itself, and no other node leads.
    NoSuccessor,
}

impl fmt::Display for ElectionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ElectionReason::LeaderResigned(leader) => write!(f, "leader {leader} has resigned"),
            ElectionReason::ConnectionLost(leader) => {
                write!(f, "leader {leader} closed the connection, or accepts none")
            }
            ElectionReason::FetchOverdue(leader, time) => write!(
                f,
                "leader {leader} has not responded to a fetch for {} ms: its machine may be overloaded or out of reach, \
                 or its process suspended",
                time.as_millis()
            ),
            ElectionReason::LeaderSilent(leader, time) => {
                write!(f, "leader {leader} has not been heard for {} ms", time.as_millis())
            }
            ElectionReason::NoLeader => f.write_str("no leader was found"),
            ElectionReason::Again => f.write_str("the last one elected nobody"),
            ElectionReason::NoSuccessor => {
                f.write_str("this controller resigned, and no other one leads")
            }
        }
    }
}

impl Raft {
    pub(crate) fn report_election(&self, cx: &mut Cx, reason: ElectionReason) {
        let message =
            format!("asks the other voters for an election after epoch {}: {reason}", self.epoch);
        self.report(cx, Incident::Election, message);
    }
}
