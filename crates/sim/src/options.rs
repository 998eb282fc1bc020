//! The options of a run. All are derived from its seed, the probabilities of faults included, so
//! that some seeds are all crashes and others all partitions (swarm testing).

use crate::mutant::Mutant;
use crate::nemesis::{FAULTS, Fault};
use crate::operator::Mistake;
use quorate_base::{NodeId, Prng};
use std::time::Duration;

/// How the quorum knows its voters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Voters {
    /// `controller.quorum.voters`, kraft.version 0.
    Static,
    /// Formatted with `--initial-controllers`, kraft.version 1.
    Dynamic,
}

/// One run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Determines all other options, and everything that happens.
    pub seed: u64,
    /// What an operator does wrong.
    pub mistakes: Vec<Mistake>,
    /// The quorum has to work before the mistake is repaired.
    pub is_repaired_late: bool,
    /// One voter gets no record from its quorum until the faults end.
    pub keeps_voter_empty: bool,
    /// A bug put in on purpose.
    pub mutant: Option<Mutant>,
    /// How the quorum knows its voters.
    pub voters: Voters,
    /// How many voters there are at first: 1 to 7.
    pub voter_count: i32,
    /// Controllers that are not voters at first.
    pub observer_count: i32,
    /// Model brokers.
    pub broker_count: i32,
    /// Model admin clients.
    pub admin_count: i32,
    /// Model clients that race for the same topics.
    pub racer_count: i32,
    /// How long faults are injected.
    pub trouble: Duration,
    /// Mean of the pause between two faults.
    pub fault_pause: Duration,
    /// Relative weights of the faults, in the order of `nemesis::FAULTS`.
    pub fault_weights: Vec<u64>,
    /// Largest usual latency of a message.
    pub latency_max: Duration,
    /// Chance in 1000 that a message takes up to seconds.
    pub straggler_per_mille: u64,
    /// Chance in 1000 that a message is lost (its connection hangs until the timeout).
    pub loss_per_mille: u64,
    /// Chance in 1000 that a reset or a refusal is also reported as `PeerDown`.
    pub peer_down_per_mille: u64,
    /// Largest usual time of a sync.
    pub sync_max: Duration,
    /// Chance in 1000 that a sync takes up to a second.
    pub slow_sync_per_mille: u64,
    /// Chance in 100000 per executed action that the process dies before it.
    pub crash_per_action: u64,
    /// Chance in 100000 per disk operation that the process dies in it.
    pub crash_per_disk_op: u64,
    /// Chance in 1000 that a crash is a power failure. In other crashes the page cache survives.
    pub power_failure_per_mille: u64,
    /// Chance in 1000 that a start script deletes `quorum-state` before a start.
    pub start_script_per_mille: u64,
    /// Largest deviation of a node's monotonic clock, in ppm.
    pub drift_ppm: u64,
    /// `quorate.fast.failover`.
    pub fast_failover: bool,
    /// `controller.quorum.auto.join.enable` on nodes that are not voters at first.
    pub auto_join: bool,
    /// Bytes of log between snapshots.
    pub snapshot_bytes: u64,
    /// Time between snapshots; zero: by size only.
    pub snapshot_interval: Duration,
    /// `metadata.max.retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: u64,
    /// A snapshot that is being read is kept, even during faults.
    pub keeps_snapshots_in_use: bool,
    /// Controllers without pre-vote, like those of Kafka 3.9.
    pub without_pre_vote: Vec<NodeId>,
    /// How much of the log a node keeps in memory.
    pub tail_bytes: usize,
    /// Largest response to a fetch.
    pub fetch_max_bytes: u32,
    /// Largest part of a snapshot.
    pub snapshot_chunk_bytes: u32,
    /// All timeouts of raft are Kafka's defaults times this / 100.
    pub timeout_percent: u32,
    /// Level of metadata.version in the bootstrap records; `None`: the newest production level.
    pub metadata_level: Option<i16>,
    /// Eligible leader replicas are switched on, with this `min.insync.replicas`.
    pub elr_with_min_insync: Option<i32>,
    /// Many brokers fail at once, and the controller looks at this many partitions in one step.
    pub storm_step: Option<usize>,
    /// Most processes have a second controller listener.
    pub has_second_listener: bool,
}

impl Options {
    /// Draws everything from the seed.
    pub fn draw(seed: u64) -> Options {
        let mut prng = Prng::new(seed ^ 0x0507_1045);
        let p = &mut prng;
        let voters = if p.chance(1, 2) { Voters::Static } else { Voters::Dynamic };
        let voter_count = *pick(p, &[1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7]);
        let observer_count = *pick(p, &[0, 0, 1, 1, 2]);
        let weights =
            (0..FAULTS.len()).map(|_| if p.chance(1, 3) { 0 } else { 1 + p.below(10) }).collect();
        let node_count = voter_count + observer_count;
        let old = *pick(p, &[0, 0, 0, 1, 2, node_count]);
        let without_pre_vote = (1..=old.min(node_count)).map(NodeId).collect();
        let metadata_level = *pick(p, &[None, None, None, Some(7), Some(17)]);
        let elr = *pick(p, &[None, None, Some(1), Some(2)]);
        Options {
            seed,
            mistakes: Vec::new(),
            is_repaired_late: false,
            keeps_voter_empty: false,
            mutant: None,
            voters,
            voter_count,
            observer_count,
            broker_count: *pick(p, &[1, 2, 3, 3]),
            admin_count: *pick(p, &[1, 1, 2, 3]),
            racer_count: *pick(p, &[0, 2, 3, 4]),
            trouble: Duration::from_secs(*pick(p, &[10, 20, 30, 45])),
            fault_pause: Duration::from_millis(*pick(p, &[50, 200, 500, 1000, 3000])),
            fault_weights: weights,
            latency_max: Duration::from_micros(*pick(p, &[300, 1_000, 5_000, 30_000])),
            straggler_per_mille: *pick(p, &[0, 0, 5, 30]),
            loss_per_mille: *pick(p, &[0, 0, 0, 5, 30, 100]),
            peer_down_per_mille: *pick(p, &[0, 500, 1000, 1000]),
            sync_max: Duration::from_micros(*pick(p, &[200, 2_000, 10_000, 50_000])),
            slow_sync_per_mille: *pick(p, &[0, 0, 10, 50]),
            crash_per_action: *pick(p, &[0, 0, 20, 100, 400]),
            crash_per_disk_op: *pick(p, &[0, 0, 20, 100, 400]),
            power_failure_per_mille: *pick(p, &[0, 300, 500, 1000]),
            start_script_per_mille: *pick(p, &[0, 0, 500, 1000]),
            drift_ppm: *pick(p, &[0, 0, 500, 50_000]),
            fast_failover: p.chance(3, 4),
            auto_join: p.chance(1, 3),
            snapshot_bytes: *pick(p, &[1_000, 4_000, 20_000, 1 << 20]),
            snapshot_interval: Duration::from_millis(*pick(p, &[0, 0, 2_000, 10_000])),
            retention_bytes: *pick(p, &[Some(1), Some(8_000), Some(30_000), None]),
            segment_bytes: *pick(p, &[1_000, 4_000, 50_000, 1 << 20]),
            keeps_snapshots_in_use: p.chance(1, 2),
            without_pre_vote,
            tail_bytes: *pick(p, &[1, 2_000, 1 << 20]),
            fetch_max_bytes: *pick(p, &[1, 1_000, 1 << 20]),
            snapshot_chunk_bytes: *pick(p, &[100, 1_000, 1 << 20]),
            timeout_percent: *pick(p, &[25, 100, 100]),
            metadata_level,
            elr_with_min_insync: elr.filter(|_| metadata_level.is_none()),
            storm_step: None,
            has_second_listener: false,
        }
    }

    /// The same with storms. The steps are tiny, so that a few partitions need many of them.
    pub fn stormy(mut self) -> Options {
        let p = &mut Prng::new(self.seed ^ 0x0073_746f_726d);
        self.storm_step = Some(*pick(p, &[1, 1, 1, 2, 8]));
        self.broker_count = if p.chance(1, 50) { 200 } else { *pick(p, &[3, 3, 4, 6, 12]) };
        // Sessions must have time to end.
        self.trouble = self.trouble.max(Duration::from_secs(30));
        let others: u64 = self.fault_weights.iter().sum();
        for (fault, weight) in FAULTS.iter().zip(&mut self.fault_weights) {
            if matches!(fault, Fault::Broker) {
                *weight = 1 + others / 4;
            }
        }
        self.fault_pause = self.fault_pause.max(Duration::from_millis(500));
        self
    }

    /// The ids of the first voters.
    pub fn voter_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.voter_count).map(NodeId)
    }

    /// The ids of all controllers.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.voter_count + self.observer_count).map(NodeId)
    }
}

/// One of `from`.
pub fn pick<'a, T>(prng: &mut Prng, from: &'a [T]) -> &'a T {
    &from[prng.below(from.len() as u64) as usize]
}
