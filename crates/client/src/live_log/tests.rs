//! Where a live log continues after its leader has reported another one.

use super::*;
use quorate_protocol::batch::encode_data_batch;

fn log(start: OffsetAndEpoch, epochs: &[(Epoch, Offset)], end: OffsetAndEpoch) -> LiveLog {
    LiveLog::resume(
        LiveOptions::anonymous(Vec::new(), Options::default()),
        start,
        end,
        epochs.to_vec(),
    )
}

fn at(offset: Offset, epoch: Epoch) -> OffsetAndEpoch {
    OffsetAndEpoch { offset, epoch }
}

#[test]
fn truncates_to_the_last_common_position() {
    let epochs = [(1, 0), (2, 10), (4, 20)];
    for (leader, expected) in [
        ((2, 15), at(15, 2)),
        ((2, 25), at(20, 2)),
        ((3, 25), at(20, 2)),
        ((4, 22), at(22, 4)),
        ((0, 0), at(0, 0)),
    ] {
        let mut log = log(at(0, 0), &epochs, at(30, 4));
        assert_eq!(log.truncate(leader.0, leader.1), expected, "{leader:?}");
        assert_eq!(log.end(), expected);
    }
}

#[test]
fn divergence_below_snapshot_restarts_log() {
    let mut log = log(at(100, 3), &[(4, 100)], at(130, 4));
    assert_eq!(log.truncate(3, 110), at(100, 3));
    assert_eq!(log.truncate(2, 50), at(0, 0));
    assert_eq!(log.start, at(0, 0));
    // The leader was restored to an earlier state, and its snapshot has the same epoch.
    let mut log = self::log(at(100, 3), &[], at(100, 3));
    assert_eq!(log.truncate(3, 98), at(0, 0));
}

#[test]
fn batch_of_lower_epoch_proves_other_log() {
    let mut log = log(at(0, 0), &[(1, 0), (2, 13)], at(15, 2));
    let records = encode_data_batch(15, 1, 1000, &[Bytes::from_static(b"x")]);
    let response = fetch_response::PartitionData { records: Some(records), ..Default::default() };
    match log.accept("leader", response) {
        Err(LiveError::OtherLog { end, header, .. }) => {
            assert_eq!((end, header.base_offset), (at(15, 2), 15));
        }
        other => panic!("{other:?}"),
    }
}

/// The leader lacks epoch 3, and its next response shows that it also lacks epoch 1.
#[test]
fn image_applies_nothing_until_its_log_matches() {
    let mut live = crate::LiveImage::new(LiveOptions::anonymous(Vec::new(), Options::default()));
    live.log().epoch = 4;
    let mut respond = |response| {
        let step = live.log().accept("leader", response).unwrap();
        live.follow(step).expect("the batches are no valid records, and are never applied");
    };
    for (offset, epoch) in [(0, 1), (1, 3)] {
        let records = Some(encode_data_batch(offset, epoch, 1000, &[Bytes::from_static(b"x")]));
        respond(fetch_response::PartitionData { records, ..Default::default() });
    }
    let diverging_epoch =
        fetch_response::EpochEndOffset { epoch: 2, end_offset: 5, ..Default::default() };
    respond(fetch_response::PartitionData {
        diverging_epoch,
        high_watermark: 9,
        ..Default::default()
    });
    assert_eq!((live.log().end(), live.applied().offset), (at(1, 1), 0));
}
