//! One name in `controller.quorum.bootstrap.servers` may have the addresses of all controllers. The C library sorts this machine's
//! own address to the front, so a node that looks for a leader would ask only itself.

use super::{Failed, Peer, Shared, dial};
use quorate_base::Epoch;
use quorate_client::{ClientError, other_machines};
use quorate_config::address::HostPort;
use quorate_node::{PeerAddress, RpcFailure};
use quorate_protocol::{AnyRequest, AnyResponse};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The time for the other addresses: less than that for a request, and more than a leader holds a fetch.
const PATIENCE: Duration = Duration::from_millis(1500);

type Answer = (Peer, AnyResponse);

impl Shared {
    /// If a bootstrap server knows no other leader, sends the fetch to the other addresses of its name too. Returns the response that
    /// knows most. Fails if none of them responds, and one may only be slow.
    pub(super) async fn best_of_name(
        self: &Arc<Self>,
        to: &PeerAddress,
        request: &AnyRequest,
        mut best: Answer,
    ) -> Result<Answer, Failed> {
        if to.node.is_some() || !matches!(request, AnyRequest::Fetch(_)) || self.knowledge(&best).0
        {
            return Ok(best);
        }
        let all = self.names.clone().within(PATIENCE).addresses(&to.host, to.port).await;
        let mut calls = JoinSet::new();
        for at in other_machines(&all.unwrap_or_default(), best.0.reached) {
            let name = HostPort { host: &to.host, port: to.port }.to_string();
            calls.spawn(tokio::time::timeout(
                PATIENCE,
                self.clone().ask_at(name, at, request.clone()),
            ));
        }
        let (mut has_second, mut doubt) = (false, None);
        while !self.knowledge(&best).0
            && let Some(Ok(ended)) = calls.join_next().await
        {
            match ended.unwrap_or_else(|late| Err(Failed::new(RpcFailure::Timeout, late))) {
                Ok(other) => {
                    has_second = true;
                    best = std::cmp::max_by_key(other, best, |it| self.knowledge(it));
                }
                Err(failed) if failed.failure == RpcFailure::Refused => {}
                Err(failed) => doubt = Some(failed),
            }
        }
        let Some(failed) = doubt.filter(|_| !has_second) else { return Ok(best) };
        // The next call begins at another address, and has more time there.
        self.order.note(
            &HostPort { host: &to.host, port: to.port }.to_string(),
            best.0.reached,
            false,
        );
        Err(failed)
    }

    async fn ask_at(
        self: Arc<Self>,
        name: String,
        at: SocketAddr,
        request: AnyRequest,
    ) -> Result<Answer, Failed> {
        let refused = |source| ClientError::Connect { address: name.clone(), source };
        let (stream, _) = dial(vec![at]).await.map_err(refused)?;
        let mut peer = self.log_in(stream, at, &name).await?;
        let response = peer.connection.send_and_watch(&request, PATIENCE, || {}).await?;
        Ok((peer, response))
    }

    /// Whether a response names a leader other than this node, and its epoch.
    fn knowledge(&self, (_, response): &Answer) -> (bool, Epoch) {
        let AnyResponse::Fetch(response) = response else { return (false, -1) };
        let own = self.own_ids.get().map(|(_, node)| node.0);
        let mut leaders =
            response.responses.iter().flat_map(|it| &it.partitions).map(|it| &it.current_leader);
        leaders.next().map_or((false, -1), |it| {
            (it.leader_id >= 0 && Some(it.leader_id) != own, it.leader_epoch)
        })
    }
}
