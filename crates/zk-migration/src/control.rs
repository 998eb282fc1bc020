//! Decides which controller may control the cluster in ZooKeeper, and transfers that control.
//!
//! Each write checks the version of `/controller_epoch`, and each claim raises that version. So after a claim no earlier write
//! can arrive: neither one of another controller, nor a late one of this controller.

use crate::{DriverConfig, QuorumState, Tree};
use quorate_base::{Epoch, NodeId, Now, Offset};
use quorate_metadata::ZkMigration;
use quorate_zookeeper::{ClusterState, ControllerNode, MigrationNode, Write, path};
use serde_json::{Value, json};

const WAY_BACK: &str = "See \"The way back to ZooKeeper\" in docs/guide/migrate-zookeeper.md";

/// Quorate's own keys in `/migration`, which Kafka ignores: the number in `/controller_epoch` after the last claim, and the
/// first offset of the epoch in `kraft_metadata_epoch`.
const CLAIMED: &str = "quorate_controller_epoch";
const EPOCH_START: &str = "quorate_metadata_epoch_start";
/// The epoch of the quorum at the last claim.
const CLAIMED_IN: &str = "kraft_controller_epoch";

/// This controller's control of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// The number in `/controller_epoch`. Brokers and partition states get this one, never the epoch of the quorum.
    pub(crate) controller_epoch: i32,
    /// The version of `/controller_epoch`.
    epoch_version: i32,
    /// The version of `/migration`.
    progress_version: i32,
}

impl Claim {
    /// The first operations of each transaction. The second one notices that somebody has deleted `/controller`.
    pub(crate) fn checks(&self) -> Vec<Write> {
        vec![
            Write::Check { path: path::CONTROLLER_EPOCH.to_owned(), version: self.epoch_version },
            Write::Check { path: path::CONTROLLER.to_owned(), version: 0 },
        ]
    }

    /// Records that ZooKeeper has everything below the offset `end`.
    pub(crate) fn progress(
        &mut self,
        me: NodeId,
        (epoch, start): (Epoch, Option<Offset>),
        end: Offset,
    ) -> Write {
        let version = self.progress_version;
        self.progress_version = version.wrapping_add(1);
        // An active controller has committed a record in its own epoch.
        let mut data = progress_data(end - 1, epoch);
        if let Some(start) = start {
            data[EPOCH_START] = start.into();
        }
        let data = signed(data, me, epoch, self.controller_epoch);
        Write::Set { path: path::MIGRATION.to_owned(), data, version: Some(version) }
    }
}

fn progress_data(offset: Offset, epoch: Epoch) -> Value {
    json!({"version": 0, "kraft_metadata_offset": offset, "kraft_metadata_epoch": epoch})
}

/// Adds the keys that show who has control to the data of `/migration`.
fn signed(mut data: Value, me: NodeId, epoch: Epoch, controller_epoch: i32) -> Vec<u8> {
    data["kraft_controller_id"] = me.0.into();
    data[CLAIMED_IN] = epoch.into();
    data[CLAIMED] = controller_epoch.into();
    data.to_string().into_bytes()
}

/// Why this controller must neither write to ZooKeeper nor instruct brokers.
pub(crate) struct Forbidden {
    pub(crate) why: String,
    /// Whether the cause may be this controller's own `zookeeper.connect`, or the start of its log.
    pub(crate) may_work_elsewhere: bool,
}

/// Decides whether this controller may take control, or keep it.
pub(crate) fn forbidden(
    config: &DriverConfig,
    quorum: &QuorumState,
    term @ (_, has_claimed): (Epoch, bool),
    found @ (_, zookeeper): (&Tree, &ClusterState),
) -> Option<Forbidden> {
    let own = |why| Forbidden { why, may_work_elsewhere: !has_claimed };
    let of_all = |why| Forbidden { why, may_work_elsewhere: false };
    other_cluster(config, zookeeper)
        .map(|why| Forbidden { why, may_work_elsewhere: true })
        .or_else(|| without_migration(quorum, zookeeper).map(own))
        .or_else(|| conflict(config, quorum, term, found).map(of_all))
        .or_else(|| beyond_comparison(quorum, zookeeper).filter(|_| !has_claimed).map(own))
}

fn other_cluster(config: &DriverConfig, zookeeper: &ClusterState) -> Option<String> {
    match &zookeeper.cluster_id {
        Some(id) if *id == config.cluster_id => None,
        Some(id) => Some(format!(
            "ZooKeeper has cluster {id}, but this quorum was formatted for {}. Correct zookeeper.connect, or format the \
             controllers with the id of the cluster",
            config.cluster_id
        )),
        None => {
            let text = "ZooKeeper has no Kafka cluster at zookeeper.connect. Copy the setting from a broker, with its chroot";
            Some(text.to_owned())
        }
    }
}

/// The quorum has copied the metadata, but ZooKeeper shows no trace of that.
fn without_migration(quorum: &QuorumState, zookeeper: &ClusterState) -> Option<String> {
    let is_so = quorum.image.zk_migration == Some(ZkMigration::DualWrite)
        && !zookeeper.versions.contains_key(path::MIGRATION)
        && zookeeper.controller.is_none_or(|it| it.kraft_epoch.is_none());
    is_so.then(|| {
        format!(
            "ZooKeeper shows no migration. After a rollback, control has returned to the brokers, and the metadata of this \
             quorum is outdated: stop the controllers, and start no broker in KRaft mode. If you began no rollback, keep their \
             directories, and check that zookeeper.connect names no copy of ZooKeeper. {WAY_BACK}"
        )
    })
}

fn beyond_comparison(quorum: &QuorumState, zookeeper: &ClusterState) -> Option<String> {
    let Some(MigrationNode::Copied(progress)) = zookeeper.migration else { return None };
    quorum.has_forgotten(progress.offset).then(|| {
        format!(
            "ZooKeeper has the metadata up to offset {} of epoch {}, and the log of this controller begins later. Either \
             ZooKeeper has been behind for long, or the log is an old copy. `quorate migrate-zk check` shows the differences. To \
             replace the metadata in ZooKeeper by that of this quorum, delete /migration",
            progress.offset, progress.epoch
        )
    })
}

/// Whether the znodes that decide on control contradict this quorum.
fn conflict(
    config: &DriverConfig,
    quorum: &QuorumState,
    (epoch, has_claimed): (Epoch, bool),
    (tree, zookeeper): (&Tree, &ClusterState),
) -> Option<String> {
    let control = [path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
    if let Some(it) = zookeeper.unreadable.iter().find(|it| control.contains(&it.path.as_str())) {
        return Some(format!("Kafka cannot have written {}: {}. Repair it", it.path, it.why));
    }
    if zookeeper.controller_epoch.is_none() {
        return Some("/controller_epoch is missing in ZooKeeper. Start the brokers".to_owned());
    }
    let holder = zookeeper.controller.and_then(|it| Some((it.id, it.kraft_epoch?)));
    let copied = match zookeeper.migration {
        Some(MigrationNode::Copied(progress)) => Some((progress.offset, progress.epoch)),
        _ => None,
    };
    let is_copied = quorum.image.zk_migration == Some(ZkMigration::DualWrite);
    let stored = stored_progress(tree).unwrap_or_default();
    let last_claim = stored[CLAIMED_IN].as_i64();
    // A broker that becomes the controller raises the number.
    let is_vacant = zookeeper.controller.is_none()
        && copied.is_some()
        && stored[CLAIMED].as_i64() == zookeeper.controller_epoch.map(i64::from)
        && last_claim <= Some(epoch.into());
    // A rollback returns all brokers to ZooKeeper mode first.
    let is_no_rollback = has_broker_in_kraft_mode(quorum);
    let is_in_log = |offset: Offset, of_record: Epoch| {
        (has_claimed || of_record < epoch)
            && quorum.may_have_record(offset, of_record, stored[EPOCH_START].as_i64())
    };
    match (holder, copied) {
        (Some((id, theirs)), _)
            if theirs > epoch
                || (theirs == epoch && id != config.node_id)
                || (!is_copied && !quorum.voters.contains(&id)) =>
        {
            Some(format!(
                "/controller names KRaft controller {id} in epoch {theirs}, and this one leads in epoch {epoch}. If that \
                 controller belongs to an earlier attempt, finish its rollback. {WAY_BACK}"
            ))
        }
        (_, Some((offset, _))) if !is_copied => Some(format!(
            "/migration says that the metadata was copied (offset {offset}), but not to this quorum. If no controller of that \
             attempt runs any more, finish its rollback, which deletes /migration. {WAY_BACK}"
        )),
        // This controller has lost its leadership, and does not know yet. Its claim would hide that brokers were in control.
        (None, None) if !is_copied && last_claim > Some(epoch.into()) => Some(format!(
            "/migration was written in a later epoch than {epoch}, in which this controller leads. If it is left from an \
             earlier attempt, delete it"
        )),
        (None, _) if is_copied && is_no_rollback && !is_vacant => Some(
            "/controller was deleted while brokers run in KRaft mode, and a broker in ZooKeeper mode may have taken control. \
             ZooKeeper gets no more changes. Keep the directories of the controllers: they have the current metadata. Restart \
             all brokers in KRaft mode, and end the migration. First run `quorate migrate-zk check`: it names what that loses"
                .to_owned(),
        ),
        // The brokers may have changed anything since then. This quorum would undo that, and they would set logs aside.
        (None, _) if is_copied && !is_no_rollback => Some(format!(
            "control has returned to the brokers in ZooKeeper mode, so the metadata of this quorum is outdated. Finish the \
             rollback: stop the controllers, and delete their directories and /migration. If you began no rollback, keep the \
             directories: they may have changes that ZooKeeper lacks. {WAY_BACK}"
        )),
        // The offset alone says nothing: every log passes it after some time, even without a change.
        (_, Some((offset, epoch))) if !is_in_log(offset, epoch) => Some(format!(
            "ZooKeeper has the metadata up to offset {offset} of epoch {epoch}, which the log of this quorum lacks. It is an old \
             copy, was recovered, or belongs to another attempt. Start the controllers with their current directories, or roll \
             back. To replace the metadata in ZooKeeper by that of this quorum, delete /migration. {WAY_BACK}"
        )),
        _ => None,
    }
}

fn has_broker_in_kraft_mode(quorum: &QuorumState) -> bool {
    quorum.image.cluster.brokers().any(|it| !it.is_migrating_zk_broker && !it.fenced)
}

/// The data of `/migration`.
fn stored_progress(tree: &Tree) -> Option<Value> {
    serde_json::from_slice(&tree.get(path::MIGRATION)?.data).ok().filter(Value::is_object)
}

/// The transaction that takes control, or renews it. It fails if anything has changed since `tree` was read.
///
/// [`forbidden`] must have accepted the state. `used` is the controller epoch that brokers know from this leader.
pub(crate) fn claim(
    now: Now,
    me: NodeId,
    (epoch, used): (Epoch, Option<i32>),
    tree: &Tree,
    zookeeper: &ClusterState,
) -> Option<(Claim, Vec<Write>)> {
    let (number, version) =
        (zookeeper.controller_epoch?, tree.get(path::CONTROLLER_EPOCH)?.version);
    let is_mine = zookeeper.controller == Some(ControllerNode { id: me, kraft_epoch: Some(epoch) });
    // Kafka's controllers write the epoch of the quorum into partition states. After a rollback, ZooKeeper's controller elects
    // no leader for a partition whose state has a higher number than its own.
    let controller_epoch = if is_mine { number } else { number.max(epoch).checked_add(1)? };
    // ZooKeeper may have been restored from a backup. Brokers refuse a lower number than they know.
    let controller_epoch = controller_epoch.max(used.unwrap_or(0));
    let data = controller_epoch.to_string().into_bytes();
    let mut writes =
        vec![Write::Set { path: path::CONTROLLER_EPOCH.to_owned(), data, version: Some(version) }];
    if tree.contains_key(path::CONTROLLER) {
        writes.push(Write::Delete { path: path::CONTROLLER.to_owned(), version: None });
    }
    let data = json!({
        "version": 2,
        "brokerid": me.0,
        "timestamp": now.wall_ms.to_string(),
        "kraftControllerEpoch": epoch,
    });
    let data = data.to_string().into_bytes();
    writes.push(Write::Create { path: path::CONTROLLER.to_owned(), data, is_sequential: false });
    let is_copied = matches!(zookeeper.migration, Some(MigrationNode::Copied(_)));
    let data = stored_progress(tree).filter(|_| is_copied).unwrap_or_else(|| progress_data(-1, -1));
    let (path, data) = (path::MIGRATION.to_owned(), signed(data, me, epoch, controller_epoch));
    let progress = tree.get(&path);
    writes.push(match progress {
        None => Write::Create { path, data, is_sequential: false },
        Some(it) => Write::Set { path, data, version: Some(it.version) },
    });
    let progress_version = progress.map_or(0, |it| it.version.wrapping_add(1));
    Some((
        Claim { controller_epoch, epoch_version: version.wrapping_add(1), progress_version },
        writes,
    ))
}

/// The transaction that lets a broker become the controller again; `None` if no KRaft controller has control.
pub(crate) fn release(tree: &Tree, zookeeper: &ClusterState) -> Option<Vec<Write>> {
    zookeeper.controller?.kraft_epoch?;
    let version = tree.get(path::CONTROLLER_EPOCH)?.version;
    Some(vec![
        Write::Check { path: path::CONTROLLER_EPOCH.to_owned(), version },
        Write::Delete { path: path::CONTROLLER.to_owned(), version: None },
    ])
}
