//! The sockets of the HTTP listener, and their limits. hyper parses the requests and writes the responses.

use super::unread::{Reader, UnreadPages};
use super::{Answer, Pages, Request};
use crate::net::accept::BoundListener;
use crate::net::crowd::{Crowd, Place};
use crate::net::logins::{Logins, first_message};
use crate::net::memory::{Holder, Trust};
use crate::net::rounds::QueuedSocket;
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use quorate_client::Yielding;
use quorate_config::SocketSizes;
use quorate_config::address::network;
use quorate_security::ReloadingTlsConfig;
use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

/// The minimum that hyper allows. The request line and header fields must fit into it.
const HEAD_MAX_BYTES: usize = 8 * 1024;
/// Maximum length of a path with its query.
const TARGET_MAX_BYTES: usize = 1024;
/// Maximum number of header fields.
const FIELDS_MAX: usize = 64;
/// The time from one request of a connection to its next. One thread serves all of them, and accepts a new one only in between.
const REQUEST_PAUSE: Duration = Duration::from_millis(10);

/// Limits of the HTTP listener.
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Maximum number of open connections. If there is one more, another one is closed: see [`Crowd::make_room`].
    pub connections: usize,
    /// The first request must be complete this long after the connection was opened.
    pub first_request: Duration,
    /// Each later request must be complete this long after the previous response was ready. The client must also read
    /// that response in this time.
    pub next_request: Duration,
    /// Maximum memory of all pages that their clients have not read yet. For a page beyond that, other connections are closed.
    pub unread_bytes: usize,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            connections: 64,
            first_request: Duration::from_secs(2),
            // Equal to the usual pause between two scrapes. A longer time would only keep sockets open.
            next_request: Duration::from_secs(20),
            unread_bytes: 32 << 20,
        }
    }
}

/// The certificates of the listener, if it uses TLS.
pub type HttpTls = Option<Arc<ReloadingTlsConfig<ServerConfig>>>;

/// The queue and the buffers of the HTTP listener's sockets.
pub const SOCKET_SIZES: SocketSizes =
    SocketSizes { backlog: 64, receive_buffer: Some(102_400), send_buffer: Some(102_400) };

/// Serves until its task is dropped. The caller reloads `tls`.
pub async fn serve(bound: BoundListener, tls: HttpTls, pages: Pages, limits: HttpLimits) {
    let (crowd, logins) = (Arc::new(Crowd::default()), Arc::new(Logins::default()));
    let unread = Arc::new(UnreadPages::new(limits.unread_bytes));
    loop {
        let (stream, from) = match bound.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "cannot accept on the HTTP listener; trying again");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        // A client with many open connections cannot lock out others, or its own new connections.
        if crowd.count() >= limits.connections {
            crowd.make_room(|_| true, Duration::ZERO, true);
        }
        let (pages, tls, logins) = (pages.clone(), tls.clone(), logins.clone());
        let address = from.ip().to_canonical();
        let who = Holder { trust: Trust::Stranger, address: network(address), machine: address };
        let reader = Arc::new(Reader { address: who.address, close: Notify::new() });
        let unread = unread.clone();
        crowd.join(address, who.address, |place| {
            let task = tokio::spawn(async move {
                // A response is one single write.
                let _ = stream.set_nodelay(true);
                let due = Instant::now() + limits.first_request;
                let memory = (&unread, &reader);
                let ended = match tls {
                    None => converse(stream, &pages, &place, memory, limits, due).await,
                    Some(tls) => match shake_hands(stream, &tls, &logins, (who, &place), due).await
                    {
                        Ok(stream) => converse(stream, &pages, &place, memory, limits, due).await,
                        Err(error) => {
                            return tracing::debug!(%from, %error, "a TLS handshake failed");
                        }
                    },
                };
                if let Err(error) = ended {
                    tracing::debug!(%error, "a connection to the HTTP listener ended");
                }
            });
            task.abort_handle()
        });
        // Lets the connection read its request. In a flood, the next ones would replace it before that.
        tokio::task::yield_now().await;
    }
}

/// Each handshake costs a signature, and a client can repeat one ClientHello for free. So addresses take turns, and the thread that
/// accepts connections does not wait for a signature.
async fn shake_hands(
    stream: TcpStream,
    tls: &ReloadingTlsConfig<ServerConfig>,
    logins: &Logins,
    (who, place): (Holder, &Place),
    due: Instant,
) -> io::Result<TlsStream<Yielding<QueuedSocket>>> {
    let crowded = || io::Error::other("too many others wait for a handshake");
    let handshake = async {
        first_message(&stream, true).await.map_err(|error| io::Error::other(error.to_string()))?;
        // Otherwise a flood of silent connections would replace this one during its round trips.
        place.is_served(true);
        let login = logins.begin(who, due).await.ok_or_else(crowded)?;
        // Another thread reads changed stores. A health check waits neither for a disk nor for a free thread.
        let accepting = TlsAcceptor::from(tls.held()).accept(Yielding(QueuedSocket::new(stream)));
        logins.handshake(who, &login, accepting).await.ok_or_else(crowded)?.0
    };
    let mut stream = timeout_at(due, handshake).await??;
    let (Yielding(socket), _) = stream.get_mut();
    socket.end_handshake();
    Ok(stream)
}

async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    pages: &Pages,
    place: &Place,
    (unread, reader): (&Arc<UnreadPages>, &Arc<Reader>),
    limits: HttpLimits,
    first_due: Instant,
) -> hyper::Result<()> {
    // The deadline for the next request; `None` while a response is being built.
    let due = &Mutex::new(Some(first_due));
    let set_due = move |at| *due.lock().unwrap_or_else(PoisonError::into_inner) = at;
    let earliest = &Mutex::new(None);
    let set_earliest = move |at| {
        std::mem::replace(&mut *earliest.lock().unwrap_or_else(PoisonError::into_inner), at)
    };
    let service = service_fn(move |request: hyper::Request<Incoming>| async move {
        set_due(None);
        place.is_served(true);
        // A client may send many requests at once. Other connections get their turn between them.
        match set_earliest(None).filter(|it| Instant::now() < *it) {
            Some(earliest) => sleep_until(earliest).await,
            None => tokio::task::yield_now().await,
        }
        let response = respond(pages, &request).await;
        set_earliest(Some(Instant::now() + REQUEST_PAUSE));
        place.is_served(false);
        set_due(Some(Instant::now() + limits.next_request));
        Ok::<_, Infallible>(response.map(|page| Full::new(unread.hold(reader, page))))
    });
    let mut connection = pin!(
        http1::Builder::new()
            // Its library panics if the clock is before 1970.
            .auto_date_header(false)
            .max_headers(FIELDS_MAX)
            .max_buf_size(HEAD_MAX_BYTES)
            // Otherwise hyper may copy a page, and the copy would not count.
            .writev(true)
            .title_case_headers(true)
            // `nc -N` and `socat` close their side right after the request.
            .half_close(true)
            .serve_connection(TokioIo::new(stream), service)
    );
    loop {
        let until = *due.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if until.is_some_and(|it| it <= now) {
            return Ok(());
        }
        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = reader.close.notified() => return Ok(()),
            () = sleep_until(until.unwrap_or(now + limits.next_request)) => {}
        }
    }
}

async fn respond(pages: &Pages, request: &hyper::Request<Incoming>) -> Response<String> {
    let target = request.uri().path_and_query().map_or("/", |it| it.as_str());
    let refused = if request.method() != Method::GET {
        Some((StatusCode::METHOD_NOT_ALLOWED, "only GET is served\n"))
    } else if !request.body().is_end_stream() {
        Some((StatusCode::PAYLOAD_TOO_LARGE, "requests with a body are not served\n"))
    } else if target.len() > TARGET_MAX_BYTES {
        Some((StatusCode::URI_TOO_LONG, "the path is too long\n"))
    } else {
        None
    };
    let mut response = match refused {
        None => write(pages.answer(&Request::new(target)).await),
        Some((status, why)) => {
            let mut response = write(Answer {
                status: status.as_u16(),
                content_type: super::TEXT,
                body: why.to_owned(),
            });
            let headers = response.headers_mut();
            headers.insert(header::CONNECTION, HeaderValue::from_static("close"));
            headers.insert(header::ALLOW, HeaderValue::from_static("GET"));
            response
        }
    };
    let headers = response.headers_mut();
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

fn write(answer: Answer) -> Response<String> {
    let mut response = Response::new(answer.body);
    *response.status_mut() =
        StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let kind = HeaderValue::from_static(answer.content_type);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
