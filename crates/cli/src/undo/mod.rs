//! `quorate undo`: gives the metadata the values that it had before a change in `quorate history`.

mod brokers;
mod change;

use crate::args::{Parsed, bootstrap, command_config, flag, option, repeated, timeout, words};
use crate::failure::Failure;
use crate::history::furthest;
use crate::history::sources::check_same_cluster;
use crate::quorum::leader::{quorum_of, refused};
use crate::quorum::observe::of_leader;
use crate::quorum::several::check_one_cluster;
use change::{Change, Search};
use clap::Command;
use quorate_base::{Offset, utc_text};
use quorate_client::{Connection, LiveImage, LiveOptions};
use quorate_ops::names::printable;
use quorate_ops::stop_brokers::{brokers_without_fetch, leaves_only_silent_replicas};
use quorate_ops::undo::Plan;
use quorate_protocol::{AnyRequest, AnyResponse};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("undo")
        .about("Undo a change that history shows")
        .long_about(
            "Gives settings, quotas, ACLs and replica assignments the values that they had before a change. OFFSET is what \
             `quorate history` prints with the change: one offset, or FIRST-LAST. Without --execute, only shows what would be \
             done. If a part of the change cannot be undone, or a value was changed again since, the command says so and \
             changes nothing.",
        )
        .args([
            words("OFFSET", "The offset of the change, or FIRST-LAST").required(true).num_args(1),
            bootstrap(),
            flag("execute", "Do it"),
            option("topic", "NAME", "Undo only changes to this topic (like history --topic)").conflicts_with("all"),
            flag("all", "Everything, if the offsets change several topics, brokers or users"),
            flag("without-broker", "Skip the validation of broker settings by a broker"),
            flag("despite-later-changes", "Undo even if the value was changed later and then changed back"),
            repeated(
                "directory",
                "DIR",
                "A controller's log directory. It reaches further back than a running controller, which only returns \
                 what its newest snapshot does not contain",
            ),
            command_config(),
            timeout("Timeout for requests to the quorum [default: 30000]"),
        ])
        .after_help("Exit codes: 0 done, or shown, 1 failed, or the change cannot be undone, 2 wrong usage")
}

/// Runs `quorate undo`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let word = parsed.words().concat();
    let offsets = parse_offsets(&word).ok_or_else(|| {
        Failure::usage(format!(
            "{word} is neither an offset nor FIRST-LAST; quorate history prints them"
        ))
    })?;
    let directories: Vec<PathBuf> = parsed.values("directory").map(PathBuf::from).collect();
    let quorum = quorum_of(parsed)?;
    let timeout = || Duration::from_millis(u64::from(quorum.left_ms().unsigned_abs()));
    let mut described = quorum.describe()?;
    check_one_cluster(&quorum, &described.cluster_id)?;
    check_same_cluster(&directories, quorum.addresses(), quorum.options(), timeout())?;
    let directory = (!directories.is_empty()).then(|| furthest(&directories)).transpose()?;
    // The change must be read from the one that gets the requests.
    let cluster_id = Some(described.cluster_id.clone());
    let mut live = LiveImage::new(LiveOptions { cluster_id, ..quorum.observer() });
    let mut search = Search::new(offsets, directory.map(PathBuf::as_path));
    live.report(timeout(), &mut |event| search.take(&event))?;
    let Change { before, after, time_ms, changed_since } = search.finish(live.applied().offset)?;
    let mut plan = Plan::new(&before, &after, live.image(), parsed.value("topic"));
    if !parsed.has("despite-later-changes") {
        for (value, offset) in changed_since.iter().filter(|(it, _)| plan.values.contains(*it)) {
            plan.obstacles.push(format!(
                "{} was changed again since, last at offset {offset}, to the same value. Somebody may have wanted that. If not, add \
                 --despite-later-changes",
                printable(value)
            ));
        }
    }
    if plan.moves_replicas() {
        // The same leader is asked again, because reading the log may have taken long.
        described.quorum = described.leader.describe_quorum()?;
        let silent = brokers_without_fetch(live.image(), &of_leader(&mut described));
        plan.obstacles.extend(leaves_only_silent_replicas(&plan, live.image(), &silent));
    }
    if !plan.obstacles.is_empty() {
        let why = plan.obstacles.join("\n  ");
        return Err(Failure::failed(format!("the change at {word} cannot be undone:\n  {why}")));
    }
    if plan.steps.is_empty() {
        if plan.restored > 0 {
            outln!("The change at {word} is already undone");
            return Ok(());
        }
        if let Some(topic) = parsed.value("topic") {
            return Err(Failure::failed(format!(
                "the change at {word} has nothing of topic {topic} that can be undone"
            )));
        }
        return Err(Failure::failed(format!(
            "the change at {word} cannot be undone: it has only what the cluster decides itself, such as leaders of partitions, \
             ends of reassignments, and registrations. To undo a reassignment, name its beginning, which is an earlier entry of quorate history. \
             kafka-leader-election.sh elects the preferred leaders again"
        )));
    }
    // A rule or a missing permission must not stop it halfway.
    for request in plan.requests().into_iter().filter_map(as_check) {
        send(described.leader.connection(), &request, "Nothing was changed")?;
        if !parsed.has("without-broker") {
            brokers::check(&request, live.image(), &quorum)?;
        }
    }
    // Names the cluster, because every cluster has a change at this offset.
    outln!("Cluster {}, the change of {}:", printable(&described.cluster_id), utc_text(time_ms));
    for step in &plan.steps {
        outln!("{step}");
    }
    if plan.automatic > 0 {
        outln!(
            "{} other change(s) stay, because the cluster decides them itself: leaders and in-sync replicas of partitions, and registrations",
            plan.automatic
        );
    }
    if plan.changes_retention {
        outln!(
            "Records that brokers have deleted do not come back. With a shorter retention, or compaction, they delete more"
        );
    }
    if plan.changes_durability {
        outln!(
            "With unclean elections, or with fewer replicas in sync, a failure can lose acknowledged records"
        );
    }
    for warning in plan.requests().iter().flat_map(|it| brokers::warnings(it, live.image())) {
        outln!("{warning}");
    }
    // One entry may hold requests of several users, and a filter of history shows only a part of it. Parts that are
    // already undone count too, because the remaining part may be one that the user did not mean.
    let all = Plan::new(&before, &after, &after, None).subjects;
    if !parsed.has("all") && !parsed.has("topic") && all.len() > 1 {
        let subjects =
            printable(&Vec::from_iter(all.iter().take(5).map(String::as_str)).join(", "));
        let text = format!(
            "Nothing was changed. These offsets change {} different things, such as {subjects}. Choose one with --topic NAME, or \
             confirm all with --all, and add --execute",
            all.len()
        );
        if parsed.has("execute") {
            return Err(Failure::failed(text));
        }
        outln!("{text}");
        return Ok(());
    }
    if !parsed.has("execute") {
        outln!("Nothing was changed. To undo the change at {word}, add --execute");
        return Ok(());
    }
    for request in plan.requests() {
        send(
            described.leader.connection(),
            &request,
            "Earlier steps, if any, are done. Run the command again without --execute to see what is left",
        )?;
    }
    live.catch_up(timeout())?;
    let left = Plan::new(&before, &after, live.image(), parsed.value("topic"));
    if !left.steps.is_empty() || !left.obstacles.is_empty() {
        let left = [left.steps, left.obstacles].concat().join("\n  ");
        return Err(Failure::failed(format!(
            "the controllers accepted the requests, but somebody else changed the same values:\n  {left}"
        )));
    }
    match plan.still_moving(live.image()).as_slice() {
        [] => outln!("Undone"),
        all @ [first, ..] => outln!(
            "Undone, except that {} reassignment(s) still run, such as that of {first}. They end when their brokers run and have \
             caught up: kafka-reassign-partitions.sh --list",
            all.len()
        ),
    }
    Ok(())
}

/// The same request as a check that changes nothing, if Kafka has that for its kind.
fn as_check(mut request: AnyRequest) -> Option<AnyRequest> {
    match &mut request {
        AnyRequest::IncrementalAlterConfigs(it) => it.validate_only = true,
        AnyRequest::AlterClientQuotas(it) => it.validate_only = true,
        _ => return None,
    }
    Some(request)
}

/// Sends one request. An error of any part is a failure, whose message ends with `state`.
fn send(connection: &mut Connection, request: &AnyRequest, state: &str) -> Result<(), Failure> {
    let response = connection.send(request)?;
    let mut refusals: Vec<String> = results(&response)
        .into_iter()
        .filter_map(|(code, message)| refused(code, message.as_deref()).err())
        .collect();
    refusals.dedup();
    match refusals.is_empty() {
        true => Ok(()),
        false => Err(Failure::failed(format!(
            "{:?} was refused:\n  {}\n{state}",
            request.api_key(),
            refusals.join("\n  ")
        ))),
    }
}

/// Error code and message of each part of a response.
fn results(response: &AnyResponse) -> Vec<(i16, Option<String>)> {
    macro_rules! each {
        ($parts:expr) => {
            $parts
                .iter()
                .map(|it| (it.error_code, it.error_message.as_ref().map(ToString::to_string)))
                .collect()
        };
    }
    match response {
        AnyResponse::IncrementalAlterConfigs(it) => each!(it.responses),
        AnyResponse::AlterClientQuotas(it) => each!(it.entries),
        AnyResponse::CreateAcls(it) => each!(it.results),
        AnyResponse::DeleteAcls(it) => each!(it.filter_results),
        AnyResponse::AlterUserScramCredentials(it) => each!(it.results),
        AnyResponse::AlterPartitionReassignments(it) => {
            let all = [(it.error_code, it.error_message.as_ref().map(ToString::to_string))];
            let parts = it.responses.iter().flat_map(|topic| -> Vec<_> { each!(topic.partitions) });
            all.into_iter().chain(parts).collect()
        }
        other => other.error_codes().into_iter().map(|code| (code, None)).collect(),
    }
}

/// `4711`, or `4711-4720`.
fn parse_offsets(text: &str) -> Option<RangeInclusive<Offset>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.parse::<Offset>().ok().filter(|it| *it >= 0);
    let (first, last) = (number(first)?, number(last)?);
    (first <= last).then_some(first..=last)
}
