//! The controller's listener with all kinds of clients, and a core that sends canned responses.

use crate::support::{Client, TestEdge, limits};
use bytes::Bytes;
use quorate_base::{NodeId, Prng};
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::create_topics_request::CreatableTopic;
use quorate_protocol::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, EnvelopeRequest, FetchRequest, FetchSnapshotRequest,
    ProduceRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode, Principal};
use quorate_server::net::security::Security;
use quorate_testkit::requests::api_versions;
use std::net::TcpStream;
use std::time::Duration;

fn create_topics() -> AnyRequest {
    AnyRequest::CreateTopics(CreateTopicsRequest::default())
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    for correlation_id in [7, -3, i32::MAX] {
        client.send(&api_versions(), 3, correlation_id);
        client.send(&create_topics(), 7, correlation_id);
    }
    for correlation_id in [7, -3, i32::MAX] {
        assert_eq!(client.receive(ApiKey::ApiVersions, 3).0, correlation_id);
        assert_eq!(client.receive(ApiKey::CreateTopics, 7).0, correlation_id);
    }
}

#[test]
fn api_versions_from_the_future_is_answered_in_version_0() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    for version in [6, 99, i16::MAX] {
        // A header that is valid in every version since 3, and a body that this node cannot parse.
        let mut frame = Vec::new();
        frame.extend(18i16.to_be_bytes());
        frame.extend(version.to_be_bytes());
        frame.extend(5i32.to_be_bytes());
        frame.extend([0, 1, b'x', 0]);
        frame.extend([0xff; 32]);
        client.send_frame(&frame);
        let (correlation_id, response) = client.receive(ApiKey::ApiVersions, 0);
        let AnyResponse::ApiVersions(response) = response else { panic!("{response:?}") };
        assert_eq!((correlation_id, response.error_code), (5, 35));
        let ranges: Vec<(i16, i16, i16)> = response
            .api_keys
            .iter()
            .map(|api| (api.api_key, api.min_version, api.max_version))
            .collect();
        assert_eq!(ranges, [(18, 0, 5)]);
    }
    client.send(&api_versions(), 4, 6);
    assert_eq!(client.receive(ApiKey::ApiVersions, 4).0, 6);
}

/// The frame of a request, with another version in its header, and with bytes cut off or added at the end.
fn frame(request: &AnyRequest, version: i16, sent_as: i16, cut: usize, extra: &[u8]) -> Vec<u8> {
    let mut bytes = encode_request(request, version, 1, None).unwrap().to_vec();
    bytes[2..4].copy_from_slice(&sent_as.to_be_bytes());
    bytes.truncate(bytes.len() - cut);
    bytes.extend(extra);
    bytes
}

#[test]
fn what_cannot_be_answered_closes_its_connection_and_no_other() {
    let context = TestEdge::start(limits());
    let mut honest = context.client();
    let whole = frame(&create_topics(), 7, 7, 0, &[]);
    for (what, bytes) in [
        ("unknown API", [&[0x7f, 0x00][..], &whole[2..]].concat()),
        ("negative API", [&[0xff, 0xff][..], &whole[2..]].concat()),
        ("API of brokers", frame(&AnyRequest::Produce(ProduceRequest::default()), 9, 9, 0, &[])),
        ("version too new", frame(&create_topics(), 7, 8, 0, &[])),
        ("version too old", frame(&create_topics(), 7, 1, 0, &[])),
        ("negative version", frame(&create_topics(), 7, -1, 0, &[])),
        ("cut body", frame(&create_topics(), 7, 7, 1, &[])),
        ("long body", frame(&create_topics(), 7, 7, 0, &[0])),
        ("no header", vec![0, 19, 0, 7]),
        ("nothing", vec![]),
    ] {
        let mut client = context.client();
        client.send_frame(&bytes);
        assert!(client.is_closed_by_server(), "{what}");
        honest.send(&api_versions(), 4, 9);
        assert_eq!(honest.receive(ApiKey::ApiVersions, 4).0, 9, "after {what}");
    }
    for size in [-1i32, i32::MIN, i32::MAX, (100 << 20) + 1] {
        let mut client = context.client();
        client.send_raw(&size.to_be_bytes());
        assert!(client.is_closed_by_server(), "a frame of {size} bytes");
    }
    honest.send(&create_topics(), 7, 10);
    assert_eq!(honest.receive(ApiKey::CreateTopics, 7).0, 10);
}

#[test]
fn random_bytes_and_random_mutations_harm_nobody_else() {
    let context = TestEdge::start(limits());
    let mut prng = Prng::new(20_261_122);
    let whole = frame(&create_topics(), 7, 7, 0, &[]);
    for round in 0..300 {
        let mut bytes = if round % 2 == 0 {
            (0..prng.below(200)).map(|_| prng.next_u64() as u8).collect()
        } else {
            let mut bytes = (whole.len() as i32).to_be_bytes().to_vec();
            bytes.extend(&whole);
            bytes
        };
        for _ in 0..prng.below(4) {
            if !bytes.is_empty() {
                let at = prng.below(bytes.len() as u64) as usize;
                bytes[at] = prng.next_u64() as u8;
            }
        }
        let mut client = context.client();
        client.send_raw(&bytes);
    }
    let mut honest = context.client();
    honest.send(&api_versions(), 4, 1);
    assert_eq!(honest.receive(ApiKey::ApiVersions, 4).0, 1);
    context.wait_until("all hostile connections are gone", || context.open_connections() == 1);
}

#[test]
fn a_parked_request_is_cancelled_when_its_client_goes_away() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    client.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
    context.wait_until("the fetch is parked", || context.parked() == 1);
    // The server notices the disconnect, even if more requests are waiting behind the parked one.
    client.send(&api_versions(), 4, 2);
    drop(client);
    context.wait_until("the fetch is cancelled", || context.cancelled() == 1);
    context.wait_until("the connection is gone", || context.open_connections() == 0);
}

#[test]
fn an_idle_connection_is_closed_and_a_parked_one_is_not() {
    let mut short = limits();
    short.max_idle = Some(Duration::from_millis(300));
    let context = TestEdge::start(short);
    let mut parked = context.client();
    parked.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
    context.wait_until("the fetch is parked", || context.parked() == 1);
    let mut idle = context.client();
    idle.send_raw(&[0, 0]);
    assert!(idle.is_closed_by_server());
    assert_eq!(context.cancelled(), 0);
    context.answer_parked();
    assert_eq!(parked.receive(ApiKey::Fetch, 17).0, 1);
}

#[test]
fn connections_beyond_the_limits_are_closed_at_once() {
    for per_address in [false, true] {
        let mut few = limits();
        if per_address {
            few.max_connections_per_ip = 2;
        } else {
            few.max_connections = 2;
        }
        let context = TestEdge::start(few);
        let mut held: Vec<Client> = (0..2).map(|_| context.client()).collect();
        context.wait_until("two are open", || context.open_connections() == 2);
        assert!(context.client().is_closed_by_server());
        held.pop();
        context.wait_until("one is free", || context.open_connections() == 1);
        let mut client = context.client();
        client.send(&api_versions(), 4, 1);
        client.receive(ApiKey::ApiVersions, 4);
    }
}

#[test]
fn the_clusters_own_nodes_get_in_while_strangers_hold_all_places() {
    let mut few = limits();
    few.max_connections = 3;
    let voters = [(NodeId(2), ["127.0.0.2".parse().unwrap()].into())].into();
    let context = TestEdge::start_with(few, Security::none(), voters);
    // None of them is idle: their fetches are parked.
    let mut strangers: Vec<Client> = (0..3).map(|_| context.client()).collect();
    for stranger in &mut strangers {
        stranger.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
    }
    context.wait_until("all places are taken", || context.parked() == 3);
    assert!(context.client().is_closed_by_server(), "one stranger more");
    let mut voters: Vec<Client> = (0..2).map(|_| context.client_from([127, 0, 0, 2])).collect();
    for voter in &mut voters {
        voter.send(&api_versions(), 4, 1);
        voter.receive(ApiKey::ApiVersions, 4);
    }
}

#[test]
fn flood_from_the_machine_of_a_node_closes_no_other_client() {
    let mut few = limits();
    few.max_connections = 100;
    let voters = [(NodeId(2), ["127.0.0.2".parse().unwrap()].into())].into();
    let context = TestEdge::start_with(few, Security::none(), voters);
    let mut administrator = context.client();
    administrator.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
    context.wait_until("its request is being served", || context.parked() == 1);
    let mut flood: Vec<Client> = (0..99).map(|_| context.client_from([127, 0, 0, 2])).collect();
    flood.iter_mut().for_each(|it| it.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1));
    context.wait_until("all places are taken", || context.parked() == 100);
    let mut one_more = context.client_from([127, 0, 0, 2]);
    assert!(one_more.is_closed_by_server());
    context.answer_parked();
    assert_eq!(administrator.receive(ApiKey::Fetch, 17).0, 1);
}

pub fn envelope(inner: &AnyRequest, version: i16) -> AnyRequest {
    AnyRequest::Envelope(EnvelopeRequest {
        request_data: encode_request(inner, version, 5, Some("inner".into())).unwrap(),
        request_principal: Some(Principal::anonymous().encode().unwrap()),
        client_host_address: Bytes::from_static(&[192, 0, 2, 1]),
        ..Default::default()
    })
}

#[test]
fn envelopes_are_unwrapped_and_their_answers_wrapped() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    // The test core responds to forwarded DeleteTopics requests with NOT_CONTROLLER.
    let delete = AnyRequest::DeleteTopics(DeleteTopicsRequest::default());
    for (inner, version, error, has_data) in [
        (create_topics(), 7, ErrorCode::None, true),
        (delete, 6, ErrorCode::NotController, false),
        (AnyRequest::Fetch(FetchRequest::default()), 17, ErrorCode::InvalidRequest, false),
    ] {
        client.send(&envelope(&inner, version), 0, 8);
        let (correlation_id, response) = client.receive(ApiKey::Envelope, 0);
        let AnyResponse::Envelope(response) = response else { panic!("{response:?}") };
        assert_eq!((correlation_id, response.error_code), (8, error.code()), "{inner:?}");
        assert_eq!(response.response_data.is_some(), has_data, "{inner:?}");
    }
}

#[test]
fn records_and_snapshot_bytes_are_read_beside_the_core() {
    let context = TestEdge::start(limits());
    let mut client = context.client();
    context.fill_fetches();
    client.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 1);
    let (_, response) = client.receive(ApiKey::Fetch, 17);
    let AnyResponse::Fetch(fetch) = response else { panic!("{response:?}") };
    assert_eq!(fetch.responses[0].partitions[0].records.as_deref(), Some(&b"batches"[..]));

    // The log is truncated between the decision and the read. Records of another history must not be sent.
    context.cut_log_before_reads();
    client.send(&AnyRequest::Fetch(FetchRequest::default()), 17, 2);
    let (_, response) = client.receive(ApiKey::Fetch, 17);
    let AnyResponse::Fetch(fetch) = response else { panic!("{response:?}") };
    assert_eq!(fetch.responses[0].partitions[0].records.as_deref(), Some(&b""[..]));

    for (position, error, bytes) in [
        (0, ErrorCode::None, &b"snap"[..]),
        (3, ErrorCode::None, b"p"),
        (4, ErrorCode::PositionOutOfRange, b""),
    ] {
        context.set_snapshot_position(position);
        client.send(&AnyRequest::FetchSnapshot(FetchSnapshotRequest::default()), 1, 3);
        let (_, response) = client.receive(ApiKey::FetchSnapshot, 1);
        let AnyResponse::FetchSnapshot(chunk) = response else { panic!("{response:?}") };
        let partition = &chunk.topics[0].partitions[0];
        assert_eq!(partition.error_code, error.code(), "position {position}");
        assert_eq!(&partition.unaligned_records[..], bytes, "position {position}");
    }
}

#[test]
fn a_slow_frame_does_not_hold_up_others() {
    let context = TestEdge::start(limits());
    let mut slow = context.client();
    slow.send_raw(&50_000_000i32.to_be_bytes());
    slow.send_raw(&[0; 1000]);
    let mut quick = context.client();
    quick.send(&api_versions(), 4, 1);
    quick.receive(ApiKey::ApiVersions, 4);
    assert!(TcpStream::connect(context.address).is_ok());
}

#[test]
fn large_requests_do_not_hold_up_others() {
    const LARGE: usize = 16;
    let context = TestEdge::start(limits());
    let topic = |n: usize| CreatableTopic { name: format!("t{n}").into(), ..Default::default() };
    let topics = (0..50_000).map(topic).collect();
    let request = CreateTopicsRequest { topics, ..Default::default() };
    let frame = encode_request(&request.into(), 7, 1, None).unwrap();
    let (last, most) = frame.split_last().unwrap();
    let mut quick = context.client();
    let mut clients: Vec<Client> = (0..LARGE).map(|_| context.client()).collect();
    for client in &mut clients {
        client.send_raw(&i32::try_from(frame.len()).unwrap().to_be_bytes());
        client.send_raw(most);
    }
    // All frames become complete at the same time.
    clients.iter_mut().for_each(|client| client.send_raw(&[*last]));
    context.wait_until("one was read", || !context.principals().is_empty());
    // Before the fix, each of these waited until a large request was done, because those used all threads.
    for id in 0..LARGE {
        quick.send(&api_versions(), 3, id as i32);
        quick.receive(ApiKey::ApiVersions, 3);
    }
    let read = context.principals().len();
    assert!(read <= LARGE / 2, "{read} large requests were read before {LARGE} small ones");
    clients.iter_mut().for_each(|client| _ = client.receive(ApiKey::CreateTopics, 7));
}

#[test]
fn requests_whose_clients_are_gone_keep_their_memory_until_they_are_decided() {
    let mut few = limits();
    few.queued_max_bytes = 64 << 20;
    let context = TestEdge::start(few);
    let topic = |n: usize| CreatableTopic { name: format!("t{n}").into(), ..Default::default() };
    let topics = (0..50_000).map(topic).collect();
    let request = CreateTopicsRequest { topics, ..Default::default() };
    let frame = encode_request(&request.into(), 7, 1, None).unwrap();
    let (busy, _first) = context.hold_core();
    for sent in 1..=3 {
        let mut client = context.client();
        client.send_frame(&frame);
        context.wait_until("it waits for the core", || context.waiting_requests() == 1 + sent);
        drop(client);
        context.wait_until("its connection is gone", || context.open_connections() == 1);
    }
    // Otherwise clients could leave more and more such requests behind.
    assert!(context.request_bytes() >= 3 * frame.len() / 2, "{}", context.request_bytes());
    drop(busy);
    context.wait_until("the memory is free", || context.request_bytes() == 0);
}
