//! Clusters that use ZooKeeper: a real server, and brokers of Kafka 3.9 in ZooKeeper mode.

use crate::node::{NodeLocation, Program};
use crate::process::Process;
use crate::setup::{
    await_brokers, broker_properties, controller_properties, format_controller, lines,
    quorum_properties,
};
use crate::tools::{ToolOutput, Toolbox, output};
use crate::{
    DEADLINE, Failure, KafkaVersion, Node, TestResult, Tool, WorkDir, free_port, quorate_binary,
    wait_for,
};
use quorate_base::Uuid;
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use zookeeper_client::{Acls, Client, CreateMode, Error};

/// The release of all JVMs, unless a test names another.
const KAFKA: KafkaVersion = KafkaVersion::V3_9_1;
/// The chroot of the brokers.
pub const CHROOT: &str = "/kafka";
const SESSION: Duration = Duration::from_secs(20);

/// A ZooKeeper server with brokers, and later with KRaft controllers. Dropping it stops all processes.
#[derive(Debug)]
pub struct ZooKeeperCluster {
    /// The brokers by id.
    pub brokers: BTreeMap<i32, Node>,
    /// The KRaft controllers by id.
    pub controllers: BTreeMap<i32, Node>,
    /// The release of all JVMs.
    pub kafka: KafkaVersion,
    port: u16,
    server: Process,
    /// The option that names the JAAS file of all JVMs.
    jaas_option: Option<String>,
    // The last field, so that the folder is removed after the processes have ended.
    work: WorkDir,
}

impl ZooKeeperCluster {
    /// Starts a ZooKeeper server without brokers.
    pub fn start(name: &str) -> TestResult<ZooKeeperCluster> {
        ZooKeeperCluster::start_with(name, "", None)
    }

    /// The same with more lines in the server's file. The server and the brokers get this JAAS file.
    pub fn start_with(name: &str, more: &str, jaas: Option<&Path>) -> TestResult<ZooKeeperCluster> {
        ZooKeeperCluster::start_all(KAFKA, name, more, jaas)
    }

    /// Starts the ZooKeeper server of this release, without brokers.
    pub fn start_of(kafka: KafkaVersion, name: &str) -> TestResult<ZooKeeperCluster> {
        ZooKeeperCluster::start_all(kafka, &format!("{name}-{kafka}"), "", None)
    }

    fn start_all(
        kafka: KafkaVersion,
        name: &str,
        more: &str,
        jaas: Option<&Path>,
    ) -> TestResult<ZooKeeperCluster> {
        let jaas_option =
            jaas.map(|it| format!("-Djava.security.auth.login.config={}", it.display()));
        let work = WorkDir::new(name)?;
        let (port, file) = (free_port(), work.path().join("zookeeper.properties"));
        let text = format!(
            "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{more}",
            work.path().join("zookeeper").display()
        );
        fs::write(&file, text).map_err(|e| Failure(format!("{}: {e}", file.display())))?;
        let mut command = kafka.java(128, "WARN")?;
        command.args(&jaas_option);
        command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(&file);
        let log = work.path().join("zookeeper.log");
        let mut server = Process::spawn("zookeeper", command.stdin(Stdio::null()), &log)?;
        wait_for("ZooKeeper listens", DEADLINE, || {
            if !server.is_running() {
                return Err(Failure(server.log_tail()));
            }
            TcpStream::connect(("127.0.0.1", port)).map(drop).map_err(|e| Failure(e.to_string()))
        })?;
        let (brokers, controllers) = Default::default();
        Ok(ZooKeeperCluster { brokers, controllers, kafka, port, server, jaas_option, work })
    }

    /// `zookeeper.connect` for a chroot.
    pub fn connect(&self, chroot: &str) -> String {
        format!("127.0.0.1:{}{chroot}", self.port)
    }

    /// Starts a broker in ZooKeeper mode, with these settings in addition to the usual ones. An id of `None` lets ZooKeeper
    /// generate one; `key` is the broker's place in [`ZooKeeperCluster::brokers`].
    pub fn add_broker(&mut self, key: i32, settings: &[(&str, &str)]) -> TestResult<()> {
        self.add_broker_with_listener(key, None, settings)
    }

    /// The same with a second listener, such as `NAME://127.0.0.1:9094`.
    pub fn add_broker_with_listener(
        &mut self,
        key: i32,
        listener: Option<&str>,
        settings: &[(&str, &str)],
    ) -> TestResult<()> {
        let (port, name) = (free_port(), format!("broker-{key}"));
        let dir = self.work.path().join(&name);
        let mut all = broker_properties(key, &NodeLocation::default(), port, &dir, 1);
        for (_, value) in all.iter_mut().filter(|(name, _)| name.ends_with("listeners")) {
            value.extend(listener.map(|it| format!(",{it}")));
        }
        all.remove("process.roles");
        all.remove("node.id");
        all.insert("broker.id".to_owned(), key.to_string());
        all.insert("zookeeper.connect".to_owned(), self.connect(CHROOT));
        for (name, value) in settings {
            all.insert((*name).to_owned(), (*value).to_owned());
        }
        let program = Program::Kafka(self.kafka);
        let mut node = Node::new(self.work.path(), &name, key, port, program, &lines(&all))?;
        self.jaas_option.iter().for_each(|option| node.jvm_option(option));
        node.start()?;
        self.brokers.insert(key, node);
        Ok(())
    }

    /// Waits until every broker sees every broker.
    pub fn await_brokers(&mut self) -> TestResult<()> {
        await_brokers(&mut self.brokers)
    }

    /// Formats and starts the only controller of a static quorum, with these settings in addition to the usual ones.
    pub fn add_controller(
        &mut self,
        id: i32,
        cluster_id: Uuid,
        settings: &[(&str, &str)],
    ) -> TestResult<()> {
        self.format_controllers(&[id], cluster_id, settings)?;
        self.controllers.get_mut(&id).map_or(Ok(()), Node::start)
    }

    /// Formats the controllers of a static quorum, and does not start them.
    pub fn format_controllers(
        &mut self,
        ids: &[i32],
        cluster_id: Uuid,
        settings: &[(&str, &str)],
    ) -> TestResult<()> {
        let ports: BTreeMap<i32, u16> = ids.iter().map(|id| (*id, free_port())).collect();
        let voters: Vec<String> =
            ports.iter().map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
        for (id, port) in ports {
            let name = format!("controller-{id}");
            let dir = self.work.path().join(&name);
            let mut all = quorum_properties("controller.quorum.voters", voters.join(","));
            all.extend(controller_properties(id, &NodeLocation::default(), port, &dir));
            for (name, value) in settings {
                all.insert((*name).to_owned(), (*value).to_owned());
            }
            let program = Program::Kafka(self.kafka);
            let node = Node::new(self.work.path(), &name, id, port, program, &lines(&all))?;
            format_controller(&node, cluster_id, None, &[])?;
            self.controllers.insert(id, node);
        }
        Ok(())
    }

    /// The process of the ZooKeeper server.
    pub fn server(&mut self) -> &mut Process {
        &mut self.server
    }

    /// `host:port` of every broker.
    pub fn bootstrap(&self) -> String {
        let all: Vec<String> = self.brokers.values().map(Node::address).collect();
        all.join(",")
    }

    /// The folder with all nodes' files.
    pub fn path(&self) -> &Path {
        self.work.path()
    }

    /// Writes a file for a command.
    pub fn write_file(&self, name: &str, text: &str) -> TestResult<PathBuf> {
        let file = self.path().join(name);
        fs::write(&file, text).map_err(|e| Failure(format!("{}: {e}", file.display())))?;
        Ok(file)
    }

    /// Runs one of Kafka's tools with exactly these arguments.
    pub fn tool_raw(&self, tool: Tool, args: &[&str]) -> TestResult<ToolOutput> {
        Toolbox { version: self.kafka, dir: self.path() }.run(tool, args, "")
    }

    /// `quorate migrate-zk` for the cluster at `connect`. The brokers are those of [`CHROOT`].
    fn migrate_zk(&self, subcommand: &str, connect: &str, args: &[&str]) -> TestResult<Command> {
        let bootstrap = self.bootstrap();
        let mut command = Command::new(quorate_binary()?);
        command.args(["migrate-zk", subcommand, "--zookeeper", connect]);
        command.args(["--bootstrap", &bootstrap]).args(args);
        if !args.contains(&"--leader-age-ms") {
            command.args(["--leader-age-ms", "0"]);
        }
        Ok(command)
    }

    /// Runs `quorate migrate-zk check` until it exits.
    pub fn check(&self, chroot: &str, args: &[&str]) -> TestResult<ToolOutput> {
        self.check_at(&self.connect(chroot), args)
    }

    /// The same for any value of `zookeeper.connect`.
    pub fn check_at(&self, connect: &str, args: &[&str]) -> TestResult<ToolOutput> {
        let mut command = self.migrate_zk("check", connect, args)?;
        output(&format!("migrate-zk check of {connect}"), &mut command)
    }

    /// Starts `quorate migrate-zk watch` for the brokers' chroot. `name` is that of its log.
    pub fn watch(&self, name: &str, args: &[&str]) -> TestResult<Watch> {
        let log = self.path().join(format!("{name}.log"));
        let mut command = self.migrate_zk("watch", &self.connect(CHROOT), args)?;
        let process = Process::spawn(name, &mut command, &log)?;
        Ok(Watch { process, seen: 0 })
    }

    /// Runs `quorate migrate-zk watch --rollback` until it exits.
    pub fn rollback(&self, chroot: &str, args: &[&str]) -> TestResult<ToolOutput> {
        let mut command = self.migrate_zk("watch", &self.connect(chroot), args)?;
        output(&format!("rollback of {chroot}"), command.arg("--rollback"))
    }

    /// A client that changes znodes.
    pub fn client(&self) -> TestResult<ZooKeeperClient> {
        let fault = |why: String| Failure(format!("no ZooKeeper client: {why}"));
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.map_err(|e| fault(e.to_string()))?;
        let connector = Client::connector().with_session_timeout(SESSION);
        let client = runtime.block_on(connector.connect(&self.connect("")));
        Ok(ZooKeeperClient { client: client.map_err(|e| fault(e.to_string()))?, runtime })
    }

    /// Stops all processes and removes the files.
    pub fn discard(mut self) {
        self.work.succeeded();
    }
}

impl Drop for ZooKeeperCluster {
    fn drop(&mut self) {
        for node in self.brokers.values_mut().chain(self.controllers.values_mut()) {
            node.kill();
        }
    }
}

/// A running `quorate migrate-zk watch`. Dropping it kills the process.
pub struct Watch {
    process: Process,
    /// The number of lines up to the last match of a wait.
    seen: usize,
}

impl Watch {
    /// Waits for a line that has this prefix and contains this text. The search starts after the previous match.
    pub fn await_line(&mut self, start: &str, part: &str) -> TestResult<()> {
        self.seen += wait_for(&format!("watch prints {start}...{part}"), DEADLINE, || {
            let printed = self.printed();
            let mut lines = printed.lines().skip(self.seen);
            let found = lines.position(|it| it.starts_with(start) && it.contains(part));
            found.map(|it| it + 1).ok_or_else(|| Failure(self.process.log_tail()))
        })?;
        Ok(())
    }

    /// Waits until it has exited with code 0, and returns all its output.
    pub fn await_success(mut self) -> TestResult<String> {
        match self.process.wait_exit(DEADLINE)? {
            status if status.success() => Ok(self.printed()),
            status => Err(Failure(format!("watch ended with {status}:\n{}", self.printed()))),
        }
    }

    /// Its output so far.
    pub fn printed(&self) -> String {
        fs::read_to_string(self.process.log()).unwrap_or_default()
    }
}

/// Changes znodes. Paths include the chroot.
pub struct ZooKeeperClient {
    client: Client,
    runtime: Runtime,
}

impl ZooKeeperClient {
    /// Copies a znode with all its children. The copies are persistent, so they need no session.
    pub fn copy(&self, from: &str, to: &str) -> TestResult<()> {
        let (data, _) = self.run(from, self.client.get_data(from))?;
        self.write(to, &data)?;
        for name in self.run(from, self.client.list_children(from))? {
            self.copy(&format!("{from}/{name}"), &format!("{to}/{name}"))?;
        }
        Ok(())
    }

    /// The data of a znode as text.
    pub fn read(&self, path: &str) -> TestResult<String> {
        let (data, _) = self.run(path, self.client.get_data(path))?;
        Ok(String::from_utf8_lossy(&data).into_owned())
    }

    /// Creates a znode, or replaces its data.
    pub fn write(&self, path: &str, data: &[u8]) -> TestResult<()> {
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        match self.runtime.block_on(self.client.create(path, data, &options)) {
            Ok(_) => Ok(()),
            Err(Error::NodeExists) => {
                self.run(path, self.client.set_data(path, data, None)).map(drop)
            }
            Err(error) => Err(Failure(format!("{path}: {error}"))),
        }
    }

    /// Deletes a znode with all its children.
    pub fn delete(&self, path: &str) -> TestResult<()> {
        for name in self.run(path, self.client.list_children(path))? {
            self.delete(&format!("{path}/{name}"))?;
        }
        self.run(path, self.client.delete(path, None))
    }

    fn run<T>(&self, path: &str, request: impl Future<Output = Result<T, Error>>) -> TestResult<T> {
        self.runtime.block_on(request).map_err(|error| Failure(format!("{path}: {error}")))
    }
}
