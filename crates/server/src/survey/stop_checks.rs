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
use tokio::sync::{Mutex, oneshot, watch};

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
    turns: Turns,
}

impl StopChecks {
    pub(crate) fn new(cluster_id: &str, calls: VoterCalls) -> StopChecks {
        StopChecks { cluster_id: cluster_id.to_owned(), calls, turns: Turns::default() }
    }

    /// Whether the voters know a reason not to stop the voter `id`. The check begins after this call, so it
    /// sees every earlier restart. Callers that wait together share one check.
    pub(crate) async fn verdict(&self, quorum: &QuorumView, id: NodeId) -> Verdict {
        let (voters, client) = (self.calls.addresses(quorum), self.calls.options().clone());
        let cluster_id = self.cluster_id.clone();
        let verdict = self.turns.share(id, move || check(voters, &client, &cluster_id, id));
        let verdict = tokio::time::timeout(PATIENCE, verdict).await;
        verdict.map_err(|_| "the other controllers did not respond in time; ask again")?
    }
}

/// Runs one check at a time.
#[derive(Default)]
struct Turns {
    /// The thread of a check holds the lock.
    running: Arc<Mutex<()>>,
    /// The last check of each voter, and when it began.
    last: watch::Sender<BTreeMap<NodeId, (Instant, Verdict)>>,
}

impl Turns {
    /// Returns as soon as a later check of this voter ends. After the checks of other voters, its yes could be many seconds old.
    async fn share(&self, id: NodeId, check: impl FnOnce() -> Verdict + Send + 'static) -> Verdict {
        let (asked, mut seen) = (Instant::now(), self.last.subscribe());
        let is_new = |all: &BTreeMap<_, (Instant, _)>| all.get(&id).is_some_and(|it| it.0 > asked);
        let turn = tokio::select! {
            biased;
            Ok(all) = seen.wait_for(is_new) => return all[&id].1.clone(),
            turn = self.running.clone().lock_owned() => turn,
        };
        let (last, (done, result)) = (self.last.clone(), oneshot::channel());
        let work = move || {
            let (began, verdict) = (Instant::now(), check());
            last.send_modify(|all| _ = all.insert(id, (began, verdict.clone())));
            let _ = done.send(verdict);
            std::thread::sleep(PAUSE);
            drop(turn);
        };
        let thread = std::thread::Builder::new().name("quorate-survey".to_owned()).spawn(work);
        thread.map_err(|error| format!("no thread can ask the other controllers: {error}"))?;
        result.await.map_err(|_| "the check failed; the log says why")?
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

#[cfg(test)]
#[tokio::test]
async fn verdict_does_not_wait_for_the_check_of_another_voter() {
    let (turns, (_never, frozen)) = (Turns::default(), std::sync::mpsc::channel::<()>());
    let earlier_check = turns.running.lock().await;
    let says = |text: &'static str| move || Ok(text.to_owned());
    let hangs = move || frozen.recv().map(|()| String::new()).map_err(|it| it.to_string());
    let others = async {
        let first = turns.share(NodeId(3), says("first"));
        tokio::join!(biased; first, turns.share(NodeId(5), hangs))
    };
    let last = async {
        let second = turns.share(NodeId(3), says("second"));
        tokio::join!(biased; second, async { drop(earlier_check) }).0
    };
    tokio::select! {
        biased;
        _ = others => panic!("the check of voter 5 has ended"),
        verdict = tokio::time::timeout(PATIENCE, last) => assert_eq!(verdict, Ok(Ok("first".to_owned()))),
    }
}
