//! `quorate.fast.fencing`: the controller fences a broker at once if its process is gone, but not if it is slow,
//! overloaded or suspended. By default it only records what it would have done.
use quorate_base::{Prng, Uuid};
use quorate_client::{Admin, ClientError, NewTopic, Options};
use quorate_interop::{
    Cluster, Controller, DEADLINE, Failure, KafkaVersion, STOP_DEADLINE, Signal, TestResult, Tool,
    ensure, quorate_binary, wait_for,
};
use quorate_protocol::ErrorCode;
use quorate_testkit::SimulatedBroker;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

const SESSION: (&str, &str) = ("broker.session.timeout.ms", "600000");
/// How many times a running broker closes its connection.
const TIMES: usize = 20;

#[test]
fn a_broker_that_hangs_up_is_fenced_only_if_nobody_listens_any_more() -> TestResult<()> {
    let mut cluster = Cluster::builder("fast-fencing")
        .controller(Controller::Quorate)
        .controller_property("quorate.fast.fencing", "on")
        .controller_property(SESSION.0, SESSION.1)
        .format()?;
    cluster.controller.start()?;
    cluster.await_controller()?;
    let controller = cluster.controller.address();
    let listener = TcpListener::bind("127.0.0.1:0").map_err(io)?;
    let address = listener.local_addr().map_err(io)?;
    let mut prng = Prng::new(u64::from(std::process::id()));
    let mut broker = SimulatedBroker::register_listening(
        &controller,
        &cluster.cluster_id.to_string(),
        1,
        Uuid::random(&mut prng),
        Uuid::random(&mut prng),
        address.port(),
    )?;
    wait_for("the broker is unfenced", DEADLINE, || {
        ensure!(!broker.heartbeat()?.is_fenced, "it is fenced");
        Ok(())
    })?;
    // The controller has probed the listener and found it open.
    let _looked = listener.accept().map_err(io)?;

    // Simulate a process that cannot accept connections, by filling its listener's queue.
    rustix::net::listen(&listener, 0).map_err(|e| io(e.into()))?;
    let waiting = fill(address)?;
    for _ in 0..TIMES {
        broker.reconnect(&controller, Options::default())?;
        ensure!(!broker.heartbeat()?.is_fenced, "a living broker was fenced");
    }
    create(&controller, "while-it-lives")?;
    ensure!(!is_fenced(&cluster)?, "a living broker was fenced for a while");

    // Simulate the end of the process.
    let since = Instant::now();
    drop((listener, waiting, broker));
    wait_for("the broker is fenced", DEADLINE, || {
        ensure!(is_fenced(&cluster)?, "it is not");
        Ok(())
    })?;
    println!("fast-fencing: {TIMES} hang-ups forgiven, fenced {:?} after its end", since.elapsed());
    let refused = create(&controller, "nobody-is-left");
    let code = ErrorCode::InvalidReplicationFactor.code();
    ensure!(
        matches!(refused, Err(ClientError::Refused { error_code, .. }) if error_code == code),
        "with its only broker fenced a topic cannot be created, but: {refused:?}"
    );
    cluster.finish()
}

/// What an operator does: observe, look at the results, and switch it on without a restart.
#[test]
fn leaders_of_a_killed_broker_move_at_once() -> TestResult<()> {
    let builder = Cluster::builder("fast-fencing-kafka").controller(Controller::Quorate);
    let mut cluster = builder.brokers(3, KafkaVersion::V4_3_0).start()?;
    let create = ["--create", "--topic", "t", "--partitions", "6", "--replication-factor", "3"];
    cluster.tool(Tool::Topics, &create)?.ok()?;
    cluster.await_topic(2, "t", "full ISRs", DEADLINE, |topic| topic.isr_is(3))?;
    let bootstrap = cluster.bootstrap();
    let produce = ["--bootstrap-server", &bootstrap, "--topic", "t", "--throughput", "100"];
    let mut producer = cluster.start_tool(Tool::VerifiableProducer, &produce)?;
    let is_ack = |line: &str| line.contains("producer_send_success");
    producer.await_lines(100, "an acknowledgement", is_ack)?;

    // A slow broker gets a tenth of its time, for longer than two heartbeats.
    for (signal, ms) in [(Signal::STOP, 450), (Signal::CONT, 50)].repeat(10) {
        cluster.broker(1).signal(signal)?;
        std::thread::sleep(Duration::from_millis(ms));
    }
    // Both lose their sessions, but only one of them is dead.
    cluster.broker(1).signal(Signal::STOP)?;
    cluster.broker(3).kill();
    await_status(&cluster, "Brokers are fenced: 1, 3")?;
    cluster.broker(1).signal(Signal::CONT)?;
    await_status(&cluster, "Brokers are fenced: 3.")?;
    await_status(&cluster, "observe: 1 right and 0 wrong")?;
    cluster.await_topic(2, "t", "broker 1 is back", DEADLINE, |topic| topic.isr_is(2))?;

    let enable = ["--alter", "--broker-defaults", "--add-config", "quorate.fast.fencing=on"];
    cluster.tool_via_controller(Tool::Configs, &enable)?.ok()?;
    let since = Instant::now();
    cluster.broker(1).kill();
    cluster.await_topic(2, "t", "broker 2 leads all", DEADLINE, |topic| {
        topic.partitions.iter().all(|partition| partition.leader == Some(2))
    })?;
    println!("fast-fencing: the leaders of a killed broker moved after {:?}", since.elapsed());
    // Another thread writes the log, so it may lag behind the brokers.
    wait_for("the log shows the fast fencing", DEADLINE, || {
        let log = std::fs::read_to_string(cluster.controller.log()).map_err(io)?;
        let guess = log.lines().skip_while(|it| !it.contains("quorate.fast.fencing is on"));
        ensure!(guess.take(3).any(|it| it.contains("broker 1 is fenced")), "{log}");
        Ok(())
    })?;
    let acked = producer.lines().iter().filter(|line| is_ack(line)).count();
    producer.await_lines(acked + 100, "an acknowledgement", is_ack)?;
    producer.stop(STOP_DEADLINE)?;
    cluster.finish()
}

fn await_status(cluster: &Cluster, text: &str) -> TestResult<()> {
    wait_for(&format!("the status says {text:?}"), DEADLINE, || {
        let mut command = Command::new(quorate_binary()?);
        let output = command.args(["status", "-b", &cluster.controller.address()]).output();
        let status = String::from_utf8_lossy(&output.map_err(io)?.stdout).into_owned();
        ensure!(status.contains(text), "{status}");
        Ok(())
    })
}

fn is_fenced(cluster: &Cluster) -> TestResult<bool> {
    let log = std::fs::read_to_string(cluster.controller.log()).map_err(io)?;
    Ok(log.contains("broker 1 is fenced"))
}

/// Opens connections until the listener's queue is full.
fn fill(address: SocketAddr) -> TestResult<Vec<TcpStream>> {
    let mut open = Vec::new();
    loop {
        match TcpStream::connect_timeout(&address, Duration::from_millis(300)) {
            Ok(stream) => open.push(stream),
            Err(error) if error.kind() == ErrorKind::TimedOut => return Ok(open),
            Err(error) => return Err(io(error)),
        }
    }
}

fn create(controller: &str, name: &str) -> Result<(), ClientError> {
    Admin::connect(controller)?.create_topic(NewTopic::new(name, 1, 1))
}

fn io(error: std::io::Error) -> Failure {
    Failure(error.to_string())
}
