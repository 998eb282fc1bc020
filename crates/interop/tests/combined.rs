//! Combined nodes with Kafka's brokers.

use quorate_base::Uuid;
use quorate_client::records::{Compression, FetchOptions, Producer, TopicRecord};
use quorate_client::{Admin, Brokers, NewTopic, Options};
use quorate_interop::{
    DEADLINE, Failure, KafkaVersion, Process, Signal, TestResult, WorkDir, ensure, free_port,
    quorate_binary, run_guide, topic_seen_by, wait_for, write_programs,
};
use rustix::process::{Pid, kill_process};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

const TOPIC: &str = "traffic";

/// The partition, offset and value of each acknowledged record.
type Acknowledged = Mutex<Vec<(i32, i64, String)>>;

#[test]
fn combined_node_runs_by_the_guide() -> TestResult<()> {
    let printed = run_guide("guide-combined", &["docs/guide/combined.md"], KafkaVersion::V4_4_0)?;
    for expected in
        ["Created topic greetings.", "as brokers", "as a controller", "file of controller 10001"]
    {
        ensure!(printed.contains(expected), "{expected:?} was not printed:\n{printed}");
    }
    Ok(())
}

#[test]
fn three_combined_nodes_lose_no_record() -> TestResult<()> {
    let mut work = WorkDir::new("combined")?;
    let dir = work.path();
    write_programs(dir, KafkaVersion::V4_3_0)?;
    let addresses = || [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let (brokers, controllers) = (addresses(), addresses());
    (0..3).try_for_each(|id| format(dir, id, &brokers[id], &controllers))?;
    let mut nodes = [start(dir, 0)?, start(dir, 1)?, start(dir, 2)?];
    wait_for("the topic exists", DEADLINE, || {
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(3),
            replication_factor: Some(3),
            assignment: Vec::new(),
            configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
        };
        // An earlier attempt may have created it.
        let _ = Admin::connect(&brokers[0])?.create_topic(topic);
        topic_seen_by(&brokers[0], TOPIC)
    })?;
    let acknowledged = Arc::new(Acknowledged::default());
    let (to, noted) = (brokers.clone(), Arc::downgrade(&acknowledged));
    std::thread::spawn(move || produce(&to, &noted));
    await_health(&brokers, &acknowledged)?;

    let victim = wait_for("a controller leads", DEADLINE, || {
        let leader = Admin::connect(&brokers[0])?.describe_quorum()?.leader_id;
        usize::try_from(leader - 10_000).map_err(|_| Failure(format!("the leader is {leader}")))
    })?;
    for (loses_broker, loses_controller) in [(true, false), (false, true), (true, true)] {
        let broker = broker_process(&nodes[victim])?;
        if loses_broker {
            kill_process(broker, Signal::KILL).expect("the broker runs");
        }
        if loses_controller {
            nodes[victim].kill();
            await_end(broker)?;
            await_traffic(&acknowledged)?;
            nodes[victim] = start(dir, victim)?;
        }
        await_end(broker)?;
        await_health(&brokers, &acknowledged)?;
    }

    let records = acknowledged.lock().unwrap().clone();
    drop(acknowledged);
    let stored = wait_for("all records are read", DEADLINE, || read(&brokers))?;
    for (partition, offset, value) in &records {
        let found = stored.get(&(*partition, *offset));
        ensure!(
            found == Some(value),
            "offset {offset} of partition {partition} has {found:?}, not {value}"
        );
    }
    println!("all {} acknowledged records are there", records.len());
    for node in &mut nodes {
        let broker = broker_process(node)?;
        node.kill();
        let _ = kill_process(broker, Signal::KILL);
        await_end(broker)?;
    }
    work.succeeded();
    Ok(())
}

fn format(dir: &Path, id: usize, broker: &str, controllers: &[String]) -> TestResult<()> {
    let text = format!(
        "process.roles=broker,controller\nnode.id={id}\nlisteners=PLAINTEXT://{broker},CONTROLLER://{}\n\
         controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={}\nlog.dirs=data-{id}\n\
         quorate.broker.command=./kafka-server-start.sh\nmin.insync.replicas=2\nauto.create.topics.enable=false\n\
         broker.session.timeout.ms=4000\nbroker.heartbeat.interval.ms=500\nlog.cleaner.dedupe.buffer.size=2097152\n",
        controllers[id],
        controllers.join(",")
    );
    let file = format!("node-{id}.properties");
    fs::write(dir.join(&file), text).expect("the folder exists");
    let voter = |(id, address)| format!("{id}@{address}:{}", Uuid::from_u128(id));
    let voters: Vec<String> = (10_000..).zip(controllers).map(voter).collect();
    let mut command = Command::new(quorate_binary()?);
    command.args(["storage", "format", "-t", "MvDxzVmcRsaTz33bUuRU6A", "-c", &file]);
    command.args(["--release-version", "4.3", "--initial-controllers", &voters.join(",")]);
    let output = command.current_dir(dir).output().expect("the binary runs");
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

fn start(dir: &Path, id: usize) -> TestResult<Process> {
    let mut command = Command::new(quorate_binary()?);
    command.args(["server", &format!("node-{id}.properties")]).current_dir(dir);
    Process::spawn(&format!("node {id}"), &mut command, &dir.join(format!("node-{id}.log")))
}

pub fn broker_process(node: &Process) -> TestResult<Pid> {
    let log = fs::read_to_string(node.log()).unwrap_or_default();
    let last = log.rsplit_once("started the broker as process ");
    let id = last.and_then(|(_, rest)| Pid::from_raw(rest.split(',').next()?.parse().ok()?));
    id.ok_or_else(|| Failure(format!("no broker was started:\n{}", node.log_tail())))
}

pub fn await_end(broker: Pid) -> TestResult<()> {
    wait_for("the broker ends", DEADLINE, || {
        ensure!(
            fs::read_link(format!("/proc/{}/fd/0", broker.as_raw_nonzero())).is_err(),
            "it runs"
        );
        Ok(())
    })
}

/// Writes to all partitions with `acks=all`, as long as the result has a receiver.
fn produce(brokers: &[String], acknowledged: &Weak<Acknowledged>) {
    let mut producer = None;
    for number in 0.. {
        let Some(acknowledged) = acknowledged.upgrade() else { return };
        // Limits the load.
        std::thread::sleep(Duration::from_millis(10));
        let Some(connected) = &mut producer else {
            let connected = Brokers::connect(brokers.to_vec(), Options::default());
            producer = connected.ok().map(|it| Producer::new(it, Compression::None));
            continue;
        };
        let (partition, value) = (number % 3, format!("record {number}"));
        let record = TopicRecord { value: Some(value.clone().into()), ..Default::default() };
        match connected.send(&(TOPIC.to_owned(), partition), &[record]) {
            Ok(offset) => acknowledged.lock().unwrap().push((partition, offset, value)),
            Err(_) => producer = None,
        }
    }
}

fn await_traffic(acknowledged: &Acknowledged) -> TestResult<()> {
    let before = acknowledged.lock().unwrap().len();
    wait_for("each partition takes records", DEADLINE, || {
        let all = acknowledged.lock().unwrap();
        let counts = [0, 1, 2].map(|index| all[before..].iter().filter(|it| it.0 == index).count());
        ensure!(counts.iter().all(|count| *count >= 10), "they took {counts:?}");
        Ok(())
    })
}

fn await_health(brokers: &[String], acknowledged: &Acknowledged) -> TestResult<()> {
    wait_for("each broker sees full ISRs", DEADLINE, || {
        for broker in brokers {
            let topic = topic_seen_by(broker, TOPIC)?;
            ensure!(topic.isr_is(3), "{broker} sees {topic:?}");
        }
        Ok(())
    })?;
    await_traffic(acknowledged)
}

fn read(brokers: &[String]) -> TestResult<BTreeMap<(i32, i64), String>> {
    let mut brokers = Brokers::connect(brokers.to_vec(), Options::default())?;
    let mut all = BTreeMap::new();
    for index in 0..3 {
        let mut next = 0;
        loop {
            let fetched =
                brokers.fetch(&(TOPIC.to_owned(), index), next, &FetchOptions::default())?;
            if fetched.next_offset == next {
                break;
            }
            next = fetched.next_offset;
            for record in fetched.records {
                let value = String::from_utf8_lossy(record.value.as_deref().unwrap_or_default());
                all.insert((index, record.offset), value.into_owned());
            }
        }
    }
    Ok(all)
}
