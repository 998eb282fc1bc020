use quorate_base::Uuid;
use quorate_client::{ClientError, Connection, Options};
use quorate_protocol::KStr;
use quorate_protocol::features::Feature as KnownFeature;
use quorate_protocol::messages::broker_registration_request::{
    BrokerRegistrationRequest, Feature, Listener,
};
use quorate_protocol::messages::fetch_request::{
    FetchPartition, FetchRequest, FetchTopic, ReplicaState,
};
use quorate_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

/// A broker that registers with a controller, sends heartbeats and asks to be unfenced. It holds no data.
#[derive(Debug)]
pub struct SimulatedBroker {
    /// Its `node.id`.
    pub id: i32,
    /// Identifies this start of the broker.
    pub incarnation_id: Uuid,
    /// Given by the controller at registration.
    pub epoch: i64,
    /// The metadata offset in its heartbeats. A broker's epoch is the offset of its registration, so it has read at
    /// least that.
    pub metadata_offset: i64,
    connection: Connection,
}

impl SimulatedBroker {
    /// Registers at the controller `host:port`; the broker is fenced at first.
    pub fn register(
        controller: &str,
        cluster_id: &str,
        id: i32,
        incarnation_id: Uuid,
        directory_id: Uuid,
    ) -> Result<SimulatedBroker, ClientError> {
        // No client connects to it, but a port of zero would be rejected.
        let port = 9092;
        Self::register_listening(controller, cluster_id, id, incarnation_id, directory_id, port)
    }

    /// Like [`SimulatedBroker::register`], with a listener on that port of 127.0.0.1.
    pub fn register_listening(
        controller: &str,
        cluster_id: &str,
        id: i32,
        incarnation_id: Uuid,
        directory_id: Uuid,
        port: u16,
    ) -> Result<SimulatedBroker, ClientError> {
        Self::register_in_rack(controller, cluster_id, id, incarnation_id, directory_id, port, None)
    }

    /// Like [`SimulatedBroker::register_listening`], with a rack.
    pub fn register_in_rack(
        controller: &str,
        cluster_id: &str,
        id: i32,
        incarnation_id: Uuid,
        directory_id: Uuid,
        port: u16,
        rack: Option<&str>,
    ) -> Result<SimulatedBroker, ClientError> {
        let options = Options { client_id: id.to_string(), ..Options::default() };
        let mut connection = Connection::connect(controller, options)?;
        // A broker must support the level of every finalized feature.
        let mut features: Vec<Feature> = connection
            .api_versions()
            .finalized_features
            .iter()
            .map(|feature| Feature {
                name: feature.name.clone(),
                min_supported_version: 1,
                max_supported_version: feature.max_version_level.max(1),
                ..Default::default()
            })
            .collect();
        // A new leader may not have published the bootstrap records yet, but every broker has to report its
        // metadata.version.
        let version = KnownFeature::MetadataVersion;
        if features.iter().all(|it| it.name.as_str() != version.name()) {
            features.push(Feature {
                name: KStr::from(version.name()),
                min_supported_version: *version.supported_levels().start(),
                max_supported_version: *version.supported_levels().end(),
                ..Default::default()
            });
        }
        let request = BrokerRegistrationRequest {
            broker_id: id,
            cluster_id: KStr::from(cluster_id),
            incarnation_id,
            listeners: vec![Listener {
                name: KStr::from("PLAINTEXT"),
                host: KStr::from("127.0.0.1"),
                port,
                security_protocol: 0,
                ..Default::default()
            }],
            features,
            rack: rack.map(KStr::from),
            log_dirs: vec![directory_id],
            ..Default::default()
        };
        let response = connection.call(request)?;
        ClientError::check(|| format!("register broker {id}"), response.error_code, None)?;
        let epoch = response.broker_epoch;
        Ok(SimulatedBroker { id, incarnation_id, epoch, metadata_offset: epoch, connection })
    }

    /// Sends a heartbeat of a broker that is ready to serve and has all metadata.
    pub fn heartbeat(&mut self) -> Result<BrokerHeartbeatResponse, ClientError> {
        self.send_heartbeat(false, false)
    }

    /// Sends a heartbeat that asks to be fenced.
    pub fn want_fence(&mut self) -> Result<BrokerHeartbeatResponse, ClientError> {
        self.send_heartbeat(true, false)
    }

    /// Sends a heartbeat that asks for a controlled shutdown.
    pub fn want_shutdown(&mut self) -> Result<BrokerHeartbeatResponse, ClientError> {
        self.send_heartbeat(false, true)
    }

    /// Continues with the same registration at another controller `host:port`, as a broker does when the leader
    /// changes.
    pub fn reconnect(&mut self, controller: &str, options: Options) -> Result<(), ClientError> {
        self.connection = Connection::connect(controller, options)?;
        Ok(())
    }

    /// Fetches the start of the log in this epoch, now and then on a thread, until the controller ends. Tools doubt a broker
    /// that does not fetch.
    pub fn keep_fetching(&self, current_leader_epoch: i32) -> Result<(), ClientError> {
        let partitions = vec![FetchPartition {
            current_leader_epoch,
            last_fetched_epoch: 0,
            ..Default::default()
        }];
        let request = FetchRequest {
            replica_state: ReplicaState { replica_id: self.id, ..Default::default() },
            topics: vec![FetchTopic {
                topic_id: Uuid::METADATA_TOPIC,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut connection = Connection::connect(self.connection.address(), Options::default())?;
        connection.call(request.clone())?;
        std::thread::spawn(move || {
            while connection.call(request.clone()).is_ok() {
                std::thread::sleep(std::time::Duration::from_millis(100));
            }
        });
        Ok(())
    }

    /// The connection, for other requests of this broker (AlterPartition, ...).
    pub fn connection(&mut self) -> &mut Connection {
        &mut self.connection
    }

    fn send_heartbeat(
        &mut self,
        want_fence: bool,
        want_shut_down: bool,
    ) -> Result<BrokerHeartbeatResponse, ClientError> {
        let request = BrokerHeartbeatRequest {
            broker_id: self.id,
            broker_epoch: self.epoch,
            current_metadata_offset: self.metadata_offset,
            want_fence,
            want_shut_down,
            ..Default::default()
        };
        let response = self.connection.call(request)?;
        let what = || format!("heartbeat of broker {}", self.id);
        ClientError::check(what, response.error_code, None)?;
        Ok(response)
    }
}
