//! Replicas whose cleaners and retention have come differently far never differ. A loss that readers can see is always found.

use crate::brokers::{Log, blamed, feed, read, run};
use crate::cleaner::{Record, STEP_MS, Stored, clean, end, last_stable, latest, produce};
use proptest::prelude::*;
use proptest::sample::Index;
use quorate_base::NodeId;
use quorate_verify::{Cleanup, Expiry, Outcome};

#[derive(Clone, Debug)]
struct Partition {
    replicas: [Vec<Stored>; 3],
    end: i64,
    retention_ms: i64,
}

fn written() -> impl Strategy<Value = Vec<Stored>> {
    let keys = prop::collection::vec((0u8..5, prop::bool::weighted(0.35)), 0..4);
    prop::collection::vec((0i64..3, keys, any::<bool>()), 1..30).prop_map(|steps| {
        let mut log = Vec::new();
        for (producer, keys, aborts) in steps {
            if !keys.is_empty() {
                produce(&mut log, producer, &keys);
            }
            if producer != 0 && keys.len() % 2 == 0 {
                end(&mut log, producer, aborts);
            }
        }
        end(&mut log, 1, false);
        end(&mut log, 2, true);
        log
    })
}

fn partition() -> impl Strategy<Value = Partition> {
    let rounds = prop::array::uniform3(prop::collection::vec(any::<[Index; 2]>(), 0..7));
    let retention_ms = prop_oneof![0..5 * STEP_MS, 0..100 * STEP_MS];
    (written(), rounds, retention_ms).prop_map(|(log, rounds, retention_ms)| {
        let replicas = rounds.map(|mut rounds| {
            rounds.sort_by_key(|[when, _]| when.index(log.len()));
            let (mut replica, mut cleaned) = (log.clone(), 0);
            for [when, how_far] in rounds {
                let so_far = &log[..=when.index(log.len())];
                cleaned = cleaned.max(last_stable(so_far) - how_far.index(6) as i64);
                let now_ms = so_far[so_far.len() - 1].written_ms();
                clean(&mut replica, cleaned, now_ms, retention_ms);
            }
            replica
        });
        Partition { replicas, end: log[log.len() - 1].last + 1, retention_ms }
    })
}

impl Partition {
    fn now_ms(&self) -> i64 {
        self.end * STEP_MS
    }

    /// Lost tombstones and markers are among the differences. Without the policy, the retention is unknown too.
    fn compare(&self, starts: [i64; 3], cleanup: Cleanup, bytes_max: usize) -> Outcome {
        let logs: [Log; 3] =
            self.replicas.each_ref().map(|it| it.iter().map(Stored::encode).collect());
        let from = starts.into_iter().max().unwrap();
        let mut outcome = run(&logs, (from, self.end), cleanup, bytes_max);
        let retention_ms = (cleanup == Cleanup::Compact).then_some(self.retention_ms);
        let (now_ms, ahead_max_ms) = (self.now_ms(), Some(0));
        let expiry = |log_start| Expiry { log_start, now_ms, retention_ms, ahead_max_ms };
        let expiries = (1..).map(NodeId).zip(starts.map(expiry)).collect();
        let lost =
            outcome.endings.clone().lost(&expiries, read, |_, it| feed(it, &logs, bytes_max));
        outcome.differences.extend(outcome.endings.differences(&lost).all);
        assert!(outcome.unread.is_none() && outcome.stopped.is_none(), "{outcome:?}");
        outcome
    }

    /// Removes a batch of broker 2. Returns whether that must be found.
    fn lose(&mut self, at: usize, cleanup: Cleanup) -> bool {
        let now_ms = self.now_ms();
        let [one, own, three] = &mut self.replicas;
        let before = latest(&*own);
        let lost = own.remove(at);
        let others = || one.iter().chain(&*three).filter(|it| it.first == lost.first);
        if lost.is_marker {
            let earlier = own[..at].iter().rev().filter(|it| it.producer == lost.producer);
            let is_open = earlier.take_while(|it| !it.is_marker).any(|it| !it.records.is_empty());
            return is_open && others().next().is_some();
        }
        let after = latest(&*own);
        let is_young =
            cleanup == Cleanup::Compact && now_ms - lost.written_ms() < self.retention_ms / 2;
        let is_seen = |it: &Record| {
            let is_back = after.get(&it.key).is_some_and(|it| !it.is_tombstone);
            let has_copy = others().any(|other| other.records.contains(it));
            before.get(&it.key) == Some(it)
                && (!it.is_tombstone || is_back || (is_young && has_copy))
        };
        lost.records.iter().any(is_seen)
    }
}

fn cleanup() -> impl Strategy<Value = Cleanup> {
    prop::sample::select(vec![Cleanup::Compact, Cleanup::Unknown])
}

proptest! {
    #[test]
    fn healthy_replicas_never_differ(
        partition in partition(),
        deleted in any::<[Option<Index>; 3]>(),
        cleanup in cleanup(),
        bytes_max in 1usize..1000,
    ) {
        let starts = deleted.map(|it| it.map_or(0, |it| it.index(partition.end as usize) as i64 / 2));
        let outcome = partition.compare(starts, cleanup, bytes_max);
        prop_assert!(outcome.differences.is_empty() && outcome.removed.is_empty(), "{:?}", outcome);
    }

    #[test]
    fn every_visible_loss_blames_its_replica_alone(
        partition in partition(),
        cleanup in cleanup(),
        bytes_max in 1usize..1000,
    ) {
        for at in 0..partition.replicas[1].len() {
            let mut damaged = partition.clone();
            let is_visible = damaged.lose(at, cleanup);
            let outcome = damaged.compare([0; 3], cleanup, bytes_max);
            let blamed = blamed(&outcome);
            prop_assert!(blamed == [2] || (blamed.is_empty() && !is_visible), "batch {}: {:?}", at, outcome);
        }
    }

    #[test]
    fn flipped_bit_is_found_in_any_cleaned_log(
        partition in partition(),
        (batch, byte, bit) in (any::<Index>(), any::<Index>(), 0u8..8),
        bytes_max in 1usize..1000,
    ) {
        let [one, own, three] = &partition.replicas;
        let is_alone = |it: &Record| !one.iter().chain(three).any(|other| other.records.contains(it));
        let damaged = batch.get(own);
        let has_only_tombstone = damaged.records.iter().any(|it| it.is_tombstone && is_alone(it));
        let is_only_marker = damaged.is_marker && one.iter().chain(three).all(|it| it.first != damaged.first);
        let mut logs: [Log; 3] = partition.replicas.map(|it| it.iter().map(Stored::encode).collect());
        let batch = batch.get_mut(&mut logs[1]);
        let mut bytes = batch.to_vec();
        // After the offsets, by which a broker finds the batch.
        *byte.get_mut(&mut bytes[27..]) ^= 1u8 << bit;
        *batch = bytes.into();
        let outcome = run(&logs, (0, partition.end), Cleanup::Compact, bytes_max);
        prop_assert_eq!(blamed(&outcome), [2], "{:?}", outcome);
        // The damage can hide why the others lack a record, but only if it hits a tombstone or marker that has expired on both.
        prop_assert!(outcome.removed.is_empty() || has_only_tombstone || is_only_marker, "{:?}", outcome);
    }
}
