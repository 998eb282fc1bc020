//! The controllers that a node's configuration, its metadata or the operator's session names.

use crate::args::Parsed;
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::shadow::arguments::Bootstrap;
use quorate_base::NodeId;
use quorate_client::{Options, host_port};
use quorate_config::StorageConfig;
use quorate_config::address::parse_voter;
use quorate_inspect::recover::{Answer, ProbeResult, probe};
use quorate_metadata::Image;
use quorate_storage::read_properties;
use std::path::Path;

/// A controller's address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// Its id; `None` for a bootstrap server.
    pub id: Option<NodeId>,
    /// `host:port`.
    pub address: String,
}

/// All of `controller.quorum.voters` and `controller.quorum.bootstrap.servers`.
pub fn configured(file: &Path) -> Result<Vec<Peer>, Failure> {
    let properties = read_properties(file)?;
    let list = |key: &str| -> Vec<String> {
        let value = properties.get(key).map(|it| it.value.clone()).unwrap_or_default();
        value.split(',').map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect()
    };
    let voters = list("controller.quorum.voters");
    let voters = voters.iter().filter_map(|text| parse_voter(text));
    let voters = voters.map(|it| Peer { id: Some(it.id), address: host_port(&it.host, it.port) });
    let servers = list("controller.quorum.bootstrap.servers").into_iter();
    Ok(voters.chain(servers.map(|address| Peer { id: None, address })).collect())
}

/// The same without the node itself, as far as its own file identifies it.
pub fn others(file: &Path, config: &StorageConfig) -> Result<Vec<Peer>, Failure> {
    let own = config.controller_listener.as_ref().map(|it| host_port(&it.host, it.port));
    let mut peers = configured(file)?;
    peers.retain(|it| it.id != Some(config.node_id) && Some(&it.address) != own.as_ref());
    Ok(peers)
}

/// The controllers that have registered. Only this shows where the voters of a static quorum were, if the operator has already
/// edited `controller.quorum.voters`.
pub fn registered(image: &Image) -> Vec<Peer> {
    let peers = image.cluster.controllers().flat_map(|it| {
        // This machine may reach only some of its listeners.
        it.listeners
            .iter()
            .map(|at| Peer { id: Some(it.id), address: host_port(&at.host, at.port) })
    });
    peers.collect()
}

/// Asks the addresses of `--cluster` or of the environment for a leader of this cluster, unless `probed` has one. The quorum may have moved to
/// voters that no given file knows. Other responses do not count: these addresses may belong to brokers or to another cluster.
pub fn add_leader_of_session(args: &Parsed, cluster_id: &str, probed: &mut Vec<ProbeResult>) {
    let is_leader = |it: &ProbeResult| matches!(it.answer, Answer::Leader { .. });
    if probed.iter().any(is_leader) {
        return;
    }
    let ask = || {
        let Some(Bootstrap { addresses, .. }) = Bootstrap::of_session(args)? else {
            return Ok(None);
        };
        let client = client_options(args, &addresses, Options::default())?;
        let mut answers =
            addresses.into_iter().flat_map(|it| probe(&[(None, it)], cluster_id, &client));
        Ok(answers.find(is_leader))
    };
    let found = ask().unwrap_or_else(|failure: Failure| {
        eprintln!(
            "note: the addresses of --cluster or of the environment were not asked: {}",
            failure.message
        );
        None
    });
    probed.extend(found);
}
