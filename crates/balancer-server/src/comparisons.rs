//! Compares the replicas of all partitions, again and again, while this process moves data.

use crate::Settings;
use crate::clock::wall_ms;
use crate::findings::Findings;
use quorate_client::Options;
use quorate_verify_io::{
    Checked, Checker, FindError, Pace, Replicas, Sample, Target, find, report,
};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A pass checks at least this many times which partitions are due, so that the load on the brokers is even.
const LOOKS_PER_PASS: u32 = 100;

/// How often, and how fast, replicas are compared.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ComparisonSettings {
    /// `quorate.balancer.verify.interval.ms`: the time in which each partition gets its turn once.
    pub interval: Duration,
    /// `quorate.balancer.verify.throttle`: the bytes per second that are read from all brokers together.
    pub bytes_per_second: u64,
}

/// The results of the comparisons. All are 0 while another balancer compares.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Compared {
    /// Partitions that this process has compared.
    pub partitions: u64,
    /// Bytes that it has read for it.
    pub bytes: u64,
    /// Partitions with replicas that differed when they were compared last.
    pub different: usize,
    /// Partitions that could not be compared to the end the last time.
    pub unfinished: usize,
    /// How long partitions have waited for their turn, in milliseconds.
    pub behind_ms: i64,
}

/// The thread that compares, and its results.
#[derive(Clone, Debug)]
pub struct Comparisons(Arc<Mutex<Compared>>);

impl Comparisons {
    /// Starts the thread. It works only while `is_owner` is set, so that two balancers do not compare the same
    /// partitions.
    pub fn start(
        settings: &Settings,
        wanted: ComparisonSettings,
        is_owner: Arc<AtomicBool>,
    ) -> Comparisons {
        let comparisons = Comparisons(Arc::default());
        let worker = Worker {
            results: comparisons.clone(),
            bootstrap: settings.bootstrap.clone(),
            client: Options { client_id: "quorate-verify".to_owned(), ..settings.client.clone() },
            wanted,
            // The metrics are as old as the last measurement, so there is no reason to look more often.
            pause: settings.measure_interval.min(wanted.interval / LOOKS_PER_PASS),
            is_owner,
        };
        std::thread::spawn(move || worker.run());
        comparisons
    }

    /// The results so far.
    pub fn get(&self) -> Compared {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Compared)) {
        change(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// The state of the comparison thread.
struct Worker {
    results: Comparisons,
    bootstrap: Vec<String>,
    client: Options,
    wanted: ComparisonSettings,
    /// The time between two checks for partitions that are due.
    pause: Duration,
    is_owner: Arc<AtomicBool>,
}

impl Worker {
    fn run(self) {
        // Only the owner changes them, so they are read again after each change of the owner.
        let mut findings = None;
        loop {
            std::thread::sleep(self.pause);
            if !self.is_owner.load(Ordering::Relaxed) {
                findings = None;
                self.results.change(|it| *it = Compared::default());
            } else if let Err(why) = self.look(&mut findings) {
                tracing::warn!("Replicas cannot be compared now. The balancer tries again: {why}");
                if let Some(findings) = &findings {
                    self.results.change(|it| it.behind_ms = wall_ms() - findings.turns_until_ms());
                }
            }
        }
    }

    /// Compares the partitions whose turn has come, those that were repaired, and those that could not be compared.
    fn look(&self, findings: &mut Option<Findings>) -> Result<(), FindError> {
        let now_ms = wall_ms();
        let findings = match findings {
            Some(findings) => findings,
            none => none.insert(Findings::load(&self.bootstrap, &self.client, now_ms)?),
        };
        let cluster =
            find(crate::known_brokers::addresses(&self.bootstrap), &self.client, None, None)?;
        findings.retain(&cluster.targets);
        self.publish(findings);
        let turns = (findings.turns_until_ms(), now_ms);
        let due = due(&cluster.targets, self.wanted.interval, turns);
        let megabytes = self.wanted.bytes_per_second as f64 / 1e6;
        let mut checker = Checker {
            replicas: Replicas::new(self.client.clone(), cluster.addresses),
            pace: Pace::new(megabytes, due.len(), |line| tracing::debug!("{line}")),
            sample: Sample::new(1.0, 0.0),
            journal: None,
            since_ms: None,
            down: BTreeMap::new(),
            lags: BTreeMap::new(),
            lagging: Default::default(),
        };
        for target in &cluster.targets {
            let difference = findings.difference_to_read(target, now_ms);
            if difference.is_some_and(|offset| checker.is_identical_at(target, offset)) {
                // That difference is gone, even if the comparison does not finish.
                findings.note(target, &Checked::default());
                self.compare(&mut checker, target, findings);
                if findings.difference(target) == difference {
                    findings.postpone(target, wall_ms());
                }
                self.save_and_publish(findings);
            } else if findings.is_to_retry(target, now_ms) && self.is_owner.load(Ordering::Relaxed)
            {
                self.compare(&mut checker, target, findings);
                self.save_and_publish(findings);
            }
        }
        let has_turns = !due.is_empty();
        for (turn_ms, target) in due {
            if !self.is_owner.load(Ordering::Relaxed) {
                return Ok(());
            }
            self.results.change(|it| it.behind_ms = wall_ms() - turn_ms);
            self.compare(&mut checker, target, findings);
            // Another partition may have its turn at the same time.
            findings.note_turns(turn_ms - 1);
            self.save_and_publish(findings);
        }
        findings.note_turns(now_ms);
        if has_turns {
            findings.save();
        }
        self.results.change(|it| it.behind_ms = wall_ms() - now_ms);
        Ok(())
    }

    fn compare(&self, checker: &mut Checker, target: &Target, findings: &mut Findings) {
        let before = checker.pace.bytes;
        let target = &mut target.clone();
        let checked = checker.check(target);
        if !checked.differences.is_empty() {
            let text = report::text(target, &checked);
            tracing::error!(
                "Replicas differ. `quorate verify --topic {} --partition {} --repair` shows how to repair them.\n{text}",
                target.topic,
                target.partition
            );
        } else if !checked.is_finished() {
            let text = report::text(target, &checked);
            tracing::warn!(
                "Replicas were not compared to the end, and the balancer tries again. {}",
                text.trim_end()
            );
        }
        findings.note(target, &checked);
        findings.postpone_retry(target, wall_ms());
        self.results.change(|it| {
            it.partitions += 1;
            it.bytes += checker.pace.bytes - before;
        });
    }

    /// In this order, so that a balancer that is stopped because of its alert does not take the finding with it.
    fn save_and_publish(&self, findings: &mut Findings) {
        findings.save();
        self.publish(findings);
    }

    fn publish(&self, findings: &Findings) {
        self.results.change(|it| {
            (it.different, it.unfinished) = (findings.different(), findings.unfinished());
        });
    }
}

/// The partitions whose turn came after the first time and up to the second one, each with its turn, in that order. A partition's
/// moment within the interval depends only on its name. So only one time has to be stored.
fn due(targets: &[Target], interval: Duration, (after, until): (i64, i64)) -> Vec<(i64, &Target)> {
    let interval = i64::try_from(interval.as_millis()).unwrap_or(i64::MAX).max(1);
    let turn = |target: &Target| {
        let mut hasher = DefaultHasher::new();
        (target.topic_id, target.partition).hash(&mut hasher);
        let moment = (hasher.finish() % interval.unsigned_abs()).cast_signed();
        // The first turn after `after`.
        after + 1 + (moment - after - 1).rem_euclid(interval)
    };
    let mut due: Vec<(i64, &Target)> = targets.iter().map(|it| (turn(it), it)).collect();
    due.retain(|(at, _)| *at <= until);
    due.sort_by_key(|(at, _)| *at);
    due
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;

    #[test]
    fn each_partition_has_one_turn_per_interval() {
        let target = |partition| Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition,
            leader: None,
            replicas: Vec::new(),
            cleanup: quorate_verify::Cleanup::Delete,
        };
        let targets: Vec<Target> = (0..1000).map(target).collect();
        let interval = Duration::from_secs(3600);
        let start = 1_790_000_000_123;
        let mut seen = Vec::new();
        for look in 0..60 {
            let from = start + look * 60_000;
            let due = due(&targets, interval, (from, from + 60_000));
            assert!(due.len() < 60, "look {look}: {} at a time", due.len());
            seen.extend(due.iter().map(|(_, it)| it.partition));
        }
        seen.sort_unstable();
        assert_eq!(seen, (0..1000).collect::<Vec<_>>());
        // After a long break, no partition has two turns.
        assert_eq!(due(&targets, interval, (start, start + 9 * 3_600_000)).len(), 1000);
    }
}
