//! What the driver reads from ZooKeeper and writes to it. Paths are relative to the chroot.

use quorate_zookeeper::{Found, Read, Write, Znode, Znodes, path};
use std::collections::BTreeMap;

/// The znodes that were read, by path. Those that do not exist are left out.
pub type Tree = BTreeMap<String, Znode>;

/// A part of ZooKeeper to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Part {
    /// One znode.
    Node(&'static str),
    /// A znode with everything below it.
    Subtree(&'static str),
}

/// Reads level by level. `fetch` makes the reads of one level.
pub fn read_tree(
    parts: &[Part],
    mut fetch: impl FnMut(&[Read]) -> Result<Znodes, String>,
) -> Result<Tree, String> {
    let reads_of = |path: String, is_subtree: bool| {
        let children = is_subtree.then(|| Read::Children(path.clone()));
        children.into_iter().chain([Read::Data(path)])
    };
    let roots = parts.iter().flat_map(|part| match *part {
        Part::Node(path) => reads_of(path.to_owned(), false),
        Part::Subtree(path) => reads_of(path.to_owned(), true),
    });
    let (mut tree, mut level) = (Tree::new(), roots.collect::<Vec<_>>());
    while !level.is_empty() {
        let (data, children) = fetch(&std::mem::take(&mut level))?.into_parts();
        for (path, found) in data {
            tree.extend(allowed(&path, found)?.map(|it| (path, it)));
        }
        for (parent, found) in children {
            for name in allowed(&parent, found)?.unwrap_or_default() {
                let is_state = name == "state" && parent.contains("/partitions/");
                level.extend(reads_of(format!("{parent}/{name}"), !is_state));
            }
        }
    }
    Ok(tree)
}

fn allowed<T>(path: &str, found: Found<T>) -> Result<Option<T>, String> {
    match found {
        Found::Present(it) => Ok(Some(it)),
        Found::Missing => Ok(None),
        Found::Denied => {
            Err(format!("its ACL does not allow this controller to read {path}. {LOG_IN}"))
        }
    }
}

/// What to do if ZooKeeper denies something.
pub(crate) const LOG_IN: &str =
    "The controllers must log in to ZooKeeper as the same user as the brokers";

/// About the size of an operation in a request.
pub(crate) fn size_bytes(write: &Write) -> usize {
    const FIXED_AND_CHROOT: usize = 256;
    let data = match write {
        Write::Check { .. } | Write::Delete { .. } => 0,
        Write::Create { data, .. } | Write::Set { data, .. } => data.len(),
    };
    FIXED_AND_CHROOT + write.path().len() + data
}

/// Why a transaction has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteError {
    /// Nothing was written, because this znode exists, is missing, has children or has another version.
    Conflict { path: String },
    /// Nothing was written, because ZooKeeper does not allow the operation on this znode.
    Denied { path: String },
    /// There was no response. The transaction may have happened, or may still happen.
    Unknown(String),
}

/// The parents of the znodes that tell brokers to read something again.
pub(crate) const CONFIG_CHANGES: &str = "/config/changes";
pub(crate) const LITERAL_ACL_CHANGES: &str = "/kafka-acl-changes";
pub(crate) const PREFIXED_ACL_CHANGES: &str = "/kafka-acl-extended-changes";
pub(crate) const TOKEN_CHANGES: &str = "/delegation_token/token_changes";

/// Who controls the cluster, and which brokers run.
pub(crate) fn control_parts() -> Vec<Part> {
    let nodes = [path::CLUSTER_ID, path::CONTROLLER_EPOCH, path::CONTROLLER, path::MIGRATION];
    nodes.map(Part::Node).into_iter().chain([Part::Subtree(path::BROKER_IDS)]).collect()
}

/// The same, and all metadata. It includes the parent of every znode that the driver may create.
pub(crate) fn all_parts() -> Vec<Part> {
    let nodes = [
        "/brokers",
        "/config",
        "/delegation_token",
        path::PRODUCER_IDS,
        CONFIG_CHANGES,
        LITERAL_ACL_CHANGES,
        PREFIXED_ACL_CHANGES,
        TOKEN_CHANGES,
    ];
    let subtrees = [
        "/admin",
        "/kafka-acl-extended",
        path::TOPICS,
        path::TOPIC_CONFIGS,
        path::BROKER_CONFIGS,
        path::USERS,
        path::CLIENTS,
        path::IPS,
        path::LITERAL_ACLS,
        path::TOKENS,
    ];
    let metadata = nodes.map(Part::Node).into_iter().chain(subtrees.map(Part::Subtree));
    control_parts().into_iter().chain(metadata).collect()
}

/// The paths below a znode. Each comes before its children.
pub(crate) fn below<'a>(tree: &'a Tree, parent: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    // `0` is the character after `/`.
    tree.range(format!("{parent}/")..format!("{parent}0")).map(|(path, _)| path.as_str())
}

/// The same znodes, in the form that `quorate-zookeeper` interprets.
pub fn to_znodes(tree: &Tree) -> Znodes {
    let mut znodes = Znodes::default();
    loop {
        let reads = znodes.next_reads();
        if reads.is_empty() {
            return znodes;
        }
        for read in reads {
            match read {
                Read::Data(path) => {
                    let found = tree.get(&path).cloned().map_or(Found::Missing, Found::Present);
                    znodes.add_data(path, found);
                }
                Read::Children(path) => {
                    let names = below(tree, &path).map(|it| &it[path.len() + 1..]);
                    let names = names.filter(|it| !it.contains('/')).map(str::to_owned).collect();
                    znodes.add_children(path, Found::Present(names));
                }
            }
        }
    }
}
