//! Formatting, starting and ending controllers.

use super::host::{Host, Process, Setup};
use super::network::host_name;
use super::{CLUSTER, Down, PORT, SimEvent, World};
use crate::Voters;
use crate::disk::SimDisk;
use quorate_base::{NodeId, OffsetAndEpoch, Prng, ReplicaKey, Time, UnusedLog, Uuid};
use quorate_config::ControllerSettings;
use quorate_controller::{ControllerConfig, OwnRegistration, PARTITIONS_PER_STEP};
use quorate_metadata::{Image, Listener, Str};
use quorate_node::{Node, NodeConfig, SnapshotPolicy};
use quorate_node_io::{SnapshotManager, VoteFiles, recover};
use quorate_protocol::control::{Voter, VoterEndpoint};
use quorate_protocol::features::{self, MetadataVersion};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{KStr, MetadataRecord};
use quorate_raft::Endpoint;
use quorate_storage::{
    CommittedStore, Disk, ElectionState, FormatSpec, InitialVoters, LogConfig, METADATA_DIR,
    MemDisk, NodeDir, NodeDirConfig, QUORUM_STATE, QuorumStateVersion, SnapshotVoters, Snapshots,
    StorageError, VOTE, VoteStore, format, open_node_dir,
};
use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The log directory of each controller.
pub const ROOT: &str = "/data";
const KRAFT_VERSION: (&str, (i16, i16)) = ("kraft.version", (0, 1));

/// The first directory of a node; later ones are drawn.
fn first_directory(id: NodeId) -> Uuid {
    Uuid::from_u128(0xd000_0000_0000_0000_0000 + u128::from(id.0.unsigned_abs()))
}

impl World {
    /// A new machine with a formatted disk.
    pub(super) fn format_host(&mut self, id: NodeId) {
        let is_voter = id <= NodeId(self.options.voter_count);
        let initial_voters = match self.options.voters {
            Voters::Dynamic if is_voter => InitialVoters::Explicit(
                self.options.voter_ids().map(|it| self.with_second_listener(voter(it))).collect(),
            ),
            _ => InitialVoters::None,
        };
        self.add_host(id, Setup::right(id), initial_voters);
    }

    /// A machine of another cluster, whose voters are these machines with these node ids.
    pub fn add_stranger(&mut self, id: NodeId, setup: Setup, members: &[(NodeId, NodeId)]) {
        let voters = members.iter().map(|(machine, node_id)| {
            let directory_id = Some(first_directory(*machine));
            Voter { key: ReplicaKey { id: *node_id, directory_id }, ..voter(*machine) }
        });
        let voters = match setup.foreign_voters {
            Some(_) => InitialVoters::None,
            None => InitialVoters::Explicit(voters.collect()),
        };
        self.add_host(id, setup, voters);
    }

    fn add_host(&mut self, id: NodeId, setup: Setup, initial_voters: InitialVoters) {
        let disk = MemDisk::new();
        let directory_id = self.format_disk(&disk, setup.node_id, initial_voters);
        let drift = self.options.drift_ppm;
        let rate_ppm = 1_000_000 - drift + self.prng.below(2 * drift + 1);
        let host = Host {
            id,
            directory_id,
            disk,
            process: None,
            life: 0,
            down: Down::Process,
            frozen_until: None,
            wall_offset_ms: 0,
            rate_ppm,
            last_line: None,
            counts: false,
            disk_ails: false,
            stalled_until: None,
            sync_delay: Duration::ZERO,
            hangs_until: None,
            setup,
            is_mistaken: false,
            off_until: None,
            is_gone: false,
            downloads_from: None,
        };
        self.hosts.insert(id, host);
    }

    /// The disk is lost, and a new one formatted, under a new directory id if the quorum uses directory ids.
    pub fn replace_disk(&mut self, id: NodeId) {
        self.replace_disk_with(id, InitialVoters::None);
    }

    /// The disk is lost, and a new one formatted like that.
    pub fn replace_disk_with(&mut self, id: NodeId, initial_voters: InitialVoters) {
        let disk = MemDisk::new();
        let node_id = self.hosts[&id].setup.node_id;
        let directory_id = self.format_disk(&disk, node_id, initial_voters);
        let host = self.hosts.get_mut(&id).expect("it exists");
        assert!(host.process.is_none(), "the disk of a running process is not replaced");
        host.disk = disk;
        host.downloads_from = None;
        host.counts = false;
        host.disk_ails = false;
        host.directory_id = directory_id;
        self.invariants.disk_lost(id);
        self.note(&format!("c{id}"), "gets a new, empty disk");
    }

    /// The disk of an observer is replaced: no node relies on it.
    pub fn replace_observer_disk(&mut self, id: NodeId) {
        let lost = self.invariants.of(id).take_lost();
        self.replace_disk(id);
        self.invariants.of(id).set_lost(lost);
    }

    /// The disk is lost, and a backup restored to a new one, as `quorate restore` does. A static quorum ignores `voters`.
    pub fn replace_disk_with_backup(
        &mut self,
        id: NodeId,
        voters: Vec<Voter>,
        at: OffsetAndEpoch,
        image: &Image,
    ) {
        let initial_voters = match self.options.voters {
            Voters::Dynamic => InitialVoters::Explicit(voters.clone()),
            Voters::Static => InitialVoters::None,
        };
        let snapshot_voters = match self.options.voters {
            Voters::Dynamic => SnapshotVoters::Dynamic { kraft_version: 1, voters },
            Voters::Static => SnapshotVoters::Static,
        };
        self.replace_disk_with(id, initial_voters);
        let (root, dir) = (Path::new(ROOT), Path::new(ROOT).join(METADATA_DIR));
        let disk: Arc<dyn Disk> = Arc::new(self.hosts[&id].disk.clone());
        disk.create_dir_all(&dir).expect("a healthy disk");
        let now_ms = self.wall_ms();
        let snapshots = Snapshots::new(disk.clone(), &dir);
        let writer = snapshots.create(at, now_ms, now_ms, &snapshot_voters, &mut self.prng);
        let mut writer = writer.expect("a healthy disk");
        for (record, version) in image.to_records() {
            let value = record.encode_framed(version).expect("an image's records can be written");
            writer.append(value).expect("a healthy disk");
        }
        writer.finish().expect("a healthy disk");
        let unused = Some(UnusedLog::Restored);
        let state = ElectionState { epoch: at.epoch, unused, ..ElectionState::default() };
        let votes = VoteStore::new(disk.clone(), root, &dir);
        votes.save(&state, QuorumStateVersion::V1).expect("a healthy disk");
        CommittedStore::new(disk.clone(), root).save(at).expect("a healthy disk");
        disk.sync_dir(Path::new("/")).expect("a healthy disk");
    }

    /// How a machine opens its directory.
    pub fn dir_config(&self, id: NodeId) -> NodeDirConfig {
        NodeDirConfig {
            root: ROOT.into(),
            other_roots: Vec::new(),
            node_id: self.hosts[&id].setup.node_id,
            cluster_id: Some(CLUSTER.to_owned()),
            log: LogConfig { segment_bytes: self.options.segment_bytes, segment_ms: i64::MAX },
        }
    }

    fn format_disk(&mut self, disk: &MemDisk, id: NodeId, initial_voters: InitialVoters) -> Uuid {
        let spec = FormatSpec {
            cluster_id: CLUSTER.to_owned(),
            node_id: id,
            directories: vec![ROOT.into()],
            metadata_directory: ROOT.into(),
            initial_voters,
            bootstrap_records: self
                .bootstrap_records()
                .iter()
                .map(|record| record.encode_framed(0).expect("version 0 holds it"))
                .collect(),
            ignore_formatted: false,
            replaces_disk: false,
        };
        let dyn_disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let now_ms = self.wall_ms();
        let done = format(&dyn_disk, &spec, now_ms, &mut self.prng).expect("an empty disk");
        // Syncs the formatted files, as if formatting was long ago.
        disk.sync_dir(Path::new("/")).expect("a healthy disk");
        done[0].meta.directory_id.expect("just given")
    }

    fn bootstrap_records(&self) -> Vec<MetadataRecord> {
        let newest = MetadataVersion::LATEST_PRODUCTION.level();
        let level = |name: &str, feature_level| {
            let name = KStr::from(name);
            let record = FeatureLevelRecord { name, feature_level, ..Default::default() };
            MetadataRecord::FeatureLevel(record)
        };
        let mut records =
            vec![level("metadata.version", self.options.metadata_level.unwrap_or(newest))];
        if self.options.elr_with_min_insync.is_some() {
            records.push(level("eligible.leader.replicas.version", 1));
        }
        records
    }

    /// Where the log would end if the machine started with this disk.
    pub fn log_end_on(&self, id: NodeId, disk: &quorate_storage::MemDisk) -> Option<i64> {
        let (disk, config) = (Arc::new(disk.fork()), self.dir_config(id));
        let dir = open_node_dir(disk, &config, &mut Prng::new(0), self.wall_ms()).ok()?;
        Some(recover(&dir).ok()?.raft.log.end.offset)
    }

    /// Starts the process of a machine. It may die while it starts.
    pub(super) fn boot(&mut self, id: NodeId) {
        let host = &self.hosts[&id];
        let is_off = host.is_gone || host.off_until.is_some_and(|until| until > self.now);
        if host.process.is_some() || is_off {
            return;
        }
        self.note_start(id);
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.life += 1;
        host.frozen_until = None;
        host.last_line = None;
        host.disk_ails = host.disk.is_failing();
        if self.prng.chance(self.options.start_script_per_mille, 1000) {
            self.run_start_script(id);
        }
        let crash_per_op = if self.healed { 0 } else { self.options.crash_per_disk_op };
        let mut prng = Prng::new(self.prng.next_u64());
        let inner = self.hosts[&id].disk.clone();
        let disk = SimDisk::new(inner, Prng::new(prng.next_u64()), crash_per_op);
        let now_ms = self.wall_ms();
        let config = self.dir_config(id);
        let opened = open_node_dir(Arc::new(disk.clone()), &config, &mut prng, now_ms)
            .and_then(|dir| recover(&dir).map(|recovered| (dir, recovered)));
        let (dir, mut recovered) = match opened {
            Ok(opened) => opened,
            Err(error) => return self.storage_failed(id, &disk, "while it starts", &error),
        };
        if dir.directory_id != self.hosts[&id].directory_id {
            panic!("c{id} has another directory id than it was formatted with");
        }
        if self.options.without_pre_vote.contains(&id) {
            // Such a controller does not check whether its empty disk was lost: it votes at once.
            recovered.raft.quorum_state.get_or_insert_default();
        }
        if (self.has(crate::Mutant::VoteForgotten) || self.options.without_pre_vote.contains(&id))
            && let Some(state) = &mut recovered.raft.quorum_state
        {
            state.votes_lost = false;
            state.voters_outdated = false;
        }
        // It may have died while a snapshot was replacing its log. This start then finishes the replacement.
        let source = self.hosts[&id].downloads_from;
        let is_static_observer = self.options.voters == Voters::Static
            && !self.options.voter_ids().any(|it| it == self.hosts[&id].setup.node_id);
        let changes_quorum = is_static_observer && source != Some(self.invariants.quorum_of(id));
        if let Some(snapshot) = dir.newest_snapshot
            && source.is_some()
            && dir.reader.log_start() == snapshot.offset
            && (self.invariants.of(id).holds_nothing(id)
                || changes_quorum && self.invariants.of(id).ends_before(id, snapshot))
        {
            let is_kept = self.keeps_replaced_log(id, snapshot);
            self.invariants.installed(id, source, snapshot, is_static_observer, is_kept);
        }
        self.invariants.of(id).recovered(id, &dir.reader, dir.newest_snapshot, &recovered);
        let node_config = self.node_config(id, &dir, prng.next_u64());
        let NodeDir { log, reader, snapshots, votes, committed_store, lock, .. } = dir;
        let mut actions = Vec::new();
        let now = quorate_base::Now { time: Time::ZERO, wall_ms: now_ms };
        let node = Node::new(node_config, recovered, now, &mut actions);
        let started = self.now;
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.process = Some(Process {
            node,
            disk,
            log,
            reader,
            desk: SnapshotManager::new(snapshots, prng, now_ms),
            votes: VoteFiles(votes),
            committed: committed_store,
            unsaved_mark: None,
            _lock: lock,
            started,
            rate_ppm: host.rate_ppm,
            timer: None,
            timer_generation: 0,
            replies: BTreeMap::new(),
            most_partitions: 0,
            next_token: 1,
            queued: VecDeque::new(),
            disk_busy: false,
            written: None,
            generation: 0,
            snapshot_jobs: VecDeque::new(),
            disk_gone: false,
            ending: false,
            snapshot_busy: false,
            rejected_snapshots: 0,
            queue_time: started,
            published: [None, None],
            view: None,
        });
        self.carry_out(id, actions, "starts");
    }

    /// What some start scripts do on every start.
    fn run_start_script(&mut self, id: NodeId) {
        let forget = self.has(crate::Mutant::VoteForgotten);
        let disk = &self.hosts[&id].disk;
        let quorum_state = Path::new(ROOT).join(METADATA_DIR).join(QUORUM_STATE);
        if disk.remove(&quorum_state).is_ok() {
            if forget {
                disk.remove(&Path::new(ROOT).join(VOTE)).expect("both homes are there");
            }
            self.note(&format!("c{id}"), "a start script deletes quorum-state");
        }
    }

    /// Handles a storage failure that ends the process. Either the process died during the operation, or the disk is
    /// faulty. Any other cause is a violation.
    pub(super) fn storage_failed(
        &mut self,
        id: NodeId,
        disk: &SimDisk,
        when: &str,
        error: &StorageError,
    ) {
        if disk.is_dead() {
            return self.crash(id, &format!("dies within a disk operation {when}"));
        }
        if self.hosts[&id].is_mistaken {
            return self.gives_up(id, &error.to_string());
        }
        self.assert_disk_ails(id, when, &error.to_string());
        self.stop(id, &format!("stops, as its disk fails {when}: {error}"));
    }

    pub(super) fn assert_disk_ails(&self, id: NodeId, when: &str, why: &str) {
        assert!(self.hosts[&id].disk_ails, "c{id}'s storage fails {when} on a healthy disk: {why}");
    }

    /// The process ends by itself, and something starts it again.
    pub(super) fn stop(&mut self, id: NodeId, why: &str) {
        self.end_process(id, false, why);
        let pause = Duration::from_millis(1 + self.prng.below(3000));
        self.schedule_in(pause, SimEvent::Boot { node: id });
    }

    /// The process dies: power failure or kill, with the probabilities in the options.
    pub fn crash(&mut self, id: NodeId, why: &str) {
        let power = self.prng.chance(self.options.power_failure_per_mille, 1000);
        self.end_process(id, power, why);
        let restart = Duration::from_millis(1 + self.prng.below(3000));
        self.schedule_in(restart, SimEvent::Boot { node: id });
    }

    /// Ends a process, if one runs.
    pub fn end_process(&mut self, id: NodeId, power_failure: bool, why: &str) {
        let host = self.hosts.get_mut(&id).expect("it exists");
        host.life += 1;
        host.frozen_until = None;
        host.last_line = None;
        if let Some(process) = host.process.take() {
            process.disk.kill();
            let last_copy = self.invariants.of(id).last_copy();
            if let Some(last_copy) = last_copy.filter(|_| process.unsaved_mark.is_some()) {
                last_copy.could_not_save(id);
            }
        }
        host.down = if power_failure { Down::Machine } else { Down::Process };
        if power_failure {
            // What was being written back may have arrived in any order.
            if self.prng.chance(1, 2) {
                host.disk.crash_in_any_order(&mut self.prng);
            } else {
                host.disk.crash(&mut self.prng);
            }
        }
        let down = self.hosts[&id].down;
        let how = if power_failure { "power failure" } else { "killed" };
        self.note(&format!("c{id}"), &format!("DOWN ({how}): {why}"));
        self.drop_calls(id, down);
    }

    fn node_config(&self, id: NodeId, dir: &NodeDir, seed: u64) -> NodeConfig {
        NodeConfig {
            raft: self.raft_config(id, dir.directory_id, seed),
            controller: self.controller_config(id, seed),
            snapshots: SnapshotPolicy {
                max_bytes_between: self.options.snapshot_bytes,
                max_interval: self.options.snapshot_interval,
            },
            tail_max_bytes: self.options.tail_bytes,
        }
    }

    fn raft_config(&self, id: NodeId, directory_id: Uuid, seed: u64) -> quorate_raft::Config {
        let options = &self.options;
        let setup = &self.hosts[&id].setup;
        let mut config = quorate_raft::Config::new(setup.node_id, directory_id, CLUSTER);
        config.listeners = self.listeners(id, seed);
        let all: Vec<NodeId> = options.voter_ids().collect();
        let servers = setup.servers.as_ref().unwrap_or(&all).iter();
        let servers = servers.map(|id| (self.current_host(*id), PORT));
        if let Some(voters) = &setup.foreign_voters {
            let voters = voters.iter().map(|(machine, id)| (*id, host_name(*machine), PORT));
            config.static_voters = Some(voters.collect());
        } else if options.voters == Voters::Dynamic || setup.servers.is_some() {
            config.bootstrap_servers = servers.collect();
        } else {
            let voters = setup.static_voters.as_ref().unwrap_or(&all).iter();
            config.static_voters = Some(voters.map(|id| (*id, host_name(*id), PORT)).collect());
        }
        if setup.is_broker {
            config.is_controller = false;
            config.listeners.clear();
        }
        for timeout in [
            &mut config.election_timeout,
            &mut config.election_backoff_max,
            &mut config.fetch_timeout,
            &mut config.request_timeout,
        ] {
            *timeout = *timeout * options.timeout_percent / 100;
        }
        // Kafka's leaders hold fetches for 500 ms, which the fetch timeout must clearly exceed.
        config.fetch_timeout = config.fetch_timeout.max(Duration::from_millis(1200));
        config.fetch_max_bytes = options.fetch_max_bytes;
        config.fetch_snapshot_max_bytes = options.snapshot_chunk_bytes;
        config.fast_failover = options.fast_failover;
        config.auto_join = options.auto_join && options.voters == Voters::Dynamic;
        if options.seed % 8 < 4 {
            // As if it had been running for two days.
            config.epoch_credit = 100_000;
        }
        config.seed = seed;
        config.secret_seed = !seed;
        #[cfg(feature = "mutants")]
        if let Some(crate::Mutant::Raft(mutant)) = options.mutant {
            config.mutant = Some(mutant);
        }
        config
    }

    fn controller_config(&self, id: NodeId, seed: u64) -> ControllerConfig {
        let supported: BTreeMap<Str, (i16, i16)> = features::advertised()
            .filter(|(name, ..)| *name != KRAFT_VERSION.0)
            .map(|(name, min, max)| (Str::from(name), (min, max)))
            .collect();
        let mut registered = supported.clone();
        registered.insert(Str::from(KRAFT_VERSION.0), KRAFT_VERSION.1);
        let listener = |it: Endpoint| Listener {
            name: Str::from(it.name),
            host: Str::from(it.host),
            port: it.port,
            security_protocol: 0,
        };
        ControllerConfig {
            node_id: self.hosts[&id].setup.node_id,
            directory_id: self.hosts[&id].directory_id,
            cluster_id: Str::from(CLUSTER),
            own_registration: OwnRegistration {
                incarnation_id: Uuid::random(&mut Prng::new(!seed)),
                listeners: self.listeners(id, seed).into_iter().map(listener).collect(),
                features: registered,
            },
            supported_features: supported,
            partitions_per_step: self.options.storm_step.unwrap_or(PARTITIONS_PER_STEP),
            bootstrap_records: self.bootstrap_records(),
            settings: ControllerSettings {
                min_insync_replicas: self.options.elr_with_min_insync.unwrap_or(1),
                ..ControllerSettings::default()
            },
            ..ControllerConfig::default()
        }
    }
}

/// An initial voter, as `--initial-controllers` names it.
pub fn voter(id: NodeId) -> Voter {
    Voter {
        key: ReplicaKey { id, directory_id: Some(first_directory(id)) },
        endpoints: vec![VoterEndpoint {
            name: "CONTROLLER".into(),
            host: host_name(id),
            port: PORT,
        }],
        min_kraft_version: 0,
        max_kraft_version: 1,
    }
}
