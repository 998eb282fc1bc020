//! Compares ZooKeeper with the quorum, while the controllers write every change to both.

use super::znodes::{ZooKeeper, read_finished};
use crate::failure::Failure;
use quorate_base::Offset;
use quorate_client::LiveImage;
use quorate_inspect::{Difference, differences};
use quorate_metadata::{ApplyError, Image};
use quorate_ops::zookeeper::Comparison;
use quorate_zookeeper::{
    ClusterState, MigrationNode, Read, Znodes, comparable_quorum, comparable_zookeeper, convert,
    lacks_producer_ids, path, without_secrets,
};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A change reaches ZooKeeper within this time, if nothing is wrong.
const WRITE_LAG: Duration = Duration::from_secs(10);
/// A quorum whose log has not grown for this time has stopped, or has nothing to write.
pub const IDLE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

/// Finds the differences that last for all of [`WRITE_LAG`]. `znodes` were read just before `live`, and are replaced by newer ones.
pub fn compare(
    zookeeper: &ZooKeeper,
    znodes: &mut Znodes,
    live: &mut LiveImage,
    timeout: Duration,
) -> Result<Comparison, Failure> {
    let mut comparison = Comparison::new(differences_now(znodes, live.image())?, last_offset(live));
    let (started, first_offset) = (Instant::now(), last_offset(live));
    let (mut grown, first_image) = (started, live.image().clone());
    loop {
        let has_reached = matches!(
            ClusterState::new(znodes).migration,
            Some(MigrationNode::Copied(progress)) if progress.offset >= first_offset
        );
        comparison.is_behind = !has_reached && grown.elapsed() < IDLE;
        let is_equal = comparison.differences.is_empty();
        if (is_equal && !comparison.is_behind) || started.elapsed() >= WRITE_LAG {
            return Ok(comparison);
        }
        std::thread::sleep(PAUSE);
        let before = live.applied();
        let read =
            read_again(zookeeper, znodes, is_equal).and_then(|()| Ok(live.catch_up(timeout)?));
        if live.applied() != before {
            grown = Instant::now();
        }
        if !is_equal {
            comparison.add(&differences_now(znodes, live.image())?, last_offset(live));
            // Any user can renew a token so often that it differs at each look. ZooKeeper must still reach the awaited offset.
            for token in first_image.diff(live.image()).delegation_tokens() {
                comparison.differences.remove(&format!("delegation token {}", token.key));
            }
        }
        if let Err(failure) = read {
            return comparison.interrupted().ok_or(failure);
        }
    }
}

fn last_offset(live: &LiveImage) -> Offset {
    live.applied().offset - 1
}

fn read_again(
    zookeeper: &ZooKeeper,
    znodes: &mut Znodes,
    only_control: bool,
) -> Result<(), Failure> {
    let mut read = || {
        let mut session = zookeeper.open()?;
        if only_control {
            let paths = [path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
            session.sync()?;
            return session.read(&paths.map(|path| Read::Data(path.to_owned())), znodes);
        }
        *znodes = read_finished(&mut session)?;
        Ok(())
    };
    read().map_err(|why| zookeeper.failure(why))
}

/// The names of all keys that differ, for example `topic orders`.
fn differences_now(znodes: &Znodes, image: &Image) -> Result<BTreeSet<String>, Failure> {
    let state = ClusterState::new(znodes);
    let converted = convert(znodes, &state);
    // A znode that this command may not read does not count as missing.
    let readable = |side: Result<Image, ApplyError>| match state.denied.is_empty() {
        true => side,
        false => without_secrets(&side?),
    };
    let in_zookeeper = readable(comparable_zookeeper(&converted)).map_err(inapplicable)?;
    let in_quorum = readable(comparable_quorum(image)).map_err(inapplicable)?;
    let ids = lacks_producer_ids(&converted, image).then(|| "producer ids".to_owned());
    Ok(differences(&in_zookeeper, &in_quorum).into_iter().map(name).chain(ids).collect())
}

fn inapplicable(why: ApplyError) -> Failure {
    Failure::failed(format!("ZooKeeper and the quorum cannot be compared: {why}"))
}

fn name(it: Difference) -> String {
    let side = if it.b.is_none() { " (only in ZooKeeper)" } else { "" };
    match it.kind {
        // Its key is a random id.
        "acl" => it.a.or(it.b).unwrap_or_default() + side,
        kind => format!("{kind} {}{side}", it.key),
    }
}
