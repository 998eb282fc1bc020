//! Raft trusts a leader's log until a call fails. But the next connection to the same name can reach another machine without any
//! failure, and that machine may lead another quorum. So that call fails once.

use super::Failed;
use quorate_node::{PeerAddress, RpcFailure};
use quorate_protocol::AnyRequest;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

/// More names than a quorum has. Requests can name any number of addresses.
const NAMES_MAX: usize = 32;

/// For each name, the machine of the last call that has read a leader's log or its voters. The newest call is last.
#[derive(Default)]
pub(super) struct LastRead(Mutex<VecDeque<(PeerAddress, SocketAddr)>>);

impl LastRead {
    /// Notes where a request is about to go. Fails if the last one for that name went elsewhere.
    pub fn check(
        &self,
        to: &PeerAddress,
        request: &AnyRequest,
        reached: SocketAddr,
    ) -> Result<(), Failed> {
        use AnyRequest::{DescribeQuorum, Fetch, FetchSnapshot};
        if to.node.is_none() || !matches!(request, Fetch(_) | FetchSnapshot(_) | DescribeQuorum(_))
        {
            return Ok(());
        }
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let last = all.iter().position(|(name, _)| name == to).and_then(|at| all.remove(at));
        if all.len() >= NAMES_MAX {
            all.pop_front();
        }
        all.push_back((to.clone(), reached));
        match last.filter(|(_, former)| *former != reached) {
            Some((_, former)) => Err(Failed::new(
                RpcFailure::Disconnected,
                format!("its name has moved from {former} to {reached}"),
            )),
            None => Ok(()),
        }
    }
}
