//! Sends Quorate-specific queries to controllers ([`quorate_ops::report`]). The commands, `/safe-to-stop` and the operator share this.
//! These functions block.
#![forbid(unsafe_code)]

use quorate_base::NodeId;
use quorate_client::{Connection, Options};
use quorate_ops::calls::{FailedCalls, can_elect, can_rejoin, electors, rest_can_reconnect};
use quorate_ops::health::TimedReport;
use quorate_ops::names::printable;
use quorate_ops::report::{NoReport, NodeReport, Question, field, tagged};
use quorate_ops::stop_node::{
    can_return, election_is_fast, election_keeps_migration, enough_can_vote,
    migration_can_continue, others_can_log_in,
};
use quorate_ops::{Controller, ObservedQuorum, majority, stop_controller};
use quorate_protocol::messages::DescribeConfigsRequest;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

/// How long a single controller may take. The commands continue without it.
pub const TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to one controller.
pub fn connect(address: &str, client: &Options) -> Result<Connection, String> {
    let options = Options { connect_timeout: TIMEOUT, request_timeout: TIMEOUT, ..client.clone() };
    Connection::connect(address, options).map_err(|it| it.to_string())
}

/// The response to a question, or why there is none.
pub fn ask<T: DeserializeOwned>(
    connection: &mut Connection,
    question: Question,
) -> Result<T, String> {
    let request = DescribeConfigsRequest { unknown_tags: tagged(&question), ..Default::default() };
    let response = connection.call(request).map_err(|it| it.to_string())?;
    let content = field(&response.unknown_tags).ok_or("it runs Kafka, or an older Quorate")?;
    serde_json::from_slice(content).map_err(|it| format!("its response cannot be read: {it}"))?
}

/// A controller's report.
pub fn report(connection: &mut Connection) -> Result<TimedReport, String> {
    let wall_ms = || UNIX_EPOCH.elapsed().map_or(0, |it| it.as_millis() as i64);
    let asked_ms = wall_ms();
    let report = ask(connection, Question::Report)?;
    Ok(TimedReport { report, asked_ms, received_ms: wall_ms() })
}

/// Why the running controller `from` cannot call this voter. `None` if it can, or does not say.
pub fn failed_call(
    observed: &ObservedQuorum,
    client: &Options,
    from: NodeId,
    voter: NodeId,
) -> Option<String> {
    let mut connection = connect(&observed.controllers.get(&from)?.address, client).ok()?;
    ask::<Option<String>>(&mut connection, Question::Call { voter }).ok()?
}

/// Lets the leader and the followers that have caught up call each other.
pub fn failed_calls(observed: &ObservedQuorum, client: &Options) -> FailedCalls {
    let all = [electors(observed), vec![observed.leader_id]].concat();
    failed_between(observed, client, &all, &all)
}

/// Lets each of the `callers` open a new connection to each of the `called`.
pub fn failed_between(
    observed: &ObservedQuorum,
    client: &Options,
    callers: &[NodeId],
    called: &[NodeId],
) -> FailedCalls {
    let pairs = callers.iter().flat_map(|from| called.iter().map(move |to| (*from, *to)));
    let failure = |(from, voter)| failed_call(observed, client, from, voter);
    let all = at_once(pairs.filter(|(from, to)| from != to), |pair| (pair, failure(pair)));
    all.into_iter().filter_map(|(pair, why)| Some((pair, printable(&why?)))).collect()
}

/// Fails if the controllers report a reason not to stop this voter.
pub fn check_stop(observed: &ObservedQuorum, client: &Options, id: NodeId) -> Result<(), String> {
    check_stop_with(observed, client, id, can_rejoin)
}

/// The same if a call to the leader has worked with the settings for the voter's next start.
pub fn check_stop_after_trial(
    observed: &ObservedQuorum,
    client: &Options,
    id: NodeId,
) -> Result<(), String> {
    check_stop_with(observed, client, id, |_, _| Ok(()))
}

/// `can_rejoin` gets the followers, and their failed calls to the leader.
fn check_stop_with(
    observed: &ObservedQuorum,
    client: &Options,
    id: NodeId,
    can_rejoin: fn(&[NodeId], &FailedCalls) -> Result<(), String>,
) -> Result<(), String> {
    let (electors, needed) = (electors(observed), majority(observed.voters.len()));
    if electors.contains(&id) {
        let failed = failed_between(observed, client, &electors, &[observed.leader_id]);
        can_rejoin(&electors, &failed)?;
        rest_can_reconnect(id, &electors, needed, &failed)?;
    }
    if !observed.voters.contains_key(&id) {
        return Ok(());
    }
    others_can_log_in(&observed.reports, id)?;
    check_rest(observed, client, id, needed)?;
    migration_can_continue(&observed.reports, id)?;
    can_return(&observed.reports, id)?;
    check_leaders_call(observed, client, id)
}

/// A restarted follower counts only after the leader has called it. If nobody can call it, its restart may be the repair.
fn check_leaders_call(
    observed: &ObservedQuorum,
    client: &Options,
    id: NodeId,
) -> Result<(), String> {
    let (leader, mut others) = (observed.leader_id, electors(observed));
    if !others.contains(&id) {
        return Ok(());
    }
    let Some(why) = failed_call(observed, client, leader, id) else { return Ok(()) };
    others.retain(|it| *it != id && observed.reports.get(it).is_some_and(Result::is_ok));
    if failed_between(observed, client, &others, &[id]).len() == others.len() {
        return Ok(());
    }
    Err(format!(
        "leader {leader} cannot call controller {id}, and would not count it after a restart: {}. Repair that, or run \
         `quorate quorum transfer-leader`",
        printable(&why)
    ))
}

/// Fails if the voters other than `id` look like `needed` working ones, but report that they are not.
pub fn check_rest(
    observed: &ObservedQuorum,
    client: &Options,
    id: NodeId,
    needed: usize,
) -> Result<(), String> {
    let rest = stop_controller(observed, id).caught_up;
    enough_can_vote(&observed.reports, &rest, needed)?;
    if id != observed.leader_id {
        return Ok(());
    }
    election_is_fast(&observed.reports, id, &rest, needed)?;
    election_keeps_migration(observed)?;
    let electors = electors(observed);
    can_elect(&electors, needed, &failed_between(observed, client, &electors, &electors))
}

/// Asks the voters, and the other controllers that run, all at the same time.
pub fn ask_all<T: Send>(
    observed: &ObservedQuorum,
    client: &Options,
    ask: impl Fn(&mut Connection) -> Result<T, String> + Sync,
) -> BTreeMap<NodeId, Result<T, String>> {
    let response = |it: &Controller| {
        it.info.as_ref().map_err(String::clone)?;
        ask(&mut connect(&it.address, client)?)
    };
    let is_member =
        |(id, it): &(&NodeId, &Controller)| it.info.is_ok() || observed.voters.contains_key(id);
    at_once(observed.controllers.iter().filter(is_member), |(id, it)| (*id, response(it)))
}

/// The reports of the controllers at these addresses.
pub fn reports_at(
    addresses: &[String],
    client: &Options,
) -> BTreeMap<String, Result<NodeReport, NoReport>> {
    let report = |address: &str| ask(&mut connect(address, client)?, Question::Report);
    at_once(addresses.iter(), |it| (it.clone(), report(it).map_err(NoReport::from)))
}

/// Does the work for each item on a thread of its own, because some controllers may not respond.
pub fn at_once<I: Send, K: Ord + Send, V: Send>(
    items: impl Iterator<Item = I>,
    work: impl Fn(I) -> (K, V) + Sync,
) -> BTreeMap<K, V> {
    std::thread::scope(|scope| {
        let running: Vec<_> = items.map(|it| scope.spawn(|| work(it))).collect();
        running.into_iter().filter_map(|thread| thread.join().ok()).collect()
    })
}
