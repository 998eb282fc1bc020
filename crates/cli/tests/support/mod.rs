//! Runs the built binary.

pub mod killed;
pub mod requests;
pub mod running;
pub mod three;

pub use quorate_testkit::{DEADLINE, http_get, wait_for, wait_until};

use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use quorate_base::{Prng, Uuid};
use quorate_client::Admin;
use quorate_protocol::AnyRequest;
use quorate_protocol::messages::ListPartitionReassignmentsRequest;
use quorate_testkit::SimulatedBroker;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use tempfile::TempDir;

/// The output of a run of the binary.
#[derive(Debug)]
pub struct Answer {
    pub exit_code: i32,
    pub out: String,
    pub err: String,
}

impl Answer {
    /// Checks the exit code, and that the standard error has this text.
    #[track_caller]
    pub fn assert_err(&self, exit_code: i32, text: &str) {
        assert!(
            self.exit_code == exit_code && self.err.contains(text),
            "not {exit_code} and {text:?}: {self:?}"
        );
    }

    /// The same for the standard output.
    #[track_caller]
    pub fn assert_out(&self, exit_code: i32, text: &str) {
        assert!(
            self.exit_code == exit_code && self.out.contains(text),
            "not {exit_code} and {text:?}: {self:?}"
        );
    }
}

/// Ports that nobody listens on.
pub fn free_ports(count: usize) -> Vec<u16> {
    (0..count).map(|_| quorate_testkit::free_port()).collect()
}

/// A process that ends with the test, even if that fails.
pub struct Process(pub Child);

impl Process {
    /// Waits for its end.
    pub fn exit_code(mut self) -> Option<i32> {
        wait_for("a process ends", || self.0.try_wait().unwrap()).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Whether it is the active controller, with its metadata there.
pub fn decides(address: &str) -> bool {
    let Ok(mut admin) = Admin::connect(address) else { return false };
    // Only the active controller reports reassignments.
    let request = ListPartitionReassignmentsRequest { timeout_ms: 30_000, ..Default::default() };
    let answer = admin.connection().send(&AnyRequest::ListPartitionReassignments(request));
    let is_active = answer.is_ok_and(|it| it.error_codes().iter().all(|code| *code == 0));
    is_active && admin.describe_cluster(2).is_ok_and(|it| it.error_code == 0)
}

/// Registers a broker, which is still fenced.
pub fn register(address: &str, id: i32) -> SimulatedBroker {
    let mut prng = Prng::new(id.unsigned_abs().into());
    let (incarnation, directory) = (Uuid::random(&mut prng), Uuid::random(&mut prng));
    SimulatedBroker::register(address, "cluster-A", id, incarnation, directory).expect("a broker")
}

/// Registers broker 11, and unfences it.
pub fn active_broker(address: &str) -> SimulatedBroker {
    let mut broker = register(address, 11);
    broker.heartbeat().expect("unfenced");
    broker
}

/// Runs `quorate ARGS` to its end.
pub fn quorate(args: &[&str]) -> Answer {
    answer_of(binary().args(args))
}

/// The same with a variable in the environment.
pub fn quorate_with((name, value): (&str, &str), args: &[&str]) -> Answer {
    answer_of(binary().env(name, value).args(args))
}

/// The same in a shell that lets no file grow beyond this many KiB.
pub fn quorate_limited(kib: u32, args: &[String]) -> Answer {
    let script = format!("trap '' XFSZ; ulimit -f {kib}; exec \"$@\"");
    let mut command = Command::new("bash");
    command.args(["-c", &script, "bash", env!("CARGO_BIN_EXE_quorate")]).args(args);
    answer_of(command.env_remove("RUST_LOG"))
}

pub fn answer_of(command: &mut Command) -> Answer {
    let output = command.output().expect("the binary runs");
    Answer {
        exit_code: output.status.code().expect("no signal"),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}

pub fn binary() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.env_remove("RUST_LOG");
    command
}

/// A node's properties file and the place of its directory, gone at the end.
pub struct Node {
    home: TempDir,
    id: i32,
}

impl Node {
    /// A controller of a dynamic quorum on port 9093, which only a server with `PORT_0` binds.
    pub fn dynamic(id: i32) -> Node {
        Node::new(id, "controller.quorum.bootstrap.servers=127.0.0.1:9093")
    }

    /// The formatted only voter of a dynamic quorum. All of them have the same cluster id.
    pub fn standalone(id: i32) -> Node {
        Node::dynamic(id).formatted(&["-s"])
    }

    /// The only controller of a static quorum.
    pub fn fixed(id: i32) -> Node {
        Node::new(id, &format!("controller.quorum.voters={id}@127.0.0.1:9093"))
    }

    /// One of several controllers of a static quorum.
    pub fn voter(id: i32, voters: &str) -> Node {
        Node::new(id, &format!("controller.quorum.voters={voters}"))
    }

    pub fn new(id: i32, quorum: &str) -> Node {
        let home = tempfile::tempdir().expect("a temporary directory");
        let dir = home.path().join("data");
        let text = format!(
            "process.roles=controller\nnode.id={id}\nlisteners=CONTROLLER://127.0.0.1:9093\n\
             controller.listener.names=CONTROLLER\n{quorum}\nlog.dirs={}\n",
            dir.display()
        );
        std::fs::write(home.path().join("server.properties"), text).expect("a file");
        Node { home, id }
    }

    /// Formats its directory for `cluster-A`.
    pub fn formatted(self, flags: &[&str]) -> Node {
        let format = ["storage", "format", "-t", "cluster-A", "-c", &self.file()];
        let answer = quorate(&[&format[..], flags].concat());
        assert_eq!(answer.exit_code, 0, "{answer:?}");
        self
    }

    pub fn file(&self) -> String {
        self.home.path().join("server.properties").display().to_string()
    }

    pub fn dir(&self) -> PathBuf {
        self.home.path().join("data")
    }

    /// Arguments of a server on a port of the system's choice.
    pub fn server_args(&self) -> Vec<String> {
        let listen = "listeners=CONTROLLER://127.0.0.1:0";
        ["server", &self.file(), "--override", listen].map(str::to_owned).to_vec()
    }

    /// Starts a server and waits for its ready line.
    pub fn start(&self) -> Server {
        self.start_with(&[])
    }

    /// The same with settings for this start only.
    pub fn start_with(&self, settings: &[String]) -> Server {
        self.spawn(settings).await_line(self.id)
    }

    /// Starts a server with another command, such as `nohup`.
    pub fn start_through(&self, words: &[&str]) -> Server {
        self.spawn_through(words).await_line(self.id)
    }

    /// The same for a server that may never print its ready line.
    pub fn spawn_through(&self, words: &[&str]) -> Server {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg(binary().get_program()).args(self.server_args());
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        Server { child: child.expect("it runs"), ready: String::new() }
    }

    /// Starts a server that may never print its ready line.
    pub fn spawn(&self, settings: &[String]) -> Server {
        let overrides = settings.iter().flat_map(|it| ["--override".to_owned(), it.clone()]);
        let child = binary()
            .args(self.server_args())
            .args(overrides)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        Server { child, ready: String::new() }
    }
}

impl Server {
    fn await_line(self, id: i32) -> Server {
        let mut server = self;
        let child = &mut server.child;
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe"));
        let mut ready = String::new();
        lines.read_line(&mut ready).expect("a line");
        server.ready = ready;
        if !server.ready.starts_with(&format!("quorate ready: node {id}")) {
            panic!("the server said {:?} and then {:?}", server.ready.clone(), server.end());
        }
        server
    }
}

/// A running server.
pub struct Server {
    child: Child,
    /// Its ready line.
    pub ready: String,
}

impl Server {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The port in its ready line.
    pub fn port(&self) -> u16 {
        let after = self.ready.split("CONTROLLER://127.0.0.1:").nth(1).expect("a listener");
        after.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().expect("a port")
    }

    /// `host:port` of that listener.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port())
    }

    /// Waits until it is the active controller, and returns its address.
    pub fn await_active(&self) -> String {
        wait_for("the controller is active", || Some(self.address()).filter(|it| decides(it)))
    }

    /// Sends a signal by name.
    pub fn signal(&self, name: &str) {
        let pid = self.child.id().to_string();
        let sent = Command::new("kill").args([&format!("-{name}"), &pid]).status();
        assert!(sent.expect("kill runs").success());
    }

    /// Sends SIGSTOP, and waits until all threads have stopped. They can still run after `kill` has returned.
    pub fn freeze(&self) {
        self.signal("STOP");
        let pid = Pid::from_raw(self.child.id().try_into().expect("a pid"));
        let status = waitpid(pid, Some(WaitPidFlag::WUNTRACED)).expect("a child");
        assert!(matches!(status, WaitStatus::Stopped(..)), "{status:?}");
    }

    /// Reads its log up to such a line, or until it ends. It is killed at the deadline.
    pub fn log_until(&mut self, is_last: impl Fn(&str) -> bool) -> String {
        let ((_reading, ended), pid) = (mpsc::channel::<()>(), self.pid().to_string());
        std::thread::spawn(move || {
            if ended.recv_timeout(DEADLINE) == Err(mpsc::RecvTimeoutError::Timeout) {
                let _ = Command::new("kill").args(["-KILL", &pid]).status();
            }
        });
        let mut read = Vec::new();
        for line in BufReader::new(self.child.stderr.as_mut().expect("a pipe")).lines() {
            if is_last(read.push_mut(line.expect("text"))) {
                break;
            }
        }
        read.join("\n")
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("a child").is_none()
    }

    /// Waits for the end: exit code (none after a signal) and log.
    pub fn end(mut self) -> (Option<i32>, String) {
        let mut log = String::new();
        if let Some(mut err) = self.child.stderr.take() {
            let _ = err.read_to_string(&mut log);
        }
        let status = self.child.wait().expect("a child");
        (status.code(), log)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
