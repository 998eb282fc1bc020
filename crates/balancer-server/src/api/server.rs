//! The listener and the connections of the REST API.

use super::crowd::{Activity, Crowd};
use super::handler::Api;
use super::http::{serve, serve_metrics};
use super::settings::ApiSettings;
use super::unsent::Unsent;
use crate::{Controls, Detections, Observations, Requests};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_client::Yielding;
use quorate_security::{ReloadingTlsConfig, tls};
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

/// Maximum number of open connections. If there is one more, another one is closed: see [`Crowd::join`].
const CONNECTIONS_MAX: usize = 512;
/// The time limit for the TLS handshake.
const HANDSHAKE_PATIENCE: Duration = Duration::from_secs(10);
/// The time limit for the head of a request, after the connection was opened or after the previous response.
const HEAD_PATIENCE: Duration = Duration::from_secs(30);
/// Strimzi's operator sends four headers, and browsers about twenty.
const HEADERS_MAX: usize = 64;
const HEAD_MAX_BYTES: usize = 64 * 1024;
/// After this time, a connection is closed with its next response.
const LIFETIME: Duration = Duration::from_secs(600);
/// Before a connection is closed, the client has this time to send a request that is already on its way.
const QUIET: Duration = Duration::from_secs(5);
/// How long new connections are still accepted before the port is closed.
const LAST_CONNECTIONS: Duration = Duration::from_millis(200);
/// Closes a connection whose client does not read its response in this time.
const LAST_RESPONSE_PATIENCE: Duration = Duration::from_secs(60);

/// The running REST API.
#[derive(Debug)]
pub struct ApiServer {
    address: SocketAddr,
    metrics: Option<SocketAddr>,
    stopping: watch::Sender<bool>,
    accepting: Vec<JoinHandle<()>>,
}

impl ApiServer {
    /// Opens the port. Call this when the operations can respond: a client gives up its task if a response says that
    /// the task does not exist.
    ///
    /// `requests` go to the operations. If a client disconnects, its response channel is closed. Errors name the
    /// invalid setting or file.
    pub async fn start(
        settings: ApiSettings,
        requests: Requests,
        observations: Observations,
        detections: Detections,
        controls: Arc<watch::Sender<Controls>>,
    ) -> Result<ApiServer, String> {
        let tls = settings.tls.clone().map(|tls| ReloadingTlsConfig::load(tls, tls::server));
        let tls = tls.transpose().map_err(|error| format!("webserver.ssl: {error}"))?;
        let (host, port) = (settings.host.clone(), settings.port);
        let metrics = settings.metrics.clone();
        let api = Arc::new(Api::new(settings, requests, observations, detections, controls)?);
        let (listener, address) = bind(&host, port, "the REST API").await?;
        let (stopping, stops) = watch::channel(false);
        let mut server = ApiServer { address, metrics: None, stopping, accepting: Vec::new() };
        if let Some((host, port)) = metrics {
            let (listener, address) = bind(&host, port, "metrics").await?;
            let (api, stops) = (api.clone(), stops.clone());
            let connections = Connections {
                api,
                tls: None,
                stops,
                serves_metrics: true,
                unsent: Unsent::default(),
            };
            server.metrics = Some(address);
            server.accepting.push(tokio::spawn(connections.accept(listener)));
        }
        let connections = Connections {
            api,
            tls: tls.map(Arc::new),
            stops,
            serves_metrics: false,
            unsent: Unsent::default(),
        };
        server.accepting.push(tokio::spawn(connections.accept(listener)));
        Ok(server)
    }

    /// The address of the REST API.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of the metrics port, if there is one.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Closes the port, and waits until every accepted connection has its response. Call this when another process
    /// can take over the port, and keep responding to requests meanwhile.
    pub async fn stop(self) {
        self.stopping.send_replace(true);
        for accepting in self.accepting {
            if let Err(error) = accepting.await {
                tracing::warn!(%error, "the REST API did not end in order");
            }
        }
    }
}

async fn bind(host: &str, port: u16, what: &str) -> Result<(TcpListener, SocketAddr), String> {
    let cannot_listen =
        |error: io::Error| format!("cannot listen on {host}:{port} for {what}: {error}");
    let listener = TcpListener::bind((host, port)).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?;
    Ok((listener, address))
}

#[derive(Clone)]
struct Connections {
    api: Arc<Api>,
    tls: Option<Arc<ReloadingTlsConfig<ServerConfig>>>,
    stops: watch::Receiver<bool>,
    /// Whether these connections are for Prometheus, not for API clients.
    serves_metrics: bool,
    unsent: Unsent,
}

impl Connections {
    async fn accept(mut self, listener: TcpListener) {
        let crowd: Arc<Crowd> = Arc::default();
        let mut open = JoinSet::new();
        let mut stops = self.stops.clone();
        loop {
            while open.try_join_next().is_some() {}
            let (stream, from) = tokio::select! {
                accepted = accept_one(&listener) => accepted,
                // This also completes if the server was dropped.
                _ = stops.wait_for(|stops| *stops) => break,
            };
            let (connection, from) = (self.clone(), from.ip().to_canonical());
            crowd.join(from, CONNECTIONS_MAX, |place| {
                open.spawn(async move { connection.handle(stream, from, &place.activity).await })
            });
        }
        // The operating system has already accepted these connections. New ones may arrive all the time, so this has
        // a time limit.
        let end = Instant::now() + LAST_CONNECTIONS;
        while let Ok(Ok((stream, from))) = timeout_at(end, listener.accept()).await {
            let connection = self.clone();
            let activity = Activity::default();
            open.spawn(async move { connection.handle(stream, from.ip(), &activity).await });
        }
        drop(listener);
        self.tls = None;
        while open.join_next().await.is_some() {}
    }

    async fn handle(self, stream: TcpStream, from: IpAddr, activity: &Activity) {
        // A response is one single write.
        let _ = stream.set_nodelay(true);
        let Some(tls) = self.tls.clone() else {
            return self.converse(stream, from, activity).await;
        };
        let Ok(config) = spawn_blocking(move || tls.current()).await else { return };
        match timeout(HANDSHAKE_PATIENCE, TlsAcceptor::from(config).accept(Yielding(stream))).await
        {
            Ok(Ok(stream)) => self.converse(stream, from, activity).await,
            Ok(Err(error)) => tracing::debug!(%from, %error, "a TLS handshake failed"),
            Err(_) => tracing::debug!(%from, "a TLS handshake took too long"),
        }
    }

    async fn converse(
        mut self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send,
        from: IpAddr,
        activity: &Activity,
    ) {
        let service = service_fn(|request: hyper::Request<_>| {
            let (api, unsent) = (self.api.clone(), self.unsent.clone());
            let only_reads = request.method() == hyper::Method::GET;
            let serves_metrics = self.serves_metrics;
            async move {
                let _busy = activity.begin();
                let mut response = if serves_metrics {
                    serve_metrics(api, &request).await
                } else {
                    serve(&api, request, from).await
                };
                if only_reads {
                    response = unsent.admit(response).await;
                }
                if activity.is_last() {
                    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(response)
            }
        });
        let mut connection = pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD_PATIENCE)
                .max_headers(HEADERS_MAX)
                .max_buf_size(HEAD_MAX_BYTES)
                .serve_connection(TokioIo::new(stream), service)
        );
        tokio::select! {
            ended = connection.as_mut() => return log_end(from, ended),
            _ = self.stops.wait_for(|stops| *stops) => {}
            () = sleep(LIFETIME) => {}
        }
        activity.end_soon();
        // Does not close the connection at once, because the client may be sending a request, which would be lost.
        loop {
            tokio::select! {
                ended = connection.as_mut() => return log_end(from, ended),
                () = sleep(QUIET / 10) => {}
            }
            if activity.is_quiet_for(QUIET) {
                break;
            }
        }
        connection.as_mut().graceful_shutdown();
        match timeout(LAST_RESPONSE_PATIENCE, connection).await {
            Ok(ended) => log_end(from, ended),
            Err(_) => tracing::debug!(%from, "closed a connection whose client does not read"),
        }
    }
}

async fn accept_one(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection to the REST API; trying again");
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

fn log_end(from: IpAddr, ended: hyper::Result<()>) {
    if let Err(error) = ended {
        tracing::debug!(%from, %error, "a connection to the REST API ended");
    }
}
