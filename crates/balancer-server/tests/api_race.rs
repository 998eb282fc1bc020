//! Cruise Control has a race that can report a successful rebalance as failed. This test repeats that situation with
//! the real operations behind the REST API: brokers are emptied and deleted, the balancer restarts, and Strimzi's
//! operator polls its old task.

use crate::common::client::Client;
use crate::common::simulated::{Kafka, Simulated};
use crate::common::{observation, settings};
use crate::operator::{Resource, State};
use quorate_balancer_server::Controls;
use quorate_balancer_server::api::{ApiServer, ApiSettings};
use quorate_base::NodeId;
use serde_json::json;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// A balancer and Strimzi's operator.
struct Pod {
    settings: ApiSettings,
    kafka: Arc<Mutex<Kafka>>,
    running: Option<(Simulated, ApiServer)>,
    client: Client,
}

impl Pod {
    async fn start() -> Pod {
        let kafka = Kafka::new(&[0, 1, 2, 14].map(NodeId));
        let mut pod = Pod { settings: settings(), kafka, running: None, client: Client::default() };
        pod.open().await;
        pod
    }

    async fn open(&mut self) {
        let process = Simulated::start(self.kafka.clone());
        let observations = watch::channel(Some(Arc::new(observation()))).1;
        let controls = Arc::new(watch::channel(Controls::default()).0);
        let requests = process.requests.clone();
        let detections = watch::channel(Vec::new()).1;
        let settings = self.settings.clone();
        let server = ApiServer::start(settings, requests, observations, detections, controls);
        let server = server.await.expect("the API starts");
        self.client.address = Some(server.address());
        self.running = Some((process, server));
    }

    /// The process is killed, and a new one starts.
    async fn restart(&mut self) {
        if let Some((process, server)) = self.running.take() {
            drop(process);
            server.stop().await;
        }
        self.open().await;
    }

    /// The operator checks the resource until it reaches this state.
    async fn look_until(&self, resource: &mut Resource, state: &State) {
        let looking = timeout(Duration::from_secs(60), async {
            while resource.state != *state {
                resource.look(&self.client).await;
                sleep(Duration::from_millis(10)).await;
            }
        });
        assert!(looking.await.is_ok(), "expected {state:?}: {resource:?}");
    }

    async fn wait_for(&self, condition: impl Fn(&Kafka) -> bool) {
        let waiting = timeout(Duration::from_secs(60), async {
            while !condition(&self.kafka.lock().expect("no panic")) {
                sleep(Duration::from_millis(5)).await;
            }
        });
        waiting.await.expect("the condition never holds");
    }
}

fn removal() -> Resource {
    Resource::new("race", &json!({ "mode": "remove-brokers", "brokers": [14] }), true)
}

#[tokio::test]
async fn removal_is_ready_after_brokers_and_balancer_are_gone() {
    let mut pod = Pod::start().await;
    let mut resource = removal();
    pod.look_until(&mut resource, &State::Rebalancing).await;
    pod.restart().await;
    pod.kafka.lock().expect("no panic").moves_end = true;
    pod.wait_for(|kafka| kafka.replicas_on(NodeId(14)) == 0).await;
    pod.kafka.lock().expect("no panic").cluster.brokers.remove(&NodeId(14));
    pod.restart().await;
    pod.look_until(&mut resource, &State::Ready).await;
    let runs = resource.sent.iter().filter(|it| it.contains("dryrun=false")).count();
    assert_eq!(runs, 1, "{resource:?}");

    // After a refused connection, the operator requests a new proposal and executes it.
    let moves = pod.kafka.lock().expect("no panic").requested_moves;
    let mut again = removal();
    pod.look_until(&mut again, &State::Ready).await;
    assert_eq!(pod.kafka.lock().expect("no panic").requested_moves, moves);
}

#[tokio::test]
async fn rebalance_survives_restarts_at_any_moment() {
    for restarts in 1..=6 {
        let mut pod = Pod::start().await;
        let mut resource = removal();
        pod.look_until(&mut resource, &State::Rebalancing).await;
        pod.kafka.lock().expect("no panic").moves_end = true;
        for moment in 0..restarts {
            sleep(Duration::from_millis(3 * moment)).await;
            pod.restart().await;
        }
        pod.look_until(&mut resource, &State::Ready).await;
        let kafka = pod.kafka.lock().expect("no panic");
        assert_eq!(kafka.replicas_on(NodeId(14)), 0);
        assert!(kafka.cluster.configs.is_empty(), "throttles remain: {:?}", kafka.cluster.configs);
    }
}

#[tokio::test]
async fn stop_ends_the_moves() {
    let pod = Pod::start().await;
    let mut resource = removal();
    pod.look_until(&mut resource, &State::Rebalancing).await;
    pod.wait_for(|kafka| kafka.requested_moves > 0).await;
    resource.annotation = Some("stop".into());
    pod.look_until(&mut resource, &State::Stopped).await;
    pod.wait_for(|kafka| kafka.cluster.partitions.values().all(|it| it.target.is_none())).await;
}
