//! `quorate explain`: why a partition has the leader, ISR and reassignment that it has.

mod show;
mod source;

use crate::args::{Parsed, bootstrap, command_config, json, option, repeated, timeout, words};
use crate::assumptions::{Assumptions, NamedBrokers};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::history::sources::check_same_cluster;
use crate::shadow::arguments::{Bootstrap, wall_ms};
use clap::Command;
use quorate_client::LiveOptions;
use quorate_controller::explain::{Explanation, Scope, explain};
use quorate_controller::{PartitionProblem, RequiredInSync};
use quorate_metadata::Str;
use quorate_ops::stop_node::brokers_min_insync_replicas;
use source::{LoadedHistory, Source};
use std::cell::LazyCell;
use std::path::PathBuf;
use std::time::Duration;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("explain")
        .about("Show what caused a partition's leader and ISR, and what blocks a reassignment")
        .long_about(
            "Names the event that caused the leader, the ISR and the reassignment of each partition, with its time and \
             offset, and what would bring back an offline partition. Nothing is changed. A log begins with its oldest \
             snapshot; earlier events are unknown.",
        )
        .args([
            words(
                "QUESTION",
                "`topic NAME`: one line for each partition. `NAME-N` or `topic NAME partition N`: one partition in full. \
                 `partitions`: all that have no leader or too few replicas in sync, the worst first. `reassignments`: all that are \
                 in progress, the oldest first",
            )
            .required(true),
            bootstrap(),
            repeated(
                "dir",
                "DIR",
                "A controller's log directory, of Kafka or Quorate. It usually has older history than a running quorum. With several directories, the newest metadata log and all audit logs are read",
            ),
            repeated("audit", "PATH", "More audit logs, which name the users: a directory, or a file"),
            option(
                "config",
                "FILE",
                "Properties of a broker or controller, for min.insync.replicas and unclean.leader.election.enable",
            )
            .short('c'),
            command_config(),
            timeout("Timeout for requests to the quorum [default: 30000]"),
            json(),
        ])
        .after_help("Exit codes: 0 done, 1 failed, or there is no such partition, 2 wrong usage")
}

/// What the user wants explained.
#[derive(PartialEq, Eq, Debug)]
enum Question {
    Topic(String),
    Partition(String, i32),
    Partitions,
    Reassignments,
}

impl Question {
    fn of(words: &[String]) -> Result<Question, String> {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            ["topic", name] => Ok(Question::Topic((*name).to_owned())),
            ["topic", name, "partition", index] => {
                let index = index.parse().ok().filter(|it| *it >= 0);
                let index = index.ok_or("partition takes a number from 0")?;
                Ok(Question::Partition((*name).to_owned(), index))
            }
            ["partitions"] => Ok(Question::Partitions),
            ["reassignments"] => Ok(Question::Reassignments),
            [] => {
                Err("say what is to be explained: partitions, topic NAME, or reassignments"
                    .to_owned())
            }
            [one]
                if let Some((name, index)) = one.rsplit_once('-')
                    && let Ok(index) = index.parse() =>
            {
                Ok(Question::Partition(name.to_owned(), index))
            }
            other => Err(format!("cannot explain {}", other.join(" "))),
        }
    }

    fn scope(&self) -> Scope {
        match self {
            Question::Topic(name) | Question::Partition(name, _) => {
                Scope::Topic(Str::from(name.as_str()))
            }
            Question::Partitions => Scope::Incomplete,
            Question::Reassignments => Scope::Reassignments,
        }
    }
}

/// Runs `quorate explain`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let question = Question::of(&parsed.words()).map_err(Failure::usage)?;
    let mut assumed = Assumptions::of_file(parsed.value("config"))?;
    let (source, brokers) = source(parsed)?;
    let told = source.read(question.scope())?;
    quorate_ops::zookeeper::notices::check_copied(told.chronicle.image())
        .map_err(Failure::failed)?;
    if source.live.is_some() && !source.directories.is_empty() && told.chronicle.begins().is_some()
    {
        eprintln!(
            "note: with --bootstrap, --dir gives only the audit logs. For older events, leave out --bootstrap"
        );
    }
    let (image, quorum) = (told.chronicle.image(), LazyCell::new(|| source.observe()));
    let note =
        assumed.complete(image, &brokers, || quorum.as_ref().and_then(brokers_min_insync_replicas));
    if image.topics.count_without_leader() > 0
        && let Some(note) = assumed.complete_elections(image, || quorum.as_ref())
    {
        eprintln!("note: {note}");
    }
    let all = explanations(&told, &assumed.config, &question)?;
    // The value matters only where replicas are missing.
    let note = note
        .filter(|_| all.iter().any(|it| it.partition.isr().len() < it.partition.replicas().len()));
    if let Some(note) = note {
        eprintln!("note: {note}");
    }
    if parsed.has("json") {
        outln!("{:#}", show::json(&told, &all));
        return Ok(());
    }
    out!("{}", show::heading(&told));
    match &question {
        Question::Partition(..) => all.iter().for_each(|it| out!("{}", show::in_full(it))),
        Question::Topic(_) => out!("{}", show::topic(&all)),
        Question::Partitions => out!("{}", show::problems(&all)),
        Question::Reassignments => out!("{}", show::reassignments(&all, wall_ms())),
    }
    Ok(())
}

fn source(parsed: &Parsed) -> Result<(Source, NamedBrokers), Failure> {
    let directories: Vec<PathBuf> = parsed.values("dir").map(PathBuf::from).collect();
    let extra = parsed.values("audit").map(PathBuf::from);
    let audits: Vec<PathBuf> = directories.iter().cloned().chain(extra).collect();
    if let Some(missing) = audits.iter().find(|it| !it.exists()) {
        return Err(Failure::usage(format!("{} is not there", missing.display())));
    }
    let timeout_ms = parsed.value("timeout-ms").unwrap_or("30000").parse();
    let timeout_ms = timeout_ms.map_err(|_| Failure::usage("--timeout-ms takes a number"))?;
    let timeout = Duration::from_millis(timeout_ms);
    let mut brokers = NamedBrokers::default();
    let live = match Bootstrap::unless(parsed, !directories.is_empty())? {
        Some(bootstrap) => {
            let client = client_options(parsed, &bootstrap.addresses, LiveOptions::client())?;
            let controllers = bootstrap.controllers(&client);
            check_same_cluster(&audits, &controllers, &client, timeout)?;
            brokers = NamedBrokers::of(&bootstrap, &controllers, &client);
            Some(LiveOptions::anonymous(controllers, client))
        }
        None if directories.is_empty() => {
            return Err(Failure::usage("one of --bootstrap and --dir is needed"));
        }
        None => {
            parsed.refuse(&["command-config", "timeout-ms"], "without --bootstrap")?;
            check_same_cluster(&audits, &[], &LiveOptions::client(), timeout)?;
            None
        }
    };
    Ok((Source { live, directories, audits, timeout }, brokers))
}

fn explanations(
    told: &LoadedHistory,
    config: &quorate_controller::ControllerConfig,
    question: &Question,
) -> Result<Vec<Explanation>, Failure> {
    let topics = &told.chronicle.image().topics;
    let missing = |what: String| {
        let damage = told
            .damage
            .as_ref()
            .map(|why| format!(". The log is damaged, and was read only up to there: {why}"));
        Failure::failed(format!("{what}{}", damage.unwrap_or_default()))
    };
    let named = |name: &str| {
        topics
            .by_name(name)
            .ok_or_else(|| missing(format!("there is no topic {name} as of {}", told.end)))
    };
    let of = |topic, index| explain(&told.chronicle, config, topic, index);
    match question {
        Question::Topic(name) => {
            let topic = named(name)?;
            Ok(topics.partitions(topic.id).filter_map(|(index, _)| of(topic, index)).collect())
        }
        Question::Partition(name, index) => {
            let found = of(named(name)?, *index);
            let why = format!("{name} has no partition {index}");
            Ok(vec![found.ok_or_else(|| missing(why))?])
        }
        Question::Partitions => {
            let mut required = RequiredInSync::new(told.chronicle.image(), config);
            let mut found = Vec::new();
            for topic in topics.iter_by_id() {
                for (index, partition) in topics.partitions(topic.id) {
                    let problem = PartitionProblem::of(partition, required.of(topic.id, partition));
                    found.extend(problem.map(|it| (it, topic, index)));
                }
            }
            found.sort_by_key(|(problem, topic, index)| (*problem, topic.name.clone(), *index));
            Ok(found.into_iter().filter_map(|(_, topic, index)| of(topic, index)).collect())
        }
        Question::Reassignments => {
            let moving = topics.reassigning();
            let moving = moving.filter_map(|(id, index)| of(topics.by_id(id)?, index));
            let mut all: Vec<Explanation> = moving.collect();
            // Reassignments that began before the start of the log are the oldest.
            let began = |it: &Explanation| it.past.reassignment.as_ref().map(|it| it.at.offset);
            all.sort_by_key(|it| (began(it), it.topic.clone(), it.index));
            Ok(all)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_topic_in_a_damaged_log_names_the_damage() {
        let chronicle = quorate_controller::explain::PartitionHistory::new(Scope::Incomplete);
        let told = LoadedHistory {
            chronicle,
            end: Default::default(),
            damage: Some("bad checksum".into()),
        };
        let found = explanations(&told, &Default::default(), &Question::Topic("orders".into()));
        assert!(found.is_err_and(|it| it.message.contains("bad checksum")));
    }

    #[test]
    fn questions_are_read_or_refused() {
        let of = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            Question::of(&words)
        };
        assert_eq!(of("topic t"), Ok(Question::Topic("t".to_owned())));
        assert_eq!(of("topic t partition 3"), Ok(Question::Partition("t".to_owned(), 3)));
        assert_eq!(of("a-b-3"), Ok(Question::Partition("a-b".to_owned(), 3)));
        assert_eq!(of("reassignments"), Ok(Question::Reassignments));
        assert_eq!(of("partitions"), Ok(Question::Partitions));
        for bad in ["", "topic", "t", "topic t partition", "topic t partition -1", "topic t 3"] {
            assert!(of(bad).is_err(), "{bad}");
        }
    }
}
