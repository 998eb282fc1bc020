//! `quorate server`: starts from a properties file, and runs until the process ends.

use crate::audit::Audit;
use crate::balancer::BalancerLauncher;
use crate::broker::{BrokerCheck, SupervisedBroker};
use crate::driver::clock::{Clock, wall_ms};
use crate::driver::core::{self, CoreTools, PublishedImage, exit};
use crate::driver::deletions::DeletesLater;
use crate::driver::disk::DiskThread;
use crate::driver::kept_lock::KeptLock;
use crate::driver::meter::CoreView;
use crate::driver::queue::{CoreQueue, QuorumRole, core_queue};
use crate::driver::replay::ReplayThread;
use crate::driver::retired::RetiredImages;
use crate::driver::snapshots::{SnapshotThread, SnapshotTools};
use crate::driver::source::{DiskSource, LogSource};
use crate::driver::votes::VoteThread;
use crate::http::state::{HttpState, Identity, StateSources};
use crate::http::{self, HttpLimits, HttpTls, Pages};
use crate::net::ConnectionContext;
use crate::net::accept::{self, BoundListener};
use crate::net::connection_quotas::{ConnectionQuotas, ignored_limits};
use crate::net::credentials::{ImageCredentials, LocalCredentials};
use crate::net::members::{CLIENT_ID_PREFIX, Members};
use crate::net::peer::Peers;
use crate::net::questions::Questions;
use crate::net::resolver::Resolver;
use crate::net::security::{Security, SecurityError, SharedCredentials, load_tls};
use crate::net::voter_calls::VoterCalls;
use crate::node_config::{authorizer_config, node_config, topic_defaults};
use crate::observations::{ObservationsFile, ObservationsWriter};
use crate::own_name::advertised_host;
use crate::ready_line::print_when_ready;
use crate::renewals::{self, SettingsFile};
use crate::risks::Risks;
use crate::runtimes::Runtimes;
use crate::signals::{exit_on_signal, shut_down_on_signal};
use crate::telemetry::Telemetry;
use crate::zk_migration::{self, NodeAccess};
use crate::{logging, random};
use quorate_base::{NodeId, Prng};
use quorate_config::address::Listener;
use quorate_config::{ConfigError, Properties, ServerConfig, combined};
use quorate_metadata::Image;
use quorate_node_io::VoteFiles;
use quorate_storage::{
    Disk, FileDisk, LogConfig, METADATA_DIR, NodeDir, NodeDirConfig, Retention, StorageError,
    open_node_dir, read_properties,
};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// How long open connections can finish after the node has ended.
const LAST_ANSWERS: Duration = Duration::from_millis(200);

/// How long the process waits for the disk when it exits.
const LAST_WRITES: Duration = Duration::from_secs(30);

/// Why a server did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// Invalid configuration.
    #[error("{0}")]
    Config(#[from] ConfigError),
    /// A key store, trust store or token key cannot be loaded.
    #[error("{0}")]
    Security(#[from] SecurityError),
    /// A store or the JAAS file of a migration from ZooKeeper cannot be loaded.
    #[error("{0}")]
    MigrationFile(String),
    /// The metadata directory cannot be opened.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// A listener's socket cannot be opened.
    #[error("cannot listen on {listener}: {why}")]
    Listen {
        listener: Listener,
        /// The operating system's error.
        why: std::io::Error,
    },
    /// The operating system refused a thread or another resource.
    #[error("cannot start: {0}")]
    System(#[from] std::io::Error),
    /// The bootstrap records in the directory cannot be read.
    #[error("the bootstrap records of the directory cannot be read: {0}; format it again")]
    Bootstrap(quorate_protocol::WireError),
}

impl StartError {
    /// The exit code of the process.
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Config(_) => exit::USAGE,
            // A service manager must try again, because another program may still be writing the store.
            StartError::Security(_) => exit::FAILED,
            StartError::MigrationFile(_) => exit::FAILED,
            StartError::Storage(error) => error.exit_code(),
            StartError::Listen { .. } | StartError::System(_) => exit::FAILED,
            StartError::Bootstrap(_) => exit::REFUSED,
        }
    }
}

/// Runs a server in the foreground until it stops, with the result of [`read_settings`]. Returns the exit code.
pub fn run(
    file: &Path,
    overrides: &[String],
    properties: Properties,
    broker_check: Option<BrokerCheck>,
) -> i32 {
    finish(start_and_wait(Arc::new(FileDisk), file, overrides, properties, broker_check))
}

/// Like [`run`], with another disk: for tests with disks that fail.
pub fn run_on(disk: Arc<dyn Disk>, file: &Path, overrides: &[String]) -> i32 {
    let properties = read_settings(file, overrides).map_err(StartError::from);
    finish(properties.and_then(|it| start_and_wait(disk, file, overrides, it, None)))
}

fn finish(ended: Result<i32, StartError>) -> i32 {
    logging::finish();
    match ended {
        Ok(exit_code) => exit_code,
        Err(error) => {
            logging::print(error.to_string());
            error.exit_code()
        }
    }
}

/// The settings of a file, with those of `--override`.
pub fn read_settings(file: &Path, overrides: &[String]) -> Result<Properties, ConfigError> {
    let mut properties = read_properties(file)?;
    overrides.iter().try_for_each(|text| properties.override_with(text))?;
    Ok(properties)
}

fn start_and_wait(
    disk: Arc<dyn Disk>,
    file: &Path,
    overrides: &[String],
    properties: Properties,
    broker_check: Option<BrokerCheck>,
) -> Result<i32, StartError> {
    let combined = combined::split(&properties)?;
    let own = combined.as_ref().map_or(&properties, |it| &it.controller);
    let config = ServerConfig::from_properties(own)?;
    logging::start(&config.log_level)?;
    if !config.unknown.is_empty() {
        tracing::warn!("ignoring unknown settings: {}", config.unknown.join(", "));
    }
    for name in ignored_limits(own, &config.controller_listener_names) {
        tracing::warn!("Quorate's controller ignores {name}. Use max.connections.per.ip instead");
    }
    let mut prng = Prng::new(random::seed()?);
    let disk = DeletesLater::start(disk)?;
    let runtimes = Runtimes::start()?;
    let early_exit = exit_on_signal(&runtimes.signals);
    // Health checks must see that the node is starting.
    let early_http = runtimes.http.block_on(serve_http(&config));
    let dir = open_node_dir(disk, &dir_config(&config), &mut prng, wall_ms())?;
    log_recovery(&dir);
    let cluster_id = dir.meta.cluster_id.clone();
    let bound = runtimes.listeners.block_on(bind_all(&config))?;
    let http = match early_http {
        // Another process of this node may have had the port. The directory's lock has now decided which one runs.
        Err(StartError::Listen { .. }) => runtimes.http.block_on(serve_http(&config))?,
        other => other?,
    };
    let advertised = advertised(&config, &bound);
    let settings = SettingsFile { path: file.to_owned(), overrides: overrides.to_vec() };
    match Server::start(&config, settings, dir, &advertised, http, &runtimes, &mut prng) {
        Ok(server) => {
            if let Some(balancer) = config.balancer.clone() {
                let (views, published) = (server.views.clone(), server.published.clone());
                let (file, overrides) = (file.to_owned(), overrides.to_vec());
                let (config, telemetry) = (balancer, server.context.telemetry.clone());
                BalancerLauncher { file, overrides, config, views, published, telemetry }
                    .start()?;
            }
            let (views, published) = (server.views.clone(), server.published.clone());
            let telemetry = server.context.telemetry.clone();
            let broker = combined.map(|it| {
                SupervisedBroker::start(
                    it,
                    broker_check,
                    cluster_id,
                    &config,
                    views,
                    published,
                    telemetry,
                )
            });
            Ok(server.serve(runtimes, bound, config.node_id, broker.transpose()?, early_exit))
        }
        Err(error) => {
            runtimes.end(Duration::ZERO, || ());
            Err(error)
        }
    }
}

fn dir_config(config: &ServerConfig) -> NodeDirConfig {
    let others = config.log_dirs.iter().filter(|dir| **dir != config.metadata_dir);
    NodeDirConfig {
        root: config.metadata_dir.clone(),
        other_roots: others.cloned().collect(),
        node_id: config.node_id,
        cluster_id: None,
        log: LogConfig {
            segment_bytes: config.log.segment_bytes,
            segment_ms: millis(config.log.segment_age),
        },
    }
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

fn log_recovery(dir: &NodeDir) {
    if let Some(torn) = &dir.recovery.torn_tail {
        let (file, position, bytes) = (torn.file.display(), torn.position, torn.bytes);
        tracing::warn!(
            %file, position, bytes, why = torn.why, copy = torn.copy.as_ref().and_then(|it| it.to_str()),
            "truncated the metadata log at offset {}, at the first batch that is not whole. A power cut or a crash \
             leaves this when records were not synced yet. No record known to be committed was removed",
            torn.end_offset
        );
    }
    if let Some(id) = dir.recovery.restarted_at {
        tracing::warn!(%id, "the log ended before the newest snapshot; it now starts at the end of that snapshot");
    }
    if let Some(id) = dir.recovery.replaced_by {
        tracing::warn!(
            "the snapshot up to {id} has replaced this node's metadata log. {}",
            quorate_storage::describe_replaced(id)
        );
    }
    if dir.recovery.has_lost_segments {
        tracing::warn!(
            "the segments (*.log) of the metadata log were deleted, and with them any records after {}. This node fetches \
             them before it votes. If it is the only voter, only brokers and backups may still have them",
            dir.log_end
        );
    }
    if let Some(why) = &dir.recovery.damaged_mark {
        tracing::warn!(
            "{why}. Records may be missing too. This node votes only after it has caught up, or when all voters run"
        );
    }
}

async fn bind_all(config: &ServerConfig) -> Result<Vec<BoundListener>, StartError> {
    let mut all = Vec::new();
    for listener in &config.listeners {
        let bound = accept::bind(listener, config.network.socket).await;
        all.push(bound.map_err(|why| StartError::Listen { listener: listener.clone(), why })?);
    }
    Ok(all)
}

/// What the HTTP listener serves, and its certificates.
type HttpListener = (Pages, HttpTls);

async fn serve_http(config: &ServerConfig) -> Result<Option<HttpListener>, StartError> {
    let Some(listener) = &config.http else { return Ok(None) };
    let security = config.security.listeners.get(&listener.name);
    let tls = load_tls(&listener.name, security.and_then(|it| it.tls.as_ref()))?;
    let bound = accept::bind_soon(listener.clone(), http::SOCKET_SIZES, Resolver::new(1)).await;
    let bound = bound.map_err(|why| StartError::Listen { listener: listener.clone(), why })?;
    let listener = (Pages::default(), tls.map(Arc::new));
    let (pages, tls) = listener.clone();
    tokio::spawn(async move {
        let Ok(bound) = bound.await else { return };
        let address = bound.address;
        tracing::info!(%address, "health, status and metrics are served over HTTP");
        http::serve(bound, tls, pages, HttpLimits::default()).await;
    });
    Ok(Some(listener))
}

/// When the newest snapshot was written, according to its file.
fn snapshot_written_ms(path: &Path) -> Option<i64> {
    let modified = std::fs::metadata(path).ok()?.modified().ok()?;
    let since = modified.duration_since(std::time::UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok()
}

/// The listeners that other nodes connect to. If port 0 is configured, uses the actual port.
fn advertised(config: &ServerConfig, bound: &[BoundListener]) -> Vec<Listener> {
    let complete = |(listener, bound): (&Listener, &BoundListener)| {
        let mut listener = Listener { host: advertised_host(listener), ..listener.clone() };
        if listener.port == 0 {
            listener.port = bound.address.port();
        }
        listener
    };
    config.advertised_listeners.iter().zip(bound).map(complete).collect()
}

/// A node with its threads. It does not accept connections yet.
struct Server {
    context: Arc<ConnectionContext>,
    queue: CoreQueue,
    views: watch::Receiver<Option<Arc<CoreView>>>,
    published: watch::Receiver<PublishedImage>,
    core: JoinHandle<core::NodeExit>,
    disk: JoinHandle<bool>,
    snapshots: JoinHandle<()>,
    votes: VoteThread,
    audit: Arc<Audit>,
    observations: ObservationsWriter,
    lock: KeptLock,
    listeners: String,
}

impl Server {
    fn start(
        config: &ServerConfig,
        settings: SettingsFile,
        dir: NodeDir,
        advertised: &[Listener],
        http: Option<HttpListener>,
        runtimes: &Runtimes,
        prng: &mut Prng,
    ) -> Result<Server, StartError> {
        let telemetry = Telemetry::new(Clock::start());
        let clock = telemetry.clock;
        let (queue, inbox) = core_queue();
        let (views, views_seen) = watch::channel(None);
        let views_watched = views_seen.clone();
        let views_of_members = views_seen.clone();
        let (published, published_seen) = watch::channel(PublishedImage {
            image: Image::empty(),
            offset: 0,
            has_caught_up: false,
        });
        let identity = Identity {
            node_id: config.node_id,
            cluster_id: dir.meta.cluster_id.clone(),
            directory_id: dir.directory_id,
            listeners: advertised.to_vec(),
            has_static_voters: !config.static_voters.is_empty(),
        };
        let windows = StateSources {
            views: views_seen,
            published: published_seen.clone(),
            waiting: queue.waiting(),
        };
        let dialects = config.metrics_dialects.clone();
        let state = HttpState::new(identity, telemetry.clone(), dialects, windows);
        let state = state.with_balancer(config.balancer.clone());
        let observations = ObservationsFile::new(&config.metadata_dir, dir.directory_id);
        let state = state.with_earlier(observations.read());
        let state = Arc::new(state.with_topic_defaults(topic_defaults(config)));
        if let Some(id) = dir.newest_snapshot
            && let Some(written_ms) = snapshot_written_ms(&dir.snapshots.path(id))
        {
            state.found_snapshot(id.offset, written_ms);
        }
        runtimes.http.spawn(state.clone().follow_image());
        let root = config.metadata_dir.clone();
        let metadata_dir = root.join(METADATA_DIR);
        runtimes.http.spawn(state.clone().watch_files(root, metadata_dir));
        let http_tls = http.as_ref().and_then(|(_, tls)| tls.clone());
        if let Some((pages, tls)) = http {
            if let Some(tls) = tls {
                renewals::reload_regularly(move || tls.reload())?;
            }
            runtimes.http.spawn(state.clone().follow_leaders());
            runtimes.http.spawn(state.clone().keep_hashing());
            pages.show(state.clone());
        }
        let recovered = quorate_node_io::recover(&dir)?;
        if recovered.image_id.offset > 0 {
            telemetry.core.snapshots_loaded.increment();
        }
        // Ids come from the other seeds, and are visible to all clients.
        let secret_seed = random::seed()?;
        let mut node_config = node_config(config, advertised, &dir, prng.next_u64(), secret_seed)
            .map_err(StartError::Bootstrap)?;
        let on_disk = if config.security.uses_scram() || config.authorizer.is_some() {
            let (image, from) = (&recovered.image, recovered.image_id.offset);
            LocalCredentials::read(
                image,
                from,
                &dir.reader,
                &node_config.controller.bootstrap_records,
            )?
        } else {
            LocalCredentials::nothing()
        };
        node_config.controller.acls_on_disk = Some(on_disk.image().clone());
        node_config.controller.disk_had_metadata = on_disk.is_bootstrapped;
        let token_key = config.controller.delegation_tokens.secret_key.clone();
        let (image_seen, image_watched) = (published_seen.clone(), published_seen.clone());
        let credentials: SharedCredentials =
            Arc::new(ImageCredentials::new(published_seen, on_disk, token_key));
        let security = Arc::new(Security::load(&config.security, &credentials)?);
        let called = &node_config.raft.default_listener;
        if let Some(own) = advertised.iter().find(|it| it.name.eq_ignore_ascii_case(called)) {
            renewals::expect_peers(config, own, &security, &http_tls);
        }
        renewals::expect_permissions(config, &security, image_seen.clone());
        let risks = Arc::new(Risks::of(config, security.outgoing.clone()));
        state.knows_risks(risks.clone());
        renewals::watch_certificates(security.clone(), telemetry.clone(), settings.clone())?;
        runtimes.http.spawn(risks.keep_reporting(state.clone()));
        let NodeDir { log, reader, snapshots, votes, committed_store, lock, .. } = dir;
        let (disk, disk_thread) =
            DiskThread::start(log, committed_store, queue.clone(), telemetry.clone())?;
        let source: Arc<dyn LogSource> = Arc::new(DiskSource::new(
            reader.clone(),
            snapshots.clone(),
            disk.clone(),
            telemetry.clone(),
        ));
        let (snapshots, snapshots_thread) = SnapshotThread::start(SnapshotTools {
            snapshots,
            log: reader.clone(),
            disk: disk.clone(),
            core: queue.clone(),
            retention: Retention {
                max_bytes: config.log.retention_bytes,
                max_ms: config.log.retention_age.map(millis),
                min_ms: config
                    .log
                    .retention_min
                    .max(config.zk_migration.as_ref().map(|_| quorate_zk_migration::LOG_KEPT))
                    .map(millis),
                free_bytes: None,
            },
            wall_ms,
            prng: Prng::new(prng.next_u64()),
            telemetry: telemetry.clone(),
        })?;
        let peers = Peers::new(
            runtimes.peers.handle().clone(),
            queue.clone(),
            format!("{CLIENT_ID_PREFIX}{}", config.node_id),
            config.network.connect_timeout,
            telemetry.clone(),
            security.outgoing.clone(),
        )
        .in_cluster(&state.identity.cluster_id, config.node_id);
        let (peer_names, authorizes) = (peers.names(), config.authorizer.is_some());
        let (stats, dir) = (telemetry.audit.clone(), &config.metadata_dir);
        let audit = Audit::start(&config.audit, config.node_id, dir, authorizes, stats)?;
        let audit = Arc::new(audit);
        let (standing, _) = watch::channel(QuorumRole::default());
        let (reads, reads_seen) = watch::channel(None);
        if let Some(migration) = &config.zk_migration {
            let (core, views) = (queue.clone(), reads_seen.clone());
            let node = NodeAccess { clock, core, log: reader, telemetry: telemetry.clone(), views };
            zk_migration::start(migration, &node_config.controller, config, settings, node)?;
        }
        let votes = VoteThread::start(VoteFiles(votes), queue.clone(), telemetry.clone())?;
        let tools = CoreTools {
            clock,
            inbox,
            votes: votes.clone(),
            disk,
            snapshots,
            source: source.clone(),
            replay: ReplayThread::start(source.clone(), queue.clone())?,
            peers,
            standing,
            views,
            telemetry: telemetry.clone(),
            published,
            reads,
            retired: RetiredImages::start(telemetry.clone())?,
        };
        let quotas = ConnectionQuotas::with_dynamic_config(
            &config.network,
            config.node_id,
            image_seen.clone(),
            telemetry.segments.clone(),
        );
        let members = {
            let _runtime = runtimes.listeners.enter();
            let authorizer = config.authorizer.as_ref().map(authorizer_config);
            Members::follow(views_of_members, image_seen.clone(), authorizer, peer_names)
        };
        let audit_dir = config.audit.dir.as_ref().unwrap_or(&config.metadata_dir);
        let observations = observations.keep_writing(state.clone())?;
        let calls = VoterCalls::new(config, &state.identity.cluster_id, security.outgoing.clone());
        state.calls_voters_with(calls.clone());
        let context = ConnectionContext::new(queue.clone(), source, clock, config.network.clone())
            .with_telemetry(telemetry.clone())
            .with_security(security)
            .with_audit(audit.clone())
            .knowing(members)
            .with_quotas(quotas)
            .with_reads(reads_seen)
            .with_questions(Questions::new(state, audit_dir.clone(), calls))
            .with_broker_watch(image_seen, config.node_id, config.controller.fast_fencing);
        let context = Arc::new(context);
        let core = std::thread::Builder::new()
            .name("quorate-core".to_owned())
            .spawn(move || core::run(node_config, recovered, tools))?;
        let listeners: Vec<String> = advertised.iter().map(Listener::to_string).collect();
        Ok(Server {
            context,
            queue,
            views: views_watched,
            published: image_watched,
            core,
            disk: disk_thread,
            snapshots: snapshots_thread,
            votes,
            audit,
            observations,
            lock: KeptLock::start(lock)?,
            listeners: listeners.join(","),
        })
    }

    /// Accepts connections until the node ends.
    fn serve(
        self,
        runtimes: Runtimes,
        bound: Vec<BoundListener>,
        node_id: NodeId,
        broker: Option<SupervisedBroker>,
        early_exit: Option<AbortHandle>,
    ) -> i32 {
        let runtime = &runtimes.listeners;
        let telemetry = self.context.telemetry.clone();
        let signals = shut_down_on_signal(
            &runtimes.signals,
            self.queue.clone(),
            telemetry.clone(),
            broker.clone(),
        );
        early_exit.inspect(AbortHandle::abort);
        runtime.spawn(print_when_ready(self.views, node_id, self.listeners));
        for bound in bound {
            runtime.spawn(accept::accept(self.context.clone(), bound));
        }
        drop((self.context, self.queue));
        let ended = self.core.join();
        // The broker has passed its checks with this log. During a controlled shutdown it would follow the other quorum, and lead empty.
        let has_given_way = ended.as_ref().is_ok_and(|it| it.has_given_way);
        broker.filter(|_| has_given_way).inspect(|it| runtimes.signals.block_on(it.kill()));
        let (synced, written) = runtimes.end(LAST_ANSWERS, || {
            self.audit.close();
            self.observations.finish();
            let is_needed = || telemetry.holds_last_copy() && !telemetry.is_stopping();
            let synced = join_in_time(self.disk, is_needed);
            self.votes.finish();
            (synced, join_in_time(self.snapshots, || false))
        });
        let (Some(synced), Some(written)) = (synced, written) else {
            std::mem::forget(self.lock);
            tracing::error!("stopped while the disk does not complete what was written to it");
            return exit::FAILED;
        };
        drop(self.lock);
        match (ended, synced, written) {
            (Ok(end), Ok(is_intact), Ok(())) => {
                let exit_code = match end.exit_code {
                    exit::DONE if !is_intact => exit::FAILED,
                    exit::DONE => signals.exit_code(),
                    other => other,
                };
                tracing::info!(exit_code, "stopped");
                exit_code
            }
            _ => {
                tracing::error!("a thread panicked; the panic message is above");
                exit::FAILED
            }
        }
    }
}

/// Waits for a thread that writes to the disk to end; `None` if the disk hangs. No time counts while the thread `is_needed`.
fn join_in_time<T>(
    thread: JoinHandle<T>,
    is_needed: impl Fn() -> bool,
) -> Option<std::thread::Result<T>> {
    let mut limit = Instant::now() + LAST_WRITES;
    while !thread.is_finished() {
        if is_needed() {
            limit = Instant::now() + LAST_WRITES;
        } else if Instant::now() >= limit {
            return None;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Some(thread.join())
}
