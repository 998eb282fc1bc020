//! `quorate quorum add-controller` and `remove-controller` (KIP-853).

use super::leader::{quorum_of, refused};
use super::observe::{observe_from, of_leader};
use super::{node_id, questions, several};
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_base::{NodeId, ReplicaKey, Uuid};
use quorate_client::{ClientError, DescribedQuorum, Quorum, host_port};
use quorate_config::StorageConfig;
use quorate_config::address::{is_all_interfaces, parse_listener};
use quorate_ops::calls::rest_takes_connections;
use quorate_ops::names::printable;
use quorate_ops::report::{NodeReport, Question};
use quorate_ops::stop_node::{
    is_follower_without_vote, migration_can_continue, saves_slowly, voters_are_known,
};
use quorate_ops::voter_changes::{
    has_own_id, leader_adds_unchecked, leader_removes_unchecked, may_add, may_remove,
};
use quorate_ops::{ObservedQuorum, majority};
use quorate_protocol::messages::add_raft_voter_request::Listener;
use quorate_protocol::messages::describe_quorum_response;
use quorate_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode};
use quorate_storage::{FileDisk, MetaProperties, read_properties};
use std::path::Path;

/// A controller that is to become a voter.
pub struct NewVoter {
    pub id: NodeId,
    pub directory_id: Uuid,
    listeners: Vec<Listener>,
    /// The cluster of its directory, if that was read.
    cluster_id: Option<String>,
}

/// Why the voter set was not changed.
pub enum ChangeError {
    /// The connection failed, so the result of the request is unknown.
    Connection(ClientError),
    /// The leader refused the change.
    Refused { code: i16, why: String },
}

impl ChangeError {
    /// Converts the error. `what` describes the attempted change.
    pub fn failure(self, what: &str) -> Failure {
        match self {
            ChangeError::Connection(error) => error.into(),
            ChangeError::Refused { code, why } if code == ErrorCode::NotLeaderOrFollower.code() => {
                Failure::failed(format!(
                    "the leader has lost its leadership while it tried to {what} ({why}). The change may have taken effect. Stop \
                     no controller and delete no directory before `quorate status` shows a leader and its voters"
                ))
            }
            // Quorate's leaders say if they have not appended the change. Kafka's do not.
            ChangeError::Refused { code, why }
                if code == ErrorCode::RequestTimedOut.code()
                    && !why.contains("nothing was changed") =>
            {
                Failure::failed(format!(
                    "cannot {what}: {why}. The change may have taken effect. Stop no controller and delete no directory \
                     before `quorate status` shows a leader and its voters"
                ))
            }
            ChangeError::Refused { why, .. } => Failure::failed(format!("cannot {what}: {why}")),
        }
    }
}

impl std::fmt::Display for ChangeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ChangeError::Connection(error) => error.fmt(f),
            ChangeError::Refused { why, .. } => f.write_str(why),
        }
    }
}

/// Asks the leader to make a running observer a voter.
pub fn add_voter(
    described: &mut DescribedQuorum,
    voter: &NewVoter,
    timeout_ms: i32,
) -> Result<(), ChangeError> {
    check_cluster(described, voter).map_err(|why| ChangeError::Refused {
        code: ErrorCode::InconsistentClusterId.code(),
        why,
    })?;
    let request = AddRaftVoterRequest {
        cluster_id: Some(described.cluster_id.as_str().into()),
        timeout_ms,
        voter_id: voter.id.0,
        voter_directory_id: voter.directory_id,
        listeners: voter.listeners.clone(),
        ack_when_committed: true,
        ..Default::default()
    };
    change(described, &AnyRequest::AddRaftVoter(request))
}

fn check_cluster(described: &DescribedQuorum, voter: &NewVoter) -> Result<(), String> {
    match voter.cluster_id.as_ref().filter(|it| **it != described.cluster_id) {
        None => Ok(()),
        Some(own) => Err(format!(
            "its directory belongs to cluster {own}, but this quorum to cluster {}",
            described.cluster_id
        )),
    }
}

/// Asks the leader to make a voter an observer.
pub fn remove_voter(
    described: &mut DescribedQuorum,
    id: NodeId,
    directory_id: Uuid,
) -> Result<(), ChangeError> {
    let request = RemoveRaftVoterRequest {
        cluster_id: Some(described.cluster_id.as_str().into()),
        voter_id: id.0,
        voter_directory_id: directory_id,
        ..Default::default()
    };
    change(described, &AnyRequest::RemoveRaftVoter(request))
}

fn change(described: &mut DescribedQuorum, request: &AnyRequest) -> Result<(), ChangeError> {
    let answer = described.leader.connection().send(request).map_err(ChangeError::Connection)?;
    let (code, message) = match answer {
        AnyResponse::AddRaftVoter(it) => (it.error_code, it.error_message),
        AnyResponse::RemoveRaftVoter(it) => (it.error_code, it.error_message),
        other => {
            let why = format!("another answer: {:?}", other.api_key());
            return Err(ChangeError::Connection(ClientError::Unexpected(why)));
        }
    };
    refused(code, message.as_deref()).map_err(|why| ChangeError::Refused { code, why })
}

/// Makes a running observer a voter.
pub fn add(args: &Parsed) -> Result<(), Failure> {
    if args.value("config").is_some() {
        args.refuse(
            &["id", "directory-id", "endpoint"],
            "next to --config, which names the node to add",
        )?;
    }
    let quorum = quorum_of(args)?;
    let named = args.has("id");
    // Kafka's tool takes the node's file by --command-config.
    let file = args.value("config").or_else(|| args.value("command-config").filter(|_| !named));
    let voter = match file {
        Some(file) => from_file(Path::new(file), false)?,
        None => from_options(args)?,
    };
    let (id, directory) = (voter.id, voter.directory_id);
    let endpoints: Vec<String> = voter
        .listeners
        .iter()
        .map(|l| format!("{}://{}", l.name, host_port(&l.host, l.port)))
        .collect();
    let what = format!("controller {id} with directory id {directory} and endpoints: ");
    let what = what + &endpoints.join(", ");
    let mut described = several::describe_only_one(&quorum)?;
    check_addition(&quorum, &of_leader(&mut described), &voter)
        .map_err(|why| Failure { message: format!("refused, because {why}"), exit_code: 3 })?;
    let cannot = |why: String| Failure::failed(format!("cannot add {what}: {why}"));
    let seen = of_leader(&mut described);
    let runs = |id| seen.voters.get(&id).is_some_and(|it| seen.is_caught_up(it));
    // Quorate's leader gives its own reason.
    let is_free = check_address_is_free(&voter, &described.nodes, runs);
    if args.has("dry-run") {
        check_as_leader(&quorum, &mut described, &voter).and(is_free).map_err(cannot)?;
        outln!("DRY RUN of adding {what}");
        return Ok(());
    }
    if check_cluster(&described, &voter).is_ok()
        && leader_adds_unchecked(&observe_from(&quorum, &mut described, questions::TIMEOUT), id)
    {
        is_free.map_err(cannot)?;
        let key = ReplicaKey { id, directory_id: Some(directory) };
        let mut is_told = false;
        // The checks above wait for each controller that hangs.
        described = quorum.describe()?;
        // Only what the leader sees counts: this machine need not reach the other voters. A new node may still catch up.
        while let Err(why) = may_add(&of_leader(&mut described), key) {
            if quorum.is_over() {
                return Err(cannot(why));
            }
            if !std::mem::replace(&mut is_told, true) {
                eprintln!("waiting: {why}");
            }
            quorum.pause();
            described = quorum.describe()?;
        }
    }
    add_voter(&mut described, &voter, quorum.timeout_ms())
        .map_err(|error| error.failure(&format!("add {what}")))?;
    outln!("Added {what}");
    Ok(())
}

/// Kafka's leader adds a voter at any address that responds, and exits when it calls itself there. A new voter may take the address of
/// one that is gone.
fn check_address_is_free(
    voter: &NewVoter,
    nodes: &[describe_quorum_response::Node],
    runs: impl Fn(NodeId) -> bool,
) -> Result<(), String> {
    let Some(new) = voter.listeners.first() else { return Ok(()) };
    let has_address = |node: &&describe_quorum_response::Node| {
        node.listeners
            .iter()
            .any(|it| it.port == new.port && it.host.eq_ignore_ascii_case(&new.host))
    };
    let mut owners = nodes.iter().filter(has_address).map(|it| NodeId(it.node_id));
    owners.find(|id| *id != voter.id && runs(*id)).map_or(Ok(()), |id| {
        Err(format!(
            "voter {id} runs, and has the address {}. Each voter needs an address of its own: check advertised.listeners",
            host_port(&new.host, new.port)
        ))
    })
}

/// The checks that no leader makes, or only Quorate's.
pub fn check_addition(
    quorum: &Quorum,
    observed: &ObservedQuorum,
    voter: &NewVoter,
) -> Result<(), String> {
    let id = voter.id;
    has_own_id(observed, ReplicaKey { id, directory_id: Some(voter.directory_id) })?;
    let Some(address) = voter.listeners.first().map(|it| host_port(&it.host, it.port)) else {
        return Ok(());
    };
    // Only the leader has to reach it.
    let Ok(mut connection) = questions::connect(&address, quorum.options()) else { return Ok(()) };
    // Kafka's leader would make it a voter, and the broker would exit.
    if connection.is_broker() {
        return Err(format!(
            "a broker responds at {address}. Only a controller can be a voter: name the controller's file with --config"
        ));
    }
    // A new voter saves its epoch at once, and exits if that fails. The quorum may need it from then on.
    // `replace-controller` removes the voter with the same id first.
    let others = observed.voters.values().filter(|it| it.key.id != id);
    let working = others.clone().filter(|it| observed.is_caught_up(it)).count();
    let is_spare = working >= majority(others.count() + 1);
    loop {
        let report =
            questions::ask::<NodeReport>(&mut connection, Question::Report).unwrap_or_default();
        if let Some(why) = &report.unwritable {
            return Err(format!("controller {id} could not save a vote: {}", printable(why)));
        }
        // A leader that needs the new voter at once resigns while that saves its epoch.
        if is_spare || !report.may_save_slowly {
            return Ok(());
        }
        saves_slowly(id, &report).map_or(Ok(()), Err)?;
        if quorum.is_over() {
            return Err(format!("the disk of controller {id} has just been slow. Try again"));
        }
        quorum.pause();
    }
}

/// The checks that the leader makes before it adds a voter. This machine calls the voter in the leader's place.
fn check_as_leader(
    quorum: &Quorum,
    described: &mut DescribedQuorum,
    voter: &NewVoter,
) -> Result<(), String> {
    check_cluster(described, voter)?;
    let (id, observed) = (voter.id, observe_from(quorum, described, questions::TIMEOUT));
    may_add(&observed, ReplicaKey { id, directory_id: Some(voter.directory_id) })?;
    check_listeners(described, voter.listeners.iter().map(|it| it.name.as_str()))?;
    check_address(quorum, &observed.cluster_id, voter)
}

/// Checks that a new voter with these listeners has one in common with the leader.
pub fn check_listeners<'a>(
    described: &DescribedQuorum,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<(), String> {
    let leader = described.nodes.iter().filter(|it| it.node_id == described.quorum.leader_id);
    let used: Vec<&str> = leader.flat_map(|it| &it.listeners).map(|it| it.name.as_str()).collect();
    if used.is_empty() || names.any(|name| used.iter().any(|it| it.eq_ignore_ascii_case(name))) {
        return Ok(());
    }
    Err(format!(
        "the new voter has none of the leader's listeners {used:?}. Correct controller.listener.names"
    ))
}

/// Checks that the new voter itself responds at its address.
pub fn check_address(quorum: &Quorum, cluster_id: &str, voter: &NewVoter) -> Result<(), String> {
    let (id, Some(first)) = (voter.id, voter.listeners.first()) else { return Ok(()) };
    let address = host_port(&first.host, first.port);
    let is_other = questions::connect(&address, quorum.options())
        .and_then(|mut it| {
            if it.is_broker() {
                return Ok(true);
            }
            it.is_other_replica(cluster_id, id, voter.directory_id).map_err(|it| it.to_string())
        })
        .map_err(|why| format!("node {id} cannot be reached at {address} ({why})"))?;
    if is_other {
        return Err(format!(
            "a broker or another controller than {id} responds at {address}, or one with another directory"
        ));
    }
    Ok(())
}

/// Makes a voter an observer.
pub fn remove(args: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(args)?;
    let (id, directory_id) = key(args)?;
    let mut described = several::describe_only_one(&quorum)?;
    let observed = observe_from(&quorum, &mut described, questions::TIMEOUT);
    check_removal(&quorum, &observed, id)?;
    let what = format!("remove controller {id} with directory id {directory_id}");
    let key = ReplicaKey { id, directory_id: Some(directory_id) };
    if args.has("dry-run") || leader_removes_unchecked(&observed, key) {
        // The checks above wait for each controller that hangs, and a voter can fail meanwhile.
        described = quorum.describe()?;
        let now = ObservedQuorum {
            controllers: observed.controllers.clone(),
            ..of_leader(&mut described)
        };
        may_remove(&observed, key)
            .and_then(|()| may_remove(&now, key))
            .map_err(|why| Failure::failed(format!("cannot {what}: {why}")))?;
    }
    if args.has("dry-run") {
        outln!("DRY RUN of removing KRaft controller {id} with directory id {directory_id}");
        return Ok(());
    }
    remove_voter(&mut described, id, directory_id).map_err(|error| error.failure(&what))?;
    outln!("Removed KRaft controller {id} with directory id {directory_id}");
    let voters = described.quorum.current_voters.iter().map(|it| NodeId(it.replica_id));
    let left: Vec<NodeId> = voters.filter(|it| *it != id).collect();
    if majority(left.len()) >= left.len() {
        eprintln!(
            "note: the voters are {left:?} now. If one of them stops, there is no active controller. Three voters tolerate \
             one failure: add another with quorate quorum add-controller"
        );
    }
    Ok(())
}

/// The leader checks that the other voters have caught up. Only they know whether they can save votes, and call each other.
fn check_removal(quorum: &Quorum, observed: &ObservedQuorum, id: NodeId) -> Result<(), Failure> {
    if observed.is_static() || !observed.voters.contains_key(&id) {
        return Ok(());
    }
    if is_follower_without_vote(observed, id) {
        return Ok(());
    }
    let needed = majority(observed.voters.len() - 1);
    voters_are_known(observed, id)
        .map_err(|why| Failure { message: format!("refused: {why}"), exit_code: 3 })?;
    let rest = questions::check_rest(observed, quorum.options(), id, needed);
    let rest = rest.and_then(|()| rest_takes_connections(observed, id, needed));
    rest.and_then(|()| migration_can_continue(&observed.reports, id)).map_err(|why| Failure {
        message: format!("refused, because the quorum needs controller {id}: {why}"),
        exit_code: 3,
    })
}

/// The controller of a properties file, with the directory id that its format gave it.
pub fn from_file(file: &Path, is_static: bool) -> Result<NewVoter, Failure> {
    let config = StorageConfig::from_properties(&read_properties(file)?)?;
    let shown = file.display();
    if !config.is_controller {
        return Err(Failure::usage(format!("{shown}: process.roles has no controller")));
    }
    let listeners = advertised_listeners(file, &config, is_static)?;
    let dir = &config.metadata_dir;
    let meta = MetaProperties::load(&FileDisk, dir)?.ok_or_else(|| {
        Failure::failed(format!(
            "{} is not formatted. For a new controller: quorate storage format --no-initial-controllers. After a \
             lost disk: quorate quorum replace-controller --config {shown} (\"A disk is lost\" in \
             docs/guide/drills.md)",
            dir.display()
        ))
    })?;
    if meta.node_id != config.node_id {
        let (found, expected) = (meta.node_id, config.node_id);
        return Err(Failure::failed(format!(
            "{} belongs to node {found}, but {shown} says node.id={expected}",
            dir.display()
        )));
    }
    let directory_id = meta.directory_id.ok_or_else(|| {
        Failure::failed(format!("{} has no directory.id: start the node once", dir.display()))
    })?;
    Ok(NewVoter { id: config.node_id, directory_id, listeners, cluster_id: Some(meta.cluster_id) })
}

/// The addresses that the controller of this file would have in the voter set. A static quorum has them in its configuration.
pub fn advertised_listeners(
    file: &Path,
    config: &StorageConfig,
    is_static: bool,
) -> Result<Vec<Listener>, Failure> {
    if is_static {
        return Ok(Vec::new());
    }
    let shown = file.display();
    let listener = config.controller_listener.clone().ok_or_else(|| {
        Failure::usage(format!("{shown}: listeners has none of controller.listener.names"))
    })?;
    if is_all_interfaces(&listener.host) {
        return Err(Failure::usage(format!(
            "{shown}: {} has no host that others can dial; set advertised.listeners",
            listener.name
        )));
    }
    Ok(vec![wire(listener)])
}

fn from_options(args: &Parsed) -> Result<NewVoter, Failure> {
    let (id, directory_id) = key(args)?;
    let mut listeners = Vec::new();
    for text in args.values("endpoint") {
        let listener = parse_listener(text).filter(|l| !l.host.is_empty() && l.port > 0);
        listeners.push(wire(listener.ok_or_else(|| {
            Failure::usage(format!("--endpoint: {text} is not NAME://HOST:PORT"))
        })?));
    }
    if listeners.is_empty() {
        return Err(Failure::usage(
            "add-controller needs --config, or --id, --directory-id and --endpoint",
        ));
    }
    Ok(NewVoter { id, directory_id, listeners, cluster_id: None })
}

fn wire(listener: quorate_config::address::Listener) -> Listener {
    Listener {
        name: listener.name.as_str().into(),
        host: listener.host.as_str().into(),
        port: listener.port,
        ..Default::default()
    }
}

fn key(args: &Parsed) -> Result<(NodeId, Uuid), Failure> {
    let id = args.value("id").ok_or_else(|| Failure::usage("--id is required"))?;
    let directory = args.value("directory-id");
    let directory = directory.ok_or_else(|| Failure::usage("--directory-id is required"))?;
    let parsed = directory.parse().ok().filter(|id: &Uuid| !id.is_zero());
    let parsed = parsed.ok_or_else(|| {
        Failure::usage(format!(
            "--directory-id: {directory} is not a directory id; the node's meta.properties has it"
        ))
    })?;
    Ok((node_id(id)?, parsed))
}

#[test]
fn voter_that_zookeeper_brokers_need_is_not_removed() {
    use quorate_ops::{Replica, health::TimedReport};
    let voter = |id| {
        let directory_id = Some(quorate_base::Uuid::from_u128(7));
        let (key, now) = (ReplicaKey { id, directory_id }, Some(Default::default()));
        (id, Replica { key, log_end: Some(1), since_fetch: now, since_caught_up: now })
    };
    let report = NodeReport { is_last_with_migration: true, ..Default::default() };
    let observed = ObservedQuorum {
        cluster_id: "a".to_owned(),
        leader_id: NodeId(1),
        leader_epoch: 1,
        high_watermark: Some(1),
        clock_ahead_ms: None,
        finalized: [("kraft.version".to_owned(), 1)].into(),
        voters: [1, 2, 3].map(NodeId).map(voter).into(),
        observers: Vec::new(),
        controllers: Default::default(),
        reports: [(NodeId(2), Ok(TimedReport { report, ..Default::default() }))].into(),
    };
    let quorum = Quorum::new(Vec::new(), Default::default(), Default::default());
    let refusal = |id| check_removal(&quorum, &observed, NodeId(id)).err().map(|it| it.message);
    assert!(refusal(2).is_some_and(|it| it.contains("ZooKeeper mode")));
    assert_eq!(refusal(3), None);
}

#[cfg(test)]
#[test]
fn address_of_a_running_voter_is_taken() {
    let listener =
        describe_quorum_response::Listener { host: "C1".into(), port: 9093, ..Default::default() };
    let nodes = [describe_quorum_response::Node {
        node_id: 1,
        listeners: vec![listener],
        ..Default::default()
    }];
    let is_free = |host: &str, runs| {
        let listeners = vec![Listener { host: host.into(), port: 9093, ..Default::default() }];
        let voter =
            NewVoter { id: NodeId(2), directory_id: Uuid::ZERO, listeners, cluster_id: None };
        check_address_is_free(&voter, &nodes, |_| runs).is_ok()
    };
    assert_eq!(
        [is_free("c1", true), is_free("c1", false), is_free("c2", true)],
        [false, true, true]
    );
}
