//! `quorate quorum safe-to-stop ID`: whether the quorum can do without a controller at this moment.

use super::leader::quorum_of;
use super::observe::{confirm_stop, observe};
use super::{questions, several, word_id};
use crate::args::Parsed;
use crate::failure::Failure;
use crate::migrate_zk::next_start::try_settings;
use quorate_base::NodeId;
use quorate_client::{LiveImage, Quorum};
use quorate_config::connection::Protocol;
use quorate_config::{ServerConfig, StorageConfig};
use quorate_controller::ControllerConfig;
use quorate_ops::last_replicas::{NextDirectory, lost_partition};
use quorate_ops::names::printable;
use quorate_ops::stop_node::{
    brokers_min_insync_replicas, drop_repaired, may_stop_broker, own_brokers, voters_are_known,
};
use quorate_ops::{ObservedQuorum, keeps_roles, keeps_vote, may_stop, missing_listener};
use quorate_server::balancer::{BrokerAccess, broker_access};
use quorate_server::survey::next_start::TrialStart;
use quorate_storage::{FileDisk, LOCK, MetaProperties, StorageError, lock_holder, read_properties};
use serde_json::json;
use std::cell::OnceCell;
use std::io::ErrorKind::{NotFound, PermissionDenied};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Prints the answer, and ends with 3 if it is no.
pub fn safe_to_stop(args: &Parsed) -> Result<(), Failure> {
    let (id, accept_outage) = (word_id(args)?, args.has("accept-outage"));
    let mut next_configs =
        args.values("config").map(NextStart::read).collect::<Result<Vec<_>, _>>()?;
    let owners = Vec::from_iter(next_configs.iter().map(|it| it.config.node_id));
    let quorum = quorum_of(args)?;
    let mut live = LiveImage::new(quorum.observer());
    loop {
        let doubts = String::from_iter(next_configs.iter().filter_map(|it| it.doubt(id)));
        let began = Instant::now();
        let mut observed = observe(&quorum)?;
        several::check_one_cluster(&quorum, &observed.cluster_id)?;
        let verdict = next_configs
            .iter()
            .try_for_each(|it| it.check(&observed, id))
            .and_then(|()| keeps_roles(&observed, id, &owners))
            .and_then(|()| may_stop(&observed, id, accept_outage))
            .and_then(|text| {
                next_configs
                    .iter()
                    .try_for_each(|it| it.try_out(&quorum, &mut observed, &mut live, id))?;
                voters_are_known(&observed, id)?;
                match next_configs.iter().any(|it| it.trial.get().is_some()) {
                    true => questions::check_stop_after_trial(&observed, quorum.options(), id)?,
                    false => questions::check_stop(&observed, quorum.options(), id)?,
                }
                let mut text =
                    text + &beyond_vote(&quorum, &observed, &mut live, id, accept_outage)?;
                for next in next_configs.iter().filter(|it| it.trial.get().is_some()) {
                    text.extend(next.keeps_replicas(&live)?);
                    text.extend(next.balancer_doubt(&mut live));
                }
                Ok(text + &doubts)
            })
            .and_then(|text| confirm_stop(&quorum, (&observed, began), id).map(|()| text));
        if verdict.is_err() && args.has("wait") && !quorum.is_over() {
            quorum.pause();
            for next in next_configs.iter_mut().filter(|it| it.hanging.is_some()) {
                *next = NextStart::read(&next.file)?;
            }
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

/// A configuration file for a node's next start.
struct NextStart {
    file: String,
    config: StorageConfig,
    /// Its settings for a server, or why that would refuse them.
    server: Result<ServerConfig, String>,
    /// Kept once it is open, because opening it may log in at a KDC.
    trial: OnceCell<TrialStart>,
    /// What its metadata directory is on this machine. `None` if that cannot be read, and `Some(None)` if it is not formatted.
    meta: Option<Option<MetaProperties>>,
    /// One of its log directories that does not respond. Nothing else reads them then.
    hanging: Option<PathBuf>,
}

impl NextStart {
    fn read(file: &str) -> Result<NextStart, Failure> {
        let properties = read_properties(Path::new(file))?;
        let config = StorageConfig::from_properties(&properties)?;
        let server = crate::server::check_settings(&properties).map_err(|it| it.to_string());
        let hanging = crate::log_dirs::hanging_directory(crate::log_dirs::all_of(&config)).cloned();
        let meta = hanging
            .is_none()
            .then(|| MetaProperties::load(&FileDisk, &config.metadata_dir).ok())
            .flatten();
        Ok(NextStart {
            file: file.to_owned(),
            config,
            server,
            trial: OnceCell::new(),
            meta,
            hanging,
        })
    }

    /// Why the node would not come back as the voter that it is.
    fn check(&self, observed: &ObservedQuorum, id: NodeId) -> Result<(), String> {
        let (file, dir) = (&self.file, self.config.metadata_dir.display());
        keeps_vote(observed, id, file, &self.config)?;
        let Some(voter) = observed.voters.get(&id).filter(|_| self.config.node_id == id) else {
            return Ok(());
        };
        if let Some(hanging) = &self.hanging {
            return Err(format!(
                "{file} cannot be checked, because {} hangs. Repair that disk, or ask with --command-config instead of --config",
                hanging.display()
            ));
        }
        if let Err(why) = &self.server {
            return Err(format!(
                "with {file}, Quorate would not start (if Kafka will run that file, leave out --config): {why}"
            ));
        }
        if let Some(why) = self.server.iter().find_map(|it| missing_listener(it, observed)) {
            return Err(format!("with {file}, node {id} would not work as a voter: {why}"));
        }
        let authorizer = observed.info(id).and_then(|it| it.setting("authorizer.class.name"));
        if authorizer.is_some_and(|it| !it.is_empty())
            && self.server.iter().any(|it| it.authorizer.is_none())
        {
            return Err(format!(
                "{file} lacks the authorizer.class.name of the running node {id}, so every user could change everything. If you \
                 want that, leave out --config"
            ));
        }
        if let Some(why) = self.server.iter().find_map(|it| short_session(it, observed)) {
            return Err(format!(
                "with {file}, node {id} would fence brokers between two heartbeats when it leads: {why}"
            ));
        }
        let is_other = |it: &&MetaProperties| {
            let is_other_disk =
                voter.key.directory_id.is_some_and(|known| Some(known) != it.directory_id);
            it.node_id == id && (it.cluster_id != observed.cluster_id || is_other_disk)
        };
        let is_unused = self.meta.iter().flatten().any(|it| it.node_id == id)
            && matches!(lock_holder(&self.config.metadata_dir.join(LOCK)), Ok(None));
        match self.meta.iter().flatten().find(is_other) {
            None if is_unused && observed.info(id).is_some() => Err(format!(
                "{file} names {dir}, but the running node {id} does not use it, or its {LOCK} was deleted. A copy lacks all later changes. To move the \
                 directory, ask without --config, stop the node, and only then copy it"
            )),
            None => refused_directories(&self.config).map_or(Ok(()), |why| {
                Err(format!("with {file}, node {id} would not start: {why}"))
            }),
            Some(meta) => Err(format!(
                "with {file}, node {id} would come back without a vote: {dir} is not the directory of this voter. It was formatted for \
                 cluster {}. Check log.dirs and metadata.log.dir",
                meta.cluster_id
            )),
        }
    }

    /// The same for what only the node's own machine shows. If all works, `observed` loses the failures that the restart repairs.
    fn try_out(
        &self,
        quorum: &Quorum,
        observed: &mut ObservedQuorum,
        live: &mut LiveImage,
        id: NodeId,
    ) -> Result<(), String> {
        let is_here = self.meta.iter().flatten().any(|it| it.node_id == id)
            && observed.voters.contains_key(&id);
        let Some(config) = self.server.iter().find(|it| is_here && it.node_id == id) else {
            return Ok(());
        };
        let trial = match self.trial.get() {
            Some(trial) => Ok(trial),
            None => {
                TrialStart::open(config.clone(), observed).map(|it| self.trial.get_or_init(|| it))
            }
        };
        let tried = trial.and_then(|it| {
            it.call_voters(quorum, observed)?;
            it.accept_voters(observed, live)?;
            config
                .zk_migration
                .iter()
                .try_for_each(|it| try_settings(it, observed))
                .map_err(|why| printable(&why))
        });
        tried.map_err(|why| {
            format!("with {}, node {id} would not work as a voter: {why}", self.file)
        })?;
        drop_repaired(&mut observed.reports, id, observed.leader_id);
        Ok(())
    }

    /// Fails if a combined node's broker would start without the last complete replica of a partition.
    /// Returns a sentence to append if this user cannot check that.
    fn keeps_replicas(&self, live: &LiveImage) -> Result<Option<String>, String> {
        let Some(node) = &self.config.combined else { return Ok(None) };
        let mut next = Vec::new();
        for dir in &node.broker_dirs {
            let id =
                MetaProperties::load(&FileDisk, dir).ok().flatten().and_then(|it| it.directory_id);
            next.push(match (id, lock_holder(&dir.join(LOCK))) {
                (_, Err(why)) if why.kind() == PermissionDenied => {
                    return Ok(Some(format!(
                        ". But log.dirs was not checked, because this user cannot read {}",
                        dir.display()
                    )));
                }
                (Some(id), Ok(Some(_))) => NextDirectory::InUse(id),
                (Some(id), _) => NextDirectory::Unused(id),
                (None, _) => NextDirectory::Failed,
            });
        }
        lost_partition(live.image(), node.broker_id, &next).map_or(Ok(None), |it| {
            Err(format!(
                "{} lacks the log directory of broker {} with the last complete replica of {it}, or names only a copy, which lacks all later \
                 records. Put it back into log.dirs. To move it, ask without --config, stop the node, and only then copy it. If its data is \
                 lost for good, see `quorate explain {it}`",
                self.file, node.broker_id
            ))
        })
    }

    /// A sentence to append if the balancer would refuse this file. Otherwise that shows only when the node leads.
    fn balancer_doubt(&self, live: &mut LiveImage) -> Option<String> {
        let config = self.server.as_ref().ok()?.balancer.as_ref()?;
        let has_brokers = live.catch_up(questions::TIMEOUT).is_ok()
            && live.image().cluster.brokers().any(|it| !it.fenced);
        let access = match has_brokers {
            true => broker_access(live.image(), config.listener.as_deref()),
            // The other settings can be checked with any broker.
            false => Ok(BrokerAccess {
                servers: vec!["localhost:9092".to_owned()],
                listener: config.listener.clone().unwrap_or_default(),
                protocol: Protocol::Plaintext,
            }),
        };
        let read = |it: BrokerAccess| {
            quorate_balancer_server::Settings::read(Path::new(&self.file), &it.overrides(config))
        };
        let why = access.and_then(read).and_then(|it| it.api.check_start()).err()?;
        Some(format!(". But with {}, its balancer would not work: {why}", self.file))
    }

    /// A sentence to append if the file may not be the one for the node's next start. It may only say how to connect, or come from
    /// another machine.
    fn doubt(&self, id: NodeId) -> Option<String> {
        let (file, dir, owner) =
            (&self.file, self.config.metadata_dir.display(), self.config.node_id);
        match &self.meta {
            _ if owner != id => {
                Some(format!(". {file} was not checked, because it is the file of node {owner}"))
            }
            None => Some(format!(
                ". But the stores, ports and logins of {file} were not tried, because {dir} cannot be read. Ask as the server's user"
            )),
            Some(None) => {
                Some(format!(". But {file} names {dir}, which is not formatted on this machine"))
            }
            Some(Some(meta)) if meta.node_id != id => Some(format!(
                ". But {file} names {dir}, which belongs to node {} on this machine",
                meta.node_id
            )),
            _ => {
                let port = self.config.controller_listener.as_ref()?.port;
                let listed = self
                    .config
                    .static_voters
                    .iter()
                    .find(|it| it.id == id && it.port != port)?
                    .port;
                Some(format!(
                    ". But in {file}, node {id} has port {port}, and controller.quorum.voters gives it port {listed}"
                ))
            }
        }
    }
}

/// Why a new session timeout is too short. The running node's own is accepted: the brokers' files may have a shorter interval.
fn short_session(config: &ServerConfig, observed: &ObservedQuorum) -> Option<String> {
    let session = config.controller.broker_session_timeout.as_millis();
    let interval = config.controller.broker_heartbeat_interval.as_millis();
    let running = observed.info(config.node_id)?.setting("broker.session.timeout.ms")?;
    (session <= interval && running.trim().parse() != Ok(session)).then(|| {
        format!(
            "broker.session.timeout.ms is {session}, and broker.heartbeat.interval.ms is {interval}. If the brokers have a shorter \
             interval, write that into this file too"
        )
    })
}

/// Why a server would refuse the log directories. Only the node's own machine shows that.
fn refused_directories(config: &StorageConfig) -> Option<String> {
    let owner = |dir: &PathBuf| Some(MetaProperties::load(&FileDisk, dir).ok()??.node_id);
    let is_own = |dir: &PathBuf| owner(dir) == Some(config.node_id);
    // The default for the controller's directory changes with the first of log.dirs.
    if let Some(node) = &config.combined
        && (is_own(&node.controller_dir)
            || node.broker_dirs.iter().any(|it| owner(it) == Some(node.broker_id)))
        && let Err(why) = crate::combined::check_next_start(node)
    {
        return Some(why);
    }
    if !config.log_dirs.iter().any(is_own) {
        return None;
    }
    if let Err(failure) = crate::log_dirs::check_paths(config) {
        return Some(failure.message);
    }
    match crate::storage_tool::check_start(config) {
        Ok(()) => None,
        // The server's user may be allowed to read more than this one.
        Err(StorageError::Io { source, .. })
            if matches!(source.kind(), PermissionDenied | NotFound) =>
        {
            None
        }
        Err(error) => Some(error.to_string()),
    }
}

/// Judges the stop of a combined node's broker. Returns a sentence to append, or why the answer is no.
fn beyond_vote(
    quorum: &Quorum,
    observed: &ObservedQuorum,
    live: &mut LiveImage,
    id: NodeId,
    accept_outage: bool,
) -> Result<String, String> {
    let brokers = own_brokers(observed, &observed.reports);
    let Some(&broker) = brokers.get(&id) else { return Ok(String::new()) };
    let time =
        Duration::from_millis(quorum.left_ms().unsigned_abs().into()).max(questions::TIMEOUT);
    live.catch_up(time).map_err(|why| {
        format!("broker {broker} stops too, and its partitions cannot be read: {why}")
    })?;
    let mut config = ControllerConfig::default();
    if let Some(least) = brokers_min_insync_replicas(observed) {
        config.settings.min_insync_replicas = least;
    }
    may_stop_broker((live.image(), &config), observed, (id, broker), accept_outage)
        .map(|it| format!(". {it}"))
}
