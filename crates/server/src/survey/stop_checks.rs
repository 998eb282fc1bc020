//! The checks of `quorate quorum safe-to-stop`, for the endpoint `/safe-to-stop`. They run on a thread of their own.

use super::observe::{confirm_stop, observe_at};
use super::questions::{TIMEOUT, check_stop};
use crate::net::voter_calls::VoterCalls;
use quorate_base::NodeId;
use quorate_client::{ClientError, Options, Quorum};
use quorate_ops::may_stop;
use quorate_ops::stop_node::voters_are_known;
use quorate_raft::QuorumView;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, oneshot};

/// Anyone who can reach the listener can cause a check, and each one logs in at all controllers. So a pause follows it.
const PAUSE: Duration = Duration::from_millis(500);
/// How long a request waits. Each of the three rounds of a check may meet a controller that does not respond.
const PATIENCE: Duration = Duration::from_secs(20);

/// A sentence to append to a yes, or why the answer is no.
type Verdict = Result<String, String>;

/// Asks the other controllers with this one's own login.
pub(crate) struct StopChecks {
    cluster_id: String,
    calls: VoterCalls,
    /// The last check of each voter, and when it began. The thread of a check holds the lock.
    last: Arc<Mutex<BTreeMap<NodeId, (Instant, Verdict)>>>,
}

impl StopChecks {
    pub(crate) fn new(cluster_id: &str, calls: VoterCalls) -> StopChecks {
        StopChecks { cluster_id: cluster_id.to_owned(), calls, last: Arc::default() }
    }

    /// Whether the voters know a reason not to stop the voter `id`. The check begins after this call, so it
    /// sees every earlier restart. Callers that wait together share one check.
    pub(crate) async fn verdict(&self, quorum: &QuorumView, id: NodeId) -> Verdict {
        let asked = Instant::now();
        let on_own_thread = async {
            let mut last = self.last.clone().lock_owned().await;
            if let Some((_, verdict)) = last.get(&id).filter(|(began, _)| *began > asked) {
                return verdict.clone();
            }
            let (voters, client) = (self.calls.addresses(quorum), self.calls.options().clone());
            let (cluster_id, (done, result)) = (self.cluster_id.clone(), oneshot::channel());
            let work = move || {
                let (began, verdict) = (Instant::now(), check(voters, &client, &cluster_id, id));
                last.insert(id, (began, verdict.clone()));
                let _ = done.send(verdict);
                std::thread::sleep(PAUSE);
            };
            let thread = std::thread::Builder::new().name("quorate-survey".to_owned()).spawn(work);
            thread.map_err(|error| format!("no thread can ask the other controllers: {error}"))?;
            result.await.map_err(|_| "the check failed; the log says why")?
        };
        let verdict = tokio::time::timeout(PATIENCE, on_own_thread).await;
        verdict.map_err(|_| "the other controllers did not respond in time; ask again")?
    }
}

/// Logs in at the voters only. A removed controller stays registered, and anybody may have its address now.
fn check(
    voters: BTreeMap<NodeId, String>,
    client: &Options,
    cluster_id: &str,
    id: NodeId,
) -> Verdict {
    let with_new_deadline =
        || Quorum::new(voters.values().cloned().collect(), client.clone(), TIMEOUT);
    let began = Instant::now();
    let observed = match with_new_deadline().describe() {
        Ok(mut described) => {
            observe_at(&with_new_deadline(), &mut described, voters.clone(), TIMEOUT)
        }
        // ClusterAction is all that a quorum needs. Its rolling restart must still be possible.
        Err(_) if lacks_permission(&with_new_deadline()) => {
            return Ok(not_asked(
                "its user lacks the permissions for `quorate quorum safe-to-stop`",
            ));
        }
        Err(error) => return Err(format!("the other controllers cannot be asked: {error}")),
    };
    if observed.cluster_id != cluster_id {
        return Err("a controller of another cluster responds at the address of a voter; check advertised.listeners".to_owned());
    }
    may_stop(&observed, id, false)?;
    check_stop(&observed, client, id)?;
    confirm_stop(&with_new_deadline(), (&observed, began), id)?;
    Ok(voters_are_known(&observed, id).err().map(|why| not_asked(&why)).unwrap_or_default())
}

/// The sentence to append to a yes that the other controllers have not confirmed.
pub(crate) fn not_asked(because: &str) -> String {
    format!(
        ". This is only what the leader knows: it could not ask the other controllers, because {because}"
    )
}

/// Whether a controller accepts the login, but denies the request. A login that fails is a reason to say no.
fn lacks_permission(quorum: &Quorum) -> bool {
    quorum.describe_each().iter().any(|(_, it)| matches!(it, Err(ClientError::Denied { .. })))
}
