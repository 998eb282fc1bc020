//! Sockets: reads and writes frames. It rejects malformed requests, and leaves all other decisions to the core.

pub mod accept;
mod address_book;
mod authentication;
mod blocking;
mod broker_watch;
mod calls;
pub mod connection;
pub mod connection_quotas;
pub mod credentials;
pub mod crowd;
mod dial;
pub mod envelope;
pub(crate) mod first_tickets;
pub mod frame;
mod host_names;
mod keepalive;
pub(crate) mod large;
pub mod logins;
pub mod members;
pub mod memory;
pub(crate) mod own_login;
pub mod peer;
pub mod questions;
pub mod rate_limited_log;
mod read_turns;
mod reads;
pub mod resolver;
pub mod responses;
pub(crate) mod rounds;
pub mod security;
mod turns;
pub mod voter_calls;
mod waiting_records;

use crate::audit::Audit;
use crate::driver::clock::Clock;
use crate::driver::core::PublishedImage;
use crate::driver::queue::CoreQueue;
use crate::driver::source::LogSource;
use crate::telemetry::Telemetry;
use broker_watch::BrokerWatch;
use connection_quotas::ConnectionQuotas;
use crowd::Crowd;
use frame::Budget;
use large::LargeWork;
use logins::Logins;
use members::{Addresses, Members};
use questions::Questions;
use quorate_base::NodeId;
use quorate_config::{FastFencing, NetworkConfig};
use quorate_controller::ReadView;
use quorate_metadata::Str;
use rate_limited_log::RateLimitedLog;
use reads::Reads;
use resolver::Resolver;
use responses::ResponseMemory;
use security::Security;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;

/// When the connection limit is reached, a new connection replaces one that has sent no request for this long.
const SILENT_MIN: Duration = Duration::from_secs(5);

/// Maximum number of concurrent DNS lookups for quotas by host.
const QUOTA_LOOK_UPS_MAX: usize = 8;

/// Shared by all connections.
pub struct ConnectionContext {
    /// The queue of the core thread.
    pub core: CoreQueue,
    /// Reads old log ranges and snapshots.
    pub source: Arc<dyn LogSource>,
    /// The process's clock.
    pub clock: Clock,
    /// The limits for connections.
    pub limits: NetworkConfig,
    /// Memory for large requests of all connections.
    pub arriving: Budget,
    /// Memory for parsed requests of all connections. They have their own budget, because the frames that wait for
    /// their turn may use up theirs.
    pub parsed: Budget,
    /// Work on large requests of all connections.
    large: LargeWork,
    /// Logins of all connections.
    logins: Logins,
    rounds: Arc<rounds::Rounds>,
    /// Memory for responses of all connections.
    pub responses: ResponseMemory,
    /// The nodes of the cluster, for which memory is reserved.
    pub members: Members,
    /// Logs why connections were closed, with a rate limit.
    pub rate_limited_log: RateLimitedLog,
    /// Counters and histograms.
    pub telemetry: Arc<Telemetry>,
    /// The authentication of all listeners.
    pub security: Arc<Security>,
    /// The audit log.
    pub audit: Arc<Audit>,
    /// Resolves the hosts in quotas. Other controllers have their own resolver, so they never wait for these lookups.
    pub names: Resolver,
    connection_quotas: ConnectionQuotas,
    reads: Reads,
    /// Reports failed brokers to the core thread, if enabled.
    brokers: Option<BrokerWatch>,
    open: Mutex<OpenConnections>,
    crowd: Arc<Crowd>,
}

#[derive(Default)]
struct OpenConnections {
    total: usize,
    by_address: HashMap<IpAddr, usize>,
}

impl ConnectionContext {
    /// Creates a context without connections.
    pub fn new(
        core: CoreQueue,
        source: Arc<dyn LogSource>,
        clock: Clock,
        limits: NetworkConfig,
    ) -> ConnectionContext {
        let (rate_limited_log, open) = (RateLimitedLog::default(), Mutex::default());
        let telemetry = Telemetry::new(clock);
        let security = Arc::new(Security::none());
        let audit = Arc::default();
        let arriving = Budget::new(limits.queued_max_bytes);
        let responses = ResponseMemory::new(limits.queued_max_bytes);
        let (connection_quotas, brokers) = (ConnectionQuotas::fixed(&limits), None);
        ConnectionContext {
            core,
            source,
            clock,
            parsed: Budget::new(limits.queued_max_bytes),
            limits,
            arriving,
            large: LargeWork::default(),
            logins: Logins::default(),
            rounds: Default::default(),
            responses,
            members: Members::fixed(Addresses::new()),
            rate_limited_log,
            telemetry,
            security,
            audit,
            names: Resolver::new(QUOTA_LOOK_UPS_MAX),
            connection_quotas,
            reads: Reads::default(),
            brokers,
            open,
            crowd: Arc::default(),
        }
    }

    /// Uses this telemetry instead of its own.
    pub fn with_telemetry(self, telemetry: Arc<Telemetry>) -> ConnectionContext {
        ConnectionContext { telemetry, ..self }
    }

    /// Uses this security configuration. The default is none.
    pub fn with_security(self, security: Arc<Security>) -> ConnectionContext {
        ConnectionContext { security, ..self }
    }

    /// Uses this audit log. The default is none.
    pub fn with_audit(self, audit: Arc<Audit>) -> ConnectionContext {
        ConnectionContext { audit, ..self }
    }

    /// Uses these limits instead of those in the properties file.
    pub fn with_quotas(self, connection_quotas: ConnectionQuotas) -> ConnectionContext {
        ConnectionContext { connection_quotas, ..self }
    }

    /// Responds to reads from these views. Without them, the core thread responds.
    pub fn with_reads(self, views: watch::Receiver<Option<Arc<ReadView>>>) -> ConnectionContext {
        ConnectionContext { reads: Reads::following(views), ..self }
    }

    /// Also responds to the questions of Quorate's own commands. Call it after [`ConnectionContext::with_reads`].
    pub fn with_questions(mut self, questions: Questions) -> ConnectionContext {
        self.reads.questions = Some(questions);
        self
    }

    /// Reserves memory for these cluster members.
    pub fn knowing(self, members: Members) -> ConnectionContext {
        ConnectionContext { members, ..self }
    }

    /// Watches the brokers in `published`, and reports those whose process has ended.
    pub fn with_broker_watch(
        self,
        published: watch::Receiver<PublishedImage>,
        node: NodeId,
        in_file: FastFencing,
    ) -> ConnectionContext {
        let brokers = Some(BrokerWatch::new(
            self.core.clone(),
            self.telemetry.clone(),
            published,
            (node, in_file),
        ));
        ConnectionContext { brokers, ..self }
    }

    /// Counts a new connection, or returns the setting whose limit forbids it. `network` has the address in it, and
    /// counts as one client.
    fn admit(
        self: &Arc<ConnectionContext>,
        address: IpAddr,
        network: IpAddr,
        listener: &Str,
    ) -> Result<ConnectionGuard, &'static str> {
        // Before its login, a voter looks like any other client at its address, and those could use up a dynamic limit.
        let limits = match self.members.has_voter(address) {
            true => self.connection_quotas.limits_in_file(address),
            false => self.connection_quotas.limits(address),
        };
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let from_there = open.by_address.get(&address).copied().unwrap_or(0);
        if let Some(limit) = limits.refuse(open.total, from_there) {
            let of_one = limit == "max.connections.per.ip";
            let is_stranger = |it| !self.members.has(it);
            // Unknown clients cannot lock out the cluster's own nodes, however many connections they open, or how
            // fast. But any client may run on a node's machine, so that priority ends with what the nodes there need.
            let has_made_room = (!of_one
                && !is_stranger(address)
                && from_there < connection_quotas::needed_for(self.members.count_at(address))
                && self.crowd.make_room(is_stranger, Duration::ZERO, true))
                || self.crowd.make_room(|it| !of_one || it == address, SILENT_MIN, false)
                || (!of_one && self.crowd.make_room_for(network, |it| self.members.has(it)))
                || self.crowd.make_room_among_users(if of_one { address } else { network })
                || (!of_one && self.crowd.make_room_among_neighbors(address, network));
            if !has_made_room {
                return Err(limit);
            }
        }
        open.by_address.insert(address, from_there + 1);
        open.total += 1;
        drop(open);
        self.telemetry.connections.opened(listener);
        Ok(ConnectionGuard { context: self.clone(), address, listener: listener.clone() })
    }

    /// The number of connections that have begun a login, and have not finished it.
    pub fn pending_logins(&self) -> usize {
        self.logins.pending()
    }

    /// The number of open connections.
    pub fn open_connections(&self) -> usize {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).total
    }
}

/// A counted connection. Dropping it ends the count, however its task ends.
struct ConnectionGuard {
    context: Arc<ConnectionContext>,
    address: IpAddr,
    listener: Str,
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        self.context.telemetry.connections.closed(&self.listener);
        let mut open = self.context.open.lock().unwrap_or_else(PoisonError::into_inner);
        open.total -= 1;
        if let Some(count) = open.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.by_address.remove(&self.address);
            }
        }
    }
}
