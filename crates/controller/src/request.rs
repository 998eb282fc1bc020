use quorate_base::{NodeId, Time};
use quorate_metadata::{ScramMechanism, Str};
use std::net::{IpAddr, Ipv4Addr};

/// Identifies an incoming request. The driver assigns it, and never reuses it while the process runs.
pub type RequestId = u64;

/// The sender of a request, from authentication or the envelope of a forwarded request.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Principal {
    /// `User`, unless a token or a custom scheme has another type.
    pub kind: Str,
    /// The name, without the type.
    pub name: Str,
    /// True if the connection was authenticated with a delegation token.
    pub token_authenticated: bool,
}

impl Principal {
    /// Whether this principal is among `others`. The kind of login does not matter.
    pub(crate) fn is_among<'a>(&self, others: impl IntoIterator<Item = &'a Principal>) -> bool {
        others.into_iter().any(|it| (&it.kind, &it.name) == (&self.kind, &self.name))
    }

    /// The principal of an unauthenticated connection.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// A principal of kind `User`.
    pub fn user(name: &str) -> Principal {
        Principal { kind: Str::from("User"), name: Str::from(name), token_authenticated: false }
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// Who takes turns with others, and has a share of queues and memory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Client {
    /// An authenticated principal, from any address.
    Principal(String),
    /// Whoever calls from this address, where principals do not tell clients apart.
    Address(IpAddr),
    /// A client whose requests brokers forward.
    Forwarded(Box<Client>),
    /// The broker that a report about partitions names. Brokers usually share one principal.
    Broker(i32),
}

impl Client {
    /// The client with this principal and address.
    pub fn new(principal: &Principal, address: IpAddr) -> Client {
        match *principal == Principal::anonymous() {
            true => Client::Address(address),
            false => Client::Principal(principal.to_string()),
        }
    }

    /// The client to which a request is [charged](RequestContext::charged_to).
    ///
    /// A broker can forward requests in any name. So they count apart from those that the client sends itself.
    pub fn of(context: &RequestContext) -> Client {
        let (principal, address) = context.charged_to();
        let client = Client::new(principal, address);
        match &context.envelope_sender {
            Some(sender) if sender.is_believed => Client::Forwarded(Box::new(client)),
            _ => client,
        }
    }
}

impl std::fmt::Display for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Client::Principal(name) => write!(f, "{name:.200}"),
            Client::Address(address) => write!(f, "{address}"),
            Client::Forwarded(client) => write!(f, "{client} (through brokers)"),
            Client::Broker(id) => write!(f, "broker {id}"),
        }
    }
}

/// The connection that sent an Envelope.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EnvelopeSender {
    /// Its authenticated principal.
    pub principal: Principal,
    /// Its address.
    pub address: IpAddr,
    /// The node id that it names as its client id, as Kafka's brokers do. Anybody can name any id.
    pub node_id: Option<NodeId>,
    /// It could forward requests when this one arrived. Only [`RequestContext::charged_to`] uses this; the decision checks again.
    pub is_believed: bool,
}

/// Everything about a request except for its content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestContext {
    /// Version of the request and of its response.
    pub api_version: i16,
    /// The sender; for a forwarded request the client's principal, not the broker's.
    pub principal: Principal,
    /// The mechanism, if the sender has logged in at this node with SCRAM.
    pub scram: Option<ScramMechanism>,
    /// The client id in the request header.
    pub client_id: Option<Str>,
    /// The sender's address; for a forwarded request the client's, not the broker's.
    pub client_address: IpAddr,
    /// Name of the listener that received it.
    pub listener: Str,
    /// True if it came inside an Envelope.
    pub forwarded: bool,
    /// The sender of the Envelope, if there is one. Only brokers may forward requests.
    pub envelope_sender: Option<EnvelopeSender>,
    /// The names from [`hosts_to_look_up`](crate::hosts_to_look_up) that cannot be resolved.
    pub unknown_hosts: Vec<Str>,
    /// The size of the request as it was received, without its header.
    pub body_bytes: usize,
    /// When the whole request had arrived.
    pub received_at: Time,
}

impl RequestContext {
    /// Whose share of queues and memory the request takes. Anybody can name any client in an Envelope.
    pub fn charged_to(&self) -> (&Principal, IpAddr) {
        match &self.envelope_sender {
            Some(sender) if !sender.is_believed => (&sender.principal, sender.address),
            _ => (&self.principal, self.client_address),
        }
    }

    /// A context for internal requests and tests.
    pub fn internal(api_version: i16) -> RequestContext {
        RequestContext {
            api_version,
            principal: Principal::anonymous(),
            scram: None,
            client_id: None,
            client_address: IpAddr::V4(Ipv4Addr::LOCALHOST),
            listener: Str::from("CONTROLLER"),
            forwarded: false,
            envelope_sender: None,
            unknown_hosts: Vec::new(),
            body_bytes: 0,
            received_at: Time::ZERO,
        }
    }
}

/// An operation on a [`Resource`], with the numbers of `AclOperation`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i8)]
pub enum Operation {
    /// Read.
    Read = 3,
    /// Write.
    Write = 4,
    /// Create.
    Create = 5,
    /// Delete.
    Delete = 6,
    /// Alter.
    Alter = 7,
    /// Describe.
    Describe = 8,
    /// For brokers and controllers only.
    ClusterAction = 9,
    /// Describe configuration.
    DescribeConfigs = 10,
    /// Alter configuration.
    AlterConfigs = 11,
    /// Write as an idempotent producer.
    IdempotentWrite = 12,
    /// Create delegation tokens for other users.
    CreateTokens = 13,
    /// Describe delegation tokens of other users.
    DescribeTokens = 14,
}

impl Operation {
    /// Every operation, by number.
    pub const ALL: [Operation; 12] = [
        Operation::Read,
        Operation::Write,
        Operation::Create,
        Operation::Delete,
        Operation::Alter,
        Operation::Describe,
        Operation::ClusterAction,
        Operation::DescribeConfigs,
        Operation::AlterConfigs,
        Operation::IdempotentWrite,
        Operation::CreateTokens,
        Operation::DescribeTokens,
    ];
}

/// The target of an operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resource<'a> {
    /// The cluster itself.
    Cluster,
    /// A topic by name.
    Topic(&'a str),
    /// A consumer group by name.
    Group(&'a str),
    /// A delegation token by id.
    DelegationToken(&'a str),
    /// A user by principal.
    User(&'a str),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_print_like_kafkas() {
        assert_eq!(Principal::anonymous().to_string(), "User:ANONYMOUS");
    }
}
