use quorate_ops::names::printable;
use quorate_security::LogLimit;
use std::fmt;
use std::time::Instant;

/// Logs warnings that clients can cause, within a [`LogLimit`].
#[derive(Default)]
pub struct RateLimitedLog(LogLimit);

impl RateLimitedLog {
    /// Logs the line, or counts it.
    pub fn warn(&self, line: fmt::Arguments<'_>) {
        let (allowed, dropped) = self.0.admit(Instant::now());
        if dropped > 0 {
            tracing::warn!(
                dropped,
                "more connections were closed; their log lines were suppressed"
            );
        }
        if allowed {
            tracing::warn!("{}", shown(&line.to_string()));
        }
    }
}

/// The errors of libraries can repeat all that a client has sent.
fn shown(line: &str) -> String {
    const CHARS_MAX: usize = 2000;
    match line.char_indices().nth(CHARS_MAX) {
        Some((end, _)) => format!("{}...", printable(&line[..end])),
        None => printable(line),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_is_cut() {
        assert_eq!(shown(&"a".repeat(100_000)).len(), 2003);
    }
}
