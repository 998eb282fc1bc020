use crate::node::NodeLocation;
use crate::setup::{
    await_brokers, broker_properties, controller_properties, format_broker, format_controller,
    lines, quorum_properties, seed,
};
use crate::view::is_active_controller;
use crate::{DEADLINE, Failure, KafkaVersion, Node, TestResult, WorkDir, free_port, wait_for};
use quorate_base::{Prng, Uuid};
use quorate_security::outgoing::ClientSecurity;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The program that runs the controllers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Controller {
    /// The binary under test.
    Quorate,
    /// Kafka's own controller, the oracle.
    Java(KafkaVersion),
}

impl Controller {
    /// Quorate. With `QUORATE_ORACLE=java` Kafka's controller instead, to see what Kafka does in a test: 4.3.0, or
    /// 4.4.0 if the brokers are that new.
    pub fn under_test(brokers: KafkaVersion) -> Controller {
        match std::env::var("QUORATE_ORACLE").as_deref() {
            Ok("java") => Controller::Java(brokers.max(KafkaVersion::V4_3_0)),
            _ => Controller::Quorate,
        }
    }
}

/// The options of a cluster. Start with [`Cluster::builder`].
#[derive(Clone, Debug)]
pub struct ClusterBuilder {
    name: String,
    controller: Option<Controller>,
    kafka: KafkaVersion,
    brokers: i32,
    other_versions: BTreeMap<i32, KafkaVersion>,
    release_version: Option<String>,
    static_quorum: bool,
    format_arguments: Vec<String>,
    controller_properties: BTreeMap<String, String>,
    broker_properties: BTreeMap<String, String>,
    places: BTreeMap<i32, NodeLocation>,
}

impl ClusterBuilder {
    /// Sets the program that runs the controller. The default is [`Controller::under_test`].
    pub fn controller(mut self, controller: Controller) -> ClusterBuilder {
        self.controller = Some(controller);
        self
    }

    /// Adds brokers of one version. Their ids are 1, 2, ...
    pub fn brokers(mut self, count: i32, version: KafkaVersion) -> ClusterBuilder {
        self.brokers = count;
        self.kafka = version;
        self
    }

    /// Runs one of these brokers with another version.
    pub fn broker_version(mut self, id: i32, version: KafkaVersion) -> ClusterBuilder {
        self.other_versions.insert(id, version);
        self
    }

    /// Sets `--release-version` for the format. The default depends on the brokers' version.
    pub fn release_version(mut self, release: &str) -> ClusterBuilder {
        self.release_version = Some(release.to_owned());
        self
    }

    /// Uses `controller.quorum.voters` (kraft.version 0) instead of a `--standalone` dynamic quorum.
    pub fn static_quorum(mut self) -> ClusterBuilder {
        self.static_quorum = true;
        self
    }

    /// Adds an argument for the format of the controller's directory.
    pub fn format_argument(mut self, argument: &str) -> ClusterBuilder {
        self.format_arguments.push(argument.to_owned());
        self
    }

    /// Adds a line to the controller's configuration.
    pub fn controller_property(mut self, key: &str, value: &str) -> ClusterBuilder {
        self.controller_properties.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Adds a line to every broker's configuration.
    pub fn broker_property(mut self, key: &str, value: &str) -> ClusterBuilder {
        self.broker_properties.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Runs the controller and each broker on its own host.
    pub fn places(
        mut self,
        controller: NodeLocation,
        brokers: Vec<NodeLocation>,
    ) -> ClusterBuilder {
        self.places = (1..).zip(brokers).chain([(CONTROLLER_ID, controller)]).collect();
        self
    }

    /// Writes the configuration and formats every directory, but starts nothing.
    pub fn format(self) -> TestResult<Cluster> {
        let work = WorkDir::new(&self.name)?;
        let mut prng = Prng::new(seed());
        let cluster_id = Uuid::random(&mut prng);
        let controller_port = free_port();
        let chosen = self.controller.unwrap_or(Controller::under_test(self.kafka));
        let dir = work.path().join("controller");
        let place_of = |id: i32| self.places.get(&id).cloned().unwrap_or_default();
        let place = place_of(CONTROLLER_ID);
        let mut all = self.quorum_config(&place, controller_port);
        all.extend(controller_properties(CONTROLLER_ID, &place, controller_port, &dir));
        all.extend(self.controller_properties.clone());
        let mut controller = Node::new(
            work.path(),
            "controller",
            CONTROLLER_ID,
            controller_port,
            chosen.program(),
            &lines(&all),
        )?;
        controller.place = place;
        let release = self.release_version.as_deref().unwrap_or(self.kafka.release_version());
        let mut flags: Vec<&str> = if self.static_quorum { vec![] } else { vec!["--standalone"] };
        flags.extend(self.format_arguments.iter().map(String::as_str));
        format_controller(&controller, cluster_id, Some(release), &flags)?;
        let mut brokers = BTreeMap::new();
        for id in 1..=self.brokers {
            let (port, name) = (free_port(), format!("broker-{id}"));
            let dir = work.path().join(&name);
            let count = usize::try_from(self.brokers).unwrap_or_default();
            let place = place_of(id);
            let mut all = self.quorum_config(&controller.place, controller_port);
            all.extend(broker_properties(id, &place, port, &dir, count));
            all.extend(self.broker_properties.clone());
            let version = self.other_versions.get(&id).copied().unwrap_or(self.kafka);
            let program = Controller::Java(version).program();
            let mut node = Node::new(work.path(), &name, id, port, program, &lines(&all))?;
            node.place = place;
            format_broker(id, &dir, cluster_id, Uuid::random(&mut prng))?;
            brokers.insert(id, node);
        }
        Ok(Cluster {
            cluster_id,
            kafka: self.kafka,
            controller,
            brokers,
            allowed_errors: Vec::new(),
            work,
        })
    }

    /// Formats and starts everything, and waits until all brokers are unfenced.
    pub fn start(self) -> TestResult<Cluster> {
        let mut cluster = self.format()?;
        cluster.start_all()?;
        Ok(cluster)
    }

    fn quorum_config(&self, controller: &NodeLocation, port: u16) -> BTreeMap<String, String> {
        let address = format!("{}:{port}", controller.advertised_host());
        if self.static_quorum {
            quorum_properties("controller.quorum.voters", format!("{CONTROLLER_ID}@{address}"))
        } else {
            quorum_properties("controller.quorum.bootstrap.servers", address)
        }
    }
}

/// Differs from all broker ids.
const CONTROLLER_ID: i32 = 3000;

/// One controller and its brokers. Dropping it stops all processes.
#[derive(Debug)]
pub struct Cluster {
    /// A random id.
    pub cluster_id: Uuid,
    /// The version of the brokers. It also selects the version of the tools.
    pub kafka: KafkaVersion,
    /// The controller.
    pub controller: Node,
    /// The brokers by id.
    pub brokers: BTreeMap<i32, Node>,
    /// Error log lines that the test expects.
    pub allowed_errors: Vec<&'static str>,
    // The last field, so that the folder is removed after the processes have ended.
    pub(crate) work: WorkDir,
}

impl Cluster {
    /// A cluster with one controller under test and no brokers. The folder's name contains `name`.
    pub fn builder(name: &str) -> ClusterBuilder {
        ClusterBuilder {
            name: name.to_owned(),
            controller: None,
            kafka: KafkaVersion::V4_3_0,
            brokers: 0,
            other_versions: BTreeMap::new(),
            release_version: None,
            static_quorum: false,
            format_arguments: Vec::new(),
            controller_properties: BTreeMap::new(),
            broker_properties: BTreeMap::new(),
            places: BTreeMap::new(),
        }
    }

    /// The folder with all nodes' files.
    pub fn path(&self) -> &Path {
        self.work.path()
    }

    /// Starts every stopped node and waits until it serves requests.
    pub fn start_all(&mut self) -> TestResult<()> {
        if !self.controller.is_running() {
            self.controller.start()?;
        }
        self.await_controller()?;
        for broker in self.brokers.values_mut() {
            if !broker.is_running() {
                broker.start()?;
            }
        }
        self.await_brokers()
    }

    /// Starts everything and waits until all brokers are unfenced. It does not query the controller, which may require
    /// a certificate or a password.
    pub fn start_unwatched(&mut self) -> TestResult<()> {
        self.controller.start()?;
        for broker in self.brokers.values_mut() {
            broker.start()?;
        }
        self.await_brokers()
    }

    /// Waits until the controller is the active leader.
    pub fn await_controller(&mut self) -> TestResult<()> {
        let controller = &mut self.controller;
        wait_for("the controller leads", DEADLINE, || {
            controller.listening()?;
            is_active_controller(&controller.address(), ClientSecurity::plaintext())
        })
    }

    /// Waits until every running broker sees every running broker unfenced.
    pub fn await_brokers(&mut self) -> TestResult<()> {
        await_brokers(&mut self.brokers)
    }

    /// Gives a stopped broker an empty disk.
    pub fn replace_disk(&mut self, id: i32) -> TestResult<()> {
        let dir = self.work.path().join(format!("broker-{id}"));
        std::fs::remove_dir_all(&dir)
            .map_err(|error| Failure(format!("{}: {error}", dir.display())))?;
        format_broker(id, &dir, self.cluster_id, Uuid::random(&mut Prng::new(!seed())))
    }

    /// A broker by id.
    pub fn broker(&mut self, id: i32) -> &mut Node {
        self.brokers.get_mut(&id).unwrap_or_else(|| panic!("this cluster has no broker {id}"))
    }

    /// `host:port` of every broker, for `--bootstrap-server`.
    pub fn bootstrap(&self) -> String {
        let all: Vec<String> = self.brokers.values().map(Node::address).collect();
        all.join(",")
    }

    /// Makes another program run the directory of the stopped controller from now on.
    pub fn hand_controller_to(&mut self, controller: Controller) {
        assert!(!self.controller.is_running(), "stop the controller before handing it over");
        self.controller.program = controller.program();
    }

    /// Ends a successful test: checks all logs for errors, stops all processes and removes the files.
    pub fn finish(mut self) -> TestResult<()> {
        for node in self.brokers.values().chain([&self.controller]) {
            node.scan_log(&self.allowed_errors)?;
        }
        for broker in self.brokers.values_mut() {
            broker.kill();
        }
        self.controller.kill();
        self.work.succeeded();
        Ok(())
    }

    /// Stops all processes and removes the files, without checking the logs.
    pub fn discard(mut self) {
        self.work.succeeded();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // Stop the brokers first. Dropping the fields would stop everything too, but a broker that loses its controller
        // logs a page of warnings.
        for broker in self.brokers.values_mut() {
            broker.kill();
        }
        self.controller.kill();
    }
}

/// Timeout for a clean shutdown.
pub const STOP_DEADLINE: Duration = Duration::from_secs(90);
