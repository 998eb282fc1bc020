//! Command lines. Each command describes itself with clap; this module has the shared options, and helpers that read
//! the parsed values.

use crate::failure::Failure;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use quorate_base::NodeId;
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The name of arguments that are not options, in [`Parsed::words`].
const WORDS: &str = "words";

/// An option with a value, such as `--timeout-ms MS`.
pub fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

/// An option with a value that may be given several times.
pub fn repeated(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    option(name, value, help).action(ArgAction::Append)
}

/// An option without a value, such as `--json`.
pub fn flag(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).help(help).action(ArgAction::SetTrue)
}

/// The arguments that are not options.
pub fn words(value: &'static str, help: &'static str) -> Arg {
    Arg::new(WORDS).value_name(value).help(help).num_args(1..)
}

/// `--bootstrap`, under the names that Kafka's tools have for it too.
pub fn bootstrap() -> Arg {
    option(
        "bootstrap",
        "HOST:PORT,...",
        "Controllers or brokers to contact; one that responds is enough [default: $QUORATE_BOOTSTRAP]",
    )
    .short('b')
    .visible_aliases(["bootstrap-server", "bootstrap-controller"])
}

/// `--command-config`.
pub fn command_config() -> Arg {
    option(
        "command-config",
        "FILE",
        "Client settings for secured clusters, as Kafka's tools take them; or a controller's own properties file \
         [default: $QUORATE_COMMAND_CONFIG]",
    )
}

/// `--timeout-ms`; `default` is for the help text.
pub fn timeout(help: &'static str) -> Arg {
    option("timeout-ms", "MS", help)
}

/// `--json`.
pub fn json() -> Arg {
    flag("json", "Print JSON, for programs")
}

/// The parsed arguments of a command line.
#[derive(Debug)]
pub struct Parsed {
    matches: ArgMatches,
    /// Options that the command looked at.
    read: RefCell<BTreeSet<String>>,
}

impl Parsed {
    /// Wraps clap's matches for one command.
    pub fn new(matches: ArgMatches) -> Parsed {
        Parsed { matches, read: RefCell::default() }
    }

    /// The name of the subcommand, which clap requires, and its arguments.
    pub fn subcommand(&self) -> (&str, Parsed) {
        let (name, matches) = self.matches.subcommand().expect("clap requires a subcommand");
        (name, Parsed::new(matches.clone()))
    }

    /// Runs a command with these arguments. Then names the options that turned out to have no effect.
    pub fn run(&self, command: impl FnOnce(&Parsed) -> Result<(), Failure>) -> Result<(), Failure> {
        let result = command(self);
        // A failure without a message is a result, not an error: "no", or "something was found".
        let is_answer = result.as_ref().map_or_else(|it| it.message.is_empty(), |()| true);
        // A subcommand checks its own options.
        if is_answer && self.matches.subcommand().is_none() {
            for option in self.unused() {
                eprintln!("note: --{option} had no effect together with the other arguments");
            }
        }
        result
    }

    /// Fails if one of these options was given: here it would have no effect. `why` completes the
    /// sentence "--x has no effect ...".
    pub fn refuse(&self, options: &[&str], why: &str) -> Result<(), Failure> {
        let given = self.given();
        let given = given.iter().find(|name| options.contains(&name.as_str()));
        given.map_or(Ok(()), |name| {
            Err(Failure::usage(format!("--{name} has no effect {why}; leave it out")))
        })
    }

    /// Options that were given and that the command never looked at.
    fn unused(&self) -> Vec<String> {
        let read = self.read.borrow();
        self.given().into_iter().filter(|it| !read.contains(it)).collect()
    }

    fn given(&self) -> Vec<String> {
        let matches = &self.matches;
        let names = matches.ids().map(clap::Id::as_str).filter(|name| *name != WORDS);
        // An option group has an id too. Its values are the ids of its options.
        let options = names.filter(|name| matches.try_get_many::<clap::Id>(name).is_err());
        let given = options.filter(|it| matches.value_source(it) == Some(ValueSource::CommandLine));
        given.map(str::to_owned).collect()
    }

    fn note_read(&self, name: &str) {
        if !self.read.borrow().contains(name) {
            self.read.borrow_mut().insert(name.to_owned());
        }
    }

    /// Whether the option was given.
    pub fn has(&self, name: &str) -> bool {
        self.note_read(name);
        let given = self.matches.try_contains_id(name).unwrap_or(false);
        given && self.matches.value_source(name) == Some(ValueSource::CommandLine)
    }

    /// The value of the option, the last one if it may be repeated.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.values(name).last()
    }

    /// All values of the option, in order. None if the command has no such option.
    pub fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.note_read(name);
        let given = self.matches.try_get_many::<String>(name).ok().flatten();
        given.into_iter().flatten().map(String::as_str)
    }

    /// The ids in an option with lists of brokers, such as `11,12`.
    pub fn brokers(&self, name: &str) -> Result<BTreeSet<NodeId>, Failure> {
        let ids = self.values(name).flat_map(|list| list.split(','));
        let ids: Option<_> = ids.map(|id| id.trim().parse().ok()).collect();
        ids.ok_or_else(|| Failure::usage(format!("--{name} takes broker ids: 11,12")))
    }

    /// The arguments that are not options, in order.
    pub fn words(&self) -> Vec<String> {
        self.values(WORDS).map(str::to_owned).collect()
    }
}

/// Fails if this process's command line has an option before and after a subcommand, with different values. Clap keeps only the last.
pub fn refuse_overridden(command: &Command, parsed: &Parsed) -> Result<(), Failure> {
    let unmerged = without_globals(command.clone(), &[]).ignore_errors(true).try_get_matches().ok();
    let mut level = unmerged.as_ref().map(|it| (command, it, &parsed.matches));
    let mut names = Vec::new();
    while let Some((command, own, merged)) = level {
        names.extend(globals(command).map(|it| it.get_id().as_str()));
        for name in &names {
            if let [Some(first), Some(last)] = [own, merged].map(|it| it.get_raw(name)?.next())
                && first != last
            {
                return Err(Failure::usage(format!(
                    "--{name} is given twice, with different values; leave one out"
                )));
            }
        }
        level = own.subcommand().and_then(|(name, own)| {
            Some((command.find_subcommand(name)?, own, merged.subcommand_matches(name)?))
        });
    }
    Ok(())
}

fn globals(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|it| it.is_global_set())
}

/// Gives each subcommand its own copies of the global options, so that each level keeps its values.
fn without_globals(command: Command, inherited: &[Arg]) -> Command {
    let is_missing = |arg: &&Arg| command.get_arguments().all(|it| it.get_id() != arg.get_id());
    let missing = Vec::from_iter(inherited.iter().filter(is_missing).cloned());
    let command = command.args(missing);
    let all = Vec::from_iter(globals(&command).cloned());
    command.mut_args(|it| it.global(false)).mut_subcommands(|it| without_globals(it, &all))
}

/// A command whose options Kafka's tool has too. These tools accept unambiguous prefixes of option names, so scripts
/// may use them. Quorate's other commands do not: a prefix can change its meaning when an option is added.
pub fn as_kafkas_tool(command: Command) -> Command {
    command.infer_long_args(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Parsed, String> {
        let command = Command::new("t").no_binary_name(true).args([
            option("config", "FILE", "").short('c'),
            option("cluster-id", "ID", "").short('t'),
            flag("standalone", "").short('s'),
            repeated("feature", "NAME=LEVEL", "").short('f'),
            words("FILE", ""),
        ]);
        let args = line.split(' ').filter(|it| !it.is_empty());
        as_kafkas_tool(command)
            .try_get_matches_from(args)
            .map(Parsed::new)
            .map_err(|it| it.to_string())
    }

    #[test]
    fn every_notation_of_kafkas_tools() {
        for line in [
            "-c x --cluster-id=y -f a=1 --feature b=2 -s file",
            "--config x -ty -fa=1 -f=b=2 --stand file",
            "-cx --cluster-id y --feature=a=1 --feature=b=2 --standalone -- file",
        ] {
            let parsed = parse(line).unwrap();
            assert_eq!(parsed.value("config"), Some("x"), "{line}");
            assert_eq!(parsed.value("cluster-id"), Some("y"), "{line}");
            assert_eq!(parsed.values("feature").collect::<Vec<_>>(), ["a=1", "b=2"], "{line}");
            assert!(parsed.has("standalone") && parsed.words() == ["file"], "{line}");
        }
    }

    #[test]
    fn options_without_effect_are_named() {
        let parsed = parse("-c x --standalone -f a=1 -f b=2").unwrap();
        let mut unused = parsed.unused();
        unused.sort();
        assert_eq!(unused, ["config", "feature", "standalone"]);
        assert!(parsed.has("standalone") && parsed.value("config").is_some());
        assert_eq!(parsed.unused(), ["feature"]);
        let error = parsed.refuse(&["standalone"], "here").unwrap_err();
        assert_eq!((error.exit_code, parsed.refuse(&["cluster-id"], "").is_ok()), (2, true));
    }

    #[test]
    fn mistakes_are_named_with_the_nearest_option() {
        for (line, hint) in [
            ("--clusterid x", "--cluster-id"),
            ("-x", "unexpected argument '-x'"),
            ("--config", "a value is required"),
            ("--c x", "unexpected argument '--c'"),
            ("--standalone=1", "unexpected value"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(hint), "{line}: {error}");
        }
    }
}
