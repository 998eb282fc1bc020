//! `--stale-brokers` of `restore` and `recover`: brokers that the metadata counts as in sync, and that are not.

use crate::args::{Parsed, repeated};
use crate::failure::Failure;
use crate::shadow::arguments::election_rules;
use clap::Arg;
use quorate_base::NodeId;
use quorate_controller::ControllerConfig;
use quorate_inspect::{Inspection, StaleDisk};
use quorate_metadata::Image;
use std::collections::BTreeSet;

/// How many partitions are shown.
const NAMED: usize = 20;

/// Describes the option.
pub fn option() -> Arg {
    repeated(
        "stale-brokers",
        "ID,...",
        "Brokers that are gone, have a new disk, or fell behind after the last record: other in-sync replicas lead instead",
    )
}

/// The ids, in ascending order.
pub fn parse(parsed: &Parsed) -> Result<Vec<NodeId>, Failure> {
    parsed.brokers("stale-brokers").map(Vec::from_iter)
}

/// A mistyped id would leave the stale broker in sync.
pub fn check(ids: &[NodeId], image: &Image) -> Result<(), Failure> {
    let Some(id) = image.unknown_broker(ids) else { return Ok(()) };
    let known: Vec<NodeId> = image.cluster.brokers().map(|it| it.id).collect();
    Err(Failure::usage(format!("--stale-brokers: the metadata has no broker {id}, only {known:?}")))
}

/// Why the broker of this directory should be among the `named` ones. Continues a sentence that begins with the directory.
pub fn unnamed(directory: &Inspection, image: &Image, named: &[NodeId]) -> Option<String> {
    let disk = StaleDisk::find(directory, image).filter(|it| !named.contains(&it.broker))?;
    Some(format!(
        "{disk}. That broker could lead, and the others would delete what it lacks. Add --stale-brokers {}. If the broker still \
         has all its partitions, leave this directory out instead",
        disk.broker
    ))
}

/// Advice for a cluster with eligible leader replicas, whose brokers are all fenced.
pub const KEEP_MIN_ISR: &str = "change min.insync.replicas only after the partitions have leaders: an earlier change keeps them offline";

/// Completes "a partition has no leader until", after all brokers were fenced.
pub fn awaited(image: &Image) -> &'static str {
    match image.features.elr_enabled() {
        true => {
            "an in-sync replica is back that had shut down cleanly, or until all of them are back. With \
                 min.insync.replicas=1, it waits for the broker that led it last"
        }
        false => "the broker that led it last is back",
    }
}

/// A line about the partitions that still depend on a stale broker. Empty if there are none.
pub fn without_copy(partitions: &[String]) -> String {
    if partitions.is_empty() {
        return String::new();
    }
    format!(
        "WARNING: only stale or removed brokers are known to be in sync for {} partition(s): {}{}. Such a broker leads them if it \
         starts, and the others delete what it lacks. Before you start it, elect other leaders with quorate \
         elect, and name it in --lost-brokers\n",
        partitions.len(),
        partitions[..partitions.len().min(NAMED)].join(", "),
        if partitions.len() > NAMED { ", ..." } else { "" }
    )
}

/// The topics that any broker may lead under one of these voters. If there are none, the controller of `file` counts.
pub fn unclean_topics(
    image: &Image,
    file: Option<&str>,
    voters: &[NodeId],
) -> Result<Vec<String>, Failure> {
    let rules = file.map(election_rules).transpose()?.unwrap_or_default();
    let of = |node_id| {
        quorate_shadow::restore::unclean_topics(
            image,
            &ControllerConfig { node_id, ..rules.clone() },
        )
    };
    let ids = if voters.is_empty() { &[rules.node_id] } else { voters };
    Ok(Vec::from_iter(BTreeSet::from_iter(ids.iter().copied().flat_map(of))))
}

/// A line about the topics that any broker may lead. Empty if there are none.
pub fn unclean(topics: &[String]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    format!(
        "WARNING: these topics allow unclean elections. The first broker that starts leads them, even one in --stale-brokers, and \
         the others DELETE RECORDS that it lacks. To prevent that, start the controllers, and set \
         unclean.leader.election.enable=false with kafka-configs.sh --bootstrap-controller before you start a broker: {}\n",
        topics.join(", ")
    )
}
