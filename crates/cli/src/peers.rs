//! The controllers that a node's configuration, its metadata or the operator's session names.

use crate::args::Parsed;
use crate::command_config::{client_options, session_options};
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

/// Also asks the controllers that `--cluster` or the environment leads to, unless `probed` has a leader. The quorum may have moved to voters
/// that no given file knows. Brokers and other clusters are left out.
pub fn add_session(args: &Parsed, cluster_id: &str, probed: &mut Vec<ProbeResult>) {
    if probed.iter().any(|it| matches!(it.answer, Answer::Leader { .. })) {
        return;
    }
    let ask = || {
        let Some(session) = Bootstrap::of_session(args)? else { return Ok(Vec::new()) };
        let mut client = session_options(args, &session.addresses)?;
        let controllers = session.controllers(&client);
        // The node's login goes to no address that a broker has named.
        if controllers == session.addresses {
            client = client_options(args, &controllers, Options::default())?;
        }
        let is_new = |address: &String| probed.iter().all(|it| it.address != *address);
        let addresses = controllers.into_iter().filter(is_new);
        Ok(probe(&Vec::from_iter(addresses.map(|it| (None, it))), cluster_id, &client))
    };
    let mut found = ask().unwrap_or_else(|failure: Failure| {
        eprintln!(
            "note: the addresses of --cluster or of the environment were not asked: {}",
            failure.message
        );
        Vec::new()
    });
    found.retain(|it| !matches!(it.answer, Answer::NotThisQuorum(_)));
    probed.extend(found);
}
