//! Tasks for developers: `cargo xtask <task>`.
#![forbid(unsafe_code)]

mod background;
mod balancer;
mod class_data;
mod codegen;
mod demo;
mod differential;
mod dist;
mod fuzz;
mod import_schema;
mod interop;
mod kube;
mod maven;
mod mutants;
mod python_client;
mod real_kafka;
mod schema;
mod schema_json;
mod sim;
mod slow_machine;
mod slow_syncs;
mod steps;
mod suites;
mod test_programs;
mod test_task;
mod tidy;
mod tools;
mod verify_schema;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use test_task::Size;
use tools::Purpose;

const USAGE: &str = "\
usage: cargo xtask TASK

  demo [--once]           three Quorate controllers and three Apache Kafka brokers on this machine; the
                          leading controller is killed, then a broker; runs until Ctrl-C unless --once
  test [--all | STEP...]  what to run before a change is sent; with --all everything CI runs, or only
                          these steps as CI runs them; `test --list` names them
  test --all --short-if-slow
                          for CI: if the builds were slow, leaves out the most costly tests, and names them
  demo and test with --install
                          also install the tools that are missing
  drills [FILTER]...      all quorum tests with real Kafka, 20 rounds each, and those that CI leaves out;
                          FILTER picks some
  bench [SCENARIO]... [--record] [--check]
                          Quorate and Apache Kafka in turn: storm, departures, create, churn, failover,
                          scaling; --record writes docs/benchmarks.md, --check names what became slower;
                          `bench --help` lists the options for sizes
  bench verify [--megabytes N]
                          how fast replicas on real brokers are compared, and what a producer notices
  bench forwarded         topic creations through a real broker, with 1 and 20 clients
  bench balancer [FILE...]
                          plans for generated clusters, or those in files: data moved, CPU, memory
  fetch-kafka             the Kafka jars that demo, bench and tests need, through Maven
  sim [--seeds N] [--start-seed S]
                          the deterministic simulator, two seeds at a time; prints what reproduces
                          the first that fails
  mutants [FAULT]...      puts fixed faults back into a copy of the sources; a test must find each
  slow-syncs MS [FILE]... the unit tests, or those of files such as cli::recover, while each sync of a
                          file takes MS milliseconds longer
  differential corpus | [--kafka RELEASE] [--seed N] [--seeds K] [--ops M] [--only I,J] [--keep-going] [--words]
                          random administration of Kafka's controller and of ours, every answer and
                          record compared; prints the shortest series that shows a difference
  fuzz [--minutes N] [TARGET]
                          changed input for everything that reads bytes from outside: all targets
                          in turn, or one, for 10 minutes unless told otherwise
  suites [--java] [--record] [--out DIR] [CLASS...]
                          Kafka's own test classes with our controllers, or with Java's; DIR gets
                          the reports and the controllers' logs; --record writes the results to
                          docs/conformance/suites.md
  kube                    a real Kubernetes API server on 127.0.0.1 with Strimzi's resources, until Ctrl-C;
                          the first time it is built from Go modules, which takes ten minutes or more,
                          or installed from conda-forge in seconds if micromamba is on the PATH
  test-kube [FILTER]...   the operator's tests with that server, Kafka's brokers and the balancer; CI runs some
  dist [--binary FILE]    the files of a release in target/dist: the program, deb, rpm, container image,
                          checksums; FILE is packed instead of a new build
  tidy                    dependency direction, purity of the core, house rules
  codegen [--check]       the protocol's Rust code from its schema text
  verify-schema           our schema against the definitions in Kafka's published jars
  import-schema RELEASE   drafts schema text from Kafka's definitions of that release

environment: QUORATE_CACHE  where jars are kept (default: target/cache)
             QUORATE_BIN    the `quorate` that interop, suites and bench use (default: built in release)
             QUORATE_KUBE_CACHE  where kube's programs are kept (default: ~/.cache/quorate/kube)
             QUORATE_KUBE_BUILD  if set, they are built with Go even if micromamba is there
             QUORATE_SIGNING_KEY  the private key with which dist signs (PEM, Ed25519)";

/// The folder of the workspace.
pub fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new(".")).to_path_buf()
}

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let install = args.iter().any(|arg| arg == "--install");
    let words: Vec<&str> =
        args.iter().map(String::as_str).filter(|arg| *arg != "--install").collect();
    let result = match words.as_slice() {
        ["demo", rest @ ..] => {
            tools::check(Purpose::Kafka, install).and_then(|()| demo::demo(rest))
        }
        ["test", rest @ ..] => test_task::test(rest, install),
        // For `test`, which runs steps in the background.
        ["step", name] => test_task::step(name, Size::All),
        ["step", name, "--short"] => test_task::step(name, Size::Short),
        ["drills", rest @ ..] => interop::drills(rest),
        ["bench", "balancer", files @ ..] => balancer::bench(files),
        ["bench", rest @ ..] => real_kafka::bench(rest),
        ["fetch-kafka"] => real_kafka::fetch_kafka(&maven::INTEROP_VERSIONS),
        ["sim", rest @ ..] => sim::sim(rest),
        ["mutants", filters @ ..] => mutants::mutants(filters),
        ["slow-syncs", delay_ms, filters @ ..] => slow_syncs::slow_syncs(delay_ms, filters),
        ["differential", rest @ ..] => differential::differential(rest),
        ["fuzz", rest @ ..] => fuzz::fuzz(rest),
        ["suites", rest @ ..] => suites::suites(rest),
        ["dist", rest @ ..] => dist::dist(rest),
        ["kube"] => kube::kube(),
        ["test-kube", filters @ ..] => kube::test(filters),
        ["tidy"] => tidy::tidy(),
        ["codegen"] => codegen::codegen(false),
        ["codegen", "--check"] => codegen::codegen(true),
        ["import-schema", release] => import_schema::import_schema(release),
        ["verify-schema"] => verify_schema::verify_schema(),
        ["help" | "--help" | "-h"] => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("{message}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn documents(folder: &Path, texts: &mut Vec<String>) {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                documents(&path, texts);
            } else if path.extension().is_some_and(|it| it == "md") {
                texts.push(fs::read_to_string(path).unwrap());
            }
        }
    }

    #[test]
    fn documents_name_only_tasks_that_there_are() {
        let root = workspace_root();
        let mut texts = Vec::new();
        documents(&root.join("docs"), &mut texts);
        for page in ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"] {
            texts.push(fs::read_to_string(root.join(page)).unwrap());
        }
        let texts = texts.join("\n");
        let named = texts.split("cargo xtask ").skip(1);
        let named = named.map(|rest| rest.split(|c: char| !(c.is_alphanumeric() || c == '-')));
        let named: Vec<&str> =
            named.filter_map(|mut words| words.next()).filter(|word| !word.is_empty()).collect();
        assert!(named.len() > 20, "{named:?}");
        for task in named {
            let is_told = USAGE.lines().any(|line| {
                line.strip_prefix("  ").is_some_and(|it| it.split_whitespace().next() == Some(task))
            });
            assert!(is_told || task == "help", "there is no task {task}");
        }
    }
}
