//! A combined node: the controller supervises Kafka's broker. No failure of the broker stops the controller.

mod folders;
mod new_disk;
mod process;
mod thread_counts;

pub use folders::{Folders, Listing, Stray};
pub use process::{BROKER_PROPERTIES, become_broker, is_program};
pub use thread_counts::dynamic_thread_counts;

use crate::child;
use crate::driver::core::PublishedImage;
use crate::driver::meter::CoreView;
use crate::node_config::topic_defaults;
use crate::telemetry::{REPORT_AGAIN, Telemetry};
use new_disk::DiskCheck;
use nix::sys::signal::{Signal, kill, killpg};
use process::BrokerFiles;
use quorate_base::Incident;
use quorate_config::ServerConfig;
use quorate_config::combined::{CombinedNode, NEEDS_DYNAMIC_QUORUM};
use quorate_controller::ControllerConfig;
use quorate_controller::cluster_view::ClusterView;
use quorate_storage::{LOCK, META_PROPERTIES, lock_holder};
use std::cell::OnceCell;
use std::io;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How often to check whether the broker runs, and whether it should.
const CHECK: Duration = Duration::from_millis(100);
/// The pause before a broker is started again. It doubles with each failure in a row.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A broker that ran for this long counts as started successfully.
const STABLE_AFTER: Duration = Duration::from_secs(120);
/// How long a stopping controller stays for the controlled shutdown of other brokers.
const OTHER_BROKERS: Duration = Duration::from_secs(10);

/// How long the supervisor can take to kill the broker.
const KILL_WAIT: Duration = Duration::from_secs(2);

/// The pause after a [`BrokerCheck`] or a start has failed. Each attempt reads whole logs.
const CHECK_AGAIN: Duration = Duration::from_secs(15);

/// Must pass before each start of the broker. It runs when the controller has caught up, and may block. It returns a warning,
/// or why the broker must wait.
pub type BrokerCheck = Box<dyn Fn(&CombinedNode) -> Result<Option<String>, String> + Send>;

/// The wanted state of the broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Run,
    Stop,
    Kill,
}

/// The handle of the thread that supervises the broker.
#[derive(Clone)]
pub(crate) struct SupervisedBroker {
    orders: watch::Sender<Order>,
    /// The thread needs no longer than this to stop, unless a disk hangs.
    stops_within: Duration,
}

impl SupervisedBroker {
    /// Keeps the broker running from now on.
    pub fn start(
        node: CombinedNode,
        check: Option<BrokerCheck>,
        cluster_id: String,
        config: &ServerConfig,
        views: watch::Receiver<Option<Arc<CoreView>>>,
        published: watch::Receiver<PublishedImage>,
        telemetry: Arc<Telemetry>,
    ) -> io::Result<SupervisedBroker> {
        let (broker, controller) = (node.broker_id, node.controller_id);
        let dir = node.controller_dir.display();
        tracing::info!(
            "this is a combined node: broker {broker}, and controller {controller} in {dir}"
        );
        let files = BrokerFiles::of(&node)?;
        let (orders, order) = watch::channel(Order::Run);
        let stops_within = node.stop_timeout.saturating_add(OTHER_BROKERS + PAUSE_MIN);
        telemetry.supervised_broker.get_or_init(|| broker);
        let supervisor = Supervisor {
            disks: DiskCheck::new(broker, node.broker_dirs.clone(), node.controller_dir.clone()),
            node,
            check,
            cluster_id,
            session_timeout: config.controller.broker_session_timeout,
            topic_defaults: topic_defaults(config),
            first_check: OnceCell::new(),
            files,
            views,
            published,
            telemetry,
            order,
        };
        // The kernel sends the broker SIGTERM when this thread ends.
        let thread = std::thread::Builder::new().name("quorate-broker".to_owned());
        thread.spawn(move || supervisor.run())?;
        Ok(SupervisedBroker { orders, stops_within })
    }

    /// Stops the broker. When this returns, no controlled shutdown needs the controller any more.
    pub async fn stop(&self) {
        self.orders.send_replace(Order::Stop);
        if tokio::time::timeout(self.stops_within, self.orders.closed()).await.is_err() {
            tracing::warn!(
                "the controller stops without waiting any longer for the broker. A disk in log.dirs may hang"
            );
        }
    }

    /// Kills the broker, and waits for its end unless a disk hangs.
    pub async fn kill(&self) {
        self.orders.send_replace(Order::Kill);
        let _ = tokio::time::timeout(KILL_WAIT, self.orders.closed()).await;
    }
}

/// The pause before the next start of a broker that has ended.
fn next_pause(last: Duration, ran_for: Duration) -> Duration {
    if ran_for >= STABLE_AFTER { PAUSE_MIN } else { (last * 2).clamp(PAUSE_MIN, PAUSE_MAX) }
}

/// A sync that takes longer delays the start of the broker.
const SYNC_OF_WORKING_DISK: Duration = Duration::from_secs(1);

/// Whether this controller's log shows what the broker will fetch. A follower also names a leader while it compares their logs,
/// and may still refuse it.
fn has_log_of_leader(view: &CoreView) -> bool {
    let (quorum, end) = (&view.node.quorum, view.node.status.log_end);
    // The quorum and the broker get ahead of a disk that hangs, also of the leader's.
    let is_stuck =
        view.unsynced_since.is_some_and(|it| view.at.time.since(it) > SYNC_OF_WORKING_DISK);
    match &quorum.following {
        _ if is_stuck => false,
        Some(following) => following.leader_high_watermark.is_some_and(|it| it <= end),
        None => view.node.status.active,
    }
}

struct Supervisor {
    node: CombinedNode,
    check: Option<BrokerCheck>,
    cluster_id: String,
    session_timeout: Duration,
    disks: DiskCheck,
    topic_defaults: ControllerConfig,
    /// When this process first had the metadata for the check of new disks.
    first_check: OnceCell<Instant>,
    files: BrokerFiles,
    views: watch::Receiver<Option<Arc<CoreView>>>,
    published: watch::Receiver<PublishedImage>,
    telemetry: Arc<Telemetry>,
    order: watch::Receiver<Order>,
}

impl Supervisor {
    fn run(self) {
        self.stop_earlier_broker();
        let mut pause = Duration::ZERO;
        while let Some(mut broker) = self.start_when_possible() {
            let started = Instant::now();
            self.wait(Order::Run, || {
                let runs = matches!(broker.try_wait(), Ok(None));
                let is_settled = runs && started.elapsed() > self.session_timeout;
                self.telemetry.is_broker_settled.store(is_settled, Relaxed);
                !runs
            });
            self.telemetry.is_broker_settled.store(false, Relaxed);
            match (broker.try_wait(), self.is(Order::Run)) {
                (Ok(Some(status)), true) => {
                    pause = next_pause(pause, started.elapsed());
                    let advice = match status.success() {
                        true => {
                            "quorate.broker.command must stay in the foreground, without -daemon or &"
                        }
                        false => "Its own log says why",
                    };
                    self.report(&format!(
                        "the broker ended ({status}) and is started again in {} s. The controller keeps running. {advice}",
                        pause.as_secs()));
                }
                _ if self.is(Order::Kill) => {}
                _ => tracing::info!(
                    "stopping the broker first. Without a majority of the controllers that takes five minutes; a second \
                     stop signal kills it"
                ),
            }
            self.stop_group(&mut broker);
            let ended = Instant::now();
            self.wait(Order::Run, || {
                self.disks.watch();
                ended.elapsed() >= pause
            });
        }
        // If all nodes stop at once, the slowest broker still needs a majority.
        let ended = Instant::now();
        self.wait(Order::Stop, || {
            ended.elapsed() >= OTHER_BROKERS || !self.is_other_broker_stopping()
        });
    }

    /// A broker that never registers is missing from the metadata, so nothing else would show it.
    fn report(&self, message: &str) {
        self.telemetry.incidents.report(Incident::BrokerRejected, message);
    }

    /// Advice from an earlier reason to wait may do harm now.
    fn withdraw(&self, why: &str) {
        self.telemetry.incidents.withdraw(Incident::BrokerRejected, &not_started(why));
    }

    fn is(&self, order: Order) -> bool {
        *self.order.borrow() == order
    }

    /// Waits for a condition, as long as this order holds.
    fn wait(&self, order: Order, mut is_over: impl FnMut() -> bool) {
        while self.is(order) && !is_over() {
            std::thread::sleep(CHECK);
        }
    }

    fn is_other_broker_stopping(&self) -> bool {
        let image = self.published.borrow().image.clone();
        let mut others = image.cluster.brokers().filter(|it| it.id != self.node.broker_id);
        others.any(|it| it.in_controlled_shutdown && !it.fenced)
    }

    /// `None` if the node stops first.
    fn start_when_possible(&self) -> Option<Child> {
        let mut reported = (String::new(), Instant::now());
        let (mut broker, mut failure) = (None, None);
        self.wait(Order::Run, || {
            self.disks.watch();
            let checked = self.check_directories().and_then(|()| self.check_quorum());
            match checked.and_then(|()| self.try_start(&mut failure)) {
                Ok(started) => broker = started,
                Err(_) if !self.is(Order::Run) => {}
                Err(why) if why == reported.0 && reported.1.elapsed() < REPORT_AGAIN => {}
                Err(why) => {
                    self.withdraw(&reported.0);
                    // Every start begins without a leader.
                    if why != NO_LEADER || why == reported.0 {
                        self.report(&not_started(&why));
                    } else {
                        tracing::info!("the broker is started once the quorum has a leader");
                    }
                    reported = (why, Instant::now());
                }
            }
            broker.is_some()
        });
        self.withdraw(&reported.0);
        let (id, file) = (broker.as_ref()?.id(), self.files.properties.display());
        tracing::info!("started the broker as process {id}, with the settings in {file}");
        broker
    }

    /// `failure` is the result of the last attempt, with its time.
    fn try_start(&self, failure: &mut Option<(String, Instant)>) -> Result<Option<Child>, String> {
        if let Some((why, _)) = failure.as_ref().filter(|(_, at)| at.elapsed() < CHECK_AGAIN) {
            return Err(why.clone());
        }
        // The check for a new disk needs the current replicas.
        let has_image = self.published.borrow().has_caught_up;
        if !has_image || self.views.borrow().as_ref().is_none_or(|it| !has_log_of_leader(it)) {
            return Err(NO_LEADER.to_owned());
        }
        self.check_and_start().inspect_err(|why| *failure = Some((why.clone(), Instant::now())))
    }

    /// `None` if the node began to stop during the check.
    fn check_and_start(&self) -> Result<Option<Child>, String> {
        if let Some(check) = &self.check {
            check(&self.node)?.inspect(|warning| tracing::warn!("{warning}"));
        }
        let image = self.published.borrow().image.clone();
        let view = ClusterView::new(&image, &self.topic_defaults);
        let waited = self.first_check.get_or_init(Instant::now).elapsed();
        let is_settled = waited > self.session_timeout * 3 / 2;
        self.disks.prepare_start(&view, is_settled)?;
        let broker =
            thread_counts::with_thread_counts(&self.node.broker, &image, self.node.broker_id)?;
        let node = CombinedNode { broker, ..self.node.clone() };
        self.is(Order::Run).then(|| self.files.start(&node)).transpose()
    }

    /// An empty directory says nothing about the quorum that it joins, so this is checked at run time too.
    fn check_quorum(&self) -> Result<(), String> {
        let view = self.views.borrow().clone().ok_or(NO_LEADER)?;
        let (quorum, id) = (&view.node.quorum, self.node.broker_id);
        if quorum.leader.is_none() || quorum.high_watermark.is_none() {
            return Err(NO_LEADER.to_owned());
        }
        if quorum.kraft_version == 0 {
            return Err(format!("kraft.version is 0, but {NEEDS_DYNAMIC_QUORUM}"));
        }
        if quorum.voters.iter().any(|it| it.key.id == id) {
            return Err(format!(
                "the quorum has a voter with the broker's id {id}. If that was Kafka's combined node on this machine, remove \
                 it with quorate quorum remove-controller. If not, this node needs another node.id"
            ));
        }
        Ok(())
    }

    fn check_directories(&self) -> Result<(), String> {
        // The broker cannot run without its first directory. Kafka decides whether it can run without the others.
        let dir = &self.node.broker_dirs[0];
        if let Ok(Some(holder)) = lock_holder(&dir.join(LOCK)) {
            return Err(format!(
                "{holder} is using {}. If another service runs Kafka there, stop and disable it",
                dir.display()
            ));
        }
        if let Ok(false) = dir.join(META_PROPERTIES).try_exists() {
            return Err(format!(
                "{} is not formatted. Mount its disk, or, if the disk is new: quorate storage format --config {} \
                 --cluster-id {} --no-initial-controllers --ignore-formatted",
                dir.display(),
                self.node.broker.file(),
                self.cluster_id
            ));
        }
        Ok(())
    }

    fn stop_earlier_broker(&self) {
        let Some(id) = self.files.processes().pop() else { return };
        tracing::warn!(
            "the broker of an earlier start still runs as process {id}, and is stopped first"
        );
        let send = |signal| self.files.processes().into_iter().for_each(|id| _ = kill(id, signal));
        self.stop(send, || !self.files.processes().is_empty());
    }

    /// Also needed if the broker's process has ended, because that may have been only a wrapper script.
    fn stop_group(&self, broker: &mut Child) {
        let group = child::pid(broker);
        let send = |signal| {
            // These fail only for processes that have ended.
            let _ = killpg(group, signal);
            let has_left = |id: &_| nix::unistd::getpgid(Some(*id)) != Ok(group);
            self.files.processes().into_iter().filter(has_left).for_each(|id| _ = kill(id, signal));
        };
        self.stop(send, || {
            matches!(broker.try_wait(), Ok(None)) || !self.files.processes().is_empty()
        });
        send(Signal::SIGKILL);
    }

    fn stop(&self, send: impl Fn(Signal), is_running: impl FnMut() -> bool) {
        let since = Instant::now();
        let is_late = || since.elapsed() >= self.node.stop_timeout || self.is(Order::Kill);
        if !child::stop(send, is_running, is_late) {
            tracing::warn!(
                "killed the broker, which had not stopped after {} s (quorate.broker.stop.timeout.ms, a second stop \
                 signal, or a controller that gives way to another quorum). It checks its logs at its next start",
                since.elapsed().as_secs()
            );
        }
    }
}

fn not_started(why: &str) -> String {
    format!("the broker is not started yet: {why}")
}

const NO_LEADER: &str =
    "this controller knows no leader, or has not caught up. Start the other nodes";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_doubles_until_a_broker_is_stable() {
        let mut pause = Duration::ZERO;
        let pauses = [0, 5, 0, 60, 0, 0, 0, 120].map(|ran_for| {
            pause = next_pause(pause, Duration::from_secs(ran_for));
            pause.as_secs()
        });
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30, 1]);
    }
}
