//! Calculates the traffic of each partition from changes of its offsets.

use super::CpuUsage;
use quorate_base::{NodeId, Time};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Older measurements lose their weight over this time.
const MEMORY: Duration = Duration::from_secs(300);

/// The state of a partition at one moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PartitionSample {
    /// Offset of the first record.
    pub start: i64,
    /// Offset after the last record.
    pub end: i64,
    /// Size in bytes, if known.
    pub size: Option<u64>,
    /// Number of records that all consumer groups have read since the balancer started.
    pub consumed: i64,
}

/// The state of all partitions at one moment, by topic and partition index.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Sample {
    /// When the sample was taken.
    pub time: Time,
    /// The partitions whose leaders responded.
    pub partitions: BTreeMap<String, BTreeMap<i32, PartitionSample>>,
}

/// The traffic of a partition.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Rates {
    /// Bytes per second from producers.
    pub written: f64,
    /// Bytes per second to consumers.
    pub consumed: f64,
}

/// How reliable the measured load is.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Confidence {
    /// How long the load has been measured.
    pub measured: Duration,
    /// The share of partitions with a measured load, from 0 to 1.
    pub partitions: f64,
    /// Number of brokers with a measured CPU usage.
    pub cpu_of_brokers: usize,
}

impl fmt::Display for Confidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.measured.is_zero() {
            return f.write_str("The load is not measured yet: only sizes were considered.");
        }
        let (percent, seconds) = (self.partitions * 100.0, self.measured.as_secs());
        write!(f, "The load was measured for {seconds} s, for {percent:.0} % of the partitions.")?;
        match self.cpu_of_brokers {
            0 => Ok(()),
            brokers => write!(f, " {brokers} brokers report their CPU usage."),
        }
    }
}

/// Calculates rates from samples.
#[derive(Clone, Debug, Default)]
pub struct LoadMeter {
    first: Option<Time>,
    last: Sample,
    rates: BTreeMap<String, BTreeMap<i32, Rates>>,
    /// The measured CPU usage of brokers.
    cpu: BTreeMap<NodeId, CpuUsage>,
    /// The brokers that were not running at the last observation, each with the time of the first one that showed this.
    stopped: BTreeMap<NodeId, Time>,
    /// When `stopped` was set. That goes on while sampling is paused.
    observed: Time,
}

impl LoadMeter {
    /// Adds a sample. It must be newer than all previous ones.
    pub fn add(&mut self, sample: Sample) {
        let passed = sample.time.since(self.last.time).as_secs_f64();
        if let Some(first) = self.first.filter(|_| passed > 0.0) {
            // At first, all seconds count equally. Otherwise the first interval would dominate the average for minutes.
            let of_all = passed / sample.time.since(first).as_secs_f64();
            let weight = of_all.max(1.0 - (-passed / MEMORY.as_secs_f64()).exp());
            for (topic, partitions) in &sample.partitions {
                let Some(before) = self.last.partitions.get(topic) else { continue };
                let rates = self.rates.entry(topic.clone()).or_default();
                for (index, now) in partitions {
                    let Some(before) = before.get(index) else { continue };
                    let new = rates_between(before, now, passed);
                    let known = rates.entry(*index).or_insert(new);
                    known.written += weight * (new.written - known.written);
                    known.consumed += weight * (new.consumed - known.consumed);
                }
            }
            self.rates.retain(|topic, _| sample.partitions.contains_key(topic));
        }
        self.first.get_or_insert(sample.time);
        self.last = sample;
    }

    /// Call this after each observation, with the brokers that were not running.
    pub fn set_stopped(&mut self, now: Time, brokers: impl Iterator<Item = NodeId>) {
        self.observed = now;
        let since = |id| self.stopped.get(&id).copied().unwrap_or(now);
        self.stopped = brokers.map(|id| (id, since(id))).collect();
    }

    /// Call this when an observation fails. Until the next one, a stopped broker may start and stop again unnoticed.
    pub fn forget_stopped(&mut self) {
        self.stopped.clear();
    }

    /// For how long the observations have shown that a broker is not running.
    pub fn stopped_for(&self, broker: NodeId) -> Duration {
        self.stopped.get(&broker).map_or(Duration::ZERO, |since| self.observed.since(*since))
    }

    /// Replaces the measured CPU usage of brokers.
    pub fn set_cpu(&mut self, usage: BTreeMap<NodeId, CpuUsage>) {
        self.cpu = usage;
    }

    /// The measured CPU usage of brokers. For others, it is estimated from their traffic.
    pub fn cpu(&self) -> &BTreeMap<NodeId, CpuUsage> {
        &self.cpu
    }

    /// The rates of a partition; `None` until they are measured.
    pub fn rates(&self, topic: &str, partition: i32) -> Option<Rates> {
        self.rates.get(topic)?.get(&partition).copied()
    }

    /// The bytes per second that producers write to each topic.
    pub fn topics(&self) -> impl Iterator<Item = (&str, f64)> {
        let sum = |it: &BTreeMap<i32, Rates>| it.values().map(|it| it.written).sum();
        self.rates.iter().map(move |(topic, partitions)| (topic.as_str(), sum(partitions)))
    }

    /// The bytes per second that producers write to each partition.
    pub fn partitions(&self) -> impl Iterator<Item = (&str, i32, f64)> {
        self.rates.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|(index, it)| (topic.as_str(), *index, it.written))
        })
    }

    /// The same load, with each partition at its highest expected load. `peak` returns that in bytes per second from producers,
    /// for a partition or a whole topic. A partition without a forecast keeps its share of the topic's load.
    pub fn at_peak(&self, peak: impl Fn(&str, Option<i32>) -> Option<f64>) -> LoadMeter {
        let mut expected = self.clone();
        for (topic, partitions) in &mut expected.rates {
            let written: f64 = partitions.values().map(|it| it.written).sum();
            let consumed: f64 = partitions.values().map(|it| it.consumed).sum();
            let (of_topic, count) = (peak(topic, None), partitions.len() as f64);
            for (index, rates) in partitions {
                let share = if written > 0.0 { rates.written / written } else { 1.0 / count };
                let own = peak(topic, Some(*index)).or(of_topic.map(|it| it * share));
                let Some(own) = own.filter(|it| *it > rates.written) else { continue };
                // If a partition is quiet now, its present load is a poor estimate for its consumers.
                if written > 0.0 {
                    rates.consumed += (own - rates.written) * consumed / written;
                }
                rates.written = own;
            }
        }
        expected
    }

    /// How reliable the load of a cluster with this many partitions is.
    pub fn confidence(&self, partitions: usize) -> Confidence {
        let known: usize = self.rates.values().map(BTreeMap::len).sum();
        Confidence {
            measured: self.first.map_or(Duration::ZERO, |first| self.last.time.since(first)),
            partitions: (known as f64 / partitions.max(1) as f64).min(1.0),
            cpu_of_brokers: self.cpu.len(),
        }
    }
}

fn rates_between(before: &PartitionSample, now: &PartitionSample, seconds: f64) -> Rates {
    let records = (now.end - now.start).max(0) as f64;
    let bytes_per_record = now.size.map_or(0.0, |size| size as f64) / records.max(1.0);
    let written = (now.end - before.end).max(0) as f64;
    let consumed = (now.consumed - before.consumed).max(0) as f64;
    Rates {
        written: written * bytes_per_record / seconds,
        consumed: consumed * bytes_per_record / seconds,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(seconds: u64, end: i64, consumed: i64) -> Sample {
        // Each record has 10 bytes.
        let partition = PartitionSample { start: 0, end, size: Some(end as u64 * 10), consumed };
        let partitions = BTreeMap::from([("t".to_owned(), BTreeMap::from([(0, partition)]))]);
        Sample { time: Time::from_millis(seconds * 1000), partitions }
    }

    #[test]
    fn two_samples_give_the_rates() {
        let mut meter = LoadMeter::default();
        meter.add(sample(5, 1000, 0));
        assert_eq!(meter.rates("t", 0), None);
        assert!(meter.confidence(1).to_string().contains("not measured yet"));
        meter.add(sample(15, 2000, 500));
        assert_eq!(meter.rates("t", 0), Some(Rates { written: 1000.0, consumed: 500.0 }));
        assert_eq!(
            meter.confidence(2).to_string(),
            "The load was measured for 10 s, for 50 % of the partitions."
        );
    }

    #[test]
    fn plans_can_use_the_expected_peak() {
        let mut meter = LoadMeter::default();
        meter.add(sample(5, 1000, 0));
        meter.add(sample(15, 2000, 500));
        let at = |peak: f64| {
            meter.at_peak(|_, partition| partition.is_none().then_some(peak)).rates("t", 0).unwrap()
        };
        assert_eq!(at(3000.0), Rates { written: 3000.0, consumed: 1500.0 });
        assert_eq!(at(10.0), Rates { written: 1000.0, consumed: 500.0 }, "it is higher now");
        let own =
            meter.at_peak(|_, partition| Some(if partition == Some(0) { 2000.0 } else { 9000.0 }));
        assert_eq!(own.rates("t", 0), Some(Rates { written: 2000.0, consumed: 1000.0 }));
        assert_eq!(meter.topics().collect::<Vec<_>>(), [("t", 1000.0)]);
    }

    #[test]
    fn first_interval_counts_only_by_its_length() {
        let mut meter = LoadMeter::default();
        meter.add(sample(0, 0, 0));
        meter.add(sample(10, 0, 0));
        meter.add(sample(40, 4000, 0));
        assert!((meter.rates("t", 0).unwrap().written - 1000.0).abs() < 1.0);
    }

    #[test]
    fn stopped_broker_is_timed_without_samples() {
        let mut meter = LoadMeter::default();
        for seconds in [10, 40] {
            meter.set_stopped(Time::from_millis(seconds * 1000), [NodeId(1)].into_iter());
        }
        assert_eq!(meter.stopped_for(NodeId(1)), Duration::from_secs(30));
    }

    #[test]
    fn old_rates_fade() {
        let mut meter = LoadMeter::default();
        meter.add(sample(0, 0, 0));
        meter.add(sample(10, 1000, 0));
        meter.add(sample(1510, 1000, 0));
        let rates = meter.rates("t", 0).unwrap();
        assert!(rates.written > 0.0 && rates.written < 10.0, "{rates:?}");
    }
}
