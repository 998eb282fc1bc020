//! The checks of `quorate quorum safe-to-stop`, for the endpoint `/safe-to-stop`. They run on a thread of their own.

use super::observe::observe;
use super::questions::{TIMEOUT, check_stop, reports};
use crate::net::voter_calls::VoterCalls;
use quorate_base::NodeId;
use quorate_client::{ClientError, Quorum};
use quorate_ops::may_stop;
use quorate_raft::ReplicaStatus;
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

    /// Whether these voters know a reason not to stop the voter `id`. The check begins after this call, so it
    /// sees every earlier restart. Callers that wait together share one check.
    pub(crate) async fn verdict(&self, voters: &[ReplicaStatus], id: NodeId) -> Verdict {
        let asked = Instant::now();
        let on_own_thread = async {
            let mut last = self.last.clone().lock_owned().await;
            if let Some((_, verdict)) = last.get(&id).filter(|(began, _)| *began > asked) {
                return verdict.clone();
            }
            let addresses = voters.iter().filter_map(|it| self.calls.address(it)).collect();
            let quorum = Quorum::new(addresses, self.calls.options().clone(), TIMEOUT);
            let (cluster_id, (done, result)) = (self.cluster_id.clone(), oneshot::channel());
            let work = move || {
                let (began, verdict) = (Instant::now(), check(&quorum, &cluster_id, id));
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

fn check(quorum: &Quorum, cluster_id: &str, id: NodeId) -> Verdict {
    let observed = match observe(quorum) {
        Ok(observed) => observed,
        // ClusterAction is all that a quorum needs. Its rolling restart must still be possible.
        Err(_) if lacks_permission(quorum) => {
            return Ok(". This is only what the leader knows: it could not ask the other controllers, because its user lacks \
                       the permissions for `quorate quorum safe-to-stop`"
                .to_owned());
        }
        Err(error) => return Err(format!("the other controllers cannot be asked: {error}")),
    };
    if observed.cluster_id != cluster_id {
        return Err("a controller of another cluster responds at the address of a voter; check advertised.listeners".to_owned());
    }
    may_stop(&observed, id, false)?;
    check_stop(&observed, &reports(&observed, quorum.options()), quorum.options(), id)?;
    Ok(String::new())
}

/// Whether a controller accepts the login, but denies the request. A login that fails is a reason to say no.
fn lacks_permission(quorum: &Quorum) -> bool {
    let again = Quorum::new(quorum.addresses().to_vec(), quorum.options().clone(), TIMEOUT);
    again.describe_each().iter().any(|(_, it)| matches!(it, Err(ClientError::Denied { .. })))
}
