//! The connection to Kubernetes, with time limits.

use crate::readable::Readable;
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::{Request, Response};
use kube::client::{Body, ClientBuilder, DynBody};
use kube::{Client, Config};
use std::task::{Context, Poll};
use std::time::Duration;
use tower::Service;
use tower::layer::layer_fn;

/// Kubernetes ends a watch after this many seconds, and the operator continues it. So a watch that stays silent for longer is broken.
pub const WATCH_SECONDS: u32 = 25;
/// A request fails if Kubernetes is silent for this long. Without a limit, one lost response would stop a cluster for ever,
/// while this process keeps the lease.
const SILENCE_MAX: Duration = Duration::from_secs(WATCH_SECONDS as u64 + 5);

/// Connects with the pod's service account, or with `KUBECONFIG`.
pub async fn connect() -> Result<Client, String> {
    let mut config = Config::infer().await.map_err(|error| error.to_string())?;
    (config.read_timeout, config.write_timeout) = (Some(SILENCE_MAX), Some(SILENCE_MAX));
    config.reset_reader_on_write = true;
    // The library would repeat a request for minutes. By then its reason may be gone, so the operator plans again instead.
    config.default_retry = false;
    let builder = ClientBuilder::try_from(config).map_err(|error| error.to_string())?;
    Ok(builder.with_layer(&layer_fn(Filtered)).build())
}

/// Passes each response through [`Readable`].
struct Filtered<S>(S);

impl<S> Service<Request<Body>> for Filtered<S>
where
    S: Service<Request<Body>, Response = Response<Box<DynBody>>, Future: Send + 'static>,
{
    type Response = Response<Box<DynBody>>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let mut stream = Readable::for_path(request.uri().path());
        let filter = |body: Box<DynBody>| -> Box<DynBody> {
            Box::new(body.map_frame(move |it| it.map_data(|part| stream.filter(&part))))
        };
        self.0.call(request).map(|it| Ok(it?.map(filter))).boxed()
    }
}
