//! Log levels, and incidents: problems that also appear in metrics and in `quorate status`.

/// How urgent a log line is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    /// For debugging.
    Debug,
    /// Normal operation.
    Info,
    /// An operator should look at it, but nothing is broken yet.
    Warn,
    /// Something is broken.
    Error,
    /// The line also goes to the metrics, the console and `quorate status`.
    Incident(Incident),
}

/// A situation that an operator must be able to find without the log. If it lasts, it is reported again every minute.
/// The most urgent kinds come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Incident {
    /// Another quorum has the same cluster id.
    SecondQuorum,
    /// This controller has known no leader for a while.
    NoLeader,
    /// Two processes have the same node id, or the same directory id.
    DuplicateNode,
    /// This controller cannot log in to another one.
    LoginRefused,
    /// The authorizer denies the user as which the controllers call each other.
    ControllersDenied,
    /// Partitions got a leader that may lack acknowledged records.
    UncleanElection,
    /// A broker has started with an old snapshot. It may have set recent partitions aside.
    OldSnapshotSent,
    /// A broker cannot register, or could not register again. Or the broker of a combined node does not run.
    BrokerRejected,
    /// A broker sends heartbeats, but applies no more metadata.
    BrokerStuck,
    /// The leader refuses changes, because too much waits for a commit.
    ChangesRefused,
    /// A dynamic setting names a key or trust store that this controller does not use.
    StoreIgnored,
    /// The last snapshot could not be written, or old ones could not be deleted. So the log grows.
    SnapshotFails,
    /// This controller should run the balancer, but that does not start, or ends at once.
    BalancerFails,
    /// A certificate, a token or the Kerberos principal of this controller expires soon.
    CertificateExpires,
    /// This machine's clock differs from the leader's.
    ClocksDiffer,
    /// This controller has asked for an election. That is part of normal operation.
    Election,
}

impl Incident {
    /// All kinds, the most urgent first.
    pub const ALL: [Incident; 16] = [
        Incident::SecondQuorum,
        Incident::NoLeader,
        Incident::DuplicateNode,
        Incident::LoginRefused,
        Incident::ControllersDenied,
        Incident::UncleanElection,
        Incident::OldSnapshotSent,
        Incident::BrokerRejected,
        Incident::BrokerStuck,
        Incident::ChangesRefused,
        Incident::StoreIgnored,
        Incident::SnapshotFails,
        Incident::BalancerFails,
        Incident::CertificateExpires,
        Incident::ClocksDiffer,
        Incident::Election,
    ];

    /// The name in metrics and JSON.
    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// A heading for people.
    pub fn title(self) -> &'static str {
        self.names().1
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Incident::SecondQuorum => ("second_quorum", "There is a second quorum"),
            Incident::NoLeader => ("no_leader", "No leader is known"),
            Incident::DuplicateNode => ("duplicate_node", "Two processes have the same id"),
            Incident::LoginRefused => ("login_refused", "A login between controllers fails"),
            Incident::ControllersDenied => {
                ("controllers_denied", "The authorizer denies the controllers")
            }
            Incident::UncleanElection => ("unclean_election", "Records may be lost"),
            Incident::OldSnapshotSent => {
                ("old_snapshot_sent", "A broker may have set partitions aside")
            }
            Incident::BrokerRejected => ("broker_rejected", "A broker cannot start or register"),
            Incident::CertificateExpires => {
                ("certificate_expires", "A certificate or credential expires")
            }
            Incident::BrokerStuck => ("broker_stuck", "A broker does not follow the metadata"),
            Incident::ChangesRefused => ("changes_refused", "Too many changes wait for a commit"),
            Incident::SnapshotFails => {
                ("snapshot_fails", "A snapshot cannot be written or deleted")
            }
            Incident::BalancerFails => ("balancer_fails", "The balancer does not run"),
            Incident::StoreIgnored => ("store_ignored", "A key or trust store is not used"),
            Incident::ClocksDiffer => ("clocks_differ", "Clocks differ"),
            Incident::Election => ("election", "Election"),
        }
    }
}
