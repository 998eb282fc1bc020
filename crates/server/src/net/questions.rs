//! Responds to the questions of Quorate's own commands ([`quorate_ops::report`]). The core thread is not needed for them.

use super::voter_calls::VoterCalls;
use crate::audit::reading;
use crate::http::state::HttpState;
use quorate_controller::{Operation, ReadView, RequestContext};
use quorate_ops::report::{HAS_NOT_CAUGHT_UP, Question, field, tagged};
use quorate_protocol::messages::DescribeConfigsResponse;
use quorate_protocol::{AnyResponse, ControllerRequest, UnknownTags};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};

/// The maximum size of a question.
const QUESTION_BYTES_MAX: usize = 256;
/// How long a question waits for the audit's disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(4);

/// The sources of the responses.
pub struct Questions {
    state: Arc<HttpState>,
    audit_dir: PathBuf,
    /// One read of the audit at a time. If the disk hangs, only one thread waits for it.
    reading: Arc<Semaphore>,
    calls: VoterCalls,
}

impl Questions {
    /// `audit_dir` has the audit files.
    pub fn new(state: Arc<HttpState>, audit_dir: PathBuf, calls: VoterCalls) -> Questions {
        Questions { state, audit_dir, reading: Arc::new(Semaphore::new(1)), calls }
    }

    /// The question in a request, if it has one.
    pub(super) fn find(request: &ControllerRequest) -> Option<&[u8]> {
        let ControllerRequest::DescribeConfigs(request) = request else { return None };
        field(&request.unknown_tags)
            .filter(|it| it.len() <= QUESTION_BYTES_MAX && request.resources.is_empty())
    }

    pub(super) async fn respond(
        &self,
        view: Arc<ReadView>,
        context: &RequestContext,
        question: &[u8],
    ) -> AnyResponse {
        let content = self.content(view, context, question).await;
        let unknown_tags = content.unwrap_or_else(|why| tagged(&Err::<(), _>(why)));
        DescribeConfigsResponse { unknown_tags, ..Default::default() }.into()
    }

    async fn content(
        &self,
        view: Arc<ReadView>,
        context: &RequestContext,
        question: &[u8],
    ) -> Result<UnknownTags, String> {
        let question = serde_json::from_slice(question)
            .map_err(|_| "its release does not know this question")?;
        let (operation, name) = match question {
            Question::Report | Question::Call { .. } => {
                (Operation::DescribeConfigs, "DescribeConfigs")
            }
            Question::Hash | Question::AuditFiles | Question::AuditLines { .. } => {
                (Operation::ClusterAction, "ClusterAction")
            }
        };
        if !view.knows_permissions(context) {
            return Err(HAS_NOT_CAUGHT_UP.to_owned());
        }
        if !view.allows(context, operation) {
            let user = &context.principal;
            return Err(format!("{user} needs the permission {name} on the cluster"));
        }
        drop(view);
        match question {
            Question::Report => Ok(tagged(&Ok::<_, ()>(self.state.report()))),
            Question::Call { voter } => {
                let view = self.state.view().ok_or("it is starting")?;
                Ok(tagged(&self.calls.failure(&view.node.quorum.voters, voter).await))
            }
            Question::Hash => Ok(tagged(&self.state.hash().await.ok_or("it is stopping"))),
            Question::AuditFiles => self.read(reading::list).await,
            Question::AuditLines { file, from } => {
                self.read(move |dir| reading::lines(dir, file, from)).await
            }
        }
    }

    async fn read<T: serde::Serialize>(
        &self,
        read: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<UnknownTags, String> {
        let on_own_thread = async {
            let turn = self.reading.clone().acquire_owned().await;
            let (dir, (done, result)) = (self.audit_dir.clone(), oneshot::channel());
            std::thread::Builder::new().name("quorate-history".to_owned()).spawn(move || {
                let _ = done.send(read(&dir).map(|it| tagged(&Ok::<_, ()>(it))));
                drop(turn);
            })?;
            result.await.map_err(io::Error::other)?
        };
        let read = tokio::time::timeout(DISK_TIMEOUT, on_own_thread).await;
        let read = read.map_err(|_| "the disk of its audit log does not respond")?;
        read.map_err(|error| format!("it cannot read its audit log: {error}"))
    }
}
