//! Observes the brokers and the KRaft quorum of a cluster that migrates from ZooKeeper.

use crate::args::Parsed;
use crate::command_config::{client_options, node_options};
use crate::failure::Failure;
use crate::quorum::observe::{ask_each, observe_from};
use crate::quorum::questions::TIMEOUT;
use crate::shadow::arguments::Bootstrap;
use quorate_base::NodeId;
use quorate_client::{Brokers, ClientError, LiveError, LiveImage, Options, Quorum};
use quorate_config::Properties;
use quorate_metadata::{LogEventKind, ZkMigration};
use quorate_ops::ObservedQuorum;
use quorate_ops::zookeeper::{BrokerReports, BrokerSettings};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::{ListPartitionReassignmentsRequest, MetadataRequest};
use quorate_server::driver::clock::wall_ms;
use quorate_zookeeper::ClusterState;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The settings that contain the controllers' addresses.
const ADDRESSES: [&str; 2] = ["controller.quorum.bootstrap.servers", "controller.quorum.voters"];

/// How long the quorum may have no leader while its log is read.
const ELECTION: Duration = Duration::from_secs(2);

/// The settings of each running broker, or why it does not show them.
pub type Settings = BTreeMap<NodeId, Result<BrokerSettings, String>>;

/// A running quorum, or the reason why it was not observed.
pub enum SeenQuorum {
    NotConfigured,
    Unreachable { why: String, responding: Vec<String> },
    Running { observed: ObservedQuorum, live: Box<LiveImage>, leader_age: Option<Duration> },
}

/// The options of all connections, before any file is read.
pub fn options() -> Options {
    Options { client_id: "quorate-migrate-zk".to_owned(), ..Options::default() }
}

/// The settings of all running brokers, and what else they report. During a rollback, `rollback` has the state of ZooKeeper.
pub fn brokers(
    args: &Parsed,
    rollback: Option<&ClusterState>,
    timeout: Duration,
) -> Result<(Settings, BrokerReports), Failure> {
    let bootstrap = Bootstrap::from_args(args)?.addresses;
    let mut options = client_options(args, &bootstrap, options())?;
    options.connect_timeout = options.connect_timeout.min(timeout);
    options.request_timeout = timeout;
    let mut brokers = Brokers::connect(bootstrap.clone(), options.clone())?;
    let asked = ask_each(&Quorum::new(bootstrap, options, timeout), brokers.addresses().clone());
    let topics = rollback.is_none().then(Vec::new);
    let metadata = brokers.call_any(MetadataRequest { topics, ..Default::default() })?;
    let leader_epochs = metadata.topics.iter().flat_map(|topic| {
        let name = topic.name.as_ref().map(ToString::to_string).unwrap_or_default();
        topic.partitions.iter().map(move |it| ((name.clone(), it.partition_index), it.leader_epoch))
    });
    // A new controller responds to this when it has read ZooKeeper and has begun to tell the brokers.
    let controller = rollback.and_then(|it| it.controller).filter(|it| it.kraft_epoch.is_none());
    let controller_is_starting = controller.is_some_and(|it| {
        let response = brokers.call(it.id, ListPartitionReassignmentsRequest::default(), i16::MAX);
        !response.is_ok_and(|it| it.error_code != ErrorCode::NotController.code())
    });
    let reports = BrokerReports {
        controller_is_starting,
        cluster_id: metadata.cluster_id.as_ref().map(ToString::to_string),
        silent: asked.iter().filter(|(_, it)| it.info.is_err()).map(|(id, _)| *id).collect(),
        leader_epochs: leader_epochs.collect(),
        control_faults: BTreeMap::new(),
    };
    let settings = asked.into_iter().map(|(id, broker)| {
        let settings = broker.info.and_then(|info| match info.settings.is_empty() {
            true => {
                Err("this command may not see them. Grant its user DescribeConfigs on the cluster"
                    .to_owned())
            }
            false => Ok(info.settings),
        });
        (id, settings)
    });
    Ok((settings.collect(), reports))
}

/// The quorum that the controller's file names, or else the brokers' settings. With `known`, it tries the addresses from all
/// sources, and stores them in `known`.
pub fn quorum(
    args: &Parsed,
    controller_file: Option<&Properties>,
    brokers: &Settings,
    mut known: Option<&mut BTreeSet<String>>,
    timeout: Duration,
) -> Result<SeenQuorum, Failure> {
    let all = brokers.values().flatten();
    let values = all.flat_map(|it| ADDRESSES.iter().filter_map(|name| it.get(*name)));
    let of_brokers = addresses(values.filter_map(|setting| setting.value.as_deref()));
    let (mut addresses, options) = match controller_file {
        Some(file) => {
            let values = ADDRESSES.iter().filter_map(|name| Some(file.get(name)?.value.as_str()));
            (addresses(values), node_options(file, "--controllers", options())?)
        }
        None => {
            // These brokers have named the controllers.
            let named_by = Bootstrap::from_args(args)?.addresses;
            (of_brokers.clone(), client_options(args, &named_by, options())?)
        }
    };
    if let Some(known) = known.as_deref_mut() {
        known.extend(addresses.into_iter().chain(of_brokers));
        addresses = known.iter().cloned().collect();
    }
    if addresses.is_empty() {
        return Ok(SeenQuorum::NotConfigured);
    }
    let quorum = Quorum::new(addresses, options, timeout);
    let (mut described, mut reasons, mut responding) = (None, Vec::new(), Vec::new());
    // Before the migration the controllers do not run. So this does not wait for a leader.
    for (at, result) in quorum.describe_each() {
        if !matches!(&result, Err(ClientError::Connect { address, .. }) if *address == at) {
            responding.push(at.clone());
        }
        match result {
            Ok(it) => described = Some(it),
            Err(why) => reasons.push(format!("{at}: {why}")),
        }
    }
    let Some(mut described) = described else {
        return Ok(SeenQuorum::Unreachable { why: reasons.join("; "), responding });
    };
    let observed = observe_from(&quorum, &mut described, TIMEOUT);
    if let Some(known) = known {
        let voters = observed.controllers.iter().filter(|(id, _)| observed.voters.contains_key(id));
        known.extend(voters.map(|(_, it)| it.address.clone()));
    }
    let (mut live, started) = (LiveImage::new(quorum.observer()), Instant::now());
    loop {
        match live.catch_up(ELECTION) {
            Ok(()) => {
                let is_new = live.image().zk_migration == Some(ZkMigration::BeforeCopy);
                let leader_age = is_new.then(|| leader_age(&quorum, &observed));
                return Ok(SeenQuorum::Running { observed, live: Box::new(live), leader_age });
            }
            // A long log takes more time.
            Err(LiveError::OutOfReach(_)) if started.elapsed() < timeout => {}
            Err(why) => {
                let why = why.to_string().replace('\n', "; ");
                return Ok(SeenQuorum::Unreachable { why, responding });
            }
        }
    }
}

/// The time since the newest epoch began, by the leader's clock; zero if there is no leader now. It reads the log again, which is
/// short before the copy.
fn leader_age(quorum: &Quorum, observed: &ObservedQuorum) -> Duration {
    let mut began_ms = None;
    let read = LiveImage::new(quorum.observer()).report(ELECTION, &mut |event| {
        if matches!(event.kind, LogEventKind::Leader(_) | LogEventKind::Snapshot(_)) {
            began_ms = Some(event.time_ms);
        }
    });
    let now_ms = wall_ms().saturating_add(observed.clock_ahead_ms.unwrap_or(0));
    let age_ms = began_ms.filter(|_| read.is_ok()).map_or(0, |it| now_ms.saturating_sub(it));
    Duration::from_millis(age_ms.try_into().unwrap_or(0))
}

/// `host:port` of all controllers in the values of [`ADDRESSES`].
fn addresses<'a>(values: impl Iterator<Item = &'a str>) -> Vec<String> {
    // A broker reports some lists in brackets. An IPv6 address begins with one too.
    let lists =
        values.map(|it| it.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(it));
    let entries = lists.flat_map(|it| it.split(','));
    let addresses = entries.map(quorate_config::address::controller_address);
    let mut addresses: Vec<String> =
        addresses.filter(|it| !it.is_empty()).map(str::to_owned).collect();
    addresses.sort();
    addresses.dedup();
    addresses
}

#[cfg(test)]
mod tests {
    use super::addresses;

    #[test]
    fn addresses_of_static_and_dynamic_quorums() {
        let values = ["3@b:9093, 2@a:9093", "[::1]:9093,a:9093", "[]", ""];
        assert_eq!(addresses(values.into_iter()), ["[::1]:9093", "a:9093", "b:9093"]);
    }
}
