//! Tests of the connections, with sockets in place of brokers.

use super::*;
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::ApiVersionsResponse;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};

fn request() -> Box<BrokerRequest> {
    Box::new(BrokerRequest {
        new_replicas: Default::default(),
        controller: NodeId(1),
        controller_epoch: 1,
        broker_epoch: 1,
        listener: "PLAINTEXT".into(),
        image: quorate_metadata::Image::empty(),
        instruction: quorate_zk_migration::Instruction::CreateLogs(Vec::new()),
    })
}

#[test]
fn broker_that_comes_and_goes_holds_few_threads() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (results, mut inbox) = tokio::sync::mpsc::unbounded_channel();
    let mut connections = BrokerConnections::new(NodeId(1), Arc::default(), results);
    for call in 0..20 {
        let address = silent.local_addr().unwrap().to_string();
        connections.send(call, NodeId(7), address, request());
        connections.disconnect(NodeId(7));
    }
    let Ok(Event::Responded { result: Err(why), .. }) = inbox.try_recv() else {
        panic!("each call has its own thread")
    };
    assert!(why.contains("earlier connections"), "{why}");
}

#[test]
fn known_address_counts_only_for_the_same_process() {
    for (epoch, is_called) in [(5, true), (6, false)] {
        let broker = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let options = Options { request_timeout: Duration::from_millis(100), ..Options::default() };
        let known = Some((5, broker.local_addr().unwrap()));
        assert!(connect(known, epoch, "broker.invalid:1", &options).is_err());
        broker.set_nonblocking(true).unwrap();
        assert_eq!(broker.accept().is_ok(), is_called);
    }
}

fn read_frame(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).map(|()| frame)
}

/// Sends a request to broker 7. Returns the broker's end, with the response to ApiVersions that it has not sent yet.
fn call_broker() -> (BrokerConnections, TcpStream, Vec<u8>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut connections =
        BrokerConnections::new(NodeId(1), Arc::default(), tokio::sync::mpsc::unbounded_channel().0);
    connections.send(0, NodeId(7), listener.local_addr().unwrap().to_string(), request());
    let (broker, versions) = accept(&listener);
    (connections, broker, versions)
}

fn accept(listener: &TcpListener) -> (TcpStream, Vec<u8>) {
    let (mut broker, _) = listener.accept().unwrap();
    broker.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let first = RequestFrame::decode(read_frame(&mut broker).unwrap().into()).unwrap();
    let response = ApiVersionsResponse::default().into();
    let frame = encode_response(&response, first.version, first.correlation_id).unwrap();
    (broker, [&(frame.len() as u32).to_be_bytes(), &frame[..]].concat())
}

#[test]
fn request_that_was_given_up_is_not_sent_after_a_slow_login() {
    let (mut connections, mut broker, versions) = call_broker();
    connections.disconnect(NodeId(7));
    broker.write_all(&versions).unwrap();
    assert_eq!(read_frame(&mut broker).unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

/// Only a reset shows that the system has dropped what it had not delivered.
#[test]
fn request_that_was_given_up_ends_with_a_reset() {
    let (mut connections, mut broker, versions) = call_broker();
    broker.write_all(&versions).unwrap();
    read_frame(&mut broker).unwrap();
    connections.disconnect(NodeId(7));
    quorate_testkit::wait_for("the connection is reset", || broker.take_error().unwrap());
}

#[test]
fn broker_with_an_earlier_epoch_gets_no_instruction() {
    for (error, is_right) in [
        (ErrorCode::StaleBrokerEpoch, true),
        (ErrorCode::StaleControllerEpoch, false),
        (ErrorCode::None, false),
    ] {
        let (_connections, mut broker, versions) = call_broker();
        broker.write_all(&versions).unwrap();
        assert_eq!(read_frame(&mut broker).unwrap(), request().identity_probe().encode().unwrap());
        // The length, a header, the error, no partitions, and no tags.
        let response = [&[0, 0, 0, 9, 0, 0, 0, 0, 0][..], &error.code().to_be_bytes(), &[1, 0]];
        broker.write_all(&response.concat()).unwrap();
        let next = read_frame(&mut broker).ok();
        assert_eq!(next, is_right.then(|| request().encode().unwrap().to_vec()), "{error:?}");
    }
}

#[test]
fn request_that_has_timed_out_is_awaited_before_the_next() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, options) = (listener.local_addr().unwrap().to_string(), Options::default());
    let greeter = std::thread::spawn(move || {
        let (mut broker, versions) = accept(&listener);
        broker.write_all(&versions).unwrap();
        broker
    });
    let mut connection = Connection::connect(&address, options.clone()).unwrap();
    connection.set_request_timeout(Duration::from_millis(10));
    let (mut broker, switch) = (greeter.join().unwrap(), Arc::default());
    let mut line = Line { open: Some(connection), known: None, switch: Arc::downgrade(&switch) };
    for why in ["has not responded within", "has still not responded"] {
        let error = exchange(&mut line, &address, &options, &request()).unwrap_err();
        assert!(error.contains(why), "{error}");
    }

    let responder = std::thread::spawn(move || {
        for _ in 0..2 {
            read_frame(&mut broker).unwrap();
            // A response to LeaderAndIsr without errors.
            broker.write_all(&[0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 1, 0]).unwrap();
        }
        broker
    });
    line.open.as_mut().unwrap().set_request_timeout(Duration::from_secs(30));
    assert_eq!(exchange(&mut line, &address, &options, &request()), Ok(BrokerResponse::default()));
    line.close();
    assert!(read_frame(&mut responder.join().unwrap()).is_err(), "it has sent a third request");
}
