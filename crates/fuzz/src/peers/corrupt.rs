//! Changes a correct response as a malicious peer could: other numbers or other records.

use super::machine::{PEERS, voters};
use crate::wire::with_right_sums;
use bytes::Bytes;
use quorate_protocol::AnyResponse;
use quorate_protocol::batch::{BatchHeader, encode_control_batch, with_position};
use quorate_protocol::control::ControlRecord;

/// Takes random choices from the fuzzer's input. Returns 0 when the input is used up.
pub struct InputBytes<'a>(pub &'a [u8]);

impl<'a> InputBytes<'a> {
    pub fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or(0)
    }

    /// Up to `count` bytes.
    pub fn take(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// In most cases a number close to a landmark, sometimes any number.
    pub fn number(&mut self, landmarks: &[i64]) -> i64 {
        let byte = self.byte();
        let extremes = [i64::MAX, i64::MIN, i64::from(i32::MAX), i64::from(i32::MAX) - 1, -1, 0];
        match byte {
            0..=159 => {
                let near = landmarks[usize::from(byte / 5) % landmarks.len()];
                near.saturating_add(i64::from(byte % 5) - 2)
            }
            160..=223 => extremes[usize::from(byte) % extremes.len()],
            _ => {
                let mut bytes = [0; 8];
                let given = self.take(8);
                bytes[..given.len()].copy_from_slice(given);
                i64::from_le_bytes(bytes)
            }
        }
    }
}

enum Field<'a> {
    Short(&'a mut i16),
    Int(&'a mut i32),
    Long(&'a mut i64),
    Flag(&'a mut bool),
    Batches(&'a mut Bytes),
}

/// Changes one field of the response.
pub fn tell(response: &mut AnyResponse, dice: &mut InputBytes<'_>, landmarks: &[i64]) {
    let mut fields = fields(response);
    let count = fields.len();
    if count == 0 {
        return;
    }
    match &mut fields[usize::from(dice.byte()) % count] {
        Field::Batches(bytes) => **bytes = forged(bytes, dice, landmarks),
        Field::Flag(flag) => **flag = !**flag,
        // Truncate numbers that are too large.
        Field::Short(it) => **it = dice.number(landmarks) as i16,
        Field::Int(it) => **it = dice.number(landmarks) as i32,
        Field::Long(it) => **it = dice.number(landmarks),
    }
}

/// The error code of the response, and these fields of each partition in it.
macro_rules! of_partitions {
    ($answer:ident.$topics:ident, $partition:ident: $($kind:ident($field:expr)),+ $(,)?) => {{
        let mut all = vec![Field::Short(&mut $answer.error_code)];
        for $partition in $answer.$topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            all.extend([$(Field::$kind(&mut $field)),+]);
        }
        all
    }};
}

fn fields(response: &mut AnyResponse) -> Vec<Field<'_>> {
    match response {
        AnyResponse::Fetch(answer) => of_partitions!(
            answer.responses, it:
            Batches(*it.records.get_or_insert_default()),
            Long(it.high_watermark),
            Short(it.error_code),
            Int(it.current_leader.leader_id),
            Int(it.current_leader.leader_epoch),
            Int(it.diverging_epoch.epoch),
            Long(it.diverging_epoch.end_offset),
            Int(it.snapshot_id.epoch),
            Long(it.snapshot_id.end_offset),
            Int(it.partition_index),
        ),
        AnyResponse::FetchSnapshot(answer) => of_partitions!(
            answer.topics, it:
            Batches(it.unaligned_records),
            Long(it.size),
            Long(it.position),
            Short(it.error_code),
            Int(it.current_leader.leader_id),
            Int(it.current_leader.leader_epoch),
            Int(it.snapshot_id.epoch),
            Long(it.snapshot_id.end_offset),
        ),
        AnyResponse::Vote(answer) => of_partitions!(
            answer.topics, it:
            Flag(it.vote_granted),
            Short(it.error_code),
            Int(it.leader_id),
            Int(it.leader_epoch),
        ),
        AnyResponse::BeginQuorumEpoch(answer) => of_partitions!(
            answer.topics, it: Short(it.error_code), Int(it.leader_id), Int(it.leader_epoch),
        ),
        AnyResponse::EndQuorumEpoch(answer) => of_partitions!(
            answer.topics, it: Short(it.error_code), Int(it.leader_id), Int(it.leader_epoch),
        ),
        AnyResponse::DescribeQuorum(answer) => {
            let mut all = vec![Field::Short(&mut answer.error_code)];
            for it in answer.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                all.extend([Field::Short(&mut it.error_code), Field::Long(&mut it.high_watermark)]);
                all.extend([Field::Int(&mut it.leader_id), Field::Int(&mut it.leader_epoch)]);
                for it in &mut it.current_voters {
                    all.extend([
                        Field::Int(&mut it.replica_id),
                        Field::Long(&mut it.log_end_offset),
                    ]);
                }
            }
            all
        }
        AnyResponse::ApiVersions(answer) => {
            let mut all = vec![Field::Short(&mut answer.error_code)];
            for it in &mut answer.supported_features {
                all.extend([Field::Short(&mut it.min_version), Field::Short(&mut it.max_version)]);
            }
            all
        }
        _ => vec![],
    }
}

/// Changed batches with correct checksums, as a malicious peer would send them.
fn forged(true_ones: &Bytes, dice: &mut InputBytes<'_>, landmarks: &[i64]) -> Bytes {
    let mut bytes = true_ones.to_vec();
    match dice.byte() % 6 {
        // Change one byte.
        0 | 1 => {
            let [low, high, value] = [dice.byte(), dice.byte(), dice.byte()];
            let at = usize::from(u16::from_le_bytes([low, high])) % bytes.len().max(1);
            if let Some(byte) = bytes.get_mut(at) {
                *byte = value;
            }
        }
        2 => bytes.truncate(usize::from(dice.byte()) * 16),
        // Move the first batch to another offset and epoch.
        3 => {
            let size = BatchHeader::parse(&bytes).map_or(usize::MAX, |header| header.size());
            if size <= bytes.len() {
                let (offset, epoch) = (dice.number(landmarks), dice.number(landmarks) as i32);
                let moved = with_position(&true_ones.slice(..size), offset, epoch);
                bytes.splice(..size, moved);
            }
        }
        // Insert a control record at the end of the log.
        4 => {
            let (offset, epoch) = (landmarks[1], landmarks[0] as i32);
            let record = control(dice);
            let control = encode_control_batch(offset, epoch, 1, &[record]);
            bytes.splice(..0, control);
        }
        _ => {
            let length = usize::from(dice.byte());
            bytes = dice.take(length).to_vec();
        }
    }
    with_right_sums(&bytes, false)
}

fn control(dice: &mut InputBytes<'_>) -> ControlRecord {
    let some = |chosen: u8| {
        let all = voters().into_iter().enumerate();
        all.filter(|(at, _)| chosen >> at & 1 == 1).map(|(_, voter)| voter).collect()
    };
    match dice.byte() % 4 {
        0 => ControlRecord::Voters(some(dice.byte())),
        1 => ControlRecord::KRaftVersion(i16::from(dice.byte() as i8)),
        2 => ControlRecord::LeaderChange {
            leader_id: PEERS[0],
            voters: PEERS.to_vec(),
            granting_voters: vec![],
        },
        _ => ControlRecord::Unknown { kind: i16::from(dice.byte()), value: Bytes::new() },
    }
}
