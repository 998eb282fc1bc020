//! Runs the driver of a migration from ZooKeeper. Nothing here exists unless `zookeeper.metadata.migration.enable` is set.
//!
//! The driver has its own thread, and reads the published image. The session with ZooKeeper and the connection to each broker
//! have their own threads too. The core thread never waits for any of them, and they never wait for each other.

mod brokers;
mod passwords;
mod session;

pub use passwords::is_secret_of;

use crate::driver::clock::Clock;
use crate::driver::core::exit;
use crate::driver::queue::CoreQueue;
use crate::random;
use crate::renewals::{SettingsFile, reload_regularly};
use crate::run::StartError;
use crate::telemetry::Telemetry;
use brokers::BrokerConnections;
use quorate_base::{Epoch, LogLevel, Offset, utc_text};
use quorate_config::{ConfigError, Problem, ServerConfig, ZkMigrationConfig};
use quorate_controller::{ControllerConfig, ReadView, protect_from_copy};
use quorate_security::outgoing::ClientSecurity;
use quorate_storage::LogReader;
use quorate_zk_migration::{Action, Driver, DriverConfig, Event, LockoutCheck, QuorumState};
use quorate_zookeeper_io::Access;
use session::Session;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Results for the driver. It has one call to ZooKeeper and one to each broker at a time, so the queue is short.
type Results = mpsc::UnboundedSender<Event>;

/// What the driver needs of the node.
pub(crate) struct NodeAccess {
    pub(crate) clock: Clock,
    pub(crate) core: CoreQueue,
    pub(crate) log: LogReader,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) views: watch::Receiver<Option<Arc<ReadView>>>,
}

/// Starts the threads. They end with the core thread.
pub(crate) fn start(
    config: &ZkMigrationConfig,
    controller: &ControllerConfig,
    server: &ServerConfig,
    file: SettingsFile,
    node: NodeAccess,
) -> Result<(), StartError> {
    let wrong = |why: String| ConfigError::Problems(vec![Problem(why)]);
    Access::check_settings(&config.properties).map_err(wrong)?;
    let (security, access) = load_logins(config).map_err(StartError::MigrationFile)?;
    watch_files(config.clone(), file, node.telemetry.clone(), node.clock)?;
    let settings = DriverConfig {
        node_id: controller.node_id,
        cluster_id: controller.cluster_id.to_string(),
        listener: config.broker_listener.as_str().into(),
        has_authorizer: server.authorizer.is_some(),
        has_no_ops: server.log.idle_interval.is_some(),
        cipher: Box::new(passwords::KafkaCipher::new(config.password_secret.clone())),
        lockout: lockout_check(controller.clone(), server, node.views.clone()),
    };
    let (results, inbox) = mpsc::unbounded_channel();
    let core = node.core.clone();
    let edge = Edge {
        driver: Driver::new(settings, random::seed()?),
        session: Session::start(config, access, results.clone(), core.clone())?,
        brokers: BrokerConnections::new(controller.node_id, Arc::new(security), results),
        epoch_starts: Arc::default(),
        node,
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    Ok(spawn("quorate-migration", core, move || runtime.block_on(edge.run(inbox)))?)
}

/// Reads the files for the connections to brokers and to ZooKeeper.
pub fn load_logins(config: &ZkMigrationConfig) -> Result<(ClientSecurity, Access), String> {
    let security = ClientSecurity::load(&config.broker_security)
        .map_err(|why| format!("listener {} of the brokers: {why}", config.broker_listener))?;
    Ok((security, Access::read(&config.properties, None)?))
}

/// Reports files that the next start could not use, and when their certificates expire. An open session hides both.
fn watch_files(
    config: ZkMigrationConfig,
    file: SettingsFile,
    telemetry: Arc<Telemetry>,
    clock: Clock,
) -> io::Result<()> {
    reload_regularly(move || {
        let check = |config| check_files(config, &telemetry, clock.now().wall_ms);
        // A store with a new password cannot be loaded now, but the next start reads the password too.
        let checked = check(config.clone()).or_else(|why| match file.read() {
            Some(next) => next.zk_migration.map_or(Ok(()), check),
            None => Err(why),
        });
        telemetry.unusable_migration_file.replace(checked.err());
    })
}

fn check_files(
    mut config: ZkMigrationConfig,
    telemetry: &Telemetry,
    now_ms: i64,
) -> Result<(), String> {
    // Loading a login would call its issuer.
    config.broker_security.sasl = None;
    let (brokers, zookeeper) = load_logins(&config)?;
    let of_brokers = brokers.tls.as_ref().and_then(|it| it.ends());
    let ends = [of_brokers, zookeeper.certificate_ends()];
    telemetry.certificates.set_of_migration(ends.into_iter().flatten().min());
    check_expiry("ZooKeeper", zookeeper.certificate_ends(), now_ms)?;
    check_expiry(&format!("listener {} of the brokers", config.broker_listener), of_brokers, now_ms)
}

/// `ends` is in seconds since 1970.
fn check_expiry(peer: &str, ends: Option<i64>, now_ms: i64) -> Result<(), String> {
    match ends.map(|it| it.saturating_mul(1000)).filter(|it| *it <= now_ms) {
        None => Ok(()),
        Some(ms) => Err(format!(
            "the certificate for {peer}, or its authority, expired at {}. Replace it in the store",
            utc_text(ms)
        )),
    }
}

/// The checks that a request for the same ACLs and passwords would get.
fn lockout_check(
    controller: ControllerConfig,
    server: &ServerConfig,
    views: watch::Receiver<Option<Arc<ReadView>>>,
) -> LockoutCheck {
    let jaas = server.security.outgoing.sasl.as_ref().and_then(|it| it.jaas.as_ref());
    let password = jaas.and_then(|it| it.option("password")).cloned();
    Box::new(move |before, after, records| {
        let raft = views.borrow().as_ref().map(|it| it.raft.clone()).unwrap_or_default();
        protect_from_copy(&controller, &raft, (before, after), records, |mechanism, credential| {
            password
                .as_ref()
                .is_some_and(|it| crate::is_password(mechanism, it.reveal(), credential))
        })
    })
}

/// Runs a task on a new thread. If it panics, the process ends: another controller has to serve ZooKeeper and the brokers.
fn spawn(
    name: &'static str,
    core: CoreQueue,
    task: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let run = move || {
        if catch_unwind(AssertUnwindSafe(task)).is_err() {
            core.fail(format!("the thread {name} panicked; its message is above"), exit::FAILED);
        }
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

struct Edge {
    driver: Driver,
    session: Session,
    brokers: BrokerConnections,
    epoch_starts: Arc<[(Offset, Epoch)]>,
    node: NodeAccess,
}

impl Edge {
    async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Event>) {
        let (clock, mut actions) = (self.node.clock, Vec::new());
        loop {
            let due = self.driver.next_timeout().map(|(at, _)| clock.instant(at));
            let timeout = async {
                match due {
                    Some(due) => tokio::time::sleep_until(due.into()).await,
                    None => std::future::pending().await,
                }
            };
            let event = tokio::select! {
                changed = self.node.views.changed() => match changed {
                    Ok(()) => self.quorum(),
                    Err(_) => return,
                },
                result = inbox.recv() => result,
                () = timeout => Some(Event::Timeout),
            };
            if let Some(event) = event {
                self.driver.step(clock.now(), event, &mut actions);
                self.node.telemetry.zk_migration.replace(Some(self.driver.status()));
                actions.drain(..).for_each(|action| self.execute(action));
            }
        }
    }

    fn quorum(&mut self) -> Option<Event> {
        let view = self.node.views.borrow_and_update().clone()?;
        // No new epoch begins in the log while this node leads, so one query of the disk thread per epoch is enough.
        if view.is_active && self.epoch_starts.last().is_none_or(|(_, it)| *it != view.raft.epoch) {
            let epochs = self.node.log.epochs();
            self.epoch_starts =
                epochs.starts().iter().map(|it| (it.start_offset, it.epoch)).collect();
        }
        Some(Event::Quorum(Box::new(QuorumState {
            image: view.image.clone(),
            offset: view.offset,
            active: view.is_active.then_some(view.raft.epoch),
            epoch_starts: self.epoch_starts.clone(),
            voters: view.raft.voters.clone(),
            heard_brokers: view.heard_zookeeper_brokers.clone(),
            refused_copies: view.refused_copies,
        })))
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Read { call, parts } => self.session.read(call, parts),
            Action::Write { call, writes } => self.session.write(call, writes),
            Action::Copy { epoch, copy } => {
                self.node.core.tell(quorate_node::Event::ZooKeeperCopy { epoch, copy })
            }
            Action::Send { call, broker, address, request } => {
                self.brokers.send(call, broker, address, request)
            }
            Action::Disconnect { broker } => self.brokers.disconnect(broker),
            Action::HandOver { to } => {
                self.node.core.tell(quorate_node::Event::TransferLeader { to: Some(to) })
            }
            Action::Log { level, message } => match level {
                LogLevel::Debug => tracing::debug!("migration: {message}"),
                LogLevel::Info => tracing::info!("migration: {message}"),
                LogLevel::Warn => tracing::warn!("migration: {message}"),
                LogLevel::Error | LogLevel::Incident(_) => tracing::error!("migration: {message}"),
            },
        }
    }
}
