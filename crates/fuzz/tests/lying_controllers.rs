//! Responses of malicious controllers that try to fill the memory of the node that sent the request.

use bytes::Bytes;
use peak_alloc::PeakAlloc;
use quorate_protocol::ApiKey;
use quorate_protocol::header::decode_response_body;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// The APIs that a controller calls on other controllers.
const OF_CONTROLLERS: [ApiKey; 11] = [
    ApiKey::ApiVersions,
    ApiKey::Vote,
    ApiKey::BeginQuorumEpoch,
    ApiKey::EndQuorumEpoch,
    ApiKey::DescribeQuorum,
    ApiKey::Fetch,
    ApiKey::FetchSnapshot,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::UpdateRaftVoter,
    ApiKey::ControllerRegistration,
];
/// The number of elements in a response. Each is as short as possible.
const ELEMENTS: u32 = 2_000_000;
/// [`ELEMENTS`] plus one, as a varint.
const ELEMENTS_COMPACT: [u8; 3] = [0x81, 0x89, 0x7a];
/// The first array starts within this many bytes.
const FIELD_BYTES: usize = 40;
/// The maximum memory that the elements of one response may use. Without a limit it was more than 300 MiB.
const DECODED_BYTES_MAX: usize = 48 << 20;

#[test]
fn responses_with_millions_of_elements_are_refused() {
    for api in OF_CONTROLLERS {
        for version in api.versions() {
            for at in 0..FIELD_BYTES {
                for count in [&ELEMENTS_COMPACT[..], &ELEMENTS.to_be_bytes()] {
                    let mut body = vec![0; at + 8 * ELEMENTS as usize];
                    body[at..at + count.len()].copy_from_slice(count);
                    let (body, before) = (Bytes::from(body), MEMORY.current_usage());
                    MEMORY.reset_peak_usage();
                    let _ = decode_response_body(api, version, body);
                    let taken = MEMORY.peak_usage().saturating_sub(before);
                    assert!(taken < DECODED_BYTES_MAX, "{api} {version}: {} MiB", taken >> 20);
                }
            }
        }
    }
}
