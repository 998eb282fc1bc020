//! `quorate undo`: gives the metadata the values that it had before a change in `quorate history`.

mod plan;

use crate::args::{Parsed, bootstrap, command_config, flag, repeated, timeout, words};
use crate::failure::Failure;
use crate::history::furthest;
use crate::quorum::leader::{quorum_of, refused};
use clap::Command;
use plan::Plan;
use quorate_base::Offset;
use quorate_client::{DescribedQuorum, LiveImage};
use quorate_inspect::history::read_directory;
use quorate_metadata::{Image, LogEvent, LogEventKind};
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_storage::{FileDisk, MetaProperties};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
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
            repeated(
                "directory",
                "DIR",
                "A controller's log directory. It reaches further back than a running controller, which only returns \
                 what its newest snapshot does not contain",
            ),
            command_config(),
            timeout("How long the quorum may take [default: 30000]"),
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
    let mut live = LiveImage::new(quorum.observer());
    let mut change = Change::new(offsets);
    live.report(timeout(), &mut |event| {
        if directories.is_empty() {
            change.take(&event);
        }
    })?;
    if !directories.is_empty() {
        let directory = furthest(&directories)?;
        check_cluster(directory, &described.cluster_id)?;
        read_directory(directory, &mut |event| change.take(&event))?;
    }
    let end = live.applied().offset;
    let (before, after) = change.images(end, directories.is_empty())?;
    let plan = Plan::new(&before, &after, live.image());
    if !plan.obstacles.is_empty() {
        let why = plan.obstacles.join("\n  ");
        return Err(Failure::failed(format!("the change at {word} cannot be undone:\n  {why}")));
    }
    if plan.steps.is_empty() {
        if plan.restored > 0 {
            outln!("The change at {word} is already undone");
            return Ok(());
        }
        return Err(Failure::failed(format!(
            "the change at {word} cannot be undone: nobody requested it. The cluster follows its brokers and \
             controllers itself"
        )));
    }
    // A rule or a missing permission must not stop it halfway.
    for request in plan.requests().into_iter().filter_map(as_check) {
        send(&mut described, &request, "Nothing was changed")?;
    }
    for step in &plan.steps {
        outln!("{step}");
    }
    if plan.changes_retention {
        outln!(
            "Records that brokers have deleted do not come back. With a shorter retention, or compaction, they delete more"
        );
    }
    if !parsed.has("execute") {
        outln!("Nothing was changed. To undo the change at {word}, add --execute");
        return Ok(());
    }
    for request in plan.requests() {
        send(
            &mut described,
            &request,
            "Earlier steps are done. Run the command again without --execute to see what is left",
        )?;
    }
    live.catch_up(timeout())?;
    let left = Plan::new(&before, &after, live.image());
    if !left.steps.is_empty() || !left.obstacles.is_empty() {
        let left = [left.steps, left.obstacles].concat().join("\n  ");
        return Err(Failure::failed(format!(
            "the controllers accepted the requests, but somebody else changed the same values:\n  {left}"
        )));
    }
    outln!("Undone");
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

/// Sends one request to the leader. An error of any part is a failure, whose message ends with `state`.
fn send(described: &mut DescribedQuorum, request: &AnyRequest, state: &str) -> Result<(), Failure> {
    let response = described.leader.connection().send(request)?;
    let refusals: Vec<String> = results(&response)
        .into_iter()
        .filter_map(|(code, message)| refused(code, message.as_deref()).err())
        .collect();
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

/// The metadata before and after the wanted offsets.
struct Change {
    offsets: RangeInclusive<Offset>,
    before: Option<Box<Image>>,
    after: Option<Box<Image>>,
    /// The first offset that is known: the end of the snapshot.
    begins: Offset,
    voters: bool,
}

impl Change {
    fn new(offsets: RangeInclusive<Offset>) -> Change {
        Change { offsets, before: None, after: None, begins: 0, voters: false }
    }

    fn take(&mut self, event: &LogEvent) {
        let is_wanted = event.last >= *self.offsets.start() && event.first <= *self.offsets.end();
        match &event.kind {
            LogEventKind::Snapshot(_) => {
                let offsets = self.offsets.clone();
                *self = Change { begins: event.first, ..Change::new(offsets) };
            }
            LogEventKind::Metadata { before, after, .. } if is_wanted => {
                self.before.get_or_insert_with(|| before.clone());
                self.after = Some(after.clone());
            }
            LogEventKind::Voters { .. } if is_wanted => self.voters = true,
            _ => {}
        }
    }

    fn images(self, end: Offset, is_live: bool) -> Result<(Box<Image>, Box<Image>), Failure> {
        let first = *self.offsets.start();
        if *self.offsets.end() >= end {
            return Err(Failure::failed(format!(
                "there is no change at offset {} yet: the committed log ends at {end}",
                self.offsets.end()
            )));
        }
        if first < self.begins {
            let hint = match is_live {
                true => {
                    ". A controller's log directory reaches further back: name it with --directory"
                }
                false => "",
            };
            return Err(Failure::failed(format!(
                "what was before offset {} is not known any more{hint}",
                self.begins
            )));
        }
        if self.voters {
            return Err(Failure::failed(
                "the voters changed there: quorate quorum add-controller and remove-controller change them again",
            ));
        }
        self.before.zip(self.after).ok_or_else(|| {
            Failure::failed(format!("no metadata changed at offset {first}: see quorate history"))
        })
    }
}

/// `4711`, or `4711-4720`.
fn parse_offsets(text: &str) -> Option<RangeInclusive<Offset>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.parse::<Offset>().ok().filter(|it| *it >= 0);
    let (first, last) = (number(first)?, number(last)?);
    (first <= last).then_some(first..=last)
}

fn check_cluster(directory: &Path, cluster_id: &str) -> Result<(), Failure> {
    let found = MetaProperties::load(&FileDisk, directory)?.map(|it| it.cluster_id);
    match found {
        Some(found) if found != cluster_id => Err(Failure::failed(format!(
            "{} belongs to cluster {found}, and the running one is {cluster_id}",
            directory.display()
        ))),
        _ => Ok(()),
    }
}
