//! `quorate balance`: better places for a cluster's replicas.

mod direct;
mod explain;
mod html;
mod input;
mod live;
mod progress;
mod remote;
mod report;
mod wanted;

pub use direct::{Direct, call};

use crate::args::{Parsed, command_config, flag, option, repeated, words};
use crate::failure::Failure;
use crate::shadow::arguments::Bootstrap;
use clap::{Arg, Command};
use quorate_balancer::{Cluster, Exclusions, Refusal, Settings, plan};
use std::path::Path;

/// Describes `quorate balance`.
pub fn command() -> Command {
    let plan = Command::new("plan")
        .about("Plan better places for a cluster's replicas")
        .long_about(
            "Reads a running cluster or a file and plans where the replicas should be. Little data moves, and the same file and \
             seed always give the same plan. Nothing is changed.",
        )
        .args(requests())
        .args([
            brokers().conflicts_with("file"),
            command_config(),
            option("measure", "SECONDS", "How long the load is measured before the plan is made [default: 10]"),
            capacity(),
            option("file", "FILE", "Read the cluster from this file, see below; also compressed (.gz)").short('f'),
            option(
                "out",
                "FILE",
                "The plan, one line per partition that changes: A topic partition leader,followers. The cluster stays within its limits after each line, so you can stop at any line",
            )
            .short('o'),
            option("html", "FILE", "A page with the load of each broker before and after the plan"),
            option("exclude", "TOPIC,...", "Topics that stay as they are"),
            max_data(),
            option("band", "PERCENT", "How far brokers may be from their fair share [default: 10]"),
            flag("leader-in-evenly", "Give all brokers equal producer traffic, whatever their capacity, as Cruise Control does"),
            option("seed", "N", "Random seed of the search [default: 1]"),
        ])
        .after_help(
            "The cluster's file has one row per line, with tabs between:\n  \
             B  id rack cpuPercent diskMB networkInKB networkOutKB [dead] [host=NAME]\n  \
             D  broker path capacityMB [dead]\n  \
             P  topic partition sizeMB inKB outKB cpuPercent leader,followers [leader=ID] [disks=0,1,0]\n\n\
             Exit codes: 0 done, 1 failed or refused, 2 wrong usage",
        );
    let explain = Command::new("explain")
        .about("Show why a broker or partition has its load, and what a rebalance would change")
        .args([
            words("BROKER|TOPIC-PARTITION", "A broker's id, or a partition such as orders-7")
                .num_args(1)
                .required(true),
            brokers().conflicts_with("file"),
            command_config(),
            option("measure", "SECONDS", "How long the load is measured [default: 10]"),
            capacity(),
            option("file", "FILE", "Read the cluster from this file, as `plan` does").short('f'),
        ]);
    let run = Command::new("run")
        .about("Execute a plan on a running balancer, and show the progress")
        .args(requests())
        .args(balancer())
        .args([
            option(
                "exclude",
                "TOPIC,...",
                "Topics that stay as they are. This replaces the exclusions in the balancer's file",
            ),
            max_data(),
            option("throttle", "MB", "Each broker uses at most this many MB per second for moves"),
            flag("no-wait", "Return as soon as the balancer has accepted the request"),
        ]);
    Command::new("balance")
        .about("Plan and run replica reassignments")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([
            plan,
            explain,
            run,
            Command::new("status")
                .about("Show what a balancer does, and its tasks")
                .args(balancer()),
            Command::new("stop").about("Stop the operation that runs").args(balancer()),
        ])
        .after_help("Exit codes: 0 done, 1 failed or refused, 2 wrong usage")
}

/// What to plan or to do.
fn requests() -> [Arg; 9] {
    [
        option("add", "ID,...", "Move replicas only to these brokers"),
        option("remove", "ID,...", "Empty these brokers; only their replicas move"),
        option("demote", "ID,...", "Move all leaders away from these brokers; no data moves"),
        option(
            "remove-disks",
            "ID:PATH,...",
            "Empty these log directories onto other disks of the same broker",
        ),
        flag("fix-offline", "Give replicas on dead brokers and disks a new place"),
        option("replication", "TOPIC=N,...", "Change the replication factor of these topics"),
        flag("preferred-leaders", "Let the first replica of each partition lead"),
        flag("balance-disks", "Fill the disks of each broker equally"),
        option(
            "relieve",
            "ID[:PATH]",
            "Bring one broker or disk inside its limits, and touch nothing else",
        ),
    ]
    .map(|it| it.help_heading("What to do (default: spread all load over all brokers)"))
}

fn brokers() -> Arg {
    option("bootstrap-server", "HOST:PORT,...", "Brokers of a running cluster")
        .visible_alias("bootstrap")
}

fn max_data() -> Arg {
    option("max-data", "GB", "Move at most this much; what helps most comes first")
}

fn capacity() -> Arg {
    option(
        "capacity",
        "FILE",
        "What the brokers can carry, as Cruise Control's capacity.json [default: the size of their disks, and equal networks]",
    )
}

/// Where the balancer is.
fn balancer() -> [Arg; 5] {
    [
        brokers().help("The cluster's brokers: the request goes through Kafka"),
        command_config(),
        capacity(),
        option(
            "url",
            "URL",
            "The balancer's REST API [default, if no cluster is named: $QUORATE_BALANCER, or http://localhost:9090]",
        ),
        option("user-file", "FILE", "A file with NAME:PASSWORD, if the balancer wants a login"),
    ]
}

/// Describes `quorate balancer`.
pub fn serve_command() -> Command {
    Command::new("balancer")
        .about("Run the balancer next to a cluster")
        .long_about(
            "Runs the balancer next to a Kafka cluster, with Cruise Control's REST API. Operations are stored in Kafka and \
             continue after any restart. FILE has bootstrap.servers, settings of a Kafka client for secured brokers, and any \
             settings of Cruise Control. SIGTERM and SIGINT end it.",
        )
        .args([
            words("FILE", "The properties file").num_args(1).required_unless_present("strimzi"),
            flag("strimzi", "Read the files and variables that Strimzi gives to Cruise Control's container")
                .conflicts_with("words"),
            repeated("override", "KEY=VALUE", "A setting that replaces the one in FILE"),
        ])
        .after_help("Exit codes: 0 done, 1 failed, 2 wrong usage or configuration")
}

/// Runs `quorate balancer`.
pub fn serve(parsed: &Parsed) -> Result<(), Failure> {
    let in_strimzi = parsed.has("strimzi");
    let file = parsed.words().pop().filter(|_| !in_strimzi);
    quorate_server::logging::start("info")
        .map_err(|error| Failure::failed(format!("logging cannot be started: {error}")))?;
    let overrides: Vec<String> = parsed.values("override").map(str::to_owned).collect();
    let exit_code = quorate_balancer_server::run(file.as_deref().map(Path::new), &overrides);
    quorate_server::logging::finish();
    match exit_code {
        0 => Ok(()),
        _ => Err(Failure { message: String::new(), exit_code }),
    }
}

/// Runs `quorate balance`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    match parsed.subcommand() {
        ("plan", args) => args.run(make_plan),
        ("explain", args) => args.run(|args| {
            let what = args.words().pop().unwrap_or_default();
            let settings = Settings::default();
            out!("{}", explain::explain(&read_cluster(args, None)?, &what, &settings)?);
            Ok(())
        }),
        (word, args) => args.run(|args| operate(word, args)),
    }
}

/// The brokers of `--bootstrap-server`, or else those of the named cluster or the session.
fn named_brokers(parsed: &Parsed) -> Result<Option<String>, Failure> {
    match parsed.value("bootstrap-server") {
        Some(list) => Ok(Some(list.to_owned())),
        None => Ok(Bootstrap::of_session(parsed)?.map(|it| it.addresses.join(","))),
    }
}

/// The brokers that get a request, or `None` for the REST API. Fails if two clusters may be meant.
fn target(word: &str, parsed: &Parsed) -> Result<Option<String>, Failure> {
    if parsed.has("url") {
        parsed.refuse(&["cluster", "bootstrap-server"], "with --url")?;
        return Ok(None);
    }
    let Some(brokers) = named_brokers(parsed)? else { return Ok(None) };
    let is_given = parsed.has("bootstrap-server") || parsed.has("cluster");
    if let Some(url) = remote::url_of_session().filter(|_| !is_given) {
        return Err(Failure::usage(format!(
            "the environment names both {brokers} and the balancer {url}. Say which is meant, with --cluster, --bootstrap-server or --url"
        )));
    }
    parsed.refuse(&["user-file"], "through Kafka. Name the REST API with --url")?;
    if word == "run" && !is_given {
        return Err(Failure::usage(format!(
            "only the environment names {brokers}. A request through Kafka passes no review, and ignores the balancer's settings, such \
             as its excluded topics. Name the balancer with --url, or go through Kafka with --cluster or --bootstrap-server"
        )));
    }
    if !parsed.has("bootstrap-server") {
        eprintln!(
            "note: the request goes to {brokers}, which --cluster or the environment names. For the balancer's own settings and its \
             list of problems, or for Cruise Control, name the REST API with --url"
        );
    }
    Ok(Some(brokers))
}

/// Goes through Kafka if brokers are named, and through the REST API otherwise.
fn operate(word: &str, parsed: &Parsed) -> Result<(), Failure> {
    let direct = target(word, parsed)?.map(|it| direct::Direct::new(parsed, &it));
    let direct = direct.transpose()?;
    let remote = || {
        // That file may name another cluster than the balancer's.
        parsed.refuse(&["command-config", "capacity"], "without --bootstrap-server")?;
        remote::Remote::new(parsed)
    };
    match (word, direct) {
        ("run", Some(direct)) => direct.run(&wanted::Wanted::read(parsed)?, parsed),
        ("run", None) => remote()?.run(&wanted::Wanted::read(parsed)?, parsed),
        ("status", Some(direct)) => direct.status(),
        ("status", None) => remote()?.status(),
        (_, Some(direct)) => direct.stop(),
        (_, None) => remote()?.stop(),
    }
}

/// From a file, or from running brokers.
fn read_cluster(parsed: &Parsed, wanted: Option<&mut wanted::Wanted>) -> Result<Cluster, Failure> {
    let usage = || Failure::usage("expected either --bootstrap-server or --file");
    match parsed.value("file") {
        Some(_) if parsed.has("bootstrap-server") => Err(usage()),
        Some(file) => input::read_cluster(Path::new(file)),
        None => {
            let brokers = named_brokers(parsed)?.ok_or_else(usage)?;
            let (cluster, confidence) = live::read_cluster(parsed, &brokers, wanted)?;
            outln!("{confidence}");
            Ok(cluster)
        }
    }
}

fn make_plan(parsed: &Parsed) -> Result<(), Failure> {
    let mut wanted = wanted::Wanted::read(parsed)?;
    let cluster = read_cluster(parsed, Some(&mut wanted))?;
    let Exclusions { restarting, cordoned, .. } = &wanted.exclusions;
    if !restarting.is_empty() {
        outln!(
            "Brokers {restarting:?} are not running. They keep their replicas and get none. --fix-offline empties them."
        );
    }
    if !cordoned.is_empty() {
        outln!("Brokers {cordoned:?} are cordoned and get nothing.");
    }
    let plan = plan(&cluster, &wanted.request, &wanted.exclusions, &wanted.settings)
        .map_err(|refusal| no_plan(&refusal))?;
    if let Some(out) = parsed.value("out") {
        input::write_plan(Path::new(out), &cluster, &plan)?;
    }
    if let Some(file) = parsed.value("html") {
        std::fs::write(file, html::page(&cluster, &plan, &wanted.settings))
            .map_err(|why| Failure::failed(format!("cannot write {file}: {why}")))?;
    }
    out!("{}", report::report(&cluster, &plan, &wanted.settings));
    Ok(())
}

fn no_plan(refusal: &Refusal) -> Failure {
    let advice = match refusal {
        Refusal::TooFewBrokers { topic, .. }
            if topic.starts_with(quorate_balancer_server::OWN_TOPIC_PREFIX) =>
        {
            ". That topic is the balancer's own: `quorate balance run` gives it fewer replicas"
        }
        _ => "",
    };
    Failure::failed(format!("no plan: {refusal}{advice}"))
}

#[cfg(test)]
#[test]
fn refusal_for_an_own_topic_names_the_way_out() {
    let names_run = |topic: &str| {
        let refusal = Refusal::TooFewBrokers {
            topic: topic.into(),
            replicas: 3,
            brokers: 2,
            fits: Vec::new(),
        };
        no_plan(&refusal).message.contains("balance run")
    };
    assert_eq!([quorate_operations::OPERATIONS_TOPIC, "orders"].map(names_run), [true, false]);
}
