//! What the comparison of replicas has found, and when each partition was last compared. Both are stored in the internal topic
//! `__quorate_comparisons`, so a new process continues where the last one ended.

use crate::topic::SharedTopic;
use quorate_base::{Offset, Uuid};
use quorate_client::{ClientError, Options};
use quorate_verify_io::{Checked, Target};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const TOPIC: &str = "__quorate_comparisons";
/// The version of the records' format.
const VERSION: u64 = 1;
/// The key of the time up to which all turns were taken. Other keys are a topic's id and a partition, as `ID/3`.
const TURNS: &str = "turns";
/// How long a known difference is not rechecked, if only a comparison of the whole partition shows it.
const POSTPONED_MS: i64 = 3_600_000;
/// The time between two attempts at a partition that could not be compared. Several attempts happen before the alert
/// fires.
const RETRY_MS: i64 = 6 * 3_600_000;
const UNFINISHED: Finding = Finding { difference: None, is_unfinished: true };

/// A partition with its topic's id, because a topic that is created again has other data.
type PartitionId = (Uuid, i32);

/// What is wrong with a partition.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
struct Finding {
    /// The offset of the first difference.
    difference: Option<Offset>,
    /// It could not be compared to the end.
    is_unfinished: bool,
}

/// The findings in memory, and the topic.
#[derive(Debug)]
pub struct Findings {
    topic: SharedTopic,
    turns_until_ms: i64,
    partitions: BTreeMap<PartitionId, Finding>,
    /// Until when these partitions are not read before their turns.
    postponed: BTreeMap<PartitionId, i64>,
    /// Records that the topic does not have yet.
    unsaved: BTreeMap<String, Option<Value>>,
}

impl Findings {
    /// Reads what the last process has stored. If there is nothing, the turns begin now.
    pub fn load(
        bootstrap: &[String],
        client: &Options,
        now_ms: i64,
    ) -> Result<Findings, ClientError> {
        let topic = SharedTopic::new(TOPIC, bootstrap.to_vec(), client.clone());
        let stored = topic.read(|value| serde_json::from_slice(value).ok())?;
        Ok(Findings::new(topic, &stored, now_ms))
    }

    fn new(topic: SharedTopic, stored: &BTreeMap<String, Value>, now_ms: i64) -> Findings {
        let stored = || stored.iter().filter(|(_, it)| it["version"] == VERSION);
        let turns = stored().find(|(key, _)| *key == TURNS);
        let turns = turns.and_then(|(_, it)| it["untilMs"].as_i64());
        Findings {
            topic,
            // The clock may have been wrong.
            turns_until_ms: turns.map_or(now_ms, |it| it.min(now_ms)),
            partitions: stored().filter_map(|(key, it)| decode(key, it)).collect(),
            postponed: BTreeMap::new(),
            unsaved: BTreeMap::new(),
        }
    }

    /// All turns up to this time were taken, in milliseconds since 1970.
    pub fn turns_until_ms(&self) -> i64 {
        self.turns_until_ms
    }

    /// How many partitions differ.
    pub fn different(&self) -> usize {
        self.partitions.values().filter(|it| it.difference.is_some()).count()
    }

    /// How many partitions could not be compared to the end.
    pub fn unfinished(&self) -> usize {
        self.partitions.values().filter(|it| it.is_unfinished).count()
    }

    /// The offset of a partition's first difference.
    pub fn difference(&self, target: &Target) -> Option<Offset> {
        self.partitions.get(&id(target))?.difference
    }

    /// Like `difference`, but `None` while the partition is postponed.
    pub fn difference_to_read(&self, target: &Target, now_ms: i64) -> Option<Offset> {
        self.difference(target).filter(|_| self.is_due(target, now_ms))
    }

    /// Whether a partition that could not be compared to the end is to be tried again before its turn.
    pub fn is_to_retry(&self, target: &Target, now_ms: i64) -> bool {
        self.partitions.get(&id(target)) == Some(&UNFINISHED) && self.is_due(target, now_ms)
    }

    fn is_due(&self, target: &Target, now_ms: i64) -> bool {
        self.postponed.get(&id(target)).is_none_or(|until_ms| *until_ms <= now_ms)
    }

    /// Call this if a partition's first difference cannot be seen by reading only its offset. Each recheck would read
    /// the whole partition.
    pub fn postpone(&mut self, target: &Target, now_ms: i64) {
        self.postponed.insert(id(target), now_ms + POSTPONED_MS);
    }

    /// Call this after a comparison. If it did not finish, the next attempt waits.
    pub fn postpone_retry(&mut self, target: &Target, now_ms: i64) {
        if self.partitions.get(&id(target)) == Some(&UNFINISHED) {
            self.postponed.insert(id(target), now_ms + RETRY_MS);
        }
    }

    /// Forgets partitions that do not exist any more.
    pub fn retain(&mut self, targets: &[Target]) {
        let exist: BTreeSet<PartitionId> = targets.iter().map(id).collect();
        let gone: Vec<_> =
            self.partitions.keys().filter(|it| !exist.contains(it)).copied().collect();
        for it in gone {
            self.set(it, Finding::default());
        }
    }

    /// Notes what the comparison of a partition has found.
    pub fn note(&mut self, target: &Target, checked: &Checked) {
        let difference = checked.differences.first().map(|it| it.first);
        let is_unfinished = !checked.is_finished();
        // The bad replica may be the one that was not read.
        let difference = difference.or(self.difference(target).filter(|_| is_unfinished));
        self.set(id(target), Finding { difference, is_unfinished });
    }

    /// Notes that all turns up to this time were taken.
    pub fn note_turns(&mut self, until_ms: i64) {
        self.turns_until_ms = until_ms;
        let value = json!({ "version": VERSION, "untilMs": until_ms });
        self.unsaved.insert(TURNS.to_owned(), Some(value));
    }

    fn set(&mut self, id: PartitionId, finding: Finding) {
        let is_identical = finding == Finding::default();
        let before = match is_identical {
            true => self.partitions.remove(&id),
            false => self.partitions.insert(id, finding),
        };
        if before.unwrap_or_default() != finding {
            self.postponed.remove(&id);
            let (topic_id, partition) = id;
            let value = (!is_identical).then(|| encode(finding));
            self.unsaved.insert(format!("{topic_id}/{partition}"), value);
        }
    }

    /// Writes the changes to the topic. After an error they are written the next time.
    pub fn save(&mut self) {
        match self.topic.write(self.unsaved.clone()) {
            Ok(()) => self.unsaved.clear(),
            Err(why) => {
                tracing::warn!("The differences were not saved. The balancer tries again: {why}")
            }
        }
    }
}

fn id(target: &Target) -> PartitionId {
    (target.topic_id, target.partition)
}

fn encode(finding: Finding) -> Value {
    let Finding { difference, is_unfinished } = finding;
    json!({ "version": VERSION, "difference": difference, "unfinished": is_unfinished })
}

/// `None` for other records and damaged ones.
fn decode(key: &str, value: &Value) -> Option<(PartitionId, Finding)> {
    let (topic_id, partition) = key.split_once('/')?;
    let finding = Finding {
        difference: value["difference"].as_i64(),
        is_unfinished: value["unfinished"].as_bool()?,
    };
    Some(((topic_id.parse().ok()?, partition.parse().ok()?), finding))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_verify::{Cleanup, Difference};

    fn target(partition: i32) -> Target {
        Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition,
            leader: None,
            replicas: Vec::new(),
            cleanup: Cleanup::Delete,
        }
    }

    /// What the next process knows.
    fn restart(findings: &Findings, now_ms: i64) -> Findings {
        let stored = findings.unsaved.iter();
        let stored = stored.filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
        let topic = SharedTopic::new(TOPIC, Vec::new(), Options::default());
        Findings::new(topic, &stored.collect(), now_ms)
    }

    #[test]
    fn unfinished_comparison_keeps_a_known_difference() {
        let topic = SharedTopic::new(TOPIC, Vec::new(), Options::default());
        let mut findings = Findings::new(topic, &BTreeMap::new(), 1000);
        findings.set(id(&target(1)), Finding { difference: Some(7), is_unfinished: false });
        let unfinished = Checked { unfinished: vec!["down".to_owned()], ..Default::default() };
        findings.note(&target(1), &unfinished);
        assert_eq!((findings.different(), findings.unfinished()), (1, 1));
        findings.postpone(&target(1), 0);
        let to_read =
            [1, POSTPONED_MS].map(|now_ms| findings.difference_to_read(&target(1), now_ms));
        assert_eq!(to_read, [None, Some(7)]);
        findings.note(&target(2), &unfinished);
        findings.postpone_retry(&target(2), 0);
        assert_eq!(
            [1, RETRY_MS].map(|now_ms| findings.is_to_retry(&target(2), now_ms)),
            [false, true]
        );
    }

    #[test]
    fn findings_and_turns_survive_a_restart() {
        let topic = SharedTopic::new(TOPIC, Vec::new(), Options::default());
        let mut findings = Findings::new(topic, &BTreeMap::new(), 1000);
        assert_eq!(findings.turns_until_ms(), 1000);
        let difference = Difference { first: 7, last: 9, copies: BTreeMap::new() };
        let different = Checked { differences: vec![difference], ..Default::default() };
        let unfinished = Checked { unfinished: vec!["down".to_owned()], ..Default::default() };
        findings.note(&target(1), &different);
        findings.note(&target(2), &unfinished);
        findings.note(&target(3), &different);
        findings.note(&target(3), &Checked::default());
        findings.note_turns(2000);

        let mut after = restart(&findings, 9000);
        assert_eq!((after.different(), after.unfinished()), (1, 1));
        assert_eq!([1, 2, 3].map(|it| after.difference(&target(it))), [Some(7), None, None]);
        assert_eq!(after.turns_until_ms(), 2000);
        assert_eq!(restart(&findings, 1500).turns_until_ms(), 1500, "the clock went back");

        after.retain(&[target(2)]);
        assert_eq!((after.different(), after.unfinished()), (0, 1));
        let deleted = after.unsaved.into_iter().collect::<Vec<_>>();
        assert_eq!(deleted, [(format!("{}/1", Uuid::ZERO), None)]);
    }
}
