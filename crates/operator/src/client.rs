//! The connection to Kubernetes, with time limits.

use crate::readable::Readable;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http_body_util::{BodyStream, StreamBody};
use hyper::{Request, Response};
use kube::client::{Body, ClientBuilder, DynBody};
use kube::{Client, Config};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tower::layer::layer_fn;
use tower::{BoxError, Service};

/// Kubernetes ends a watch after this many seconds, and the operator continues it. So a watch that stays silent for longer is broken.
pub const WATCH_SECONDS: u32 = 25;
/// A request fails if Kubernetes is silent for this long. Without a limit, one lost response would stop a cluster for ever,
/// while this process keeps the lease.
const SILENCE_MAX: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 5);
/// The same if its response arrives too slowly. Kubernetes itself ends a request after a minute.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(65);
/// A watch lasts at least this long. The library repeats one without a pause if a proxy has ended it without an error.
const WATCH_TIME_MIN: Duration = Duration::from_secs(1);

/// Connects with the pod's service account, or with `KUBECONFIG`.
pub async fn connect() -> Result<Client, String> {
    let mut config = Config::infer().await.map_err(|error| error.to_string())?;
    (config.read_timeout, config.write_timeout) = (Some(SILENCE_MAX), Some(SILENCE_MAX));
    config.reset_reader_on_write = true;
    // The library would repeat a request for minutes. By then its reason may be gone, so the operator plans again instead.
    config.default_retry = false;
    let builder = ClientBuilder::try_from(config).map_err(|error| error.to_string())?;
    Ok(builder
        .with_layer(&layer_fn(|inner| Filtered { inner, time_max: RESPONSE_TIME_MAX }))
        .build())
}

/// Passes each response through [`Readable`], and ends it with an error if it takes too long.
struct Filtered<S> {
    inner: S,
    time_max: Duration,
}

impl<S> Service<Request<Body>> for Filtered<S>
where
    S: Service<
            Request<Body>,
            Response = Response<Box<DynBody>>,
            Error = BoxError,
            Future: Send + 'static,
        >,
{
    type Response = Response<Box<DynBody>>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let mut stream = Readable::for_path(request.uri().path());
        let (deadline, time_max) = (Instant::now() + self.time_max, self.time_max);
        let late = move || BoxError::from(format!("its response takes more than {time_max:?}"));
        let is_watch = request.uri().query().is_some_and(|it| it.contains("watch=true"));
        let last_moment = is_watch.then(|| Box::pin(sleep(WATCH_TIME_MIN)));
        let filter = move |body: Box<DynBody>| -> Box<DynBody> {
            let frames = BodyStream::new(body).map(move |frame| {
                if Instant::now() >= deadline {
                    return Err(late());
                }
                Ok(frame?.map_data(|part| stream.filter(&part)))
            });
            let pause = futures::stream::iter(last_moment).filter_map(|it| it.map(|()| None));
            Box::new(StreamBody::new(frames.chain(pause)))
        };
        let response = timeout_at(deadline, self.inner.call(request));
        response.map(move |it| Ok(it.map_err(|_| late())??.map(filter))).boxed()
    }
}

#[cfg(test)]
#[tokio::test]
async fn response_that_never_ends_fails() {
    use http_body_util::BodyExt;
    let endless = |_| {
        let frames = futures::stream::repeat_with(|| Ok(hyper::body::Frame::data(" ".into())));
        let body: Box<DynBody> = Box::new(StreamBody::new(frames));
        std::future::ready(Ok::<_, BoxError>(Response::new(body)))
    };
    let mut service =
        Filtered { inner: tower::service_fn(endless), time_max: Duration::from_millis(50) };
    let mut body = service.call(Request::new(Body::empty())).await.unwrap().into_body();
    let start = Instant::now();
    while body.frame().await.unwrap().is_ok() {
        assert!(start.elapsed() < Duration::from_secs(30), "the response goes on");
    }
}

#[cfg(test)]
#[tokio::test]
async fn empty_watch_does_not_end_at_once() {
    use http_body_util::BodyExt;
    let empty = |_| {
        let body: Box<DynBody> = Box::new(StreamBody::new(futures::stream::empty()));
        std::future::ready(Ok::<_, BoxError>(Response::new(body)))
    };
    let mut service = Filtered { inner: tower::service_fn(empty), time_max: RESPONSE_TIME_MAX };
    let (start, watch) = (Instant::now(), Request::get("/pods?&watch=true").body(Body::empty()));
    service.call(watch.unwrap()).await.unwrap().into_body().collect().await.unwrap();
    assert!(start.elapsed() >= WATCH_TIME_MIN);
}
