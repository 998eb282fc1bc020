//! The REST API with operations that the test controls, and a client.

pub mod client;
pub mod operations;
pub mod simulated;

use client::Client;
use operations::Operations;
use quorate_balancer::{Broker, BrokerState, Cluster, ClusterBuilder, Load, NewPartition};
use quorate_balancer_server::api::{ApiServer, ApiSettings};
use quorate_balancer_server::{Controls, Detected, Observation};
use quorate_base::NodeId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The API, its client and its operations.
pub struct Fixture {
    pub operations: Operations,
    pub observations: watch::Sender<Option<Arc<Observation>>>,
    pub detections: watch::Sender<Vec<Detected>>,
    pub controls: Arc<watch::Sender<Controls>>,
    pub settings: ApiSettings,
    pub server: Option<ApiServer>,
    pub client: Client,
}

/// Settings that use any free port.
pub fn settings() -> ApiSettings {
    ApiSettings { port: 0, wait_max: Duration::from_secs(20), ..ApiSettings::default() }
}

impl Fixture {
    /// Starts the API for a cluster with the brokers 0 to 3 and 14.
    pub async fn start(settings: ApiSettings) -> Fixture {
        let (observations, _) = watch::channel(Some(Arc::new(observation())));
        let mut fixture = Fixture {
            operations: Operations::start(&[
                NodeId(0),
                NodeId(1),
                NodeId(2),
                NodeId(3),
                NodeId(14),
            ]),
            observations,
            detections: watch::channel(Vec::new()).0,
            controls: Arc::new(watch::channel(Controls::default()).0),
            settings,
            server: None,
            client: Client::default(),
        };
        fixture.open().await;
        fixture
    }

    /// Opens a port again. Another test may have got the old one meanwhile.
    pub async fn open(&mut self) {
        let server = ApiServer::start(
            self.settings.clone(),
            self.operations.requests(),
            self.observations.subscribe(),
            self.detections.subscribe(),
            self.controls.clone(),
        );
        let server = server.await.expect("the API starts");
        self.client.address = Some(server.address());
        self.server = Some(server);
    }

    /// After a request that had to run out of time, the others get all the time that a slow machine needs.
    pub async fn be_patient(&mut self) {
        self.close().await;
        self.settings.wait_max = settings().wait_max;
        self.open().await;
    }

    /// Closes the port.
    pub async fn close(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().await;
        }
    }
}

/// Two topics on brokers 0 to 2. Broker 2 has a failed disk.
pub fn observation() -> Observation {
    Observation {
        sizing: Default::default(),
        forecast_errors: None,
        compared: None,
        cluster: cluster(&[]),
        during_moves: None,
        without_leader: Vec::new(),
        observed_ms: 1_795_387_105_123,
        measured: 1.0,
        controller: Some(NodeId(1)),
        out_of_sync: vec![(1, NodeId(2))],
        moving: Vec::new(),
        below_min_isr: vec![1],
    }
}

/// The cluster of [`observation`], with one partition of each further topic.
pub fn cluster(more_topics: &[String]) -> Cluster {
    let mut builder = ClusterBuilder::default();
    for id in 0..3 {
        let (rack, host) = (format!("rack{id}"), format!("host{id}"));
        let state = BrokerState::Alive;
        let (cpu, network_in_kb, network_out_kb) = (400.0, 10_000.0, 10_000.0);
        let broker =
            Broker { id: NodeId(id), rack, host, state, cpu, network_in_kb, network_out_kb };
        builder.add_broker(broker).expect("the broker is new");
        builder.add_disk(NodeId(id), "/data1", 1000.0, true).expect("the broker is there");
        builder.add_disk(NodeId(id), "/data2", 1000.0, id != 2).expect("the broker is there");
    }
    let load =
        |size_mb| Load { size_mb, in_kb: 10.0, out_kb: 20.0, leader_cpu: 8.0, follower_cpu: 4.0 };
    let partitions = [
        ("orders", 0, 100.0, [0, 1], [0, 0]),
        ("orders", 1, 50.0, [1, 2], [0, 1]),
        ("users", 0, 10.0, [2, 0], [0, 1]),
    ];
    let more = more_topics.iter().map(|it| (it.as_str(), 0, 0.0, [0, 1], [0, 0]));
    for (topic, number, size_mb, replicas, disks) in partitions.into_iter().chain(more) {
        let load = load(size_mb);
        let new = NewPartition {
            topic,
            number,
            load,
            replicas: &replicas.map(NodeId),
            leader: None,
            disks: &disks,
        };
        builder.add_partition(&new).expect("the partition fits");
    }
    builder.build().expect("the cluster is complete")
}
