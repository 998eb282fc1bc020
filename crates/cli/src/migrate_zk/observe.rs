//! Observes the brokers and the KRaft quorum of a cluster that migrates from ZooKeeper.

use crate::args::Parsed;
use crate::command_config::{client_options, node_options};
use crate::failure::Failure;
use crate::quorum::observe::{ask_each, observe};
use crate::shadow::arguments::Bootstrap;
use quorate_base::NodeId;
use quorate_client::{Brokers, LiveImage, Options, Quorum};
use quorate_config::Properties;
use quorate_ops::ObservedQuorum;
use quorate_ops::zookeeper::BrokerSettings;
use std::collections::BTreeMap;
use std::time::Duration;

/// The settings that contain the controllers' addresses.
const ADDRESSES: [&str; 2] = ["controller.quorum.bootstrap.servers", "controller.quorum.voters"];

/// A running quorum, or the reason why it was not observed.
pub enum SeenQuorum {
    NotConfigured,
    Unreachable(String),
    Running { observed: ObservedQuorum, live: Box<LiveImage> },
}

fn options() -> Options {
    Options { client_id: "quorate-migrate-zk".to_owned(), ..Options::default() }
}

/// The settings of all running brokers.
pub fn brokers(
    args: &Parsed,
    timeout: Duration,
) -> Result<BTreeMap<NodeId, Result<BrokerSettings, String>>, Failure> {
    let bootstrap = Bootstrap::from_args(args)?.addresses;
    let options = client_options(args, &bootstrap, options())?;
    let brokers = Brokers::connect(bootstrap.clone(), options.clone())?;
    let asked = ask_each(&Quorum::new(bootstrap, options, timeout), brokers.addresses().clone());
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
    Ok(settings.collect())
}

/// The quorum that the controller's file names, or else the brokers' settings.
pub fn quorum(
    args: &Parsed,
    controller_file: Option<&Properties>,
    brokers: &BTreeMap<NodeId, Result<BrokerSettings, String>>,
    timeout: Duration,
) -> Result<SeenQuorum, Failure> {
    let (addresses, options) = match controller_file {
        Some(file) => {
            let values = ADDRESSES.iter().filter_map(|name| Some(file.get(name)?.value.as_str()));
            (addresses(values), node_options(file, "--controllers", options())?)
        }
        None => {
            let all = brokers.values().flatten();
            let values = all.flat_map(|it| ADDRESSES.iter().filter_map(|name| it.get(*name)));
            let values = values.filter_map(|setting| setting.value.as_deref());
            // These brokers have named the controllers.
            let named_by = Bootstrap::from_args(args)?.addresses;
            (addresses(values), client_options(args, &named_by, options())?)
        }
    };
    if addresses.is_empty() {
        return Ok(SeenQuorum::NotConfigured);
    }
    let quorum = Quorum::new(addresses, options, timeout);
    // Before the migration the controllers do not run. So this does not wait for a leader.
    let attempts = quorum.describe_each();
    if attempts.iter().all(|(_, described)| described.is_err()) {
        let reasons = attempts.into_iter().filter_map(|(address, it)| Some((address, it.err()?)));
        let reasons: Vec<String> = reasons.map(|(at, why)| format!("{at}: {why}")).collect();
        return Ok(SeenQuorum::Unreachable(reasons.join("; ")));
    }
    let observed = observe(&quorum)?;
    let mut live = LiveImage::new(quorum.observer());
    if let Err(why) = live.catch_up(timeout) {
        return Ok(SeenQuorum::Unreachable(why.to_string()));
    }
    Ok(SeenQuorum::Running { observed, live: Box::new(live) })
}

/// `host:port` of all controllers in the values of [`ADDRESSES`].
fn addresses<'a>(values: impl Iterator<Item = &'a str>) -> Vec<String> {
    let entries = values.flat_map(|value| value.trim_matches(['[', ']']).split(','));
    let addresses = entries.map(|entry| entry.rsplit('@').next().unwrap_or_default().trim());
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
        let values = ["3@b:9093, 2@a:9093", "a:9093,[::1]:9093", "[]", ""];
        assert_eq!(addresses(values.into_iter()), ["[::1]:9093", "a:9093", "b:9093"]);
    }
}
