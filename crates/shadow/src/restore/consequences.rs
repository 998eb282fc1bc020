//! What a restore changes for brokers, clients and administrators.

use super::deleted::LastWith;
use super::image::Restored;
use quorate_base::NodeId;
use quorate_config::table::is_hidden;
use quorate_controller::ControllerConfig;
use quorate_controller::cluster_view::ClusterView;
use quorate_metadata::{
    ConfigResource, ConfigResourceKind, Image, ImageDiff, Str, may_delete_records,
};
use std::collections::{BTreeMap, BTreeSet};

/// How much of a setting's value is shown.
const VALUE_CHARS_MAX: usize = 80;

/// The consequences of a restore for brokers and clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Consequences {
    /// Topics that were deleted after the target. They return without the data that brokers have deleted.
    pub topics_back_empty: Vec<String>,
    /// Restored topics whose deletion is only in a broker's log. Their replicas and ISRs are those of the backup's end.
    pub topics_with_older_isr: Vec<String>,
    /// Topics that were created after the target. They are removed, and brokers rename their directories to `-stray`.
    pub topics_gone: Vec<String>,
    /// Partitions that were added after the target. They are removed.
    pub partitions_gone: Vec<String>,
    /// Topics that were deleted and created again with the same name. The older topic returns without data.
    pub topics_replaced: Vec<String>,
    /// Partitions of which only stale or unregistered brokers are known to have all records.
    pub partitions_without_copy: Vec<String>,
    /// Settings that change back, so that brokers may delete records when they start.
    pub deleting_settings: Vec<String>,
    /// Topics with replicas on several brokers that allow unclean elections. The first broker that starts leads them.
    pub unclean_topics: Vec<String>,
    /// Other settings of brokers that change back. They may name files or passwords that were replaced.
    pub broker_settings: Vec<String>,
    /// Brokers, or their default, that lose their last setting. Kafka 4 reads those from its own snapshot, and keeps them if the
    /// metadata has no other setting for that resource.
    pub kept_by_brokers: Vec<String>,
    /// All other settings that change back.
    pub other_settings: Vec<String>,
    /// Users whose credential was created after the target.
    pub users_gone: Vec<String>,
    /// Users whose credential was deleted after the target.
    pub users_back: Vec<String>,
    /// Users who get another credential than they had at the end of the backup.
    pub passwords_changed: Vec<String>,
    /// Principals whose ACLs change back.
    pub principals_changed: Vec<String>,
    /// The number of delegation tokens that were removed after the target.
    pub tokens_back: usize,
    /// The number of quotas and other tokens that change back.
    pub other_changes: usize,
    /// Brokers that were not fenced at the end of the backup. ISRs may have changed after it.
    pub running_brokers: Vec<NodeId>,
    /// Whether a broker's log takes the place of the backup's end.
    pub has_brokers_log: bool,
    /// Brokers that must be restarted to register again.
    pub brokers: Vec<NodeId>,
    /// The number of restored topics.
    pub topics: usize,
    /// The number of restored partitions.
    pub partitions: usize,
}

/// Compares the restored metadata with that at the end of the backup.
pub(super) fn of(restored: &Restored, now: &Image, last_with: &LastWith<'_>) -> Consequences {
    let then = &restored.image;
    let mut out = Consequences {
        topics: then.topics.topic_count(),
        partitions: then.topics.partition_count(),
        brokers: now.cluster.brokers().map(|it| it.id).collect(),
        running_brokers: now.cluster.brokers().filter(|it| !it.fenced).map(|it| it.id).collect(),
        partitions_without_copy: restored.partitions_without_copy.clone(),
        unclean_topics: unclean_topics(then, &ControllerConfig::default()),
        ..Consequences::default()
    };
    let mut replaced: BTreeSet<Str> = BTreeSet::new();
    for topic in then.topics.iter_by_name() {
        let is_deleted = now.topics.by_id(topic.id).is_none();
        let before_deletion = last_with(topic.id).filter(|_| is_deleted);
        if let Some(last) = before_deletion.unwrap_or(now).topics.by_id(topic.id)
            && last.partition_count > topic.partition_count
        {
            let (from, to) = (topic.partition_count, last.partition_count - 1);
            out.partitions_gone.push(format!("{}-{from} to {}-{to}", topic.name, topic.name));
        }
        // Brokers may still have its records.
        if let Some(last) = before_deletion {
            let resource = ConfigResource::topic(topic.name.clone());
            add_changes(&mut out, &resource, [last, then].map(|it| it.configs.get(&resource)));
        }
        match now.topics.by_name(&topic.name) {
            Some(other) if other.id == topic.id => {}
            Some(_) => {
                replaced.insert(topic.name.clone());
                out.topics_replaced.push(topic.name.to_string());
            }
            None => out.topics_back_empty.push(topic.name.to_string()),
        }
    }
    let gone = now.topics.iter_by_name().filter(|it| then.topics.by_id(it.id).is_none());
    out.topics_gone =
        gone.filter(|it| !replaced.contains(&it.name)).map(|it| it.name.to_string()).collect();
    let diff = now.diff(then);
    add_settings(&mut out, &diff);
    add_access(&mut out, &diff);
    out
}

/// [`Consequences::unclean_topics`] for controllers with these settings.
pub fn unclean_topics(image: &Image, config: &ControllerConfig) -> Vec<String> {
    let view = ClusterView::new(image, config);
    let unclean = image.topics.iter_by_name().filter(|topic| {
        view.topic_rules(topic).unclean_election
            && image.topics.partitions(topic.id).any(|(_, it)| it.replicas().len() > 1)
    });
    unclean.map(|it| it.name.to_string()).collect()
}

fn add_settings(out: &mut Consequences, diff: &ImageDiff<'_>) {
    for change in diff.configs() {
        let resource = change.key;
        let topic = |image: &Image| image.topics.by_name(&resource.name).map(|it| it.id);
        if resource.kind == ConfigResourceKind::Topic && topic(diff.older()) != topic(diff.newer())
        {
            continue;
        }
        if resource.kind == ConfigResourceKind::Broker && change.new.is_none() {
            out.kept_by_brokers.push(resource.to_string());
        }
        add_changes(out, resource, [change.old, change.new]);
    }
}

/// Lists the settings of one resource that differ before and after the restore.
fn add_changes(
    out: &mut Consequences,
    resource: &ConfigResource,
    both: [Option<&BTreeMap<Str, Str>>; 2],
) {
    let names: BTreeSet<&Str> = both.into_iter().flatten().flat_map(|it| it.keys()).collect();
    for name in names {
        let [from, to] = both.map(|it| it?.get(name));
        if from == to {
            continue;
        }
        let shown = |value: Option<&Str>| match value {
            None => "the default".to_owned(),
            Some(_) if is_hidden(name, resource.kind == ConfigResourceKind::Broker) => {
                "a secret".to_owned()
            }
            Some(value) => {
                format!("{:?}", value.chars().take(VALUE_CHARS_MAX).collect::<String>())
            }
        };
        let list = match resource.kind {
            _ if may_delete_records(name) && !keeps_longer(from, to) => &mut out.deleting_settings,
            ConfigResourceKind::Broker => &mut out.broker_settings,
            _ => &mut out.other_settings,
        };
        list.push(format!(
            "{} of {resource} from {} to {}",
            name.escape_debug(),
            shown(from),
            shown(to)
        ));
    }
}

/// Whether a limit certainly rises. -1 is no limit. Defaults are in the brokers' files, and not known here.
fn keeps_longer(from: Option<&Str>, to: Option<&Str>) -> bool {
    match [from, to].map(|it| it?.trim().parse::<i64>().ok()) {
        [_, Some(-1)] => true,
        [Some(from), Some(to)] => (0..=to).contains(&from),
        _ => false,
    }
}

fn add_access(out: &mut Consequences, diff: &ImageDiff<'_>) {
    for change in diff.scram() {
        let list = match (change.old, change.new) {
            (_, None) => &mut out.users_gone,
            (None, _) => &mut out.users_back,
            _ => &mut out.passwords_changed,
        };
        let (mechanism, user) = change.key;
        list.push(format!("{user:?} ({})", mechanism.name()));
    }
    let acls = diff.acls().filter_map(|it| it.old.or(it.new));
    let principals: BTreeSet<&Str> = acls.map(|it| &it.principal).collect();
    out.principals_changed = principals.iter().map(|it| format!("{it:?}")).collect();
    out.tokens_back = diff.delegation_tokens().filter(|it| it.old.is_none()).count();
    out.other_changes =
        diff.client_quotas().count() + diff.delegation_tokens().count() - out.tokens_back;
}
