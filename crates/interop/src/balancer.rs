//! A running `quorate balancer` with its REST API, and clients that write records while it works.

use crate::{
    Cluster, DEADLINE, Failure, Process, Signal, TestResult, ensure, free_port, quorate_binary,
    wait_for,
};
use quorate_client::records::{Compression, FetchOptions, OffsetAt, Producer, TopicRecord};
use quorate_client::{Admin, Brokers, Options, TopicPartition};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::{DescribeConfigsRequest, ListPartitionReassignmentsRequest};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A response of the REST API.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// The `User-Task-ID` header.
    pub task: Option<String>,
    pub body: Value,
}

/// A balancer process.
#[derive(Debug)]
pub struct Balancer {
    process: Process,
    properties: PathBuf,
    port: u16,
    program: Program,
}

/// Makes the command that runs a balancer with this properties file.
pub type Program = fn(&Path) -> TestResult<Command>;

impl Balancer {
    /// Starts a balancer with additional settings. Its API may not be open yet.
    pub fn start(cluster: &Cluster, name: &str, more: &str) -> TestResult<Balancer> {
        Balancer::start_program(cluster, name, more, |properties| {
            let mut command = Command::new(quorate_binary()?);
            command.arg("balancer").arg(properties);
            Ok(command)
        })
    }

    /// The same with another program than `quorate`.
    pub fn start_program(
        cluster: &Cluster,
        name: &str,
        more: &str,
        program: Program,
    ) -> TestResult<Balancer> {
        let port = free_port();
        let text = format!(
            "bootstrap.servers={}\nwebserver.http.port={port}\nwebserver.http.address=127.0.0.1\n\
             quorate.balancer.send.limit.ms=8000\n{more}",
            cluster.bootstrap()
        );
        let properties = cluster.write_file(&format!("{name}.properties"), &text)?;
        let process = spawn(program, &properties, name)?;
        Ok(Balancer { process, properties, port, program })
    }

    /// Restarts it after [`Balancer::kill`].
    pub fn restart(&mut self) -> TestResult<()> {
        self.process = spawn(self.program, &self.properties, self.process.name())?;
        Ok(())
    }

    /// Its first process.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Sends SIGKILL to all processes of the balancer.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Sends a signal to the process that does the work.
    pub fn signal_worker(&self, signal: &str) -> TestResult<()> {
        let parent = self.process.pid();
        let children = format!("/proc/{parent}/task/{parent}/children");
        // If its timer has just killed the child, the parent starts the next one within a second.
        wait_for("the balancer has a child process", DEADLINE, || {
            let child = std::fs::read_to_string(&children);
            let child = child.map_err(|error| Failure(format!("{children}: {error}")))?;
            let child = child.split_whitespace().next().unwrap_or_default();
            ensure!(!child.is_empty(), "it has none");
            let status = Command::new("kill").args([signal, child]).status();
            ensure!(status.is_ok_and(|it| it.success()), "kill {signal} {child} failed");
            Ok(())
        })
    }

    /// Stops it like a service manager does.
    pub fn stop(mut self) -> TestResult<()> {
        self.process.signal(Signal::TERM)?;
        let status = self.process.wait_exit(DEADLINE)?;
        ensure!(status.success(), "the balancer ended with {status}:\n{}", self.process.log_tail());
        Ok(())
    }

    /// Sends one request, such as `POST rebalance?dryrun=true`.
    pub fn request(&self, request: &str) -> TestResult<Response> {
        let (method, path) = request.split_once(' ').unwrap_or(("GET", request));
        let address = format!("127.0.0.1:{}", self.port);
        let fault = |error: std::io::Error| Failure(format!("{request}: {error}"));
        let mut stream = TcpStream::connect(&address).map_err(fault)?;
        stream.set_read_timeout(Some(Duration::from_secs(90))).map_err(fault)?;
        let head = format!(
            "{method} /kafkacruisecontrol/{path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\n\
             Connection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).map_err(fault)?;
        let mut text = String::new();
        stream.read_to_string(&mut text).map_err(fault)?;
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or((&text, ""));
        let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).unwrap_or(0);
        let header = |line: &str| {
            let (name, value) = line.split_once(':')?;
            name.eq_ignore_ascii_case("user-task-id").then(|| value.trim().to_owned())
        };
        let task = head.lines().find_map(header);
        let body = serde_json::from_str(body).unwrap_or(Value::String(body.to_owned()));
        Ok(Response { status, task, body })
    }

    /// The address of its API and console.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Waits until the API responds.
    pub fn await_api(&self) -> TestResult<()> {
        wait_for("the balancer's API responds", DEADLINE, || {
            let response = self.request("GET state?json=true")?;
            ensure!(response.status == 200, "{response:?}");
            Ok(())
        })
    }

    /// Sends a request that starts an execution, and returns its task.
    pub fn run(&self, request: &str) -> TestResult<String> {
        let response = self.request(request)?;
        ensure!(matches!(response.status, 200 | 202), "{request}: {response:?}\n{}", self.log());
        response.task.ok_or_else(|| Failure(format!("{request}: no User-Task-ID")))
    }

    /// A task's status; `None` if it is unknown.
    pub fn status(&self, task: &str) -> TestResult<Option<String>> {
        let request =
            format!("GET user_tasks?json=true&fetch_completed_task=true&user_task_ids={task}");
        let response = self.request(&request)?;
        ensure!(response.status == 200, "{response:?}");
        let status = &response.body["userTasks"][0]["Status"];
        Ok(status.as_str().map(str::to_owned))
    }

    /// Waits until a task is completed. A failed or forgotten task is an error at once.
    pub fn await_completed(&self, task: &str, deadline: Duration) -> TestResult<()> {
        let wanted = format!("task {task} is completed");
        let status = wait_for(&wanted, deadline, || match self.status(task)?.as_deref() {
            Some("Active" | "InExecution") => Err(Failure("it still runs".to_owned())),
            status => Ok(status.map(str::to_owned)),
        });
        let status = status.map_err(|it| Failure(format!("{it}\n{}", self.log())))?;
        ensure!(status.as_deref() == Some("Completed"), "task {task}: {status:?}\n{}", self.log());
        Ok(())
    }

    /// Runs `quorate balance ARGS` through the API.
    pub fn balance(&self, args: &[&str]) -> TestResult<String> {
        quorate(&[&["balance"], args, &["--url", &self.address()]].concat())
    }

    /// The last lines of its log.
    pub fn log(&self) -> String {
        self.process.log_tail()
    }
}

fn spawn(program: Program, properties: &Path, name: &str) -> TestResult<Process> {
    Process::spawn(name, &mut program(properties)?, &properties.with_extension("log"))
}

/// Runs `quorate ARGS`.
pub fn quorate(args: &[&str]) -> TestResult<String> {
    let output = Command::new(quorate_binary()?).args(args).output();
    let output = output.map_err(|error| Failure(format!("quorate: {error}")))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    ensure!(output.status.success(), "quorate {args:?}: {text}");
    Ok(text)
}

/// Runs `quorate balance ARGS` for a cluster, through Kafka.
pub fn balance(cluster: &Cluster, args: &[&str]) -> TestResult<String> {
    let (word, rest) = args.split_first().unwrap_or((&"status", &[]));
    let brokers = cluster.bootstrap();
    quorate(&[&["balance", *word, "--bootstrap-server", &brokers], rest].concat())
}

/// Requests an execution and returns its task.
pub fn start_task(cluster: &Cluster, args: &[&str]) -> TestResult<String> {
    let text = balance(cluster, &[&["run", "--no-wait"][..], args].concat())?;
    let id = text.lines().find_map(|line| line.strip_prefix("task "));
    id.map(str::to_owned).ok_or_else(|| Failure(format!("no task: {text}")))
}

/// A task's status, such as `completed`; empty if it is unknown.
pub fn task_status(cluster: &Cluster, task: &str) -> TestResult<String> {
    let text = balance(cluster, &["status"])?;
    let line = text.lines().find(|line| line.starts_with(task)).unwrap_or_default();
    Ok(line.split_whitespace().nth(1).unwrap_or_default().to_owned())
}

/// Waits until a task is completed. A failed or forgotten task is an error at once.
pub fn await_completed(cluster: &Cluster, task: &str, deadline: Duration) -> TestResult<()> {
    let status = wait_for(&format!("task {task} ends"), deadline, || {
        let status = task_status(cluster, task)?;
        ensure!(!matches!(status.as_str(), "planning" | "executing"), "it is {status}");
        Ok(status)
    })?;
    let all = || balance(cluster, &["status"]).unwrap_or_default();
    ensure!(status == "completed", "task {task} is {status:?}:\n{}", all());
    Ok(())
}

/// The brokers of a cluster.
pub fn brokers(cluster: &Cluster) -> TestResult<Brokers> {
    let addresses = cluster.bootstrap().split(',').map(str::to_owned).collect();
    Ok(Brokers::connect(addresses, Options::default())?)
}

/// The partitions with a replica on a broker, according to another broker.
pub fn partitions_on(cluster: &Cluster, broker: i32, seen_by: i32) -> TestResult<Vec<String>> {
    let mut admin = Admin::connect(&cluster.brokers[&seen_by].address())?;
    let mut found = Vec::new();
    for topic in admin.metadata(None)?.topics {
        let name = topic.name.map(|it| it.to_string()).unwrap_or_default();
        let on_it = topic.partitions.iter().filter(|it| it.replica_nodes.contains(&broker));
        found.extend(on_it.map(|it| format!("{name}-{}", it.partition_index)));
    }
    Ok(found)
}

/// Waits until broker 1 shows no replica on a broker. It may learn that later than the balancer.
pub fn await_empty(cluster: &Cluster, broker: i32) -> TestResult<()> {
    wait_for(&format!("broker {broker} has no replicas"), DEADLINE, || {
        let left = partitions_on(cluster, broker, 1)?;
        ensure!(left.is_empty(), "it still has {left:?}");
        Ok(())
    })
}

/// Waits until these brokers show exactly these [`throttles`]. Each of them learns of a change at its own time.
pub fn await_throttles(cluster: &Cluster, brokers: &[i32], expected: &[String]) -> TestResult<()> {
    wait_for(&format!("the throttles are {expected:?}"), DEADLINE, || {
        let throttles = throttles(cluster, brokers)?;
        ensure!(throttles == expected, "they are {throttles:?}");
        Ok(())
    })
}

/// These [`throttles`], and the cordon of a removed broker.
pub fn with_cordon(throttles: &[String], broker: i32) -> Vec<String> {
    let mut all = [throttles, &[format!("{broker} cordoned.log.dirs=*")]].concat();
    all.sort_unstable();
    all
}

/// Dynamic replication throttles and cordons of the brokers and topics, as `RESOURCE NAME=VALUE`.
pub fn throttles(cluster: &Cluster, brokers: &[i32]) -> TestResult<Vec<String>> {
    throttles_at(brokers.iter().map(|id| (*id, cluster.brokers[id].address())))
}

/// The same for the brokers with these ids and addresses.
pub fn throttles_at(brokers: impl IntoIterator<Item = (i32, String)>) -> TestResult<Vec<String>> {
    let mut found = Vec::new();
    for (broker, address) in brokers {
        let mut admin = Admin::connect(&address)?;
        let topics = admin.metadata(None)?.topics;
        let names = topics.iter().filter_map(|it| it.name.as_ref()).map(|it| (2, it.to_string()));
        let resources = names.chain([(4, broker.to_string())]).map(|(resource_type, name)| {
            DescribeConfigsResource {
                resource_type,
                resource_name: name.as_str().into(),
                ..Default::default()
            }
        });
        let request =
            DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        for result in admin.connection().call(request)?.results {
            // Dynamic values of a topic, of a broker, and of all brokers.
            let dynamic = result.configs.iter().filter(|it| matches!(it.config_source, 1..=3));
            let throttles = dynamic.filter(|it| {
                ["replication.throttled", "cordoned"]
                    .iter()
                    .any(|part| it.name.as_str().contains(part))
            });
            found.extend(throttles.map(|it| {
                let value = it.value.as_ref().map(ToString::to_string).unwrap_or_default();
                format!("{} {}={value}", result.resource_name, it.name)
            }));
        }
    }
    found.sort_unstable();
    found.dedup();
    Ok(found)
}

/// How many partitions the running operation has completed, and how many it has. `None`: nothing runs.
pub fn progress(balancer: &Balancer) -> TestResult<Option<(u64, u64)>> {
    let state = balancer.request("GET state?json=true&substates=executor")?.body;
    let count = |name: &str| state["ExecutorState"][name].as_u64();
    Ok(count("numFinishedPartitionMovements").zip(count("numTotalPartitionMovements")))
}

/// How many partitions are being reassigned.
pub fn moving(cluster: &Cluster, seen_by: i32) -> TestResult<usize> {
    let mut admin = Admin::connect(&cluster.brokers[&seen_by].address())?;
    let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
    let response = admin.connection().call(request)?;
    Ok(response.topics.iter().map(|it| it.partitions.len()).sum())
}

/// Writes numbered records to all partitions of a topic until it is stopped.
pub struct Traffic {
    ends: Arc<AtomicBool>,
    /// The acknowledged numbers of each partition.
    writer: JoinHandle<TestResult<BTreeMap<i32, Vec<u64>>>>,
    topic: String,
}

impl Traffic {
    /// Starts writing.
    pub fn start(cluster: &Cluster, topic: &str, partitions: i32) -> TestResult<Traffic> {
        Traffic::of_size(cluster, topic, partitions, 0)
    }

    /// Starts writing records of at least this many bytes.
    pub fn of_size(
        cluster: &Cluster,
        topic: &str,
        partitions: i32,
        bytes: usize,
    ) -> TestResult<Traffic> {
        let addresses = cluster.bootstrap().split(',').map(str::to_owned).collect();
        Ok(Traffic::to(addresses, topic, partitions, bytes, Duration::from_millis(2)))
    }

    /// The same for the cluster with these brokers, with a pause after each record.
    pub fn to(
        addresses: Vec<String>,
        topic: &str,
        partitions: i32,
        bytes: usize,
        pause: Duration,
    ) -> Traffic {
        let ends = Arc::new(AtomicBool::new(false));
        let (stop, name) = (ends.clone(), topic.to_owned());
        let options = Options { request_timeout: Duration::from_secs(10), ..Default::default() };
        let writer = std::thread::spawn(move || {
            let open = || {
                wait_for("the producer has an id", DEADLINE, || {
                    let brokers = Brokers::connect(addresses.clone(), options.clone())?;
                    Ok(Producer::idempotent(brokers, Compression::None)?)
                })
            };
            let mut producer = open()?;
            let mut written: BTreeMap<i32, Vec<u64>> = BTreeMap::new();
            for number in 0.. {
                if stop.load(Ordering::Relaxed) {
                    break;
                }
                let partition = i32::try_from(number % u64::from(partitions.unsigned_abs()));
                let partition = (name.clone(), partition.unwrap_or_default());
                let record = record(format!("{number:0bytes$}").into_bytes());
                // A repeated record has the same sequence number and is stored once.
                wait_for(&format!("record {number} is written"), DEADLINE, || {
                    Ok(producer.send(&partition, std::slice::from_ref(&record))?)
                })?;
                written.entry(partition.1).or_default().push(number);
                std::thread::sleep(pause);
            }
            Ok(written)
        });
        Traffic { ends, writer, topic: topic.to_owned() }
    }

    /// Stops writing. Checks that each acknowledged record exists once and in order, and returns their number.
    pub fn finish(self, cluster: &Cluster) -> TestResult<usize> {
        self.finish_with(|| brokers(cluster))
    }

    /// The same with a function that connects to the brokers.
    pub fn finish_with(self, connect: impl FnOnce() -> TestResult<Brokers>) -> TestResult<usize> {
        self.ends.store(true, Ordering::Relaxed);
        let written =
            self.writer.join().map_err(|_| Failure("the writer panicked".to_owned()))??;
        let mut brokers = connect()?;
        for (partition, numbers) in &written {
            let partition: TopicPartition = (self.topic.clone(), *partition);
            let options = FetchOptions::default();
            let end = brokers.offset(&partition, OffsetAt::End, options.isolation)?.unwrap_or(0);
            let (mut offset, mut found) = (0, Vec::new());
            while offset < end {
                let fetched = brokers.fetch(&partition, offset, &options)?;
                let text =
                    |it: &[u8]| std::str::from_utf8(it).ok().and_then(|it| it.parse::<u64>().ok());
                found.extend(fetched.records.iter().filter_map(|it| text(it.value.as_deref()?)));
                offset = fetched.next_offset;
            }
            found.retain(|it: &u64| numbers.binary_search(it).is_ok());
            ensure!(found == *numbers, "{partition:?}: {} of {}", found.len(), numbers.len());
        }
        Ok(written.values().map(Vec::len).sum())
    }
}

/// A record with the current time, because Kafka deletes records older than a week.
pub fn record(value: Vec<u8>) -> TopicRecord {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let timestamp_ms = i64::try_from(now.as_millis()).unwrap_or_default();
    TopicRecord { value: Some(value.into()), timestamp_ms, ..Default::default() }
}

/// Creates a topic with this many bytes of records in each partition.
pub fn create_filled(
    cluster: &Cluster,
    topic: &str,
    partitions: i32,
    replicas: usize,
    bytes: usize,
) -> TestResult<()> {
    Admin::connect(&cluster.brokers[&1].address())?.create_topic(quorate_client::NewTopic {
        name: topic.to_owned(),
        partitions: Some(partitions),
        replication_factor: i16::try_from(replicas).ok(),
        ..Default::default()
    })?;
    cluster.await_topic(1, topic, "has full ISRs", DEADLINE, |it| it.isr_is(replicas))?;
    let mut producer = Producer::new(brokers(cluster)?, Compression::None);
    // Random content, because compressible records would become smaller.
    let value: Vec<u8> =
        (0..100_000u32).map(|it| (it.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    let record = record(value.clone());
    for partition in 0..partitions {
        for _ in 0..bytes.div_ceil(value.len()) {
            wait_for("the new topic takes records", DEADLINE, || {
                Ok(producer.send(&(topic.to_owned(), partition), std::slice::from_ref(&record))?)
            })?;
        }
    }
    Ok(())
}
