//! What happens before a connection's first request: it gets a place for its login, and makes the TLS handshake.

use super::CloseReason;
use crate::net::ConnectionContext;
use crate::net::authentication::Authentication;
use crate::net::frame::FrameError;
use crate::net::logins::{Login, first_message};
use crate::net::rounds::{Queue, QueuedSocket};
use quorate_metadata::Str;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// A connection that can send requests or log in.
pub(super) struct Begun {
    pub(super) stream: Box<dyn Stream>,
    pub(super) authentication: Authentication,
    /// The state of the login, until the client is authenticated.
    pub(super) login: Option<Login>,
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {
    /// Lets later reads wait in this queue. Without TLS they cost too little for that.
    fn queue_reads(&mut self, _: &Option<Queue>) {}
}

impl Stream for TcpStream {}

impl Stream for TlsStream<QueuedSocket> {
    fn queue_reads(&mut self, queue: &Option<Queue>) {
        self.get_mut().0.queue.clone_from(queue);
    }
}

/// Identifies the client, if that is possible without a request.
pub(super) async fn begin(
    context: &Arc<ConnectionContext>,
    stream: TcpStream,
    from: SocketAddr,
    listener: &Str,
    deadline: Instant,
) -> Result<Begun, CloseReason> {
    let gate = context.security.gate(listener);
    if gate.tls.is_none() && gate.sasl.is_none() {
        let authentication =
            Authentication::begin(gate, None).map_err(CloseReason::Authentication)?;
        return Ok(Begun { stream: Box::new(stream), authentication, login: None });
    }
    let arrived = timeout_at(deadline, first_message(&stream, gate.tls.is_some())).await;
    arrived.map_err(|_| CloseReason::NoRequest)??;
    let who = context.members.holder(from.ip().to_canonical(), None);
    let begun = timeout_at(deadline, context.logins.begin(who, deadline)).await;
    let Ok(Some(login)) = begun else { return Err(CloseReason::Crowded) };
    // Skips the expensive signature if the client has already disconnected.
    if stream.ready(Interest::READABLE).await.is_ok_and(|it| it.is_read_closed()) {
        return Err(FrameError::Closed { inside: false }.into());
    }
    let Some(tls) = &gate.tls else {
        let authentication =
            Authentication::begin(gate, None).map_err(CloseReason::Authentication)?;
        return Ok(Begun { stream: Box::new(stream), authentication, login: Some(login) });
    };
    let accepting = TlsAcceptor::from(tls.held()).accept(QueuedSocket::new(stream));
    let (accepted, certificate) = tokio::select! {
        biased;
        accepted = context.logins.handshake(who, &login, accepting) => {
            accepted.ok_or(CloseReason::Crowded)?
        }
        () = login.expired() => (Err(io::ErrorKind::TimedOut.into()), None),
    };
    let mut stream = accepted.map_err(|error| CloseReason::Tls { error, certificate })?;
    stream.get_mut().0.end_handshake();
    let shown = stream.get_ref().1.peer_certificates().and_then(|all| all.first());
    let authentication = Authentication::begin(gate.clone(), shown.map(|it| it.as_ref()))
        .map_err(CloseReason::Authentication)?;
    Ok(Begun { stream: Box::new(stream), authentication, login: Some(login) })
}
