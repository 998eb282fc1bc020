//! An observer of a leader that behaves as Kafka's does.

use crate::connection::{answer, serve};
use bytes::Bytes;
use quorate_base::OffsetAndEpoch;
use quorate_client::{Comparison, LiveLog, LiveOptions, Options, Step};
use quorate_protocol::batch::{BatchHeader, encode_data_batch};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use quorate_protocol::messages::{ApiVersionsResponse, FetchResponse};
use quorate_protocol::{AnyRequest, ApiKey};

const SNAPSHOT: OffsetAndEpoch = OffsetAndEpoch { offset: 2, epoch: 2 };

/// Each offset has an epoch of its own.
fn batch(offset: i32, value: &str) -> Bytes {
    encode_data_batch(offset.into(), offset + 1, 0, &[value])
}

/// It has all records, but offers its snapshot to those whose last epoch is before it. Quorate's leader does that only to voters.
fn leader_of_kafka() -> String {
    serve(|frame, stream| {
        let response = if let AnyRequest::Fetch(request) = frame.decode_body().unwrap() {
            let asked = &request.topics[0].partitions[0];
            let mut partition = PartitionData { high_watermark: 2, ..Default::default() };
            partition.current_leader.leader_epoch = SNAPSHOT.epoch;
            if asked.last_fetched_epoch < SNAPSHOT.epoch {
                partition.snapshot_id.end_offset = SNAPSHOT.offset;
                partition.snapshot_id.epoch = SNAPSHOT.epoch;
            } else {
                partition.records = Some(batch(asked.fetch_offset.try_into().unwrap(), "own"));
            }
            let topic =
                FetchableTopicResponse { partitions: vec![partition], ..Default::default() };
            FetchResponse { responses: vec![topic], ..Default::default() }.into()
        } else {
            let fetch =
                ApiVersion { api_key: ApiKey::Fetch.id(), max_version: 17, ..Default::default() };
            ApiVersionsResponse { api_keys: vec![fetch], ..Default::default() }.into()
        };
        answer(stream, &response, frame.version, frame.correlation_id);
    })
}

#[test]
fn observer_gets_the_records_before_a_snapshot_only_if_its_log_is_the_same() {
    for (value, comparison, next) in [
        ("own", Comparison::Same, Step::Records(batch(1, "own"))),
        ("other", Comparison::Different, Step::Snapshot(SNAPSHOT)),
    ] {
        let options = LiveOptions::anonymous(vec![leader_of_kafka()], Options::default());
        let end = OffsetAndEpoch { offset: 1, epoch: 1 };
        let mut log = LiveLog::resume(options, OffsetAndEpoch::default(), end, vec![(1, 0)]);
        assert_eq!(log.poll().unwrap(), Step::Snapshot(SNAPSHOT));
        let last = BatchHeader::parse(&batch(0, value)).unwrap();
        assert_eq!(log.decline_snapshot(SNAPSHOT, &last).unwrap(), comparison);
        assert_eq!(log.poll().unwrap(), next);
    }
}
