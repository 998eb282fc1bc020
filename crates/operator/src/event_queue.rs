//! Sends events to Kubernetes in the background. They often have a store of their own, and no plan may wait for it.

use crate::apply::text;
use k8s_openapi::api::core::v1::Event;
use kube::Client;
use kube::api::{Api, PostParams};
use serde_json::Value;
use tokio::sync::mpsc;
use tracing::warn;

/// More events than this are dropped. The status has the same text.
const WAITING_MAX: usize = 1000;

/// The events of all clusters that wait for Kubernetes, in their order. Cheap to clone.
#[derive(Clone)]
pub struct EventQueue(mpsc::Sender<Event>);

impl EventQueue {
    /// Starts the task that sends them. It ends with the last clone.
    pub fn start(client: Client, namespace: &str) -> EventQueue {
        let api = Api::<Event>::namespaced(client, namespace);
        let (sender, mut waiting) = mpsc::channel::<Event>(WAITING_MAX);
        tokio::spawn(async move {
            while let Some(event) = waiting.recv().await {
                if let Err(error) = api.create(&PostParams::default(), &event).await {
                    let subject = event.involved_object.name.unwrap_or_default();
                    let reason = event.reason.unwrap_or_default();
                    warn!("cannot publish the event {reason} of {subject}: {}", text(error));
                }
            }
        });
        EventQueue(sender)
    }

    /// Adds an event, and never waits. Fails if too many wait already.
    pub fn push(&self, event: Value) -> Result<(), String> {
        let event = serde_json::from_value(event).map_err(|error| error.to_string())?;
        let waits = self.0.try_send(event);
        waits.map_err(|_| format!("Kubernetes has not taken the last {WAITING_MAX} events yet"))
    }
}

#[cfg(test)]
#[tokio::test]
async fn events_wait_in_a_bounded_queue_while_kubernetes_hangs() {
    type Outcome = Result<hyper::Response<kube::client::Body>, std::io::Error>;
    let hanging = tower::service_fn(|_| std::future::pending::<Outcome>());
    let queue = EventQueue::start(Client::new(hanging, "kafka"), "kafka");
    let event = serde_json::json!({ "metadata": {}, "involvedObject": {} });
    let taken = (0..2 * WAITING_MAX).filter(|_| queue.push(event.clone()).is_ok());
    assert_eq!(taken.count(), WAITING_MAX);
}
