//! Measures `quorate verify`: how fast it compares, with which memory, and what a producer notices. Three real brokers have all
//! replicas.

use crate::percentile;
use quorate_client::records::{Compression, Producer, TopicRecord};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::{
    Cluster, DEADLINE, KafkaVersion, Process, TestResult, ensure, quorate_binary, wait_for,
};
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const KAFKA: KafkaVersion = KafkaVersion::V4_4_0;
const PARTITIONS: i32 = 6;
const MEGABYTES: usize = 1000;
/// A batch of 100 records of 1 KB.
const BATCH_RECORDS: usize = 100;
const RECORD_BYTES: usize = 1000;
/// How long the producer is measured without a comparison.
const QUIET: Duration = Duration::from_secs(10);
/// The unit of CPU times in `/proc/PID/stat`, the same on every Linux.
const TICKS_PER_SECOND: f64 = 100.0;
const TOPIC: &str = "compared";
const LOAD: &str = "load";

/// The options of this benchmark.
pub struct Plan {
    megabytes: usize,
}

/// What a producer measured.
struct Load {
    p50: Duration,
    p99: Duration,
    megabytes_per_second: f64,
}

/// What a comparison used.
#[derive(Default)]
struct Used {
    cpu_seconds: f64,
    peak_mib: f64,
}

impl Plan {
    /// Parses `[--megabytes N]`, the size of each of the three copies. Returns `None` for anything else.
    pub fn parse(words: &[&str]) -> Option<Plan> {
        match words {
            [] => Some(Plan { megabytes: MEGABYTES }),
            ["--megabytes", number] => {
                let megabytes = number.parse().ok().filter(|it| (1..=100_000).contains(it))?;
                Some(Plan { megabytes })
            }
            _ => None,
        }
    }

    /// Measures the producer alone, next to a comparison at the usual rate, and next to one without a limit.
    pub fn run(&self) -> TestResult<()> {
        let cluster = Cluster::builder("bench-verify").brokers(3, KAFKA).start()?;
        let mut admin = Admin::connect(&cluster.brokers[&1].address())?;
        for (name, partitions) in [(TOPIC, PARTITIONS), (LOAD, 1)] {
            admin.create_topic(NewTopic::new(name, partitions, 3))?;
        }
        let mut producer = producer(&cluster)?;
        let batch = batch();
        let batches = self.megabytes * 1_000_000 / (BATCH_RECORDS * RECORD_BYTES);
        println!("writing {} MB to {PARTITIONS} partitions with three replicas", self.megabytes);
        for number in 0..batches {
            let partition = i32::try_from(number).unwrap_or_default() % PARTITIONS;
            send(&mut producer, TOPIC, partition, &batch)?;
        }
        let quiet = load(&mut producer, &batch, |since| Ok(since.elapsed() < QUIET))?;
        println!("\n{:26} {:>12} {:>12} {:>12}", "", "alone", "50 MB/s", "no limit");
        let (usual, usual_used, usual_seconds) = compare(&cluster, &mut producer, &batch, "50")?;
        let (fast, fast_used, fast_seconds) = compare(&cluster, &mut producer, &batch, "100000")?;
        let row = |what: &str, values: [f64; 3]| {
            let values = values.map(|it| match it.is_nan() {
                true => format!("{:>12}", "-"),
                false => format!("{it:12.1}"),
            });
            println!("{what:26} {}", values.join(" "));
        };
        let millis = |it: Duration| it.as_secs_f64() * 1000.0;
        let read = (self.megabytes * 3) as f64;
        let none = f64::NAN;
        row("produce 100 KB, p50, ms", [&quiet, &usual, &fast].map(|it| millis(it.p50)));
        row("produce 100 KB, p99, ms", [&quiet, &usual, &fast].map(|it| millis(it.p99)));
        row("produce, MB/s", [&quiet, &usual, &fast].map(|it| it.megabytes_per_second));
        row("compared, MB/s", [none, read / usual_seconds, read / fast_seconds]);
        let per_core = |used: &Used| read / used.cpu_seconds.max(0.01);
        row("per core, MB/s", [none, per_core(&usual_used), per_core(&fast_used)]);
        row("peak memory, MiB", [none, usual_used.peak_mib, fast_used.peak_mib]);
        cluster.discard();
        Ok(())
    }
}

/// Writes while `quorate verify` runs. Returns its duration in seconds, too.
fn compare(
    cluster: &Cluster,
    producer: &mut Producer,
    batch: &[TopicRecord],
    rate: &str,
) -> TestResult<(Load, Used, f64)> {
    let mut command = Command::new(quorate_binary()?);
    command.args(["verify", "--bootstrap-server", &cluster.bootstrap()]);
    command.args(["--topic", TOPIC, "--rate", rate]);
    let log = cluster.path().join(format!("verify-{rate}.log"));
    let mut process = Process::spawn("verify", &mut command, &log)?;
    let (mut used, start) = (Used::default(), Instant::now());
    let load = load(producer, batch, |_| {
        let is_running = process.is_running();
        if let Some(now) = is_running.then(|| usage(process.pid())).flatten() {
            used = now;
        }
        Ok(is_running)
    })?;
    let seconds = start.elapsed().as_secs_f64();
    let status = process.wait_exit(DEADLINE)?;
    ensure!(status.success(), "quorate verify ended with {status}: {}", process.log_tail());
    Ok((load, used, seconds))
}

/// Writes one batch after the other while `goes_on` returns true.
fn load(
    producer: &mut Producer,
    batch: &[TopicRecord],
    mut goes_on: impl FnMut(Instant) -> TestResult<bool>,
) -> TestResult<Load> {
    let (start, mut latencies) = (Instant::now(), Vec::new());
    while goes_on(start)? {
        let sent = Instant::now();
        send(producer, LOAD, 0, batch)?;
        latencies.push(sent.elapsed());
    }
    let bytes = latencies.len() * BATCH_RECORDS * RECORD_BYTES;
    let megabytes_per_second = bytes as f64 / 1e6 / start.elapsed().as_secs_f64();
    latencies.sort_unstable();
    ensure!(!latencies.is_empty(), "nothing was written");
    let (p50, p99) = (percentile(&latencies, 50), percentile(&latencies, 99));
    Ok(Load { p50, p99, megabytes_per_second })
}

fn producer(cluster: &Cluster) -> TestResult<Producer> {
    let addresses = cluster.bootstrap().split(',').map(str::to_owned).collect();
    Ok(Producer::new(Brokers::connect(addresses, Options::default())?, Compression::None))
}

fn send(
    producer: &mut Producer,
    topic: &str,
    partition: i32,
    batch: &[TopicRecord],
) -> TestResult<()> {
    // A new topic has no leader yet.
    wait_for("a batch is written", DEADLINE, || {
        Ok(producer.send(&(topic.to_owned(), partition), batch)?)
    })?;
    Ok(())
}

fn batch() -> Vec<TopicRecord> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
    let record = |number: usize| TopicRecord {
        value: Some(vec![number as u8; RECORD_BYTES].into()),
        timestamp_ms: now,
        ..Default::default()
    };
    (0..BATCH_RECORDS).map(record).collect()
}

/// The CPU time and the largest memory so far. `None` if the process has just ended.
fn usage(pid: u32) -> Option<Used> {
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
    let (stat, status) = (read("stat")?, read("status")?);
    // The process name may contain anything, so parse after it. User and system time are the 12th and 13th fields there.
    let (_, rest) = stat.rsplit_once(')')?;
    let ticks: f64 =
        rest.split_whitespace().skip(11).take(2).filter_map(|it| it.parse::<f64>().ok()).sum();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    let kib: f64 = peak.trim().trim_end_matches(" kB").parse().ok()?;
    Some(Used { cpu_seconds: ticks / TICKS_PER_SECOND, peak_mib: kib / 1024.0 })
}
