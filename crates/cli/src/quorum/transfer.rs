//! `quorate quorum transfer-leader`: a controller of the operator's choice leads. Kafka has no request
//! for it; Quorate's leader accepts an unadvertised request.

use super::leader::{quorum_of, refused};
use super::observe::observe_from;
use super::{questions, several, word_id};
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_base::NodeId;
use quorate_client::{ClientError, DescribedQuorum, Quorum};
use quorate_ops::calls::{can_lead, electors};
use quorate_ops::stop_node::{
    election_keeps_migration, enough_can_vote, saves_slowly, successor_can_update_brokers,
};
use quorate_ops::{ObservedQuorum, majority};
use quorate_protocol::messages::{TransferLeadershipRequest, TransferLeadershipResponse};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode};
use std::collections::BTreeSet;

/// The command gives up after this many elections that others have won. Each one interrupts the quorum.
const ELECTIONS_MAX: usize = 3;
/// A timeout with less time left is that of the command.
const LAST_ATTEMPT_MS: i32 = 1_000;

/// Sends the request to the current leader, until the controller leads or the timeout is over.
pub fn transfer(args: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(args)?;
    let to = word_id(args)?;
    let mut described = quorum.describe()?;
    several::check_one_cluster(&quorum, &described.cluster_id)?;
    let first = NodeId(described.quorum.leader_id);
    if leads(&described, to)? {
        outln!("Controller {to} leads already, in epoch {}", described.quorum.leader_epoch);
        return Ok(());
    }
    let observed = observe_from(&quorum, &mut described, questions::TIMEOUT);
    check_election(&observed, to)?;
    let refusal = |why| Failure { message: format!("refused: {why}"), exit_code: 3 };
    election_keeps_migration(&observed).map_err(refusal)?;
    if !args.has("accept-outage") {
        check_calls(&quorum, &observed, to).map_err(|why| {
            refusal(format!("the election may fail: {why}. To risk that, add --accept-outage"))
        })?;
        let slow = |id| saves_slowly(id, &observed.reports.get(&id)?.as_ref().ok()?.report);
        if let Some(why) = slow(to).filter(|_| slow(first).is_none()) {
            return Err(refusal(format!("{why}. To risk that, add --accept-outage")));
        }
        successor_can_update_brokers(&observed.reports, first).map_err(refusal)?;
    }
    if args.has("dry-run") {
        outln!("DRY RUN of transferring leadership from controller {first} to {to}");
        return Ok(());
    }
    let mut epochs = BTreeSet::from([described.quorum.leader_epoch]);
    let epoch = loop {
        if let Some(epoch) = ask_leader(&quorum, &mut described, to)? {
            break epoch;
        }
        described = quorum.describe()?;
        if leads(&described, to)? {
            break described.quorum.leader_epoch;
        }
        epochs.insert(described.quorum.leader_epoch);
        if epochs.len() > ELECTIONS_MAX {
            return Err(Failure::failed(format!(
                "leadership was not transferred: controller {to} has won none of {ELECTIONS_MAX} elections, and controller {} leads \
                 now. Look at the log of controller {to}",
                described.quorum.leader_id
            )));
        }
    };
    outln!("Transferred leadership from controller {first} to {to} in epoch {epoch}");
    Ok(())
}

/// Whether this controller leads. Fails if it never can.
fn leads(described: &DescribedQuorum, to: NodeId) -> Result<bool, Failure> {
    let voters: Vec<NodeId> =
        described.quorum.current_voters.iter().map(|voter| NodeId(voter.replica_id)).collect();
    let leads = described.quorum.leader_id == to.0;
    if !leads && !voters.contains(&to) {
        return Err(Failure::failed(format!(
            "cannot transfer leadership: {to} is not one of the voters {voters:?}"
        )));
    }
    Ok(leads)
}

/// Returns the epoch in which `to` leads, or `None` if another leader must be asked.
fn ask_leader(
    quorum: &Quorum,
    described: &mut DescribedQuorum,
    to: NodeId,
) -> Result<Option<i32>, Failure> {
    let leader = NodeId(described.quorum.leader_id);
    let request = AnyRequest::TransferLeadership(TransferLeadershipRequest {
        cluster_id: Some(described.cluster_id.as_str().into()),
        timeout_ms: quorum.left_ms(),
        successor_id: to.0,
        ..Default::default()
    });
    let answer = match described.leader.connection().send_version(&request, 0) {
        Ok(AnyResponse::TransferLeadership(answer)) => answer,
        Ok(other) => {
            return Err(Failure::failed(format!("another answer: {:?}", other.api_key())));
        }
        Err(error) => return after_lost_answer(quorum, leader, to, error),
    };
    let TransferLeadershipResponse { error_code, error_message, leader_epoch, .. } = answer;
    if error_code == ErrorCode::None.code() {
        return Ok(Some(leader_epoch));
    }
    // Another node leads now, or was elected instead. It gets the request next.
    let moved = [ErrorCode::NotLeaderOrFollower, ErrorCode::EligibleLeadersNotAvailable];
    let moved = moved.iter().any(|code| code.code() == error_code);
    // A leader with a slow disk gives up before it learns of its successor.
    let is_open =
        error_code == ErrorCode::RequestTimedOut.code() && quorum.left_ms() > LAST_ATTEMPT_MS;
    let why = refused(error_code, error_message.as_deref()).err().unwrap_or_default();
    if !(moved || is_open) || quorum.is_over() {
        return Err(Failure::failed(format!(
            "leadership was not transferred from controller {leader} to {to}: {why}"
        )));
    }
    quorum.pause();
    Ok(None)
}

/// A transfer is an election. The new leader and a majority must be able to save their votes.
fn check_election(observed: &ObservedQuorum, to: NodeId) -> Result<(), Failure> {
    let voters = [electors(observed), vec![observed.leader_id]].concat();
    (observed.missing_vote(to).map_or(Ok(()), Err))
        .and_then(|()| enough_can_vote(&observed.reports, &[to], 1))
        .and_then(|()| enough_can_vote(&observed.reports, &voters, majority(observed.voters.len())))
        .map_err(|why| Failure {
            message: format!("refused, because the election would fail: {why}"),
            exit_code: 3,
        })
}

/// They must also be able to call each other. An election can work without that, over old connections or remembered addresses.
fn check_calls(quorum: &Quorum, observed: &ObservedQuorum, to: NodeId) -> Result<(), String> {
    // It could win over its old connections, and then no broker or tool would reach the leader.
    if let Some((address, why)) = observed.unreachable_reason(to) {
        return Err(format!("controller {to} takes no new connection at {address} ({why})"));
    }
    let electors = electors(observed);
    // A voter that this leader cannot call still votes.
    let may_vote = |id: &NodeId| {
        electors.contains(id)
            || *id == observed.leader_id
            || observed.info(*id).is_some() && observed.missing_vote(*id).is_none()
    };
    let voters = Vec::from_iter(observed.voters.keys().copied().filter(may_vote));
    let mut failed = questions::failed_between(observed, quorum.options(), &[to], &voters);
    failed.extend(questions::failed_between(observed, quorum.options(), &voters, &[to]));
    can_lead(to, &voters, majority(observed.voters.len()), &failed)
}

/// The leader closed the connection: it does not know the request, or it has just died. Returns the epoch if the wanted
/// controller leads anyway, and `None` if another new leader was elected.
fn after_lost_answer(
    quorum: &Quorum,
    leader: NodeId,
    to: NodeId,
    error: ClientError,
) -> Result<Option<i32>, Failure> {
    let now = quorum.describe()?;
    match now.quorum.leader_id {
        id if id == to.0 => Ok(Some(now.quorum.leader_epoch)),
        id if id != leader.0 && !quorum.is_over() => Ok(None),
        _ => Err(Failure::failed(format!(
            "controller {leader} leads and does not know how to transfer leadership ({error}): it \
             is not Quorate, or an older one. Kafka's controllers give leadership up when they are \
             stopped: restart controller {leader} by SIGTERM; with {to} caught up (quorate quorum \
             replication) it, or another voter, is elected at once. If another is and it is \
             Quorate, run this command again"
        ))),
    }
}
