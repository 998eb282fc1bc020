//! Finds the leader of a quorum, and reads its description of the quorum.

use crate::connection::says_more;
use crate::first_response::{first_of_name, first_response};
use crate::stream::addresses_of;
use crate::{Admin, Attempts, ClientError, Connection, LiveOptions, Options};
use quorate_base::HostPort;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::describe_quorum_response::{Node, PartitionData};
use std::fmt::Display;
use std::time::{Duration, Instant};

/// Pause between two rounds over all addresses.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The time for each request of a search for the leader. A controller with a hung disk accepts logins, and then does not respond.
const SEARCH_PATIENCE: Duration = Duration::from_secs(10);
/// The shortest timeout for a connection, however little time is left.
const CONNECT_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// `controllers` instead of `brokers` in DescribeCluster.
pub const CONTROLLERS: i8 = 2;
/// 3.7-IV0, the first metadata.version at which controllers accept administrators' requests (KIP-919).
pub(crate) const DIRECT_METADATA_VERSION: i16 = 15;
/// 3.0-IV1. Kafka 3.9 names this level until it has read its metadata.
const UNREAD_METADATA_VERSION: i16 = 1;
/// 3.3-IV3. Kafka 4 does the same with this level, but a cluster can really have it.
const UNREAD_IN_KAFKA_4: i16 = 7;

/// The controllers of a cluster, and a deadline for all requests to them.
#[derive(Clone, Debug)]
pub struct Quorum {
    addresses: Vec<String>,
    options: Options,
    timeout: Duration,
    deadline: Instant,
    on_delay: fn(&Attempts),
}

/// The leader's description of its quorum.
#[derive(Debug)]
pub struct DescribedQuorum {
    /// A connection to the leader.
    pub leader: Admin,
    pub cluster_id: String,
    /// Epoch, high watermark, voters and observers.
    pub quorum: PartitionData,
    /// Endpoints by node id; empty if the leader does not return them.
    pub nodes: Vec<Node>,
}

/// No leader was found in time, or no controller accepts this client.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}:\n{}", self.summary(), attempts.lines())]
pub struct NoLeader {
    /// The last result of each address.
    pub attempts: Attempts,
    /// How long the search took.
    pub timeout: Duration,
}

impl NoLeader {
    fn summary(&self) -> String {
        if self.attempts.are_access_denied() {
            return "no controller accepts this command's login".to_owned();
        }
        format!("no leader was found within {} ms", self.timeout.as_millis())
    }
}

impl Quorum {
    /// The controllers at these addresses (`host:port`). One that responds is enough.
    pub fn new(addresses: Vec<String>, options: Options, timeout: Duration) -> Quorum {
        Quorum { addresses, options, timeout, deadline: Instant::now() + timeout, on_delay: |_| {} }
    }

    /// Calls this once during each search for the leader that takes longer than an election, with the results so far.
    pub fn on_delay(self, on_delay: fn(&Attempts)) -> Quorum {
        Quorum { on_delay, ..self }
    }

    /// The same deadline and options with other addresses.
    pub fn with_addresses(self, addresses: Vec<String>) -> Quorum {
        Quorum { addresses, ..self }
    }

    /// The addresses passed to [`Quorum::new`].
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The options passed to [`Quorum::new`].
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The timeout passed to [`Quorum::new`], in milliseconds.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Options for reading the metadata of this quorum.
    pub fn observer(&self) -> LiveOptions {
        LiveOptions::anonymous(self.addresses.clone(), self.options.clone())
    }

    /// Whether the deadline has passed.
    pub fn is_over(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Milliseconds until the deadline, at least one.
    pub fn left_ms(&self) -> i32 {
        let left = self.deadline.saturating_duration_since(Instant::now()).as_millis();
        i32::try_from(left).unwrap_or(i32::MAX).max(1)
    }

    /// Pauses between two attempts.
    pub fn pause(&self) {
        std::thread::sleep(RETRY_PAUSE);
    }

    /// Tries all addresses until a leader responds or the deadline passes.
    pub fn describe(&self) -> Result<DescribedQuorum, NoLeader> {
        let mut late = Some(Instant::now() + Duration::from_secs(2));
        loop {
            let quorum = self.clone();
            let errors = match first_response(&self.addresses, move |it| quorum.describe_via(it)) {
                Ok(described) => return Ok(described),
                Err(errors) => errors,
            };
            let attempts = Attempts::from(errors);
            if self.is_over() || attempts.are_access_denied() {
                return Err(NoLeader { attempts, timeout: self.timeout });
            }
            if late.take_if(|at| *at <= Instant::now()).is_some() {
                (self.on_delay)(&attempts);
            }
            self.pause();
        }
    }

    /// The result of a separate search for the leader from each address. All start at the same time, because some may
    /// not respond.
    pub fn describe_each(&self) -> Vec<(String, Result<DescribedQuorum, ClientError>)> {
        std::thread::scope(|scope| {
            let running: Vec<_> = self
                .addresses
                .iter()
                .map(|it| (it.clone(), scope.spawn(move || self.describe_via(it))))
                .collect();
            running.into_iter().filter_map(|(it, thread)| Some((it, thread.join().ok()?))).collect()
        })
    }

    /// The cluster's id, from the first controller that returns it.
    pub fn cluster_id(&self) -> Result<String, Attempts> {
        let options = self.options.clone();
        let cluster = first_response(&self.addresses, move |address| {
            let mut admin = Admin::over(Connection::connect(address, options.clone())?);
            admin.describe_cluster(CONTROLLERS).map_err(|error| match error {
                ClientError::Unsupported { .. } => {
                    let why = "it is older than Kafka 3.7 and does not report the cluster's id; give the id with \
                               --cluster-id";
                    ClientError::Unexpected(why.to_owned())
                }
                error => error,
            })
        });
        Ok(cluster?.cluster_id.to_string())
    }

    /// A connection whose requests time out at the deadline.
    pub fn connect(&self, address: &str) -> Result<Admin, ClientError> {
        self.connect_within(address, Duration::MAX)
    }

    /// Like [`Quorum::connect`], but gives up on a node that is silent for `patience` before it has accepted the login.
    pub fn connect_within(&self, address: &str, patience: Duration) -> Result<Admin, ClientError> {
        Ok(Admin::over(Connection::connect_within(
            address,
            self.options_until_deadline(),
            patience,
        )?))
    }

    fn options_for_search(&self) -> Options {
        let options = self.options_until_deadline();
        Options { request_timeout: options.request_timeout.min(SEARCH_PATIENCE), ..options }
    }

    fn options_until_deadline(&self) -> Options {
        let left = self.deadline.saturating_duration_since(Instant::now());
        Options {
            connect_timeout: left.min(self.options.connect_timeout).max(CONNECT_TIMEOUT_MIN),
            // The server has the same timeout, and should be the first to report it.
            request_timeout: left.max(Duration::from_secs(1)) + Duration::from_secs(2),
            ..self.options.clone()
        }
    }

    /// Connects to the address that the leader of this cluster advertises.
    fn connect_in(&self, address: &str, cluster_id: &str) -> Result<Admin, ClientError> {
        let mut admin = Admin::over(Connection::connect(address, self.options_for_search())?);
        if !admin.connection().has_metadata() {
            return Err(why_without_metadata(&mut admin));
        }
        let found = admin.describe_cluster(CONTROLLERS)?.cluster_id;
        if found.as_str() == cluster_id {
            return Ok(admin);
        }
        Err(ClientError::Unexpected(format!(
            "its leader advertises {address}, where a controller of another cluster ({found}) responds. Correct \
             advertised.listeners, and name the leader itself until then"
        )))
    }

    fn describe_via(&self, address: &str) -> Result<DescribedQuorum, ClientError> {
        // A name may stand for all controllers, and the first one may hang or know no leader.
        let (quorum, name, options) = (self.clone(), address.to_owned(), self.options_for_search());
        let all = addresses_of(address, &options)?;
        let describe = move |at| {
            quorum.describe_over(
                Admin::over(Connection::connect_at(&name, at, options.clone())?),
                &name,
            )
        };
        first_of_name(&all, describe, says_more)
    }

    fn describe_over(
        &self,
        mut admin: Admin,
        address: &str,
    ) -> Result<DescribedQuorum, ClientError> {
        if !admin.connection().has_metadata() {
            return Err(why_without_metadata(&mut admin));
        }
        // Controllers require ALTER for this, although it changes nothing (KIP-919).
        let cluster =
            admin.describe_cluster(CONTROLLERS).map_err(|error| match error.error_code() {
                Some(ErrorCode::ClusterAuthorizationFailed) => {
                    ClientError::Denied { address: address.to_owned(), operation: "Alter" }
                }
                _ => error,
            })?;
        let node = cluster.brokers.iter().find(|node| node.broker_id == cluster.controller_id);
        let describe = |mut leader: Admin| {
            let (quorum, nodes) = describe_quorum(&mut leader)?;
            leader.connection().set_request_timeout(self.options_until_deadline().request_timeout);
            Ok(DescribedQuorum {
                leader,
                cluster_id: cluster.cluster_id.to_string(),
                quorum,
                nodes,
            })
        };
        // This controller may be the leader itself: it knows none, or it advertises a wrong address.
        match node.filter(|_| cluster.controller_id >= 0) {
            Some(node) => {
                let at = host_port(&node.host, node.port);
                let named = self.connect_in(&at, &cluster.cluster_id).and_then(describe);
                named.or_else(|error| describe(admin).map_err(|_| error))
            }
            None => describe(admin),
        }
    }
}

/// Why a controller cannot describe its cluster. Without a leader it does not read its log.
fn why_without_metadata(admin: &mut Admin) -> ClientError {
    if let Some(why) = why_level_is_low(admin.connection().metadata_version()) {
        return ClientError::Unexpected(why);
    }
    ClientError::Unexpected(match describe_quorum(admin) {
        Ok((quorum, _)) if quorum.high_watermark < 0 => format!(
            "it leads in epoch {}, but too few voters follow it yet to commit anything",
            quorum.leader_epoch
        ),
        Ok(_) => "it leads, but has not read its metadata yet, or metadata.version is below 3.7"
            .to_owned(),
        Err(error) => return error,
    })
}

/// `None` if the controller has not read its metadata.
fn why_level_is_low(level: Option<i16>) -> Option<String> {
    let remedy = "this command needs metadata.version 3.7 or later. Raise it through a broker: kafka-features.sh --bootstrap-server \
                  BROKER upgrade --metadata 3.7";
    match level.filter(|it| *it > UNREAD_METADATA_VERSION)? {
        UNREAD_IN_KAFKA_4 => Some(format!(
            "it reports metadata.version 3.3, as Kafka's controller does until it has found a leader. Start the other controllers. \
             Only if the cluster really has that version: {remedy}"
        )),
        _ => Some(format!("the quorum may work, but {remedy}")),
    }
}

#[cfg(test)]
#[test]
fn kafka_without_a_leader_is_no_old_quorum() {
    assert!(why_level_is_low(Some(7)).is_some_and(|it| it.contains("Start the other controllers")));
    assert!(why_level_is_low(Some(8)).is_some_and(|it| it.contains("may work")));
    assert_eq!(why_level_is_low(Some(1)), None);
}

fn describe_quorum(admin: &mut Admin) -> Result<(PartitionData, Vec<Node>), ClientError> {
    let not_leader = ErrorCode::NotLeaderOrFollower;
    admin.describe_quorum_and_nodes().map_err(|error| match error {
        ClientError::Refused { error_code, message, .. } if error_code == not_leader.code() => {
            // Quorate's controllers send a message of their own. Kafka's message is about the leader of a partition,
            // which does not help here.
            let message = message.filter(|it| it != not_leader.message());
            let default = || "it is not the leader, and knows no leader that responds".to_owned();
            ClientError::Unexpected(message.unwrap_or_else(default))
        }
        error => error,
    })
}

/// `host:port`, with brackets around an IPv6 address.
pub fn host_port(host: &str, port: impl Display) -> String {
    HostPort { host, port }.to_string()
}
