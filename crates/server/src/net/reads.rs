//! Responses to requests that change nothing. The core thread is not needed for them. So they take no time from it, and a node
//! whose core thread waits for a slow disk still responds.

use super::large::LargeWork;
use super::questions::Questions;
use quorate_controller::{Client, ReadView, RequestContext, is_read};
use quorate_protocol::{AnyResponse, ControllerRequest};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a request waits for a leader. The followers need less time to detect a failed one and elect another, with Kafka's
/// defaults (2 s and 1 s).
const PATIENCE: Duration = Duration::from_secs(5);

/// The views that the core thread publishes.
#[derive(Default)]
pub(super) struct Reads {
    views: Option<watch::Receiver<Option<Arc<ReadView>>>>,
    pub(super) questions: Option<Questions>,
}

impl Reads {
    pub(super) fn following(views: watch::Receiver<Option<Arc<ReadView>>>) -> Reads {
        Reads { views: Some(views), questions: None }
    }

    /// The response, unless only the core thread can give it.
    pub(super) async fn respond(
        &self,
        large: &LargeWork,
        client: impl FnOnce() -> Client,
        context: &RequestContext,
        request: &ControllerRequest,
    ) -> Option<AnyResponse> {
        let mut views = self.views.as_ref().filter(|_| is_read(request))?.clone();
        let is_ready =
            |view: &Option<Arc<ReadView>>| view.as_ref().is_some_and(|it| !it.should_wait(request));
        // After this time, it responds without a leader.
        let _ = timeout(PATIENCE, views.wait_for(is_ready)).await;
        // A request that waits for its turn must not keep an old image in memory.
        let newest = || views.borrow().clone();
        if let (Some(questions), Some(question)) = (&self.questions, Questions::find(request)) {
            let view = newest()?;
            return Some(Box::pin(questions.respond(view, context, question)).await);
        }
        let report = |line: String| tracing::error!("{line}");
        let respond = || Some(newest()?.respond(context, request, report));
        match request {
            // These two take only microseconds.
            ControllerRequest::ApiVersions(_) | ControllerRequest::DescribeCluster(_) => respond(),
            _ => large.run_as_large(client, respond).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::NodeId;
    use quorate_controller::{Controller, ControllerConfig, Principal, RaftView};
    use quorate_metadata::Image;
    use quorate_protocol::KStr;
    use quorate_protocol::messages::DescribeClusterRequest;
    use quorate_protocol::records::FeatureLevelRecord;
    use std::net::{IpAddr, Ipv4Addr};

    fn view(leader: Option<i32>) -> Option<Arc<ReadView>> {
        let mut image = Image::empty();
        let name = KStr::from_static("metadata.version");
        let level = FeatureLevelRecord { name, feature_level: 25, ..Default::default() };
        image.apply(&level.into()).expect("a valid record");
        let raft = RaftView { leader: leader.map(NodeId), ..RaftView::default() };
        let controller = Controller::new(ControllerConfig::default(), 1);
        let mut view = controller.read_view(raft);
        view.image = image;
        Some(Arc::new(view))
    }

    /// The leader in the response to DescribeCluster, -1 without one. `meanwhile` runs while it is awaited.
    async fn leader(seen: watch::Receiver<Option<Arc<ReadView>>>, meanwhile: impl FnOnce()) -> i32 {
        let (reads, large) = (Reads::following(seen), LargeWork::default());
        let context = RequestContext::internal(1);
        let request = DescribeClusterRequest { endpoint_type: 2, ..Default::default() };
        let request = ControllerRequest::DescribeCluster(request);
        let client = || Client::new(&Principal::anonymous(), IpAddr::V4(Ipv4Addr::LOCALHOST));
        let meanwhile = async {
            tokio::task::yield_now().await;
            meanwhile();
        };
        let response = reads.respond(&large, client, &context, &request);
        let Some(AnyResponse::DescribeCluster(response)) = tokio::join!(response, meanwhile).0
        else {
            panic!("another response")
        };
        assert_eq!(response.error_code, 0);
        response.controller_id
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn read_that_waits_keeps_no_image() {
        let (views, seen) = watch::channel(view(Some(1)));
        let (reads, large) = (Reads::following(seen), LargeWork::default());
        let context = RequestContext::internal(1);
        let request = quorate_protocol::messages::DescribeConfigsRequest::default().into();
        let client = || Client::of(&context);
        let mut read = Box::pin(reads.respond(&large, client, &context, &request));
        let earlier_read = || {
            let mut task = std::task::Context::from_waker(std::task::Waker::noop());
            assert!(read.as_mut().poll(&mut task).is_pending());
            Arc::strong_count(&views.send_replace(view(Some(2))).unwrap())
        };
        assert_eq!(large.run_as_large(client, earlier_read).await, 1);
        assert!(read.await.is_some());
    }

    /// Kafka's admin client accepts a response without a leader, and then fails for five minutes.
    #[tokio::test]
    async fn describe_cluster_waits_for_election() {
        let (views, seen) = watch::channel(view(None));
        assert_eq!(leader(seen, || drop(views.send_replace(view(Some(3))))).await, 3);
    }

    #[tokio::test(start_paused = true)]
    async fn describe_cluster_ends_without_leader_after_timeout() {
        let (_views, seen) = watch::channel(view(None));
        let start = tokio::time::Instant::now();
        assert_eq!(leader(seen, || {}).await, -1);
        assert!((PATIENCE..2 * PATIENCE).contains(&start.elapsed()));
    }
}
