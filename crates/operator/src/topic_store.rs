//! The `KafkaTopic` resources as their watch has reported them. There may be so many that a list for each change would load Kubernetes.
//!
//! The store may be behind. That is safe, because each write names the version that was read, and a request to Kafka is sent only
//! after Kubernetes has confirmed that version.

use crate::absence::GetIfExists;
use crate::apply::text;
use crate::objects::{CLUSTER, Kind};
use crate::observe::Place;
use kube::ResourceExt;
use kube::api::DynamicObject;
use kube::runtime::reflector::Store;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// How long a task waits for the first list. After that, it manages the users without it.
const LIST_PATIENCE: Duration = Duration::from_secs(10);

/// The topics of all clusters.
pub type TopicStore = Store<DynamicObject>;

/// Drops what the operator never reads. It is most of an object.
pub fn trim(object: &mut DynamicObject) {
    let metadata = &mut object.metadata;
    (metadata.managed_fields, metadata.owner_references) = (None, None);
    if let Some(annotations) = &mut metadata.annotations {
        annotations.retain(|key, _| key.starts_with("strimzi.io/"));
    }
    metadata.annotations.take_if(|it| it.is_empty());
}

/// The topics of one cluster.
pub struct StoredTopics {
    store: TopicStore,
    /// The versions that this process has replaced and the store still has, by the resource's name.
    replaced: BTreeMap<String, Option<String>>,
    waits_until: Instant,
}

impl StoredTopics {
    /// Reads from this store.
    pub fn new(store: TopicStore) -> StoredTopics {
        StoredTopics {
            store,
            replaced: BTreeMap::new(),
            waits_until: Instant::now() + LIST_PATIENCE,
        }
    }

    /// The resources of the cluster, by name. Fails until the watch has listed all of them once.
    pub async fn all(&mut self, cluster: &str) -> Result<Vec<Arc<DynamicObject>>, String> {
        let listed = timeout_at(self.waits_until, self.store.wait_until_ready()).await;
        let listed =
            listed.map_err(|_| "Kubernetes has not listed the KafkaTopic resources yet")?;
        listed.map_err(|_| "the watch of topics has ended")?;
        let is_own =
            |it: &DynamicObject| it.labels().get(CLUSTER).is_some_and(|name| name == cluster);
        let mut all = self.store.state_filter(is_own);
        all.sort_unstable_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
        let behind = all.iter().filter(|it| self.is_replaced(it));
        self.replaced = behind.map(|it| (it.name_any(), it.resource_version())).collect();
        Ok(all)
    }

    /// Whether the store has yet to get this process's last write of the resource. Its arrival begins another pass.
    pub fn is_replaced(&self, object: &DynamicObject) -> bool {
        let version = object.metadata.name.as_ref().and_then(|it| self.replaced.get(it));
        version == Some(&object.metadata.resource_version)
    }

    /// Remembers a write, if there was one between `before` and `after`.
    pub fn note_write(&mut self, before: &DynamicObject, after: &DynamicObject) {
        if before.metadata.resource_version != after.metadata.resource_version {
            self.replaced.insert(before.name_any(), before.resource_version());
        }
    }
}

/// Asks Kubernetes whether the resource is still as the store has it.
pub async fn is_current(place: &Place, object: &DynamicObject) -> Result<bool, String> {
    let api = Kind::KafkaTopic.api(&place.client, &place.namespace);
    let found = api.get_if_exists(&object.name_any()).await.map_err(text)?;
    Ok(found.is_some_and(|it| it.metadata.resource_version == object.metadata.resource_version))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kube::runtime::reflector::store::Writer;
    use kube::runtime::watcher::Event;
    use serde_json::json;

    fn topic(name: &str, cluster: &str, version: &str) -> DynamicObject {
        let labels = json!({ CLUSTER: cluster });
        let metadata = json!({ "name": name, "labels": labels, "resourceVersion": version });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    }

    #[tokio::test]
    async fn missing_list_is_an_error_until_it_arrives() {
        let mut writer = Writer::new(Kind::KafkaTopic.resource());
        let mut stored =
            StoredTopics { waits_until: Instant::now(), ..StoredTopics::new(writer.as_reader()) };
        assert!(stored.all("my").await.is_err_and(|it| it.contains("has not listed")));
        writer.apply_watcher_event(&Event::InitDone);
        assert_eq!(stored.all("my").await, Ok(Vec::new()));
    }

    #[tokio::test]
    async fn own_write_hides_the_old_version() {
        let mut writer = Writer::new(Kind::KafkaTopic.resource());
        let mut stored = StoredTopics::new(writer.as_reader());
        let (old, new) = (topic("a", "my", "1"), topic("a", "my", "3"));
        let listed = [old.clone(), topic("b", "other", "2")].map(Event::InitApply);
        for event in listed.into_iter().chain([Event::InitDone]) {
            writer.apply_watcher_event(&event);
        }
        stored.note_write(&old, &old);
        assert!(!stored.is_replaced(&old));
        stored.note_write(&old, &new);
        let all = stored.all("my").await.unwrap();
        assert!(all.len() == 1 && stored.is_replaced(&all[0]));
        writer.apply_watcher_event(&Event::Apply(new));
        let all = stored.all("my").await.unwrap();
        assert!(!stored.is_replaced(&all[0]) && stored.replaced.is_empty());
    }
}
