//! The processes of the demo, their files and their ports.
use crate::maven;
use crate::steps::output;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The timeout for everything that is fast on an idle machine.
pub const DEADLINE: Duration = Duration::from_secs(120);

const CONTROLLERS: [i32; 3] = [1, 2, 3];
const BROKERS: [i32; 3] = [11, 12, 13];

/// Waits until its standard input closes, which happens when the demo ends for any reason. Then it kills the process
/// group `$1` and removes the folder `$2`, unless that has to be kept.
const CLEANER: &str = r#"
trap '' INT TERM HUP
cat > /dev/null
kill -s TERM -- "-$1" 2> /dev/null
for _ in 1 2 3 4 5 6 7 8 9 10; do
  kill -s 0 -- "-$1" 2> /dev/null || break
  sleep 0.2
done
kill -s KILL -- "-$1" 2> /dev/null
[ -e "$2/keep" ] || rm -rf "$2"
"#;

/// A controller logs this when it becomes the active one.
const LEADS: &str = "became the active controller in epoch ";

/// An active controller, according to its log.
pub struct Leader {
    pub node: i32,
    pub epoch: i32,
    /// The time since midnight (UTC).
    at: Duration,
}

impl Leader {
    /// How long after this time of day the controller became active.
    pub fn since(&self, moment: Duration) -> Duration {
        const DAY: Duration = Duration::from_secs(86_400);
        self.at.checked_sub(moment).unwrap_or_else(|| (self.at + DAY).saturating_sub(moment))
    }
}

/// Three controllers, three brokers and their clients. When the demo ends, all of them are stopped and their files
/// removed.
pub struct Cluster {
    quorate: PathBuf,
    path: PathBuf,
    ports: BTreeMap<i32, u16>,
    http_port: u16,
    cluster_id: String,
    processes: BTreeMap<i32, Child>,
    /// The process group of all started processes.
    group: i32,
    cleaner: Option<Child>,
}

impl Cluster {
    /// Formats and starts three controllers.
    pub fn start(quorate: PathBuf) -> Result<Cluster, String> {
        let path = std::env::temp_dir().join(format!("quorate-demo-{}", std::process::id()));
        fs::create_dir_all(&path).map_err(|e| format!("cannot create {}: {e}", path.display()))?;
        let nodes = CONTROLLERS.iter().chain(&BROKERS);
        let listeners: Result<Vec<TcpListener>, String> = (0..=nodes.clone().count())
            .map(|_| TcpListener::bind(("127.0.0.1", 0)).map_err(|e| format!("no free port: {e}")))
            .collect();
        let port = |it: &TcpListener| it.local_addr().map_or(0, |address| address.port());
        let free: Vec<u16> = listeners?.iter().map(port).collect();
        let mut cluster = Cluster {
            quorate,
            path,
            ports: nodes.copied().zip(free.iter().copied()).collect(),
            http_port: free[free.len() - 1],
            cluster_id: String::new(),
            processes: BTreeMap::new(),
            group: 0,
            cleaner: None,
        };
        cluster.cluster_id = cluster.quorate(&["storage", "random-uuid"])?.trim().to_owned();
        let mut voters = Vec::new();
        for id in CONTROLLERS {
            let directory = cluster.quorate(&["storage", "random-uuid"])?;
            voters.push(format!("{id}@{}:{}", cluster.address(id), directory.trim()));
        }
        let voters = voters.join(",");
        for id in CONTROLLERS {
            let file = cluster.write_properties(id)?;
            let id = cluster.cluster_id.clone();
            let format = ["storage", "format", "--release-version", "4.4", "--cluster-id", &id];
            cluster.quorate(
                &[&format[..], &["--config", &file, "--initial-controllers", &voters]].concat(),
            )?;
        }
        CONTROLLERS.iter().try_for_each(|id| cluster.start_controller(*id))?;
        Ok(cluster)
    }

    fn address(&self, node: i32) -> String {
        format!("127.0.0.1:{}", self.ports[&node])
    }

    fn addresses(&self, nodes: &[i32]) -> String {
        nodes.iter().map(|id| self.address(*id)).collect::<Vec<_>>().join(",")
    }

    /// The addresses for `--bootstrap-controller`.
    pub fn controllers(&self) -> String {
        self.addresses(&CONTROLLERS)
    }

    /// The addresses for `--bootstrap-server`.
    pub fn brokers(&self) -> String {
        self.addresses(&BROKERS)
    }

    /// The HTTP port of controller 1.
    pub fn http_address(&self) -> String {
        format!("127.0.0.1:{}", self.http_port)
    }

    /// The folder with logs and data.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Keeps the files at the end.
    pub fn keep_files(&self) {
        // If this fails, the files are removed, which does no harm.
        let _ = fs::write(self.path.join("keep"), "");
    }

    fn write_properties(&self, id: i32) -> Result<String, String> {
        let (role, listener) = if BROKERS.contains(&id) {
            ("broker", "PLAINTEXT")
        } else {
            ("controller", "CONTROLLER")
        };
        let mut text = format!(
            "process.roles={role}\nnode.id={id}\nlisteners={listener}://{}\nlog.dirs={}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={}\n",
            self.address(id),
            self.path.join(format!("node-{id}")).display(),
            self.controllers()
        );
        if role == "broker" {
            text += "num.partitions=6\ndefault.replication.factor=3\n\
                offsets.topic.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n\
                num.network.threads=2\nnum.io.threads=2\nlog.cleaner.dedupe.buffer.size=2097152\n";
        } else {
            text += "quorate.fast.fencing=on\n";
        }
        if id == CONTROLLERS[0] {
            text += &format!("quorate.http.listener={}\n", self.http_address());
        }
        let file = self.path.join(format!("node-{id}.properties"));
        fs::write(&file, text).map_err(|e| format!("cannot write {}: {e}", file.display()))?;
        Ok(file.display().to_string())
    }

    /// Runs `quorate` and returns what it prints.
    pub fn quorate(&self, args: &[&str]) -> Result<String, String> {
        let mut command = Command::new(&self.quorate);
        command.args(args).env("QUORATE_BOOTSTRAP", self.controllers());
        output(command)
    }

    /// A `java` command with Kafka's classes.
    pub fn java(version: &str, heap_mib: u32) -> Result<Command, String> {
        let libs = maven::kafka_classpath(version)?;
        let folder = libs.first().and_then(|jar| jar.parent()).unwrap_or(Path::new("."));
        let mut java = Command::new("java");
        // Several JVMs share a small machine: use the cheapest garbage collector and compiler.
        java.args(["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"])
            .arg(format!("-Xmx{heap_mib}m"))
            .arg("-cp")
            .arg(folder.join("*"));
        Ok(java)
    }

    /// Starts a program that ends with the demo. Its standard error goes to `NAME.log`.
    pub fn spawn(&mut self, name: &str, command: &mut Command) -> Result<Child, String> {
        let log = self.path.join(format!("{name}.log"));
        let log = File::options().create(true).append(true).open(&log);
        let log = log.map_err(|e| format!("cannot write the log of {name}: {e}"))?;
        let child = command.stderr(log).process_group(self.group).spawn();
        let child = child.map_err(|e| format!("cannot start {name}: {e}"))?;
        if self.group == 0 {
            self.group = i32::try_from(child.id()).map_err(|e| format!("process id: {e}"))?;
            let cleaner = Command::new("sh")
                .args(["-c", CLEANER, "cleaner", &self.group.to_string()])
                .arg(&self.path)
                .stdin(Stdio::piped())
                .process_group(0)
                .spawn();
            self.cleaner = Some(cleaner.map_err(|e| format!("cannot start sh: {e}"))?);
        }
        Ok(child)
    }

    fn start_node(&mut self, id: i32, command: &mut Command) -> Result<(), String> {
        let log = self.path.join(format!("node-{id}.out"));
        let out = File::options().create(true).append(true).open(log).map_err(|e| e.to_string())?;
        let child = self.spawn(&format!("node-{id}"), command.stdout(out))?;
        self.processes.insert(id, child);
        Ok(())
    }

    pub fn start_controller(&mut self, id: i32) -> Result<(), String> {
        let mut command = Command::new(&self.quorate);
        command.arg("server").arg(self.path.join(format!("node-{id}.properties")));
        self.start_node(id, &mut command)
    }

    /// Formats and starts the brokers.
    pub fn start_brokers(&mut self) -> Result<(), String> {
        for id in BROKERS {
            let file = self.write_properties(id)?;
            let cluster_id = self.cluster_id.clone();
            self.quorate(&["storage", "format", "--cluster-id", &cluster_id, "--config", &file])?;
            self.start_broker(id)?;
        }
        Ok(())
    }

    pub fn start_broker(&mut self, id: i32) -> Result<(), String> {
        let mut java = Cluster::java("4.4.0", 256)?;
        java.arg("kafka.Kafka").arg(self.path.join(format!("node-{id}.properties")));
        self.start_node(id, &mut java)
    }

    /// Kills a node with SIGKILL. Returns the time of day just before that.
    pub fn kill(&mut self, id: i32) -> Result<Duration, String> {
        let mut child = self.processes.remove(&id).ok_or_else(|| format!("node {id} is down"))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|e| e.to_string())?;
        child.kill().map_err(|e| format!("cannot kill node {id}: {e}"))?;
        child.wait().map_err(|e| format!("cannot wait for node {id}: {e}"))?;
        Ok(Duration::new(now.as_secs() % 86_400, now.subsec_nanos()))
    }

    /// Waits for an active controller in a later epoch than `after`.
    pub fn await_leader(&self, after: i32) -> Result<Leader, String> {
        wait_for("a controller leads", DEADLINE, || {
            let leaders = CONTROLLERS.iter().filter_map(|id| self.last_leader(*id));
            leaders.filter(|it| it.epoch > after).min_by_key(|it| it.epoch)
        })
    }

    fn last_leader(&self, node: i32) -> Option<Leader> {
        let log = |end| fs::read_to_string(self.path.join(format!("node-{node}.{end}"))).ok();
        let text = log("log")? + &log("out")?;
        let line = text.lines().rfind(|line| line.contains(LEADS))?;
        let (_, epoch) = line.split_once(LEADS)?;
        let epoch = epoch.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?;
        Some(Leader { node, epoch, at: time_of_day(line)? })
    }

    /// The broker that leads the topic's first partition.
    pub fn leader_of_partition_0(&self) -> Result<i32, String> {
        let json = self.quorate(&["explain", "topic", super::TOPIC, "partition", "0", "--json"])?;
        let json: serde_json::Value = serde_json::from_str(&json).map_err(|e| e.to_string())?;
        let leader = json["partitions"][0]["leader"].as_i64();
        let leader = leader.and_then(|id| i32::try_from(id).ok());
        leader.ok_or_else(|| format!("partition 0 has no leader: {json}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(mut cleaner) = self.cleaner.take() {
            drop(cleaner.stdin.take());
            // An exited child process only disappears after this, and the cleaner waits until all have disappeared.
            for child in self.processes.values_mut() {
                let _ = child.kill();
                let _ = child.wait();
            }
            let _ = cleaner.wait();
        }
    }
}

/// The time in a log line such as `2026-12-20T05:05:35.654670Z  INFO …`.
fn time_of_day(line: &str) -> Option<Duration> {
    let time = line.split_once('T')?.1.split_once('Z')?.0;
    let mut parts = time.split(':');
    let hours: u64 = parts.next()?.parse().ok()?;
    let minutes: u64 = parts.next()?.parse().ok()?;
    let seconds: f64 = parts.next()?.parse().ok()?;
    Some(Duration::from_secs(hours * 3600 + minutes * 60) + Duration::from_secs_f64(seconds))
}

/// Repeats a check until it returns a result.
pub fn wait_for<T>(
    what: &str,
    deadline: Duration,
    mut attempt: impl FnMut() -> Option<T>,
) -> Result<T, String> {
    let start = Instant::now();
    loop {
        if let Some(found) = attempt() {
            return Ok(found);
        }
        if start.elapsed() > deadline {
            return Err(format!("after {} s, still not true: {what}", deadline.as_secs()));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
