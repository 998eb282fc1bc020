//! `quorate.balancer.enable`: the leading controller runs the balancer, in a process of its own, so that a fault in the
//! balancer never stops a controller.
//!
//! Any number of balancers may run for a cluster, because only one of them moves data. So nothing has to be agreed on when
//! leadership changes: the former leader stops its balancer, and the new one starts one, which continues all operations.
//! While one of Kafka's controllers leads, each follower that runs Quorate has a balancer.

use crate::child;
use crate::driver::core::PublishedImage;
use crate::driver::meter::CoreView;
use crate::telemetry::{REPORT_AGAIN, Telemetry};
use nix::sys::signal::kill;
use quorate_base::Incident;
use quorate_config::BalancerConfig;
use quorate_config::connection::Protocol;
use quorate_metadata::{Image, Listener};
use quorate_raft::Role;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How often to check who leads, and whether the balancer runs.
const CHECK: Duration = Duration::from_millis(250);
/// The time between two starts of a balancer that ends.
const START_INTERVAL: Duration = Duration::from_secs(5);
/// How long one of Kafka's controllers must have led before this follower runs a balancer.
const KAFKA_LEADS_FOR: Duration = Duration::from_secs(10);
/// After SIGTERM, a balancer has this long to send its last responses.
const LAST_RESPONSES: Duration = Duration::from_secs(10);
/// The balancer finds all brokers if one of these responds.
const SERVERS_MAX: usize = 20;
/// A message shows at most this many names of listeners.
const NAMES_SHOWN: usize = 10;
/// That is no fault of the balancer.
const NO_BROKER: &str = "no broker runs";

/// How the balancer reaches the brokers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BrokerAccess {
    /// Brokers as `host:port`.
    pub servers: Vec<String>,
    /// The listener that they have in common.
    pub listener: String,
    /// Its protocol.
    pub protocol: Protocol,
}

impl BrokerAccess {
    /// The settings that the balancer gets in addition to the controller's, as `key=value`.
    pub fn overrides(&self, config: &BalancerConfig) -> [String; 4] {
        [
            format!("bootstrap.servers={}", self.servers.join(",")),
            format!("security.protocol={}", self.protocol.name()),
            format!("quorate.balancer.listener.name={}", self.listener),
            // The controller itself listens on the address in the file.
            format!("quorate.http.listener={}", config.http.as_deref().unwrap_or_default()),
        ]
    }

    /// Whether a broker runs at one of these addresses. If so, the balancer learns the other addresses there, and so does this list.
    fn follow_brokers(&mut self, image: &Image) -> bool {
        let is_used = |it: &&Listener| {
            it.security_protocol == self.protocol.number()
                && it.name.as_str().eq_ignore_ascii_case(&self.listener)
        };
        let known = BTreeSet::from_iter(&self.servers);
        let (mut servers, mut is_connected) = (Vec::new(), false);
        for broker in image.cluster.brokers() {
            let Some(server) = broker.listeners.iter().find(is_used).map(address) else { continue };
            is_connected |= !broker.fenced && known.contains(&server);
            if !broker.fenced || known.contains(&server) {
                servers.push(server);
            }
        }
        if is_connected {
            self.servers = servers;
        }
        is_connected
    }
}

/// A broker chooses its host. One that breaks the list of servers would keep the balancer from starting.
fn fits_command_line(host: &str) -> bool {
    (1..=255).contains(&host.len()) && host.chars().all(|it| it.is_ascii_graphic() && it != ',')
}

fn address(listener: &Listener) -> String {
    quorate_client::host_port(listener.host.as_str(), listener.port)
}

/// Chooses the brokers' listener for the balancer: the one with this name, or the only one. The error says what is missing.
pub fn broker_access(image: &Image, listener: Option<&str>) -> Result<BrokerAccess, String> {
    let running: Vec<_> = image.cluster.brokers().filter(|it| !it.fenced).collect();
    if running.is_empty() {
        return Err(NO_BROKER.to_owned());
    }
    // The name decides the protocol and the login, so no single broker may choose it.
    let names = image.cluster.brokers().flat_map(|it| &it.listeners).map(|it| it.name.as_str());
    let names = Vec::from_iter(BTreeSet::from_iter(names));
    let name = match (listener, names.as_slice()) {
        (Some(name), _) => name,
        (None, [only]) => only,
        (None, _) => {
            let names =
                quorate_ops::names::printable(&names[..names.len().min(NAMES_SHOWN)].join(", "));
            return Err(format!(
                "the brokers have several listeners ({names}): set quorate.balancer.listener.name"
            ));
        }
    };
    let is_meant = |it: &&Listener| it.name.as_str().eq_ignore_ascii_case(name);
    // Each broker chooses what it registers. No broker may cause the password to be sent without encryption, not even the last
    // one that runs.
    let listeners = image.cluster.brokers().flat_map(|it| &it.listeners).filter(is_meant);
    let protocols = listeners.filter_map(|it| Protocol::numbered(it.security_protocol));
    let Some(protocol) = protocols.max_by_key(|it| (it.is_tls(), it.is_sasl())) else {
        return Err(format!("no broker has a listener {name} (quorate.balancer.listener.name)"));
    };
    let listeners = running.iter().flat_map(|it| &it.listeners).filter(is_meant);
    let usable = listeners.filter(|it| it.security_protocol == protocol.number());
    let usable = usable.filter(|it| fits_command_line(&it.host));
    let servers: Vec<_> = usable.take(SERVERS_MAX).map(address).collect();
    if servers.is_empty() {
        return Err(format!(
            "no running broker has a listener {name} with {}, as other brokers have. If they are permanently gone, remove them: \
             kafka-cluster.sh unregister",
            protocol.name()
        ));
    }
    Ok(BrokerAccess { servers, listener: name.to_owned(), protocol })
}

/// Who leads, as far as the balancer is concerned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leading {
    /// This node, and it makes decisions.
    Here,
    /// One of Kafka's controllers.
    Kafka,
    /// Another Quorate controller, or no node.
    Elsewhere,
}

impl Leading {
    /// As this node sees it.
    pub fn of(view: &CoreView) -> Leading {
        let quorum = &view.node.quorum;
        match (&quorum.following, quorum.role) {
            (_, Role::Leader) if view.node.status.active => Leading::Here,
            (Some(it), _)
                if quorum.is_voter && it.last_fetch.is_some() && !it.leader_is_quorate =>
            {
                Leading::Kafka
            }
            _ => Leading::Elsewhere,
        }
    }
}

/// What the balancer's process needs.
pub struct BalancerLauncher {
    /// The controller's properties file, which also has the balancer's settings.
    pub file: PathBuf,
    /// `--override` of the controller.
    pub overrides: Vec<String>,
    pub config: BalancerConfig,
    pub views: watch::Receiver<Option<Arc<CoreView>>>,
    pub published: watch::Receiver<PublishedImage>,
    pub telemetry: Arc<Telemetry>,
}

impl BalancerLauncher {
    /// Runs the balancer whenever it belongs on this node, until the controller ends. Has a thread of its own: the kernel
    /// ends the balancer when this thread ends.
    pub fn start(self) -> io::Result<()> {
        let thread = std::thread::Builder::new().name("quorate-balancer".to_owned());
        thread.spawn(move || self.run()).map(drop)
    }

    fn run(self) {
        let mut child: Option<(Child, BrokerAccess)> = None;
        let mut kafka_leads_since = None;
        let mut may_start_at = Instant::now();
        let mut problem = None;
        let mut failures = Failures::default();
        while self.views.has_changed().is_ok() {
            std::thread::sleep(CHECK);
            let now = Instant::now();
            let leading = self.views.borrow().as_deref().map_or(Leading::Elsewhere, Leading::of);
            match leading {
                Leading::Kafka => _ = kafka_leads_since.get_or_insert(now),
                _ => kafka_leads_since = None,
            }
            let belongs_here = leading == Leading::Here
                || kafka_leads_since.is_some_and(|since| now >= since + KAFKA_LEADS_FOR);
            let have_moved =
                child.as_mut().is_some_and(|(_, given)| self.have_brokers_moved(given));
            match &mut child {
                Some((running, _)) if !belongs_here => {
                    tracing::info!("stopping the balancer: another controller runs it");
                    stop(running);
                    child = None;
                }
                Some((running, _)) if now >= may_start_at && have_moved => {
                    tracing::info!(
                        "restarting the balancer: it knows the address of no running broker"
                    );
                    stop(running);
                    child = None;
                }
                Some((running, _)) => {
                    if let Ok(Some(status)) = running.try_wait() {
                        let why = format!("the balancer ended ({status}) and is started again");
                        tracing::warn!("{why}");
                        failures.note(
                            now,
                            &format!("{why}. This controller's log says why"),
                            &self.telemetry,
                        );
                        child = None;
                        may_start_at = now + START_INTERVAL;
                    }
                }
                None if belongs_here && now >= may_start_at => {
                    let started = self.launch();
                    may_start_at = now + START_INTERVAL;
                    let why = started.as_ref().err().cloned();
                    if let Some(why) = why.as_ref().filter(|why| problem.as_ref() != Some(*why)) {
                        tracing::warn!("the balancer does not run yet: {why}");
                    }
                    if let Some(why) = why.as_ref().filter(|it| *it != NO_BROKER) {
                        failures.note(now, why, &self.telemetry);
                    }
                    problem = why;
                    child = started.ok();
                }
                None => {}
            }
        }
        if let Some((mut running, _)) = child {
            stop(&mut running);
        }
    }

    fn have_brokers_moved(&self, given: &mut BrokerAccess) -> bool {
        let image = self.published.borrow().image.clone();
        !given.follow_brokers(&image)
            && broker_access(&image, self.config.listener.as_deref()).is_ok()
    }

    fn launch(&self) -> Result<(Child, BrokerAccess), String> {
        let image = self.published.borrow().image.clone();
        let access = broker_access(&image, self.config.listener.as_deref())?;
        let child = child::spawn(&mut self.command(&access)?)?;
        tracing::info!(
            "this controller runs the balancer, as process {}. It connects to the brokers' listener {}",
            child.id(),
            access.listener
        );
        Ok((child, access))
    }

    fn command(&self, access: &BrokerAccess) -> Result<Command, String> {
        // This thread restarts the balancer, so the balancer needs no supervising parent process.
        let mut command = child::own_program(quorate_config::BALANCER_PARENT)?;
        command.arg("balancer").arg(&self.file);
        for text in self.overrides.iter().chain(&access.overrides(&self.config)) {
            command.args(["--override", text]);
        }
        command.stdin(Stdio::null());
        Ok(command)
    }
}

/// When the balancer last ended or could not start, and when that was last reported.
#[derive(Default)]
struct Failures {
    last: Option<Instant>,
    reported: Option<Instant>,
}

impl Failures {
    /// A single failure needs no attention: the next balancer continues all operations.
    fn note(&mut self, now: Instant, why: &str, telemetry: &Telemetry) {
        let is_recent = |at: Option<Instant>| at.is_some_and(|it| now < it + REPORT_AGAIN);
        if is_recent(self.last.replace(now)) && !is_recent(self.reported) {
            self.reported = Some(now);
            let message = format!("operations and self-healing wait: {why}");
            telemetry.incidents.report(Incident::BalancerFails, &message);
        }
    }
}

/// Lets the balancer respond to its clients first.
fn stop(child: &mut Child) {
    let end = Instant::now() + LAST_RESPONSES;
    let id = child::pid(child);
    // A signal fails only if it has just ended.
    let send = |signal| _ = kill(id, signal);
    child::stop(send, || matches!(child.try_wait(), Ok(None)), || Instant::now() >= end);
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::NodeId;
    use quorate_protocol::records::RegisterBrokerRecord;
    use quorate_protocol::records::register_broker_record::BrokerEndpoint;

    fn register(image: &mut Image, broker_id: NodeId, protocol: Protocol, fenced: bool) {
        register_as(image, broker_id, ("INTERNAL", protocol), fenced);
    }

    fn register_as(
        image: &mut Image,
        broker_id: NodeId,
        (name, protocol): (&str, Protocol),
        fenced: bool,
    ) {
        let listener = BrokerEndpoint {
            name: name.into(),
            host: format!("broker-{broker_id}").as_str().into(),
            port: 9092,
            security_protocol: protocol.number(),
            ..Default::default()
        };
        let end_points = vec![listener];
        let record = RegisterBrokerRecord {
            broker_id: broker_id.0,
            fenced,
            end_points,
            ..Default::default()
        };
        image.apply(&record.into()).expect("applies");
    }

    #[test]
    fn ipv6_address_gets_brackets() {
        let mut image = Image::empty();
        register(&mut image, NodeId(1), Protocol::Plaintext, false);
        let listener = image.cluster.broker(NodeId(1)).expect("registered").listeners[0].clone();
        assert_eq!(address(&Listener { host: "::1".into(), ..listener }), "[::1]:9092");
    }

    #[test]
    fn host_that_breaks_the_command_line_is_left_out() {
        let mut image = Image::empty();
        register(&mut image, NodeId(1), Protocol::Plaintext, false);
        for (broker_id, host) in [(2, "a\0b"), (3, "a,b"), (4, "")] {
            let end_points = vec![BrokerEndpoint {
                name: "INTERNAL".into(),
                host: host.into(),
                ..Default::default()
            }];
            let record =
                RegisterBrokerRecord { broker_id, fenced: false, end_points, ..Default::default() };
            image.apply(&record.into()).expect("applies");
        }
        assert_eq!(broker_access(&image, None).expect("a listener").servers, ["broker-1:9092"]);
    }

    #[test]
    fn no_broker_weakens_the_protocol() {
        let mut image = Image::empty();
        register(&mut image, NodeId(1), Protocol::SaslPlaintext, false);
        register(&mut image, NodeId(2), Protocol::SaslSsl, false);
        register(&mut image, NodeId(3), Protocol::Plaintext, false);
        let access = broker_access(&image, None).expect("a listener");
        assert_eq!(access.protocol, Protocol::SaslSsl);
        assert_eq!(access.servers, ["broker-2:9092"]);
        register(&mut image, NodeId(2), Protocol::SaslSsl, true);
        let why = broker_access(&image, None).expect_err("only the others are running");
        assert!(why.contains("INTERNAL with SASL_SSL"), "{why}");
    }

    #[test]
    fn balancer_outlives_its_first_broker() {
        let mut image = Image::empty();
        register(&mut image, NodeId(1), Protocol::Plaintext, false);
        let mut access = broker_access(&image, None).expect("a listener");
        let steps = [
            (2, false, true),
            (1, true, true),
            (2, true, false),
            (3, false, false),
            (1, false, true),
        ];
        for (id, fenced, is_connected) in steps {
            register(&mut image, NodeId(id), Protocol::Plaintext, fenced);
            assert_eq!(
                access.follow_brokers(&image),
                is_connected,
                "broker {id}, fenced: {fenced}"
            );
        }
    }

    #[test]
    fn no_broker_chooses_the_listener() {
        let mut image = Image::empty();
        register_as(&mut image, NodeId(1), ("OTHER", Protocol::SaslPlaintext), false);
        register(&mut image, NodeId(2), Protocol::SaslSsl, false);
        let why = broker_access(&image, None).expect_err("they differ");
        assert!(why.contains("(INTERNAL, OTHER): set quorate.balancer.listener.name"), "{why}");
        let access = broker_access(&image, Some("internal")).expect("a listener");
        assert_eq!(access.servers, ["broker-2:9092"]);
    }
}
