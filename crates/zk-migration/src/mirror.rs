//! Plans the writes that make ZooKeeper hold the metadata of an image.

use crate::passwords::is_password;
use crate::token_pace::TokenPace;
use crate::tree::{
    CONFIG_CHANGES, LITERAL_ACL_CHANGES, PREFIXED_ACL_CHANGES, TOKEN_CHANGES, below, size_bytes,
};
use crate::{PasswordCipher, Tree};
use quorate_base::Time;
use quorate_metadata::Image;
use quorate_zookeeper::{Entry, Write, Znode, config_data, path};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// ZooKeeper closes the connection at a request of more than 1 MiB.
const GROUP_BYTES_MAX: usize = 950 * 1024;
/// A transaction with more than one group of writes stays below this size.
const TRANSACTION_BYTES: usize = 256 * 1024;
/// `restore` and `recover` raise partition epochs by millions. No version can follow an epoch that is this far ahead.
const OUT_OF_REACH: i32 = 100_000;

const REFUSED: &str = "ZooKeeper refuses it";

/// What ZooKeeper holds once the planned writes are done. After a failed write it is useless: ZooKeeper must be read again.
pub(crate) struct Mirror {
    tree: Tree,
    /// The image of the last plan; `None` before the first.
    planned: Option<Image>,
    /// The writes of one group belong in one transaction: a change and its notification.
    groups: VecDeque<Vec<Write>>,
    /// The states that are written again after all groups, each with the versions that it must still pass.
    repeats: Vec<(String, Range<i32>)>,
    /// The paths of the changes that were left out, because ZooKeeper would refuse them.
    left_out: BTreeSet<String>,
    tokens: TokenPace,
}

/// What a plan needs in addition to the image.
pub(crate) struct Context<'a> {
    pub(crate) now: Time,
    pub(crate) controller_epoch: i32,
    pub(crate) cipher: &'a dyn PasswordCipher,
    /// The znodes on which ZooKeeper has refused an operation.
    pub(crate) refused: &'a BTreeSet<String>,
}

/// What a znode is for, according to its path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind<'a> {
    Topic,
    /// With the znode of the partition, the parent of its state.
    State(&'a str),
    TopicConfig,
    BrokerConfig,
    Quotas,
    Acls {
        is_prefixed: bool,
        resource_type: &'a str,
        name: &'a str,
    },
    Token(&'a str),
    ProducerIds,
}

impl Kind<'_> {
    /// `None` for a znode that holds no metadata of an image.
    fn of(path: &str) -> Option<Kind<'_>> {
        let parts: Vec<&str> = path.split('/').skip(1).collect();
        Some(match parts[..] {
            ["brokers", "topics", _] => Kind::Topic,
            ["brokers", "topics", _, "partitions", _, "state"] => {
                Kind::State(path.rsplit_once('/')?.0)
            }
            ["config", "topics", _] => Kind::TopicConfig,
            ["config", "brokers", _] => Kind::BrokerConfig,
            ["config", "users" | "clients" | "ips", _] | ["config", "users", _, "clients", _] => {
                Kind::Quotas
            }
            ["kafka-acl", resource_type, name] => {
                Kind::Acls { is_prefixed: false, resource_type, name }
            }
            ["kafka-acl-extended", "prefixed", resource_type, name] => {
                Kind::Acls { is_prefixed: true, resource_type, name }
            }
            ["delegation_token", "tokens", id] => Kind::Token(id),
            ["latest_producer_id_block"] => Kind::ProducerIds,
            _ => return None,
        })
    }

    /// The parent, name and data of the znode that tells brokers about a change.
    fn notification(self, path: &str) -> Option<(&'static str, &'static str, String)> {
        match self {
            Kind::Topic | Kind::State(_) | Kind::ProducerIds => None,
            Kind::TopicConfig | Kind::BrokerConfig | Kind::Quotas => {
                let data = json!({"version": 2, "entity_path": path.strip_prefix("/config/")?});
                Some((CONFIG_CHANGES, "config_change_", data.to_string()))
            }
            Kind::Acls { is_prefixed, resource_type, name } => {
                let kind = match resource_type {
                    "TransactionalId" => "TRANSACTIONAL_ID".to_owned(),
                    "DelegationToken" => "DELEGATION_TOKEN".to_owned(),
                    one_word => one_word.to_ascii_uppercase(),
                };
                if !is_prefixed {
                    return Some((LITERAL_ACL_CHANGES, "acl_changes_", format!("{kind}:{name}")));
                }
                let data = json!({"version": 1, "resourceType": kind, "name": name, "patternType": "PREFIXED"});
                Some((PREFIXED_ACL_CHANGES, "acl_changes_", data.to_string()))
            }
            Kind::Token(id) => Some((TOKEN_CHANGES, "token_change_", id.to_owned())),
        }
    }
}

impl Mirror {
    /// Starts from everything that ZooKeeper holds.
    pub(crate) fn new(tree: Tree) -> Mirror {
        Mirror {
            tree,
            planned: None,
            groups: VecDeque::new(),
            repeats: Vec::new(),
            left_out: BTreeSet::new(),
            tokens: TokenPace::default(),
        }
    }

    /// The names of the topics whose settings in ZooKeeper are missing or old: they are too large, or an ACL forbids them.
    pub(crate) fn topics_with_refused_settings(&self) -> impl Iterator<Item = &str> {
        self.left_out
            .iter()
            .filter_map(|it| it.strip_prefix(path::TOPIC_CONFIGS)?.strip_prefix('/'))
    }

    /// The settings, users, ACLs and tokens that the planned writes change or delete.
    pub(crate) fn replaced(&self) -> impl Iterator<Item = &str> {
        let writes = self.groups.iter().flatten().filter(|it| !matches!(it, Write::Create { .. }));
        let is_notified =
            |path: &&str| Kind::of(path).is_some_and(|it| it.notification(path).is_some());
        writes.map(Write::path).filter(is_notified)
    }

    /// When the next plan is needed, even without a change.
    pub(crate) fn next_timeout(&self) -> Option<Time> {
        (!self.tokens.postponed.is_empty()).then(|| self.tokens.opens_at())
    }

    /// True while planned writes remain.
    pub(crate) fn has_writes(&self) -> bool {
        !self.groups.is_empty() || !self.repeats.is_empty()
    }

    /// The next writes that fit into one transaction.
    pub(crate) fn take_writes(&mut self) -> Vec<Write> {
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while let Some(group) = self.groups.front() {
            bytes += group.iter().map(size_bytes).sum::<usize>();
            if bytes > TRANSACTION_BYTES && !writes.is_empty() {
                break;
            }
            writes.extend(self.groups.pop_front().into_iter().flatten());
        }
        while let Some((path, versions)) = self.repeats.last_mut()
            && self.groups.is_empty()
            && bytes < TRANSACTION_BYTES
        {
            let data = self.tree[&*path].data.clone();
            let write = Write::Set { path: path.clone(), data, version: versions.next() };
            bytes += size_bytes(&write);
            writes.push(write);
            self.repeats.pop_if(|(_, versions)| versions.start == versions.end);
        }
        writes
    }

    /// Plans the writes for this image. The first plan compares everything, later ones only what has changed since. Returns
    /// what ZooKeeper cannot hold, which never stops the rest.
    pub(crate) fn plan(&mut self, image: &Image, context: &Context<'_>) -> Vec<String> {
        let before = self.planned.replace(image.clone());
        let mut entries: BTreeMap<String, Option<Entry>> = BTreeMap::new();
        let mut skipped = Vec::new();
        let tokens_wait = context.now < self.tokens.opens_at();
        if !tokens_wait {
            entries.append(&mut self.tokens.postponed);
        }
        let is_first = before.is_none();
        if is_first {
            let stored = self.tree.keys().filter(|it| Kind::of(it).is_some());
            entries.extend(stored.map(|path| (path.clone(), None)));
            // After a rollback, ZooKeeper's controller would delete these topics, although the quorum has not.
            let marks: Vec<String> =
                below(&self.tree, path::DELETIONS).map(str::to_owned).collect();
            for path in marks {
                skipped
                    .extend(self.delete(&path, context).err().map(|why| format!("{path} ({why})")));
            }
        }
        for entry in Entry::changed(before.unwrap_or_default().diff(image)) {
            match entry.path() {
                Some(path) => drop(entries.insert(path, Some(entry))),
                None if entry.data(image, 0).is_some() => skipped.push(entry.to_string()),
                None => {}
            }
        }
        // A parent comes before its children, and a deleted topic before its settings.
        for (path, entry) in entries {
            let Some(kind) = Kind::of(&path) else { continue };
            let data = entry.as_ref().and_then(|it| it.data(image, context.controller_epoch));
            if matches!(kind, Kind::Token(_)) && !is_first {
                if data.is_none() && !self.tree.contains_key(&path) {
                    self.tokens.postponed.remove(&path);
                } else if tokens_wait {
                    self.tokens.postponed.insert(path, entry);
                    continue;
                } else {
                    self.tokens.count_write(context.now);
                }
            }
            let version = match &entry {
                Some(Entry::Partition(topic, index)) => partition_epoch(image, topic, *index),
                _ => 0,
            };
            let empty = || config_data(Map::new());
            let done = match (data, kind) {
                (Some(data), _) => self.put(&path, kind, data, version, context),
                // A broker does not start if it cannot resolve the name of such a znode, even of an empty one.
                (None, _) if path.starts_with(path::IPS) => self.remove(&path, kind, context),
                (None, Kind::BrokerConfig | Kind::Quotas) if self.tree.contains_key(&path) => {
                    self.put(&path, kind, empty(), 0, context)
                }
                (None, _) => self.remove(&path, kind, context),
            };
            if done.is_err() {
                self.left_out.insert(path.clone());
            } else {
                self.left_out.remove(&path);
            }
            skipped.extend(done.err().map(|why| format!("{path} ({why})")));
        }
        skipped
    }

    /// Gives a znode this data, and at least this version.
    ///
    /// After a rollback, the version of a state is the partition epoch. A broker ignores a new leader with a lower epoch than
    /// it knows. So a state is written once for each change, even if the driver has seen several at once.
    fn put(
        &mut self,
        path: &str,
        kind: Kind<'_>,
        mut data: Value,
        version_min: i32,
        context: &Context<'_>,
    ) -> Result<(), String> {
        let behind = version_min.saturating_sub(self.tree.get(path).map_or(0, |it| it.version));
        let version_min = if behind < OUT_OF_REACH { version_min } else { 0 };
        let stored = self.tree.get(path).map(|it| meaning(kind, &it.data, context.cipher));
        if stored.as_ref() == Some(&normalized(data.clone()))
            && self.tree.get(path).is_some_and(|it| it.version >= version_min)
        {
            return Ok(());
        }
        self.may_write(path, context)?;
        self.may_notify(path, kind, context)?;
        if let Kind::State(_) = kind
            && !ancestors(path).nth(2).is_some_and(|topic| self.tree.contains_key(topic))
        {
            return Err("its topic is not stored".to_owned());
        }
        if kind == Kind::Topic && stored.is_some_and(|it| it["topic_id"] != data["topic_id"]) {
            self.delete(path, context)?;
        }
        let mut outcome = Ok(());
        if kind == Kind::BrokerConfig {
            convert_passwords(&mut data, |it| context.cipher.encrypt(it))?;
            outcome = self.keep_foreign_passwords(path, &mut data, context.cipher);
        }
        let data = data.to_string().into_bytes();
        let bytes = data.len() + path.len() + kind.notification(path).map_or(0, |it| it.2.len());
        if bytes > GROUP_BYTES_MAX {
            return Err(format!("{bytes} bytes are too many"));
        }
        let mut group = Vec::new();
        ancestors(path).for_each(|it| self.create_empty(it, &mut group));
        let (path, found) = (path.to_owned(), self.tree.get(path).map(|it| it.version));
        group.push(match found {
            None => Write::Create { path: path.clone(), data: data.clone(), is_sequential: false },
            version => Write::Set { path: path.clone(), data: data.clone(), version },
        });
        self.notify(&path, kind, &mut group);
        let mut version = found.map_or(0, |it| it.wrapping_add(1));
        if (0..version_min).contains(&version) {
            self.repeats.push((path.clone(), version..version_min));
            version = version_min;
        }
        self.tree.insert(path, Znode { data, version, is_ephemeral: false });
        self.groups.push_back(group);
        outcome
    }

    /// Puts the stored passwords that have another secret into `data`, and names one. The broker may be unable to read what this
    /// controller encrypts.
    fn keep_foreign_passwords(
        &self,
        path: &str,
        data: &mut Value,
        cipher: &dyn PasswordCipher,
    ) -> Result<(), String> {
        let old = self.tree.get(path).and_then(|it| serde_json::from_slice::<Value>(&it.data).ok());
        let (old, mut outcome) = (old.unwrap_or_default(), Ok(()));
        for (name, value) in passwords(data) {
            if let Some(stored) = old["config"][name].as_str()
                && let Err(why) = cipher.decrypt(stored)
            {
                *value = stored.into();
                outcome = Err(format!(
                    "its {name} stays as it is, because it cannot be decrypted: {why}. If this controller's secret is right, \
                     delete that setting, and set it again"
                ));
            }
        }
        outcome
    }

    /// Fails if a write of this znode, or the creation of a parent, would repeat an operation that ZooKeeper has refused.
    fn may_write(&self, path: &str, context: &Context<'_>) -> Result<(), String> {
        let missing = ancestors(path).filter(|it| !self.tree.contains_key(*it));
        match missing.chain([path]).any(|it| context.refused.contains(it)) {
            true => Err(REFUSED.to_owned()),
            false => Ok(()),
        }
    }

    /// A change is never written without its notification. Both sides would look equal, while brokers keep a revoked ACL.
    fn may_notify(&self, path: &str, kind: Kind<'_>, context: &Context<'_>) -> Result<(), String> {
        let Some((parent, name, _)) = kind.notification(path) else { return Ok(()) };
        self.may_write(&format!("{parent}/{name}"), context)
    }

    fn remove(&mut self, path: &str, kind: Kind<'_>, context: &Context<'_>) -> Result<(), String> {
        match kind {
            _ if !self.tree.contains_key(path) => Ok(()),
            // No id may be used twice.
            Kind::ProducerIds => Ok(()),
            Kind::State(partition) => self.delete(partition, context),
            Kind::Acls { .. } | Kind::Token(_) | Kind::Quotas => {
                self.may_notify(path, kind, context)?;
                self.delete(path, context)?;
                let mut group = self.groups.pop_back().unwrap_or_default();
                self.notify(path, kind, &mut group);
                self.groups.push_back(group);
                Ok(())
            }
            _ => self.delete(path, context),
        }
    }

    /// Deletes a znode with everything below it, unless ZooKeeper refuses a part of that.
    fn delete(&mut self, path: &str, context: &Context<'_>) -> Result<(), String> {
        let own = self.tree.contains_key(path).then_some(path);
        let all: Vec<String> =
            own.into_iter().chain(below(&self.tree, path)).map(str::to_owned).collect();
        if all.iter().any(|it| context.refused.contains(it)) {
            return Err(REFUSED.to_owned());
        }
        for path in all.into_iter().rev() {
            self.tree.remove(&path);
            self.groups.push_back(vec![Write::Delete { path, version: None }]);
        }
        Ok(())
    }

    fn notify(&mut self, path: &str, kind: Kind<'_>, group: &mut Vec<Write>) {
        let Some((parent, name, data)) = kind.notification(path) else { return };
        let path = format!("{parent}/{name}");
        ancestors(&path).for_each(|it| self.create_empty(it, group));
        group.push(Write::Create { path, data: data.into_bytes(), is_sequential: true });
    }

    fn create_empty(&mut self, path: &str, group: &mut Vec<Write>) {
        if !self.tree.contains_key(path) {
            let node = Znode { data: Vec::new(), version: 0, is_ephemeral: false };
            self.tree.insert(path.to_owned(), node);
            group.push(Write::Create {
                path: path.to_owned(),
                data: Vec::new(),
                is_sequential: false,
            });
        }
    }
}

fn partition_epoch(image: &Image, topic: &str, index: i32) -> i32 {
    let partition = image.topics.by_name(topic).and_then(|it| image.topics.partition(it.id, index));
    partition.map_or(0, |it| it.partition_epoch())
}

/// `/a` and `/a/b` for `/a/b/c`.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(at, _)| &path[..at])
}

/// The stored data in a form that equals the wanted data if no write is needed.
fn meaning(kind: Kind<'_>, data: &[u8], cipher: &dyn PasswordCipher) -> Value {
    // The znode of a user may exist only as the parent of its clients.
    if data.is_empty() && kind == Kind::Quotas {
        return config_data(Map::new());
    }
    let mut value = serde_json::from_slice(data).unwrap_or(Value::Null);
    if kind == Kind::BrokerConfig && convert_passwords(&mut value, |it| cipher.decrypt(it)).is_err()
    {
        return Value::Null;
    }
    normalized(value)
}

/// Normalizes the data: removes its writer, and the order of ACLs.
fn normalized(mut data: Value) -> Value {
    if let Some(all) = data.as_object_mut() {
        all.remove("controller_epoch");
        all.remove("broker");
        if let Some(Value::Array(acls)) = all.get_mut("acls") {
            let keys = ["principal", "host", "operation", "permissionType"];
            acls.sort_by_cached_key(|acl| keys.map(|key| acl[key].to_string()));
        }
    }
    data
}

fn passwords(data: &mut Value) -> impl Iterator<Item = (&String, &mut Value)> {
    let settings = data.get_mut("config").and_then(Value::as_object_mut).into_iter().flatten();
    settings.filter(|(name, _)| is_password(name))
}

fn convert_passwords(
    data: &mut Value,
    convert: impl Fn(&str) -> Result<String, String>,
) -> Result<(), String> {
    for (_, value) in passwords(data) {
        *value = convert(value.as_str().unwrap_or_default())?.into();
    }
    Ok(())
}
