//! Whether the node that a configuration describes can be a voter of the quorum that was found.

use super::CONNECT_TIMEOUT;
use super::directory::{Directories, refused};
use super::last_copy::live_image;
use crate::failure::Failure;
use crate::peers;
use crate::quorum::several::QuorumKey;
use quorate_base::NodeId;
use quorate_client::{DescribedQuorum, Quorum};
use quorate_config::StorageConfig;
use quorate_metadata::Image;
use quorate_ops::{ObservedQuorum, keeps_vote};
use std::path::Path;

/// The configuration must be of the same kind as the quorum, or the node could not become a voter.
pub(super) fn check_configuration(
    file: &Path,
    config: &StorageConfig,
    view: &ObservedQuorum,
) -> Result<(), Failure> {
    let (id, shown) = (config.node_id, file.display());
    let ids: Vec<NodeId> = view.voters.keys().copied().collect();
    if view.is_static() && config.static_voters.iter().all(|it| it.id != id) {
        return Err(refused(format!(
            "the quorum is static, but {shown} does not list node {id} in controller.quorum.voters, so it would \
             not vote. Take that line from the file of another controller (its voters are {ids:?})"
        )));
    }
    if view.is_static() && !ids.contains(&id) {
        return Err(refused(format!(
            "node {id} is not one of the voters {ids:?} of this static quorum; check node.id in {shown}. If a recovery has \
             removed this node, do not change its id: see \"If the quorum is static\" in docs/guide/recover.md"
        )));
    }
    // With an empty directory, such a node would lead a quorum of its own at once.
    if matches!(&config.static_voters[..], [only] if only.id == id) && ids != [id] {
        return Err(refused(format!(
            "controller.quorum.voters in {shown} lists only node {id}, so it would lead a second quorum. The voters are {ids:?}. \
             Take the settings for the quorum from the file of another controller"
        )));
    }
    keeps_vote(view, id, &shown.to_string(), config).map_err(refused)
}

/// A file may still list the voters from before the quorum became dynamic. If those are empty and do not find the quorum, they begin
/// another one.
pub(super) fn check_finds_quorum(
    file: &Path,
    config: &StorageConfig,
    (quorum, described): (&Quorum, &DescribedQuorum),
    view: &ObservedQuorum,
) -> Result<(), Failure> {
    if view.is_static() || config.static_voters.is_empty() {
        return Ok(());
    }
    // Bootstrap servers do not count: they may be down when the listed nodes start.
    let listed = peers::others(file, config)?.into_iter().filter(|it| it.id.is_some());
    let addresses = Vec::from_iter(listed.map(|it| it.address));
    if quorum.addresses().iter().any(|it| addresses.contains(it)) {
        return Ok(());
    }
    let key = QuorumKey::of(described);
    let of_file = Quorum::new(addresses, quorum.options().clone(), CONNECT_TIMEOUT);
    if of_file.describe_each().into_iter().flat_map(|it| it.1).any(|it| QuorumKey::of(&it) == key) {
        return Ok(());
    }
    Err(refused(format!(
        "the quorum is dynamic, but {} still has controller.quorum.voters, and no address in that list leads to controller {}. The listed \
         nodes could begin a second quorum. Remove that line, and name the present voters in controller.quorum.bootstrap.servers",
        file.display(),
        view.leader_id
    )))
}

/// Of two quorums that never met, the one with a leader need not be the one that the brokers have used.
fn check_has_less(id: NodeId, own: &Image, quorum: &Image) -> Result<(), String> {
    let size = |it: &Image| (it.topics.topic_count(), it.cluster.brokers().count());
    let (own, quorum) = (size(own), size(quorum));
    if own <= quorum {
        return Ok(());
    }
    Err(format!(
        "node {id} has never joined this quorum. Its own log has {} topic(s) and {} broker(s), but the quorum has only {} and {}. \
         If its leader was formatted with --standalone by mistake, stop that one, start the other controllers, and replace it \
         instead. If the quorum is right, move this directory away, format it with --no-initial-controllers, start the node, and \
         run quorate quorum add-controller",
        own.0, own.1, quorum.0, quorum.1
    ))
}

/// A node that is not a voter may be one whose replacement was interrupted after the old voter was removed. Or it was formatted as
/// a quorum of its own from the start, and its directory `is_set_aside` now.
pub(super) fn check_former_voter(
    id: NodeId,
    local: &Directories,
    is_set_aside: bool,
    quorum: &Quorum,
    view: &ObservedQuorum,
) -> Result<(), Failure> {
    if view.observers.iter().any(|it| it.key.id == id) && local.holder.is_some() {
        return Ok(());
    }
    let live = live_image(quorum)?;
    if live.image().cluster.controller(id).is_some() {
        outln!("Controller {id} is not a voter now, but it was registered in this cluster.");
        return Ok(());
    }
    let is_for_cluster = local.meta.as_ref().is_some_and(|it| it.cluster_id == view.cluster_id);
    if is_set_aside && is_for_cluster && live.image().cluster.broker(id).is_none() {
        if let Some(own) = local.log.as_ref().and_then(|it| it.log.image.as_ref()) {
            check_has_less(id, &own.image, live.image()).map_err(refused)?;
        }
        outln!(
            "Controller {id} has never joined this quorum, but it was formatted for this cluster."
        );
        return Ok(());
    }
    let ids: Vec<NodeId> = view.voters.keys().copied().collect();
    Err(refused(format!(
        "node {id} was never a controller of this cluster; the voters are {ids:?}. Check node.id. To add a new \
         controller, or one that a restore has left out: quorate storage format --no-initial-controllers, start it, then quorate quorum \
         add-controller"
    )))
}

#[cfg(test)]
#[test]
fn used_log_is_not_given_up_for_an_empty_quorum() {
    let (empty, mut used) = (Image::empty(), Image::empty());
    used.apply(&quorate_protocol::records::RegisterBrokerRecord::default().into()).unwrap();
    let allows = |own, quorum| check_has_less(NodeId(2), own, quorum).is_ok();
    assert!(!allows(&used, &empty));
    assert!(allows(&empty, &used) && allows(&empty, &empty));
}
