//! Whether the log that is about to be set aside is the last copy of some metadata.
//!
//! A controller that refuses its leader, or gives way to another quorum, advises this command. It cannot always know which side is
//! right. So the command shows what only this log has, and the operator decides.

use super::directory::{Directories, of_other_cluster, refused};
use crate::failure::Failure;
use crate::quorum::leader::ANSWER_MS;
use quorate_base::{Epoch, Offset, RESTORE_EPOCH_GAP};
use quorate_client::{LiveError, LiveImage, LiveOptions, Quorum};
use quorate_inspect::{
    Inspection, NotCompared, Relation, RunningQuorum, compare_with_quorum, quorum_lacks_committed,
};
use quorate_metadata::Image;
use quorate_ops::ObservedQuorum;
use quorate_ops::changes::quota_key;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a comparison of the logs waits for a leader. What was read of the directory gets old meanwhile.
const ELECTION_MAX: Duration = Duration::from_secs(5);
/// How many names of each kind a message has.
const NAMES_MAX: usize = 10;
const DECIDE: &str = "If the quorum is right, add --accept-loss: the log is then moved aside, and not deleted. If this log is right, see \
     \"Old copies of disks were put back\" in docs/guide/recover.md";

/// Refuses if the directory's log may have changes of users or administrators that the quorum lacks.
pub(super) fn check_nothing_is_lost(
    local: &Directories,
    quorum: &Quorum,
    view: &ObservedQuorum,
) -> Result<(), Failure> {
    let Some(found) = &local.log else { return Ok(()) };
    let dir = local.metadata.display();
    // The comparison below would see only the old copy.
    if let Some(file) = found.undecided_file() {
        return Err(refused(format!(
            "{} shows that an old copy has replaced the log in {dir}. The newer one is next to that file, and may be the last copy of \
             some metadata. Put it back first: `quorate fsck {dir}` says how. {DECIDE}",
            file.display()
        )));
    }
    let has_refused = found.has_refused_leader();
    let may_be_left_out = has_refused || is_across_a_recovery(found, view.leader_epoch);
    let read = found.log.image.as_ref();
    let unchecked = |failure: Failure| Failure {
        message: format!(
            "{}\nSo it is not known whether {dir} has metadata that the quorum lacks. To go on anyway, add --accept-loss",
            failure.message
        ),
        ..failure
    };
    let is_of_other_cluster = of_other_cluster(&local.metadata, &view.cluster_id);
    if read.map_or(0, |it| it.at.offset) < found.committed_end() && has_any_records(found) {
        let why = if has_refused {
            Some("its controller has refused the quorum's log")
        } else if may_be_left_out {
            Some("it or the quorum was recovered or restored without the other")
        } else {
            let lacks_committed =
                || quorum_lacks_committed(found, &running(quorum, view)).map_err(not_compared);
            let lacks = !is_of_other_cluster && lacks_committed().map_err(unchecked)?;
            lacks.then_some("the quorum lacks records that are committed there")
        };
        if let Some(why) = why {
            return Err(refused(format!(
                "{dir} may be the last copy of some metadata: {why}, and its log cannot be read to the end. {DECIDE}"
            )));
        }
    }
    let Some(own) = read.map(|it| &it.image) else { return Ok(()) };
    let was_used = own.cluster.brokers().next().is_some();
    if !was_used && only_in(own, &Image::empty()).is_empty() {
        return Ok(());
    }
    let relation = match is_of_other_cluster {
        true => Relation::Different(found.log_end()),
        false => compare_with(quorum, view, found).map_err(unchecked)?,
    };
    if relation == Relation::Copies {
        return Ok(());
    }
    let has_other_commits =
        may_have_other_commits(relation, found.committed_end(), may_be_left_out);
    let live = live_image(quorum).map_err(unchecked)?;
    let mut lines = only_in(own, live.image());
    // Next to a log that is only old, or that no broker has used, these would be the quorum's own changes.
    if has_other_commits && was_used {
        lines.extend(other_differences(own, live.image()));
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(refused(format!(
        "{dir} may be the last copy of changes that the quorum lacks:\n  {}\nThe quorum may also have changed these itself since. {DECIDE}",
        lines.join("\n  ")
    )))
}

/// Whether the log may have committed records that the quorum lacks. The saved offset, `committed`, lags by up to a second.
fn may_have_other_commits(relation: Relation, committed: Offset, may_be_left_out: bool) -> bool {
    match relation {
        Relation::Copies => false,
        Relation::Different(_) => true,
        Relation::Diverged(at) => at < committed || may_be_left_out,
        Relation::Incomparable => may_be_left_out,
    }
}

/// False if the files of the log were deleted. Damaged ones count.
fn has_any_records(found: &Inspection) -> bool {
    let log = &found.log;
    log.segments.iter().any(|it| it.bytes > 0) || log.snapshots.iter().any(|it| it.id.offset > 0)
}

/// Whether a recovery or a restore lies between this log and the leader's. Damage may hide the log's last epochs.
fn is_across_a_recovery(found: &Inspection, leader_epoch: Epoch) -> bool {
    let epoch = found.log_end().epoch.max(found.committed.map_or(0, |it| it.epoch));
    leader_epoch.abs_diff(epoch) >= RESTORE_EPOCH_GAP.unsigned_abs()
}

/// One line for each kind of metadata that `own` has and `other` lacks.
fn only_in(own: &Image, other: &Image) -> Vec<String> {
    let topics = own.topics.iter_by_name().filter_map(|it| match other.topics.by_id(it.id) {
        None if other.topics.by_name(&it.name).is_some() => {
            Some(format!("{} (the quorum has another topic with this name)", it.name))
        }
        None => Some(it.name.to_string()),
        Some(same) => (same.partition_count < it.partition_count).then(|| {
            format!(
                "{} (partitions {} to {})",
                it.name,
                same.partition_count,
                it.partition_count - 1
            )
        }),
    });
    let users = own.scram.iter().filter(|(kind, user, _)| other.scram.get(*kind, user).is_none());
    let acls = own.acls.iter().filter(|it| !other.acls.contains_equal(it));
    lines([
        ("topic(s) only here", topics.collect()),
        ("SCRAM user(s) only here", users.map(|(_, user, _)| user.to_string()).collect()),
        ("principal(s) with ACLs only here", acls.map(|it| it.principal.to_string()).collect()),
    ])
}

/// The same for what `own` may have deleted or changed.
fn other_differences(own: &Image, other: &Image) -> Vec<String> {
    let diff = own.diff(other);
    let topics = diff.topics().filter(|it| it.old.is_none()).filter_map(|it| it.new);
    let users = |is_known: bool| {
        let users = diff.scram().filter(|it| it.new.is_some() && it.old.is_some() == is_known);
        users.map(|it| it.key.1.to_string()).collect()
    };
    let acls = other.acls.iter().filter(|it| !own.acls.contains_equal(it));
    let tokens = diff.delegation_tokens().filter_map(|it| it.old.or(it.new));
    lines([
        ("feature(s) with another level", diff.features().map(|it| it.key.to_string()).collect()),
        ("user(s) with other delegation tokens", tokens.map(|it| it.owner.to_string()).collect()),
        ("topic(s) only in the quorum", topics.map(|it| it.name.to_string()).collect()),
        ("SCRAM user(s) only in the quorum", users(false)),
        ("SCRAM user(s) with another password in the quorum", users(true)),
        (
            "principal(s) with ACLs only in the quorum",
            acls.map(|it| it.principal.to_string()).collect(),
        ),
        ("resource(s) with other settings", diff.configs().map(|it| it.key.to_string()).collect()),
        ("client(s) with other quotas", diff.client_quotas().map(|it| quota_key(it.key)).collect()),
    ])
}

/// A line for each kind that has names.
fn lines<const N: usize>(kinds: [(&str, BTreeSet<String>); N]) -> Vec<String> {
    let line = |(kind, names): (&str, BTreeSet<String>)| {
        let first: Vec<&str> = names.iter().take(NAMES_MAX).map(String::as_str).collect();
        let more = if names.len() > NAMES_MAX { ", ..." } else { "" };
        (!names.is_empty()).then(|| format!("{} {kind}: {}{more}", names.len(), first.join(", ")))
    };
    kinds.into_iter().filter_map(line).collect()
}

/// Looks for the end of a log in that of the quorum.
pub(super) fn compare_with(
    quorum: &Quorum,
    view: &ObservedQuorum,
    found: &Inspection,
) -> Result<Relation, Failure> {
    compare_with_quorum(found, &running(quorum, view)).map_err(not_compared)
}

fn running(quorum: &Quorum, view: &ObservedQuorum) -> RunningQuorum {
    let deadline = Instant::now() + ELECTION_MAX;
    RunningQuorum { options: as_observer(quorum), leader_epoch: view.leader_epoch, deadline }
}

fn not_compared(error: NotCompared) -> Failure {
    match error {
        NotCompared::Refused(error) => error.into(),
        NotCompared::NoLeader(_) => Failure::failed(error.to_string()),
    }
}

/// Reads the quorum's metadata. While records arrive, that may take the command's whole timeout.
pub(super) fn live_image(quorum: &Quorum) -> Result<LiveImage, Failure> {
    let mut live = LiveImage::new(as_observer(quorum));
    loop {
        let before = live.applied();
        match live.catch_up(Duration::from_millis(ANSWER_MS.unsigned_abs().into())) {
            Ok(()) => return Ok(live),
            Err(LiveError::OutOfReach(_)) if live.applied() != before && !quorum.is_over() => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn as_observer(quorum: &Quorum) -> LiveOptions {
    LiveOptions::anonymous(quorum.addresses().to_vec(), quorum.options().clone())
}

#[cfg(test)]
#[test]
fn names_each_kind_of_metadata_that_only_one_image_has() {
    use quorate_base::Uuid;
    use quorate_protocol::records::*;
    let with = |topics: &[(&str, u128, i32)]| {
        let mut image = Image::empty();
        for (name, id, partitions) in topics {
            let (name, topic_id) = ((*name).into(), Uuid::from_u128(*id));
            image.apply(&TopicRecord { name, topic_id, ..Default::default() }.into()).unwrap();
            for partition_id in 0..*partitions {
                let (replicas, isr) = (vec![1], vec![1]);
                let it = PartitionRecord {
                    topic_id,
                    partition_id,
                    replicas,
                    isr,
                    leader: 1,
                    ..Default::default()
                };
                image.apply(&it.into()).unwrap();
            }
        }
        image
    };
    let mut own = with(&[("again", 11, 1), ("both", 12, 1), ("grown", 13, 3), ("new", 14, 1)]);
    let other = with(&[("again", 15, 1), ("both", 12, 2), ("grown", 13, 1), ("later", 16, 1)]);
    let user = UserScramCredentialRecord { name: "ana".into(), mechanism: 1, ..Default::default() };
    let acl = AccessControlEntryRecord {
        id: Uuid::from_u128(17),
        principal: "User:bo".into(),
        resource_type: 2,
        pattern_type: 3,
        operation: 3,
        permission_type: 3,
        ..Default::default()
    };
    own.apply(&user.clone().into()).and_then(|_| own.apply(&acl.into())).unwrap();
    let topics = "3 topic(s) only here: again (the quorum has another topic with this name), grown (partitions 1 to 2), new";
    assert_eq!(
        only_in(&own, &other),
        [topics, "1 SCRAM user(s) only here: ana", "1 principal(s) with ACLs only here: User:bo"]
    );
    assert_eq!([only_in(&own, &own), other_differences(&own, &own)].concat(), [""; 0]);
    let revoked = [
        "2 topic(s) only in the quorum: again, new",
        "1 SCRAM user(s) only in the quorum: ana",
        "1 principal(s) with ACLs only in the quorum: User:bo",
    ];
    assert_eq!(other_differences(&other, &own), revoked);
    let mut changed = own.clone();
    changed.apply(&UserScramCredentialRecord { iterations: 8192, ..user }.into()).unwrap();
    let password = "1 SCRAM user(s) with another password in the quorum: ana";
    assert_eq!(other_differences(&own, &changed), [password]);
}

#[cfg(test)]
#[test]
fn names_other_features_and_tokens() {
    use quorate_protocol::records::{DelegationTokenRecord, FeatureLevelRecord};
    let level =
        FeatureLevelRecord { name: "group.version".into(), feature_level: 1, ..Default::default() };
    let (owner, token_id) = ("User:ana".into(), "a".into());
    let token = DelegationTokenRecord { owner, token_id, ..Default::default() };
    let mut own = Image::empty();
    own.apply(&level.into()).and_then(|_| own.apply(&token.into())).unwrap();
    let lines = [
        "1 feature(s) with another level: group.version",
        "1 user(s) with other delegation tokens: User:ana",
    ];
    assert_eq!(other_differences(&own, &Image::empty()), lines);
    assert_eq!(other_differences(&Image::empty(), &own), lines);
}

#[cfg(test)]
#[test]
fn records_after_the_saved_offset_count_only_after_a_recovery() {
    let counts = |at, is_left_out| may_have_other_commits(Relation::Diverged(at), 10, is_left_out);
    assert_eq!([counts(9, false), counts(10, false), counts(10, true)], [true, false, true]);
}
