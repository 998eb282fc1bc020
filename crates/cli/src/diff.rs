//! `quorate diff A B`: compares two metadata states as of one offset.

use crate::args::{Parsed, bootstrap, command_config, json, option, timeout, words};
use crate::command_config::{access_denied, client_options};
use crate::failure::Failure;
use clap::Command;
use quorate_client::{LiveError, LiveOptions};
use quorate_inspect::{CompareError, Difference, ImageAt, Source, differences, load_pair};
use quorate_ops::names::printable;
use serde_json::json as object;
use std::path::Path;
use std::time::Duration;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("diff")
        .about("Compare all running controllers, or two metadata states")
        .long_about(
            "Compares the metadata of two sources as of the highest offset that both have. A source is a node's log \
             directory, a .checkpoint file, or HOST:PORT of a controller. For a running quorum, the leader's log is fetched as an observer. A log directory may hold records that were never committed. Secrets are compared, and not \
             printed.",
        )
        .args([
            words("SOURCE", "What to compare [default: the metadata in the memory of all controllers]").num_args(2),
            bootstrap(),
            option("at", "OFFSET", "Compare as of this offset"),
            command_config(),
            timeout("Timeout for requests to the quorum [default: 30000]"),
            json(),
        ])
        .after_help("Exit codes: 0 the same, 1 different, 2 wrong usage, or there is nothing to compare")
}

/// Runs `quorate diff`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let sources = parsed.words();
    let [a, b] = sources.as_slice() else {
        parsed.refuse(&["at", "json"], "without two sources")?;
        return crate::quorum::hashes::run(parsed);
    };
    if [a, b].iter().all(|it| !Path::new(it).exists()) {
        eprintln!(
            "an address stands for the leader of its quorum. To compare the controllers of one quorum: quorate diff --bootstrap {a}"
        );
    }
    parsed.refuse(&["bootstrap"], "with two sources")?;
    let at = parsed.value("at").map(str::parse::<i64>).transpose();
    let at = at.ok().filter(|at| at.is_none_or(|at| at >= 0));
    let at = at.ok_or_else(|| Failure::usage("--at takes an offset, a number from 0"))?;
    let timeout_ms = parsed.value("timeout-ms").unwrap_or("30000").parse();
    let timeout_ms = timeout_ms.map_err(|_| Failure::usage("--timeout-ms takes a number"))?;
    let timeout = Duration::from_millis(timeout_ms);
    if [a, b].iter().all(|it| Path::new(it).exists()) {
        parsed.refuse(&["command-config", "timeout-ms"], "when no running quorum is compared")?;
    }
    let addresses: Vec<String> =
        sources.iter().filter(|it| !Path::new(it).exists()).cloned().collect();
    if let Some(list) = addresses.iter().find(|it| it.contains(',') && !it.contains('/')) {
        return Err(Failure::usage(format!(
            "{list}: a source has one address. Name any running controller of that quorum"
        )));
    }
    let client = client_options(parsed, &addresses, LiveOptions::client())?;
    let (a_source, b_source) = (Source::parse(a, &client)?, Source::parse(b, &client)?);
    let (of_a, of_b) = load_pair(&a_source, &b_source, at, timeout)?;
    let found = differences(&of_a.image, &of_b.image);
    let other_history = of_a.at.epoch != of_b.at.epoch;
    if at.is_none() {
        eprintln!(
            "note: this compares only up to offset {}, which both have. One of them may have later changes",
            of_a.at.offset
        );
    }
    if parsed.has("json") {
        outln!("{}", to_json([a, b], [&of_a, &of_b], &found));
    } else {
        print(["A", "B"], [a, b], [&of_a, &of_b], &found);
    }
    if found.is_empty() && !other_history { Ok(()) } else { Err(Failure::failed("")) }
}

fn print(labels: [&str; 2], names: [&str; 2], images: [&ImageAt; 2], found: &[Difference]) {
    for ((label, name), it) in labels.iter().zip(names).zip(images) {
        let hash = it.image.content_hash();
        outln!("{label}: {name} as of {}, hash {hash:016x}", it.at);
    }
    if images[0].at.epoch != images[1].at.epoch {
        outln!(
            "the epochs at that offset differ: these are two histories, not two copies of one log"
        );
    }
    for it in found {
        outln!("{} {}", it.kind, printable(&it.key));
        let lacks = "(not there)".to_owned();
        outln!("  A {}", printable(it.a.as_ref().unwrap_or(&lacks)));
        outln!("  B {}", printable(it.b.as_ref().unwrap_or(&lacks)));
    }
    match found.len() {
        0 => outln!("the same metadata"),
        count => outln!("{count} difference(s)"),
    }
}

fn to_json(names: [&str; 2], images: [&ImageAt; 2], found: &[Difference]) -> serde_json::Value {
    let side = |at: usize| {
        object!({
            "source": names[at],
            "offset": images[at].at.offset,
            "epoch": images[at].at.epoch,
            "baseOffset": images[at].base.offset,
            "hash": format!("{:016x}", images[at].image.content_hash()),
        })
    };
    object!({
        "a": side(0),
        "b": side(1),
        "same": found.is_empty() && images[0].at.epoch == images[1].at.epoch,
        "differences": found.iter().map(|it| object!({
            "kind": it.kind, "key": it.key, "a": it.a, "b": it.b,
        })).collect::<Vec<_>>(),
    })
}

impl From<CompareError> for Failure {
    fn from(error: CompareError) -> Failure {
        let exit_code = 2;
        let message = match &error {
            CompareError::Live { source: LiveError::AccessDenied(_), .. } => {
                access_denied(error).message
            }
            _ => error.to_string(),
        };
        Failure { message, exit_code }
    }
}
