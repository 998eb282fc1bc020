//! A model of ZooKeeper: versions, transactions and ACLs.

use quorate_metadata::Image;
use quorate_zk_migration::{Part, Tree, WriteError, read_tree, to_znodes};
use quorate_zookeeper::{
    ClusterState, Found, Read, Write, Znode, Znodes, comparable_zookeeper, convert,
};
use std::collections::BTreeSet;

/// What Kafka 3.9.1 had stored before a migration, and after changes through its KRaft controller.
pub const BEFORE: &str =
    include_str!("../../../zookeeper/tests/fixtures/znodes-1-zookeeper-mode.tsv");
pub const DUAL_WRITE: &str =
    include_str!("../../../zookeeper/tests/fixtures/znodes-3-dual-write.tsv");

#[derive(Clone, Default)]
pub struct ZooKeeper {
    pub tree: Tree,
    /// The znodes that the controllers may not change.
    pub protected: BTreeSet<String>,
    /// The data of all notifications, in order.
    pub notifications: Vec<String>,
}

impl ZooKeeper {
    pub fn recorded(text: &str) -> ZooKeeper {
        let node = |line: &str| {
            let cells: Vec<&str> = line.split('\t').collect();
            let [path, version, kind, data] = cells[..] else { panic!("not four cells: {line}") };
            let data = if data == "null" { Vec::new() } else { data.into() };
            let (version, is_ephemeral) = (version.parse().unwrap(), kind == "ephemeral");
            (path.to_owned(), Znode { data, version, is_ephemeral })
        };
        let tree =
            text.lines().filter(|it| it.starts_with('/') && !it.contains("_00000")).map(node);
        ZooKeeper { tree: tree.collect(), ..ZooKeeper::default() }
    }

    fn children(&self, parent: &str) -> Vec<String> {
        let below = self.tree.range(format!("{parent}/")..format!("{parent}0"));
        let names = below.map(|(path, _)| &path[parent.len() + 1..]);
        names.filter(|it| !it.contains('/')).map(str::to_owned).collect()
    }

    pub fn read(&self, parts: &[Part]) -> Result<Tree, String> {
        read_tree(parts, |reads| {
            let mut znodes = Znodes::default();
            for read in reads.iter().cloned() {
                match read {
                    Read::Data(path) => {
                        let found = self.tree.get(&path).cloned();
                        znodes.add_data(path, found.map_or(Found::Missing, Found::Present));
                    }
                    Read::Children(path) => {
                        let names = self.children(&path);
                        znodes.add_children(path, Found::Present(names));
                    }
                }
            }
            Ok(znodes)
        })
    }

    /// All or nothing.
    pub fn write(&mut self, writes: &[Write]) -> Result<(), WriteError> {
        let (mut undo, notified) = (Vec::new(), self.notifications.len());
        let result = writes.iter().try_for_each(|it| {
            undo.push((it.path(), self.tree.get(it.path()).cloned()));
            self.apply(it)
        });
        if result.is_err() {
            self.notifications.truncate(notified);
            for (path, node) in undo.into_iter().rev() {
                self.tree.remove(path);
                self.tree.extend(node.map(|it| (path.to_owned(), it)));
            }
        }
        result
    }

    fn apply(&mut self, write: &Write) -> Result<(), WriteError> {
        let path = write.path().to_owned();
        if self.protected.contains(&path) {
            return Err(WriteError::Denied { path });
        }
        let (parent, _) = path.rsplit_once('/').unwrap();
        let has_parent = parent.is_empty() || self.tree.contains_key(parent);
        let found = self.tree.get(&path).map(|it| it.version);
        let fits =
            |version: Option<i32>| found.is_some() && (version.is_none() || version == found);
        let node =
            |data: &Vec<u8>, version| Znode { data: data.clone(), version, is_ephemeral: false };
        match write {
            Write::Check { version, .. } if fits(Some(*version)) => {}
            Write::Create { data, is_sequential: true, .. } if has_parent => {
                self.notifications.push(String::from_utf8(data.clone()).unwrap())
            }
            Write::Create { data, .. } if has_parent && found.is_none() => {
                self.tree.insert(path, node(data, 0));
            }
            Write::Set { data, version, .. } if fits(*version) => {
                self.tree.insert(path, node(data, found.unwrap() + 1));
            }
            Write::Delete { version, .. } if fits(*version) && self.children(&path).is_empty() => {
                self.tree.remove(&path);
            }
            _ => return Err(WriteError::Conflict { path }),
        }
        Ok(())
    }

    /// Creates a znode or replaces its data, as another client.
    pub fn put(&mut self, path: &str, data: &str) {
        let version = self.tree.get(path).map_or(0, |it| it.version + 1);
        self.tree
            .insert(path.to_owned(), Znode { data: data.into(), version, is_ephemeral: false });
    }

    pub fn delete_all(&mut self, path: &str) {
        let below = format!("{path}/");
        self.tree.retain(|it, _| it != path && !it.starts_with(&below));
    }

    pub fn text(&self, path: &str) -> String {
        self.tree.get(path).map(|it| String::from_utf8_lossy(&it.data).into()).unwrap_or_default()
    }

    pub fn state(&self) -> ClusterState {
        ClusterState::new(&to_znodes(&self.tree))
    }

    /// The metadata, as `quorate migrate-zk check` compares it.
    pub fn metadata(&self) -> Image {
        let znodes = to_znodes(&self.tree);
        let state = ClusterState::new(&znodes);
        let converted = convert(&znodes, &state);
        assert_eq!((&state.unreadable, &converted.unreadable), (&vec![], &vec![]));
        assert_eq!(state.unfinished_topics(), [""; 0]);
        comparable_zookeeper(&converted).unwrap()
    }

    pub fn controller_epoch(&self) -> i32 {
        self.text("/controller_epoch").parse().unwrap()
    }

    /// Whether a broker is the controller.
    pub fn has_broker_in_control(&self) -> bool {
        self.tree.get("/controller").is_some_and(|it| it.is_ephemeral)
    }

    /// A broker becomes the controller, if there is none. True if it has.
    pub fn elect_broker(&mut self) -> bool {
        if self.tree.contains_key("/controller") {
            return false;
        }
        let data =
            br#"{"version":2,"brokerid":1,"timestamp":"1","kraftControllerEpoch":-1}"#.into();
        self.tree.insert("/controller".into(), Znode { data, version: 0, is_ephemeral: true });
        self.put("/controller_epoch", &(self.controller_epoch() + 1).to_string());
        true
    }
}
