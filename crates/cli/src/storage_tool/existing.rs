//! A directory with first voters begins a new quorum. If the cluster has one already, that is a mistake which
//! can cost all metadata: usually a replacement disk that is formatted with the original command.
//!
//! A static quorum has no such directories. If other controllers of it are running, the new disk may replace a lost one.

use crate::args::Parsed;
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::peers;
use crate::quorum::questions;
use quorate_base::{NodeId, ReplicaKey, Uuid};
use quorate_client::{Admin, Connection, Options, host_port, quorum_request};
use quorate_config::StorageConfig;
use quorate_inspect::recover::{Answer, probe};
use quorate_protocol::own_tags::VOTER_DIRECTORIES;
use quorate_storage::InitialVoters;
use std::collections::BTreeSet;
use std::path::Path;

/// Refuses initial voters while the other controllers of the configuration or of the list have a leader, unless the quorum knows the
/// directory that is formatted. Controllers that do not respond refuse nothing, because the first ones of a cluster are
/// formatted before any of them runs. A controller without a leader refuses a lone voter, and a list with other voters than its own.
///
/// Returns whether the directory may take the place of a static voter's lost disk.
pub fn check(
    args: &Parsed,
    file: &Path,
    config: &StorageConfig,
    cluster_id: &str,
    voters: &InitialVoters,
) -> Result<bool, Failure> {
    let is_static = config.static_voters.len() > 1;
    let own = match voters {
        InitialVoters::None if !(config.is_controller && is_static) => return Ok(false),
        InitialVoters::None => None,
        InitialVoters::Standalone { .. } => None,
        InitialVoters::Explicit(all) => {
            all.iter().map(|it| it.key).find(|key| key.id == config.node_id)
        }
    };
    let begins_alone = match voters {
        InitialVoters::None => false,
        InitialVoters::Standalone { .. } => true,
        InitialVoters::Explicit(all) => all.len() == 1,
    };
    let mut others = peers::others(file, config)?;
    if let InitialVoters::Explicit(listed) = voters {
        for voter in listed.iter().filter(|it| it.key.id != config.node_id) {
            let address = voter.endpoints.first().map(|it| host_port(&it.host, it.port));
            let address = address.filter(|new| others.iter().all(|it| it.address != *new));
            others.extend(address.map(|address| peers::Peer { id: None, address }));
        }
    }
    let client = Options { client_id: "quorate-format".to_owned(), ..Options::default() };
    let asked: Vec<String> = others.iter().map(|it| it.address.clone()).collect();
    let client = client_options(args, &asked, client)?;
    let addresses = Vec::from_iter(others.into_iter().map(|it| (it.id, it.address)));
    let (mut answers, mut session) = (probe(&addresses, cluster_id, &client), None);
    if !matches!(voters, InitialVoters::None) {
        session = peers::add_session(args, cluster_id, &mut answers)?;
    }
    let own_address = peers::own_address(config);
    for (index, probed) in answers.into_iter().enumerate() {
        let client = session.as_ref().filter(|_| index >= addresses.len()).unwrap_or(&client);
        let is_own = Some(&probed.address) == own_address.as_ref();
        let (address, epoch) = match probed.answer {
            // A proxy accepts connections also while this node is down.
            Answer::KnowsNoLeader(_) | Answer::Silent(_) if is_own => continue,
            Answer::NotThisQuorum(why) if begins_alone => {
                eprintln!(
                    "WARNING: {} names a node that is not a controller of cluster {cluster_id}: {why}. If node {} has lost its disk, do \
                     not start it, but run quorate quorum replace-controller",
                    file.display(),
                    config.node_id
                );
                continue;
            }
            Answer::NotChecked(why) => {
                eprintln!(
                    "WARNING: this cluster may have a quorum already, but DNS gives no answer: {why}"
                );
                continue;
            }
            Answer::NoAnswer(_) | Answer::NotThisQuorum(_) => continue,
            // A proxy accepts connections also while its voter is down.
            _ if args.has("only-join") && !accepts_this_node(&probed.address, client) => continue,
            // If all voters are empty, they begin a new log.
            Answer::KnowsNoLeader(_)
                if args.has("only-join") && is_empty(&probed.address, client) =>
            {
                continue;
            }
            _ if is_static => return Ok(true),
            Answer::Leader { address, epoch } => (address, epoch),
            Answer::AccessDenied(why) if begins_alone => {
                let message = format!(
                    "refused, nothing was written: a node is running at {}, and has rejected this command ({why}). Node {} \
                     may begin a second quorum. Correct the login in {}, or that of the session. If that controller belongs to no quorum of \
                     this cluster, add --no-probe",
                    probed.address,
                    config.node_id,
                    file.display()
                );
                return Err(Failure { message, exit_code: 3 });
            }
            Answer::KnowsNoLeader(_) | Answer::Silent(_) if begins_alone => {
                return Err(Failure {
                    message: format!(
                        "refused, nothing was written: another controller of cluster {cluster_id} is running at {}, and names no leader. \
                         Node {} would begin a second quorum, and the cluster's metadata could be lost.\n\
                         - If node {} lost its disk: start the other controllers, then run quorate quorum replace-controller \
                         --config {}\n\
                         - If most disks are lost: quorate recover\n\
                         - If that controller belongs to no quorum: --no-probe",
                        probed.address,
                        config.node_id,
                        config.node_id,
                        file.display()
                    ),
                    exit_code: 3,
                });
            }
            Answer::AccessDenied(why) => {
                eprintln!(
                    "WARNING: this cluster may have a quorum already, but {} has rejected this command: {why}",
                    probed.address
                );
                continue;
            }
            Answer::KnowsNoLeader(_) => {
                check_same_voters(&probed.address, client, voters)?;
                continue;
            }
            Answer::Silent(why) => {
                eprintln!(
                    "WARNING: this cluster may have a quorum already, but {} does not respond: {why}. If it has, do not start node {}",
                    probed.address, config.node_id
                );
                continue;
            }
        };
        if own.is_some_and(|own| is_voter_of_same_list(&address, client, own, voters)) {
            continue;
        }
        let (id, file) = (config.node_id, file.display());
        return Err(Failure {
            message: format!(
                "refused, nothing was written: cluster {cluster_id} has a quorum already: {address} leads in epoch \
                 {epoch}. With first voters of its own, node {id} would begin a second quorum, and the cluster's \
                 metadata could be lost.\n\
                 - If node {id} lost its disk: quorate quorum replace-controller --config {file}\n\
                 - If node {id} is a new controller: use --no-initial-controllers here, start it, then quorate \
                 quorum add-controller"
            ),
            exit_code: 3,
        });
    }
    Ok(false)
}

/// Refuses first voters if a controller without a leader knows other ones. Empty voters ask only those in their list whether the quorum is
/// new. Kafka's controllers name no voters without a leader.
fn check_same_voters(
    address: &str,
    client: &Options,
    voters: &InitialVoters,
) -> Result<(), Failure> {
    let InitialVoters::Explicit(listed) = voters else { return Ok(()) };
    let mut request = quorum_request();
    request.topics[0].partitions[0].unknown_tags.insert(VOTER_DIRECTORIES, Default::default());
    let response = Connection::connect(address, client.clone()).and_then(|mut it| it.call(request));
    let partitions = response.into_iter().flat_map(|it| it.topics).flat_map(|it| it.partitions);
    let known =
        BTreeSet::from_iter(partitions.flat_map(|it| it.current_voters).map(|it| it.replica_id));
    if known.is_empty() || known == listed.iter().map(|it| it.key.id.0).collect() {
        return Ok(());
    }
    let message = format!(
        "refused, nothing was written: the controller at {address} has the voters {known:?}, and no leader. With other first voters, this node \
         could begin a second quorum, and the cluster's metadata could be lost.\n\
         - If its disk is not mounted: mount it\n\
         - If it lost its disk: start the other controllers, then run quorate quorum replace-controller\n\
         - If most disks are lost: quorate recover\n\
         - If the quorum is new: give all controllers the same --initial-controllers"
    );
    Err(Failure { message, exit_code: 3 })
}

/// The refusal of `--only-join`. If the disks of all static voters are empty, they begin a new log.
pub fn nothing_to_join(config: &StorageConfig) -> Failure {
    let message = format!(
        "refused, nothing was written: {} is empty, and no other voter responds that has records. Node {} could begin a new quorum without the \
         cluster's metadata. Put its disk back, or start the other voters. If most disks are lost, use quorate recover: the brokers \
         have a copy of the log",
        config.metadata_dir.display(),
        config.node_id
    );
    Failure { message, exit_code: 3 }
}

/// Whether a controller says that its log is empty. Kafka's cannot be asked.
fn is_empty(address: &str, client: &Options) -> bool {
    let report = questions::connect(address, client).and_then(|mut it| questions::report(&mut it));
    report.is_ok_and(|it| it.report.has_empty_log)
}

/// Whether a connection works, with its login. Prints why not.
fn accepts_this_node(address: &str, client: &Options) -> bool {
    let warn = |why: &_| {
        eprintln!(
            "WARNING: a voter may run at {address}, but this node cannot connect. Repair that first: {why}"
        )
    };
    Connection::connect(address, client.clone()).inspect_err(warn).is_ok()
}

/// Whether the quorum knows this directory, and has only voters of the list. If it has grown, the empty first voters could elect each other.
fn is_voter_of_same_list(
    address: &str,
    client: &Options,
    key: ReplicaKey,
    voters: &InitialVoters,
) -> bool {
    let InitialVoters::Explicit(listed) = voters else { return false };
    let connection = Connection::connect(address, client.clone());
    let Ok(quorum) = connection.and_then(|it| Admin::over(it).describe_quorum()) else {
        return false;
    };
    let same = |id: NodeId, directory: Uuid| id == key.id && Some(directory) == key.directory_id;
    let is_listed = |id: i32| listed.iter().any(|it| it.key.id.0 == id);
    quorum.current_voters.iter().any(|it| same(NodeId(it.replica_id), it.replica_directory_id))
        && quorum.current_voters.iter().all(|it| is_listed(it.replica_id))
}
