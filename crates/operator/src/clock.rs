//! Compares this machine's clock with that of Kubernetes. Certificates with wrong dates would lock out all nodes.

use crate::apply::text;
use crate::authority::CLOCK_SKEW;
use hyper::{Request, header};
use k8s_openapi::jiff::Timestamp;
use k8s_openapi::jiff::fmt::rfc2822::DateTimeParser;
use kube::Client;
use kube::client::Body;

/// Fails if the clocks differ by more than certificates allow for.
pub async fn check(client: &Client) -> Result<(), String> {
    let request = Request::get("/version").body(Body::empty()).map_err(|it| it.to_string())?;
    let response = client.send(request).await.map_err(text)?;
    let date = response.headers().get(header::DATE);
    date.map_or(Ok(()), |it| compare(it.as_bytes(), Timestamp::now()))
}

fn compare(date: &[u8], now: Timestamp) -> Result<(), String> {
    match DateTimeParser::new().parse_timestamp(date) {
        Ok(theirs) if theirs.as_second().abs_diff(now.as_second()) > CLOCK_SKEW => {
            Err("the operator writes no Secret, because its clock differs from that of Kubernetes by more than an hour".to_owned())
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
#[test]
fn clock_may_be_neither_ahead_nor_behind() {
    let agrees = |hour: i64| {
        compare(b"Thu, 01 Jan 1970 02:00:00 GMT", Timestamp::from_second(hour * 3600).unwrap())
            .is_ok()
    };
    assert_eq!([0, 1, 3, 4].map(agrees), [false, true, true, false]);
}
