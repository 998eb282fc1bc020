//! Brokers in memory with a topic `orders`. A test changes their logs, and lets their fetches fail.

use bytes::{Buf, Bytes};
use quorate_base::Uuid;
use quorate_protocol::header::{RequestFrame, encode_response};
use quorate_protocol::messages::api_versions_response::ApiVersion;
use quorate_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use quorate_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use quorate_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use quorate_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use quorate_protocol::messages::{
    ApiVersionsResponse, DescribeConfigsResponse, FetchRequest, FetchResponse, ListOffsetsResponse,
    MetadataResponse,
};
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, ErrorCode};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};

/// What a broker does instead of returning records.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Error(ErrorCode),
    Closes,
    Hangs,
    /// The user has exceeded its quota.
    Throttles,
}

/// Runs before each fetch, with the broker and the offset.
type Script = Box<dyn FnMut(&mut State, usize, i64) -> Option<Fault> + Send>;

/// The cluster. Brokers are counted from 0.
#[derive(Default)]
pub struct State {
    pub cluster_id: &'static str,
    pub topic_id: Uuid,
    /// The first one leads. Without any, the topic does not exist.
    pub replicas: Vec<i32>,
    /// `None`: the user may not see it.
    pub policy: Option<&'static str>,
    /// Other settings of the topic, for each broker.
    pub configs: Vec<Vec<(&'static str, &'static str)>>,
    pub logs: Vec<Vec<Bytes>>,
    pub starts: Vec<i64>,
    /// Remote storage has the records before `starts`, from offset 0 on.
    pub is_tiered: bool,
    pub marks: Vec<i64>,
    /// Records that the first broker has above its high watermark.
    pub uncommitted: i64,
    pub ports: Vec<u16>,
    /// All have the same logs.
    pub partitions: i32,
    script: Option<Script>,
}

#[derive(Clone)]
pub struct Brokers(Arc<Mutex<State>>);

impl Brokers {
    /// Each has a copy of this log. Fetches return two batches at most.
    pub fn start(count: usize, log: &[Bytes]) -> Brokers {
        let brokers = Brokers(Arc::new(Mutex::new(State {
            topic_id: Uuid::from_u128(77),
            replicas: (0..count as i32).collect(),
            policy: Some("delete"),
            partitions: 1,
            logs: vec![log.to_vec(); count],
            starts: vec![0; count],
            configs: vec![Vec::new(); count],
            marks: vec![log.last().map_or(0, |it| last_offset(it) + 1); count],
            ..Default::default()
        })));
        for id in 0..count {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            brokers.state().ports.push(listener.local_addr().unwrap().port());
            let brokers = brokers.clone();
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let brokers = brokers.clone();
                    std::thread::spawn(move || brokers.serve(id, stream));
                }
            });
        }
        brokers
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.state().ports[0])
    }

    pub fn on_fetch(
        &self,
        script: impl FnMut(&mut State, usize, i64) -> Option<Fault> + Send + 'static,
    ) {
        self.state().script = Some(Box::new(script));
    }

    fn serve(&self, id: usize, mut stream: TcpStream) -> std::io::Result<()> {
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut frame = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut frame)?;
            let frame = RequestFrame::decode(frame.into()).unwrap();
            let response = match self.state().respond(id, &frame.decode_body().unwrap()) {
                Ok(response) => response,
                Err(Fault::Hangs) => continue,
                Err(Fault::Closes) => return Ok(()),
                Err(Fault::Throttles) => {
                    FetchResponse { throttle_time_ms: 1, ..Default::default() }.into()
                }
                Err(Fault::Error(error)) => {
                    fetched(PartitionData { error_code: error.code(), ..Default::default() })
                }
            };
            let bytes = encode_response(&response, frame.version, frame.correlation_id).unwrap();
            stream.write_all(&[&(bytes.len() as u32).to_be_bytes(), &bytes[..]].concat())?;
        }
    }
}

impl State {
    fn respond(&mut self, id: usize, request: &AnyRequest) -> Result<AnyResponse, Fault> {
        Ok(match request {
            AnyRequest::Fetch(it) => self.fetch(id, it)?,
            AnyRequest::ListOffsets(it) => self.offset(id, it.topics[0].partitions[0].timestamp),
            AnyRequest::Metadata(it) => {
                self.metadata(it.topics.as_ref().is_none_or(|it| !it.is_empty()))
            }
            AnyRequest::DescribeConfigs(_) => {
                let entry = |(name, value): (&str, &str)| DescribeConfigsResourceResult {
                    name: name.into(),
                    value: Some(value.into()),
                    ..Default::default()
                };
                let all = |it| [("cleanup.policy", it)].into_iter().chain(self.configs[id].clone());
                let configs = self.policy.into_iter().flat_map(all).map(entry).collect();
                let result = DescribeConfigsResult {
                    resource_name: "orders".into(),
                    configs,
                    ..Default::default()
                };
                DescribeConfigsResponse { results: vec![result], ..Default::default() }.into()
            }
            _ => {
                let apis = [
                    (ApiKey::Fetch, 13),
                    (ApiKey::ListOffsets, 8),
                    (ApiKey::Metadata, 12),
                    (ApiKey::DescribeConfigs, 4),
                ];
                let apis = apis.map(|(api, max_version)| ApiVersion {
                    api_key: api.id(),
                    max_version,
                    ..Default::default()
                });
                ApiVersionsResponse { api_keys: apis.to_vec(), ..Default::default() }.into()
            }
        })
    }

    fn metadata(&self, wants_topic: bool) -> AnyResponse {
        let broker = |(node_id, port): (i32, &u16)| MetadataResponseBroker {
            node_id,
            host: "127.0.0.1".into(),
            port: i32::from(*port),
            ..Default::default()
        };
        let topic = |leader: &i32| MetadataResponseTopic {
            name: Some("orders".into()),
            topic_id: self.topic_id,
            partitions: (0..self.partitions)
                .map(|partition_index| MetadataResponsePartition {
                    partition_index,
                    leader_id: *leader,
                    replica_nodes: self.replicas.clone(),
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let topics = self.replicas.first().filter(|_| wants_topic).map(topic).into_iter().collect();
        let brokers = (0..).zip(&self.ports).map(broker).collect();
        let cluster_id = Some(self.cluster_id.into());
        MetadataResponse { brokers, cluster_id, topics, ..Default::default() }.into()
    }

    fn offset(&self, id: usize, time: i64) -> AnyResponse {
        let offset = match time {
            -1 if id == 0 => self.marks[id] + self.uncommitted,
            -1 => self.marks[id],
            -2 if self.is_tiered => 0,
            ..-1 => self.starts[id],
            _ => {
                let first = self.logs[id].iter().find(|it| it.slice(35..).get_i64() >= time);
                first.map_or(-1, |it| it.clone().get_i64())
            }
        };
        let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
        let topics = vec![ListOffsetsTopicResponse { partitions, ..Default::default() }];
        ListOffsetsResponse { topics, ..Default::default() }.into()
    }

    fn fetch(&mut self, id: usize, request: &FetchRequest) -> Result<AnyResponse, Fault> {
        assert_eq!(request.replica_id, -1, "a broker's id would move the high watermark");
        let offset = request.topics[0].partitions[0].fetch_offset;
        let mut script = self.script.take();
        let fault = script.as_mut().and_then(|it| it(self, id, offset));
        self.script = script;
        fault.map_or(Ok(()), Err)?;
        if request.topics[0].topic_id != self.topic_id || !self.replicas.contains(&(id as i32)) {
            return Err(Fault::Error(ErrorCode::UnknownTopicId));
        }
        let (log_start_offset, high_watermark) = (self.starts[id], self.marks[id]);
        if !(log_start_offset..=high_watermark).contains(&offset) {
            return Err(Fault::Error(ErrorCode::OffsetOutOfRange));
        }
        let batches =
            self.logs[id].iter().filter(|it| (offset..high_watermark).contains(&last_offset(it)));
        let batches: Vec<Bytes> =
            batches.take(request.max_bytes.min(2) as usize).cloned().collect();
        let records = Some(batches.concat().into());
        Ok(fetched(PartitionData {
            high_watermark,
            log_start_offset: if self.is_tiered { 0 } else { log_start_offset },
            records,
            ..Default::default()
        }))
    }
}

fn fetched(data: PartitionData) -> AnyResponse {
    let responses = vec![FetchableTopicResponse { partitions: vec![data], ..Default::default() }];
    FetchResponse { responses, ..Default::default() }.into()
}

fn last_offset(mut batch: &[u8]) -> i64 {
    i64::from((&batch[23..]).get_i32()) + batch.get_i64()
}
