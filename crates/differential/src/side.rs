//! One controller of a pair, with the metadata that its log has built.

use crate::compare::{Answer, IdMapping};
use crate::generate::{Gen, Scope, Step, Versions};
use crate::log::{Located, LogReader};
use bytes::Bytes;
use quorate_base::{NodeId, Prng};
use quorate_client::{Admin, ClientError, Connection, Options};
use quorate_interop::{Cluster, Failure, TestResult, wait_for};
use quorate_metadata::{Image, Replayer};
use quorate_protocol::{AnyRequest, AnyResponse, MetadataRecord};
use std::collections::BTreeMap;
use std::time::Duration;

/// A running controller with its metadata and the mapping of its ids.
#[derive(Debug)]
pub struct Side {
    /// `java` or `quorate`.
    pub name: &'static str,
    /// The mapping of this side's ids.
    pub names: IdMapping,
    /// HMACs of the tokens created since the last reset, oldest first.
    pub tokens: Vec<Bytes>,
    /// The HMACs by token id.
    pub hmacs: BTreeMap<String, Bytes>,
    cluster: Cluster,
    cluster_id: String,
    connection: Connection,
    reader: Connection,
    log: LogReader,
    state: Replayer,
}

impl Side {
    /// Starts the controller of a formatted cluster.
    pub fn start(name: &'static str, mut cluster: Cluster) -> TestResult<Side> {
        cluster.controller.start()?;
        cluster.await_controller()?;
        let address = cluster.controller.address();
        let leader_epoch = Admin::connect(&address)?.describe_quorum()?.leader_epoch;
        let directory = cluster.path().display().to_string();
        let mut side = Side {
            name,
            names: IdMapping::new(cluster.controller.port, directory, leader_epoch),
            tokens: Vec::new(),
            hmacs: BTreeMap::new(),
            cluster_id: cluster.cluster_id.to_string(),
            connection: connect(&address)?,
            reader: connect(&address)?,
            log: LogReader::new(leader_epoch),
            state: Replayer::new(Image::empty()),
            cluster,
        };
        // A new leader registers itself. After that it writes nothing more by itself.
        let what = format!("{name} has registered itself");
        wait_for(&what, Duration::from_secs(60), || {
            side.read_log(100)?;
            let registered = side.image().cluster.controllers().next();
            registered.map(drop).ok_or_else(|| Failure::new("no registration in the log"))
        })?;
        Ok(side)
    }

    /// The committed metadata.
    pub fn image(&self) -> &Image {
        self.state.latest()
    }

    /// The offset after the last record read.
    pub fn end_offset(&self) -> i64 {
        self.log.end
    }

    /// The API versions that both this controller and this program support.
    pub fn versions(&self) -> Versions {
        let apis = self.connection.api_versions().api_keys.iter();
        apis.filter_map(|it| {
            let api = quorate_protocol::ApiKey::from_i16(it.api_key)?;
            let ours = api.versions();
            let (oldest, newest) =
                (it.min_version.max(*ours.start()), it.max_version.min(*ours.end()));
            (oldest <= newest).then_some((api, (oldest, newest)))
        })
        .collect()
    }

    /// A request generator for this side's metadata.
    pub fn gen_with<'a>(&'a self, prng: Prng, versions: &'a Versions, scope: Scope) -> Gen<'a> {
        Gen {
            prng,
            scope,
            image: self.image(),
            cluster_id: &self.cluster_id,
            end_offset: self.end_offset(),
            leader_epoch: self.log.leader_epoch,
            tokens: &self.tokens,
            versions,
        }
    }

    /// Sends a request and returns its outcome.
    pub fn ask(&mut self, step: &mut Step, versions: &Versions) -> TestResult<Answer> {
        let frame = step.frame(versions).map_err(|e| Failure(format!("{step:?}: {e}")))?;
        let (api, _) = step.outer_api();
        let answer = match self.connection.exchange(api, &frame) {
            Ok(bytes) => Answer::decode(step, bytes),
            Err(ClientError::Closed { .. } | ClientError::Io { .. }) => Answer::Closed,
            Err(ClientError::Timeout { .. }) => Answer::Nothing,
            Err(other) => return Err(other.into()),
        };
        if matches!(answer, Answer::Closed | Answer::Nothing) {
            self.connection = connect(&self.cluster.controller.address())?;
        }
        if let Some(AnyResponse::CreateDelegationToken(made)) = answer.response()
            && made.error_code == 0
        {
            self.tokens.push(made.hmac.clone());
            self.hmacs.insert(made.token_id.to_string(), made.hmac.clone());
        }
        Ok(answer)
    }

    /// Sends a request for cleanup or setup, which must succeed.
    pub fn send(&mut self, request: &AnyRequest) -> TestResult<AnyResponse> {
        Ok(self.connection.send(request)?)
    }

    /// Reads and applies the new committed records. Leaves out the records that Kafka writes for a broker without
    /// changes (docs/differences.md).
    pub fn read_log(&mut self, wait_ms: i32) -> TestResult<Vec<Located>> {
        let mut read = Vec::new();
        for located in self.log.read(&mut self.reader, wait_ms)? {
            let (offset, record, _) = &located;
            let fault = |e| Failure(format!("{}: record at {offset}: {e}", self.name));
            self.names.learn(record);
            let before = self.state.latest().clone();
            self.state.apply(record).map_err(fault)?;
            if !is_idle(record, &before, self.state.latest()) {
                read.push(located);
            }
        }
        Ok(read)
    }

    /// The output of the controller process.
    pub fn said(&self) -> String {
        let log = std::fs::read(self.cluster.controller.log()).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Forgets all ids, and counts broker epochs from here.
    pub fn begin(&mut self) {
        self.names.begin(self.log.end);
        self.tokens.clear();
        self.hmacs.clear();
    }

    /// Stops the controller and removes its files.
    pub fn stop(self) {
        self.cluster.discard();
    }

    /// Stops the controller and keeps its files. Returns their path.
    pub fn keep(self) -> String {
        self.cluster.path().display().to_string()
    }
}

/// Whether the record changes nothing, and only one of the controllers may write it.
fn is_idle(record: &MetadataRecord, before: &Image, after: &Image) -> bool {
    match record {
        MetadataRecord::NoOp(_) => true,
        MetadataRecord::BrokerRegistrationChange(it) => {
            before.cluster.broker(NodeId(it.broker_id))
                == after.cluster.broker(NodeId(it.broker_id))
        }
        _ => false,
    }
}

fn connect(address: &str) -> TestResult<Connection> {
    let options = Options {
        client_id: "differential".to_owned(),
        connect_timeout: Duration::from_secs(5),
        // Longer than a busy machine needs, because a missing response counts as a difference.
        request_timeout: Duration::from_secs(20),
        ..Options::default()
    };
    Ok(Connection::connect(address, options)?)
}
