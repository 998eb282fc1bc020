//! Simulated brokers that administrators can connect to. Each has a port, replicas without data, and the configuration that
//! the controller keeps for it.

use crate::{DEADLINE, Failure, TestResult, wait_for};
use bytes::Bytes;
use quorate_base::{Prng, Uuid};
use quorate_client::{Connection, Options};
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use quorate_protocol::messages::{ApiVersionsResponse, DescribeLogDirsResponse};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey};
use quorate_testkit::SimulatedBroker;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// What the brokers respond to. They let the controller respond to requests about configurations.
const APIS: [(ApiKey, i16, i16); 4] = [
    (ApiKey::ApiVersions, 0, 3),
    (ApiKey::DescribeLogDirs, 1, 4),
    (ApiKey::DescribeConfigs, 1, 4),
    (ApiKey::IncrementalAlterConfigs, 0, 1),
];
/// The bytes of each replica.
const REPLICA_BYTES: i64 = 1 << 30;
const DISK_BYTES: i64 = 1 << 42;

/// The replicas of a broker: partitions by topic.
pub type Replicas = BTreeMap<String, Vec<i32>>;

/// Brokers with a port. Dropping it stops their heartbeats.
#[derive(Debug)]
pub struct ListeningBrokers {
    stop: Arc<AtomicBool>,
    heartbeats: Vec<JoinHandle<()>>,
}

impl ListeningBrokers {
    /// Registers brokers with these ids at the controller. `replicas` has what each broker holds. Returns when all are
    /// unfenced.
    pub fn start(
        controller: &str,
        cluster_id: Uuid,
        ids: RangeInclusive<i32>,
        rack: Option<&str>,
        replicas: impl Fn(i32) -> Replicas,
    ) -> TestResult<ListeningBrokers> {
        let mut prng = Prng::new(
            (u64::from(std::process::id()) << 32) | u64::from(ids.start().unsigned_abs()),
        );
        let mut running = ListeningBrokers { stop: Arc::default(), heartbeats: Vec::new() };
        for id in ids {
            let fault = |error: io::Error| Failure(format!("broker {id}: {error}"));
            let listener = TcpListener::bind("127.0.0.1:0").map_err(fault)?;
            let port = listener.local_addr().map_err(fault)?.port();
            let (of_thread, held) = (controller.to_owned(), Arc::new(replicas(id)));
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let (controller, held) = (of_thread.clone(), held.clone());
                    // An error ends the connection, as in a real broker.
                    std::thread::spawn(move || drop(serve(stream, &controller, &held)));
                }
            });
            let (incarnation, directory) = (Uuid::random(&mut prng), Uuid::random(&mut prng));
            let cluster_id = cluster_id.to_string();
            let mut broker = SimulatedBroker::register_in_rack(
                controller,
                &cluster_id,
                id,
                incarnation,
                directory,
                port,
                rack,
            )?;
            wait_for(&format!("broker {id} is unfenced"), DEADLINE, || {
                match broker.heartbeat()?.is_fenced {
                    true => Err(Failure::new("it is fenced")),
                    false => Ok(()),
                }
            })?;
            let stop = running.stop.clone();
            running.heartbeats.push(std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) && broker.heartbeat().is_ok() {
                    std::thread::park_timeout(Duration::from_secs(2));
                }
            }));
        }
        Ok(running)
    }
}

impl Drop for ListeningBrokers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.heartbeats.drain(..) {
            thread.thread().unpark();
            let _ = thread.join();
        }
    }
}

fn serve(mut stream: TcpStream, controller: &str, replicas: &Replicas) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut to_controller: Option<Connection> = None;
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        let frame = RequestFrame::decode(Bytes::from(frame)).map_err(io::Error::other)?;
        let (response, version) = match frame.api {
            // A version that is not supported gets a response of version 0.
            ApiKey::ApiVersions => (api_versions(), frame.version.min(3)),
            ApiKey::DescribeLogDirs => (log_dirs(replicas), frame.version),
            _ => {
                let request = frame.decode_body().map_err(io::Error::other)?;
                let response = forward(&mut to_controller, controller, &request)?;
                (response, frame.version)
            }
        };
        let response = encode_response(&response, version, frame.correlation_id);
        let response = response.map_err(io::Error::other)?;
        let length = u32::try_from(response.len()).map_err(io::Error::other)?;
        stream.write_all(&[&length.to_be_bytes()[..], &response].concat())?;
    }
}

fn forward(
    connection: &mut Option<Connection>,
    controller: &str,
    request: &AnyRequest,
) -> io::Result<AnyResponse> {
    let connected = match connection {
        Some(connected) => connected,
        none => none
            .insert(Connection::connect(controller, Options::default()).map_err(io::Error::other)?),
    };
    connected.send(request).map_err(io::Error::other)
}

fn api_versions() -> AnyResponse {
    let api = |(api, min_version, max_version): (ApiKey, i16, i16)| ApiVersion {
        api_key: api.id(),
        min_version,
        max_version,
        ..Default::default()
    };
    let api_keys = APIS.map(api).to_vec();
    AnyResponse::from(ApiVersionsResponse { api_keys, ..Default::default() })
}

fn log_dirs(replicas: &Replicas) -> AnyResponse {
    let partition = |partition_index: &i32| DescribeLogDirsPartition {
        partition_index: *partition_index,
        partition_size: REPLICA_BYTES,
        ..Default::default()
    };
    let topic = |(name, partitions): (&String, &Vec<i32>)| DescribeLogDirsTopic {
        name: name.as_str().into(),
        partitions: partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    let result = DescribeLogDirsResult {
        log_dir: "/data".into(),
        topics: replicas.iter().map(topic).collect(),
        total_bytes: DISK_BYTES,
        usable_bytes: DISK_BYTES,
        ..Default::default()
    };
    AnyResponse::from(DescribeLogDirsResponse { results: vec![result], ..Default::default() })
}
