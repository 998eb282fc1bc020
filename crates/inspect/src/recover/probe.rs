//! Checks whether a controller is running at any of the voters' old addresses.

use quorate_base::{Epoch, NodeId};
use quorate_client::{ClientError, Connection, LiveError, LiveLog, LiveOptions, Options, Step};
use std::fmt;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::panic::resume_unwind;
use std::time::Duration;

/// A node in the same network responds within milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// No service has used this port for decades.
const UNUSED_PORT: u16 = 1;
/// Each address may take seconds, and all of them may be down.
const AT_ONCE: usize = 16;

/// The result for one address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbeResult {
    /// The voter that had this address, if any.
    pub id: Option<NodeId>,
    /// `host:port`.
    pub address: String,
    /// The response.
    pub answer: Answer,
}

/// The kinds of responses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// There is no response.
    NoAnswer(String),
    /// DNS gives no answer, so a controller may well run there.
    NotChecked(String),
    /// A quorum of this cluster has a leader, at this address.
    Leader { address: String, epoch: Epoch },
    /// A node rejects this client's login. It may be the leader, or know it.
    AccessDenied(String),
    /// A controller of this cluster without a leader.
    KnowsNoLeader(String),
    /// Something accepts connections, and does not respond: usually a controller that is frozen.
    Silent(String),
    /// Another kind of node: of another cluster, or a broker.
    NotThisQuorum(String),
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Answer::NoAnswer(why) => write!(f, "no controller responds ({why})"),
            Answer::NotChecked(why) => write!(f, "NOT CHECKED ({why})"),
            Answer::Leader { address, epoch } => {
                write!(f, "A LEADER EXISTS: {address}, in epoch {epoch}")
            }
            Answer::AccessDenied(why) => write!(f, "RUNNING, rejected this command ({why})"),
            Answer::KnowsNoLeader(why) => write!(f, "RUNNING, without a leader ({why})"),
            Answer::Silent(why) => write!(f, "ACCEPTS CONNECTIONS, but does not respond ({why})"),
            Answer::NotThisQuorum(why) => write!(f, "not a controller of this cluster ({why})"),
        }
    }
}

/// Probes each address once, with the name and the security settings of `client`. The results are in the same order.
pub fn probe(
    addresses: &[(Option<NodeId>, String)],
    cluster_id: &str,
    client: &Options,
) -> Vec<ProbeResult> {
    let client = Options {
        connect_timeout: CONNECT_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        ..client.clone()
    };
    let ask = |(id, address): &(Option<NodeId>, String)| ProbeResult {
        id: *id,
        address: address.clone(),
        answer: ask(address, cluster_id, &client),
    };
    let mut answers = Vec::new();
    for some in addresses.chunks(AT_ONCE) {
        std::thread::scope(|scope| {
            let running = Vec::from_iter(some.iter().map(|it| scope.spawn(|| ask(it))));
            let ended = running.into_iter().map(|it| it.join());
            answers.extend(ended.map(|it| it.unwrap_or_else(|panic| resume_unwind(panic))));
        });
    }
    answers
}

/// If the connection is refused, no node is running there. A node that accepts it but does not respond may be a controller that hangs.
fn without_connection(error: &ClientError) -> Answer {
    let why = error.to_string();
    match error {
        _ if error.may_be_dns_outage() => Answer::NotChecked(why),
        ClientError::Connect { .. } => Answer::NoAnswer(why),
        _ if error.is_configuration_error() => Answer::AccessDenied(why),
        ClientError::Timeout { .. } => Answer::Silent(why),
        _ => Answer::KnowsNoLeader(why),
    }
}

fn ask(address: &str, cluster_id: &str, client: &Options) -> Answer {
    // A dead first name server costs more than the timeout of a request.
    let resolved = quorate_client::addresses_of(address, &Options::default());
    let found = match resolved {
        Ok(found) => found,
        Err(error) if quorate_client::system_hides_dns_outage() => {
            return Answer::NotChecked(format!(
                "{error}; with this machine's nsswitch.conf, a name server that is down looks the same"
            ));
        }
        Err(error) => return without_connection(&error),
    };
    let answer = call(address, &found, cluster_id, client);
    if let Answer::NoAnswer(why) | Answer::NotThisQuorum(why) = &answer
        && let Some(domain) = quorate_client::wildcard_behind(address, &found, client)
    {
        return Answer::NotChecked(format!(
            "{why}; but a wildcard record in {domain} has given the name that address, and its own zone may be down"
        ));
    }
    answer
}

/// Whether a connection times out, although the machine runs. The kernel accepts connections for a frozen process only until its
/// queue is full. It still refuses them at a port without a process.
fn has_full_queue(at: &SocketAddr) -> bool {
    let failure = |at, timeout| TcpStream::connect_timeout(&at, timeout).err().map(|it| it.kind());
    let elsewhere = failure(SocketAddr::new(at.ip(), UNUSED_PORT), REFUSAL_TIMEOUT);
    elsewhere.is_none_or(|it| it == ErrorKind::ConnectionRefused)
        && failure(*at, CONNECT_TIMEOUT) == Some(ErrorKind::TimedOut)
}

fn call(address: &str, found: &[SocketAddr], cluster_id: &str, client: &Options) -> Answer {
    if let Err(error) = Connection::connect(address, client.clone()) {
        // The error is that of only one address.
        if matches!(error, ClientError::Connect { .. }) && found.iter().any(has_full_queue) {
            return Answer::Silent(format!(
                "{error}; but a machine with that name is running and ignores this port, so its queue is full, or a firewall hides it"
            ));
        }
        return without_connection(&error);
    }
    let mut log = LiveLog::new(LiveOptions {
        cluster_id: Some(cluster_id.to_owned()),
        ..LiveOptions::anonymous(vec![address.to_owned()], client.clone())
    });
    match log.poll() {
        Ok(Step::NoLeader(attempts)) => {
            let why = attempts.to_string();
            let is_broker = why.contains("does not serve the metadata log");
            if is_broker { Answer::NotThisQuorum(why) } else { Answer::KnowsNoLeader(why) }
        }
        Ok(_) => {
            let address = log.leader_address().unwrap_or(address).to_owned();
            Answer::Leader { address, epoch: log.epoch() }
        }
        Err(error @ LiveError::OtherCluster { .. }) => Answer::NotThisQuorum(error.to_string()),
        Err(error @ (LiveError::AccessDenied(_) | LiveError::Refused { .. })) => {
            Answer::AccessDenied(error.to_string())
        }
        Err(error) => Answer::KnowsNoLeader(error.to_string()),
    }
}

/// The kernel accepts connections for a process that is stopped.
#[cfg(test)]
#[test]
fn frozen_controller_is_silent() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let found = probe(&[(None, address)], "cluster", &Options::default());
    assert!(matches!(found[0].answer, Answer::Silent(_)), "{found:?}");
}

#[cfg(all(test, target_os = "linux"))]
#[test]
fn frozen_controller_with_a_full_queue_is_silent() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    while TcpStream::connect_timeout(&address, CONNECT_TIMEOUT).is_ok() {}
    let found = probe(&[(None, address.to_string())], "cluster", &Options::default());
    assert!(matches!(&found[0].answer, Answer::Silent(why) if why.contains("queue")), "{found:?}");
    // The name has a second address, which refuses.
    let refusing = SocketAddr::from(([127, 0, 0, 2], address.port()));
    let answer = call(&refusing.to_string(), &[address, refusing], "cluster", &Options::default());
    assert!(matches!(answer, Answer::Silent(_)), "{answer:?}");
}

#[cfg(test)]
#[test]
fn failure_of_dns_is_no_dead_controller() {
    let of = |why| {
        without_connection(&ClientError::Connect {
            address: "c:1".into(),
            source: std::io::Error::other(why),
        })
    };
    assert!(matches!(of("Temporary failure in name resolution"), Answer::NotChecked(_)));
    assert!(matches!(of("No address associated with hostname"), Answer::NotChecked(_)));
    assert!(matches!(of("Name or service not known"), Answer::NoAnswer(_)));
}
