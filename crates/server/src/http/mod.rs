//! `quorate.http.listener`: health, status and metrics over HTTP/1.1, with or without TLS, for health checks and Prometheus.
//!
//! Accepts only small GET requests, on a limited number of connections. No thread of this listener waits for the core thread,
//! or for another controller.

pub mod console;
pub mod health;
mod levels;
mod pages;
mod partition_problems;
mod reassignment_ages;
pub mod recent_events;
mod report;
mod request;
mod server;
pub mod state;
mod status;
mod unread;

pub use pages::Pages;
pub use request::Request;
pub use server::{HttpLimits, HttpTls, SOCKET_SIZES, serve};

use crate::driver::meter::CoreView;
use crate::survey::stop_checks::not_asked;
use health::StopCheck;
use quorate_base::{NodeId, Now};
use state::HttpState;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// A response to a valid request.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// `Content-Type`.
    pub content_type: &'static str,
    pub body: String,
}

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
const HTML: &str = "text/html; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

const INDEX: &str = "\
/livez      200 while the core thread moves
/readyz     200 while this node does its part in the quorum, else 503 and the reason
/safe-to-stop  200 if the quorum goes on when this node stops, else 503 and the reason; the leader also
            knows of others: ?node=ID
/status     the node in JSON; ?hash=1 adds the hash of the metadata
/metrics    Prometheus
/console    a page to look at
";

/// Permits to build a page of metrics or of the console.
static PAGES: Semaphore = Semaphore::const_new(2);

/// Responds to a GET.
pub async fn answer(state: &Arc<HttpState>, request: &Request) -> Answer {
    let now = state.now();
    let view = state.view();
    match request.path.as_str() {
        "/livez" => verdict(health::alive(&state.signs(view.as_deref(), now))),
        "/readyz" => verdict(state.readiness(view.as_deref(), now)),
        "/safe-to-stop" => stoppable(state, view.as_deref(), request, now).await,
        "/status" => {
            let hash = match request.has("hash", "1") {
                true => state.hash().await,
                false => None,
            };
            // It lists every broker that fetches. It does not wait for the other pages, which take longer.
            static STATUS: Semaphore = Semaphore::const_new(1);
            let page = move |state: &HttpState, _: &Request| json(&status::status(state, hash));
            make_page(&STATUS, state, request, page).await
        }
        "/metrics" => {
            // A page may take long to build. It may also hold the last reference to an image, which then has to be
            // freed.
            let page = |state: &HttpState, _: &Request| {
                let body = state.metrics_page(&state.sample());
                Answer { status: 200, content_type: PROMETHEUS, body }
            };
            make_page(&PAGES, state, request, page).await
        }
        "/console" => Answer { status: 200, content_type: HTML, body: console::PAGE.to_owned() },
        path if path.starts_with("/console/") => {
            make_page(&PAGES, state, request, console_data).await
        }
        "/" => Answer { status: 200, content_type: TEXT, body: INDEX.to_owned() },
        _ => not_found(),
    }
}

/// Builds a page on another thread, so that `/livez` still responds. Only a few pages are built at a time, to leave
/// room for the other work on those threads.
async fn make_page(
    places: &'static Semaphore,
    state: &Arc<HttpState>,
    request: &Request,
    make: impl FnOnce(&HttpState, &Request) -> Answer + Send + 'static,
) -> Answer {
    let (state, request) = (state.clone(), request.clone());
    let place = places.acquire().await;
    let work = tokio::task::spawn_blocking(move || {
        let page = make(&state, &request);
        drop(place);
        page
    });
    work.await.unwrap_or_else(|_| Answer {
        status: 500,
        content_type: TEXT,
        body: "the page could not be made; the log says why\n".to_owned(),
    })
}

fn json(value: &serde_json::Value) -> Answer {
    Answer { status: 200, content_type: JSON, body: format!("{value:#}\n") }
}

fn not_found() -> Answer {
    Answer { status: 404, content_type: TEXT, body: format!("not found; there is\n{INDEX}") }
}

fn console_data(state: &HttpState, request: &Request) -> Answer {
    match request.path.as_str() {
        "/console/cluster" => json(&console::cluster(state)),
        "/console/topics" => {
            json(&console::topics(state, request.value("from"), request.value("contains")))
        }
        "/console/partitions" => {
            let from = request.value("from").parse().unwrap_or(0);
            let found = console::partitions(state, request.value("topic"), from);
            found.map_or_else(not_found, |it| json(&it))
        }
        _ => not_found(),
    }
}

/// For scripts that restart one node after another.
async fn stoppable(
    state: &HttpState,
    view: Option<&CoreView>,
    request: &Request,
    now: Now,
) -> Answer {
    let me = state.identity.node_id;
    let node = match request.query.as_slice() {
        [] => Some(me),
        [(key, text)] if key == "node" => text.parse().ok(),
        _ => None,
    };
    let Some(node) = node else {
        let body = "the query is ?node=ID, with the id of a voter\n".to_owned();
        return Answer { status: 400, content_type: TEXT, body };
    };
    let Some(view) = view else {
        return verdict(Err("starting: nothing is known of the quorum yet".to_owned()));
    };
    // An old view may show a quorum that no longer exists.
    if let Err(why) = health::alive(&state.signs(Some(view), now)) {
        return verdict(Err(why));
    }
    let StopCheck { answer, why } = health::is_safe_to_stop(view, node, me, now);
    match answer {
        Some(true) => match ask_voters(state, view, node).await {
            Ok(more) => {
                Answer { status: 200, content_type: TEXT, body: format!("yes: {why}{more}\n") }
            }
            Err(why) => verdict(Err(format!("no: {why}"))),
        },
        Some(false) => verdict(Err(format!("no: {why}"))),
        None => verdict(Err(why)),
    }
}

/// A leader does not know everything that an election needs. Returns a sentence to append, or why the answer is no.
async fn ask_voters(state: &HttpState, view: &CoreView, node: NodeId) -> Result<String, String> {
    let (quorum, level) = (&view.node.quorum, state.image().features.metadata_version());
    match state.stop_checks.get().filter(|_| quorum.voters.iter().any(|it| it.key.id == node)) {
        Some(_) if !level.supports_controller_registration() => {
            Ok(not_asked("that needs metadata.version 3.7 or later"))
        }
        Some(checks) => checks.verdict(quorum, node).await,
        None => Ok(String::new()),
    }
}

fn verdict(outcome: Result<(), String>) -> Answer {
    let (status, body) = match outcome {
        Ok(()) => (200, "ok\n".to_owned()),
        Err(why) => (503, format!("{why}\n")),
    };
    Answer { status, content_type: TEXT, body }
}
