//! What the HTTP listener serves, also before there is a node.
//!
//! Opening a long log can take minutes. Without a response in that time, a liveness probe would end each start.

use super::state::HttpState;
use super::{Answer, Request, answer, verdict};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::SetOnce;

/// How long a request for a page waits for the node. Most starts are far shorter, and cause no failed scrape.
const PATIENCE: Duration = Duration::from_secs(5);

const STARTING: &str = "starting: the log and the listeners are being opened";
const LAST_COPY: &str = "do not stop this process: its files are lost, and its memory may have the last copy of the metadata. \
                         Its log says what to do";

/// The pages of a process. The default has no node yet. Clones share their node.
#[derive(Clone, Default)]
pub struct Pages(Arc<SetOnce<Arc<HttpState>>>);

impl Pages {
    /// The pages of a node that exists already.
    pub fn of(state: Arc<HttpState>) -> Pages {
        Pages(Arc::new(state.into()))
    }

    /// Shows this node from now on. A process has one node, so a second call panics.
    pub(crate) fn show(&self, state: Arc<HttpState>) {
        assert!(self.0.set(state).is_ok(), "the pages have a node already");
    }

    pub(super) async fn answer(&self, request: &Request) -> Answer {
        let state = match (self.0.get(), request.path.as_str()) {
            // The core thread has ended, but a restart would delete that copy.
            (Some(state), path) if state.telemetry.holds_last_copy() => {
                return verdict(if path == "/livez" { Ok(()) } else { Err(LAST_COPY.to_owned()) });
            }
            (Some(state), _) => Some(state),
            (None, "/livez") => return verdict(Ok(())),
            (None, "/readyz" | "/safe-to-stop") => None,
            (None, _) => tokio::time::timeout(PATIENCE, self.0.wait()).await.ok(),
        };
        match state {
            Some(state) => answer(state, request).await,
            None => verdict(Err(STARTING.to_owned())),
        }
    }
}
