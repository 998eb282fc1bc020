//! The quorum that the command line names.

use crate::args::Parsed;
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::shadow::arguments::Bootstrap;
use quorate_client::{Attempts, Options, Quorum, controller_addresses};
use quorate_ops::names::printable;
use quorate_protocol::ErrorCode;
use std::time::Duration;

/// How long a quorum may take to respond.
pub const ANSWER_MS: i32 = 30_000;
/// How long a person waits for a node that starts or catches up: a JVM on a busy machine needs a minute.
pub const WAIT_MS: i32 = 600_000;

/// From `--bootstrap`, `--timeout-ms` and the options about connections.
pub fn quorum_of(args: &Parsed) -> Result<Quorum, Failure> {
    let waits = args.has("wait") || args.has("wait-for");
    let addresses = Bootstrap::from_args(args)?.addresses;
    quorum_at(addresses, args, if waits { WAIT_MS } else { ANSWER_MS })
}

/// The same at these addresses; `default_ms` counts without `--timeout-ms`.
pub fn quorum_at(
    addresses: Vec<String>,
    args: &Parsed,
    default_ms: i32,
) -> Result<Quorum, Failure> {
    let timeout = timeout_of(args, default_ms)?;
    let client = Options { client_id: "quorate-quorum".to_owned(), ..Options::default() };
    let client = client_options(args, &addresses, client)?;
    Ok(Quorum::new(controller_addresses(&addresses, &client), client, timeout)
        .on_delay(explain_delay))
}

/// A person should not look at an empty screen until the timeout.
pub fn explain_delay(attempts: &Attempts) {
    eprintln!("still looking for the leader: {}", printable(&attempts.to_string()));
}

/// From `--timeout-ms`, or else `default_ms`.
pub fn timeout_of(args: &Parsed, default_ms: i32) -> Result<Duration, Failure> {
    let timeout_ms: i32 = match args.value("timeout-ms") {
        None => default_ms,
        Some(text) => text.parse().ok().filter(|ms| *ms > 0).ok_or_else(|| {
            Failure::usage(format!("--timeout-ms: {text} is not a number of milliseconds"))
        })?,
    };
    Ok(Duration::from_millis(u64::from(timeout_ms.unsigned_abs())))
}

/// An error code as text, with the server's message.
pub fn refused(error_code: i16, message: Option<&str>) -> Result<(), String> {
    if error_code == ErrorCode::None.code() {
        return Ok(());
    }
    let name = ErrorCode::from_code(error_code)
        .map_or_else(|| format!("error {error_code}"), |code| code.name().to_owned());
    Err(match message {
        Some(message) if !message.is_empty() => format!("{name}: {message}"),
        _ => name,
    })
}
