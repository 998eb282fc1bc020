use crate::{Failure, KafkaVersion, Process, TestResult, quorate_binary, scan_log};
use rustix::process::Signal;
use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// The program that runs a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Program {
    Quorate,
    Kafka(KafkaVersion),
}

/// Where a node runs: in the machine's own network or in a network namespace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeLocation {
    /// The address at which the test reaches the node.
    pub host: String,
    /// The name that other nodes use, if it differs from the address.
    pub name: Option<String>,
    /// The node's network namespace, if it is not the test's.
    pub netns: Option<String>,
}

impl Default for NodeLocation {
    fn default() -> NodeLocation {
        NodeLocation { host: "127.0.0.1".to_owned(), name: None, netns: None }
    }
}

impl NodeLocation {
    /// The name or address in the configuration of other nodes.
    pub(crate) fn advertised_host(&self) -> &str {
        self.name.as_deref().unwrap_or(&self.host)
    }

    /// The address on which the node listens. In a namespace that is every address, because the host's address may
    /// change.
    pub(crate) fn bind_host(&self) -> &str {
        if self.netns.is_some() { "0.0.0.0" } else { &self.host }
    }

    /// Wraps a command so that it runs at this location. The process id stays the same.
    fn run(&self, command: Command) -> Command {
        let Some(netns) = &self.netns else { return command };
        let mut there = Command::new("ip");
        there.args(["netns", "exec", netns]).arg(command.get_program()).args(command.get_args());
        for (key, value) in command.get_envs() {
            match value {
                Some(value) => there.env(key, value),
                None => there.env_remove(key),
            };
        }
        there
    }
}

/// A controller or broker of a cluster, running or not. Its files remain when the process ends.
#[derive(Debug)]
pub struct Node {
    /// `node.id`.
    pub id: i32,
    /// The port of its main listener.
    pub port: u16,
    /// The port of `quorate.http.listener`, if set.
    pub(crate) http_port: Option<u16>,
    /// The port of its second listener, if any.
    pub(crate) second_port: Option<u16>,
    pub(crate) place: NodeLocation,
    pub(crate) program: Program,
    pub(crate) dir: PathBuf,
    pub(crate) properties: PathBuf,
    pub(crate) log: PathBuf,
    pub(crate) name: String,
    jvm_options: Vec<String>,
    process: Option<Process>,
}

impl Node {
    pub(crate) fn new(
        root: &Path,
        name: &str,
        id: i32,
        port: u16,
        program: Program,
        properties: &str,
    ) -> TestResult<Node> {
        let node = Node {
            id,
            port,
            http_port: None,
            second_port: None,
            place: NodeLocation::default(),
            program,
            dir: root.join(name),
            properties: root.join(format!("{name}.properties")),
            log: root.join(format!("{name}.log")),
            name: name.to_owned(),
            jvm_options: Vec::new(),
            process: None,
        };
        fs::write(&node.properties, properties)
            .map_err(|e| Failure(format!("cannot write {}: {e}", node.properties.display())))?;
        Ok(node)
    }

    /// `host:port`. The host is `127.0.0.1`, unless the node runs at another location.
    pub fn address(&self) -> String {
        format!("{}:{}", self.place.host, self.port)
    }

    /// Records that the test has changed the node's address.
    pub fn has_moved(&mut self, host: &str) {
        host.clone_into(&mut self.place.host);
    }

    /// `host:port` of its HTTP endpoint for health and status.
    pub fn http_address(&self) -> Option<String> {
        self.http_port.map(|port| format!("{}:{port}", self.place.host))
    }

    /// `host:port` of [`crate::QuorumBuilder::second_listener`].
    pub fn second_address(&self) -> Option<String> {
        self.second_port.map(|port| format!("{}:{port}", self.place.host))
    }

    /// Whether Quorate runs this node.
    pub fn is_quorate(&self) -> bool {
        self.program == Program::Quorate
    }

    /// Its metadata or log directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Its configuration file.
    pub fn properties(&self) -> &Path {
        &self.properties
    }

    /// Sets a line of its configuration. It takes effect at the next start.
    pub fn set_property(&self, key: &str, value: &str) -> TestResult<()> {
        self.rewrite_property(key, &format!("{key}={value}\n"))
    }

    /// Removes a line from its configuration. It takes effect at the next start.
    pub fn remove_property(&self, key: &str) -> TestResult<()> {
        self.rewrite_property(key, "")
    }

    fn rewrite_property(&self, key: &str, line: &str) -> TestResult<()> {
        let fault = |e: std::io::Error| Failure(format!("{}: {e}", self.properties.display()));
        let text = fs::read_to_string(&self.properties).map_err(fault)?;
        let is_other = |line: &&str| line.split_once('=').is_none_or(|(name, _)| name != key);
        let mut lines: Vec<&str> = text.lines().filter(is_other).collect();
        lines.push(line);
        fs::write(&self.properties, lines.join("\n")).map_err(fault)
    }

    /// Adds an option for the node's JVM. Quorate gets it in `KAFKA_OPTS`. It takes effect at the next start.
    pub fn jvm_option(&mut self, option: &str) {
        self.jvm_options.push(option.to_owned());
    }

    /// The file with its output.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// The command that runs the node in the foreground.
    pub fn command(&self) -> TestResult<Command> {
        let command = match self.program {
            Program::Quorate => {
                let mut command = Command::new(quorate_binary()?);
                command.arg("server").arg(&self.properties);
                if !self.jvm_options.is_empty() {
                    command.env("KAFKA_OPTS", self.jvm_options.join(" "));
                }
                command
            }
            Program::Kafka(version) => {
                let mut command = version.java(256, "INFO")?;
                command.args(&self.jvm_options).arg("kafka.Kafka").arg(&self.properties);
                command
            }
        };
        Ok(self.place.run(command))
    }

    /// Starts the process and returns at once.
    pub fn start(&mut self) -> TestResult<()> {
        if self.is_running() {
            return Err(Failure(format!("{} runs already", self.name)));
        }
        let mut command = self.command()?;
        command.stdin(Stdio::null());
        self.process = Some(Process::spawn(&self.name, &mut command, &self.log)?);
        Ok(())
    }

    /// Whether its process is running.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(Process::is_running)
    }

    /// Its process, if started.
    pub fn process(&mut self) -> Option<&mut Process> {
        self.process.as_mut()
    }

    /// The ids of the processes that it has started.
    pub fn children(&self) -> Vec<u32> {
        let Some(process) = &self.process else { return Vec::new() };
        let threads = std::fs::read_dir(format!("/proc/{}/task", process.pid()));
        let threads = threads.into_iter().flatten().flatten();
        let children =
            threads.filter_map(|it| std::fs::read_to_string(it.path().join("children")).ok());
        children.flat_map(|it| it.split(' ').flat_map(str::parse).collect::<Vec<u32>>()).collect()
    }

    /// Sends a signal without waiting for its effect.
    pub fn signal(&mut self, signal: Signal) -> TestResult<()> {
        let Some(process) = self.process.as_mut() else {
            return Err(Failure(format!("{} does not run", self.name)));
        };
        process.signal(signal)
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM and waits until the process exits.
    pub fn stop(&mut self, deadline: Duration) -> TestResult<ExitStatus> {
        let Some(process) = self.process.as_mut() else {
            return Err(Failure(format!("{} does not run", self.name)));
        };
        process.terminate()?;
        let status = process.wait_exit(deadline)?;
        self.process = None;
        Ok(status)
    }

    /// Succeeds if the node accepts connections. If the process has exited, the error contains the end of its log.
    pub(crate) fn listening(&mut self) -> TestResult<()> {
        if let Some(process) = self.process.as_mut()
            && !process.is_running()
        {
            return Err(Failure(format!("{} has exited:\n{}", self.name, process.log_tail())));
        }
        TcpStream::connect((self.place.host.as_str(), self.port))
            .map(drop)
            .map_err(|e| Failure(format!("{} does not listen on {}: {e}", self.name, self.port)))
    }

    /// Scans the node's log. See [`scan_log`].
    pub fn scan_log(&self, allowed: &[&str]) -> TestResult<()> {
        if self.log.exists() { scan_log(&self.name, &self.log, allowed) } else { Ok(()) }
    }
}
