//! Keeps the brokers in ZooKeeper mode up to date. Each has its own link, so that none waits for another.

use crate::event::Out;
use crate::own_brokers::OwnBrokers;
use crate::problem::{Problem, some_of};
use crate::request::{DELETED, error_name, live_brokers};
use crate::{
    Action, BrokerRequest, BrokerResponse, CallId, DriverConfig, Instruction, StoppedReplica,
};
use quorate_base::{HostPort, LogLevel, NodeId, Time, Uuid};
use quorate_metadata::{Broker, Image};
use quorate_protocol::ErrorCode;
use quorate_protocol::records::RemoveTopicRecord;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The pause after a failure doubles from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// A broker always fails a full LeaderAndIsr if one of its logs has no topic id. It still needs its leaders, so after this many
/// failures it gets the same partitions as changes.
const FULL_LISTS_MAX: u32 = 5;
/// After this many failures, logs are no longer created in advance. The pauses between the failures give a broker three seconds for a new session.
const CREATIONS_MAX: u32 = 6;

/// The links to all brokers, while this controller has control.
pub(crate) struct Brokers {
    /// The number in `/controller_epoch`.
    pub(crate) controller_epoch: i32,
    /// The newest image whose topics are in ZooKeeper, or were committed before this controller took control.
    stored: Image,
    links: BTreeMap<NodeId, Link>,
}

#[derive(Default)]
struct Link {
    /// The epoch of the broker's registration, and whether it is fenced.
    registration: (i64, bool),
    /// The image of the last round that the broker has confirmed.
    confirmed: Option<Image>,
    /// The only topics of which the broker can have logs: those of the last round that began. Before the first round, they are
    /// all topics of the image when this link was made, because the broker may have heard of any of them, from another leader or
    /// in KRaft mode.
    offered: Image,
    /// Whether the broker's current process has confirmed a round. Its first LeaderAndIsr must name all its partitions: it then
    /// replaces its file of high watermarks, with only those that it has heard of.
    knows_its_partitions: bool,
    /// False if the broker may know more or less than `confirmed`. Then the next round sends everything.
    is_in_step: bool,
    round: Option<Round>,
    /// The end and the length of the pause after a failure.
    pause: Option<(Time, Duration)>,
    /// How often it has failed to handle a full LeaderAndIsr since the last round that it confirmed.
    failed_full_lists: u32,
    /// The same for the creation of logs. If the broker has the log of an earlier topic with the same name, creation fails until
    /// it gets the full list.
    failed_creations: u32,
    /// Whether the broker's current process has reported a storage error.
    has_failed_disk: bool,
    /// Its next round waits for a look at the brokers in ZooKeeper.
    awaits_znode: bool,
    problem: Problem,
}

/// The requests that bring a broker to one image.
struct Round {
    image: Image,
    /// The request on its way, with its name.
    sent: Option<(CallId, &'static str, Purpose)>,
    rest: VecDeque<Instruction>,
    /// See [`BrokerRequest::new_replicas`].
    new_replicas: BTreeSet<(Uuid, i32)>,
}

/// The requests whose failures are counted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    FullList,
    Creation,
    Other,
}

impl Brokers {
    pub(crate) fn new(controller_epoch: i32, image: Image) -> Brokers {
        Brokers { controller_epoch, stored: image, links: BTreeMap::new() }
    }

    /// ZooKeeper has this image, except the settings of the `refused` topics.
    pub(crate) fn set_stored<'a>(&mut self, image: &Image, refused: impl Iterator<Item = &'a str>) {
        let ids = refused.filter_map(|name| image.topics.by_name(name)).map(|it| it.id);
        self.stored = without_topics(image, ids);
    }

    /// How many running brokers get no updates.
    pub(crate) fn failing(&self) -> usize {
        self.links.values().filter(|it| it.pause.is_some() && !it.registration.1).count()
    }

    /// A running broker that has reported a storage error.
    pub(crate) fn with_failed_disk(&self) -> Option<NodeId> {
        self.links
            .iter()
            .find(|(_, it)| it.has_failed_disk && !it.registration.1)
            .map(|(id, _)| *id)
    }

    /// Whether any broker runs in ZooKeeper mode.
    pub(crate) fn has_any(&self) -> bool {
        !self.links.is_empty()
    }

    /// Closes all connections.
    pub(crate) fn end(self, out: &mut Out<'_>) {
        out.actions.extend(self.links.into_keys().map(|broker| Action::Disconnect { broker }));
    }

    /// When the next pause ends.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        let waiting = self.links.values().filter(|it| it.round.is_none() && !it.registration.1);
        waiting.filter(|it| !it.awaits_znode).filter_map(|it| it.pause).map(|(end, _)| end).min()
    }

    /// Whether a broker waits for [`Brokers::on_znodes`].
    pub(crate) fn awaits_znodes(&self) -> bool {
        self.links.values().any(|it| it.awaits_znode)
    }

    /// The brokers in ZooKeeper were read. Those that are still missing wait for another look.
    pub(crate) fn on_znodes(
        &mut self,
        now: Time,
        config: &DriverConfig,
        (image, own): (&Image, &OwnBrokers),
        out: &mut Out<'_>,
    ) {
        for (id, link) in self.links.iter_mut().filter(|(_, it)| it.awaits_znode) {
            if !image.cluster.broker(*id).is_some_and(|it| own.is_listed(it, &config.listener)) {
                let why = "ZooKeeper does not list it at its address. It may have lost its session. If that lasts, compare its \
                           zookeeper.connect and controller.quorum.voters with those of the controllers: it may belong to the \
                           original or a copy of this cluster";
                link.fail(now, *id, why, out);
            }
        }
    }

    /// Sends the next request to each broker that is not busy.
    pub(crate) fn advance(
        &mut self,
        now: Time,
        config: &DriverConfig,
        (image, own): (&Image, &OwnBrokers),
        out: &mut Out<'_>,
    ) {
        let is_gone = |id: &NodeId, _: &mut Link| {
            !image.cluster.broker(*id).is_some_and(|it| it.is_migrating_zk_broker)
        };
        let gone = self.links.extract_if(.., is_gone);
        out.actions.extend(gone.map(|(broker, _)| Action::Disconnect { broker }));
        for broker in image.cluster.brokers().filter(|it| it.is_migrating_zk_broker) {
            let new = || Link { offered: image.clone(), ..Link::default() };
            let link = self.links.entry(broker.id).or_insert_with(new);
            link.follow_registration(broker, out);
            // Only a broker that is known to run gets the full state.
            let may_begin = link.is_in_step || !broker.fenced && own.has_heard(broker.id);
            let is_due =
                link.round.is_none() && may_begin && link.pause.is_none_or(|(end, _)| end <= now);
            link.awaits_znode =
                is_due && !link.is_in_step && !own.is_listed(broker, &config.listener);
            if is_due && !link.awaits_znode {
                link.begin_round(broker.id, image, &self.stored);
            }
            let Some(round) = link.round.as_mut().filter(|it| it.sent.is_none()) else { continue };
            let Some(listener) = broker.listener(&config.listener) else {
                let why = format!(
                    "it has no listener {}. Set inter.broker.listener.name on the controllers as on the brokers",
                    config.listener
                );
                link.fail(now, broker.id, &why, out);
                continue;
            };
            let Some(instruction) = round.rest.pop_front() else { continue };
            let purpose = match instruction {
                Instruction::Replicas { is_full: true, .. } => Purpose::FullList,
                Instruction::CreateLogs(_) => Purpose::Creation,
                _ => Purpose::Other,
            };
            let request = Box::new(BrokerRequest {
                controller: config.node_id,
                controller_epoch: self.controller_epoch,
                broker_epoch: broker.epoch,
                listener: config.listener.clone(),
                image: round.image.clone(),
                instruction,
                new_replicas: round.new_replicas.clone(),
            });
            let address = HostPort { host: &listener.host, port: listener.port }.to_string();
            let name = request.name();
            let call = out.call(|call| Action::Send { call, broker: broker.id, address, request });
            round.sent = Some((call, name, purpose));
        }
    }

    pub(crate) fn on_response(
        &mut self,
        now: Time,
        (call, broker): (CallId, NodeId),
        result: Result<BrokerResponse, String>,
        out: &mut Out<'_>,
    ) {
        let Some(link) = self.links.get_mut(&broker) else { return };
        let Some(round) = &mut link.round else { return };
        let Some((_, name, purpose)) = round.sent.take_if(|(sent, ..)| *sent == call) else {
            return;
        };
        let response = match result {
            Ok(response) if response.error_code == 0 => response,
            Ok(BrokerResponse { error_code, .. }) => {
                let error = ErrorCode::from_code(error_code);
                let is_own_fault = error == Some(ErrorCode::UnknownServerError);
                link.failed_full_lists += u32::from(is_own_fault && purpose == Purpose::FullList);
                link.failed_creations += u32::from(is_own_fault && purpose == Purpose::Creation);
                let advice = match error {
                    Some(ErrorCode::ClusterAuthorizationFailed) => {
                        ". Give the controllers' user the ClusterAction permission on the brokers"
                    }
                    Some(ErrorCode::StaleControllerEpoch) => {
                        ". If ZooKeeper was restored from a backup, restart this broker"
                    }
                    _ if is_own_fault && purpose != Purpose::Creation => {
                        ". If its replicas then stay out of sync, restart it"
                    }
                    _ => "",
                };
                let why = format!("it refuses {name} with {}{advice}", error_name(error_code));
                return link.fail(now, broker, &why, out);
            }
            Err(why) => return link.fail(now, broker, &format!("{name} failed: {why}"), out),
        };
        let errors = response.partition_errors.iter();
        link.has_failed_disk |=
            errors.clone().any(|it| it.1 == ErrorCode::KafkaStorageError.code());
        // The real states follow, and show the errors that matter.
        let errors = errors.filter(|_| purpose != Purpose::Creation);
        if let Some(errors) =
            some_of(errors.map(|(it, code)| format!("{it} ({})", error_name(*code))))
        {
            out.log(LogLevel::Warn, format!("broker {broker} has not applied {name} to {errors}"));
        }
        if round.rest.is_empty() {
            link.confirmed = link.round.take().map(|it| it.image);
            (link.is_in_step, link.pause, link.failed_full_lists) = (true, None, 0);
            (link.knows_its_partitions, link.failed_creations) = (true, 0);
            if link.problem.end() {
                out.log(LogLevel::Info, format!("broker {broker} gets updates again"));
            }
        }
    }
}

impl Link {
    /// A new process knows nothing. A request to a broker that was fenced may hang in a dead connection.
    fn follow_registration(&mut self, broker: &Broker, out: &mut Out<'_>) {
        let (epoch, was_fenced) =
            std::mem::replace(&mut self.registration, (broker.epoch, broker.fenced));
        self.knows_its_partitions &= epoch == broker.epoch;
        self.has_failed_disk &= epoch == broker.epoch;
        let has_returned = was_fenced && !broker.fenced;
        if epoch != broker.epoch || (has_returned && self.round.is_some()) {
            (self.round, self.is_in_step, self.failed_full_lists) = (None, false, 0);
            out.actions.push(Action::Disconnect { broker: broker.id });
        }
        if has_returned {
            self.pause = None;
        }
    }

    fn fail(&mut self, now: Time, broker: NodeId, why: &str, out: &mut Out<'_>) {
        let pause = self.pause.map_or(PAUSES.0, |(_, last)| (last * 2).min(PAUSES.1));
        (self.round, self.is_in_step, self.pause) = (None, false, Some((now + pause, pause)));
        let text = format!("broker {broker} runs in ZooKeeper mode, and gets no updates: {why}");
        self.problem.report(now, LogLevel::Warn, text, out);
    }

    fn begin_round(&mut self, broker: NodeId, newest: &Image, stored: &Image) {
        let image = without_unstored_topics(newest, stored, &self.offered);
        self.offered = image.clone();
        let mut rest = match &self.confirmed {
            Some(known) if self.is_in_step => changes(broker, known, &image),
            known => {
                let is_full = self.failed_full_lists < FULL_LISTS_MAX;
                everything(broker, known.as_ref().unwrap_or(&image), &image, is_full)
            }
        };
        let known = self.confirmed.as_ref().filter(|_| self.knows_its_partitions);
        let mut new = known.map(|it| new_followers(broker, it, &image)).unwrap_or_default();
        new.sort_unstable();
        let new_replicas = known.map(|it| new_replicas(broker, it, &image)).unwrap_or_default();
        if let Some(at) = rest.iter().position(|it| matches!(it, Instruction::Replicas { .. }))
            && !new.is_empty()
            && self.failed_creations < CREATIONS_MAX
        {
            rest.insert(at, Instruction::CreateLogs(new));
        }
        match rest.is_empty() {
            true => self.confirmed = Some(image),
            false => {
                self.round = Some(Round { image, sent: None, rest: rest.into(), new_replicas })
            }
        }
    }
}

/// A broker reads the settings of a new topic from ZooKeeper. If it read too early, it would use the defaults. If ZooKeeper is
/// down, it would wait, and handle no change of a leader in that time. So a new topic waits until ZooKeeper has it.
///
/// An `offered` topic stays: a full list without it would make the broker set its log aside.
fn without_unstored_topics(newest: &Image, stored: &Image, offered: &Image) -> Image {
    let diff = stored.diff(newest);
    let unstored = diff.topics().filter(|it| it.old.is_none()).map(|it| it.key);
    without_topics(newest, unstored.filter(|id| offered.topics.by_id(*id).is_none()))
}

fn without_topics(image: &Image, ids: impl Iterator<Item = Uuid>) -> Image {
    let mut image = image.clone();
    for topic_id in ids {
        let record = RemoveTopicRecord { topic_id, ..Default::default() };
        image.apply(&record.into()).expect("the topic is in the image");
    }
    image
}

/// The replicas that the broker has in `new`, and not in `old`.
fn new_replicas(broker: NodeId, old: &Image, new: &Image) -> BTreeSet<(Uuid, i32)> {
    let is_own = |it: &quorate_metadata::Partition| it.is_on(broker);
    let added = old
        .diff(new)
        .partitions()
        .filter(|it| it.new.is_some_and(is_own) && !it.old.is_some_and(is_own));
    added.map(|it| it.key).collect()
}

/// The partitions that the broker follows in `new`, and does not have in `old`.
///
/// The broker reads ZooKeeper when it creates a log. If that fails, it starts no fetchers, although it has already stored the
/// leader epochs from the request. It ignores a repeat with the same epochs. So these logs are created first.
fn new_followers(broker: NodeId, old: &Image, new: &Image) -> Vec<(Uuid, i32)> {
    let follows =
        |id, index| new.topics.partition(id, index).is_some_and(|it| it.leader() != Some(broker));
    let has_namesake = |id: Uuid| {
        let namesake = new.topics.by_id(id).and_then(|it| old.topics.by_name(&it.name));
        namesake.is_some_and(|it| it.id != id)
    };
    let added = new_replicas(broker, old, new).into_iter();
    added.filter(|(id, index)| follows(*id, *index) && !has_namesake(*id)).collect()
}

/// The replicas that the broker has in `old`, and not in `new`.
fn lost_replicas(broker: NodeId, old: &Image, new: &Image) -> Vec<StoppedReplica> {
    let lost = old.diff(new).partitions().filter(|it| {
        it.old.is_some_and(|it| it.is_on(broker)) && !it.new.is_some_and(|it| it.is_on(broker))
    });
    let stopped = lost.filter_map(|it| {
        let topic = old.topics.by_id(it.key.0)?.name.clone();
        let leader_epoch = it.new.map_or(DELETED, |it| it.leader_epoch());
        Some(StoppedReplica { topic, index: it.key.1, leader_epoch })
    });
    let mut stopped: Vec<StoppedReplica> = stopped.collect();
    stopped.sort();
    stopped
}

/// For a broker in any state. `known` is an image that it had at some time.
fn everything(broker: NodeId, known: &Image, image: &Image, is_full: bool) -> Vec<Instruction> {
    // A follower refuses a leader that is not among its live brokers, so those come first.
    let mut all = vec![Instruction::AllMetadata];
    // Without this, the broker would only set these logs aside. It may already have the log of a new topic with the same name.
    let mut lost = lost_replicas(broker, known, image);
    lost.retain(|it| {
        let topic = image.topics.by_name(&it.topic);
        let namesake = topic.and_then(|topic| image.topics.partition(topic.id, it.index));
        !namesake.is_some_and(|it| it.is_on(broker))
    });
    all.extend((!lost.is_empty()).then_some(Instruction::Delete(lost)));
    let mut partitions: Vec<(Uuid, i32)> = image.topics.on_broker(broker).collect();
    partitions.sort_unstable();
    all.push(Instruction::Replicas { partitions, is_full });
    all
}

/// For a broker that has exactly `old`.
fn changes(broker: NodeId, old: &Image, new: &Image) -> Vec<Instruction> {
    let (diff, mut all) = (old.diff(new), Vec::new());
    // These come first, because a new topic may have the name of a deleted one.
    let deleted = diff.topics().filter(|it| it.new.is_none()).filter_map(|it| it.old.cloned());
    let (deleted, lost): (Vec<_>, _) = (deleted.collect(), lost_replicas(broker, old, new));
    all.extend((!deleted.is_empty()).then_some(Instruction::Forget(deleted)));
    all.extend((!lost.is_empty()).then_some(Instruction::Delete(lost)));

    let (mut changed, mut own) = (BTreeSet::new(), Vec::new());
    for (key, partition) in diff.partitions().filter_map(|it| Some((it.key, it.new?))) {
        changed.insert(key);
        own.extend(partition.is_on(broker).then_some(key));
    }
    own.sort_unstable();
    let live = |image| live_brokers(image).map(|it| (it.id, it.epoch)).collect::<BTreeSet<_>>();
    let (before, after) = (live(old), live(new));
    // Their replicas have gone offline, or have returned.
    for (id, _) in before.symmetric_difference(&after) {
        changed.extend(new.topics.on_broker(*id));
    }
    let has_news = !changed.is_empty() || diff.brokers().next().is_some();
    let metadata = has_news.then(|| Instruction::Metadata(changed.into_iter().collect()));
    let replicas =
        (!own.is_empty()).then_some(Instruction::Replicas { partitions: own, is_full: false });
    // A leader should know before its clients do. But a follower must first know the broker that leads.
    let ordered =
        if after.is_subset(&before) { [replicas, metadata] } else { [metadata, replicas] };
    all.extend(ordered.into_iter().flatten());
    all
}
