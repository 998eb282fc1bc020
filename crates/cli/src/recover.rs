//! `quorate recover DIR...`: rebuilds a quorum that lost its majority from the remaining directories.

mod preview;

use crate::args::{Parsed, command_config, flag, option, repeated, words};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::{lockout, peers, running_brokers, stale_brokers, wall_clock};
use clap::Command;
use quorate_base::{Attempt, NodeId};
use quorate_client::Options;
use quorate_config::StorageConfig;
use quorate_config::address::{is_all_interfaces, parse_host_port, parse_listener};
use quorate_inspect::recover::{
    Answer, EndpointChange, ExecuteError, Plan, PlanError, ProbeResult, Refusal, Request, execute,
    plan, probe, space_warnings,
};
use quorate_server::audit::file::file_time;
use quorate_server::driver::clock::wall_ms;
use quorate_storage::read_properties;
use std::path::{Path, PathBuf};

/// Describes the command line.
pub fn command() -> Command {
    Command::new("recover")
        .about("Rebuild a quorum that lost its majority")
        .long_about(
            "For a quorum that lost the majority of its voters permanently, or whose voters cannot find each other any more. \
             Reads the log directories of the nodes that are left, of controllers and of brokers, Kafka's or Quorate's. It \
             chooses the best log, shows what is kept and what could be lost, and contacts every known address to see \
             whether a controller is running. Nothing is written without --execute. With it, the target directory gets the \
             best log, the new voter set, and an epoch far above any that was seen. A copy of what was there is made first.",
        )
        .args([
            words("DIR", "Log directories that are left, one for each node").required(true),
            option(
                "config",
                "FILE",
                "Properties of a controller: which addresses to contact (needed for a static quorum), and how, unless \
                 --command-config says it",
            )
            .short('c'),
            command_config(),
            option("probe", "HOST:PORT,...", "More addresses to contact"),
            option("target", "DIR", "Directory of the node that is to lead [default: the best voter's]"),
            option("voters", "ID,...", "The new voters [default: the target alone]"),
            repeated(
                "set-endpoint",
                "ID=[NAME://]HOST:PORT",
                "Another address of a voter. Without --voters, all voters stay",
            ),
            repeated("ignore-voter", "ID,...", "Continue although this voter is running (an id, or HOST:PORT)"),
            flag(
                "no-probe",
                "Contact no controller or broker: you know that there is no leader and that no voter will return. The output says \
                 what was not checked",
            ),
            flag(
                "ignore-majority",
                "Continue even if the directories form a majority and could simply be started. For old copies of disks",
            ),
            stale_brokers::option(),
            wall_clock::option(),
            flag("accept-loss", "Accept the loss of changes that only the missing voters have"),
            option("backup-dir", "DIR", "Where the copies are made [default: next to each directory]"),
            flag("execute", "Write the changes"),
        ])
        .after_help(
            "Exit codes: 0 done, or the preview shows no obstacle, 1 failed, 2 wrong usage, 3 refused to protect data",
        )
}

/// Runs `quorate recover`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let request = request(parsed)?;
    let file = parsed.value("config").map(Path::new);
    let properties = file.map(read_properties).transpose()?;
    let config = properties.and_then(|it| StorageConfig::from_properties(&it).ok());
    check_listener(&request, config.as_ref())?;
    let plan = plan(&request)?;
    crate::combined::check_recovery(&request, &plan)?;
    let kept = plan.source().inspection.log.image.as_ref().map(|it| &it.image);
    kept.map_or(Ok(()), |it| stale_brokers::check(&plan.stale_brokers, it))?;
    if plan.may_lose.is_empty() {
        parsed.refuse(
            &["stale-brokers"],
            "if nothing is lost: the log knows which brokers are in sync. For old copies of disks, add --ignore-majority. If you have just \
             recovered without this option, first follow \"To go back\" in docs/guide/recover.md: the recovered log knows fewer in-sync replicas",
        )?;
    }
    let probed = ask(parsed, &plan, &request)?;
    out!("{}", preview::text(&plan, &probed));
    if let Some(image) = kept.filter(|_| !plan.may_lose.is_empty()) {
        let topics =
            stale_brokers::unclean_topics(image, parsed.value("config"), &plan.new_voters.ids())?;
        out!("{}", stale_brokers::unclean(&topics));
        if file.is_none() && crate::assumptions::needs_default(image, crate::assumptions::UNCLEAN) {
            outln!(
                "note: if the controllers' files have unclean.leader.election.enable=true, the first broker that starts leads, and the \
                 others delete what it lacks. Add --config to check that"
            );
        }
    }
    let remedy = "Recover one voter alone, and set this user's password with kafka-configs.sh before you add others";
    if let Some(why) = file.zip(kept).and_then(|(file, it)| lockout::find(file, it, remedy)) {
        outln!("WARNING: {why}");
    }
    if let Some(warning) = config
        .as_ref()
        .and_then(|it| crate::combined::newer_log_of_broker(it, plan.source().inspection.log.end))
    {
        outln!("{warning}");
    }
    let backup_dir = parsed.value("backup-dir").map(Path::new);
    for warning in space_warnings(&plan, backup_dir) {
        outln!("WARNING: {warning}");
    }
    for it in &plan.candidates {
        let log = it.directory.join(quorate_storage::METADATA_DIR);
        if let Some(real) = log.canonicalize().ok().filter(|_| log.is_symlink()) {
            outln!(
                "WARNING: {} is a link to {}. If this directory is a copy, it shares that log with the original. Make the copy with cp -aL",
                log.display(),
                real.display()
            );
        }
        // The preview refuses too.
        quorate_storage::lock_log_folder(&it.directory)?;
    }
    let against = refusals(parsed, &plan, &probed);
    let unaccepted = !plan.may_lose.is_empty() && !parsed.has("accept-loss");
    if !against.is_empty() {
        return Err(Failure { message: format!("refused:\n{}", against.join("\n")), exit_code: 3 });
    }
    if let Some(node) = config.and_then(|it| it.combined).filter(|_| !plan.may_lose.is_empty()) {
        crate::combined::check_broker_is_stopped(&node)?;
    }
    if !parsed.has("execute") {
        let accept = if unaccepted { " --accept-loss" } else { "" };
        outln!("\nThis was a preview: nothing is written. To do it, add --execute{accept}.");
        return Ok(());
    }
    if unaccepted {
        let why = "refused:\n- metadata may be lost, see above; to go on, add --accept-loss";
        return Err(Failure { message: why.to_owned(), exit_code: 3 });
    }
    let now_ms = wall_ms();
    let done = execute(&plan, backup_dir, &file_time(now_ms), now_ms)?;
    out!("{}", preview::done_text(&plan, &done));
    if let Some(image) = kept.filter(|_| !plan.may_lose.is_empty() && !parsed.has("no-probe")) {
        running_brokers::warn(image);
    }
    Ok(())
}

fn request(parsed: &Parsed) -> Result<Request, Failure> {
    let directories: Vec<PathBuf> = parsed.words().into_iter().map(PathBuf::from).collect();
    let target = parsed.value("target").map(PathBuf::from);
    crate::log_dirs::check_none_hangs(directories.iter().chain(&target))?;
    crate::fsck::check_distinct(&directories)?;
    let voters = parsed.value("voters").map(|list| {
        let ids = list.split(',').map(|id| id.trim().parse::<NodeId>().ok());
        ids.collect::<Option<Vec<_>>>()
            .ok_or_else(|| Failure::usage("--voters takes node ids: 1,2,3"))
    });
    let endpoints = parsed.values("set-endpoint").map(endpoint).collect::<Result<Vec<_>, _>>()?;
    for (index, it) in endpoints.iter().enumerate() {
        if is_all_interfaces(&it.host) {
            let why =
                format!("--set-endpoint: no other node can reach voter {} at {}", it.id, it.host);
            return Err(Failure::usage(why));
        }
        let clashes = |other: &&EndpointChange| {
            other.id == it.id || (&other.host, other.port) == (&it.host, it.port)
        };
        if let Some(other) = endpoints[..index].iter().find(clashes) {
            return Err(Failure::usage(format!(
                "--set-endpoint names a voter or an address twice: {}={}:{} and {}={}:{}",
                other.id, other.host, other.port, it.id, it.host, it.port
            )));
        }
    }
    let ignore_majority = parsed.has("ignore-majority");
    let (voters, attempt) = (voters.transpose()?, Attempt::at(wall_ms()));
    let stale_brokers = stale_brokers::parse(parsed)?;
    Ok(Request { directories, target, voters, endpoints, ignore_majority, stale_brokers, attempt })
}

/// A moved voter keeps only the named listener, so that must be the one that all controllers call.
fn check_listener(request: &Request, config: Option<&StorageConfig>) -> Result<(), Failure> {
    let called = config.and_then(|it| Some(&it.controller_listener.as_ref()?.name));
    let mut names = called.into_iter().chain(request.endpoints.iter().flat_map(|it| &it.name));
    let Some(first) = names.next() else { return Ok(()) };
    names.find(|it| !it.eq_ignore_ascii_case(first)).map_or(Ok(()), |other| {
        Err(Failure::usage(format!(
            "--set-endpoint names the listener {other}, but other voters would call {first}. For all, use the first name in \
             controller.listener.names"
        )))
    })
}

fn endpoint(text: &str) -> Result<EndpointChange, Failure> {
    let bad = || {
        Failure::usage(format!(
            "--set-endpoint {text}: expected ID=HOST:PORT or ID=NAME://HOST:PORT"
        ))
    };
    let (id, address) = text.split_once('=').ok_or_else(bad)?;
    let id = id.trim().parse().ok().ok_or_else(bad)?;
    if address.contains("://") {
        let listener = parse_listener(address)
            .filter(|it| !it.host.is_empty() && it.port > 0)
            .ok_or_else(bad)?;
        let (name, host, port) = (Some(listener.name), listener.host, listener.port);
        return Ok(EndpointChange { id, name, host, port });
    }
    let (host, port) = parse_host_port(address).ok_or_else(bad)?;
    Ok(EndpointChange { id, name: None, host, port })
}

/// Asks every address that is known, old and new.
fn ask(parsed: &Parsed, plan: &Plan, request: &Request) -> Result<Vec<ProbeResult>, Failure> {
    if parsed.has("no-probe") {
        parsed.refuse(
            &["probe", "ignore-voter", "command-config"],
            "with --no-probe: nobody is asked",
        )?;
        return Ok(Vec::new());
    }
    let mut addresses: Vec<(Option<NodeId>, String)> = Vec::new();
    let mut add = |id: Option<NodeId>, address: String| {
        if !addresses.iter().any(|(_, known)| *known == address) {
            addresses.push((id, address));
        }
    };
    for (id, address) in &plan.old_addresses {
        add(Some(*id), address.clone());
    }
    for it in &request.endpoints {
        add(Some(it.id), quorate_client::host_port(&it.host, it.port));
    }
    if let Some(file) = parsed.value("config") {
        peers::configured(Path::new(file))?.into_iter().for_each(|it| add(it.id, it.address));
    }
    for address in parsed.value("probe").into_iter().flat_map(|list| list.split(',')) {
        if parse_host_port(address.trim()).is_none() {
            return Err(Failure::usage(format!("--probe: {address} is not HOST:PORT")));
        }
        add(None, address.trim().to_owned());
    }
    if addresses.is_empty() {
        return Err(Failure {
            message: "refused:\n- the log does not tell where the voters were (kraft.version 0), so \
                      nobody can be asked whether a leader exists. Give --config with a controller's \
                      properties or --probe with addresses; or --no-probe, if you know"
                .to_owned(),
            exit_code: 3,
        });
    }
    let is_new = |id: Option<NodeId>| plan.old_voters.iter().all(|it| Some(it.id) != id);
    if plan.source().inspection.may_lack_voters()
        && !addresses.iter().any(|it| is_new(it.0))
        && !parsed.has("probe")
    {
        return Err(Failure {
            message: "refused:\n- this log is not complete, and may lack later voters. They may have all metadata, and even a \
                      leader. Give their directories too, or --probe with their addresses; or --no-probe, if they are gone"
                .to_owned(),
            exit_code: 3,
        });
    }
    let kept =
        plan.source().inspection.log.image.as_ref().filter(|_| plan.old_addresses.is_empty());
    for it in kept.iter().flat_map(|it| peers::registered(&it.image)) {
        let is_voter = plan.old_voters.iter().any(|voter| Some(voter.id) == it.id);
        if is_voter && addresses.iter().all(|(_, known)| *known != it.address) {
            addresses.push((it.id, it.address));
        }
    }
    let cluster = plan.source().inspection.meta().map(|meta| meta.cluster_id.clone());
    let client = Options { client_id: "quorate-recover".to_owned(), ..Options::default() };
    let asked: Vec<String> = addresses.iter().map(|(_, address)| address.clone()).collect();
    let client = client_options(parsed, &asked, client)?;
    let cluster = cluster.unwrap_or_default();
    let mut probed = probe(&addresses, &cluster, &client);
    peers::add_session(parsed, &cluster, &mut probed)?;
    Ok(probed)
}

fn refusals(parsed: &Parsed, plan: &Plan, probed: &[ProbeResult]) -> Vec<String> {
    let ignored: Vec<&str> =
        parsed.values("ignore-voter").flat_map(|list| list.split(',')).map(str::trim).collect();
    let clock = wall_clock::doubt(parsed, plan.attempt, plan.source().inspection.log.written_ms());
    let mut out = Vec::from_iter(clock.map(|why| format!("- {why}")));
    let is_probed = |name: &str| {
        probed.iter().any(|it| it.address == name || it.id.is_some_and(|id| id.to_string() == name))
    };
    for name in ignored.iter().filter(|it| !is_probed(it)) {
        outln!("note: --ignore-voter {name} has no effect, because no such controller was asked");
    }
    for it in probed {
        let id = it.id.map(|id| id.to_string());
        let is_ignored = |name: &str| ignored.contains(&name);
        let who = id.as_ref().map_or_else(|| "a controller".to_owned(), |id| format!("voter {id}"));
        match &it.answer {
            Answer::Leader { address, epoch } => out.push(match plan.undoes {
                None => format!(
                    "- a leader exists: {address}, in epoch {epoch} (asked at {}). The quorum works; there is nothing to \
                     recover. `quorate quorum status --bootstrap {address}`",
                    it.address
                ),
                Some(_) => format!(
                    "- the quorum that was recovered without these voters works: {address} leads in epoch {epoch}. If it is \
                     the right one, run `quorate quorum replace-controller --config FILE` on these nodes. If it was \
                     recovered by mistake, stop its controllers first"
                ),
            }),
            Answer::AccessDenied(why)
                if !is_ignored(&it.address) && !id.as_deref().is_some_and(is_ignored) =>
            {
                out.push(format!(
                    "- {who} at {} rejected this command ({why}); it may know a leader. Give the settings of a \
                     client that it lets in by --command-config, or \
                     add --ignore-voter {}",
                    it.address,
                    id.unwrap_or_else(|| it.address.clone())
                ));
            }
            Answer::KnowsNoLeader(why) | Answer::Silent(why) | Answer::NotChecked(why)
                if !is_ignored(&it.address) && !id.as_deref().is_some_and(is_ignored) =>
            {
                let state = match &it.answer {
                    Answer::Silent(_) => "accepts connections, but does not respond. It may be frozen, and lead when it continues",
                    Answer::NotChecked(_) => "may be running, but DNS gives no answer",
                    _ => "is running without a leader",
                };
                out.push(format!(
                    "- {who} at {} {state} ({why}). Its log may be more complete than the ones given: stop it and \
                     give its directory too, or add --ignore-voter {}",
                    it.address,
                    id.unwrap_or_else(|| it.address.clone())
                ));
            }
            _ => {}
        }
    }
    out.extend(stale_disks(plan));
    for refusal in &plan.refusals {
        match refusal {
            Refusal::InUse { directory, holder } => out
                .push(format!("- {} is in use by {holder}: stop that first", directory.display())),
            Refusal::NotReplayable { directory, why } => out.push(format!(
                "- the log in {} cannot be replayed to its end: {why}. A controller would stop \
                 there; look at it with `quorate fsck`, and give the directories of other nodes",
                directory.display()
            )),
            Refusal::NotCopies { one, other, at } => out.push(format!(
                "- {one} and {other} are not copies of one log: each has another record at {at}. One of them \
                 is the log of another quorum, such as of a disk that was formatted with --standalone. Look at \
                 both with `quorate fsck`, find the one that has the cluster's brokers and topics, and give \
                 only that directory and its copies",
                one = one.display(),
                other = other.display()
            )),
            Refusal::NotRelated { one, other } => out.push(format!(
                "- {} and {} are not copies of one log: the first one does not continue the second. One of them may be a disk that \
                 was formatted with --standalone. Look at both with `quorate fsck`, find the one that has the cluster's brokers and \
                 topics, and give only that directory and its copies",
                one.display(),
                other.display()
            )),
            Refusal::BothSides { recovered, left_behind } => out.push(format!(
                "- the log in {recovered} was recovered or restored without {left_behind}, and may lack changes that are committed \
                 there. Its higher numbers do not make it the better one. Give the directories of one side only: to undo that recovery or \
                 restore, leave out {recovered} and the nodes that followed it. To keep it, leave out {left_behind}",
                recovered = recovered.display(),
                left_behind = left_behind.display()
            )),
            Refusal::MajorityAvailable { here, of } if !plan.may_lose.is_empty() => out.push(format!(
                "- these directories hold {} of {of} voters ({here:?}), which can elect a leader. But they may lack committed \
                 changes, see above, and another recovery of them would not bring those back. If you have just recovered them, \
                 follow \"To go back\" in docs/guide/recover.md, and recover with all directories",
                here.len()
            )),
            Refusal::MajorityAvailable { .. } if !plan.unmarked_voters().is_empty() => {
                for it in plan.unmarked_voters() {
                    out.push(format!(
                        "- a recovery has removed node {}, but has left no note in {}. So the removed voters can still elect a leader \
                         of their own: keep them stopped. If that recovery was interrupted, and you still want it, repeat its command \
                         with --ignore-majority. If it was complete and right, start its voters, and format this directory. \
                         Otherwise see \"A recovery was a mistake\" in docs/guide/recover.md",
                        it.key.id,
                        it.directory.display()
                    ));
                }
                out.extend(before_a_start(plan));
            }
            Refusal::MajorityAvailable { here, of } => {
                out.push(format!(
                    "- these directories hold {} of {of} voters ({here:?}), which is a majority. {}: \
                     start them instead. If they cannot find each other, give their addresses with --set-endpoint. Logs that were \
                     copied to new disks without quorate.vote elect a leader only if all voters run. To continue without the \
                     others, add --ignore-majority",
                    here.len(),
                    loss_by_a_start(plan)
                ));
                out.extend(before_a_start(plan));
            }
            Refusal::DataLossNotAccepted { .. } => {}
        }
    }
    out
}

/// Only the operator knows whether the voters' directories are old copies, if nothing shows that a longer log was committed.
fn loss_by_a_start(plan: &Plan) -> String {
    let (longest, mut voters) = (plan.source(), plan.candidates.iter().filter(|it| it.is_voter));
    match voters.any(|it| it.inspection.log_end() >= longest.inspection.log_end()) {
        true => "Nothing is lost".to_owned(),
        false => format!(
            "But {} has later records. If the voters' directories are old copies, only a recovery keeps those. Otherwise nothing is lost",
            longest.directory.display()
        ),
    }
}

/// Refusals for the directories that show a stale broker. Those of voters cannot be left out, so they do not count.
fn stale_disks(plan: &Plan) -> impl Iterator<Item = String> {
    let kept = plan.source().inspection.log.image.as_ref().filter(|_| !plan.may_lose.is_empty());
    let others = plan.candidates.iter().filter(|it| !it.is_voter && it.key != plan.target().key);
    others.filter_map(move |it| {
        let why = stale_brokers::unnamed(&it.inspection, &kept?.image, &plan.stale_brokers)?;
        Some(format!("- {} {why}", it.directory.display()))
    })
}

/// What an operator must know before following the advice to start the voters.
fn before_a_start(plan: &Plan) -> Vec<String> {
    let mut out = Vec::new();
    if plan.is_freshly_recovered() {
        out.push(
            "- a recovery has written this log, and nothing has been elected since. If that recovery may have lost metadata, stop \
             all brokers before you start a controller. docs/guide/recover.md has the other steps"
                .to_owned(),
        );
    }
    for it in plan.candidates.iter().filter(|it| it.is_voter) {
        if it.inspection.worst().is_some_and(|it| it.is_problem()) {
            let (id, dir) = (it.key.id, it.directory.display());
            out.push(format!(
                "- but node {id} may not start before a repair: run `quorate fsck {dir}`"
            ));
        }
    }
    out
}

impl From<PlanError> for Failure {
    fn from(error: PlanError) -> Failure {
        match error {
            PlanError::Wrong(why) => Failure::usage(why),
            PlanError::NothingThere(_) => Failure::failed(error.to_string()),
        }
    }
}

impl From<ExecuteError> for Failure {
    fn from(error: ExecuteError) -> Failure {
        match error {
            ExecuteError::Storage(error) => error.into(),
            ExecuteError::Changed { .. } => Failure { message: error.to_string(), exit_code: 3 },
            ExecuteError::Io { .. }
            | ExecuteError::NoSpace(_)
            | ExecuteError::Unfinished { .. } => Failure::failed(error.to_string()),
        }
    }
}
