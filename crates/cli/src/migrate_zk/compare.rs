//! Compares ZooKeeper with the quorum, while the controllers write every change to both.

use super::znodes;
use crate::failure::Failure;
use quorate_client::LiveImage;
use quorate_inspect::{Difference, differences};
use quorate_metadata::{ApplyError, Image};
use quorate_zookeeper::{
    ClusterState, ConvertedMetadata, comparable_quorum, comparable_zookeeper, convert,
};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A change reaches ZooKeeper within this time, if nothing is wrong.
const WRITE_LAG: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(500);

/// The differences that last for all of [`WRITE_LAG`], for example `topic orders`. `first` was just read from
/// ZooKeeper.
pub fn lasting_differences(
    first: &ConvertedMetadata,
    connect: &str,
    live: &mut LiveImage,
    timeout: Duration,
) -> Result<Vec<String>, Failure> {
    let deadline = Instant::now() + WRITE_LAG;
    let mut lasting: Option<BTreeSet<String>> = None;
    let mut in_zookeeper = comparable_zookeeper(first).map_err(inapplicable)?;
    loop {
        live.catch_up(timeout)?;
        let in_quorum = comparable_quorum(live.image()).map_err(inapplicable)?;
        let found = differences(&in_zookeeper, &in_quorum).into_iter().map(name).collect();
        let still = match lasting {
            Some(earlier) => &earlier & &found,
            None => found,
        };
        if still.is_empty() || Instant::now() >= deadline {
            return Ok(still.into_iter().collect());
        }
        lasting = Some(still);
        std::thread::sleep(PAUSE);
        in_zookeeper = image_in_zookeeper(connect, timeout)?;
    }
}

fn image_in_zookeeper(connect: &str, timeout: Duration) -> Result<Image, Failure> {
    let znodes = znodes::read(connect, timeout)?;
    let converted = convert(&znodes, &ClusterState::new(&znodes));
    comparable_zookeeper(&converted).map_err(inapplicable)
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
