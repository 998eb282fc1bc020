//! Observes a quorum from outside: the leader of each epoch, and the content of each node's log.

use crate::{Failure, Quorum, TestResult, ensure};
use bytes::Bytes;
use quorate_base::{ReplicaKey, Uuid};
use quorate_client::{Admin, Connection, Options};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::{Batch, batches};
use quorate_protocol::control::{ControlRecord, control_records};
use quorate_protocol::messages::describe_quorum_response;
use quorate_security::outgoing::ClientSecurity;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Every node that claimed to be the leader, by epoch. [`EpochWatch::verdict`] fails if two nodes claimed the same
/// epoch, or if a node's epoch went back.
#[derive(Clone, Debug, Default)]
pub struct EpochWatch {
    leaders: BTreeMap<i32, i32>,
    latest_of: BTreeMap<i32, i32>,
    broken: Vec<String>,
    security: Arc<ClientSecurity>,
}

impl EpochWatch {
    /// A watch for controllers with secured listeners.
    pub(crate) fn by(security: Arc<ClientSecurity>) -> EpochWatch {
        EpochWatch { security, ..EpochWatch::default() }
    }

    /// Sends DescribeQuorum to one controller. Only a leader responds with the quorum's state.
    pub fn ask(
        &mut self,
        node: i32,
        address: &str,
    ) -> TestResult<describe_quorum_response::PartitionData> {
        let options = Options {
            client_id: "interop".to_owned(),
            connect_timeout: Duration::from_secs(1),
            request_timeout: Duration::from_secs(2),
            security: self.security.clone(),
            ..Options::default()
        };
        let quorum = Admin::over(Connection::connect(address, options)?).describe_quorum()?;
        self.note(node, quorum.leader_id, quorum.leader_epoch);
        Ok(quorum)
    }

    fn note(&mut self, node: i32, leader: i32, epoch: i32) {
        let known = *self.leaders.entry(epoch).or_insert(leader);
        if known != leader {
            self.broken.push(format!("{known} and {leader} both lead epoch {epoch}"));
        }
        let latest = self.latest_of.entry(node).or_insert(epoch);
        if *latest > epoch {
            self.broken.push(format!("{node} went back from epoch {latest} to {epoch}"));
        }
        *latest = (*latest).max(epoch);
    }

    /// The number of epochs in which a leader was seen.
    pub fn epochs_seen(&self) -> usize {
        self.leaders.len()
    }

    /// Fails if any observation violates a guarantee of Raft.
    pub fn verdict(&self) -> TestResult<()> {
        ensure!(self.broken.is_empty(), "{}", self.broken.join("; "));
        Ok(())
    }
}

/// A period in which a partition had no leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Offline {
    /// Topic id and partition index.
    pub partition: (Uuid, i32),
    /// Measured with the controllers' clock. `None` if it has not ended.
    pub lasted: Option<Duration>,
}

/// The committed log of a quorum, which is the same on all nodes.
#[derive(Clone, Debug, Default)]
pub struct CommonLog {
    /// The batches as on disk, by base offset.
    batches: BTreeMap<i64, Bytes>,
}

impl CommonLog {
    /// The records before `end` in one node's `__cluster_metadata-0`.
    pub fn of_directory(dir: &Path, end: i64) -> TestResult<CommonLog> {
        Ok(CommonLog { batches: read_log(dir, end)? })
    }

    /// The size of each new ISR from this offset on.
    pub fn isr_sizes(mut self, from: i64) -> TestResult<Vec<usize>> {
        self.batches.retain(|offset, _| *offset >= from);
        let mut sizes = Vec::new();
        self.each_record(|_, record| {
            if let MetadataRecord::PartitionChange(change) = record {
                sizes.extend(change.isr.map(|it| it.len()));
            }
        })?;
        Ok(sizes)
    }

    /// How often each topic was created, by name.
    pub fn topics(&self) -> TestResult<BTreeMap<String, usize>> {
        let mut topics = BTreeMap::new();
        self.each_record(|_, record| {
            if let MetadataRecord::Topic(topic) = record {
                *topics.entry(topic.name.to_string()).or_default() += 1;
            }
        })?;
        Ok(topics)
    }

    /// The ids of fenced brokers, in the order of the log.
    pub fn fenced(&self) -> TestResult<Vec<i32>> {
        let mut fenced = Vec::new();
        self.each_record(|_, record| match record {
            MetadataRecord::BrokerRegistrationChange(it) if it.fenced == 1 => {
                fenced.push(it.broker_id);
            }
            MetadataRecord::FenceBroker(it) => fenced.push(it.id),
            _ => {}
        })?;
        Ok(fenced)
    }

    /// All periods in which a partition had no leader.
    pub fn offline(&self) -> TestResult<Vec<Offline>> {
        let mut since: BTreeMap<(Uuid, i32), i64> = BTreeMap::new();
        let mut times = Vec::new();
        self.each_record(|time_ms, record| {
            let MetadataRecord::PartitionChange(change) = record else { return };
            let key = (change.topic_id, change.partition_id);
            if change.leader == -1 {
                since.entry(key).or_insert(time_ms);
            } else if change.leader >= 0
                && let Some(began) = since.remove(&key)
            {
                let millis = u64::try_from(time_ms - began).unwrap_or(0);
                let lasted = Some(Duration::from_millis(millis));
                times.push(Offline { partition: key, lasted });
            }
        })?;
        times.extend(since.into_keys().map(|partition| Offline { partition, lasted: None }));
        Ok(times)
    }

    /// Calls `take` for each metadata record, with the time at which its batch was appended.
    fn each_record(&self, mut take: impl FnMut(i64, MetadataRecord)) -> TestResult<()> {
        for bytes in self.batches.values() {
            for batch in batches(bytes.clone()) {
                let batch = batch.map_err(|e| Failure(e.to_string()))?;
                if batch.is_control() {
                    continue;
                }
                for record in batch.records() {
                    let record = record.map_err(|e| Failure(e.to_string()))?;
                    let value = record.value.ok_or_else(|| Failure::new("an empty record"))?;
                    let (decoded, _) = MetadataRecord::decode_framed(value)
                        .map_err(|e| Failure(format!("offset {}: {e}", record.offset)))?;
                    take(batch.header.max_timestamp, decoded);
                }
            }
        }
        Ok(())
    }

    /// Fails unless epochs only increase, and each starts with the LeaderChange record of its only leader. A second
    /// leader that committed anything in the same epoch would show up here. Returns the number of epochs.
    pub fn one_leader_an_epoch(&self) -> TestResult<usize> {
        let mut leaders: BTreeMap<i32, i32> = BTreeMap::new();
        let mut newest = None;
        for (offset, bytes) in &self.batches {
            let batch = batches(bytes.clone()).next().and_then(Result::ok);
            let batch = batch.ok_or_else(|| Failure(format!("no batch at offset {offset}")))?;
            let epoch = batch.header.partition_leader_epoch;
            ensure!(
                newest.is_none_or(|newest| newest <= epoch),
                "epoch {epoch} at offset {offset} follows epoch {newest:?}"
            );
            if let Some(leader) = announced_leader(&batch)? {
                let known = leaders.insert(epoch, leader);
                ensure!(known.is_none(), "{known:?} and {leader} both lead epoch {epoch}");
            } else {
                // After a snapshot, the log may start in the middle of an epoch.
                ensure!(
                    newest.is_none_or(|newest| newest == epoch),
                    "epoch {epoch} begins at offset {offset} without a leader"
                );
            }
            newest = Some(epoch);
        }
        Ok(leaders.len())
    }

    /// Fails unless each VotersRecord differs from the one before by exactly one voter. Returns the number of these
    /// records.
    pub fn one_voter_at_a_time(&self) -> TestResult<usize> {
        let mut sets: Vec<BTreeSet<ReplicaKey>> = Vec::new();
        for bytes in self.batches.values() {
            for batch in batches(bytes.clone()).flatten().filter(Batch::is_control) {
                let records = control_records(&batch).map_err(|e| Failure(e.to_string()))?;
                for (_, record) in records {
                    if let ControlRecord::Voters(voters) = record {
                        sets.push(voters.into_iter().map(|voter| voter.key).collect());
                    }
                }
            }
        }
        for pair in sets.windows(2) {
            let changed = pair[0].symmetric_difference(&pair[1]).count();
            ensure!(changed <= 1, "{:?} was followed by {:?}", pair[0], pair[1]);
        }
        Ok(sets.len())
    }

    /// The number of batches.
    pub fn len(&self) -> usize {
        self.batches.len()
    }

    /// Whether there are no batches.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    fn add(&mut self, node: i32, found: BTreeMap<i64, Bytes>) -> TestResult<()> {
        for (offset, batch) in found {
            match self.batches.get(&offset) {
                None => {
                    self.batches.insert(offset, batch);
                }
                Some(known) => ensure!(
                    *known == batch,
                    "controller {node} has another batch at offset {offset} than the others"
                ),
            }
        }
        Ok(())
    }
}

impl Quorum {
    /// Waits until all voters have all committed records, and compares their logs up to there, byte for byte. Segments
    /// that a snapshot has replaced are compared if they still exist.
    pub fn compare_logs(&mut self) -> TestResult<CommonLog> {
        let ids: Vec<i32> = self.controllers.keys().copied().collect();
        self.compare_logs_of(&ids)
    }

    /// Like [`Quorum::compare_logs`], for these voters only.
    pub fn compare_logs_of(&mut self, voters: &[i32]) -> TestResult<CommonLog> {
        // A voter that has just caught up with a snapshot has no batch to compare yet.
        let caught_up = self.await_caught_up(voters)?;
        let folders = Vec::from_iter(
            voters.iter().map(|id| self.controller(*id).dir().join("__cluster_metadata-0")),
        );
        let mut start = 0;
        for folder in &folders {
            let first =
                segments(folder)?.first().and_then(|it| it.file_stem()?.to_str()?.parse().ok());
            start = start.max(first.unwrap_or(0));
        }
        let end = if start < caught_up {
            caught_up
        } else {
            self.await_leader_where("a record follows the snapshot", |_, it| {
                it.high_watermark > start
            })?;
            self.await_caught_up(voters)?
        };
        let mut common = CommonLog::default();
        for (id, folder) in voters.iter().zip(&folders) {
            let found = read_log(folder, end)
                .map_err(|e| Failure(format!("the log of controller {id}: {e}")))?;
            ensure!(!found.is_empty(), "controller {id} has an empty log");
            common.add(*id, found)?;
        }
        self.epochs.verdict()?;
        Ok(common)
    }
}

/// The segments in a directory, the oldest first.
fn segments(dir: &Path) -> TestResult<Vec<PathBuf>> {
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    let mut segments: Vec<PathBuf> = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(fault)? {
        let path = entry.map_err(fault)?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            segments.push(path);
        }
    }
    segments.sort();
    Ok(segments)
}

/// Reads all batches that end before `end`, by base offset.
fn read_log(dir: &Path, end: i64) -> TestResult<BTreeMap<i64, Bytes>> {
    let fault = |e: std::io::Error| Failure(format!("{}: {e}", dir.display()));
    let mut found = BTreeMap::new();
    for segment in segments(dir)? {
        let bytes = Bytes::from(std::fs::read(&segment).map_err(fault)?);
        for batch in batches(bytes.clone()) {
            // A running node may be writing its last batch. Damage before `end` shows up as a gap.
            let Ok(batch) = batch else { break };
            if batch.last_offset() >= end {
                break;
            }
            batch.verify().map_err(|e| Failure(format!("{}: {e}", segment.display())))?;
            let start = usize::try_from(batch.position).unwrap_or(usize::MAX);
            let size = batch.header.size();
            found.insert(batch.base_offset(), bytes.slice(start..start + size));
        }
    }
    no_gaps(&found, end)?;
    Ok(found)
}

fn no_gaps(found: &BTreeMap<i64, Bytes>, end: i64) -> TestResult<()> {
    let mut expected = None;
    for (offset, bytes) in found {
        let batch = batches(bytes.clone()).next();
        let batch = batch.and_then(Result::ok).ok_or_else(|| Failure::new("no batch"))?;
        ensure!(
            expected.is_none_or(|expected| expected == *offset),
            "offset {expected:?} is missing, {offset} follows"
        );
        expected = Some(batch.last_offset() + 1);
    }
    ensure!(expected == Some(end), "it ends at {expected:?}, not at {end}");
    Ok(())
}

/// The leader that the LeaderChange record in this batch names, if there is one.
fn announced_leader(batch: &Batch) -> TestResult<Option<i32>> {
    if !batch.is_control() {
        return Ok(None);
    }
    let records = control_records(batch).map_err(|e| Failure(e.to_string()))?;
    Ok(records
        .iter()
        .find_map(|(_, record)| match record {
            ControlRecord::LeaderChange { leader_id, .. } => Some(*leader_id),
            _ => None,
        })
        .map(|id| id.0))
}
