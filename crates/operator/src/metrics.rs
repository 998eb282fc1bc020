//! The operator's own metrics, in Prometheus' text format.

use bytes::Bytes;
use http_body_util::Full;
use hyper::Response;
use hyper::header::CONTENT_TYPE;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// One more connection ends the oldest one.
const CONNECTIONS_MAX: usize = 64;
const REQUEST_BYTES_MAX: usize = 16 * 1024;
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
            Metric::Passes => [
                "quorate_operator_passes_total",
                "counter",
                "task",
                "How often a task has looked at the cluster.",
            ],
            Metric::FailedPasses => [
                "quorate_operator_failed_passes_total",
                "counter",
                "task",
                "How often that has ended with an error.",
            ],
            Metric::NotReady => [
                "quorate_operator_resources_not_ready",
                "gauge",
                "kind",
                "Resources that are neither ready, paused nor unmanaged.",
            ],
            Metric::AuthorityEnd => [
                "quorate_operator_authority_end_timestamp_seconds",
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

    /// Removes all values of a cluster.
    pub fn forget(&self, cluster: &str) {
        self.values().retain(|(_, name, _), _| name != cluster);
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
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
        };
        let mut parts = vec![
            head("quorate_operator_leader", "gauge", "1 if this process holds the lease."),
            format!("quorate_operator_leader {}\n", u8::from(is_leader)),
        ];
        let mut last = None;
        for ((metric, cluster, second), value) in self.values().iter().filter(|_| is_leader) {
            let [name, kind, label, help] = metric.description();
            if last.replace(*metric) != Some(*metric) {
                parts.push(head(name, kind, help));
            }
            parts.push(format!("{name}{{cluster=\"{cluster}\",{label}=\"{second}\"}} {value}\n"));
        }
        parts.concat()
    }

    /// Responds to every HTTP request with the metrics. Clients that send or read nothing delay no other.
    pub async fn serve(
        self,
        listener: TcpListener,
        is_leader: impl Fn() -> bool + Clone + Send + 'static,
    ) {
        let mut connections: VecDeque<JoinHandle<()>> = VecDeque::new();
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                // The process may have no file descriptors left.
                sleep(Duration::from_secs(1)).await;
                continue;
            };
            connections.retain(|it| !it.is_finished());
            if connections.len() >= CONNECTIONS_MAX
                && let Some(oldest) = connections.pop_front()
            {
                oldest.abort();
            }
            let (metrics, is_leader) = (self.clone(), is_leader.clone());
            let respond = service_fn(move |_| {
                let response =
                    Response::builder().header(CONTENT_TYPE, "text/plain; version=0.0.4");
                std::future::ready(response.body(Full::<Bytes>::from(metrics.text(is_leader()))))
            });
            let mut builder = http1::Builder::new();
            builder.keep_alive(false).max_buf_size(REQUEST_BYTES_MAX);
            let connection = builder.serve_connection(TokioIo::new(stream), respond);
            // A client that fails or is slow only loses its response.
            connections.push_back(tokio::spawn(async { drop(timeout(TIMEOUT, connection).await) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    #[tokio::test]
    async fn silent_clients_delay_no_scrape() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(Metrics::default().serve(listener, || true));
        let mut silent = Vec::new();
        for _ in 0..CONNECTIONS_MAX + 8 {
            silent.push(TcpStream::connect(address).await.unwrap());
        }
        let (mut stream, mut text) = (TcpStream::connect(address).await.unwrap(), String::new());
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: operator\r\n\r\n").await.unwrap();
        timeout(TIMEOUT / 2, stream.read_to_string(&mut text)).await.unwrap().unwrap();
        assert!(text.starts_with("HTTP/1.1 200 ") && text.ends_with("_leader 1\n"), "{text}");
    }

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
