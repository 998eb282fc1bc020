use crate::{Failure, TestResult};
use std::path::Path;

/// Error lines that a healthy Kafka logs too, each with the reason. Every other line at ERROR or FATAL fails the test.
const ALLOWED: &[(&str, &str)] = &[
    // The test killed the other broker, so the fetcher lost its connection.
    ("Connection to node", "a peer was stopped by the test"),
    // Logged by a clean shutdown of a controller to which brokers are still connected.
    ("Graceful shutdown of RaftManager timed out", "the controller was stopped first"),
    // The same, when all controllers stop at once: no voter is left to take over.
    ("Graceful shutdown of RaftClient failed", "the other voters were stopped as well"),
    // Kafka compares the time with a constant, and here several JVMs share two cores.
    ("Exceptionally slow controller event", "the machine is busy"),
    // A broker fetched from a leader that had just changed.
    ("NotLeaderOrFollowerException", "a leader moved"),
    ("FencedLeaderEpochException", "a leader moved"),
    ("UnknownTopicOrPartitionException", "a topic was deleted while it was fetched"),
    ("UnknownTopicIdException", "a topic was deleted while it was fetched"),
    ("UnknownLeaderEpochException", "a leader moved and the follower was first to know"),
    ("org.apache.kafka.common.errors.DisconnectException", "a peer was stopped by the test"),
    // Every broker logs this for each partition that is added to an existing topic.
    ("to exist, but it was missing. Creating...", "partitions were added to a topic"),
    // Logged during the shutdown of a broker whose network threads close first.
    ("Processor got uncaught exception", "sockets close during shutdown"),
];

/// Never allowed, even if the line matches an allowed pattern.
const FATAL: &[&str] =
    &["fatal fault", "Encountered fatal", "Fatal error", "FATAL", "Unexpected error handling"];

/// A Kafka server that stops logs this, and removes its connections and their metrics. Its request handlers stop only after that.
const CONNECTIONS_CLOSE: &str = "Stopping socket server request processors";
/// The requests that the handlers still had then fail in several ways. No client gets these responses.
const FAILED_REQUEST: [&str; 2] =
    ["Exception when handling request", "Unexpected error handling request"];

/// Fails if a log contains a fatal error, or an error that `ALLOWED` does not list. `extra_allowed` are further
/// patterns that this test expects.
pub fn scan_log(name: &str, log: &Path, extra_allowed: &[&str]) -> TestResult<()> {
    let text = std::fs::read(log)
        .map_err(|e| Failure(format!("cannot read the log of {name}, {}: {e}", log.display())))?;
    let text = String::from_utf8_lossy(&text);
    let bad: Vec<&str> = bad_lines(&text, extra_allowed).take(5).collect();
    if bad.is_empty() {
        return Ok(());
    }
    Err(Failure(format!("the log of {name} ({}) holds errors:\n{}", log.display(), bad.join("\n"))))
}

fn bad_lines<'a>(text: &'a str, extra_allowed: &[&str]) -> impl Iterator<Item = &'a str> {
    let next_lines = text.lines().skip(1).chain([""]);
    let mut is_closing = false;
    let is_reported = move |(line, next): &(&str, &str)| {
        is_closing = line.contains(CONNECTIONS_CLOSE) || is_closing && !ends_closing(line);
        let is_late = is_closing && FAILED_REQUEST.iter().any(|it| line.contains(it));
        is_bad(line, extra_allowed) && !is_late && !is_harmless_race(line, next)
    };
    text.lines().zip(next_lines).filter(is_reported).map(|(line, _)| line)
}

/// Whether Kafka's request handlers have stopped, or a new process has begun to write to the log.
fn ends_closing(line: &str) -> bool {
    line.contains("shut down completely") || line.contains("kafka:type=kafka.Log4jController")
}

/// Errors that Kafka logs because of harmless races in its own code:
///
/// - A Kafka controller that has won its election but is not active yet logs a whole request at ERROR, and the reason
///   on the next line. Brokers already know the new leader.
/// - A Kafka controller that is stopping fails to respond to ApiVersions, because some of its components are closed.
/// - A broker logs an ERROR if the second batch of a producer's first transaction arrives before the first one, which
///   waits for the transaction coordinator. The producer sends both again.
fn is_harmless_race(line: &str, next: &str) -> bool {
    let is_early_batch = line.contains("Error processing append operation on partition")
        && next.contains("OutOfOrderSequenceException")
        && next.ends_with(
            "Expected sequence 0 for transactions v2 idempotent producer with no existing state.",
        );
    is_early_batch || is_early_request(line, next)
}

fn is_early_request(line: &str, next: &str) -> bool {
    line.contains("Unexpected error handling request")
        && (next.contains("org.apache.kafka.common.errors.NotControllerException")
            || (line.contains("apiKey=API_VERSIONS,")
                && next.contains("the return value of \"kafka.server.ControllerServer.")
                && next.ends_with("is null")))
}

fn is_bad(line: &str, extra_allowed: &[&str]) -> bool {
    if FATAL.iter().any(|pattern| line.contains(pattern)) {
        return true;
    }
    // Both Kafka and Quorate log the level as a separate word near the start of the line.
    let is_error = line.split_whitespace().take(4).any(|word| word == "ERROR");
    is_error
        && !ALLOWED.iter().any(|(pattern, _)| line.contains(pattern))
        && !extra_allowed.iter().any(|pattern| line.contains(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_before_activation_is_told_from_other_failed_requests() {
        let line = "[2026-01-01 00:00:00,000] ERROR [ControllerApis nodeId=1] Unexpected error \
                    handling request RequestHeader(apiKey=BROKER_HEARTBEAT) (kafka.x)";
        let not_controller = "org.apache.kafka.common.errors.NotControllerException: node 1";
        assert!(is_harmless_race(line, not_controller));
        // The format of 3.9.
        let wrapped = format!("java.util.concurrent.CompletionException: {not_controller}");
        assert!(is_harmless_race(line, &wrapped));
        assert!(!is_harmless_race(line, "java.lang.NullPointerException"));
        let gone = "java.lang.NullPointerException: Cannot invoke \"x\" because the return value of \
                    \"kafka.server.ControllerServer.raftManager()\" is null";
        assert!(!is_harmless_race(line, gone));
        assert!(is_harmless_race(&line.replace("BROKER_HEARTBEAT", "API_VERSIONS, x"), gone));
        assert!(is_bad(line, &[]));
    }

    #[test]
    fn requests_may_fail_only_while_kafka_closes_its_connections() {
        let failed = "[0 0] ERROR [Kafka Request Handler 7] Exception when handling request";
        let closing = format!("[0 0] INFO [SocketServer] {CONNECTIONS_CLOSE}");
        let bad = |lines: &[&str]| bad_lines(&lines.join("\n"), &[]).count();
        assert_eq!(bad(&[&closing, failed]), 0);
        assert_eq!(bad(&[failed, &closing]), 1);
        assert_eq!(bad(&[&closing, "[0 0] ERROR the log is damaged"]), 1);
        for end in ["INFO shut down completely", "INFO Registered kafka:type=kafka.Log4jController"]
        {
            assert_eq!(bad(&[&closing, end, failed]), 1);
        }
    }

    #[test]
    fn a_batch_that_overtook_the_first_of_its_producer_is_harmless() {
        let line = "[2026-01-01 00:00:00,000] ERROR [ReplicaManager broker=1] Error processing append \
                    operation on partition a:b-0 (kafka.x)";
        let early = "org.apache.kafka.common.errors.OutOfOrderSequenceException: 50 (incoming). Expected \
                     sequence 0 for transactions v2 idempotent producer with no existing state.";
        assert!(is_harmless_race(line, early));
        let lost = "org.apache.kafka.common.errors.OutOfOrderSequenceException: 50 (incoming), 10 (current)";
        assert!(!is_harmless_race(line, lost));
    }

    #[test]
    fn errors_and_fatal_faults_are_found_and_allowed_ones_are_not() {
        let error = "[2026-01-01 00:00:00,000] ERROR [BrokerLifecycleManager id=1] bad (kafka.x)";
        assert!(is_bad(error, &[]));
        assert!(!is_bad(error, &["BrokerLifecycleManager id=1] bad"]));
        assert!(!is_bad("[2026-01-01 00:00:00,000] WARN ERROR-like words (x)", &[]));
        let fatal = "[2026-01-01 00:00:00,000] INFO Encountered fatal fault: x (x)";
        assert!(is_bad(fatal, &["Encountered fatal fault"]));
    }
}
