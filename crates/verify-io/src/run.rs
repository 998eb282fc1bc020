//! Reads the replicas of one partition, and handles read failures: retry, skip the replica, or report damage.

use crate::partition::Checker;
use crate::replicas::{FETCH_BYTES, Fetched, Responses};
use crate::target::Target;
use quorate_base::{NodeId, Offset};
use quorate_client::ClientError;
use quorate_protocol::ErrorCode;
use quorate_verify::Comparer;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long a replica may fail until the others are compared without it. Brokers that restart take longer, and then the
/// command says so.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long a follower may get no records. A throttled one gets some once in Kafka's quota window of 11 s.
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(15);
/// How long a broker may return nothing below its high watermark until the records count as missing.
const EMPTY_PATIENCE: Duration = Duration::from_secs(2);
/// After this many timeouts in one partition, the others are compared without the broker.
const TIMEOUTS_MAX: u32 = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// A broker that did not respond is asked again after this time.
const DOWN_TIME: Duration = Duration::from_secs(300);
/// A broker that has lagged in this many partitions within that time gets only a short wait in the next ones.
const LAGS_MAX: u32 = 2;
const SHORT_PATIENCE: Duration = Duration::from_secs(1);

/// The comparison of one partition.
pub(crate) struct Run<'a> {
    pub(crate) checker: &'a mut Checker,
    pub(crate) target: &'a Target,
    /// Replicas that can be compared.
    pub(crate) active: BTreeSet<NodeId>,
    /// Since when a replica fails.
    failing: BTreeMap<NodeId, Instant>,
    /// How many times a broker did not respond in time.
    timeouts: BTreeMap<NodeId, u32>,
    pub(crate) unfinished: Vec<String>,
    pub(crate) stuck: BTreeMap<NodeId, String>,
    /// Since when a replica returns nothing at an offset below its high watermark.
    empty: BTreeMap<NodeId, (Offset, Instant)>,
    /// The first offset of each replica on its own disks, when it was last asked.
    pub(crate) starts: BTreeMap<NodeId, Offset>,
    /// Replicas that have lost their oldest records, with the offset from which these count as missing. `None` until it is known.
    late: Option<BTreeMap<NodeId, Offset>>,
    /// The partition was moved or deleted since it was listed.
    pub(crate) is_outdated: bool,
}

/// The offsets that a replica has.
#[derive(Clone, Copy)]
pub(crate) struct Extent {
    /// The first one, also of segments in remote storage.
    pub(crate) log_start: Offset,
    /// The first one that it must have on its own disks.
    pub(crate) from: Offset,
    /// Its high watermark.
    pub(crate) end: Offset,
    /// The offset after its last record. Consumers get none from the high watermark on.
    log_end: Offset,
}

/// The offsets that all replicas have.
pub(crate) struct Common {
    pub(crate) from: Offset,
    /// The lowest high watermark.
    pub(crate) end: Offset,
    pub(crate) extents: BTreeMap<NodeId, Extent>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(checker: &'a mut Checker, target: &'a Target) -> Run<'a> {
        let before = checker.down.len();
        checker.down.retain(|_, (since, _)| since.elapsed() < DOWN_TIME);
        if checker.down.len() < before {
            // They may have other addresses now. If the look-up fails, the old ones are tried.
            let _ = checker.replicas.look_up(target);
        }
        checker.lags.retain(|_, (since, _)| since.elapsed() < DOWN_TIME);
        let down = checker.down.clone();
        let mut run = Run {
            active: target.replicas.iter().copied().collect(),
            checker,
            target,
            failing: BTreeMap::new(),
            timeouts: BTreeMap::new(),
            unfinished: Vec::new(),
            stuck: BTreeMap::new(),
            empty: BTreeMap::new(),
            starts: BTreeMap::new(),
            late: None,
            is_outdated: false,
        };
        for (broker, (_, why)) in down {
            if run.active.contains(&broker) {
                run.leave_out(broker, &why);
            }
        }
        run
    }

    /// Reads what the comparer wants. The offsets are for the progress. `is_noted`: all earlier offsets are identical, so the
    /// journal may get the position.
    pub(crate) fn read_all(
        &mut self,
        comparer: &mut Comparer,
        (from, end): (Offset, Offset),
        is_noted: bool,
    ) {
        let enough = FETCH_BYTES.unsigned_abs() as usize;
        loop {
            let wanted = comparer.wanted(enough);
            if wanted.is_empty() || self.active.is_empty() {
                return;
            }
            let offsets: BTreeMap<NodeId, Offset> = wanted.iter().copied().collect();
            let mut bytes = 0;
            let mut is_stalled = false;
            // After a failure, one batch at a time, to find the one that the broker cannot read.
            let (careful, others): (Vec<_>, Vec<_>) =
                wanted.into_iter().partition(|(broker, _)| self.failing.contains_key(broker));
            let mut responses = self.checker.replicas.fetch(self.target, &others, FETCH_BYTES);
            responses.extend(self.checker.replicas.fetch(self.target, &careful, 1));
            for (broker, fetched) in responses {
                let result = fetched.map(|it| {
                    bytes += it.records.len();
                    let hole = Some((offsets[&broker], it.high_watermark));
                    let hole = hole.filter(|(from, end)| it.records.is_empty() && from < end);
                    (comparer.add(broker, it.records), hole)
                });
                match result {
                    Ok((true, _)) => drop(self.failing.remove(&broker)),
                    Ok((false, Some(hole))) => is_stalled |= self.is_empty(broker, hole, comparer),
                    Ok((false, None)) => {
                        is_stalled = true;
                        let why = "it returns no records, although it had some there";
                        self.failed(broker, why, Some(comparer));
                    }
                    Err(error) => {
                        is_stalled |= self.handle((broker, offsets[&broker]), &error, comparer);
                    }
                }
            }
            let share = (comparer.position() - from) as f64 / (end - from).max(1) as f64;
            self.checker.pace.read(bytes, share);
            if is_noted
                && self.active.len() == self.target.replicas.len()
                && let (Some(journal), Some(offset)) =
                    (&mut self.checker.journal, comparer.identical_up_to())
            {
                journal.note(self.target, offset);
            }
            if is_stalled {
                std::thread::sleep(RETRY_PAUSE);
            }
        }
    }

    /// A replica returns nothing from an offset up to its high watermark. True if it is to be asked again after a pause.
    fn is_empty(
        &mut self,
        broker: NodeId,
        (from, end): (Offset, Offset),
        comparer: &mut Comparer,
    ) -> bool {
        let known = self.empty.get(&broker).copied().filter(|(at, _)| *at == from);
        let (_, since) = known.unwrap_or((from, Instant::now()));
        self.empty.insert(broker, (from, since));
        if since.elapsed() < EMPTY_PATIENCE {
            return true;
        }
        match self.log_start(broker) {
            // The segment has moved to remote storage.
            Some(start) if start > from => comparer.skip_to(start),
            Some(_) => comparer.nothing_before(broker, end),
            None => {
                self.failed(broker, "it returns neither records nor offsets", Some(comparer));
                return true;
            }
        }
        // A second check waits just as long.
        self.empty.remove(&broker);
        false
    }

    /// Handles an error of a replica at an offset. True if it is to be asked again after a pause.
    fn handle(
        &mut self,
        (broker, offset): (NodeId, Offset),
        error: &ClientError,
        comparer: &mut Comparer,
    ) -> bool {
        match error.error_code() {
            Some(ErrorCode::OffsetOutOfRange) => {
                let start = self.log_start(broker).unwrap_or_default();
                if start > offset {
                    match self.late.as_ref().is_some_and(|it| it.contains_key(&broker)) {
                        true => comparer.nothing_before(broker, start),
                        false => comparer.skip_to(start),
                    }
                    return false;
                }
                let why = format!("its log ends before offset {offset}");
                self.failed(broker, &why, Some(comparer));
            }
            // The broker fails at these bytes and not at others.
            Some(
                ErrorCode::CorruptMessage
                | ErrorCode::InvalidRecord
                | ErrorCode::UnknownServerError,
            ) => {
                comparer.unreadable(broker, format!("the broker cannot read them: {error}"));
                return false;
            }
            // If a file ends too early, the broker closes the connection. A timeout or a quota says nothing about the data.
            None if is_closed(error) && !self.failing.contains_key(&broker) => {
                self.failing.insert(broker, Instant::now());
                return false;
            }
            None if is_closed(error) && self.log_start(broker).is_some() => {
                self.failing.insert(broker, Instant::now());
                comparer.unreadable(
                    broker,
                    "the broker closes the connection instead of sending them".to_owned(),
                );
                return false;
            }
            _ => self.refused(broker, error, Some(comparer)),
        }
        true
    }

    /// The first offset of a replica, if its broker responds. That reads no records.
    fn log_start(&mut self, broker: NodeId) -> Option<Offset> {
        let starts = self.checker.replicas.log_starts(self.target, &[broker]);
        starts.into_values().find_map(Result::ok)
    }

    /// A replica failed with this error. Without the permission, there is no reason to wait.
    fn refused(&mut self, broker: NodeId, error: &ClientError, comparer: Option<&mut Comparer>) {
        if self.has_left(error) {
            self.is_outdated = true;
            self.active.clear();
            return self.unfinished.push(format!("it was moved or deleted meanwhile: {error}"));
        }
        if error.error_code() != Some(ErrorCode::TopicAuthorizationFailed) {
            // Small reads may succeed between them, and then the broker never fails for long.
            let timeouts = self.timeouts.entry(broker).or_default();
            *timeouts += u32::from(matches!(error, ClientError::Timeout { .. }));
            if *timeouts < TIMEOUTS_MAX {
                self.failed(broker, &error.to_string(), comparer);
            } else {
                self.leave_out(broker, &error.to_string());
                if let Some(comparer) = comparer {
                    comparer.leave_out(broker);
                }
            }
            if error.error_code().is_none() && !self.active.contains(&broker) {
                self.checker.down.insert(broker, (Instant::now(), error.to_string()));
            }
            return;
        }
        let topic = &self.target.topic;
        // Without DESCRIBE, the topic would not have been found.
        let why = format!("the user lacks the permission READ for topic {topic}");
        self.leave_out(broker, &why);
        if let Some(comparer) = comparer {
            comparer.leave_out(broker);
        }
    }

    /// Whether a broker does not know the partition because it was moved or deleted.
    fn has_left(&mut self, error: &ClientError) -> bool {
        let is_unknown = matches!(
            error.error_code(),
            Some(
                ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::InconsistentTopicId
                    | ErrorCode::NotLeaderOrFollower
            )
        );
        let target = self.target;
        let is_other = |now: Option<Target>| now.is_none_or(|it| !it.has_same_copies(target));
        is_unknown && !self.is_outdated && self.checker.replicas.look_up(target).is_ok_and(is_other)
    }

    /// A replica failed. After a while the others are compared without it.
    fn failed(&mut self, broker: NodeId, why: &str, comparer: Option<&mut Comparer>) {
        let since = *self.failing.entry(broker).or_insert_with(Instant::now);
        if since.elapsed() < PATIENCE {
            return;
        }
        self.leave_out(broker, why);
        if let Some(comparer) = comparer {
            comparer.leave_out(broker);
        }
    }

    fn leave_out(&mut self, broker: NodeId, why: &str) {
        self.active.remove(&broker);
        self.unfinished
            .push(format!("the replica on broker {broker} cannot be compared to the end: {why}"));
    }

    /// Asks the replicas which offsets all of them have. Waits a while for followers to reach the highest
    /// high watermark at the start.
    pub(crate) fn common(&mut self) -> Option<Common> {
        let mut first = None;
        loop {
            let mut extents = self.all(Self::extents)?;
            let late = self.late.take().unwrap_or_else(|| self.late_starts(&extents));
            for (id, it) in &mut extents {
                it.from = late.get(id).copied().unwrap_or(it.from);
            }
            self.late = Some(late);
            let from = extents.values().map(|it| it.from).max()?;
            // The time until all brokers responded says nothing about a follower's progress.
            let (started, before) = first.get_or_insert_with(|| (Instant::now(), extents.clone()));
            let goal = before.values().map(|it| it.end).max()?;
            let is_behind =
                |(id, it): &(&NodeId, &Extent)| it.end < goal && !self.stuck.contains_key(id);
            let behind: Vec<_> = extents.iter().filter(is_behind).collect();
            // Followers refuse a damaged batch, and then no high watermark may ever pass it.
            let is_frozen = extents.values().all(|it| it.end <= goal) && self.unfinished.is_empty();
            let waits = |(id, it): &(&NodeId, &Extent)| {
                is_frozen
                    && it.end == goal
                    && it.log_end > goal
                    && before.get(id).is_some_and(|it| it.log_end > goal)
            };
            let waiting = extents.iter().find(waits);
            let late: Vec<NodeId> = behind.iter().chain(&waiting).map(|(id, _)| **id).collect();
            let lags = &mut self.checker.lags;
            let is_patient = late.iter().any(|id| lags.get(id).is_none_or(|it| it.1 < LAGS_MAX));
            let patience = if is_patient { FOLLOWER_PATIENCE } else { SHORT_PATIENCE };
            if !late.is_empty() && started.elapsed() < patience {
                std::thread::sleep(RETRY_PAUSE);
                continue;
            }
            late.into_iter().for_each(|id| lags.entry(id).or_insert((Instant::now(), 0)).1 += 1);
            if let Some((broker, Extent { log_end, .. })) = waiting {
                self.unfinished.push(format!(
                    "broker {broker} has records up to offset {}, but the high watermark stays at {goal}, so nobody can read \
                     them. They may be damaged: the log of a follower's broker says why it does not get them",
                    log_end - 1
                ));
            }
            for (broker, Extent { end, log_end, .. }) in behind {
                let has = format!(
                    "broker {broker} has only the records before offset {end}, others those before {goal}"
                );
                if !is_patient {
                    self.checker.lagging.insert(*broker);
                    self.unfinished.push(format!(
                        "{has}, and it lags in many partitions: compare this one alone, or later"
                    ));
                } else if before.get(broker).is_some_and(|it| it.end == *end) {
                    let mut why = format!("{has}, and it gets no more");
                    if log_end > end {
                        why += &format!(
                            ". Nobody can read its records up to offset {}, and a repair deletes them",
                            log_end - 1
                        );
                    }
                    self.stuck.insert(*broker, why);
                } else {
                    self.unfinished.push(format!("{has}: it is still catching up"));
                }
            }
            let end = extents.values().map(|it| it.end).min()?.max(from);
            self.starts.extend(extents.iter().map(|(id, it)| (*id, it.from)));
            return Some(Common { from, end, extents });
        }
    }

    fn extents(&mut self, brokers: &[NodeId]) -> Responses<Extent> {
        let (replicas, target) = (&mut self.checker.replicas, self.target);
        let known = |offsets: &Responses<Offset>| -> Vec<(NodeId, Offset)> {
            offsets.iter().filter_map(|(id, it)| Some((*id, *it.as_ref().ok()?))).collect()
        };
        let starts = replicas.log_starts(target, brokers);
        // Any offset that exists will do: the response has the high watermark.
        let mut fetched = replicas.fetch(target, &known(&starts), 1);
        // If the first batch is damaged, this tries the end of the log instead, where the broker reads nothing.
        let is_refused = |it: &ClientError| is_closed(it) || it.error_code().is_some();
        let failed = fetched.iter().filter(|(_, it)| it.as_ref().is_err_and(is_refused));
        let failed: BTreeSet<NodeId> = failed.map(|(id, _)| *id).collect();
        let responding: Vec<NodeId> = known(&starts).into_iter().map(|(id, _)| id).collect();
        let mut ends = replicas.log_ends(target, &responding);
        let mut again = known(&ends);
        again.retain(|(id, _)| failed.contains(id));
        fetched.extend(replicas.fetch(target, &again, 1));
        self.checker.pace.read(fetched.values().flatten().map(|it| it.records.len()).sum(), 0.0);
        let extent = |from, it: Fetched, log_end: Result<Offset, ClientError>| {
            Ok(Extent { log_start: it.log_start, from, end: it.high_watermark, log_end: log_end? })
        };
        let both = |(id, start)| match start {
            Ok(from) => {
                let log_end = ends.remove(&id)?;
                Some((id, fetched.remove(&id)?.and_then(|it| extent(from, it, log_end))))
            }
            Err(error) => Some((id, Err(error))),
        };
        starts.into_iter().filter_map(both).collect()
    }

    /// Asks all replicas, until each responds or is left out. `None` if fewer than two remain. One is enough if the others are
    /// stuck, because damage in it may be the reason.
    fn all<T>(
        &mut self,
        ask: impl Fn(&mut Self, &[NodeId]) -> Responses<T>,
    ) -> Option<BTreeMap<NodeId, T>> {
        while self.active.len() >= if self.stuck.is_empty() { 2 } else { 1 } {
            let brokers: Vec<NodeId> = self.active.iter().copied().collect();
            let mut found = BTreeMap::new();
            for (broker, response) in ask(self, &brokers) {
                match response {
                    Ok(it) => drop(found.insert(broker, it)),
                    Err(error) => {
                        self.refused(broker, &error, None);
                        if self.is_outdated {
                            return None;
                        }
                    }
                }
            }
            if found.len() == brokers.len() {
                self.failing.clear();
                return Some(found);
            }
            std::thread::sleep(RETRY_PAUSE);
        }
        None
    }

    /// The first offset from that time on. Each replica is asked, because any may lack records. `None` if no record is that
    /// new, or no replica knows.
    pub(crate) fn offset_at(&mut self, ms: i64) -> Option<Offset> {
        // Negative times have special meanings.
        let found =
            self.all(|run, ids| run.checker.replicas.offsets_at(run.target, ids, ms.max(0)))?;
        found.into_values().filter(|it| *it >= 0).min()
    }
}

fn is_closed(error: &ClientError) -> bool {
    matches!(error, ClientError::Closed { .. } | ClientError::Io { .. })
}
