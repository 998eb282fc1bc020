//! The preview and the final report of `quorate recover`.

use quorate_base::{NodeId, UtcDate};
use quorate_client::host_port;
use quorate_inspect::recover::{NewVoters, Plan, ProbeResult, RecoveryResult};
use quorate_protocol::control::Voter;
use std::collections::BTreeSet;
use std::fmt::Write;

/// What was found and what would be done.
pub fn text(plan: &Plan, probed: &[ProbeResult]) -> String {
    let mut out = String::new();
    let _ = write_found(&mut out, plan, probed);
    let _ = write_kept(&mut out, plan);
    out
}

fn write_found(out: &mut String, plan: &Plan, probed: &[ProbeResult]) -> std::fmt::Result {
    writeln!(out, "Found, the best log first:")?;
    for (i, it) in plan.candidates.iter().enumerate() {
        let end = it.inspection.log_end();
        let role = if it.is_voter { "voter" } else { "no voter" };
        let mark = match (i == plan.source, i == plan.target) {
            (true, true) => ", KEPT",
            (true, false) => ", its log is KEPT",
            (false, true) => ", is WRITTEN",
            (false, false) => "",
        };
        writeln!(
            out,
            "  {}: node {} ({role}), log ends at offset {} in epoch {}, highest epoch seen {}{mark}",
            it.directory.display(),
            it.key,
            end.offset,
            end.epoch,
            it.inspection.epoch()
        )?;
        let problems = it.inspection.findings.iter().filter(|it| it.severity().is_problem());
        for problem in problems {
            writeln!(out, "    problem: {} ({})", problem.kind.text().what, problem.place)?;
        }
    }
    let old: Vec<String> = plan.old_voters.iter().map(ToString::to_string).collect();
    writeln!(out, "Voters so far: {}", old.join(", "))?;
    if probed.is_empty() {
        write_unchecked(out, plan)?;
    } else {
        writeln!(out, "Contacted:")?;
    }
    for it in probed {
        let who = it.id.map(|id| format!(" (voter {id})")).unwrap_or_default();
        writeln!(out, "  {}{who}: {}", it.address, it.answer)?;
    }
    Ok(())
}

/// What `--no-probe` leaves to the operator.
fn write_unchecked(out: &mut String, plan: &Plan) -> std::fmt::Result {
    let here = |id| plan.candidates.iter().any(|it| it.is_voter && it.key.id == id);
    let missing = plan.old_voters.iter().filter(|it| !here(it.id));
    let missing: Vec<String> = missing
        .map(|voter| {
            let address = plan.old_addresses.iter().find(|(id, _)| *id == voter.id);
            let at = address.map(|(_, at)| format!(" at {at}")).unwrap_or_default();
            format!("{}{at}", voter.id)
        })
        .collect();
    writeln!(out, "NOT CHECKED, because of --no-probe: whether any controller is alive.")?;
    if !missing.is_empty() {
        writeln!(
            out,
            "  If the voters {} still work somewhere, such as behind a broken network, they are the quorum: do \
             not recover. There would be two, and the changes of one would be lost.",
            missing.join(", ")
        )?;
    }
    Ok(())
}

fn write_kept(out: &mut String, plan: &Plan) -> std::fmt::Result {
    let source = plan.source();
    writeln!(
        out,
        "\nKept: everything before offset {} of {}{}",
        plan.end.offset,
        source.directory.display(),
        written_at(source.inspection.log.last_timestamp_ms)
    )?;
    if let Some(it) = &source.inspection.log.image {
        writeln!(
            out,
            "  {} brokers, {} topics, {} partitions, metadata hash {:016x}",
            it.image.cluster.broker_count(),
            it.image.topics.topic_count(),
            it.image.topics.partition_count(),
            it.image.content_hash()
        )?;
    }
    for it in source.borrowed_files() {
        writeln!(out, "  a damaged part is taken from {}", it.display())?;
    }
    for it in &plan.skipped_files {
        writeln!(out, "  left out: {it}")?;
    }
    if plan.may_lose.is_empty() {
        writeln!(out, "Lost: nothing; a majority of the voters is here")?;
    } else {
        writeln!(out, "Could be lost:")?;
        plan.may_lose.iter().try_for_each(|it| writeln!(out, "  - {it}"))?;
    }
    let image = source.inspection.log.image.as_ref().filter(|_| !plan.may_lose.is_empty());
    if image.is_some_and(|it| it.image.topics.partition_count() > 0) {
        writeln!(
            out,
            "  - ALL RECORDS of a partition that was reassigned after the kept log: a former replica returns empty, and may lead. \
             Brokers have the later metadata. Stop them, and give their directories too, unless you already have"
        )?;
    }
    if let Some(why) =
        image.and_then(|it| quorate_ops::zookeeper::notices::before_rebuild(&it.image))
    {
        writeln!(out, "WARNING: {why}")?;
    }
    writeln!(out, "To be done:")?;
    writeln!(out, "  copy each directory that is changed")?;
    writeln!(
        out,
        "  epoch {} in {}, no vote given",
        plan.epoch,
        plan.target().directory.display()
    )?;
    for it in plan.others() {
        writeln!(out, "  the same in {}, which gets the new log too", it.directory.display())?;
    }
    for it in plan.removed() {
        let dir = it.directory.display();
        writeln!(
            out,
            "  a note in {dir}, so that this node no longer leads or elects an old voter (Kafka ignores it)"
        )?;
    }
    if plan.source != plan.target {
        writeln!(
            out,
            "  the log and snapshots of {} in the place of those in {}",
            source.directory.display(),
            plan.target().directory.display()
        )?;
    }
    match &plan.new_voters {
        NewVoters::Static(ids) => {
            writeln!(out, "  the voters {ids:?} (static: you write them into the configuration)")?;
        }
        NewVoters::Dynamic { voters, .. } => {
            let all: Vec<String> = voters.iter().map(voter).collect();
            writeln!(out, "  at offset {}, the voters {}", plan.end.offset, all.join(", "))?;
        }
    }
    if let Some(raise) = plan.raise() {
        writeln!(
            out,
            "  after it, because brokers may know more than the kept log: leader and partition epochs of {} \
             partitions raised to {} or more, producer ids from {} on",
            raise.partitions,
            raise.attempt.leader_epoch(),
            raise.next_producer_id
        )?;
        write_stale(out, plan)?;
    }
    Ok(())
}

fn write_stale(out: &mut String, plan: &Plan) -> std::fmt::Result {
    let stale = &plan.stale_brokers;
    let Some(kept) = &plan.source().inspection.log.image else { return Ok(()) };
    let awaited = crate::stale_brokers::awaited(&kept.image);
    writeln!(
        out,
        "  all brokers are fenced. Without unclean elections, a partition has no leader until {awaited}"
    )?;
    if kept.image.features.elr_enabled() {
        writeln!(out, "  {}", crate::stale_brokers::KEEP_MIN_ISR)?;
    }
    if stale.is_empty() {
        return writeln!(
            out,
            "  if a broker is gone, or fell behind or lost its disk after the end of that log, name it now \
             with --stale-brokers: it could lead, and the others would delete what it lacks"
        );
    }
    writeln!(out, "  the brokers {stale:?} leave the in-sync replicas")?;
    let topics = &kept.image.topics;
    let without_copy = topics.iter_by_name().flat_map(|topic| {
        let found =
            topics.partitions(topic.id).filter(|(_, it)| !it.to_state().remove_stale(stale));
        found.map(|(index, _)| format!("{}-{index}", topic.name))
    });
    let without_copy: Vec<String> = without_copy.collect();
    write!(out, "{}", crate::stale_brokers::without_copy(&without_copy))
}

/// This time reveals an old copy of a disk.
fn written_at(last_record_ms: Option<i64>) -> String {
    let Some(ms) = last_record_ms.filter(|ms| *ms > 0) else { return String::new() };
    let UtcDate { year, month, day, hour, minute, second, .. } = UtcDate::from_ms(ms);
    format!(
        ", whose last record was written on {year:04}-{month:02}-{day:02} at \
         {hour:02}:{minute:02}:{second:02} UTC"
    )
}

fn voter(voter: &Voter) -> String {
    let at: Vec<String> = voter
        .endpoints
        .iter()
        .map(|it| format!("{}://{}", it.name, host_port(&it.host, it.port)))
        .collect();
    format!("{} at {}", voter.key, at.join(" "))
}

/// What was done and what comes next.
pub fn done_text(plan: &Plan, done: &RecoveryResult) -> String {
    let mut out = String::new();
    let _ = write_done(&mut out, plan, done);
    out
}

/// After a loss, Kafka's broker does not forget all of its longer log.
fn brokers_step(may_lose: bool) -> String {
    let step = match may_lose {
        false => "Restart the brokers.",
        true => {
            "On each broker, move __cluster_metadata-0 away, unless that is a voter's log. With it, a broker may keep lost settings, or not \
             find a controller that you add. Run `quorate check-broker` there, and follow it and its warnings. Then start the brokers."
        }
    };
    format!("{step} If you run `quorate backup`, give it a new directory.")
}

fn write_done(out: &mut String, plan: &Plan, done: &RecoveryResult) -> std::fmt::Result {
    writeln!(out, "\nDone.")?;
    for it in &done.backups {
        writeln!(out, "  copy of what was there: {} (see its manifest.json)", it.display())?;
    }
    for it in &done.written {
        writeln!(out, "  written: {}", it.display())?;
    }
    let id = plan.target().key.id;
    if plan.candidates.len() > 1 {
        writeln!(
            out,
            "  If {} is a copy, put the written files on the disk of node {id} before you start any controller.",
            plan.target().directory.display()
        )?;
    }
    for it in plan.others().chain(plan.removed()) {
        writeln!(
            out,
            "  If {} is a copy, put its written files on the disk of node {} before you start it. Without them, it may refuse the leader.",
            it.directory.display(),
            it.key.id
        )?;
    }
    let ids = plan.new_voters.ids();
    let old = |is_asked: &dyn Fn(&NodeId) -> bool| {
        let all = plan.old_voters.iter().copied().chain(plan.removed().map(|it| it.key));
        let found = BTreeSet::from_iter(all.map(|it| it.id).filter(is_asked));
        found.iter().map(|id| id.to_string()).collect::<Vec<_>>()
    };
    let others = old(&|it| *it != id);
    if !others.is_empty() {
        writeln!(
            out,
            "\nWARNING: only ONE controller of a cluster may be recovered. If `quorate recover` was also run for \
             node {}, by somebody else or on another machine, there are two quorums as soon as both start, and \
             brokers may join either. Ask the others before you start node {id}.",
            others.join(" or ")
        )?;
    }
    let removed = old(&|it| !ids.contains(it));
    writeln!(out, "\nNext:")?;
    if !plan.may_lose.is_empty() {
        writeln!(
            out,
            "  First stop all brokers. One that keeps running can delete the data of lost topics."
        )?;
    }
    for (number, step) in (1..).zip(next_steps(plan, &removed)) {
        writeln!(out, "  {number}. {step}")?;
    }
    if !removed.is_empty() {
        let removed = removed.join(" and ");
        writeln!(out, "  Keep node {removed} stopped until then: it is not a voter any more.")?;
    }
    if !plan.may_lose.is_empty() {
        writeln!(
            out,
            "  If this undoes a restore or a recovery, brokers \
             may have renamed the directories of topics to *-stray. Put them back first with `quorate check-broker`, or those topics return empty. \
             See \"Brokers have run with the wrong quorum\" in docs/guide/recover.md."
        )?;
    }
    Ok(())
}

/// The next steps, in order. `removed` are the former voters that are no longer voters.
fn next_steps(plan: &Plan, removed: &[String]) -> Vec<String> {
    let id = plan.target().key.id;
    let ids = plan.new_voters.ids();
    let others: Vec<String> = ids.iter().filter(|it| **it != id).map(ToString::to_string).collect();
    let start = match others.is_empty() {
        true => format!("Start node {id}: it leads alone."),
        false => format!("Start node {id} and the other voters: {}.", others.join(", ")),
    };
    let brokers = brokers_step(!plan.may_lose.is_empty());
    let NewVoters::Dynamic { voters, .. } = &plan.new_voters else {
        return static_steps(&ids, &format!("{start} {brokers}"), removed);
    };
    let addresses = voters.iter().flat_map(|voter| {
        let at = voter.endpoints.first()?;
        Some((voter.key.id, host_port(&at.host, at.port)))
    });
    let addresses: Vec<(NodeId, String)> = addresses.collect();
    let has_moved = addresses.iter().any(|it| !plan.old_addresses.contains(it));
    let list: Vec<&str> = addresses.iter().map(|(_, address)| address.as_str()).collect();
    let list = list.join(",");
    let mut steps = Vec::new();
    if voters.iter().any(|it| quorate_config::combined::broker_id(it.key.id).is_some()) {
        steps.push(
            "Combined nodes start their brokers at once, and a stale broker can lose records. Run `quorate split-config` \
             there, and start only the controllers for now. A broker's copy of the metadata log may be the longest: it should be \
             among the directories of this command.".to_owned(),
        );
    }
    if has_moved {
        steps.push(format!(
            "On every controller and broker: controller.quorum.bootstrap.servers={list}, and on each controller its \
             new address in listeners and advertised.listeners."
        ));
    }
    steps.push(format!("{start} `quorate quorum --bootstrap {list} status` shows the quorum."));
    steps.push(brokers);
    if !removed.is_empty() {
        steps.push(format!(
            "For node {}: `quorate quorum replace-controller --config FILE` on its machine.",
            removed.join(" and ")
        ));
        if has_moved {
            steps.push(
                "List all controllers in controller.quorum.bootstrap.servers again.".to_owned(),
            );
        }
    }
    steps
}

/// The steps for a static quorum. An empty voter does not vote while it may have lost its disk, so two new ones at once
/// would leave the quorum without a leader.
fn static_steps(ids: &[NodeId], start: &str, removed: &[String]) -> Vec<String> {
    let list: Vec<String> = ids.iter().map(|id| format!("{id}@HOST:PORT")).collect();
    let list = list.join(",");
    let later = String::from_iter(removed.iter().map(|id| format!(",{id}@HOST:PORT")));
    let lists = match later.is_empty() {
        true => format!("On every controller and broker: controller.quorum.voters={list}"),
        false => format!(
            "On every controller: controller.quorum.voters={list}. On every broker: controller.quorum.voters={list}{later}. \
             Use the addresses that the voters will have: a broker is fenced when a controller leads that is not in its list."
        ),
    };
    let mut steps = vec![lists, start.to_owned()];
    let mut voters = list;
    for id in removed {
        voters += &format!(",{id}@HOST:PORT");
        steps.push(format!(
            "Add node {id}. Set controller.quorum.voters={voters} on it. If its metadata directory also has a broker's partitions, move only \
             __cluster_metadata-0 out of it. Otherwise move that directory away, and format it (`quorate storage format --config FILE \
             --cluster-id ID --ignore-formatted`, with no option for voters). Start the node. Wait until it \
             is ready: only then does it know the users and ACLs. Then set the same list \
             on the other controllers, and restart them one at a time, the leader last. Go on when `quorate quorum status` \
             shows a leader and MaxFollowerLag 0."
        ));
    }
    steps
}

#[cfg(test)]
#[test]
fn brokers_drop_their_metadata_log_after_a_loss() {
    let step = brokers_step(true);
    assert!(
        step.contains("move __cluster_metadata-0 away") && step.contains("check-broker"),
        "{step}"
    );
    assert!(brokers_step(false).starts_with("Restart the brokers."));
}

#[cfg(test)]
#[test]
fn former_voter_keeps_its_partitions() {
    let steps = static_steps(&[NodeId(1)], "", &["2".to_owned()]);
    assert!(steps[2].contains("partitions, move only __cluster_metadata-0"), "{steps:?}");
}

#[cfg(test)]
#[test]
fn brokers_know_each_voter_before_it_can_lead() {
    let steps = static_steps(&[NodeId(3)], "", &["1".to_owned(), "2".to_owned()]);
    let list = "broker: controller.quorum.voters=3@HOST:PORT,1@HOST:PORT,2@HOST:PORT.";
    assert!(steps[0].contains(list), "{steps:?}");
}
