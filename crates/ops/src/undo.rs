//! Which requests restore the metadata before a change, and which parts of it nobody can restore.

use crate::changes::{different, quota_key};
use crate::last_replicas::check_setting_may_change;
use crate::names::{self, printable};
use quorate_base::{NodeId, Uuid};
use quorate_controller::decide::configs::{CORDONED_LOG_DIRS, cordons_more};
use quorate_metadata::{
    ConfigResource, ConfigResourceKind, Image, Partition, ScramMechanism, StandardAcl, Str,
    may_delete_records,
};
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use quorate_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use quorate_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::delete_acls_request::DeleteAclsFilter;
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, AlterUserScramCredentialsRequest,
    CreateAclsRequest, DeleteAclsRequest, IncrementalAlterConfigsRequest,
};
use quorate_protocol::{AnyRequest, KStr};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

/// How long the controller may take for a reassignment.
const TIMEOUT_MS: i32 = 60_000;
/// How many records a request may cause. ACLs are split only at this limit: a part of them could lock this command out.
const RECORDS_MAX: usize = quorate_controller::MAX_RECORDS_PER_USER_OP;
/// How many topics, entities or partitions are in one request. A topic has fewer than 40 settings.
const RESOURCES_MAX: usize = RECORDS_MAX / 40;
/// `config_operation` of a request that sets a value.
const SET: i8 = 0;
/// `config_operation` of a request that deletes a value.
pub const DELETE: i8 = 1;
/// `permission_type` of an ACL that denies.
const DENY: i8 = 2;
/// `resource_type` and `pattern_type` of an ACL on exactly one topic.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const NOT_SET: &str = "(not set)";

/// Settings or limits by name.
type Map<'a, V> = Option<&'a BTreeMap<Str, V>>;

/// How to undo a change.
#[derive(Debug, Default)]
pub struct Plan {
    /// One line for each value that gets its old value back. Secrets are hidden.
    pub steps: Vec<String>,
    /// The name of each of these values.
    pub values: BTreeSet<String>,
    /// The topics, brokers and users that these values belong to.
    pub subjects: BTreeSet<String>,
    /// Why the change cannot be undone. If there is an obstacle, no request may be sent.
    pub obstacles: Vec<String>,
    /// Number of values that are already as they were before the change.
    pub restored: usize,
    /// Number of changes that the cluster made itself, such as a new leader of a partition.
    pub automatic: usize,
    /// Whether a setting changes that decides which records brokers delete.
    pub changes_retention: bool,
    /// Whether a setting changes that decides whether a failure loses records.
    pub changes_durability: bool,
    configs: Vec<AlterConfigsResource>,
    quotas: Vec<EntryData>,
    acls_to_create: Vec<AclCreation>,
    acls_to_delete: Vec<DeleteAclsFilter>,
    credentials: Vec<ScramCredentialDeletion>,
    partitions: BTreeMap<Str, Vec<ReassignablePartition>>,
}

/// Adds the requests for these items.
fn in_parts<T: Clone>(
    all: &mut Vec<AnyRequest>,
    items: impl IntoIterator<Item = T>,
    per_request: usize,
    request: impl Fn(Vec<T>) -> AnyRequest,
) {
    all.extend(Vec::from_iter(items).chunks(per_request).map(|it| request(it.to_vec())));
}

/// The current state of a changed value.
enum Since {
    /// It has the value that the change gave it.
    Same,
    /// It has the value before the change.
    Restored,
    /// It has a third value.
    ChangedAgain,
}

fn since<T: PartialEq>(before: &T, after: &T, now: &T) -> Since {
    if now == before {
        Since::Restored
    } else if now == after {
        Since::Same
    } else {
        Since::ChangedAgain
    }
}

impl Plan {
    /// Compares the metadata before a change, after it, and now. A value that was changed again since is an obstacle. With
    /// `topic`, only the changes of that topic count.
    pub fn new(before: &Image, after: &Image, now: &Image, topic: Option<&str>) -> Plan {
        let mut plan = Plan::default();
        let images = Images { before, after, now, topic };
        let topics = plan.topics(&images);
        plan.partitions(&images);
        plan.configs(&images, &topics);
        plan.acls(&images);
        if topic.is_none() {
            plan.client_quotas(&images);
            plan.scram(&images);
            plan.others(&images);
        }
        // Clients choose the names.
        plan.steps.iter_mut().chain(&mut plan.obstacles).for_each(|it| *it = printable(it));
        plan
    }

    /// The requests, in the order in which to send them. ACLs that allow come first, and whatever may take a permission
    /// away comes last. So no user loses access in between, and the command does not lock itself out halfway.
    pub fn requests(&self) -> Vec<AnyRequest> {
        let mut all = Vec::new();
        in_parts(&mut all, self.reassignments(), RESOURCES_MAX, |part| {
            let topics = part.chunk_by(|one, other| one.0 == other.0).map(|it| ReassignableTopic {
                name: it[0].0.into(),
                partitions: it.iter().map(|(_, partition)| (*partition).clone()).collect(),
                ..Default::default()
            });
            let topics = topics.collect();
            AnyRequest::AlterPartitionReassignments(AlterPartitionReassignmentsRequest {
                timeout_ms: TIMEOUT_MS,
                topics,
                ..Default::default()
            })
        });
        let (denying, allowing): (Vec<_>, Vec<_>) =
            self.acls_to_create.iter().cloned().partition(|it| it.permission_type == DENY);
        let create = |creations| {
            AnyRequest::CreateAcls(CreateAclsRequest { creations, ..Default::default() })
        };
        in_parts(&mut all, allowing, RECORDS_MAX, create);
        in_parts(&mut all, self.configs.clone(), RESOURCES_MAX, |resources| {
            AnyRequest::IncrementalAlterConfigs(IncrementalAlterConfigsRequest {
                resources,
                ..Default::default()
            })
        });
        in_parts(&mut all, self.quotas.clone(), RESOURCES_MAX, |entries| {
            AnyRequest::AlterClientQuotas(AlterClientQuotasRequest {
                entries,
                ..Default::default()
            })
        });
        // A request may name each user only once.
        for mechanism in [ScramMechanism::Sha256, ScramMechanism::Sha512] {
            let credentials = self.credentials.iter().filter(|it| it.mechanism == mechanism as i8);
            in_parts(&mut all, credentials.cloned(), RECORDS_MAX, |deletions| {
                AnyRequest::AlterUserScramCredentials(AlterUserScramCredentialsRequest {
                    deletions,
                    ..Default::default()
                })
            });
        }
        in_parts(&mut all, denying, RECORDS_MAX, create);
        in_parts(&mut all, self.acls_to_delete.clone(), RECORDS_MAX, |filters| {
            AnyRequest::DeleteAcls(DeleteAclsRequest { filters, ..Default::default() })
        });
        all
    }

    /// The partitions of this plan whose reassignment has not ended in `now`.
    pub fn still_moving(&self, now: &Image) -> Vec<String> {
        let moving = self.reassignments().filter_map(|(name, it)| {
            let index = it.partition_index;
            let partition = now.topics.partition(now.topics.by_name(name)?.id, index)?;
            partition.is_reassigning().then(|| format!("{name}-{index}"))
        });
        moving.collect()
    }

    /// Whether it reassigns any partition.
    pub fn moves_replicas(&self) -> bool {
        !self.partitions.is_empty()
    }

    pub(crate) fn reassignments(&self) -> impl Iterator<Item = (&Str, &ReassignablePartition)> {
        self.partitions.iter().flat_map(|(name, all)| all.iter().map(move |it| (name, it)))
    }

    fn step(&mut self, what: impl Display, now: impl Display, then: impl Display) {
        self.steps.push(format!("{what}: {now} -> {then}"));
        self.values.insert(what.to_string());
    }

    fn changed_again(&mut self, what: impl Display, now: impl Display) {
        self.obstacles.push(format!("{what} was changed again since, and is {now} now"));
    }

    /// Returns the names of the topics that the change created or deleted.
    fn topics(&mut self, images: &Images<'_>) -> BTreeSet<Str> {
        let mut names = BTreeSet::new();
        for it in images.before.diff(images.after).topics() {
            if !images.includes(it.old.or(it.new).map(|it| it.name.as_str())) {
                continue;
            }
            match (it.old, it.new) {
                (Some(old), None) => {
                    names.insert(old.name.clone());
                    self.obstacles
                        .push(format!("topic {} was deleted, and its records with it", old.name));
                }
                // Its name may be that of another topic now.
                (None, Some(new)) if images.now.topics.by_id(new.id).is_none() => {
                    names.insert(new.name.clone());
                    self.restored += 1;
                }
                (None, Some(new)) => {
                    names.insert(new.name.clone());
                    self.obstacles.push(format!(
                        "topic {} was created. Deleting it also deletes its records: do that with \
                         kafka-topics.sh --delete --topic {}",
                        new.name,
                        names::only_topic(&new.name)
                    ));
                }
                (Some(old), Some(new)) if old.partition_count != new.partition_count => {
                    self.obstacles.push(format!(
                        "topic {} got {} partitions instead of {}; Kafka cannot remove partitions",
                        new.name, new.partition_count, old.partition_count
                    ));
                }
                _ => {}
            }
        }
        names
    }

    fn partitions(&mut self, images: &Images<'_>) {
        for it in images.before.diff(images.after).partitions() {
            // Partitions that were added or removed are handled with their topic.
            let (Some(old), Some(new)) = (it.old, it.new) else { continue };
            let (old, new) = (assigned(old), assigned(new));
            if old == new {
                self.automatic += 1;
                continue;
            }
            let (id, index) = it.key;
            let name = images.after.topics.by_id(id).map(|topic| topic.name.clone());
            let name = name.unwrap_or_default();
            if !images.includes(Some(&name)) {
                continue;
            }
            let what = format!("replicas of partition {name}-{index}");
            let Some(partition) = images.now.topics.partition(id, index) else {
                self.obstacles.push(format!("topic {name} was deleted since"));
                continue;
            };
            let (now, is_offline) = (assigned(partition), partition.leader().is_none());
            let gone: Vec<NodeId> =
                old.iter().copied().filter(|id| images.now.cluster.broker(*id).is_none()).collect();
            let is_cordoned =
                |id: &&NodeId| images.now.cluster.broker(**id).is_some_and(|it| it.is_cordoned());
            let cordoned = Vec::from_iter(old.iter().filter(is_cordoned));
            match since(&old, &new, &now) {
                Since::Restored => self.restored += 1,
                Since::ChangedAgain => self.changed_again(what, format!("{now:?}")),
                Since::Same if !cordoned.is_empty() => self.obstacles.push(format!(
                    "{what} were {old:?}, and the brokers {cordoned:?} are cordoned. Clear their cordoned.log.dirs first"
                )),
                Since::Same if !gone.is_empty() => {
                    self.obstacles.push(format!(
                        "{what} were {old:?}, and the brokers {gone:?} are not registered any more"
                    ));
                }
                Since::Same if is_offline && BTreeSet::from_iter(&now) != BTreeSet::from_iter(&old) => self.obstacles.push(format!(
                    "{name}-{index} has no leader, so this could delete the last copy, or let an empty replica lead. Give it a leader first"
                )),
                Since::Same => {
                    self.step(what, format!("{now:?}"), format!("{old:?}"));
                    self.subjects.insert(format!("topic {name}"));
                    self.partitions.entry(name).or_default().push(ReassignablePartition {
                        partition_index: index,
                        replicas: Some(NodeId::numbers(&old)),
                        ..Default::default()
                    });
                }
            }
        }
    }

    /// The entries of a changed map that get their old value back; `None` removes one. `what` names an entry, and `shown`
    /// writes its value.
    fn entries<V: Clone + PartialEq>(
        &mut self,
        (old, new, now): (Map<'_, V>, Map<'_, V>, Map<'_, V>),
        what: impl Fn(&Str) -> String,
        shown: impl Fn(&Str, Option<&V>) -> String,
    ) -> Vec<(Str, Option<V>)> {
        let (old, new) = different(old, new);
        let names: BTreeSet<&Str> = old.keys().chain(new.keys()).copied().collect();
        let mut restored = Vec::new();
        for name in names {
            let (old, new) = (old.get(name).copied(), new.get(name).copied());
            let now = now.and_then(|it| it.get(name));
            match since(&old, &new, &now) {
                Since::Restored => self.restored += 1,
                Since::ChangedAgain => self.changed_again(what(name), shown(name, now)),
                Since::Same => {
                    self.step(what(name), shown(name, now), shown(name, old));
                    restored.push((name.clone(), old.cloned()));
                }
            }
        }
        restored
    }

    fn configs(&mut self, images: &Images<'_>, topics: &BTreeSet<Str>) {
        for it in images.before.diff(images.after).configs() {
            let resource = it.key;
            let is_topic = resource.kind == ConfigResourceKind::Topic;
            if !images.includes(is_topic.then_some(&resource.name)) {
                continue;
            }
            if is_topic {
                if topics.contains(&resource.name) {
                    continue;
                }
                if images.was_replaced(&resource.name) {
                    let name = &resource.name;
                    self.obstacles.push(format!("topic {name} was deleted since"));
                    continue;
                }
            }
            let shown = |name: &Str, value: Option<&Str>| match value {
                None => NOT_SET.to_owned(),
                Some(_) if names::is_secret_config(resource.kind.number(), name) => {
                    names::HIDDEN.to_owned()
                }
                Some(value) => format!("{value:?}"),
            };
            let maps = (it.old, it.new, images.now.configs.get(resource));
            let restored =
                self.entries(maps, |name| format!("{name} of {}", resource_name(resource)), shown);
            self.changes_retention |= restored.iter().any(|(name, _)| may_delete_records(name));
            self.changes_durability |= restored.iter().any(|(name, _)| {
                ["unclean.leader.election.enable", "min.insync.replicas"].contains(&name.as_str())
            });
            for (name, value) in &restored {
                let allowed =
                    check_setting_may_change(images.now, resource, name, value.as_deref());
                self.obstacles.extend(allowed.err());
            }
            let current = maps.2.and_then(|it| it.get(CORDONED_LOG_DIRS));
            if let Some((name, Some(dirs))) = restored.iter().find(|it| *it.0 == *CORDONED_LOG_DIRS)
                && cordons_more(current, Some(dirs))
            {
                let id = &resource.name;
                self.obstacles.push(format!(
                    "only broker {id} can cordon its directories again: kafka-configs.sh --bootstrap-server BROKER --alter \
                     --broker {id} --add-config '{name}=[{dirs}]'"
                ));
            }
            let config = |(name, value): &(Str, Option<Str>)| AlterableConfig {
                name: name.into(),
                config_operation: if value.is_some() { SET } else { DELETE },
                value: value.as_ref().map(KStr::from),
                ..Default::default()
            };
            if !restored.is_empty() {
                self.subjects.insert(resource_name(resource));
                self.configs.push(AlterConfigsResource {
                    resource_type: resource.kind.number(),
                    resource_name: (&resource.name).into(),
                    configs: restored.iter().map(config).collect(),
                    ..Default::default()
                });
            }
        }
    }

    fn client_quotas(&mut self, images: &Images<'_>) {
        for it in images.before.diff(images.after).client_quotas() {
            let shown = |_: &Str, limit: Option<&f64>| {
                limit.map_or_else(|| NOT_SET.to_owned(), f64::to_string)
            };
            let maps = (it.old, it.new, images.now.client_quotas.get(it.key));
            let restored =
                self.entries(maps, |name| format!("{name} of {}", quota_key(it.key)), shown);
            let op = |(name, limit): &(Str, Option<f64>)| OpData {
                key: name.into(),
                value: limit.unwrap_or_default(),
                remove: limit.is_none(),
                ..Default::default()
            };
            let part = |(kind, name): &(Str, Option<Str>)| EntityData {
                entity_type: kind.into(),
                entity_name: name.as_ref().map(KStr::from),
                ..Default::default()
            };
            if !restored.is_empty() {
                self.subjects.insert(quota_key(it.key));
                self.quotas.push(EntryData {
                    entity: it.key.parts().iter().map(part).collect(),
                    ops: restored.iter().map(op).collect(),
                    ..Default::default()
                });
            }
        }
    }

    fn acls(&mut self, images: &Images<'_>) {
        for it in images.before.diff(images.after).acls() {
            let Some(acl) = it.old.or(it.new) else { continue };
            let is_on_topic = acl.resource_type == TOPIC && acl.pattern_type == LITERAL;
            if !images.includes(is_on_topic.then_some(&acl.resource_name)) {
                continue;
            }
            match (it.old, it.new) {
                // It was deleted and created again, so only its id has changed.
                (Some(old), None) if images.after.acls.contains_equal(old) => self.restored += 1,
                (None, Some(new)) if images.before.acls.contains_equal(new) => self.restored += 1,
                (Some(old), None) if images.now.acls.contains_equal(old) => self.restored += 1,
                (Some(old), None) => {
                    self.step(acl_name(old), "(deleted)", "(created again)");
                    self.subjects.insert(acl_subject(old));
                    self.acls_to_create.push(AclCreation {
                        resource_type: old.resource_type,
                        resource_name: (&old.resource_name).into(),
                        resource_pattern_type: old.pattern_type,
                        principal: (&old.principal).into(),
                        host: (&old.host).into(),
                        operation: old.operation,
                        permission_type: old.permission_type,
                        ..Default::default()
                    });
                }
                (None, Some(new)) if !images.now.acls.contains_equal(new) => self.restored += 1,
                (None, Some(new)) => {
                    self.step(acl_name(new), "(created)", "(deleted)");
                    self.subjects.insert(acl_subject(new));
                    self.acls_to_delete.push(DeleteAclsFilter {
                        resource_type_filter: new.resource_type,
                        resource_name_filter: Some((&new.resource_name).into()),
                        pattern_type_filter: new.pattern_type,
                        principal_filter: Some((&new.principal).into()),
                        host_filter: Some((&new.host).into()),
                        operation: new.operation,
                        permission_type: new.permission_type,
                        ..Default::default()
                    });
                }
                // An entry never changes, because a changed entry gets a new id.
                _ => {}
            }
        }
    }

    fn scram(&mut self, images: &Images<'_>) {
        for it in images.before.diff(images.after).scram() {
            let (mechanism, user) = it.key;
            let what = format!("the {} credential of user {user}", mechanism.name());
            let now = images.now.scram.get(*mechanism, user);
            if it.old.is_some() {
                self.obstacles.push(format!(
                    "{what} was overwritten or deleted. Its password is not stored anywhere: set it again with \
                     kafka-configs.sh --alter --entity-type users --entity-name {}",
                    names::shell_word(user)
                ));
            } else if now.is_none() {
                self.restored += 1;
            } else if now != it.new {
                self.obstacles.push(format!("{what} was overwritten since"));
            } else {
                self.step(what, "(created)", "(deleted)");
                self.subjects.insert(format!("user {user}"));
                self.credentials.push(ScramCredentialDeletion {
                    name: user.into(),
                    mechanism: mechanism.number(),
                    ..Default::default()
                });
            }
        }
    }

    /// Handles the changes that no request can undo.
    fn others(&mut self, images: &Images<'_>) {
        let change = images.before.diff(images.after);
        for it in change.features() {
            let level = |it: Option<i16>| it.unwrap_or(0);
            self.obstacles.push(format!(
                "{} went from level {} to {}. The old level may not know what the cluster uses now; \
                 kafka-features.sh downgrade checks that",
                it.key,
                level(it.old),
                level(it.new)
            ));
        }
        for it in change.delegation_tokens() {
            self.obstacles.push(format!(
                "delegation token {} was created, renewed or deleted; kafka-delegation-tokens.sh changes tokens",
                it.key
            ));
        }
        for it in change.brokers() {
            if it.new.is_none() {
                self.obstacles.push(format!(
                    "broker {} was unregistered; it registers again when it starts",
                    it.key
                ));
            } else {
                self.automatic += 1;
            }
        }
        self.automatic +=
            change.controllers().count() + usize::from(change.producer_ids().is_some());
    }
}

struct Images<'a> {
    before: &'a Image,
    after: &'a Image,
    now: &'a Image,
    /// The only topic that counts.
    topic: Option<&'a str>,
}

impl Images<'_> {
    /// Whether a change counts. `topic` is its topic, or `None` if it has none.
    fn includes(&self, topic: Option<&str>) -> bool {
        self.topic.is_none() || self.topic == topic
    }

    /// Whether the topic with this name is not the one whose configuration was changed.
    fn was_replaced(&self, name: &str) -> bool {
        let id = |image: &Image| -> Option<Uuid> { image.topics.by_name(name).map(|it| it.id) };
        id(self.now) != id(self.after)
    }
}

/// The replicas that a partition has, or will have after a reassignment that is under way.
fn assigned(partition: &Partition) -> Vec<NodeId> {
    let state = partition.to_state();
    state.replicas.into_iter().filter(|id| !state.removing.contains(id)).collect()
}

fn resource_name(resource: &ConfigResource) -> String {
    let of = match resource.name.is_empty() {
        true => format!("all {}s", resource.kind.to_string().to_lowercase()),
        false => format!("{} {}", resource.kind.to_string().to_lowercase(), resource.name),
    };
    of.replace('_', " ")
}

fn acl_subject(acl: &StandardAcl) -> String {
    format!(
        "ACLs of {} on {} {}",
        acl.principal,
        names::acl_resource(acl.resource_type),
        acl.resource_name
    )
}

fn acl_name(acl: &StandardAcl) -> String {
    format!(
        "ACL {} {} from {}: {} on {} {} ({})",
        names::acl_permission(acl.permission_type),
        acl.principal,
        acl.host,
        names::acl_operation(acl.operation),
        names::acl_resource(acl.resource_type),
        acl.resource_name,
        names::acl_pattern(acl.pattern_type)
    )
}

#[cfg(test)]
#[test]
fn credentials_of_one_user_are_deleted_in_two_requests() {
    let deletion = |mechanism| ScramCredentialDeletion {
        name: "alice".into(),
        mechanism,
        ..Default::default()
    };
    let plan = Plan { credentials: vec![deletion(1), deletion(2)], ..Plan::default() };
    let deleted = plan.requests().into_iter().map(|it| match it {
        AnyRequest::AlterUserScramCredentials(it) => it.deletions,
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(deleted), [[deletion(1)], [deletion(2)]]);
}
