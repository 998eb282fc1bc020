//! `quorate diff` without sources: do all running controllers have the same metadata in memory?

use super::leader::quorum_of;
use super::observe::observe;
use super::questions::{ask, ask_all};
use super::several::check_one_cluster;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_ops::hashes::{Agreement, Hashes};
use quorate_ops::names::printable;
use quorate_ops::report::Question;

/// Asks each controller for the hash of its metadata, until each can be compared with the leader.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(parsed)?;
    let observed = observe(&quorum).map_err(|it| Failure::usage(Failure::from(it).message))?;
    check_one_cluster(&quorum, &observed.cluster_id)?;
    let (leader, mut hashes) = (observed.leader_id, Hashes::default());
    let results = loop {
        let responses = ask_all(&observed, quorum.options(), |it| ask(it, Question::Hash));
        if let Some(Err(why)) = responses.get(&leader) {
            return Err(Failure::usage(format!(
                "leader {leader} gives no hash: {}. Compare directories instead",
                printable(why)
            )));
        }
        for (id, response) in &responses {
            response.iter().for_each(|(offset, hash)| hashes.add(*id, *offset, *hash));
        }
        let results: Vec<_> = responses
            .into_iter()
            .map(|(id, it)| (id, it.map(|_| hashes.compare(id, leader))))
            .collect();
        if quorum.is_over() || results.iter().all(|(_, it)| *it != Ok(Agreement::Unknown)) {
            break results;
        }
        quorum.pause();
    };
    for (id, result) in &results {
        match result {
            Ok(_) if *id == leader => outln!("controller {id}: leads"),
            Ok(Agreement::Same(offset)) => {
                outln!("controller {id}: the same metadata, at offset {offset}")
            }
            Ok(Agreement::Different(offset)) => {
                outln!(
                    "controller {id}: DIFFERENT metadata at offset {offset}. On its machine, quorate diff DIR HOST:PORT shows what"
                )
            }
            Ok(Agreement::Unknown) => outln!(
                "controller {id}: not compared: it is behind, or the metadata changes too fast"
            ),
            Err(why) => outln!("controller {id}: not compared: {}", printable(why)),
        }
    }
    if results.iter().any(|(_, it)| matches!(it, Ok(Agreement::Different(_)))) {
        return Err(Failure::failed(""));
    }
    let is_complete = results.iter().all(|(_, it)| matches!(it, Ok(Agreement::Same(_))));
    if is_complete { Ok(()) } else { Err(Failure::usage("not all controllers were compared")) }
}
