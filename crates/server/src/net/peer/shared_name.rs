//! One name in `controller.quorum.bootstrap.servers` may have the addresses of all controllers. The C library sorts this machine's
//! own address to the front, so a node that looks for a leader would ask only itself.

use super::{Failed, Peer, Shared, dial};
use quorate_base::{Epoch, HostPort};
use quorate_client::{ClientError, identity_request, other_machines};
use quorate_node::{PeerAddress, RpcFailure};
use quorate_protocol::{AnyRequest, AnyResponse};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The time for the other addresses: less than that for a request, and more than a leader holds a fetch.
const PATIENCE: Duration = Duration::from_millis(1500);

type Answer = (Peer, AnyResponse);

/// How much a response says about another leader. The most important field is first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Knowledge {
    names_other_leader: bool,
    is_of_other_node: bool,
    epoch: Epoch,
}

impl Shared {
    /// If a bootstrap server knows no other leader, sends the fetch to the other addresses of its name too. Returns the response that
    /// knows most. Fails if only this node responds, and another one may only be slow.
    pub(super) async fn best_of_name(
        self: &Arc<Self>,
        to: &PeerAddress,
        request: &AnyRequest,
        first: Answer,
    ) -> Result<Answer, Failed> {
        if to.node.is_some()
            || !matches!(request, AnyRequest::Fetch(_))
            || self.read(&first.1).names_other_leader
        {
            return Ok(first);
        }
        let all = self.names.clone().within(PATIENCE).addresses(&to.host, to.port).await;
        let (name, mut calls) =
            (HostPort { host: &to.host, port: to.port }.to_string(), JoinSet::new());
        for at in other_machines(&all.unwrap_or_default(), first.0.reached) {
            calls.spawn(tokio::time::timeout(
                PATIENCE,
                self.clone().ask_at(name.clone(), at, request.clone()),
            ));
        }
        if calls.is_empty() {
            return Ok(first);
        }
        let ((mut known, mut best), mut doubt) = (self.rate(first).await?, None);
        while !known.names_other_leader
            && let Some(Ok(ended)) = calls.join_next().await
        {
            match ended.unwrap_or_else(|late| Err(Failed::new(RpcFailure::Timeout, late))) {
                Ok(other) if other.0 > known => (known, best) = other,
                Err(failed) if failed.failure != RpcFailure::Refused => doubt = Some(failed),
                _ => {}
            }
        }
        let Some(failed) = doubt.filter(|_| !known.is_of_other_node) else { return Ok(best) };
        // The next call begins at another address, and has more time there.
        self.order.note(&name, best.0.reached, false);
        Err(failed)
    }

    /// A controller with a hung disk still accepts logins. Until it has `responded`, new connections go to the next address.
    pub(super) fn note_bootstrap_server(&self, to: &PeerAddress, peer: &Peer, responded: bool) {
        if to.node.is_none() {
            self.order.note(
                &HostPort { host: &to.host, port: to.port }.to_string(),
                peer.reached,
                responded,
            );
        }
    }

    async fn ask_at(
        self: Arc<Self>,
        name: String,
        at: SocketAddr,
        request: AnyRequest,
    ) -> Result<(Knowledge, Answer), Failed> {
        let (stream, _) = dial(vec![at])
            .await
            .map_err(|source| ClientError::Connect { address: name.clone(), source })?;
        let mut peer = self.log_in(stream, at, &name).await?;
        let response = peer.connection.send_and_watch(&request, PATIENCE, || {}).await?;
        self.rate((peer, response)).await
    }

    /// Asks who has responded. Kafka before 4.4 does not say that, and may count as this node.
    async fn rate(&self, (mut peer, response): Answer) -> Result<(Knowledge, Answer), Failed> {
        let mut known = self.read(&response);
        if let Some((cluster_id, node)) = self.own_ids.get().filter(|_| !known.names_other_leader) {
            let request = identity_request(cluster_id, *node).into();
            let said = peer.connection.send_and_watch(&request, PATIENCE, || {}).await?;
            known.is_of_other_node = said.error_codes().iter().any(|code| *code != 0);
        }
        Ok((known, (peer, response)))
    }

    fn read(&self, response: &AnyResponse) -> Knowledge {
        let topics = if let AnyResponse::Fetch(it) = response { &it.responses[..] } else { &[] };
        let leader =
            topics.iter().flat_map(|it| &it.partitions).map(|it| &it.current_leader).next();
        let own = self.own_ids.get().map(|(_, node)| node.0);
        Knowledge {
            names_other_leader: leader
                .is_some_and(|it| it.leader_id >= 0 && Some(it.leader_id) != own),
            is_of_other_node: true,
            epoch: leader.map_or(-1, |it| it.leader_epoch),
        }
    }
}
