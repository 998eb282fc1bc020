//! Gives a comparer what brokers would return of logs in memory.

use bytes::{Bytes, BytesMut};
use quorate_base::NodeId;
use quorate_protocol::batch::{Batch, Records};
use quorate_verify::{Cleanup, Comparer, Difference, Outcome};
use std::collections::BTreeSet;

/// The batches of a replica.
pub type Log = Vec<Bytes>;

pub fn read(batch: &Batch) -> Result<Records, String> {
    Ok(batch.records())
}

/// What a broker returns from this offset on: whole batches, and the beginning of the next one.
fn fetch(log: &Log, offset: i64, bytes_max: usize) -> Bytes {
    // Brokers look at the header alone, also in damaged batches.
    let last = |it: &Bytes| {
        let base = i64::from_be_bytes(it[..8].try_into().unwrap());
        base + i64::from(i32::from_be_bytes(it[23..27].try_into().unwrap()))
    };
    let mut out = BytesMut::new();
    for batch in log.iter().skip_while(|it| last(it) < offset) {
        let is_first = out.is_empty();
        let room = if is_first { batch.len() } else { bytes_max.saturating_sub(out.len()) };
        out.extend_from_slice(&batch[..batch.len().min(room)]);
        if room < batch.len() || out.len() >= bytes_max {
            break;
        }
    }
    out.freeze()
}

/// Compares the logs of brokers 1, 2 and so on.
pub fn run(logs: &[Log], range: (i64, i64), cleanup: Cleanup, bytes_max: usize) -> Outcome {
    let replicas = (1..).map(NodeId).take(logs.len());
    feed(Comparer::new(replicas, range, cleanup, read), logs, bytes_max)
}

/// Reads all that a comparer wants.
pub fn feed(mut comparer: Comparer, logs: &[Log], bytes_max: usize) -> Outcome {
    for _ in 0..10_000 {
        let wanted = comparer.wanted(bytes_max);
        if wanted.is_empty() {
            return comparer.finish();
        }
        for (replica, offset) in wanted {
            match fetch(&logs[replica.0 as usize - 1], offset, bytes_max) {
                bytes if bytes.is_empty() => comparer.nothing_before(replica, i64::MAX),
                bytes => assert!(comparer.add(replica, bytes)),
            }
        }
    }
    panic!("it never ends");
}

/// The brokers that are wrong somewhere.
pub fn blamed(outcome: &Outcome) -> Vec<i32> {
    let all = outcome.differences.iter().chain(&outcome.removed);
    let odd: BTreeSet<NodeId> = all.flat_map(Difference::odd).collect();
    odd.into_iter().map(|it| it.0).collect()
}
