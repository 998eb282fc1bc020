//! Registration, heartbeats and unregistration of brokers (KIP-631, 841, 858, 966, 1066).

use crate::decide::broker_changes::{
    on_broker_fenced, on_broker_unfenced, on_broker_unregistered, on_clean_restart,
    on_controlled_shutdown, on_directories_offline, on_unclean_shutdown,
};
use crate::decide::refused_registration::{Misfit, RefusedRegistration};
use crate::decide::registration_limits::{
    DIRECTORIES_MAX, invalid_id, too_large, too_many_brokers,
};
use crate::leaving::Departure;
use crate::pace::Postponed;
use crate::zk_migration::wrong_mode;
use crate::{Draft, Env, Heartbeats, RequestContext};
use quorate_base::{NodeId, Offset, Uuid};
use quorate_metadata::Image;
use quorate_protocol::features::Feature;
use quorate_protocol::messages::broker_registration_request::Feature as BrokerSupports;
use quorate_protocol::messages::*;
use quorate_protocol::records::register_broker_record::{BrokerEndpoint, BrokerFeature};
use quorate_protocol::records::{BrokerRegistrationChangeRecord, RegisterBrokerRecord};
use quorate_protocol::{ErrorCode, KStr};
use std::collections::{BTreeMap, BTreeSet};

/// PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.
const SECURITY_PROTOCOLS: std::ops::RangeInclusive<i16> = 0..=3;

/// BrokerRegistration: a broker's process has started, or updates its registration.
///
/// A new incarnation gets a new epoch, which is the offset of the first record of this decision, and is fenced until it
/// has caught up. The same incarnation keeps epoch and fencing. An error contains its reason.
pub(crate) fn register_broker(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &BrokerRegistrationRequest,
) -> Result<(BrokerRegistrationResponse, Option<RefusedRegistration>), Postponed> {
    Ok(match check_registration(env, draft, request) {
        Ok(()) => {
            let broker_epoch = register(env, draft, request)?;
            (BrokerRegistrationResponse { broker_epoch, ..Default::default() }, None)
        }
        Err(refused) => {
            let error_code = refused.error.code();
            (BrokerRegistrationResponse { error_code, ..Default::default() }, Some(refused))
        }
    })
}

fn check_registration(
    env: &mut Env<'_>,
    draft: &Draft,
    request: &BrokerRegistrationRequest,
) -> Result<(), RefusedRegistration> {
    let refuse = |error, why: &str| RefusedRegistration::new(error, why);
    if request.cluster_id != *env.config.cluster_id {
        let why = format!(
            "its directories belong to cluster {:?}, this is cluster {}. Point it to the controllers of its own \
             cluster, or format its directories for this one",
            request.cluster_id.as_str(),
            env.config.cluster_id
        );
        return Err(refuse(ErrorCode::InconsistentClusterId, &why));
    }
    let listeners = request.listeners.iter().map(|it| [&it.name, &it.host]);
    let features = request.features.iter().map(|it| &it.name);
    if let Some(why) = too_large(listeners, features, request.rack.as_ref(), &request.log_dirs) {
        return Err(refuse(ErrorCode::InvalidRegistration, &why));
    }
    let id = NodeId(request.broker_id);
    let unfit = invalid_id(id.0).or_else(|| too_many_brokers(&draft.image().cluster, id));
    if let Some(why) = unfit {
        return Err(refuse(ErrorCode::InvalidRegistration, &why));
    }
    let previous = draft.image().cluster.broker(id);
    if let Some(previous) = previous
        && previous.incarnation_id != request.incarnation_id
        && env.heartbeats.has_valid_session(env.now.time, id, previous.epoch)
    {
        env.heartbeats.note_successor(id, env.now.time);
        let why = "another process registered with this id, and its session has not ended. If that was an earlier \
                   process of the same broker, this one can register when the session ends; else give one of them \
                   another node.id";
        return Err(refuse(ErrorCode::DuplicateBrokerRegistration, why));
    }
    if let Some(why) = wrong_mode(draft.image(), request.is_migrating_zk_broker) {
        return Err(refuse(ErrorCode::BrokerIdNotRegistered, why));
    }
    if draft.image().features.metadata_version().supports_directories() {
        check_directories(draft.image(), id, &request.log_dirs)?;
    }
    if !request
        .listeners
        .iter()
        .all(|it| is_endpoint(&it.name, &it.host, it.port, it.security_protocol))
    {
        let why = "a listener has no name, no host, no port, or an unknown security protocol: check advertised.listeners";
        return Err(refuse(ErrorCode::InvalidRegistration, why));
    }
    check_features(draft.image(), env.raft.kraft_version, &request.features)
}

/// Returns the broker's epoch.
fn register(
    env: &mut Env<'_>,
    draft: &mut Draft,
    request: &BrokerRegistrationRequest,
) -> Result<i64, Postponed> {
    let id = NodeId(request.broker_id);
    let previous = draft.image().cluster.broker(id);
    let has_directories = draft.image().features.metadata_version().supports_directories();
    let new_epoch = draft.next_offset() - draft.len() as Offset;
    let kept = previous
        .filter(|it| it.incarnation_id == request.incarnation_id)
        .map(|it| (it.epoch, it.fenced, it.in_controlled_shutdown));
    let previous_epoch = previous.map(|it| it.epoch);
    if kept.is_none() {
        // An unregistered id may still be in an ISR as its only member. Below request version 3 a broker cannot report
        // how it stopped; -1 never equals an epoch. Without ELR it makes no difference.
        if previous_epoch == Some(request.previous_broker_epoch) {
            prepare(draft, id, Departure::CleanRestart)?;
            on_clean_restart(env, draft, id);
        } else {
            prepare(draft, id, Departure::UncleanRestart)?;
            on_unclean_shutdown(env, draft, id);
        }
    }
    let (epoch, fenced, in_controlled_shutdown) = kept.unwrap_or((new_epoch, true, false));
    env.heartbeats.register(id, fenced, draft.next_offset());
    draft.push(RegisterBrokerRecord {
        broker_id: id.0,
        is_migrating_zk_broker: request.is_migrating_zk_broker,
        incarnation_id: request.incarnation_id,
        broker_epoch: epoch,
        end_points: endpoints(&request.listeners),
        features: request.features.iter().map(feature).collect(),
        rack: request.rack.as_ref().map(KStr::detached),
        fenced,
        in_controlled_shutdown,
        log_dirs: if has_directories { request.log_dirs.clone() } else { Vec::new() },
        ..Default::default()
    });
    Ok(epoch)
}

/// Postpones a departure that is too large to be decided now.
fn prepare(draft: &mut Draft, id: NodeId, departure: Departure) -> Result<(), Postponed> {
    let partitions = draft.image().topics.count_naming_at_most(id);
    draft.pace.depart(id, departure, partitions)
}

fn fence(env: &mut Env<'_>, draft: &mut Draft, id: NodeId) -> Result<(), Postponed> {
    prepare(draft, id, Departure::Fenced)?;
    on_broker_fenced(env, draft, id);
    Ok(())
}

/// Whether Kafka's nodes can read a registration with this endpoint. An unknown security protocol or a missing name would stop them,
/// and again at every start, because the record is in the log.
pub(crate) fn is_endpoint(name: &str, host: &str, port: u16, security_protocol: i16) -> bool {
    !quorate_protocol::is_blank(name)
        && !quorate_protocol::is_blank(host)
        && port != 0
        && SECURITY_PROTOCOLS.contains(&security_protocol)
}

/// If two listeners have the same name, the last one counts, in the position of the first.
fn endpoints(listeners: &[broker_registration_request::Listener]) -> Vec<BrokerEndpoint> {
    let mut found: Vec<BrokerEndpoint> = Vec::with_capacity(listeners.len());
    let mut places = BTreeMap::new();
    for given in listeners {
        let place = *places.entry(&given.name).or_insert(found.len());
        match found.get_mut(place) {
            Some(earlier) => *earlier = endpoint(given),
            None => found.push(endpoint(given)),
        }
    }
    found
}

fn endpoint(listener: &broker_registration_request::Listener) -> BrokerEndpoint {
    BrokerEndpoint {
        name: listener.name.detached(),
        host: listener.host.detached(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..Default::default()
    }
}

fn feature(feature: &BrokerSupports) -> BrokerFeature {
    BrokerFeature {
        name: feature.name.detached(),
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        ..Default::default()
    }
}

/// Each directory id is valid, unique, and not used by another broker.
fn check_directories(image: &Image, id: NodeId, given: &[Uuid]) -> Result<(), RefusedRegistration> {
    let refuse = |why: String| Err(RefusedRegistration::new(ErrorCode::InvalidRegistration, why));
    if given.is_empty() {
        return refuse("it names no log directory that is online".to_owned());
    }
    let mut distinct = BTreeSet::new();
    if let Some(directory) = given.iter().find(|it| !distinct.insert(**it)) {
        return refuse(format!(
            "two of its log directories have the id {directory}: one is a copy of the other. Format the copy again"
        ));
    }
    if let Some(directory) = given.iter().find(|it| it.is_reserved()) {
        return refuse(format!(
            "the id {directory} of a log directory is reserved: format it again"
        ));
    }
    let mut others = image.cluster.brokers().filter(|it| it.id != id);
    let taken = others.find_map(|other| {
        Some((other.id, other.directories.iter().find(|it| distinct.contains(*it))?))
    });
    match taken {
        Some((other, directory)) => refuse(format!(
            "its log directory {directory} is registered by broker {other}: one is a copy of the other's. Format the \
             copy again"
        )),
        None => Ok(()),
    }
}

/// Checks that the broker supports every finalized level. It supports only level 0 of a feature that it does not list.
fn check_features(
    image: &Image,
    kraft_version: i16,
    given: &[BrokerSupports],
) -> Result<(), RefusedRegistration> {
    let mut finalized: BTreeMap<&str, i16> =
        image.features.iter().map(|(name, level)| (name.as_str(), level)).collect();
    finalized.insert(Feature::KRaftVersion.name(), kraft_version);
    // metadata.version has a level even before it is in the log.
    let metadata_version = image.features.metadata_version().level();
    finalized.insert(Feature::MetadataVersion.name(), metadata_version);
    let mut misfits = Vec::new();
    for feature in given {
        let level = finalized.remove(feature.name.as_str()).unwrap_or(0);
        let accepted = (feature.min_supported_version, feature.max_supported_version);
        if !(accepted.0..=accepted.1).contains(&level) {
            // The broker sends the name, which may be long.
            let feature = feature.name.chars().take(64).collect();
            misfits.push(Misfit { feature, level, accepted });
        }
    }
    if misfits.is_empty() && !given.iter().any(|it| it.name == Feature::MetadataVersion.name()) {
        let why = "it does not report which metadata.version it supports";
        return Err(RefusedRegistration::new(ErrorCode::InvalidRegistration, why));
    }
    let unknown = finalized.into_iter().filter(|(_, level)| *level != 0);
    misfits.extend(unknown.map(|(name, level)| Misfit {
        feature: name.to_owned(),
        level,
        accepted: (0, 0),
    }));
    match misfits.is_empty() {
        true => Ok(()),
        false => Err(RefusedRegistration::features(given, &misfits)),
    }
}

/// BrokerHeartbeat: the broker is alive, and reports its metadata offset and the state that it wants.
pub(crate) fn heartbeat(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &BrokerHeartbeatRequest,
) -> Result<BrokerHeartbeatResponse, Postponed> {
    let (id, epoch) = (NodeId(request.broker_id), request.broker_epoch);
    let refuse = |error: ErrorCode| {
        Ok(BrokerHeartbeatResponse { error_code: error.code(), ..Default::default() })
    };
    if let Err(error) = check_broker_epoch(draft.image(), id, epoch) {
        return refuse(error);
    }
    // They are written to the log, and may differ in each heartbeat.
    if request
        .cordoned_log_dirs
        .iter()
        .chain([&request.offline_log_dirs])
        .any(|it| it.len() > DIRECTORIES_MAX)
    {
        return refuse(ErrorCode::InvalidRequest);
    }
    env.heartbeats.contact(id, epoch, env.now.time);
    let registered_at = env.heartbeats.registered_at(id).unwrap_or(epoch);
    let current = BrokerControlState::of(env.heartbeats, id);
    // Until its last step, a controlled shutdown may still move a leadership.
    let has_leaderships =
        draft.image().topics.count_led_by(id) > 0 || draft.view(env.config).is_leaving(id);
    let next = current.next(env.heartbeats, request, registered_at, has_leaderships);
    if next != current {
        match next {
            BrokerControlState::Fenced => fence(env, draft, id)?,
            BrokerControlState::Unfenced => {
                let leaderless = draft.image().topics.count_without_leader();
                draft.pace.take_turn(id, leaderless)?;
                on_broker_unfenced(env, draft, id);
            }
            BrokerControlState::ControlledShutdown => {
                let partitions = draft.image().topics.count_naming_at_most(id);
                draft.pace.take_turn(id, partitions)?;
                on_controlled_shutdown(env, draft, id);
            }
            BrokerControlState::ShutdownNow => {
                // It is already fenced, so there is nothing to write, and it may shut down.
                if !is_fenced(draft.image(), id) {
                    fence(env, draft, id)?;
                }
            }
        }
    }
    env.heartbeats.touch(id, next.is_fenced(), request.current_metadata_offset);
    if next == BrokerControlState::ControlledShutdown {
        // With nothing to write, earlier uncommitted records count: they moved its leaderships.
        env.heartbeats.begin_controlled_shutdown(id, draft.next_offset() - 1);
    }
    if next == BrokerControlState::ShutdownNow {
        // It has shut down cleanly, so its next process does not have to wait until this session ends, as it would in
        // Kafka.
        env.heartbeats.end_session(id, epoch);
    }
    if draft.image().features.metadata_version().supports_directories() {
        report_offline(env, draft, request)?;
    }
    report_cordoned(draft, request);
    Ok(BrokerHeartbeatResponse {
        is_caught_up: request.current_metadata_offset >= registered_at,
        is_fenced: next.is_fenced(),
        should_shut_down: next == BrokerControlState::ShutdownNow,
        ..Default::default()
    })
}

/// Cordoned directories, if the finalized metadata.version supports them.
fn report_cordoned(draft: &mut Draft, request: &BrokerHeartbeatRequest) {
    let (id, broker_epoch) = (request.broker_id, request.broker_epoch);
    let version = draft.image().features.metadata_version();
    let Some(cordoned) = &request.cordoned_log_dirs else { return };
    if !version.supports_cordoned_dirs() {
        return;
    }
    let known =
        draft.image().cluster.broker(NodeId(id)).and_then(|it| it.cordoned_directories.as_ref());
    // Order and duplicates do not matter.
    let distinct = |all: &[Uuid]| all.iter().copied().collect::<BTreeSet<Uuid>>();
    if known.is_none_or(|known| distinct(known) != distinct(cordoned)) {
        draft.push(BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch,
            cordoned_log_dirs: Some(cordoned.clone()),
            ..Default::default()
        });
    }
}

/// Handles directories that were online and are not any more. The last one is never removed: its broker stops itself.
fn report_offline(
    env: &mut Env<'_>,
    draft: &mut Draft,
    request: &BrokerHeartbeatRequest,
) -> Result<(), Postponed> {
    let id = NodeId(request.broker_id);
    let Some(broker) = draft.image().cluster.broker(id) else { return Ok(()) };
    let offline: BTreeSet<&Uuid> = request.offline_log_dirs.iter().collect();
    let is_offline = |it: &Uuid| offline.contains(it);
    let (offline, log_dirs): (Vec<Uuid>, Vec<Uuid>) =
        broker.directories.iter().partition(|it| is_offline(it));
    if offline.is_empty() {
        return Ok(());
    }
    prepare(draft, id, Departure::Directories(offline.clone()))?;
    on_directories_offline(env, draft, id, &offline);
    if !log_dirs.is_empty() {
        draft.push(BrokerRegistrationChangeRecord {
            broker_id: id.0,
            broker_epoch: request.broker_epoch,
            log_dirs,
            ..Default::default()
        });
    }
    Ok(())
}

/// A broker's state from heartbeat to heartbeat.
///
/// | now \ wants | nothing | fence | shut down | fence and shut down |
/// |---|---|---|---|---|
/// | fenced | unfenced once caught up | fenced | shutdown now | shutdown now |
/// | unfenced | unfenced | fenced | controlled shutdown if it leads, else shutdown now | shutdown now |
/// | controlled shutdown | \* | \* | \* | \* |
///
/// \* stays until it leads no partition and every active broker has read the records that moved its leaderships, then
/// shutdown now. To return, it has to register again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BrokerControlState {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutdownNow,
}

impl BrokerControlState {
    fn of(heartbeats: &Heartbeats, id: NodeId) -> BrokerControlState {
        if heartbeats.is_shutting_down(id) {
            BrokerControlState::ControlledShutdown
        } else if heartbeats.is_fenced(id) {
            BrokerControlState::Fenced
        } else {
            BrokerControlState::Unfenced
        }
    }

    fn next(
        self,
        heartbeats: &Heartbeats,
        request: &BrokerHeartbeatRequest,
        registered_at: Offset,
        has_leaderships: bool,
    ) -> BrokerControlState {
        match (self, request.want_fence, request.want_shut_down) {
            (BrokerControlState::Fenced, _, true) => BrokerControlState::ShutdownNow,
            (BrokerControlState::Fenced, true, false) => BrokerControlState::Fenced,
            (BrokerControlState::Fenced, false, false) => {
                match request.current_metadata_offset >= registered_at {
                    true => BrokerControlState::Unfenced,
                    false => BrokerControlState::Fenced,
                }
            }
            (BrokerControlState::Unfenced, true, true) => BrokerControlState::ShutdownNow,
            (BrokerControlState::Unfenced, true, false) => BrokerControlState::Fenced,
            (BrokerControlState::Unfenced, false, true) => match has_leaderships {
                true => BrokerControlState::ControlledShutdown,
                false => BrokerControlState::ShutdownNow,
            },
            (BrokerControlState::Unfenced, false, false) => BrokerControlState::Unfenced,
            (BrokerControlState::ControlledShutdown | BrokerControlState::ShutdownNow, _, _) => {
                let handed_over = heartbeats.controlled_shutdown_offset(NodeId(request.broker_id));
                let everybody_knows =
                    handed_over.is_none_or(|it| heartbeats.have_active_replayed(it));
                match everybody_knows && !has_leaderships {
                    true => BrokerControlState::ShutdownNow,
                    false => BrokerControlState::ControlledShutdown,
                }
            }
        }
    }

    fn is_fenced(self) -> bool {
        matches!(self, BrokerControlState::Fenced | BrokerControlState::ShutdownNow)
    }
}

fn is_fenced(image: &Image, id: NodeId) -> bool {
    image.cluster.broker(id).is_none_or(|it| it.fenced)
}

/// UnregisterBroker: an operator removes a broker permanently. If it is still alive, its heartbeats are rejected from
/// then on.
pub(crate) fn unregister_broker(
    env: &mut Env<'_>,
    draft: &mut Draft,
    _context: &RequestContext,
    request: &UnregisterBrokerRequest,
) -> Result<UnregisterBrokerResponse, Postponed> {
    let id = NodeId(request.broker_id);
    if draft.image().cluster.broker(id).is_none() {
        return Ok(UnregisterBrokerResponse {
            error_code: ErrorCode::BrokerIdNotRegistered.code(),
            error_message: Some(KStr::from(format!("Broker ID {id} is not currently registered"))),
            ..Default::default()
        });
    }
    prepare(draft, id, Departure::Unregistered)?;
    on_broker_unregistered(env, draft, id);
    env.heartbeats.remove(id);
    // Kafka's success response has an empty message instead of none.
    Ok(UnregisterBrokerResponse { error_message: Some(KStr::from("")), ..Default::default() })
}

/// Fences a broker whose session has ended, unless it was never unfenced.
pub(crate) fn fence_silent_broker(
    env: &mut Env<'_>,
    draft: &mut Draft,
    id: NodeId,
) -> Result<(), Postponed> {
    if !is_fenced(draft.image(), id) {
        fence(env, draft, id)?;
        env.heartbeats.fence(id);
    }
    Ok(())
}

/// The check for every request that a broker makes for itself.
pub fn check_broker_epoch(image: &Image, id: NodeId, epoch: i64) -> Result<(), ErrorCode> {
    match image.cluster.broker(id) {
        Some(broker) if broker.epoch == epoch => Ok(()),
        _ => Err(ErrorCode::StaleBrokerEpoch),
    }
}
