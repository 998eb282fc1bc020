//! The CPU usage of brokers. Kafka's protocol does not have it, so it comes from Cruise Control's metrics reporter, or from
//! the Prometheus exporter of each broker.

use super::ClusterState;
use crate::clock::wall_ms;
use quorate_base::{NodeId, Offset};
use quorate_client::records::{FetchOptions, Isolation, OffsetAt};
use quorate_client::{Brokers, ClientError, Options};
use quorate_security::names::{BlockingResolver, Fallback};
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

/// The reporter's topics: its default, and Strimzi's.
const TOPICS: [&str; 2] = ["__CruiseControlMetrics", "strimzi.cruisecontrol.metrics"];
/// The reporter writes every minute.
const REPORTED_SINCE_MS: i64 = 150_000;
/// After this time without a new value, the estimate replaces a broker's usage.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// The time limit for one reading. A large cluster reports many metrics that are not needed here.
const READING: Duration = Duration::from_secs(5);
/// The metric of the JVM's exporters: the total CPU time of the process.
const EXPORTED: &str = "process_cpu_seconds_total";
/// The limit for a response from the reporter's topic, and for each batch after decompression. Any user may have written it, and
/// tiny records take 30 times their size in memory.
const REPORTS_MAX_BYTES: usize = 8 << 20;
const PAGE_MAX_BYTES: u64 = 64 << 20;

/// How much CPU time a broker uses.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum CpuUsage {
    /// A share of all its cores, from 0 to 1.
    Share(f64),
    /// A number of cores.
    Cores(f64),
}

/// Reads the CPU usage of brokers, if something reports it.
#[derive(Debug)]
pub struct CpuReader {
    bootstrap: Vec<String>,
    client: Options,
    /// The port of the brokers' exporters, if there are any.
    exporter_port: Option<u16>,
    brokers: Option<Brokers>,
    /// The next offset of each partition of the reporter's topic.
    positions: BTreeMap<i32, Offset>,
    /// The total CPU time at the last reading, in seconds.
    exported: BTreeMap<NodeId, (Instant, f64)>,
    /// The newest usage, and when it was read.
    known: BTreeMap<NodeId, (Instant, CpuUsage)>,
}

impl CpuReader {
    /// Does not connect yet.
    pub fn new(bootstrap: &[String], client: Options, exporter_port: Option<u16>) -> CpuReader {
        CpuReader {
            bootstrap: bootstrap.to_vec(),
            client: Options { response_max_bytes: REPORTS_MAX_BYTES, ..client },
            exporter_port,
            brokers: None,
            positions: BTreeMap::new(),
            exported: BTreeMap::new(),
            known: BTreeMap::new(),
        }
    }

    /// The newest known usage of the running brokers.
    pub fn read(&mut self, state: &ClusterState) -> BTreeMap<NodeId, CpuUsage> {
        if let Some(port) = self.exporter_port {
            self.read_exporters(state, port);
        } else if let Some(topic) = TOPICS.into_iter().find(|it| state.topics.contains_key(*it)) {
            let partitions = state.topics.get(topic).map_or(0, |it| it.partitions.len());
            if let Err(error) = self.read_reports(topic, i32::try_from(partitions).unwrap_or(0)) {
                tracing::debug!(%error, "the CPU usage was not read from {topic}");
                self.brokers = None;
            }
        }
        self.known.retain(|id, _| state.brokers.get(id).is_some_and(|it| it.is_alive));
        self.recent(Instant::now())
    }

    fn recent(&self, now: Instant) -> BTreeMap<NodeId, CpuUsage> {
        let recent = self.known.iter().filter(|(_, (at, _))| now < *at + KEPT_FOR);
        recent.map(|(id, (_, usage))| (*id, *usage)).collect()
    }

    fn read_reports(&mut self, topic: &str, partitions: i32) -> Result<(), ClientError> {
        let deadline = Instant::now() + READING;
        let brokers = match &mut self.brokers {
            Some(brokers) => brokers,
            none => none.insert(crate::known_brokers::connect(&self.bootstrap, &self.client)?),
        };
        let options = FetchOptions { max_bytes: 4 << 20, ..FetchOptions::default() };
        for number in 0..partitions {
            let partition = (topic.to_owned(), number);
            let mut offset = |at| brokers.offset(&partition, at, Isolation::ReadUncommitted);
            let end = offset(OffsetAt::End)?.unwrap_or(0);
            let mut position = match saved_position(&self.positions, number, end) {
                Some(position) => position,
                None => offset(OffsetAt::Timestamp(wall_ms() - REPORTED_SINCE_MS))?.unwrap_or(end),
            };
            // A batch that cannot be read is not tried again.
            self.positions.insert(number, end);
            while position < end && Instant::now() < deadline {
                let fetched = brokers.fetch(&partition, position, &options)?;
                if fetched.next_offset <= position {
                    break;
                }
                position = fetched.next_offset;
                let values = fetched.records.iter().filter_map(|it| it.value.as_deref());
                let shares = values.filter_map(reported_cpu);
                let now = Instant::now();
                self.known.extend(shares.map(|(id, share)| (id, (now, CpuUsage::Share(share)))));
            }
            // Skips the records that were not read in time. They would be too old at the next reading.
            self.positions.insert(number, if position < end { end } else { position });
        }
        Ok(())
    }

    fn read_exporters(&mut self, state: &ClusterState, port: u16) {
        let (sender, pages) = channel();
        for (id, broker) in state.brokers.iter().filter(|(_, it)| it.is_alive) {
            let (id, host, sender) = (*id, broker.host.clone(), sender.clone());
            std::thread::spawn(move || {
                // A broker without an exporter keeps its estimated usage.
                if let Some(seconds) = exported_cpu(&host, port) {
                    // This fails if the reading has ended.
                    let _ = sender.send((id, Instant::now(), seconds));
                }
            });
        }
        drop(sender);
        let deadline = Instant::now() + READING;
        while let Ok((id, now, seconds)) =
            pages.recv_timeout(deadline.saturating_duration_since(Instant::now()))
        {
            let before = self.exported.insert(id, (now, seconds));
            // The total begins again after a restart.
            if let Some((at, earlier)) = before.filter(|(_, earlier)| *earlier <= seconds) {
                let passed = now.duration_since(at).as_secs_f64();
                if passed > 0.0 {
                    self.known.insert(id, (now, CpuUsage::Cores((seconds - earlier) / passed)));
                }
            }
        }
    }
}

/// Where the last reading of a partition has stopped. `None` if that is behind its `end`, as in a topic that was created again.
fn saved_position(positions: &BTreeMap<i32, Offset>, number: i32, end: Offset) -> Option<Offset> {
    positions.get(&number).copied().filter(|it| *it <= end)
}

/// The broker and its CPU usage, if this is such a record of the reporter. All numbers are big-endian: the class (0 for
/// metrics of a broker), a version, the metric (5 for CPU), a time, the broker, and the value.
fn reported_cpu(value: &[u8]) -> Option<(NodeId, f64)> {
    const CPU_OF_BROKER: [u8; 3] = [0, 0, 5];
    let value: &[u8; 23] = value.try_into().ok()?;
    let (kind, rest) = value.split_first_chunk::<3>()?;
    let (_, rest) = rest.split_first_chunk::<8>()?;
    let (broker, rest) = rest.split_first_chunk::<4>()?;
    let share = f64::from_be_bytes(rest.try_into().ok()?);
    let is_usable = *kind == CPU_OF_BROKER && (0.0..=1.0).contains(&share);
    is_usable.then_some((NodeId(i32::from_be_bytes(*broker)), share))
}

/// Reads the page of an exporter, without a proxy.
fn exported_cpu(host: &str, port: u16) -> Option<f64> {
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let config = ureq::Agent::config_builder();
    // One deadline for the whole page. Otherwise a slow exporter would keep a thread for each measurement.
    let config = config.timeout_global(Some(READING)).proxy(None).max_redirects(0).build();
    let agent = BlockingResolver::of_process().http_agent(config, Fallback::None, 0);
    let request = agent.get(format!("http://{host}:{port}/metrics"));
    let (body, mut page) = (request.call().ok()?.into_body(), Vec::new());
    body.into_reader().take(PAGE_MAX_BYTES).read_to_end(&mut page).ok()?;
    cpu_seconds(&String::from_utf8_lossy(&page))
}

fn cpu_seconds(page: &str) -> Option<f64> {
    let value = |line: &str| {
        let rest = line.strip_prefix(EXPORTED)?;
        // The name may be followed by labels.
        let value = rest.rsplit_once('}').map_or(rest, |(_, value)| value);
        value.split_whitespace().next()?.parse().ok()
    };
    page.lines().find_map(value).filter(|it: &f64| it.is_finite() && *it >= 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::BrokerInfo;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    fn report(kind: [u8; 3], broker: i32, value: f64) -> Vec<u8> {
        let time = 1_700_000_000_000i64.to_be_bytes();
        [&kind[..], &time, &broker.to_be_bytes(), &value.to_be_bytes()].concat()
    }

    #[test]
    fn cpu_is_found_among_other_reports() {
        assert_eq!(reported_cpu(&report([0, 0, 5], 7, 0.25)), Some((NodeId(7), 0.25)));
        assert_eq!(reported_cpu(&report([0, 0, 6], 7, 0.25)), None);
        assert_eq!(reported_cpu(&report([0, 0, 5], 7, f64::NAN)), None);
        assert_eq!(reported_cpu(&report([0, 0, 5], 7, 0.25)[1..]), None);
        assert_eq!(reported_cpu(&[]), None);
    }

    #[test]
    fn exporter_page_has_the_total_time() {
        let page = "HTTP/1.0 200 OK\r\n\r\n# TYPE process_cpu_seconds_total counter\nprocess_cpu_seconds_total 12.5\n";
        assert_eq!(cpu_seconds(page), Some(12.5));
        assert_eq!(cpu_seconds("process_cpu_seconds_total{pod=\"a b\"} 1.5 1700\n"), Some(1.5));
        assert_eq!(cpu_seconds("process_cpu_seconds 1\n"), None);
    }

    #[test]
    fn two_readings_of_an_exporter_give_the_usage() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let exporter = std::thread::spawn(move || {
            for total in [1000, 2000] {
                let (mut stream, _) = listener.accept().unwrap();
                // Closing with unread data would reset the connection.
                assert!(BufReader::new(&stream).lines().any(|it| it.unwrap().is_empty()));
                let page = format!("HTTP/1.0 200 OK\r\n\r\nprocess_cpu_seconds_total {total}\n");
                stream.write_all(page.as_bytes()).unwrap();
            }
        });
        let broker =
            BrokerInfo { host: "127.0.0.1".to_owned(), is_alive: true, ..BrokerInfo::default() };
        let state = ClusterState {
            brokers: BTreeMap::from([(NodeId(3), broker)]),
            ..ClusterState::default()
        };
        let mut reader = CpuReader::new(&[], Options::default(), Some(port));
        assert!(reader.read(&state).is_empty());
        let usage = reader.read(&state);
        assert!(matches!(usage[&NodeId(3)], CpuUsage::Cores(cores) if cores > 1.0), "{usage:?}");
        exporter.join().unwrap();
        assert_eq!(reader.recent(Instant::now() + KEPT_FOR), BTreeMap::new(), "it is too old");
    }

    #[test]
    fn position_in_a_former_topic_is_forgotten() {
        let positions = BTreeMap::from([(0, 500)]);
        let found = [900, 500, 3].map(|end| saved_position(&positions, 0, end));
        assert_eq!(found, [Some(500), Some(500), None]);
    }
}
