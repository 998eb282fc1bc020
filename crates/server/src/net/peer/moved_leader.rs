//! Raft trusts a leader's log until a call fails. But the next connection to the same name can reach another machine without any
//! failure, and that machine may lead another quorum. So that call fails once.

use super::Failed;
use quorate_node::{PeerAddress, RpcFailure};
use quorate_protocol::AnyRequest;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

/// The name and the machine of the last call that has read a leader's log or its voters.
#[derive(Default)]
pub(super) struct LastRead(Mutex<Option<(PeerAddress, SocketAddr)>>);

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
        let last =
            self.0.lock().unwrap_or_else(PoisonError::into_inner).replace((to.clone(), reached));
        match last.filter(|(name, former)| name == to && *former != reached) {
            Some((_, former)) => Err(Failed::new(
                RpcFailure::Disconnected,
                format!("its name has moved from {former} to {reached}"),
            )),
            None => Ok(()),
        }
    }
}
