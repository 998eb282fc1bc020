//! The operator's own metrics, in Prometheus' text format.

use crate::lease::Tenure;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const CONNECTIONS_MAX: usize = 16;
const REQUEST_BYTES_MAX: u64 = 16 * 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A metric with the labels `cluster` and one more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    Passes,
    FailedPasses,
    NotReady,
    AuthorityEnd,
}

impl Metric {
    /// Its name, type, second label and meaning.
    fn description(self) -> [&'static str; 4] {
        match self {
            Metric::Passes => {
                ["passes_total", "counter", "task", "How often a task has looked at the cluster."]
            }
            Metric::FailedPasses => [
                "failed_passes_total",
                "counter",
                "task",
                "How often that has ended with an error.",
            ],
            Metric::NotReady => [
                "resources_not_ready",
                "gauge",
                "kind",
                "Resources that are neither ready, paused nor unmanaged.",
            ],
            Metric::AuthorityEnd => [
                "authority_end_timestamp_seconds",
                "gauge",
                "authority",
                "When the certificate of an authority ends.",
            ],
        }
    }
}

type Values = BTreeMap<(Metric, String, &'static str), u64>;

/// The values of all clusters.
#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<Values>>);

impl Metrics {
    fn values(&self) -> MutexGuard<'_, Values> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a gauge, or removes it.
    pub fn set(&self, metric: Metric, cluster: &str, label: &'static str, value: Option<u64>) {
        let key = (metric, cluster.to_owned(), label);
        match value {
            Some(value) => self.values().insert(key, value),
            None => self.values().remove(&key),
        };
    }

    /// Counts a pass of a task.
    pub fn count_pass(&self, cluster: &str, task: &'static str, has_failed: bool) {
        for (metric, step) in [(Metric::Passes, 1), (Metric::FailedPasses, u64::from(has_failed))] {
            *self.values().entry((metric, cluster.to_owned(), task)).or_default() += step;
        }
    }

    /// A process without the lease has only old values, so it shows none. The name of a cluster needs no escaping.
    fn text(&self, is_leader: bool) -> String {
        let head = |name: &str, kind: &str, help: &str| {
            format!(
                "# HELP quorate_operator_{name} {help}\n# TYPE quorate_operator_{name} {kind}\n"
            )
        };
        let mut parts = vec![
            head("leader", "gauge", "1 if this process holds the lease."),
            format!("quorate_operator_leader {}\n", u8::from(is_leader)),
        ];
        let mut last = None;
        for ((metric, cluster, second), value) in self.values().iter().filter(|_| is_leader) {
            let [name, kind, label, help] = metric.description();
            if last.replace(*metric) != Some(*metric) {
                parts.push(head(name, kind, help));
            }
            parts.push(format!(
                "quorate_operator_{name}{{cluster=\"{cluster}\",{label}=\"{second}\"}} {value}\n"
            ));
        }
        parts.concat()
    }

    /// Responds to every HTTP request with the metrics.
    pub async fn serve(self, listener: TcpListener, tenure: Tenure) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = places.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                // The process may have no file descriptors left.
                sleep(Duration::from_secs(1)).await;
                continue;
            };
            let text = self.text(tenure.epoch().is_some());
            tokio::spawn(async move {
                // A client that fails or is slow only loses its response.
                let _ = timeout(TIMEOUT, respond(stream, text)).await;
                drop(place);
            });
        }
    }
}

async fn respond(mut stream: TcpStream, text: String) -> std::io::Result<()> {
    let mut lines = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).lines();
    while lines.next_line().await?.is_some_and(|it| !it.is_empty()) {}
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nConnection: close";
    let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    stream.write_all(response.as_bytes()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_leader_shows_values() {
        let metrics = Metrics::default();
        for (cluster, has_failed) in [("a", true), ("a", false), ("b", false)] {
            metrics.count_pass(cluster, "nodes", has_failed);
        }
        metrics.set(Metric::NotReady, "a", "Kafka", Some(1));
        metrics.set(Metric::NotReady, "a", "Kafka", None);
        let text = metrics.text(true);
        assert!(text.contains("_passes_total{cluster=\"a\",task=\"nodes\"} 2\n"), "{text}");
        assert!(text.contains("failed_passes_total{cluster=\"a\",task=\"nodes\"} 1\n"), "{text}");
        assert_eq!(text.matches("# TYPE").count(), 3, "{text}");
        assert!(metrics.text(false).ends_with("\nquorate_operator_leader 0\n"));
    }
}
