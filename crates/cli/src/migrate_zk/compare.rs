//! Compares ZooKeeper with the quorum, while the controllers write every change to both.

use super::znodes::{ZooKeeper, read_finished};
use crate::failure::Failure;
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
const IDLE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

/// Finds what lasts for all of [`WRITE_LAG`]. `znodes` were read just before `live`, and are replaced by newer ones.
pub fn compare(
    zookeeper: &ZooKeeper,
    znodes: &mut Znodes,
    live: &mut LiveImage,
    timeout: Duration,
) -> Result<Comparison, Failure> {
    let failed = |why| zookeeper.failure(why);
    let mut lasting = differences_now(znodes, live.image())?;
    let (started, last_offset) = (Instant::now(), live.applied().offset - 1);
    let mut grown = started;
    loop {
        let is_behind = !matches!(
            ClusterState::new(znodes).migration,
            Some(MigrationNode::Copied(progress)) if progress.offset >= last_offset
        );
        let is_behind = is_behind && grown.elapsed() < IDLE;
        if (lasting.is_empty() && !is_behind) || started.elapsed() >= WRITE_LAG {
            return Ok(Comparison { differences: lasting.into_iter().collect(), is_behind });
        }
        std::thread::sleep(PAUSE);
        let mut session = zookeeper.open().map_err(failed)?;
        if lasting.is_empty() {
            let paths = [path::CONTROLLER, path::CONTROLLER_EPOCH, path::MIGRATION];
            let reads = paths.map(|path| Read::Data(path.to_owned()));
            session.sync().and_then(|()| session.read(&reads, znodes)).map_err(failed)?;
        } else {
            *znodes = read_finished(&mut session).map_err(failed)?;
        }
        let before = live.applied();
        live.catch_up(timeout)?;
        if live.applied() != before {
            grown = Instant::now();
        }
        if !lasting.is_empty() {
            lasting = &lasting & &differences_now(znodes, live.image())?;
        }
    }
}

/// The names of all keys that differ, for example `topic orders`.
fn differences_now(znodes: &Znodes, image: &Image) -> Result<BTreeSet<String>, Failure> {
    let state = ClusterState::new(znodes);
    let converted = convert(znodes, &state);
    // What this command may not read is not known to be missing.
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
    match it.kind {
        // Its key is a random id.
        "acl" => it.a.or(it.b).unwrap_or_default(),
        kind => format!("{kind} {}", it.key),
    }
}
