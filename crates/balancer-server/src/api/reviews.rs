//! Two-step verification: a request that changes something needs an approval first.

use super::endpoint::Endpoint;
use super::error::ApiError;
use super::operation::TopicsBody;
use super::query::{Query, wrong};
use super::settings::ReviewSettings;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A request for review, whatever its status is.
#[derive(Clone, Debug)]
struct ParkedRequest {
    endpoint: Endpoint,
    request: Parked,
    client: String,
    received_ms: i64,
    status: Status,
    reason: String,
}

/// The parts of a request that are needed to handle it later.
#[derive(Clone, Debug)]
pub(crate) struct Parked {
    pub(crate) query: Query,
    /// The parameters as the client sent them.
    pub(crate) query_text: String,
    pub(crate) body: Option<TopicsBody>,
    /// Whether it can start an operation. If not, it only returns the task that it started earlier.
    pub(crate) may_start: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Status {
    PendingReview,
    Approved,
    Submitted,
    Discarded,
}

impl Status {
    fn name(self) -> &'static str {
        match self {
            Status::PendingReview => "PENDING_REVIEW",
            Status::Approved => "APPROVED",
            Status::Submitted => "SUBMITTED",
            Status::Discarded => "DISCARDED",
        }
    }
}

/// All parked requests. They are lost when the balancer restarts.
#[derive(Debug)]
pub(crate) struct Reviews {
    settings: ReviewSettings,
    next_id: AtomicU64,
    parked: Mutex<BTreeMap<u64, ParkedRequest>>,
}

impl Reviews {
    pub(crate) fn new(settings: ReviewSettings) -> Reviews {
        Reviews { settings, next_id: AtomicU64::new(0), parked: Mutex::default() }
    }

    /// Parks a request until it is approved. Returns its entry for the client.
    pub(crate) fn park(
        &self,
        endpoint: Endpoint,
        request: Parked,
        client: &str,
        now_ms: i64,
    ) -> Result<Value, ApiError> {
        let mut parked = self.parked(now_ms);
        let is_over =
            |it: &ParkedRequest| matches!(it.status, Status::Submitted | Status::Discarded);
        let oldest = parked.iter().find(|(_, it)| is_over(it)).map(|(id, _)| *id);
        if let Some(id) = oldest.filter(|_| parked.len() >= self.settings.requests_max) {
            parked.remove(&id);
        }
        if parked.len() >= self.settings.requests_max {
            return Err(ApiError::Failed(format!(
                "{} requests wait for a review, and no more are kept: approve or discard some",
                parked.len()
            )));
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let reason = request.query.text("reason").unwrap_or("No reason provided").to_owned();
        let (client, status) = (client.to_owned(), Status::PendingReview);
        parked.insert(
            id,
            ParkedRequest { endpoint, request, client, received_ms: now_ms, status, reason },
        );
        Ok(result(&parked, &[id]))
    }

    /// Approves and discards requests, and returns them.
    pub(crate) fn review(&self, query: &Query, now_ms: i64) -> Result<Value, ApiError> {
        let approved: Vec<u64> = query.parsed_list("approve")?;
        let discarded: Vec<u64> = query.parsed_list("discard")?;
        if approved.is_empty() && discarded.is_empty() {
            return Err(wrong("name the requests in approve or discard, such as approve=1,2"));
        }
        let changes = approved.iter().map(|id| (*id, Status::Approved));
        let changes: Vec<(u64, Status)> =
            changes.chain(discarded.iter().map(|id| (*id, Status::Discarded))).collect();
        let mut parked = self.parked(now_ms);
        // Checks all changes first, so that either all of them are applied or none.
        for (id, to) in &changes {
            let from = parked.get(id).ok_or_else(|| unknown(*id))?.status;
            let is_possible = match to {
                Status::Approved => from == Status::PendingReview,
                _ => matches!(from, Status::PendingReview | Status::Approved),
            };
            if !is_possible {
                let (from, to) = (from.name(), to.name());
                return Err(wrong(format!("request {id} is {from} and cannot become {to}")));
            }
        }
        for (id, to) in &changes {
            if let Some(request) = parked.get_mut(id) {
                request.status = *to;
                if let Some(reason) = query.text("reason") {
                    request.reason = reason.to_owned();
                }
            }
        }
        let ids: Vec<u64> = changes.iter().map(|(id, _)| *id).collect();
        Ok(result(&parked, &ids))
    }

    /// Lists the requests with these ids, or all requests.
    pub(crate) fn board(&self, query: &Query, now_ms: i64) -> Result<Value, ApiError> {
        let ids: Vec<u64> = query.parsed_list("review_ids")?;
        let parked = self.parked(now_ms);
        let all: Vec<u64> = parked.keys().copied().collect();
        Ok(result(&parked, if ids.is_empty() { &all } else { &ids }))
    }

    /// Submits an approved request. It can start an operation once. After that, the client can repeat it to get the
    /// result.
    pub(crate) fn submit(
        &self,
        endpoint: Endpoint,
        id: u64,
        now_ms: i64,
    ) -> Result<Parked, ApiError> {
        let mut parked = self.parked(now_ms);
        let request = parked.get_mut(&id).ok_or_else(|| unknown(id))?;
        if request.endpoint != endpoint {
            let name = request.endpoint.name();
            return Err(wrong(format!("request {id} is for the endpoint {name}")));
        }
        if !matches!(request.status, Status::Approved | Status::Submitted) {
            let status = request.status.name();
            return Err(wrong(format!("request {id} is {status}; it must be approved first")));
        }
        let may_start = request.status == Status::Approved;
        request.status = Status::Submitted;
        Ok(Parked { may_start, ..request.request.clone() })
    }

    fn parked(&self, now_ms: i64) -> MutexGuard<'_, BTreeMap<u64, ParkedRequest>> {
        let mut parked = self.parked.lock().unwrap_or_else(PoisonError::into_inner);
        let retention = i64::try_from(self.settings.retention.as_millis()).unwrap_or(i64::MAX);
        parked.retain(|_, request| now_ms.saturating_sub(request.received_ms) < retention);
        parked
    }
}

fn unknown(id: u64) -> ApiError {
    wrong(format!("there is no request {id} to review"))
}

/// Cruise Control's `ReviewResult`.
fn result(parked: &BTreeMap<u64, ParkedRequest>, ids: &[u64]) -> Value {
    let requests = ids.iter().filter_map(|id| Some((id, parked.get(id)?)));
    let requests: Vec<Value> = requests
        .map(|(id, it)| {
            let body = it.request.body.as_ref().map(|it| format!(" with {it}")).unwrap_or_default();
            json!({
                "Id": id,
                "SubmitterAddress": it.client,
                "SubmissionTimeMs": it.received_ms,
                "Status": it.status.name(),
                "EndpointWithParams": format!("{}?{}{body}", it.endpoint.name(), it.request.query_text),
                "Reason": it.reason,
            })
        })
        .collect();
    json!({ "RequestInfo": requests, "version": 1 })
}
