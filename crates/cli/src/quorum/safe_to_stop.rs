//! `quorate quorum safe-to-stop ID`: whether the quorum can do without a controller at this moment.

use super::leader::quorum_of;
use super::observe::observe;
use super::{questions, several, word_id};
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_base::NodeId;
use quorate_client::{LiveImage, Quorum};
use quorate_config::StorageConfig;
use quorate_controller::ControllerConfig;
use quorate_ops::stop_node::{may_stop_broker, own_brokers};
use quorate_ops::{ObservedQuorum, keeps_vote, may_stop};
use quorate_storage::{META_PROPERTIES, read_properties};
use serde_json::json;
use std::path::Path;
use std::time::Duration;

/// Prints the answer, and ends with 3 if it is no.
pub fn safe_to_stop(args: &Parsed) -> Result<(), Failure> {
    let id = word_id(args)?;
    let read = |file: &str| {
        let config = StorageConfig::from_properties(&read_properties(Path::new(file))?)?;
        Ok::<_, Failure>((file.to_owned(), config))
    };
    let next_configs = args.values("config").map(read).collect::<Result<Vec<_>, _>>()?;
    let doubts =
        String::from_iter(next_configs.iter().filter_map(|(file, it)| doubt(id, file, it)));
    let quorum = quorum_of(args)?;
    let mut live = LiveImage::new(quorum.observer());
    loop {
        let observed = observe(&quorum)?;
        several::check_one_cluster(&quorum, &observed.cluster_id)?;
        let verdict = next_configs
            .iter()
            .try_for_each(|(file, config)| keeps_vote(&observed, id, file, config))
            .and_then(|()| may_stop(&observed, id, args.has("accept-outage")))
            .and_then(|text| {
                Ok(text
                    + &beyond_vote(&quorum, &observed, &mut live, id, args.has("accept-outage"))?
                    + &doubts)
            });
        if verdict.is_err() && args.has("wait") && !quorum.is_over() {
            quorum.pause();
            continue;
        }
        let (may, text) = match &verdict {
            Ok(text) => (true, text),
            Err(text) => (false, text),
        };
        if args.has("json") {
            let is_leader = observed.leader_id == id;
            outln!("{}", json!({"id": id, "safeToStop": may, "isLeader": is_leader, "why": text}));
        } else {
            outln!("{}: {text}", if may { "yes" } else { "no" });
        }
        return if may { Ok(()) } else { Err(Failure { message: String::new(), exit_code: 3 }) };
    }
}

/// A sentence to append if a file may not be the one for the node's next start. It may only say how to connect, or come from
/// another machine.
fn doubt(id: NodeId, file: &str, config: &StorageConfig) -> Option<String> {
    if config.node_id != id {
        return Some(format!(
            ". {file} was not checked, because it is the file of node {}",
            config.node_id
        ));
    }
    let dir = &config.metadata_dir;
    let is_missing = dir.join(META_PROPERTIES).try_exists().is_ok_and(|it| !it);
    is_missing.then(|| {
        format!(". But {file} names {}, which is not formatted on this machine", dir.display())
    })
}

/// Judges what the controllers report. Returns a sentence to append, or why the answer is no. Only a combined node needs the metadata.
fn beyond_vote(
    quorum: &Quorum,
    observed: &ObservedQuorum,
    live: &mut LiveImage,
    id: NodeId,
    accept_outage: bool,
) -> Result<String, String> {
    questions::check_stop(observed, quorum.options(), id)?;
    let brokers = own_brokers(observed, &observed.reports);
    let Some(&broker) = brokers.get(&id) else { return Ok(String::new()) };
    let time =
        Duration::from_millis(quorum.left_ms().unsigned_abs().into()).max(questions::TIMEOUT);
    live.catch_up(time).map_err(|why| {
        format!("broker {broker} stops too, and its partitions cannot be read: {why}")
    })?;
    let mut config = ControllerConfig::default();
    if let Some(least) = observed.min_insync_replicas() {
        config.settings.min_insync_replicas = least;
    }
    may_stop_broker((live.image(), &config), &brokers, (id, broker), accept_outage)
        .map(|it| format!(". {it}"))
}
