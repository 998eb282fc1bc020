//! The rules for stopping a controller. The commands, the HTTP endpoints and the metrics use them.

use crate::names::printable;
use crate::quorum::{ObservedQuorum, Replica, list};
use quorate_base::NodeId;
use quorate_config::{ServerConfig, StorageConfig, combined};

/// How many of the caught-up voters can fail before the quorum has no majority; negative if it has none now. While a static
/// quorum changes its configured voters, a majority of each list is needed.
pub fn failures_tolerated<'a>(
    caught_up: &[NodeId],
    voter_lists: impl IntoIterator<Item = &'a [NodeId]>,
) -> i64 {
    let beyond_majority = |voters: &[NodeId]| {
        let caught_up = caught_up.iter().filter(|id| voters.contains(id)).count();
        caught_up as i64 - majority(voters.len()) as i64
    };
    voter_lists.into_iter().map(beyond_majority).min().unwrap_or(0)
}

/// How many voters are needed.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// A quorum without one of its controllers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StopController {
    /// The controller to stop.
    pub id: NodeId,
    /// Number of voters, with this controller.
    pub voters: usize,
    /// Number of voters that are needed.
    pub majority: usize,
    /// True if it leads now: another voter takes over.
    pub is_leader: bool,
    /// True if it has no vote.
    pub is_observer: bool,
    /// The other voters that vote and have caught up.
    pub caught_up: Vec<NodeId>,
    /// The other voters that do not.
    pub behind: Vec<NodeId>,
    /// Set if no other voter could be elected after this leader, because their lists of voters differ. Holds the details.
    pub other_lists: Option<String>,
}

impl StopController {
    /// True if the other voters are a majority.
    pub fn keeps_majority(&self) -> bool {
        self.is_observer || (self.caught_up.len() >= self.majority && self.other_lists.is_none())
    }

    /// How many more voters can fail while it is stopped.
    pub fn spare(&self) -> usize {
        self.caught_up.len().saturating_sub(self.majority)
    }
}

/// What is left of the quorum when this controller stops.
pub fn stop_controller(observed: &ObservedQuorum, id: NodeId) -> StopController {
    let others = observed.voters.iter().filter(|(other, _)| **other != id);
    let (caught_up, behind): (Vec<_>, Vec<_>) = others.partition(|(other, replica)| {
        // A voter that was stopped a moment ago still looks caught up to the leader.
        observed.unreachable_reason(**other).is_none()
            && observed.missing_vote(**other).is_none()
            && observed.is_caught_up(replica)
    });
    let ids = |voters: Vec<(&NodeId, &Replica)>| voters.into_iter().map(|(id, _)| *id).collect();
    let caught_up: Vec<NodeId> = ids(caught_up);
    let has_majority = caught_up.len() >= majority(observed.voters.len());
    let needs_election = observed.leader_id == id && has_majority;
    StopController {
        id,
        voters: observed.voters.len(),
        majority: majority(observed.voters.len()),
        is_leader: observed.leader_id == id,
        is_observer: !observed.voters.contains_key(&id),
        other_lists: needs_election.then(|| no_successor(observed, &caught_up)).flatten(),
        caught_up,
        behind: ids(behind),
    }
}

/// Why none of these voters can win an election. In a static quorum a candidate needs a majority of its own list, and asks only those. The leader
/// may know the new voters in that list as observers.
fn no_successor(observed: &ObservedQuorum, caught_up: &[NodeId]) -> Option<String> {
    let is_there = |id: NodeId| {
        caught_up.contains(&id)
            || (!observed.voters.contains_key(&id)
                && observed.unreachable_reason(id).is_none()
                && observed.replica(id).is_some_and(|it| observed.is_caught_up(it)))
    };
    let lacks_votes = |candidate: &NodeId| {
        let voters = observed.configured_voters(*candidate)?;
        let (count, needed) =
            (voters.iter().filter(|it| is_there(**it)).count(), majority(voters.len()));
        let of_leader = |id: &&NodeId| observed.voters.contains_key(id);
        let (shared, of_old) = (
            voters.iter().filter(of_leader).filter(|it| is_there(**it)).count(),
            majority(observed.voters.len()),
        );
        if count >= needed && shared < of_old {
            return Some(format!(
                "node {candidate} has the voters {}, but also needs {of_old} of the leader's voters in that list",
                list(&voters)
            ));
        }
        (count < needed).then(|| {
            format!("node {candidate} has the voters {}, of which {count} would be there, and needs {needed}", list(&voters))
        })
    };
    let reasons: Vec<String> = caught_up.iter().map(lacks_votes).collect::<Option<_>>()?;
    Some(reasons.join("; "))
}

/// Whether this controller may be stopped now, with the reason. `accept_outage`: a quorum of one or two voters may have no
/// leader meanwhile.
pub fn may_stop(
    observed: &ObservedQuorum,
    id: NodeId,
    accept_outage: bool,
) -> Result<String, String> {
    let stop = stop_controller(observed, id);
    if stop.is_observer {
        return may_stop_observer(observed, id);
    }
    // The caller judges the broker of a node that is known to be combined.
    let is_known = crate::stop_node::own_brokers(observed, &observed.reports).contains_key(&id);
    let broker =
        other_half(id, |it| !is_known && observed.replica(it).is_some()).unwrap_or_default();
    let (count, needed) = (stop.voters, stop.majority);
    if let Some(why) = &stop.other_lists {
        return Err(format!(
            "no other voter could be elected after node {id}, because controller.quorum.voters differs: {why}. Start the missing \
             voters first"
        ));
    }
    if !stop.keeps_majority() {
        if count <= 2 && stop.behind.is_empty() {
            let why = format!(
                "node {id} is one of {count} voter(s): without it there is no leader, and nothing \
                 about metadata can change until it is back"
            );
            return if accept_outage {
                Ok(format!("{why} (accepted by --accept-outage){broker}"))
            } else {
                Err(format!(
                    "{why}. Brokers go on serving what they lead. Either say --accept-outage, or \
                     grow a dynamic quorum first"
                ))
            };
        }
        let reasons: Vec<String> =
            stop.behind.iter().map(|other| why_not_counted(observed, *other)).collect();
        return Err(format!(
            "without node {id}, {} of {count} voters vote and have all that is committed, and {needed} are \
             needed: {}. Do not stop it before they are back",
            stop.caught_up.len(),
            reasons.join("; ")
        ));
    }
    let election = match stop.is_leader {
        true => format!(
            ". Node {id} is the leader: stopping it causes an election. Stop it last, or transfer leadership first"
        ),
        false => String::new(),
    };
    Ok(format!(
        "node {id} can be stopped: {} other voters are caught up ({}), {needed} are needed. While it is down, \
         {} more can fail{election}{broker}",
        stop.caught_up.len(),
        list(&stop.caught_up),
        stop.spare(),
    ))
}

/// Why a yes for stopping `id` is outdated. `seen` is what it was based on, and `now` what the leader reports at the end.
pub fn changed_since(seen: &ObservedQuorum, now: &ObservedQuorum, id: NodeId) -> Option<String> {
    if (seen.leader_id, seen.leader_epoch) != (now.leader_id, now.leader_epoch) {
        return Some("the leader has changed during this check; ask again".to_owned());
    }
    let still_counts = |it: &crate::Replica| {
        it.key.id == now.leader_id || it.is_caught_up(now.high_watermark, seen.fetch_timeout())
    };
    let mut counted = stop_controller(seen, id).caught_up.into_iter();
    let lost = counted.find(|it| !now.voters.get(it).is_some_and(still_counts))?;
    Some(format!("node {lost} has fallen behind or stopped during this check; ask again"))
}

/// The broker and the controller of the combined node that `id` belongs to, if `exists` is true for the other id.
pub fn combined_node(id: NodeId, exists: impl Fn(NodeId) -> bool) -> Option<(NodeId, NodeId)> {
    let mut others = [combined::broker_id(id), combined::controller_id(id)].into_iter().flatten();
    others.find(|it| exists(*it)).map(|other| (id.min(other), id.max(other)))
}

/// A sentence to append, if more than this node may stop.
fn other_half(id: NodeId, exists: impl Fn(NodeId) -> bool) -> Option<String> {
    let (broker, controller) = combined_node(id, exists)?;
    Some(format!(
        ". If broker {broker} and controller {controller} are a combined node, both stop: ask `quorate what-if --stop \
         {broker},{controller}`"
    ))
}

/// Whether the node still is a voter after a restart with this configuration.
pub fn keeps_vote(
    observed: &ObservedQuorum,
    id: NodeId,
    file: &str,
    config: &StorageConfig,
) -> Result<(), String> {
    if config.node_id == id && observed.voters.contains_key(&id) && !config.is_controller {
        return Err(format!(
            "with {file}, node {id} would come back without a vote: process.roles has no controller"
        ));
    }
    if config.node_id == id
        && !observed.is_static()
        && let Some(name) = unknown_listener(observed, config)
    {
        return Err(format!(
            "with {file}, node {id} would come back without a vote: it calls the listener {name}, which no other voter has. Add \
             that listener to all controllers before it becomes the first of controller.listener.names"
        ));
    }
    let is_listed = config.static_voters.iter().any(|voter| voter.id == id);
    if config.node_id != id || !observed.is_static() || !observed.voters.contains_key(&id) {
        return Ok(());
    }
    if is_listed {
        let shared = config.static_voters.iter().filter(|it| observed.voters.contains_key(&it.id));
        return match shared.count() >= majority(observed.voters.len()) {
            true => Ok(()),
            false => Err(format!(
                "with {file}, node {id} could never be elected: controller.quorum.voters names no majority of the voters {}. \
                 Change that list by one voter at a time",
                list(observed.voters.keys())
            )),
        };
    }
    Err(format!(
        "with {file}, node {id} would come back without a vote: kraft.version is 0, and controller.quorum.voters does \
         not name it. Keep that setting until kraft.version is raised to 1"
    ))
}

/// Fails if a file gives a running voter other roles. A combined node's controller has another id than the node, so it would not come
/// back as this voter. `owners` are the ids of the controllers, or else the brokers, in all files for the next start.
pub fn keeps_roles(observed: &ObservedQuorum, id: NodeId, owners: &[NodeId]) -> Result<(), String> {
    let report = observed.reports.get(&id).and_then(|it| it.as_ref().ok());
    let Some(report) =
        report.filter(|_| observed.voters.contains_key(&id) && !owners.contains(&id))
    else {
        return Ok(());
    };
    match report.report.own_broker.or_else(|| combined::controller_id(id)) {
        Some(other) if owners.contains(&other) => Err(format!(
            "the file changes process.roles, so node {id} would not come back as this voter. To run its controller alone, use `quorate \
             split-config`, and name the controller's file too"
        )),
        _ => Ok(()),
    }
}

/// The listener that a node would call, if all other voters are known to lack it.
fn unknown_listener<'a>(observed: &ObservedQuorum, config: &'a StorageConfig) -> Option<&'a str> {
    let name = &config.controller_listener.as_ref()?.name;
    let names_of = |id: &NodeId| observed.info(*id)?.setting("controller.listener.names");
    let lacks = |all| !quorate_config::parts(all).any(|it| it.eq_ignore_ascii_case(name));
    let mut others = observed.voters.keys().filter(|it| **it != config.node_id).peekable();
    (others.peek().is_some() && others.all(|id| names_of(id).is_some_and(lacks))).then_some(name)
}

/// Names a working voter of a dynamic quorum that calls a listener which these settings lack.
pub fn missing_listener(config: &ServerConfig, observed: &ObservedQuorum) -> Option<String> {
    let working = stop_controller(observed, config.node_id).caught_up;
    working.into_iter().filter(|_| !observed.is_static()).find_map(|id| {
        let names = observed.info(id)?.setting("controller.listener.names")?;
        let called = quorate_config::parts(names).next()?;
        let has_it =
            config.controller_listener_names.iter().any(|it| it.eq_ignore_ascii_case(called));
        (!has_it).then(|| {
            format!(
                "voter {id} still calls the listener {}. Remove it only when no voter has it first",
                printable(called)
            )
        })
    })
}

fn may_stop_observer(observed: &ObservedQuorum, id: NodeId) -> Result<String, String> {
    // Kafka's leader still lists the broker of a former combined node as a controller.
    let controller = other_half(id, |it| it > id && observed.voters.contains_key(&it));
    if let Some(both) = controller {
        return Err(format!("node {id} is not a voter{both}"));
    }
    if observed.replica(id).is_none() {
        let voters = list(observed.voters.keys());
        return Err(format!("node {id} is unknown to the quorum; its voters are {voters}"));
    }
    // A removed controller stays registered, and a broker may have its id now.
    let fetches =
        observed.replica(id).is_some_and(|it| it.fetched_within(observed.fetch_timeout()));
    if let Some((address, _)) = observed.unreachable_reason(id).filter(|_| fetches) {
        return Err(format!(
            "node {id} reads the metadata, but no controller responds at {address}: a broker may have the id of a removed \
             controller. `quorate what-if --stop {id}` shows what stopping a broker does"
        ));
    }
    if observed.controllers.contains_key(&id) {
        return Ok(format!("node {id} is not a voter; the quorum does not count on it"));
    }
    Err(format!(
        "node {id} reads the metadata, but it is not registered as a controller: it is a broker, or a controller that \
         has just started. `quorate what-if --stop {id}` shows what stopping a broker does"
    ))
}

/// Why another voter does not count.
fn why_not_counted(observed: &ObservedQuorum, id: NodeId) -> String {
    if let Some((address, why)) = observed.unreachable_reason(id) {
        return format!("node {id} does not answer at {address} ({why})");
    }
    let replica = &observed.voters[&id];
    let lag = observed.lag(replica);
    let behind = match replica.since_caught_up {
        None => format!("node {id} has never caught up with this leader, {lag} records behind"),
        Some(ago) => {
            format!("node {id} last caught up {} ms ago, {lag} records behind", ago.as_millis())
        }
    };
    match observed.missing_vote(id) {
        Some(why) if observed.is_caught_up(replica) => why,
        Some(why) => format!("{behind}; {why}"),
        None => behind,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::tests::{quorum, replica};
    use crate::{Controller, ControllerInfo, Program, Setting};
    use quorate_base::ReplicaKey;
    use std::collections::BTreeMap;
    use std::time::Duration;

    fn healthy() -> ObservedQuorum {
        quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(300)), (NodeId(3), Some(400))])
    }

    fn unreachable() -> Controller {
        let info = Err("connection refused".to_owned());
        Controller { address: "h:1".to_owned(), info }
    }

    fn ask(observed: &ObservedQuorum, id: NodeId) -> Result<String, String> {
        may_stop(observed, id, false)
    }

    #[test]
    fn file_with_other_roles_loses_the_vote() {
        let (node, controller) = (NodeId(1), NodeId(10_001));
        let keeps = |id, own_broker, owners: &[NodeId]| {
            let mut observed = quorum(&[(id, Some(0))]);
            let report = crate::report::NodeReport { own_broker, ..Default::default() };
            observed
                .reports
                .insert(id, Ok(crate::health::TimedReport { report, ..Default::default() }));
            keeps_roles(&observed, id, owners).is_ok()
        };
        assert!(!keeps(controller, Some(node), &[node]) && !keeps(node, None, &[controller]));
        assert!(keeps(controller, Some(node), &[node, controller]), "the files of split-config");
        assert!(keeps(controller, None, &[node]) && keeps(node, None, &[NodeId(2)]));
    }

    #[test]
    fn follower_may_stop_if_a_majority_stays() {
        let yes = ask(&healthy(), NodeId(2)).unwrap();
        assert!(yes.contains(
            "2 other voters are caught up (1, 3), 2 are needed. While it is down, 0 more can fail"
        ));
        let five = quorum(&[
            (NodeId(1), Some(0)),
            (NodeId(2), Some(1)),
            (NodeId(3), Some(1)),
            (NodeId(4), Some(1)),
            (NodeId(5), Some(5000)),
        ]);
        assert!(ask(&five, NodeId(2)).unwrap().contains("3 other voters"));
        assert!(ask(&five, NodeId(5)).unwrap().contains("1 more can fail"));
    }

    #[test]
    fn leader_may_stop_and_the_answer_names_it() {
        assert!(ask(&healthy(), NodeId(1)).unwrap().contains("is the leader"));
        assert!(!ask(&healthy(), NodeId(3)).unwrap().contains("is the leader"));
    }

    #[test]
    fn no_other_voter_may_stop_while_one_is_behind() {
        let one_down =
            quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(300)), (NodeId(3), Some(9000))]);
        let no = ask(&one_down, NodeId(2)).unwrap_err();
        assert!(
            no.contains("1 of 3 voters vote and have all")
                && no.contains("node 3 last caught up 9000")
        );
        let one_new = quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(300)), (NodeId(3), None)]);
        let no = ask(&one_new, NodeId(2)).unwrap_err();
        assert!(no.contains("node 3 has never caught up with this leader, 60 records behind"));
        // The one that is down anyway may be stopped.
        assert!(ask(&one_down, NodeId(3)).is_ok());
        // Accepting an outage does not help: that is for quorums that are too small by design.
        assert!(may_stop(&one_down, NodeId(2), true).is_err());
    }

    /// Under load a follower's log never ends where the leader's does.
    #[test]
    fn voter_with_all_committed_records_counts_while_it_fetches() {
        let mut busy = healthy();
        let slow = busy.voters.get_mut(&NodeId(3)).unwrap();
        slow.since_caught_up = Some(Duration::from_secs(9));
        assert!(ask(&busy, NodeId(2)).is_ok());
        // A voter that has died had everything when it did.
        busy.voters.get_mut(&NodeId(3)).unwrap().since_fetch = Some(Duration::from_secs(9));
        assert!(ask(&busy, NodeId(2)).is_err());
    }

    #[test]
    fn unreachable_voter_does_not_count_before_the_leader_notices() {
        let mut seen = healthy();
        seen.controllers.insert(NodeId(3), unreachable());
        let no = ask(&seen, NodeId(2)).unwrap_err();
        assert!(no.contains("node 3 does not answer at h:1 (connection refused)"), "{no}");
        assert!(ask(&seen, NodeId(3)).is_ok());
    }

    const THREE: &str = "1@h:1,2@h:2,3@h:3";

    /// A static quorum whose voters have these values of `controller.quorum.voters`.
    fn with_lists(lists: [Option<&str>; 3]) -> ObservedQuorum {
        let mut seen = healthy();
        seen.finalized.insert("metadata.version".to_owned(), 21);
        for (id, value) in (1..).zip(lists) {
            let value = value.map(str::to_owned);
            let setting = Setting { value, in_file: true, ..Setting::default() };
            let info = ControllerInfo {
                program: Program::Quorate,
                supported: BTreeMap::new(),
                settings: BTreeMap::from([("controller.quorum.voters".to_owned(), setting)]),
            };
            seen.controllers
                .insert(NodeId(id), Controller { address: format!("h:{id}"), info: Ok(info) });
        }
        seen
    }

    /// The quorum grows to five voters, and the followers have the new list already.
    #[test]
    fn leader_may_not_stop_before_a_successor_has_its_voters() {
        let five = format!("{THREE},4@h:4,5@h:5");
        assert!(ask(&with_lists([Some(THREE), Some(&five), Some(THREE)]), NodeId(1)).is_ok());
        let mut seen = with_lists([Some(THREE), Some(&five), Some(&five)]);
        let no = ask(&seen, NodeId(1)).unwrap_err();
        assert!(no.contains("of which 2 would be there, and needs 3"), "{no}");
        assert!(ask(&seen, NodeId(2)).is_ok(), "the leader continues with its own list");
        seen.observers = vec![replica(ReplicaKey { id: NodeId(4), directory_id: None }, Some(0))];
        assert!(ask(&seen, NodeId(1)).is_ok());
    }

    /// A roll that removes `controller.quorum.voters`: the first node is back, fetches, and does not vote.
    #[test]
    fn node_that_came_back_without_its_vote_stops_the_roll() {
        let seen = with_lists([Some(THREE), Some(THREE), None]);
        for next in [1, 2] {
            let no = ask(&seen, NodeId(next)).unwrap_err();
            assert!(no.contains("node 3 does not vote: kraft.version is 0"), "{no}");
            assert!(no.contains("1 of 3 voters vote"), "{no}");
        }
        // It may be restarted itself, with its setting.
        assert!(ask(&seen, NodeId(3)).is_ok());
    }

    #[test]
    fn both_halves_of_combined_node_are_named() {
        let mut seen = quorum(&[10_001, 10_002, 10_003].map(|id| (NodeId(id), Some(0))));
        seen.observers = vec![replica(ReplicaKey { id: NodeId(2), directory_id: None }, Some(0))];
        seen.controllers.insert(NodeId(2), unreachable());
        assert!(ask(&seen, NodeId(10_002)).unwrap().contains("--stop 2,10002"));
        assert!(ask(&seen, NodeId(2)).unwrap_err().contains("--stop 2,10002"));
        assert!(!ask(&seen, NodeId(10_003)).unwrap().contains("combined"));
        seen.voters.remove(&NodeId(10_003));
        assert!(may_stop(&seen, NodeId(10_002), true).unwrap().contains("--stop 2,10002"));
    }

    #[test]
    fn small_quorum_needs_consent() {
        let alone = quorum(&[(NodeId(1), Some(0))]);
        assert!(ask(&alone, NodeId(1)).unwrap_err().contains("--accept-outage"));
        assert!(may_stop(&alone, NodeId(1), true).is_ok());
        let two = quorum(&[(NodeId(1), Some(0)), (NodeId(2), Some(100))]);
        assert!(ask(&two, NodeId(2)).is_err() && may_stop(&two, NodeId(2), true).is_ok());
    }

    #[test]
    fn observer_may_stop_unless_it_is_a_broker() {
        let mut seen = healthy();
        let observer = |id| replica(ReplicaKey { id, directory_id: None }, Some(0));
        seen.observers = vec![observer(NodeId(7)), observer(NodeId(11))];
        seen.controllers.insert(NodeId(7), unreachable());
        assert!(ask(&seen, NodeId(7)).unwrap_err().contains("a broker may have the id"));
        let (program, supported, settings) = (Program::Quorate, BTreeMap::new(), BTreeMap::new());
        let info = Ok(ControllerInfo { program, supported, settings });
        seen.controllers.insert(NodeId(7), Controller { info, ..unreachable() });
        assert!(ask(&seen, NodeId(7)).is_ok());
        assert!(ask(&seen, NodeId(11)).unwrap_err().contains("it is a broker"));
        assert!(ask(&seen, NodeId(8)).unwrap_err().contains("its voters are 1, 2, 3"));
    }

    #[test]
    fn majority_of_every_voter_list_is_needed() {
        let tolerated = |caught_up: &[NodeId], lists: &[&[NodeId]]| {
            failures_tolerated(caught_up, lists.iter().copied())
        };
        assert_eq!(tolerated(&[1, 2, 3].map(NodeId), &[&[1, 2, 3].map(NodeId)]), 1);
        assert_eq!(
            tolerated(&[1, 2, 3].map(NodeId), &[&[1, 2, 3].map(NodeId), &[1, 4, 5].map(NodeId)]),
            -1
        );
        assert_eq!(tolerated(&[], &[&[NodeId(1)]]), -1);
    }
}
