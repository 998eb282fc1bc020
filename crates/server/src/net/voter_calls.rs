//! Calls another voter as an election would, because a command wants to know whether that works.

use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Options, host_port, identity_request};
use quorate_config::ServerConfig;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::VoteRequest;
use quorate_raft::{QuorumView, ReplicaStatus};
use quorate_security::outgoing::ClientSecurity;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// Less than a command waits for a response.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Each call has a thread, which may hang in a name lookup.
const CALLS_MAX: usize = 4;
/// The pause after a call. A flood of questions must not use up the ports that an election needs.
const PAUSE: Duration = Duration::from_millis(100);

/// How this controller calls the others. Clones share the limit for calls.
#[derive(Clone)]
pub struct VoterCalls {
    listener: String,
    cluster_id: String,
    /// The addresses in `controller.quorum.voters`.
    configured: BTreeMap<NodeId, String>,
    options: Options,
    turns: Arc<Semaphore>,
}

impl VoterCalls {
    /// `security` is that of the quorum's own connections.
    pub fn new(
        config: &ServerConfig,
        cluster_id: &str,
        security: Arc<ClientSecurity>,
    ) -> VoterCalls {
        VoterCalls {
            listener: config.controller_listener_names.first().cloned().unwrap_or_default(),
            cluster_id: cluster_id.to_owned(),
            configured: config
                .static_voters
                .iter()
                .map(|it| (it.id, host_port(&it.host, it.port)))
                .collect(),
            options: Options {
                client_id: format!("quorate-{}", config.node_id),
                connect_timeout: TIMEOUT,
                request_timeout: TIMEOUT,
                security,
                ..Options::default()
            },
            turns: Arc::new(Semaphore::new(CALLS_MAX)),
        }
    }

    /// How this controller connects and logs in.
    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    /// Where this controller calls the voters. For itself, the view has what it advertises, and a static quorum does not need that
    /// to be right.
    pub(crate) fn addresses(&self, quorum: &QuorumView) -> BTreeMap<NodeId, String> {
        if quorum.kraft_version == 0 {
            return self.configured.clone();
        }
        quorum.voters.iter().filter_map(|it| Some((it.key.id, self.address(it)?))).collect()
    }

    fn address(&self, voter: &ReplicaStatus) -> Option<String> {
        let at = voter.listeners.iter().find(|it| it.name.eq_ignore_ascii_case(&self.listener))?;
        Some(host_port(&at.host, at.port))
    }

    /// Calls a voter on this thread. Returns why that fails, if it does.
    pub(crate) fn failure_at(&self, address: &str, id: NodeId) -> Option<String> {
        refusal(address, self.options.clone(), &self.cluster_id, id)
            .unwrap_or_else(|error| Some(error.to_string()))
    }

    /// Why the call to this voter fails, if it does. An error means that no call was made.
    pub(super) async fn failure(
        &self,
        voters: &[ReplicaStatus],
        id: NodeId,
    ) -> Result<Option<String>, String> {
        let voter = voters.iter().find(|it| it.key.id == id).ok_or("it knows no such voter")?;
        let Some(address) = self.address(voter) else {
            return Ok(Some(format!("that voter has no listener {}", self.listener)));
        };
        let (to, calls) = (address.clone(), self.clone());
        let on_own_thread = async {
            let turn = self.turns.clone().acquire_owned().await;
            let (done, result) = oneshot::channel();
            let call = move || {
                let _ = done.send(calls.failure_at(&to, id));
                std::thread::sleep(PAUSE);
                drop(turn);
            };
            let thread = std::thread::Builder::new().name("quorate-call".to_owned()).spawn(call);
            thread.map_err(|error| error.to_string())?;
            result.await.map_err(|error| error.to_string())
        };
        let Ok(called) = tokio::time::timeout(TIMEOUT, on_own_thread).await else {
            // Lookups that hang may have taken all turns, so this does not count as unknown.
            return Ok(Some(format!("{address} does not respond, or too many such calls wait")));
        };
        called
    }
}

/// Without a partition, this changes nothing. Kafka and Quorate check the permission before they call it invalid.
pub(super) fn empty_vote(cluster_id: &str) -> VoteRequest {
    VoteRequest { cluster_id: Some(cluster_id.into()), ..Default::default() }
}

/// Why the node at this address would not consider a request for the vote of `id`.
fn refusal(
    address: &str,
    options: Options,
    cluster_id: &str,
    id: NodeId,
) -> Result<Option<String>, ClientError> {
    let mut connection = Connection::connect(address, options)?;
    if connection.call(identity_request(cluster_id, id))?.error_code != 0 {
        return Ok(Some(format!("another node responds at {address}")));
    }
    let code = connection.call(empty_vote(cluster_id))?.error_code;
    Ok(if code == ErrorCode::InvalidRequest.code() {
        None
    } else if code == ErrorCode::ClusterAuthorizationFailed.code() {
        Some(format!(
            "{address} denies its requests for votes. Its user needs ClusterAction there, by super.users or an ACL, and must be \
             in quorate.controller.principals if that is set"
        ))
    } else {
        Some(format!("{address} refuses its requests for votes with the error code {code}"))
    })
}
