//! Logs changes and failed requests. A balancer in a controller shares that one's log, so no client may fill it.

use hyper::Method;
use quorate_security::LogLimit;
use std::net::IpAddr;
use std::time::Instant;

/// A path can have 64 KB.
const LINE_CHARS_MAX: usize = 200;

/// Refused requests have a limit of their own, so a client without a login cannot hide the changes of others.
#[derive(Debug, Default)]
pub(super) struct RequestLog {
    refused: LogLimit,
    others: LogLimit,
}

impl RequestLog {
    /// Logs a request with the status of its response.
    pub(super) fn write(&self, method: &Method, path: &str, status: u16, remote: IpAddr) {
        if method != Method::POST && status < 500 {
            return tracing::debug!(%remote, status, "{method} {path}");
        }
        if let Some(line) = self.line(method, path, status, Instant::now()) {
            tracing::info!(%remote, status, "{line}");
        }
    }

    /// `None` if the request is only counted.
    fn line(&self, method: &Method, path: &str, status: u16, now: Instant) -> Option<String> {
        let limit = if (400..500).contains(&status) { &self.refused } else { &self.others };
        let (allowed, dropped) = limit.admit(now);
        let request = format!("{:.LINE_CHARS_MAX$}", format!("{method} {path}"));
        allowed.then(|| match dropped {
            0 => request,
            _ => format!("{request}, after {dropped} requests that were not logged"),
        })
    }
}

#[cfg(test)]
#[test]
fn flood_of_refused_requests_neither_fills_the_log_nor_hides_a_change() {
    let (log, path, now) = (RequestLog::default(), "/a".repeat(30_000), Instant::now());
    let flood = (0..1000).filter_map(|_| log.line(&Method::POST, &path, 401, now));
    assert_eq!(flood.map(|it| it.len()).sum::<usize>(), 20 * LINE_CHARS_MAX);
    assert_eq!(log.line(&Method::POST, "/rebalance", 200, now).unwrap(), "POST /rebalance");
    let later = log.line(&Method::POST, "/", 401, now + LogLimit::WINDOW);
    assert_eq!(later.unwrap(), "POST /, after 980 requests that were not logged");
}
