//! Health checks: whether this node is alive, whether it is ready, and which voters can stop. Pure functions of the
//! state that the core thread last published.

use crate::driver::meter::CoreView;
use quorate_base::{NodeId, Now, Offset, ReplicaKey, Time};
use quorate_config::address::Listener;
use quorate_ops::Replica;
use quorate_ops::quorum::FETCH_TIMEOUT;
use quorate_raft::{Endpoint, MissingVote, ReplicaStatus, Role};
use std::time::Duration;

/// The core thread reports at least every half second. After this time without a report it is stuck.
pub const CORE_STUCK: Duration = Duration::from_secs(10);
/// If a sync takes longer than this, the node reports that it is not ready.
pub const DISK_STUCK: Duration = Duration::from_secs(10);

/// The inputs of the health checks.
#[derive(Clone, Copy)]
pub struct HealthInputs<'a> {
    /// The node's state, once the core thread runs.
    pub view: Option<&'a CoreView>,
    /// When the core thread last reported; `None` before it starts.
    pub heartbeat: Option<Time>,
    /// Whether the process has received a stop signal.
    pub stopping: bool,
    /// The current time.
    pub now: Now,
}

/// Whether the core thread is running. If not, the error says why.
pub fn alive(signs: &HealthInputs<'_>) -> Result<(), String> {
    // Before the core thread starts, the process loads its snapshot. This has no time limit.
    let Some(heartbeat) = signs.heartbeat else { return Ok(()) };
    let age = signs.now.time.since(heartbeat);
    if age > CORE_STUCK {
        return Err(format!("the core thread has been stuck for {} s", age.as_secs()));
    }
    Ok(())
}

/// Whether the node's last view is still current. If the core thread is stuck, another node is probably the leader by
/// now. Metrics that still show this node as the active controller would then show two of them.
pub fn is_current(signs: &HealthInputs<'_>) -> bool {
    // A core thread that waits for the disk is alive, but it handles no requests either.
    let is_outdated = |view: &CoreView| {
        view.node.status.active && signs.now.time.since(view.at.time) > CORE_STUCK
    };
    alive(signs).is_ok() && !signs.view.is_some_and(is_outdated)
}

/// Whether this node is ready. If not, the error says why.
pub fn ready(signs: &HealthInputs<'_>) -> Result<(), String> {
    if signs.stopping {
        return Err("the process received a stop signal".to_owned());
    }
    alive(signs)?;
    let (Some(view), Some(heartbeat)) = (signs.view, signs.heartbeat) else {
        return Err("starting: the newest snapshot and the log are being read".to_owned());
    };
    let lately = view.node.quorum.fetch_timeout;
    let still = signs.now.time.since(heartbeat);
    if still > lately.max(Duration::from_secs(1)) {
        return Err(format!("the core thread has been stuck for {} ms", still.as_millis()));
    }
    if let Some(since) = view.unsynced_since
        && signs.now.time.since(since) > DISK_STUCK
    {
        let waited = signs.now.time.since(since).as_secs();
        return Err(format!(
            "the disk is slow: an append has been waiting for fsync for {waited} s"
        ));
    }
    if let Some(missing) = &view.node.quorum.missing_vote {
        return Err(missing_vote(missing));
    }
    if let Some(why) = &view.node.quorum.uncounted {
        return Err(why.clone());
    }
    let status = &view.node.status;
    match view.node.quorum.role {
        Role::Leader if status.active => Ok(()),
        Role::Leader => Err(format!(
            "leader of epoch {}, but not active yet: applied offset {}, log end {}, high watermark {}",
            status.epoch,
            status.applied,
            status.log_end,
            shown(status.high_watermark),
        )),
        Role::Follower => following(view, signs.now, lately),
        Role::Resigned => Err(format!("has resigned in epoch {}", status.epoch)),
        Role::Unattached => Err("no leader is known".to_owned()),
        Role::Prospective | Role::Candidate => {
            Err(format!("no leader is known; asks for votes in epoch {}", status.epoch))
        }
    }
}

/// Why this node is only an observer although the quorum lists it as a voter, and what to do about it.
pub fn missing_vote(missing: &MissingVote) -> String {
    match missing {
        MissingVote::NotConfigured { voters } => {
            let voters: Vec<String> = voters.iter().map(ToString::to_string).collect();
            format!(
                "this node only observes, but the quorum counts it as a voter: the voters are {}, and this node's \
                 controller.quorum.voters does not name it. kraft.version is 0, so every controller needs that \
                 setting. Put controller.quorum.voters back into this node's configuration and restart it, before \
                 you restart any other controller. Only after kraft.version is raised to 1 can \
                 controller.quorum.bootstrap.servers replace it",
                voters.join(", ")
            )
        }
        MissingVote::LostRecords { committed } => format!(
            "this node does not vote: it knew records up to offset {committed} as committed, and neither its log nor the leader has \
             them. Old copies of disks may have been put back (docs/guide/recover.md). To accept the loss, run `quorate quorum \
             replace-controller` for this node. Do not stop any other controller before that"
        ),
        MissingVote::OtherDirectory { voter } => format!(
            "this node only observes, but the quorum counts it as a voter: the voter of this id has the metadata \
             directory {voter}, which is not the one here. If that disk is lost, run `quorate quorum \
             replace-controller` for this node. Do not stop any other controller before that"
        ),
    }
}

fn following(view: &CoreView, now: Now, lately: Duration) -> Result<(), String> {
    let status = &view.node.status;
    let Some(following) = view.node.quorum.following else {
        return Err("no leader is known".to_owned());
    };
    let leader = following.leader;
    let Some(last) = following.last_fetch else {
        return Err(format!("has not fetched from leader {leader} yet"));
    };
    let silent = now.time.since(last);
    if silent > lately {
        return Err(format!(
            "the last successful fetch from leader {leader} was {} ms ago",
            silent.as_millis()
        ));
    }
    if let Some((id, bytes)) = following.download {
        return Err(format!("fetches snapshot {id} from leader {leader}: {bytes} bytes so far"));
    }
    let target = status.high_watermark.max(following.leader_high_watermark);
    if view.caught_up.is_some_and(|at| now.time.since(at) <= lately) {
        return Ok(());
    }
    Err(format!(
        "is behind: applied up to {}, log end {}, the leader's high watermark {}",
        status.applied,
        status.log_end,
        shown(target),
    ))
}

fn shown(offset: Option<Offset>) -> String {
    offset.map_or_else(|| "unknown".to_owned(), |it| it.to_string())
}

/// The health of one voter, as the leader sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct VoterHealth {
    /// Node id and directory id.
    pub key: ReplicaKey,
    pub listeners: Vec<Endpoint>,
    /// Whether this is the leader itself.
    pub is_self: bool,
    /// The end of its synced log.
    pub log_end: Option<Offset>,
    /// How many records it is behind the leader's log.
    pub lag: Option<Offset>,
    /// Time since its last fetch.
    pub since_fetch: Option<Duration>,
    /// Time of its last fetch, in milliseconds since 1970.
    pub last_fetch_ms: Option<i64>,
    /// When it was last caught up, in milliseconds since 1970.
    pub last_caught_up_ms: Option<i64>,
    /// Whether it has fetched recently, and recently had all committed records.
    pub is_caught_up: bool,
    /// Whether the other caught-up voters are still a majority without it.
    pub is_safe_to_stop: bool,
}

/// The health of all voters, on the leader; `None` on other nodes.
pub fn voter_health(view: &CoreView, node_id: NodeId, now: Now) -> Option<Vec<VoterHealth>> {
    if view.node.quorum.role != Role::Leader {
        return None;
    }
    let mut all: Vec<VoterHealth> =
        view.node.quorum.voters.iter().map(|it| standby(view, it, node_id, now)).collect();
    let lists = &view.node.quorum.other_lists;
    let safe: Vec<bool> =
        all.iter().map(|it| spare_without(&all, lists, Some(it.key.id)) >= 0).collect();
    for (one, safe) in all.iter_mut().zip(safe) {
        one.is_safe_to_stop = safe;
    }
    Some(all)
}

fn standby(view: &CoreView, member: &ReplicaStatus, node_id: NodeId, now: Now) -> VoterHealth {
    let quorum = &view.node.quorum;
    let is_self = member.key.id == node_id && quorum.is_voter;
    let lately = quorum.fetch_timeout;
    // Ages are relative to the time of the view, because nothing newer is known.
    let replica = Replica {
        key: member.key,
        log_end: member.log_end,
        since_fetch: member.last_fetch.map(|at| view.at.time.since(at.time)),
        since_caught_up: member.last_caught_up.map(|at| view.at.time.since(at.time)),
    };
    VoterHealth {
        key: member.key,
        listeners: member.listeners.clone(),
        is_self,
        log_end: member.log_end,
        lag: member.log_end.map(|end| (quorum.log_end.offset - end).max(0)),
        since_fetch: member.last_fetch.map(|at| now.time.since(at.time)),
        last_fetch_ms: member.last_fetch.map(|at| now.wall_ms_of(at)),
        last_caught_up_ms: member.last_caught_up.map(|at| now.wall_ms_of(at)),
        is_caught_up: match is_self {
            true => stalled_append(view, now).is_none(),
            false => replica.is_caught_up(quorum.high_watermark, lately),
        },
        is_safe_to_stop: false,
    }
}

/// How long an append has waited for its sync, if a follower would count as behind after that time. The followers commit without
/// their leader's disk, so nothing else shows that it hangs.
fn stalled_append(view: &CoreView, now: Now) -> Option<Duration> {
    let waited = view.unsynced_since.map(|it| now.time.since(it));
    waited.filter(|it| *it > view.node.quorum.fetch_timeout.min(FETCH_TIMEOUT))
}

/// How long a write has waited, if the disk seems to hang. `saving_since` is when the node began to save its committed offset. That
/// file is next to the vote, which may be on another disk than the log.
pub fn hanging_write(
    view: Option<&CoreView>,
    saving_since: Option<Time>,
    now: Now,
) -> Option<Duration> {
    view.and_then(|it| stalled_append(it, now)).or(hanging_save(saving_since, now.time))
}

/// The same for the committed offset alone.
pub(crate) fn hanging_save(saving_since: Option<Time>, now: Time) -> Option<Duration> {
    saving_since.map(|it| now.since(it)).filter(|it| *it > DISK_STUCK)
}

/// Whether a node can stop without the loss of the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StopCheck {
    /// `None` if only the leader knows.
    pub answer: Option<bool>,
    /// The reason.
    pub why: String,
}

/// Whether the quorum keeps working if `node` stops now. A follower does not know the state of the other voters, so
/// its result names the leader.
pub fn is_safe_to_stop(view: &CoreView, node: NodeId, node_id: NodeId, now: Now) -> StopCheck {
    let verdict = |answer, why| StopCheck { answer, why };
    let quorum = &view.node.quorum;
    let voter = quorum.voters.iter().find(|it| it.key.id == node);
    if voter.is_none() && node != node_id {
        let ids: Vec<String> = quorum.voters.iter().map(|it| it.key.id.to_string()).collect();
        return verdict(None, format!("{node} is not a voter; the voters are {}", ids.join(", ")));
    }
    let Some(voters) = voter_health(view, node_id, now) else {
        if voter.is_none() && quorum.leader.is_some() {
            return verdict(Some(true), "this node is not a voter".to_owned());
        }
        let leader = quorum.leader.and_then(|id| quorum.voters.iter().find(|it| it.key.id == id));
        let why = match leader {
            Some(leader) => format!(
                "this node is not the leader; ask node {} at its quorate.http.listener, or run `quorate quorum safe-to-stop`. Its Kafka listeners are {}",
                leader.key.id,
                endpoints(&leader.listeners).join(", ")
            ),
            None => "only a leader knows, and none is known here".to_owned(),
        };
        return verdict(None, why);
    };
    let in_step = voters.iter().filter(|it| it.is_caught_up).count();
    let majority = quorate_ops::majority(voters.len());
    let Some(one) = voters.iter().find(|it| it.key.id == node) else {
        let why = "this node leads but is not a voter any more".to_owned();
        return verdict(Some(failures_tolerated(&voters, &quorum.other_lists) >= 0), why);
    };
    let without = in_step - usize::from(one.is_caught_up);
    let mut why = format!(
        "{in_step} of {} voters are caught up, {without} without node {node}; {majority} are needed",
        voters.len(),
    );
    for list in &quorum.other_lists {
        let there = voters.iter().filter(|it| it.is_caught_up && list.contains(&it.key.id)).count();
        why += &format!(
            ". controller.quorum.voters is not the same on all controllers, so the list {list:?} counts as well: \
             {there} of its voters are caught up"
        );
    }
    verdict(Some(one.is_safe_to_stop), why)
}

/// Listeners in Kafka's format.
pub fn endpoints(listeners: &[Endpoint]) -> Vec<String> {
    let one = |it: &Endpoint| {
        let (name, host, port) = (it.name.clone(), it.host.clone(), it.port);
        Listener { name, host, port }.to_string()
    };
    listeners.iter().map(one).collect()
}

/// How many caught-up voters there are beyond a majority, both of the voters and of each list in `other_lists`.
pub fn failures_tolerated(voters: &[VoterHealth], other_lists: &[Vec<NodeId>]) -> i64 {
    spare_without(voters, other_lists, None)
}

/// The same, without the voter `gone`.
fn spare_without(voters: &[VoterHealth], other_lists: &[Vec<NodeId>], gone: Option<NodeId>) -> i64 {
    let ids: Vec<NodeId> = voters.iter().map(|it| it.key.id).collect();
    let rest = voters.iter().filter(|it| it.is_caught_up && gone != Some(it.key.id));
    let rest: Vec<NodeId> = rest.map(|it| it.key.id).collect();
    let lists = other_lists.iter().map(Vec::as_slice);
    quorate_ops::failures_tolerated(&rest, lists.chain([ids.as_slice()]))
}
