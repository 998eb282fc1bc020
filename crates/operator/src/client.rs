//! The connection to Kubernetes, with time limits.

use crate::readable::Readable;
use http_body_util::BodyExt;
use hyper::Response;
use kube::client::{ClientBuilder, DynBody};
use kube::{Client, Config};
use std::time::Duration;
use tower::util::MapResponseLayer;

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
    let readable = MapResponseLayer::new(|response: Response<Box<DynBody>>| {
        let mut stream = Readable::default();
        response.map(|body| body.map_frame(move |it| it.map_data(|part| stream.filter(&part))))
    });
    let builder = ClientBuilder::try_from(config).map_err(|error| error.to_string())?;
    Ok(builder.with_layer(&readable).build())
}
