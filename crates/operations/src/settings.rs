//! Times and limits of a process.

use crate::request::MoveLimits;
use std::time::Duration;

/// Times and limits of a process. All processes of a cluster must have the same send limit.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Settings {
    /// A request reaches Kafka within this time or never: [`crate::Action::StartTimer`] kills the process after it.
    pub send_limit: Duration,
    /// Time between two looks at the topic and, while something moves, at the cluster.
    pub poll: Duration,
    /// Time between two looks at the cluster while there is no work.
    pub idle_look: Duration,
    /// While there is work, the owner writes a record at least this often.
    pub heartbeat: Duration,
    /// A process takes over if there is work and the owner has written nothing for this time.
    pub take_over_after: Duration,
    /// A broker that is dead for this time gets no replicas: its moves get another target. Shorter outages, such as restarts,
    /// change nothing.
    pub dead_broker_after: Duration,
    /// An operation fails if it completes no partition for this time, and the amount left to copy has not shrunk.
    pub stalled_after: Duration,
    /// After a take-over or a missing response, requested moves are remembered for this time. Kafka closes idle connections
    /// after `connections.max.idle.ms`, 10 minutes; a request that was delayed longer is lost.
    pub late_requests: Duration,
    /// A client waits this long while Kafka or the internal topic cannot be reached. Then its request is refused.
    pub client_patience: Duration,
    /// If a client's stop is not recorded after this time, moves are cancelled without a record.
    pub unrecorded_stop: Duration,
    /// A client's run that equals a finished operation gets that operation's task for this time. Later it is a new request.
    pub repeated_request: Duration,
    /// Finished tasks are deleted after this time.
    pub keep_tasks: Duration,
    /// At most this many finished tasks are kept.
    pub tasks_max: usize,
    /// Partitions per [`crate::Record::Moves`].
    pub moves_per_record: usize,
    /// For requests that have no limits of their own.
    pub limits: MoveLimits,
    /// A regular expression for the topics that keep their places, for requests that have none of their own.
    pub excluded_topics: Option<String>,
    /// The bug that a test put in.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            send_limit: Duration::from_secs(3),
            poll: Duration::from_secs(1),
            idle_look: Duration::from_secs(60),
            heartbeat: Duration::from_secs(3),
            take_over_after: Duration::from_secs(10),
            dead_broker_after: Duration::from_secs(180),
            stalled_after: Duration::from_secs(24 * 3600),
            late_requests: Duration::from_secs(600),
            client_patience: Duration::from_secs(30),
            unrecorded_stop: Duration::from_secs(2),
            repeated_request: Duration::from_secs(600),
            keep_tasks: Duration::from_secs(24 * 3600),
            tasks_max: 100,
            moves_per_record: 2000,
            excluded_topics: None,
            limits: MoveLimits {
                moves_per_broker: Some(10),
                disk_moves_per_broker: Some(2),
                leader_moves: Some(1000),
                throttle_bytes_per_second: None,
            },
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }
}
