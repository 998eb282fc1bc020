//! A quorum of several controllers, any mix of Quorate's and Kafka's, with or without real brokers.

use crate::node::NodeLocation;
use crate::quorum_view::EpochWatch;
use crate::setup::{
    Properties, await_brokers, broker_properties, controller_properties, format_broker,
    format_controller, lines, quorum_properties, seed,
};
use crate::tools::Toolbox;
use crate::view::is_active_controller;
use crate::{
    Controller, DEADLINE, Failure, KafkaVersion, Node, RunningTool, TestResult, Tool, ToolOutput,
    WorkDir, free_port, wait_for,
};
use quorate_base::{Prng, Uuid};
use quorate_protocol::messages::describe_quorum_response;
use quorate_security::outgoing::ClientSecurity;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The id of the first voter. The others follow: 3002, 3003, ...
const FIRST_CONTROLLER_ID: i32 = 3001;

/// The options of a quorum. Start with [`Quorum::builder`].
#[derive(Clone, Debug)]
pub struct QuorumBuilder {
    name: String,
    cluster_id: Option<Uuid>,
    voters: Vec<Controller>,
    dynamic: bool,
    release: Option<String>,
    brokers: Vec<KafkaVersion>,
    joins_later: usize,
    places: Vec<NodeLocation>,
    broker_place: NodeLocation,
    broker_directories: usize,
    properties: BTreeMap<String, String>,
    kafkas_properties: BTreeMap<String, String>,
    second_listener: Option<String>,
    format_arguments: Vec<String>,
    jvm_options: Vec<String>,
    security: Arc<ClientSecurity>,
    broker_properties: BTreeMap<String, String>,
}

impl QuorumBuilder {
    /// Adds a voter. Ids are assigned in order, from 3001.
    pub fn voter(mut self, program: Controller) -> QuorumBuilder {
        self.voters.push(program);
        self
    }

    /// Sets the cluster id, for two quorums with the same one. The default is random.
    pub fn cluster_id(mut self, id: Uuid) -> QuorumBuilder {
        self.cluster_id = Some(id);
        self
    }

    /// Creates a dynamic quorum: kraft.version 1, formatted with `--initial-controllers`. The default is a static
    /// quorum with `controller.quorum.voters`.
    pub fn dynamic(mut self) -> QuorumBuilder {
        self.dynamic = true;
        self
    }

    /// Sets `--release-version` for the format.
    pub fn release_version(mut self, release: &str) -> QuorumBuilder {
        self.release = Some(release.to_owned());
        self
    }

    /// Formats without `--release-version`, so that the format tool chooses the feature levels.
    pub fn default_levels(mut self) -> QuorumBuilder {
        self.release = None;
        self
    }

    /// Reserves an address for a controller that [`Quorum::add_observer`] adds later. All nodes have it among their
    /// bootstrap servers from the start, so that removed voters still find the quorum.
    pub fn joins_later(mut self) -> QuorumBuilder {
        self.joins_later += 1;
        self
    }

    /// Adds a real broker. Ids are assigned in order, from 1.
    pub fn broker(mut self, version: KafkaVersion) -> QuorumBuilder {
        self.brokers.push(version);
        self
    }

    /// Sets where the voters run, in order. Voters without a location run in the test's own network.
    pub fn places(mut self, places: Vec<NodeLocation>) -> QuorumBuilder {
        self.places = places;
        self
    }

    /// Sets where the brokers run.
    pub fn broker_place(mut self, place: NodeLocation) -> QuorumBuilder {
        self.broker_place = place;
        self
    }

    /// Adds a line to every controller's configuration.
    pub fn property(mut self, key: &str, value: &str) -> QuorumBuilder {
        self.properties.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Adds a line to the configuration of Kafka's controllers only.
    pub fn kafkas_property(mut self, key: &str, value: &str) -> QuorumBuilder {
        self.kafkas_properties.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Gives each controller a second listener with this name. See [`Node::second_address`]. Set its protocol with
    /// [`QuorumBuilder::property`].
    pub fn second_listener(mut self, name: &str) -> QuorumBuilder {
        self.second_listener = Some(name.to_owned());
        self
    }

    /// Adds an argument for the format of each controller's directory.
    pub fn format_argument(mut self, argument: &str) -> QuorumBuilder {
        self.format_arguments.push(argument.to_owned());
        self
    }

    /// Adds an option for the JVMs of the first voters and the brokers.
    pub fn jvm_option(mut self, option: &str) -> QuorumBuilder {
        self.jvm_options.push(option.to_owned());
        self
    }

    /// Sets how this test authenticates to controllers with secured listeners.
    pub fn reached_by(mut self, security: ClientSecurity) -> QuorumBuilder {
        self.security = Arc::new(security);
        self
    }

    /// Adds a line to every broker's configuration.
    pub fn broker_property(mut self, key: &str, value: &str) -> QuorumBuilder {
        self.broker_properties.insert(key.to_owned(), value.to_owned());
        self
    }

    /// Sets the number of log directories per broker. See [`Quorum::broker_directory`].
    pub fn broker_directories(mut self, count: usize) -> QuorumBuilder {
        self.broker_directories = count;
        self
    }

    /// Formats and starts everything. Returns when there is a leader and all brokers are unfenced.
    pub fn start(self) -> TestResult<Quorum> {
        let work = WorkDir::new(&self.name)?;
        let mut prng = Prng::new(seed());
        let cluster_id = self.cluster_id.unwrap_or_else(|| Uuid::random(&mut prng));
        let members: Vec<Member> = (FIRST_CONTROLLER_ID..)
            .zip(&self.voters)
            .enumerate()
            .map(|(index, (id, program))| Member {
                id,
                place: self.places.get(index).cloned().unwrap_or_default(),
                port: free_port(),
                program: *program,
                directory_id: Uuid::random(&mut prng),
            })
            .collect();
        let mut quorum = Quorum {
            cluster_id,
            controllers: BTreeMap::new(),
            brokers: BTreeMap::new(),
            epochs: EpochWatch::by(self.security.clone()),
            allowed_errors: Vec::new(),
            members,
            later_ports: (0..self.joins_later).map(|_| free_port()).collect(),
            options: self,
            prng,
            work,
        };
        for member in quorum.members.clone() {
            quorum.create_member(&member, true)?;
        }
        for node in quorum.controllers.values_mut() {
            quorum.options.jvm_options.iter().for_each(|it| node.jvm_option(it));
            node.start()?;
        }
        // A leader is elected before its first records are committed, and brokers cannot register without those.
        wait_for("a leader is active", DEADLINE, || {
            let (leader, _) = quorum.await_leader()?;
            let security = quorum.options.security.clone();
            is_active_controller(&quorum.controllers[&leader].address(), security)
        })?;
        quorum.start_brokers()?;
        Ok(quorum)
    }
}

#[derive(Clone, Debug)]
struct Member {
    id: i32,
    place: NodeLocation,
    port: u16,
    program: Controller,
    directory_id: Uuid,
}

/// Several controllers, with or without brokers. Dropping it stops all processes.
#[derive(Debug)]
pub struct Quorum {
    /// Random, unless set in the builder.
    pub cluster_id: Uuid,
    /// The controllers by id, running or not.
    pub controllers: BTreeMap<i32, Node>,
    /// The real brokers by id.
    pub brokers: BTreeMap<i32, Node>,
    /// All leaders seen so far, by epoch.
    pub epochs: EpochWatch,
    /// Error log lines that the test expects.
    pub allowed_errors: Vec<&'static str>,
    members: Vec<Member>,
    /// Reserved ports for controllers that join later.
    later_ports: Vec<u16>,
    options: QuorumBuilder,
    prng: Prng,
    // The last field, so that the folder is removed after the processes have ended.
    work: WorkDir,
}

impl Quorum {
    /// A static quorum at the feature levels of Kafka 4.3, so far without voters and brokers.
    pub fn builder(name: &str) -> QuorumBuilder {
        QuorumBuilder {
            name: name.to_owned(),
            cluster_id: None,
            voters: Vec::new(),
            dynamic: false,
            release: Some(KafkaVersion::V4_3_0.release_version().to_owned()),
            brokers: Vec::new(),
            joins_later: 0,
            places: Vec::new(),
            broker_place: NodeLocation::default(),
            broker_directories: 1,
            properties: BTreeMap::new(),
            kafkas_properties: BTreeMap::new(),
            second_listener: None,
            format_arguments: Vec::new(),
            jvm_options: Vec::new(),
            security: ClientSecurity::plaintext(),
            broker_properties: BTreeMap::new(),
        }
    }

    /// The folder with all nodes' files.
    pub fn path(&self) -> &Path {
        self.work.path()
    }

    /// `host:port` of every controller, running or not.
    pub fn addresses(&self) -> BTreeMap<i32, String> {
        self.controllers.iter().map(|(id, node)| (*id, node.address())).collect()
    }

    /// `host:port,...` of the running controllers, for `--bootstrap-controller`.
    pub fn bootstrap(&mut self) -> String {
        let running = self.controllers.values_mut().filter_map(|node| {
            let address = node.address();
            node.is_running().then_some(address)
        });
        running.collect::<Vec<_>>().join(",")
    }

    /// A controller by id.
    pub fn controller(&mut self, id: i32) -> &mut Node {
        self.controllers.get_mut(&id).unwrap_or_else(|| panic!("there is no controller {id}"))
    }

    /// The id of a controller's metadata directory.
    pub fn directory_id(&self, id: i32) -> Uuid {
        let member = self.members.iter().find(|member| member.id == id);
        member.unwrap_or_else(|| panic!("there is no controller {id}")).directory_id
    }

    /// One of a broker's log directories. The first also contains its copy of the metadata log.
    pub fn broker_directory(&self, id: i32, nth: usize) -> PathBuf {
        nth_directory(self.brokers[&id].dir(), nth)
    }

    /// Waits until every running broker sees every running broker unfenced.
    pub fn await_brokers(&mut self) -> TestResult<()> {
        await_brokers(&mut self.brokers)
    }

    /// Waits for a leader with committed records. Returns its id and its view of the quorum.
    pub fn await_leader(&mut self) -> TestResult<(i32, describe_quorum_response::PartitionData)> {
        self.await_leader_where("a controller leads", |_, _| true)
    }

    /// Waits for a leader that satisfies the check.
    pub fn await_leader_where(
        &mut self,
        what: &str,
        check: impl Fn(i32, &describe_quorum_response::PartitionData) -> bool,
    ) -> TestResult<(i32, describe_quorum_response::PartitionData)> {
        let Quorum { controllers, epochs, .. } = self;
        wait_for(what, DEADLINE, || {
            let mut seen = Vec::new();
            for node in controllers.values_mut() {
                // The test may have killed a controller. One that exited by itself is an error.
                if node.process().is_none() {
                    continue;
                }
                node.listening()?;
                match epochs.ask(node.id, &node.address()) {
                    Ok(quorum) if quorum.leader_id == node.id && quorum.high_watermark >= 0 => {
                        if check(node.id, &quorum) {
                            return Ok((node.id, quorum));
                        }
                        seen.push(format!("{}: {quorum:?}", node.id));
                    }
                    Ok(quorum) => seen.push(format!("{}: {quorum:?}", node.id)),
                    Err(error) => seen.push(format!("{}: {error}", node.id)),
                }
            }
            Err(Failure(seen.join("; ")))
        })
    }

    /// Makes this voter of a three-voter quorum the leader. The other follower misses a committed record, made by
    /// `commit`, when the leader is killed. Then Raft can only elect this voter. All three run when the method returns.
    pub fn force_leader(
        &mut self,
        wanted: i32,
        mut commit: impl FnMut() -> TestResult<()>,
    ) -> TestResult<()> {
        let (leader, _) = self.await_leader()?;
        if leader == wanted {
            return Ok(());
        }
        let others: Vec<i32> =
            self.controllers.keys().copied().filter(|id| *id != wanted && *id != leader).collect();
        for id in &others {
            self.controller(*id).kill();
        }
        commit()?;
        self.await_caught_up(&[wanted])?;
        let (leader, _) = self.await_leader()?;
        if leader != wanted {
            self.controller(leader).kill();
        }
        for id in &others {
            self.controller(*id).start()?;
        }
        self.await_leader_where(&format!("{wanted} leads"), |id, _| id == wanted)?;
        if leader != wanted {
            self.controller(leader).start()?;
        }
        Ok(())
    }

    /// Waits until these voters have everything that was committed at the time of the call. Returns that offset.
    pub fn await_caught_up(&mut self, voters: &[i32]) -> TestResult<i64> {
        let (_, quorum) = self.await_leader()?;
        let target = quorum.high_watermark;
        let what = format!("{voters:?} have acknowledged offset {target}");
        self.await_leader_where(&what, |_, quorum| {
            quorum.high_watermark >= target
                && voters.iter().all(|id| {
                    let of = quorum.current_voters.iter().find(|voter| voter.replica_id == *id);
                    of.is_some_and(|voter| voter.log_end_offset >= target)
                })
        })?;
        Ok(target)
    }

    /// Waits until the leader has these voters, given in ascending order.
    pub fn await_voters(&mut self, wanted: &[i32]) -> TestResult<()> {
        let has_them = self.await_leader_where(&format!("voters are {wanted:?}"), |_, quorum| {
            let mut ids: Vec<i32> = quorum.current_voters.iter().map(|it| it.replica_id).collect();
            ids.sort_unstable();
            ids == wanted
        });
        has_them.map(drop)
    }

    /// Kills all controllers.
    pub fn kill_controllers(&mut self) {
        self.controllers.values_mut().for_each(Node::kill);
    }

    /// Adds a controller, formatted without initial controllers. It runs as an observer.
    pub fn add_observer(&mut self, program: Controller) -> TestResult<i32> {
        let id = FIRST_CONTROLLER_ID + i32::try_from(self.members.len()).unwrap_or(i32::MAX);
        let directory_id = Uuid::random(&mut self.prng);
        let port = self.later_ports.pop().ok_or_else(|| {
            Failure::new("this quorum was not built for one more: QuorumBuilder::joins_later")
        })?;
        let member = Member { id, place: NodeLocation::default(), port, program, directory_id };
        self.members.push(member.clone());
        self.create_member(&member, false)?;
        self.controller(id).start()?;
        // Kafka's controller fetches before it listens, and a controller that cannot be reached does not become a
        // voter.
        wait_for("the new controller listens", DEADLINE, || self.controller(id).listening())?;
        self.read_directory_id(id)?;
        Ok(id)
    }

    /// Kills a controller and restarts it with an empty disk, formatted as a controller that has yet to join.
    pub fn lose_disk(&mut self, id: i32) -> TestResult<()> {
        self.controller(id).kill();
        let dir = self.controllers[&id].dir.clone();
        fs::remove_dir_all(&dir).map_err(|e| Failure(format!("{}: {e}", dir.display())))?;
        self.format(&self.controllers[&id], false)?;
        self.read_directory_id(id)?;
        self.controller(id).start()?;
        wait_for("it listens again", DEADLINE, || self.controller(id).listening())
    }

    /// Reads the directory id, which the format tool chooses unless it gets one.
    fn read_directory_id(&mut self, id: i32) -> TestResult<()> {
        let file = self.controllers[&id].dir.join("meta.properties");
        let text = fs::read_to_string(&file)
            .map_err(|e| Failure(format!("cannot read {}: {e}", file.display())))?;
        let given = text.lines().find_map(|line| line.strip_prefix("directory.id="));
        let given = given.and_then(|id| id.replace('\\', "").parse().ok());
        let given: Uuid =
            given.ok_or_else(|| Failure(format!("no directory.id in {}", file.display())))?;
        if let Some(member) = self.members.iter_mut().find(|member| member.id == id) {
            member.directory_id = given;
        }
        Ok(())
    }

    /// Runs one of Kafka's tools with exactly these arguments.
    pub fn tool(&self, version: KafkaVersion, tool: Tool, args: &[&str]) -> TestResult<ToolOutput> {
        Toolbox { version, dir: self.path() }.run(tool, args, "")
    }

    /// Runs one of Kafka's tools with exactly these arguments and this standard input.
    pub fn tool_with_input(
        &self,
        version: KafkaVersion,
        tool: Tool,
        args: &[&str],
        input: &str,
    ) -> TestResult<ToolOutput> {
        Toolbox { version, dir: self.path() }.run(tool, args, input)
    }

    /// Starts one of Kafka's tools in the background.
    pub fn start_tool(
        &self,
        version: KafkaVersion,
        tool: Tool,
        args: &[&str],
    ) -> TestResult<RunningTool> {
        Toolbox { version, dir: self.path() }.start(tool, args)
    }

    /// Runs `quorate` with exactly these arguments.
    pub fn quorate(&self, args: &[&str]) -> TestResult<ToolOutput> {
        crate::run_quorate(args)
    }

    /// Ends a successful test: checks all logs for errors, stops all processes and removes the files.
    pub fn finish(mut self) -> TestResult<()> {
        for node in self.controllers.values().chain(self.brokers.values()) {
            node.scan_log(&self.allowed_errors)?;
        }
        self.kill_all();
        self.work.succeeded();
        Ok(())
    }

    /// Stops all processes and removes the files, without checking the logs.
    pub fn discard(mut self) {
        self.kill_all();
        self.work.succeeded();
    }

    fn kill_all(&mut self) {
        for node in self.brokers.values_mut().chain(self.controllers.values_mut()) {
            node.kill();
        }
    }

    fn start_brokers(&mut self) -> TestResult<()> {
        let versions = self.options.brokers.clone();
        for (id, version) in (1..).zip(&versions) {
            let (port, name) = (free_port(), format!("broker-{id}"));
            let dir = self.path().join(&name);
            let place = self.options.broker_place.clone();
            let mut all = self.quorum_properties();
            all.extend(broker_properties(id, &place, port, &dir, versions.len()));
            let count = self.options.broker_directories;
            let directories: Vec<PathBuf> = (0..count).map(|at| nth_directory(&dir, at)).collect();
            let listed = directories.iter().map(|it| it.display().to_string()).collect::<Vec<_>>();
            all.insert("log.dirs".to_owned(), listed.join(","));
            all.extend(self.options.broker_properties.clone());
            let program = Controller::Java(*version).program();
            let mut node = Node::new(self.path(), &name, id, port, program, &lines(&all))?;
            node.place = place;
            for directory in &directories {
                format_broker(id, directory, self.cluster_id, Uuid::random(&mut self.prng))?;
            }
            self.options.jvm_options.iter().for_each(|it| node.jvm_option(it));
            node.start()?;
            self.brokers.insert(id, node);
        }
        await_brokers(&mut self.brokers)
    }

    fn create_member(&mut self, member: &Member, first: bool) -> TestResult<()> {
        let name = format!("controller-{}", member.id);
        let dir = self.path().join(&name);
        let mut all = self.quorum_properties();
        all.extend(controller_properties(member.id, &member.place, member.port, &dir));
        // Kafka's controllers ignore this setting. It is always set, because a test may switch the program.
        let http = (member.place.bind_host(), free_port());
        all.insert("quorate.http.listener".to_owned(), format!("{}:{}", http.0, http.1));
        let second_port = self.options.second_listener.as_ref().map(|name| {
            let port = free_port();
            for key in ["listeners", "advertised.listeners"] {
                let listeners = all.get_mut(key).expect("every controller has one");
                listeners.push_str(&format!(",{name}://{}:{port}", member.place.bind_host()));
            }
            all.insert("controller.listener.names".to_owned(), format!("CONTROLLER,{name}"));
            port
        });
        all.extend(self.options.properties.clone());
        if matches!(member.program, Controller::Java(_)) {
            all.extend(self.options.kafkas_properties.clone());
        }
        let program = member.program.program();
        let mut node =
            Node::new(self.path(), &name, member.id, member.port, program, &lines(&all))?;
        node.place = member.place.clone();
        node.http_port = Some(http.1);
        node.second_port = second_port;
        self.format(&node, first)?;
        self.controllers.insert(member.id, node);
        Ok(())
    }

    fn format(&self, node: &Node, first: bool) -> TestResult<()> {
        let voters = self.members.iter().map(|member| {
            let (host, port) = (member.place.advertised_host(), member.port);
            format!("{}@{host}:{port}:{}", member.id, member.directory_id)
        });
        let voters = voters.collect::<Vec<_>>().join(",");
        let mut flags: Vec<&str> = match (first, self.options.dynamic) {
            (false, _) => vec!["--no-initial-controllers"],
            (true, true) => vec!["--initial-controllers", &voters],
            (true, false) => vec![],
        };
        flags.extend(self.options.format_arguments.iter().map(String::as_str));
        format_controller(node, self.cluster_id, self.options.release.as_deref(), &flags)
    }

    fn quorum_properties(&self) -> Properties {
        let address =
            |member: &Member| format!("{}:{}", member.place.advertised_host(), member.port);
        if self.options.dynamic {
            let later = self.later_ports.iter().map(|port| format!("127.0.0.1:{port}"));
            let all: Vec<String> = self.members.iter().map(address).chain(later).collect();
            quorum_properties("controller.quorum.bootstrap.servers", all.join(","))
        } else {
            let voter = |member: &Member| format!("{}@{}", member.id, address(member));
            let all: Vec<String> = self.members.iter().map(voter).collect();
            quorum_properties("controller.quorum.voters", all.join(","))
        }
    }
}

fn nth_directory(first: &Path, nth: usize) -> PathBuf {
    match nth {
        0 => first.to_owned(),
        _ => PathBuf::from(format!("{}-{nth}", first.display())),
    }
}

impl Drop for Quorum {
    fn drop(&mut self) {
        self.kill_all();
    }
}
