//! Decides what happens to the topics of `KafkaTopic` resources.

use crate::entity::{Entity, EntityStatus, NoMetadata, Step, claim};
use crate::reason::Reason;
use crate::status::{RebalanceState, RebalanceStatus};
use quorate_base::Uuid;
use std::collections::BTreeMap;

/// The settings with which the balancer throttles moves. The operator neither sets nor deletes them.
pub const THROTTLE_SETTINGS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// How the names of the balancer's own topics begin.
pub const BALANCER_TOPIC_PREFIX: &str = "__quorate_";

/// The topics that brokers create for themselves. All tenants depend on them, and on those of the balancer.
const INTERNAL: [&str; 5] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
    "__CruiseControlMetrics",
];

/// A `KafkaTopic`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KafkaTopic {
    /// Its metadata and status.
    pub entity: Entity,
    /// It has the annotation `strimzi.io/managed`, with any value but `true`.
    pub is_unmanaged: bool,
    /// The unknown fields of its spec. One may be a retention that has slipped out of `config`.
    pub unknown_fields: Vec<String>,
    /// The topic's id in the status.
    pub id: Option<Uuid>,
    /// The name that the spec wants.
    pub topic: String,
    /// `None`: the cluster's default, or what the topic has.
    pub partitions: Option<i32>,
    /// `None`: the cluster's default, or what the topic has.
    pub replicas: Option<i16>,
    /// All settings that the topic should have.
    pub settings: BTreeMap<String, String>,
    /// Whether its cluster has a balancer, which can change the number of replicas.
    pub has_balancer: bool,
    /// The `KafkaRebalance` that does so.
    pub replicas_change: Option<ReplicasChange>,
}

/// A change of the number of replicas. It is a `KafkaRebalance`, so it goes through the cluster's queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicasChange {
    /// The name of that resource.
    pub name: String,
    /// The topic, and the replicas that it gets.
    pub target: (String, i16),
    /// The status of that resource. `None`: it has none yet.
    pub status: Option<RebalanceStatus>,
}

/// A topic in Kafka.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExistingTopic {
    /// Kafka's id.
    pub id: Uuid,
    /// How many partitions it has.
    pub partitions: i32,
    /// How many replicas each partition has when its reassignment has ended.
    pub replicas: Vec<usize>,
    /// Its own settings.
    pub settings: BTreeMap<String, String>,
}

/// A request about the topic of a resource.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TopicRequest {
    /// Create it as the spec says.
    Create,
    /// Raise the number of partitions to this.
    Grow(i32),
    /// Set or delete these settings together, because Kafka checks some against others.
    Configure(BTreeMap<String, Option<String>>),
    /// Delete the topic with this id, and never a newer one with the same name.
    Delete(Uuid),
    /// Create the `KafkaRebalance` that gives it this number of replicas.
    BeginReplicasChange(i16),
    /// Delete that resource. This stops its moves.
    EndReplicasChange,
}

/// The next step of each resource, in their order. `kafka` has the existing topics that a spec or a claim names.
pub fn plan_topics(
    resources: &[KafkaTopic],
    kafka: Result<&BTreeMap<String, ExistingTopic>, NoMetadata>,
) -> Vec<Step<TopicRequest>> {
    let existing = |name: &str| kafka.ok().and_then(|it| it.get(name));
    // A claim binds only while its topic exists. So a user can correct a name that Kafka refuses.
    let name_of = |it: &KafkaTopic| {
        it.entity.claim.clone().filter(|it| existing(it).is_some()).unwrap_or(it.topic.clone())
    };
    let mut rivals: BTreeMap<String, Vec<&KafkaTopic>> = BTreeMap::new();
    for resource in resources.iter().filter(|it| !it.is_unmanaged) {
        rivals.entry(name_of(resource)).or_default().push(resource);
    }
    for (name, rivals) in &mut rivals {
        rivals.sort_by_key(|it| {
            let Entity { is_deleted, claim, created_ms, name: own, .. } = &it.entity;
            // A resource that has got another cluster's label brings its claim along.
            let is_foreign = it.id.zip(existing(name)).is_some_and(|(id, topic)| id != topic.id);
            (*is_deleted, claim.as_ref() != Some(name), is_foreign, *created_ms, own.clone())
        });
    }
    let step = |resource: &KafkaTopic| {
        if has_unwanted_change(resource) {
            return Step::Send(vec![TopicRequest::EndReplicasChange]);
        }
        if resource.is_unmanaged {
            return unmanaged(&resource.entity);
        }
        let name = name_of(resource);
        let owner = rivals.get(&name).and_then(|it| it.first()).map_or(resource, |it| *it);
        // A resource that is still bound to another topic may name this one.
        let wants_it =
            |it: &&KafkaTopic| !it.is_unmanaged && !it.entity.is_deleted && it.topic == name;
        let heir = resource.entity.is_deleted.then(|| resources.iter().find(wants_it)).flatten();
        let owner = heir.unwrap_or(owner);
        let first = resource.entity.first_step(kafka.err());
        first.unwrap_or_else(|| managed(resource, &name, &owner.entity, existing(&name)))
    };
    resources.iter().map(step).collect()
}

/// Such a change may still delete replicas. So it ends first, whatever else is wrong with the resource or with Kafka.
fn has_unwanted_change(resource: &KafkaTopic) -> bool {
    let Some(ReplicasChange { target, .. }) = &resource.replicas_change else { return false };
    let is_wanted = target.0 == resource.topic && Some(target.1) == resource.replicas;
    // The garbage collector deletes it with its resource.
    !resource.entity.is_deleted
        && !resource.entity.is_paused
        && (resource.is_unmanaged || !is_wanted)
}

fn unmanaged(entity: &Entity) -> Step<TopicRequest> {
    if entity.is_held {
        return Step::Release;
    }
    let message = "The annotation strimzi.io/managed is not true, so the operator neither changes nor deletes the topic.";
    Step::Report(EntityStatus { reason: Reason::Unmanaged, message: message.into(), claim: None })
}

fn managed(
    resource: &KafkaTopic,
    name: &str,
    owner: &Entity,
    existing: Option<&ExistingTopic>,
) -> Step<TopicRequest> {
    let entity = &resource.entity;
    let has_claim = entity.claim.as_deref() == Some(name);
    if entity.is_deleted {
        // The topic stays if another resource wants it, if it is Kafka's own, or if somebody has created it again.
        let may_delete = has_claim && owner.is_deleted && !name.starts_with("__");
        let own = existing.filter(|it| may_delete && resource.id.is_none_or(|id| id == it.id));
        return own.map_or(Step::Release, |it| Step::Send(vec![TopicRequest::Delete(it.id)]));
    }
    // Kafka refuses a topic whose name differs from an existing one only in dots and underscores.
    let unified = name.replace('.', "_");
    if INTERNAL.contains(&unified.as_str()) || unified.starts_with(BALANCER_TOPIC_PREFIX) {
        let message = format!(
            "The topic {name} belongs to Kafka or the balancer, so the operator does not change it. Delete this resource: the topic stays."
        );
        return Step::Report(EntityStatus { reason: Reason::NotSupported, message, claim: None });
    }
    if owner.name != entity.name {
        let message = format!(
            "KafkaTopic {} manages the topic {name}, so this resource has no effect. Delete one of them: the topic stays.",
            owner.name
        );
        return Step::Report(EntityStatus {
            reason: Reason::ResourceConflict,
            message,
            claim: None,
        });
    }
    if let Some(field) = resource.unknown_fields.first() {
        let message = format!(
            "The operator does not change the topic {name}, because {field} is unknown. Correct its name or its indentation."
        );
        return entity.report(Reason::InvalidSpec, message);
    }
    if !has_claim {
        return claim(name);
    }
    if name != resource.topic {
        let message = format!(
            "Kafka cannot rename the topic {name} to {}. Restore spec.topicName, and create another KafkaTopic.",
            resource.topic
        );
        return entity.report(Reason::NotSupported, message);
    }
    let Some(existing) = existing else { return Step::Send(vec![TopicRequest::Create]) };
    let requests = differences(resource, existing);
    if !requests.is_empty() {
        return Step::Send(requests);
    }
    let has = existing.partitions;
    match (replicas(resource, existing), resource.partitions.filter(|it| *it < has)) {
        (Some(step @ Step::Send(_)), _) | (Some(step), None) => step,
        (_, Some(wanted)) => entity.report(
            Reason::NotSupported,
            format!("The topic {name} has {has} partitions, and Kafka cannot reduce them to {wanted}. Set spec.partitions to {has}."),
        ),
        (None, None) => entity.report(Reason::Completed, format!("The topic {name} is as the spec says.")),
    }
}

fn differences(resource: &KafkaTopic, existing: &ExistingTopic) -> Vec<TopicRequest> {
    let names = resource.settings.keys().chain(existing.settings.keys());
    let settings: BTreeMap<_, _> = names
        .filter(|it| !THROTTLE_SETTINGS.contains(&it.as_str()))
        .filter(|it| resource.settings.get(*it) != existing.settings.get(*it))
        .map(|it| (it.clone(), resource.settings.get(it).cloned()))
        .collect();
    let grow = resource.partitions.filter(|it| *it > existing.partitions).map(TopicRequest::Grow);
    let configure = (!settings.is_empty()).then_some(TopicRequest::Configure(settings));
    grow.into_iter().chain(configure).collect()
}

/// The next step for the number of replicas. `None`: it is as the spec says.
fn replicas(resource: &KafkaTopic, existing: &ExistingTopic) -> Option<Step<TopicRequest>> {
    let (entity, topic) = (&resource.entity, &resource.topic);
    if let Some(ReplicasChange { name, target, status }) = &resource.replicas_change {
        let (state, why) =
            status.as_ref().map_or((None, ""), |it| (Some(it.state), it.message.as_str()));
        if state == Some(RebalanceState::Ready) {
            return Some(Step::Send(vec![TopicRequest::EndReplicasChange]));
        }
        let (reason, verb) = match state {
            Some(RebalanceState::NotReady) => (Reason::ChangeFailed, "cannot give"),
            _ => (Reason::Reconfiguring, "gives"),
        };
        let message = format!(
            "The KafkaRebalance {name} {verb} the topic {topic} {} replicas. {why}",
            target.1
        );
        return Some(entity.report(reason, message.trim_end()));
    }
    let wanted = resource.replicas?;
    let (index, has) =
        existing.replicas.iter().enumerate().find(|(_, it)| usize::try_from(wanted) != Ok(**it))?;
    if resource.has_balancer {
        return Some(Step::Send(vec![TopicRequest::BeginReplicasChange(wanted)]));
    }
    let message = format!(
        "Partition {index} of {topic} has {has} replicas, and the spec wants {wanted}. Only the balancer can change that. Add \
         spec.cruiseControl to the Kafka resource, or set spec.replicas to {has}."
    );
    Some(entity.report(Reason::NotSupported, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Prng;

    fn id(number: u64) -> Uuid {
        Uuid::random(&mut Prng::new(number))
    }

    fn resource(name: &str, has_claim: bool) -> KafkaTopic {
        let claim = has_claim.then(|| "t".to_owned());
        let entity = Entity { name: name.into(), is_held: true, claim, ..Entity::default() };
        KafkaTopic { entity, topic: "t".into(), ..KafkaTopic::default() }
    }

    fn kafka() -> BTreeMap<String, ExistingTopic> {
        let settings = [("old", "1"), (THROTTLE_SETTINGS[0], "*")];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        [("t".into(), ExistingTopic { id: id(1), partitions: 2, replicas: vec![3, 3], settings })]
            .into()
    }

    fn step(change: impl Fn(&mut KafkaTopic)) -> Step<TopicRequest> {
        let mut topic = resource("a", true);
        topic.settings.insert("old".into(), "1".into());
        change(&mut topic);
        plan_topics(&[topic], Ok(&kafka())).remove(0)
    }

    fn reason(step: &Step<TopicRequest>) -> Option<Reason> {
        if let Step::Report(status) = step { Some(status.reason) } else { None }
    }

    #[test]
    fn finalizer_and_claim_come_before_the_topic() {
        let next = |it: &KafkaTopic| plan_topics(std::slice::from_ref(it), Ok(&BTreeMap::new()));
        let mut topic = resource("a", false);
        topic.entity.is_held = false;
        assert_eq!(next(&topic), [Step::Hold]);
        assert_eq!(next(&resource("a", false)), [claim("t")]);
        topic = resource("a", true);
        assert_eq!(next(&topic), [Step::Send(vec![TopicRequest::Create])]);
        topic.topic = "corrected".into();
        assert_eq!(next(&topic), [claim("corrected")]);
    }

    #[test]
    fn topic_grows_and_keeps_the_balancers_throttle() {
        assert_eq!(reason(&step(|_| {})), Some(Reason::Completed));
        let changed = step(|it| {
            it.partitions = Some(3);
            it.settings = [("new".into(), "2".into())].into();
        });
        let settings = [("new".into(), Some("2".into())), ("old".into(), None)].into();
        assert_eq!(
            changed,
            Step::Send(vec![TopicRequest::Grow(3), TopicRequest::Configure(settings)])
        );
    }

    #[test]
    fn impossible_changes_are_refused() {
        let steps = [
            step(|it| it.partitions = Some(1)),
            step(|it| it.replicas = Some(2)),
            step(|it| it.topic = "other".into()),
        ];
        assert_eq!(steps.each_ref().map(reason), [Some(Reason::NotSupported); 3]);
    }

    #[test]
    fn replicas_change_through_a_rebalance() {
        let with = |wanted: i16, change: Option<(i16, RebalanceState)>| {
            step(|it| {
                (it.has_balancer, it.replicas) = (true, Some(wanted));
                it.replicas_change = change.map(|(target, state)| {
                    let (reason, message, warnings) = (Reason::Other, String::new(), Vec::new());
                    let status = RebalanceStatus {
                        state,
                        reason,
                        message,
                        warnings,
                        generation: 1,
                        task: None,
                        since_ms: 0,
                    };
                    ReplicasChange {
                        name: "r".into(),
                        target: ("t".into(), target),
                        status: Some(status),
                    }
                });
            })
        };
        assert_eq!(with(2, None), Step::Send(vec![TopicRequest::BeginReplicasChange(2)]));
        // Kafka shows the new number as soon as the last move has begun.
        assert_eq!(
            reason(&with(3, Some((3, RebalanceState::Rebalancing)))),
            Some(Reason::Reconfiguring)
        );
        assert_eq!(
            reason(&with(9, Some((9, RebalanceState::NotReady)))),
            Some(Reason::ChangeFailed)
        );
        for over in [(3, RebalanceState::Ready), (2, RebalanceState::Rebalancing)] {
            assert_eq!(with(3, Some(over)), Step::Send(vec![TopicRequest::EndReplicasChange]));
        }
    }

    #[test]
    fn unwanted_change_of_replicas_ends_first() {
        let edits: [fn(&mut KafkaTopic); 3] = [
            |it| it.is_unmanaged = true,
            |it| (it.replicas, it.settings) = (Some(3), [("wrong".into(), "1".into())].into()),
            |it| it.topic = "other".into(),
        ];
        for edit in edits {
            let next = step(|it| {
                let (name, target) = ("r".into(), ("t".into(), 1));
                it.replicas_change = Some(ReplicasChange { name, target, status: None });
                (it.has_balancer, it.replicas) = (true, Some(1));
                edit(it);
            });
            assert_eq!(next, Step::Send(vec![TopicRequest::EndReplicasChange]));
        }
    }

    #[test]
    fn deletion_waits_for_kafka_but_not_for_a_cluster_that_is_gone() {
        let mut topic = [resource("a", true)];
        (topic[0].entity.is_deleted, topic[0].entity.is_reported) = (true, true);
        assert_eq!(plan_topics(&topic, Err(NoMetadata::NoQuorum)), [Step::Wait]);
        assert_eq!(plan_topics(&topic, Err(NoMetadata::NoCluster)), [Step::Release]);
        assert_eq!(
            plan_topics(&topic, Ok(&kafka())),
            [Step::Send(vec![TopicRequest::Delete(id(1))])]
        );
    }

    #[test]
    fn topic_stays_if_a_resource_with_another_claim_names_it() {
        let (mut both, mut kafka) = ([resource("a", true), resource("b", true)], kafka());
        kafka.insert("other".into(), kafka["t"].clone());
        (both[0].entity.is_deleted, both[1].entity.claim) = (true, Some("other".into()));
        assert_eq!(plan_topics(&both, Ok(&kafka))[0], Step::Release);
    }

    /// Every combination of flags of two resources for one topic.
    #[test]
    fn one_resource_writes_and_no_wanted_topic_is_deleted() {
        let with_flags = |name: &str, flags: u32| {
            let flag = |bit: u32| flags & (1 << bit) != 0;
            let mut topic = resource(name, flag(0));
            (topic.entity.is_deleted, topic.entity.is_held) = (flag(1), flag(2));
            (topic.entity.is_paused, topic.is_unmanaged) = (flag(3), flag(4));
            topic.id = flag(5).then(|| id(2));
            topic
        };
        let (kafka, mut deletions) = (kafka(), 0);
        for flags in 0..1 << 12 {
            let both = [with_flags("a", flags), with_flags("b", flags >> 6)];
            let mut writers = 0;
            for (topic, step) in both.iter().zip(plan_topics(&both, Ok(&kafka))) {
                let Step::Send(requests) = step else { continue };
                let entity = &topic.entity;
                assert!(entity.is_held && entity.claim.is_some(), "{both:?}");
                assert!(!entity.is_paused && !topic.is_unmanaged, "{both:?}");
                if requests == [TopicRequest::Delete(id(1))] {
                    assert!(both.iter().all(|it| it.entity.is_deleted || it.is_unmanaged));
                    assert!(topic.id.is_none(), "another topic with the name is deleted");
                    deletions += 1;
                } else {
                    writers += 1;
                }
            }
            assert!(writers <= 1, "{both:?}");
        }
        assert!(deletions > 0);
    }

    #[test]
    fn internal_topics_are_never_changed() {
        let next = |name: &str, exists: bool| {
            let mut topic = resource("a", true);
            (topic.topic, topic.entity.claim) = (name.into(), Some(name.into()));
            topic.settings.insert("retention.ms".into(), "1".into());
            let kafka = kafka().into_values().filter(|_| exists).map(|it| (name.to_owned(), it));
            reason(&plan_topics(&[topic], Ok(&kafka.collect()))[0])
        };
        for name in ["__consumer_offsets", "__transaction_state", "__quorate.operations"] {
            assert_eq!([next(name, true), next(name, false)], [Some(Reason::NotSupported); 2]);
        }
        assert_eq!(next("__heartbeat", true), None);
    }
}

#[cfg(test)]
#[test]
fn claim_from_another_cluster_takes_no_topic() {
    let resource = |number: u8| KafkaTopic {
        entity: Entity {
            name: number.to_string(),
            created_ms: number.into(),
            is_held: true,
            claim: Some("t".into()),
            ..Default::default()
        },
        id: Some(Uuid([number; 16])),
        topic: "t".into(),
        ..Default::default()
    };
    let topic =
        ExistingTopic { id: Uuid([2; 16]), partitions: 1, replicas: vec![1], settings: [].into() };
    let steps = plan_topics(&[resource(1), resource(2)], Ok(&[("t".to_owned(), topic)].into()));
    let conflicts = steps
        .iter()
        .map(|it| matches!(it, Step::Report(it) if it.reason == Reason::ResourceConflict));
    assert_eq!(Vec::from_iter(conflicts), [true, false]);
}
