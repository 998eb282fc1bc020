//! `quorate history`: who changed what and when, with what was there before and after.

pub mod audit;
mod gather;
pub mod sources;
pub mod time_argument;

use crate::args::{Parsed, bootstrap, command_config, flag, option, repeated, timeout, words};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::quorum::leader::explain_delay;
use crate::quorum::{observe, questions};
use crate::shadow::arguments::{Bootstrap, wall_ms};
use audit::Audits;
use clap::Command;
use gather::Gathered;
use quorate_base::{Epoch, Offset};
use quorate_client::{LiveImage, LiveOptions, Options, Progress, Quorum, controller_addresses};
use quorate_config::address::parse_host_port;
use quorate_inspect::history::read_directory;
use quorate_metadata::{LogEvent, LogEventKind};
use quorate_ops::history::{Entry, Filter, in_order, may_hide_topics};
use quorate_protocol::ApiKey;
use quorate_server::audit::line;
pub use sources::furthest;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Describes the command line.
pub fn command() -> Command {
    Command::new("history")
        .about("Show who changed what, with the values before and after")
        .long_about(
            "Shows the changes of a cluster's metadata in order, each with the values before and after, and who requested \
             it; also requests that were refused. The changes come from the metadata log. With several directories, the one with the newest records is used. The users come from the audit logs of Quorate's controllers. With only an address, those of \
             all running controllers are gathered. Else name all directories: each holds what its node decided. A log begins \
             with a snapshot; for earlier times, only audit log entries are shown. \
             A log directory may hold records that were never committed. Secrets are not shown.",
        )
        .args([
            words(
                "SOURCE",
                "A controller's log directory (of Kafka or Quorate, running or not), or HOST:PORT of running controllers \
                 [default: $QUORATE_BOOTSTRAP]",
            ),
            bootstrap(),
            repeated("audit", "PATH", "Audit logs to read, next to those in the directories: a directory, or a file. Running controllers are then not asked for theirs"),
            option("since", "TIME", "2026-11-22, 2026-11-22T22:38:25.123Z (UTC), or how long ago: 30m, 12h, 7d"),
            option("until", "TIME", "The same"),
            option("topic", "NAME", "This topic, its partitions, its configuration, and ACLs on exactly its name"),
            option("principal", "NAME", "What User:NAME (or another kind, given as KIND:NAME) requested"),
            option("api", "NAME", "Requests with this name, such as DeleteTopics"),
            repeated(
                "kind",
                "KIND",
                "acl, broker, client quota, config, controller, delegation token, feature, kraft.version, leader, partition, \
                 producer ids, scram, topic or voters",
            ),
            flag("refused", "Only requests that were fully or partly refused"),
            option("last", "N", "Only the last N"),
            flag("follow", "Continue with new changes; needs HOST:PORT").short('f'),
            command_config(),
            timeout("Timeout for requests to the quorum [default: 30000]"),
            flag("json", "Print one JSON object per line"),
        ])
        .after_help("Exit codes: 0 done, 1 failed, or the log is damaged after what was shown, 2 wrong usage")
}

const KINDS: [&str; 14] = [
    "acl",
    "broker",
    "client quota",
    "config",
    "controller",
    "delegation token",
    "feature",
    "kraft.version",
    "leader",
    "partition",
    "producer ids",
    "scram",
    "topic",
    "voters",
];

/// How many incomplete lines of the audit log are named.
const DOUBTS_NAMED: usize = 3;

/// While following: how long a change in the metadata log waits for its audit line. That line is written with the
/// response.
const AUDIT_LAG: Duration = Duration::from_secs(2);
/// While following: pause between two rounds over all addresses.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Runs `quorate history`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let request = Request::of(parsed).map_err(Failure::usage)?;
    if request.addresses.is_empty() {
        parsed.refuse(&["command-config", "timeout-ms"], "when only directories are read")?;
    }
    let mut defaults = LiveOptions::client();
    if request.follow {
        // Otherwise a frozen leader would hide the changes of its successor for a long time.
        defaults.request_timeout = questions::TIMEOUT;
    }
    let client = client_options(parsed, &request.addresses, defaults)?;
    match request.run(client) {
        // The reader of the output has closed the pipe.
        Err(Stop::Output(error)) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        Err(Stop::Output(error)) => Err(error.into()),
        Err(Stop::Failure(failure)) => Err(failure),
        Ok(()) => Ok(()),
    }
}

enum Stop {
    Output(io::Error),
    Failure(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Failure(failure)
    }
}

struct Request {
    directories: Vec<PathBuf>,
    addresses: Vec<String>,
    audits: Vec<PathBuf>,
    filter: Filter,
    last: Option<usize>,
    follow: bool,
    timeout: Duration,
    json: bool,
}

impl Request {
    fn of(parsed: &Parsed) -> Result<Request, String> {
        let (mut directories, mut addresses) = (Vec::new(), Vec::new());
        for source in &parsed.words() {
            let path = PathBuf::from(source);
            if path.is_dir() {
                directories.push(path);
            } else if parse_host_port(source).is_some() {
                addresses.push(source.clone());
            } else {
                return Err(format!("{source} is neither a directory nor HOST:PORT"));
            }
        }
        let more = Bootstrap::unless(parsed, !parsed.words().is_empty());
        addresses.extend(more.map_err(|it| it.message)?.into_iter().flat_map(|it| it.addresses));
        if directories.is_empty() && addresses.is_empty() {
            return Err("a log directory or HOST:PORT of a controller is expected".to_owned());
        }
        let follow = parsed.has("follow");
        if follow && addresses.is_empty() {
            return Err("--follow needs HOST:PORT of a controller".to_owned());
        }
        if follow && parsed.has("until") {
            return Err("--follow does not end at --until. Give only one of them".to_owned());
        }
        let extra: Vec<PathBuf> = parsed.values("audit").map(PathBuf::from).collect();
        if let Some(missing) = extra.iter().find(|it| !it.exists()) {
            return Err(format!("--audit: {} is not there", missing.display()));
        }
        let time = |name: &str| match parsed.value(name) {
            None => Ok(None),
            Some(text) => time_argument::parse(text, wall_ms()).map(Some).ok_or_else(|| {
                format!("--{name}: {text} is not a time, such as 2026-11-22T22:38:25Z, or 12h")
            }),
        };
        let number = |name: &str| match parsed.value(name) {
            None => Ok(None),
            Some(text) => text
                .parse::<u64>()
                .map(Some)
                .map_err(|_| format!("--{name}: {text} is not a number")),
        };
        let kinds: Vec<String> = parsed.values("kind").map(str::to_owned).collect();
        if let Some(kind) = kinds.iter().find(|it| !KINDS.contains(&it.as_str())) {
            return Err(format!("--kind: {kind} is none of {}", KINDS.join(", ")));
        }
        let is_known = |name: &&str| ApiKey::all().any(|it| it.name().eq_ignore_ascii_case(name));
        if let Some(api) = parsed.value("api").filter(|it| !is_known(it)) {
            return Err(format!(
                "--api: Kafka has no request {api}. Names are like DeleteTopics or CreateAcls"
            ));
        }
        let (since_ms, until_ms) = (time("since")?, time("until")?);
        if since_ms.zip(until_ms).is_some_and(|(since, until)| since > until) {
            return Err("--since is later than --until, so nothing can match".to_owned());
        }
        let text = |name: &str| parsed.value(name).map(str::to_owned);
        Ok(Request {
            audits: directories.iter().cloned().chain(extra).collect(),
            directories,
            addresses,
            filter: Filter {
                since_ms,
                until_ms,
                topic: text("topic"),
                principal: text("principal"),
                api: text("api"),
                kinds,
                refused: parsed.has("refused"),
            },
            last: number("last")?.map(|it| usize::try_from(it).unwrap_or(usize::MAX)),
            follow,
            timeout: Duration::from_millis(number("timeout-ms")?.unwrap_or(30_000)),
            json: parsed.has("json"),
        })
    }

    fn run(&self, client: Options) -> Result<(), Stop> {
        let addresses = controller_addresses(&self.addresses, &client);
        sources::check_same_cluster(&self.audits, &addresses, &client, self.timeout)?;
        let mut audits = if self.audits.is_empty() {
            let quorum = Quorum::new(addresses.clone(), client.clone(), self.timeout)
                .on_delay(explain_delay);
            let controllers =
                observe::distinct_addresses(&mut quorum.describe().map_err(Failure::from)?);
            Audits::gathered(Gathered::start(
                controllers,
                &client,
                self.filter.since_ms,
                self.follow,
            ))
        } else {
            if !addresses.is_empty() {
                eprintln!(
                    "only the audit logs in the given paths are read. For those of the running controllers, give only the address"
                );
            }
            Audits::new(self.audits.clone())
        };
        audits.read_on().map_err(|error| Failure::failed(format!("the audit: {error}")))?;
        let mut history = History::new(audits, self);
        let mut damage = None;
        if self.addresses.is_empty() {
            let directory = furthest(&self.directories)?;
            damage =
                read_directory(directory, &mut |it| history.take(&it)).map_err(Failure::from)?;
            damage = damage.or_else(|| sources::lost_end(&self.directories));
            let offsets = history.entries.iter().filter_map(|(it, _)| Some(it.records?.0));
            if let Some(committed) = sources::committed_in(directory)
                && let Some(first) = offsets.filter(|it| *it >= committed).min()
            {
                eprintln!(
                    "{} does not know whether the changes from offset {first} on were committed. The running controllers do",
                    directory.display()
                );
            }
        } else {
            let options = LiveOptions::anonymous(addresses, client);
            let mut live = LiveImage::new(options).with_events();
            live.report(self.timeout, &mut |it| history.take(&it)).map_err(Failure::from)?;
            if self.follow {
                history.print_all()?;
                return follow(&mut live, &mut history);
            }
        }
        history.print_all()?;
        let unreadable = history.audits.audit.unreadable;
        if unreadable > 0 {
            eprintln!("{unreadable} line(s) of the audit could not be read");
        }
        match damage {
            Some(why) => Err(Failure::failed(format!("the history ends here: {why}")).into()),
            None => Ok(()),
        }
    }
}

/// The entries of the metadata log and the audit logs, in order.
struct History<'a> {
    audits: Audits,
    request: &'a Request,
    entries: VecDeque<(Entry, Instant)>,
    began: Option<i64>,
    /// The last offset that was read in each epoch.
    epoch_ends: BTreeMap<Epoch, Offset>,
    has_printed: bool,
    /// The newest lines that may be about the wanted topic without naming it, and how many there are.
    doubtful: (VecDeque<Entry>, usize),
    /// The number of changes that the filter has left out only because their audit line is missing.
    unjudged: usize,
}

impl<'a> History<'a> {
    fn new(audits: Audits, request: &'a Request) -> History<'a> {
        History {
            audits,
            request,
            entries: VecDeque::new(),
            began: None,
            epoch_ends: BTreeMap::new(),
            has_printed: false,
            doubtful: Default::default(),
            unjudged: 0,
        }
    }

    /// Adds a batch from the log, unless it changed nothing.
    fn take(&mut self, event: &LogEvent) {
        if let LogEventKind::Snapshot(_) = event.kind {
            self.began = Some(event.time_ms);
            if self.has_printed || !self.entries.is_empty() {
                eprintln!(
                    "changes before offset {} were skipped, because a snapshot has replaced them. Run the command again to see \
                     their requests",
                    event.first
                );
            } else {
                // The audit logs usually reach further back than the metadata log.
                for entry in self.audits.audit.take_before(event.first, event.epoch) {
                    self.keep(entry);
                }
            }
            return;
        }
        self.epoch_ends.insert(event.epoch, event.last);
        if let Some(entry) = self.audits.audit.entry(event) {
            self.keep(entry);
        }
    }

    fn keep(&mut self, entry: Entry) {
        self.note_doubt(&entry);
        self.unjudged +=
            usize::from(!self.is_waiting(&entry) && self.request.filter.cannot_judge(&entry));
        // The filter cannot be applied until the requester is known.
        let kept =
            if self.is_waiting(&entry) { Some(entry) } else { self.request.filter.apply(entry) };
        self.entries.extend(kept.map(|it| (it, Instant::now())));
    }

    /// Where the metadata log is gone, only the audit says what a request was about.
    fn note_doubt(&mut self, entry: &Entry) {
        let filter = &self.request.filter;
        let is_old = entry.records.is_some() || self.began.is_some_and(|it| entry.time_ms < it);
        let is_incomplete = || entry.asked.as_ref().is_some_and(|it| may_hide_topics(&it.value()));
        if filter.topic.is_none() || !entry.changes.is_empty() || !is_old || !is_incomplete() {
            return;
        }
        let at_that_time =
            Filter { since_ms: filter.since_ms, until_ms: filter.until_ms, ..Filter::default() };
        if filter.apply(entry.clone()).is_none()
            && let Some(entry) = at_that_time.apply(entry.clone())
        {
            let (newest, count) = &mut self.doubtful;
            *count += 1;
            newest.push_front(entry);
            newest.truncate(DOUBTS_NAMED);
        }
    }

    /// Prints all entries so far by time, including the requests that changed nothing.
    fn print_all(&mut self) -> Result<(), Stop> {
        if let Some(began_ms) =
            self.began.filter(|it| self.request.filter.since_ms.is_none_or(|since| since < *it))
        {
            let remedy =
                match self.request.directories.is_empty() || self.request.addresses.is_empty() {
                    true => "",
                    false => ". Leave out the address to read that one",
                };
            eprintln!(
                "the metadata log begins at {}; of older changes, only the requests in the audit logs are known. The log in a \
                 controller's directory usually reaches further back, and has the values before each change{remedy}",
                line::time(began_ms)
            );
        }
        self.has_printed = true;
        // Before newer lines are read, whose records were not in the log yet.
        for entry in self.audits.audit.take_missing(&self.epoch_ends) {
            self.keep(entry);
        }
        self.read_audits()?;
        if let (newest, count @ 1..) = &self.doubtful {
            let times: Vec<String> = newest.iter().map(|it| line::time(it.time_ms)).collect();
            eprintln!(
                "{count} older line(s) of the audit do not name all that was changed, and may be about this topic too. Run the \
                 command without --topic to see them, for example at {}",
                times.join(", ")
            );
        }
        let filter = &self.request.filter;
        // While following, the newest may still wait for their lines.
        let recent_ms = wall_ms() - i64::try_from(AUDIT_LAG.as_millis()).unwrap_or(0);
        let waits = |it: &Entry| self.is_waiting(it) && it.time_ms >= recent_ms;
        let first = self.entries.iter().position(|(it, _)| waits(it));
        let rest = self.entries.split_off(first.unwrap_or(self.entries.len()));
        let printed = std::mem::replace(&mut self.entries, rest);
        self.unjudged += printed.iter().filter(|(it, _)| filter.cannot_judge(it)).count();
        let entries = in_order(printed.into_iter().filter_map(|(it, _)| filter.apply(it)));
        if entries.is_empty() && !self.request.follow {
            let all = if filter.needs_audit() {
                " in the audit logs that were read. Only the leader of the time has a request in its audit log"
            } else if self.began.is_none() {
                "; the log reaches back to the cluster's first record"
            } else {
                ""
            };
            eprintln!("nothing matches{all}");
        }
        let from = self.request.last.map_or(0, |last| entries.len().saturating_sub(last));
        let why = "the cluster made them itself, one of Kafka's controllers led, or the audit log of that time is missing";
        if let count @ 1.. = entries[from..].iter().filter(|it| it.lacks_user()).count() {
            eprintln!("{count} change(s) have no user: {why}");
        }
        if let count @ 1.. = self.unjudged {
            eprintln!(
                "{count} change(s) have no known request, and may match too: {why}. Leave out --api and --principal to see them"
            );
        }
        print(&entries[from..], self.request.json)
    }

    /// Prints the entries that no longer wait for their audit line.
    fn print_due(&mut self) -> Result<(), Stop> {
        self.read_audits()?;
        let mut due = Vec::new();
        while let Some((front, since)) = self.entries.front() {
            if self.is_waiting(front) && since.elapsed() < AUDIT_LAG {
                break;
            }
            due.extend(self.entries.pop_front().and_then(|(it, _)| self.request.filter.apply(it)));
        }
        print(&due, self.request.json)
    }

    /// Whether it is not known yet who asked.
    fn is_waiting(&self, entry: &Entry) -> bool {
        self.request.follow && entry.asked.is_none()
    }

    fn read_audits(&mut self) -> Result<(), Stop> {
        self.audits.read_on().map_err(|error| Failure::failed(format!("the audit: {error}")))?;
        for (entry, _) in &mut self.entries {
            if let (None, Some(records)) = (&entry.asked, entry.records) {
                entry.asked = self.audits.audit.of(records, entry.time_ms).cloned();
            }
        }
        for entry in self.audits.audit.take_others() {
            self.keep(entry);
        }
        Ok(())
    }
}

fn follow(live: &mut LiveImage, history: &mut History<'_>) -> Result<(), Stop> {
    loop {
        match live.step().map_err(Failure::from)? {
            Progress::NoLeader(_) => std::thread::sleep(RETRY_PAUSE),
            Progress::SnapshotLoaded(_) | Progress::Followed => {}
        }
        for event in live.take_events() {
            history.take(&event);
        }
        history.print_due()?;
    }
}

fn print(entries: &[Entry], json: bool) -> Result<(), Stop> {
    let mut out = BufWriter::new(io::stdout().lock());
    for entry in entries {
        let written = match json {
            true => writeln!(out, "{}", entry.to_json()),
            false => write!(out, "{}", entry.to_text()),
        };
        written.map_err(Stop::Output)?;
    }
    out.flush().map_err(Stop::Output)
}
