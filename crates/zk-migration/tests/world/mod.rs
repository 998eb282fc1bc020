//! Three drivers with models of the log, ZooKeeper and the brokers. It checks the rules of a migration at every write and
//! request.

pub mod broker;
pub mod changes;
pub mod zookeeper;

use broker::Broker;
use quorate_base::{Epoch, NodeId, Now, Time, Uuid};
use quorate_metadata::{Image, Str, ZkMigration, ZooKeeperCopy};
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::{FeatureLevelRecord, RegisterControllerRecord};
use quorate_zk_migration::{
    Action, BrokerResponse, Driver, DriverConfig, Event, PasswordCipher, QuorumState, Status,
    WriteError,
};
use quorate_zookeeper::{MigrationNode, Write, comparable_quorum, path};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use zookeeper::ZooKeeper;

pub const BROKERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const VOTERS: [NodeId; 3] = [NodeId(3000), NodeId(3001), NodeId(3002)];

/// The recorded passwords cannot be decrypted, so they count as plain.
struct Brackets;

impl PasswordCipher for Brackets {
    fn decrypt(&self, stored: &str) -> Result<String, String> {
        match stored.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
            Some(password) => Ok(password.to_owned()),
            None if stored.contains("salt:") => Ok("recorded".to_owned()),
            None => Err("wrong secret".to_owned()),
        }
    }

    fn encrypt(&self, password: &str) -> Result<String, String> {
        Ok(format!("[{password}]"))
    }
}

/// What happens to a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fate {
    Done,
    /// It never arrives.
    Lost,
    /// It is carried out, but the response is lost.
    Unanswered,
    /// It fails, and a write arrives later.
    Late,
}

/// The image, the end of the log, the epoch, and the starts of all epochs.
pub type Backup = (Image, i64, Epoch, Vec<(i64, Epoch)>);

pub struct Controller {
    driver: Driver,
    /// The state that it has seen last. It may have lost its leadership since.
    state: Option<ZkMigration>,
    image: Image,
    /// The epoch in which it acts as the leader.
    active: Option<Epoch>,
    /// Reads and writes, in order.
    pub to_zookeeper: VecDeque<Action>,
    to_brokers: BTreeMap<NodeId, Action>,
    copy: Option<(Epoch, ZooKeeperCopy)>,
    refused_copies: u64,
    /// The topics that were committed when it began to instruct brokers, and the epoch. It cannot know which of them brokers have.
    inherited: Option<(Epoch, Image)>,
}

pub struct World {
    pub now: Now,
    pub zookeeper: ZooKeeper,
    pub brokers: BTreeMap<NodeId, Broker>,
    pub controllers: Vec<Controller>,
    /// The committed metadata, and the end of the log.
    pub image: Image,
    pub end: i64,
    pub leader: usize,
    pub epoch: Epoch,
    pub epoch_starts: Vec<(i64, Epoch)>,
    /// The brokers that send their heartbeats to this quorum.
    pub heard_brokers: Vec<NodeId>,
    pub late_writes: Vec<Vec<Write>>,
    /// A broker has been the controller since the last copy was read.
    pub is_outdated: bool,
    /// The replicas that the log has taken from their brokers at some time.
    removed: BTreeSet<(NodeId, Uuid, i32)>,
    /// The new topics whose settings ZooKeeper has never had.
    unstored: BTreeMap<Uuid, Str>,
    /// The setting of controllers that start from now on.
    pub has_authorizer: bool,
    /// Whether those controllers would deny each other if the metadata had an ACL.
    pub acls_lock_out: bool,
    pub log: Vec<String>,
    /// How many writes have changed metadata.
    pub metadata_writes: usize,
}

impl World {
    /// A new quorum next to a recorded cluster, with all nodes registered.
    pub fn new(recorded: &str) -> World {
        let mut zookeeper = ZooKeeper::recorded(recorded);
        zookeeper.put("/brokers/ids/3", &zookeeper.text("/brokers/ids/2"));
        let mut world = World {
            now: Now { time: Time::from_millis(1), wall_ms: 1 },
            zookeeper,
            brokers: BTreeMap::new(),
            controllers: Vec::new(),
            image: Image::empty(),
            end: 0,
            leader: 0,
            epoch: 0,
            epoch_starts: Vec::new(),
            heard_brokers: BROKERS.into(),
            late_writes: Vec::new(),
            is_outdated: false,
            removed: BTreeSet::new(),
            unstored: BTreeMap::new(),
            has_authorizer: true,
            acls_lock_out: false,
            log: Vec::new(),
            metadata_writes: 0,
        };
        world.format();
        world
    }

    /// Replaces the quorum by a new one, and restarts the brokers.
    pub fn format(&mut self) {
        (self.image, self.end, self.leader, self.epoch) = (Image::empty(), 1, 0, 1);
        self.controllers = (0..VOTERS.len()).map(|at| self.new_controller(at)).collect();
        self.brokers = BROKERS.map(|id| (id, Broker::default())).into();
        self.late_writes.clear();
        self.epoch_starts = vec![(0, 1)];
        let name = "metadata.version".into();
        let version = FeatureLevelRecord { name, feature_level: 21, ..Default::default() };
        let voters = VOTERS.map(|id| {
            let controller_id = id.0;
            RegisterControllerRecord {
                controller_id,
                zk_migration_ready: true,
                ..Default::default()
            }
            .into()
        });
        let brokers = BROKERS.map(|id| changes::registration(id, 0, false));
        let first = [version.into(), ZkMigration::BeforeCopy.to_record()];
        self.commit([&first[..], &voters, &brokers].concat());
        self.publish(0);
    }

    fn new_controller(&self, at: usize) -> Controller {
        let acls_lock_out = self.acls_lock_out;
        let config = DriverConfig {
            node_id: VOTERS[at],
            cluster_id: "1GVRmYuRTxGrsI3xbqr6tA".to_owned(),
            listener: "PLAINTEXT".into(),
            has_authorizer: self.has_authorizer,
            has_no_ops: true,
            cipher: Box::new(Brackets),
            lockout: Box::new(move |before, after, _| {
                match acls_lock_out && after.acls.len() > before.acls.len() {
                    true => Err("locked out".to_owned()),
                    false => Ok(()),
                }
            }),
        };
        Controller {
            driver: Driver::new(config, self.now.time.as_nanos()),
            state: None,
            image: Image::empty(),
            active: None,
            to_zookeeper: VecDeque::new(),
            to_brokers: BTreeMap::new(),
            copy: None,
            refused_copies: 0,
            inherited: None,
        }
    }

    pub fn is_copied(&self) -> bool {
        self.image.zk_migration == Some(ZkMigration::DualWrite)
    }

    pub fn commit(&mut self, records: Vec<MetadataRecord>) {
        let before = self.image.clone();
        for record in records {
            self.image.apply(&record).unwrap();
            self.end += 1;
        }
        let diff = before.diff(&self.image);
        let created = diff.topics().filter(|it| it.old.is_none()).filter_map(|it| it.new);
        self.unstored.extend(created.map(|it| (it.id, it.name.clone())));
        self.note_stored_topics();
        for change in before.diff(&self.image).partitions() {
            let had = change.old.into_iter().flat_map(|it| it.replicas());
            let lost = had.filter(|id| !change.new.is_some_and(|it| it.is_on(**id)));
            self.removed.extend(lost.map(|id| (*id, change.key.0, change.key.1)));
        }
    }

    fn note_stored_topics(&mut self) {
        let tree = &self.zookeeper.tree;
        self.unstored.retain(|_, name| !tree.contains_key(&format!("/config/topics/{name}")));
    }

    /// The leader's metrics.
    pub fn status(&self) -> Status {
        self.controllers[self.leader].driver.status()
    }

    /// Starts all controllers with a copy of their directories. They have not elected a leader yet.
    pub fn restore(&mut self, backup: Backup) {
        (self.image, self.end, self.epoch, self.epoch_starts) = backup;
        self.controllers = (0..VOTERS.len()).map(|at| self.new_controller(at)).collect();
    }

    pub fn backup(&self) -> Backup {
        (self.image.clone(), self.end, self.epoch, self.epoch_starts.clone())
    }

    /// Tells a controller the state of the quorum.
    pub fn publish(&mut self, at: usize) {
        self.controllers[at].state = self.image.zk_migration;
        self.controllers[at].image = self.image.clone();
        self.controllers[at].active = (at == self.leader).then_some(self.epoch);
        let state = QuorumState {
            image: self.image.clone(),
            offset: self.end,
            active: self.controllers[at].active,
            epoch_starts: self.epoch_starts[..].into(),
            voters: VOTERS.into(),
            heard_brokers: self.heard_brokers.clone(),
            refused_copies: self.controllers[at].refused_copies,
        };
        self.step(at, Event::Quorum(Box::new(state)));
    }

    /// Another epoch begins. The old leader learns that with its next [`World::publish`].
    pub fn elect(&mut self, at: usize) {
        self.epoch_starts.push((self.end, self.epoch + 1));
        (self.leader, self.epoch, self.end) = (at, self.epoch + 1, self.end + 1);
        self.publish(at);
    }

    /// The process ends, and starts again. Its last write may still arrive.
    pub fn restart_controller(&mut self, at: usize) {
        let new = self.new_controller(at);
        let old = std::mem::replace(&mut self.controllers[at], new);
        if let Some(Action::Write { writes, .. }) = old.to_zookeeper.into_iter().next() {
            self.late_writes.push(writes);
        }
        if at == self.leader {
            self.elect((at + 1) % VOTERS.len());
        }
    }

    /// The broker keeps its logs, and registers again. It is fenced.
    pub fn restart_broker(&mut self, id: NodeId) {
        let broker = self.brokers.get_mut(&id).unwrap();
        let (logs, strays) = (std::mem::take(&mut broker.logs), broker.strays);
        // It does not remember the controller's epoch, but only a controller that knows its registration can reach it.
        *broker = Broker { epoch: self.end, logs, strays, is_starting: true, ..Broker::default() };
        self.commit(changes::fence(&self.image, id, self.end));
    }

    pub fn unfence(&mut self, id: NodeId) {
        self.commit(vec![changes::registration(id, self.brokers[&id].epoch, false)]);
    }

    pub fn elect_broker(&mut self) {
        self.is_outdated |= self.zookeeper.elect_broker();
    }

    fn step(&mut self, at: usize, event: Event) {
        let (controller, mut actions) = (&mut self.controllers[at], Vec::new());
        controller.driver.step(self.now, event, &mut actions);
        let due = controller.driver.next_timeout();
        assert!(due.is_none_or(|(due, _)| due > self.now.time), "it would spin: {due:?}");
        let stage = controller.driver.status().stage;
        assert!(stage.is_none_or(|it| Status::STAGES.contains(&it)), "{stage:?}");
        controller.inherited.take_if(|(epoch, _)| Some(*epoch) != controller.active);
        for action in actions {
            match action {
                Action::Read { .. } | Action::Write { .. } => {
                    controller.to_zookeeper.push_back(action)
                }
                Action::Copy { epoch, copy } => controller.copy = Some((epoch, copy)),
                Action::Send { broker, ref request, .. } => {
                    let inherited = controller.inherited.as_ref().map(|(_, image)| image);
                    let has = |image: &Image, id: &Uuid| image.topics.by_id(*id).is_some();
                    let early = self.unstored.iter().find(|(id, _)| {
                        has(&request.image, id) && !inherited.is_some_and(|it| has(it, id))
                    });
                    assert_eq!(early, None, "broker {broker} would use default settings");
                    assert_eq!(controller.state, Some(ZkMigration::DualWrite));
                    assert!(controller.to_brokers.insert(broker, action).is_none(), "two at once");
                }
                Action::HandOver { to } => {
                    assert!(controller.inherited.is_none(), "brokers would lose their controller");
                    let successor = controller.image.cluster.controller(to);
                    assert!(successor.is_some_and(|it| it.zk_migration_ready), "{to} has no flag");
                    self.log.push(format!("hands over to {to}"))
                }
                Action::Disconnect { broker } => drop(controller.to_brokers.remove(&broker)),
                Action::Log { message, .. } => {
                    if message.starts_with("does not take control") {
                        controller.inherited = None;
                    }
                    let begins = message.starts_with("has copied")
                        || (message.starts_with("controls the cluster")
                            && controller.state == Some(ZkMigration::DualWrite));
                    if let (true, Some(epoch)) = (begins, controller.active) {
                        controller.inherited.get_or_insert((epoch, controller.image.clone()));
                    }
                    self.log.push(message)
                }
            }
        }
    }

    pub fn wait(&mut self, time: Duration) {
        self.now.time = self.now.time + time;
        (0..VOTERS.len()).for_each(|at| self.step(at, Event::Timeout));
    }

    /// The controller handles the copy of its driver, if there is one.
    pub fn serve_copy(&mut self, at: usize) -> bool {
        let Some((epoch, copy)) = self.controllers[at].copy.take() else { return false };
        if (at, epoch) != (self.leader, self.epoch) || self.is_copied() {
            return true;
        }
        let cluster = &self.image.cluster;
        let is_same = |(id, epoch): &(NodeId, i64)| {
            cluster.broker(*id).is_some_and(|it| it.epoch == *epoch && it.is_active())
        };
        if !copy.brokers.iter().all(is_same) {
            self.controllers[at].refused_copies += 1;
            return true;
        }
        self.commit([copy.records, vec![ZkMigration::DualWrite.to_record()]].concat());
        for (id, broker) in &mut self.brokers {
            broker.logs = broker::partitions(&self.image);
            broker.logs.retain(|_, (_, state)| state.is_on(*id));
        }
        if !self.is_outdated {
            self.assert_same_metadata();
        }
        true
    }

    /// ZooKeeper handles the controller's next call, if there is one.
    pub fn serve_zookeeper(&mut self, at: usize, fate: Fate) -> bool {
        let event = match self.controllers[at].to_zookeeper.pop_front() {
            Some(Action::Read { call, parts }) if fate == Fate::Done => {
                Event::Read { call, result: self.zookeeper.read(&parts) }
            }
            Some(Action::Read { call, .. }) => Event::Read { call, result: Err("down".to_owned()) },
            Some(Action::Write { call, writes }) => {
                let done =
                    matches!(fate, Fate::Done | Fate::Unanswered).then(|| self.write(&writes));
                self.late_writes.extend((fate == Fate::Late).then_some(writes));
                let result = done.filter(|_| fate == Fate::Done);
                Event::Written {
                    call,
                    result: result.unwrap_or(Err(WriteError::Unknown("down".into()))),
                }
            }
            _ => return false,
        };
        self.step(at, event);
        true
    }

    /// Carries out a write of a controller, and checks it.
    pub fn write(&mut self, writes: &[Write]) -> Result<(), WriteError> {
        let notified = self.zookeeper.notifications.len();
        let had_copy = self.zookeeper.text(path::MIGRATION).contains("offset")
            && !self.zookeeper.text(path::MIGRATION).contains(r#"offset":-1"#);
        self.zookeeper.write(writes)?;
        assert!(self.is_copied() || !had_copy, "it ignores the copy of an earlier attempt");
        let control = [path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
        let changed: Vec<&str> =
            writes.iter().map(Write::path).filter(|it| !control.contains(it)).collect();
        let is_claim = matches!(writes[0], Write::Set { .. });
        if is_claim && !self.is_copied() {
            self.is_outdated = false;
        }
        if changed.is_empty() {
            return Ok(());
        }
        self.metadata_writes += changed.len();
        self.note_stored_topics();
        assert!(self.is_copied() && !self.is_outdated, "it overwrites {changed:?}");
        let notifications = &self.zookeeper.notifications[notified..];
        for path in changed {
            let text = self.zookeeper.text(path);
            if path.ends_with("/state") && !text.is_empty() {
                let number = self.zookeeper.controller_epoch();
                assert!(text.contains(&format!(r#""controller_epoch":{number},"#)), "{text}");
            }
            let acls =
                ["/kafka-acl/", "/kafka-acl-extended/prefixed/", "/delegation_token/tokens/"];
            if acls.iter().any(|it| path.starts_with(it)) && path.matches('/').count() > 2 {
                let is_parent = self.zookeeper.tree.contains_key(path) && text.is_empty();
                let name = path.rsplit('/').next().unwrap();
                let is_notified = notifications.iter().any(|it| it.contains(name));
                assert!(is_parent || is_notified, "no notification: {path}");
            }
            if let Some(entity) = path.strip_prefix("/config/").filter(|_| !text.is_empty()) {
                assert!(
                    notifications.iter().any(|it| it.contains(entity)),
                    "no notification: {path}"
                );
                assert!(
                    !text.contains("password\":\"") || text.contains("password\":\"["),
                    "{text}"
                );
            }
        }
        Ok(())
    }

    /// The broker handles the controller's request, if there is one.
    pub fn serve_broker(&mut self, at: usize, id: NodeId, fate: Fate) -> bool {
        let Some(Action::Send { call, request, .. }) = self.controllers[at].to_brokers.remove(&id)
        else {
            return false;
        };
        request.encode().unwrap();
        let broker = self.brokers.get_mut(&id).unwrap();
        let error =
            matches!(fate, Fate::Done | Fate::Unanswered).then(|| broker.handle(id, &request));
        for (topic, index) in broker.lost.drain(..) {
            assert!(
                self.removed.contains(&(id, topic, index)),
                "broker {id} loses a log that it needs"
            );
        }
        let storage_error =
            ("orders-0".to_owned(), quorate_protocol::ErrorCode::KafkaStorageError.code());
        let partition_errors = Vec::from_iter(broker.has_failed_disk.then_some(storage_error));
        let response = error.filter(|_| fate == Fate::Done);
        let response =
            response.map(|it| BrokerResponse { error_code: it.code(), partition_errors });
        self.step(
            at,
            Event::Responded { call, broker: id, result: response.ok_or("down".to_owned()) },
        );
        true
    }

    /// Serves the leader's requests to brokers, until there are none.
    pub fn serve_brokers(&mut self) {
        while BROKERS.into_iter().any(|id| self.serve_broker(self.leader, id, Fate::Done)) {}
    }

    /// Everything works for a while.
    pub fn settle(&mut self) {
        for _ in 0..5 {
            self.end += 1;
            self.wait(Duration::from_secs(60));
            for at in 0..VOTERS.len() {
                self.publish(at);
                while self.serve_zookeeper(at, Fate::Done) || self.serve_copy(at) {
                    self.publish(at);
                }
            }
            self.serve_brokers();
            self.elect_broker();
        }
    }

    pub fn assert_same_metadata(&self) {
        let (stored, committed) =
            (self.zookeeper.metadata(), comparable_quorum(&self.image).unwrap());
        let missing: Vec<_> = stored.diff(&committed).to_records().collect();
        assert!(missing.is_empty(), "ZooKeeper lacks {missing:?}");
    }

    /// ZooKeeper and all brokers have the committed metadata, and a rollback would work.
    pub fn assert_in_step(&self) {
        assert!(self.is_copied(), "{:#?}", self.log);
        self.assert_same_metadata();
        let state = self.zookeeper.state();
        let Some(MigrationNode::Copied(progress)) = state.migration else {
            panic!("{:#?}", self.log)
        };
        assert_eq!((progress.offset, progress.epoch), (self.end - 1, self.epoch));
        assert!(self.zookeeper.controller_epoch() > self.epoch);
        let Status { stored_end, behind_since, failing_brokers, .. } = self.status();
        assert_eq!((stored_end, behind_since, failing_brokers), (self.end, None, 0));
        let reserved =
            format!(r#""block_start":"{}""#, self.image.producer_ids.next_producer_id().unwrap());
        assert!(self.zookeeper.text(path::PRODUCER_IDS).contains(&reserved));
        let all = broker::partitions(&self.image);
        for ((name, index), (_, it)) in &all {
            let version = self.zookeeper.tree[&path::partition_state(name, *index)].version;
            assert!(version >= it.partition_epoch(), "{name}-{index} has version {version}");
        }
        for (id, broker) in &self.brokers {
            let mut own = all.clone();
            own.retain(|_, (_, state)| state.is_on(*id));
            assert_eq!((&broker.logs, &broker.metadata), (&own, &all), "broker {id}");
            assert!(!broker.is_stalled, "broker {id} does not fetch");
            assert_eq!(broker.live, broker::live(&self.image));
        }
    }

    pub fn has_logged(&self, text: &str) -> bool {
        self.log.iter().any(|it| it.contains(text))
    }
}
