//! The controllers that a node's configuration, its metadata or the operator's session names.

use crate::args::Parsed;
use crate::command_config::session_options;
use crate::failure::Failure;
use crate::shadow::arguments::Bootstrap;
use quorate_base::NodeId;
use quorate_client::{Options, host_port};
use quorate_config::StorageConfig;
use quorate_config::address::{controller_address, parse_host_port, parse_voter};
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

/// All of `controller.quorum.voters` and `controller.quorum.bootstrap.servers`. Fails if an entry has no address: a running
/// controller would count as gone.
pub fn configured(file: &Path) -> Result<Vec<Peer>, Failure> {
    let properties = read_properties(file)?;
    let mut peers = Vec::new();
    for key in ["controller.quorum.voters", "controller.quorum.bootstrap.servers"] {
        for entry in properties.get(key).into_iter().flat_map(|it| quorate_config::parts(&it.value))
        {
            let Some((host, port)) = parse_host_port(controller_address(entry)) else {
                let file = file.display();
                return Err(Failure::usage(format!("{file}: {key}: \"{entry}\" has no host:port")));
            };
            peers.push(Peer {
                id: parse_voter(entry).map(|it| it.id),
                address: host_port(&host, port),
            });
        }
    }
    Ok(peers)
}

/// The address of the node's own controller listener.
pub fn own_address(config: &StorageConfig) -> Option<String> {
    config.controller_listener.as_ref().map(|it| host_port(&it.host, it.port))
}

/// [`configured`] without the node itself, as far as its own file identifies it.
pub fn others(file: &Path, config: &StorageConfig) -> Result<Vec<Peer>, Failure> {
    let own = own_address(config);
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
/// that no given file knows. Brokers and other clusters are left out. Fails if the session's own settings are wrong.
///
/// Returns the login that has got the added answers. A broker may have named their addresses, so no other login may go there.
pub fn add_session(
    args: &Parsed,
    cluster_id: &str,
    probed: &mut Vec<ProbeResult>,
) -> Result<Option<Options>, Failure> {
    if probed.iter().any(|it| matches!(it.answer, Answer::Leader { .. })) {
        return Ok(None);
    }
    let Some(session) = Bootstrap::of_any_session(args)? else { return Ok(None) };
    let client = session_options(args, &session.addresses)?;
    // A controller that has denied the node's login may take that of the session.
    let is_settled = |address: &String| {
        probed
            .iter()
            .any(|it| it.address == *address && !matches!(it.answer, Answer::AccessDenied(_)))
    };
    let addresses = session.controllers(&client).into_iter().filter(|it| !is_settled(it));
    let mut found = probe(&Vec::from_iter(addresses.map(|it| (None, it))), cluster_id, &client);
    found.retain(|it| match it.answer {
        Answer::Leader { .. } => true,
        Answer::NotThisQuorum(_) => false,
        _ => probed.iter().all(|known| known.address != it.address),
    });
    probed.extend(found);
    Ok(Some(client))
}
