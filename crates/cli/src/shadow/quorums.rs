//! Opens a copy, and finds its quorum. `--bootstrap` may name controllers of several, if an address is outdated or a controller
//! was formatted alone by mistake.

use super::arguments::{seed, wall_ms};
use crate::args::Parsed;
use crate::failure::Failure;
use crate::quorum::several::{self, Found};
use quorate_client::LiveOptions;
use quorate_shadow::{Mirror, mirrored_cluster};
use std::path::Path;

/// Opens or creates the copy in `dir`, and returns the controllers to copy from. A new directory keeps its cluster id, so it is
/// not created while that is in doubt.
pub fn open(
    args: &Parsed,
    dir: &Path,
    purpose: &str,
    mut all: LiveOptions,
) -> Result<(Mirror, LiveOptions), Failure> {
    let quorums = several::find(&all.bootstrap, &all.client);
    let responds = |id: &str| quorums.iter().any(|it| it.cluster_id == id);
    match (mirrored_cluster(dir)?, args.value("cluster-id")) {
        (None, _) if quorums.len() > 1 => return Err(refusal(&quorums)),
        (None, Some(given)) if !quorums.is_empty() && !responds(given) => {
            return Err(Failure::usage(format!(
                "--cluster-id is {given}, but a controller in --bootstrap belongs to cluster {}. Correct one of them; nothing was written",
                quorums[0].cluster_id
            )));
        }
        // Another cluster may have responded first.
        (Some(known), None) if responds(&known) => all.cluster_id = Some(known),
        _ => {}
    }
    let mirror = Mirror::open(
        dir,
        all.cluster_id.as_deref().unwrap_or_default(),
        purpose,
        seed()?,
        wall_ms(),
    )?;
    let chosen = choose(&mirror, &quorums, all)?;
    Ok((mirror, chosen))
}

fn describe(quorums: &[Found]) -> String {
    format!(
        "--bootstrap names controllers of {} quorums:{}\nA controller may have been formatted alone by mistake. ",
        quorums.len(),
        several::list(quorums)
    )
}

fn refusal(quorums: &[Found]) -> Failure {
    let advice =
        "Nothing was copied. Name only the controllers of the right quorum with --bootstrap";
    Failure { message: describe(quorums) + advice, exit_code: 3 }
}

/// The controllers to copy from: all, or those of the quorum that continues the copy.
fn choose(mirror: &Mirror, quorums: &[Found], all: LiveOptions) -> Result<LiveOptions, Failure> {
    if quorums.len() < 2 {
        return Ok(all);
    }
    let mut continuing = None;
    if mirror.end()?.offset > 0 {
        for quorum in quorums.iter().filter(|it| Some(&it.cluster_id) == all.cluster_id.as_ref()) {
            let options = LiveOptions { bootstrap: quorum.bootstrap.clone(), ..all.clone() };
            if mirror.continues_in(options.clone())? {
                continuing = Some((quorum, options));
                break;
            }
        }
    }
    let (quorum, options) = continuing.ok_or_else(|| refusal(quorums))?;
    let text = describe(quorums);
    eprintln!(
        "WARNING: {text}Only the quorum of {} has the records of this copy, and only that one is followed",
        quorum.leader
    );
    Ok(options)
}
