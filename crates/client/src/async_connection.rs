use crate::tls::server_name;
use crate::{ClientError, Options, Session, Traffic, Yielding};
use bytes::BytesMut;
use quorate_protocol::{AnyRequest, AnyResponse};
use quorate_security::outgoing::ClientSecurity;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout_at;
use tokio_rustls::TlsConnector;

/// The largest single read.
const READ_BYTES: usize = 32 * 1024;

/// A socket, or any other stream in both directions.
pub trait AsyncStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> AsyncStream for T {}

/// A connection to a broker or controller on a tokio runtime with several threads. It carries one request at a time.
///
/// If a call returned an error, or was dropped before it completed, the connection is unusable and must be dropped
/// too.
pub struct AsyncConnection {
    stream: Box<dyn AsyncStream>,
    session: Session,
}

impl AsyncConnection {
    /// Secures a stream to `host:port` if the options require it, negotiates versions and authenticates.
    pub async fn open(
        stream: impl AsyncStream + 'static,
        address: &str,
        options: Options,
    ) -> Result<AsyncConnection, ClientError> {
        let stream: Box<dyn AsyncStream> = match &options.security.tls {
            None => Box::new(stream),
            Some(tls) => {
                let name = server_name(options.name_for(address));
                let secured =
                    async { TlsConnector::from(tls.held()).connect(name?, Yielding(stream)).await };
                Box::new(secured.await.map_err(|error| ClientError::of_stream(address, error))?)
            }
        };
        let session =
            Session::new(address, options, ClientSecurity::begin_login_now, Instant::now())?;
        let mut connection = AsyncConnection { stream, session };
        connection.flush().await?;
        while !connection.session.is_ready() {
            connection.receive().await?;
        }
        Ok(connection)
    }

    /// Sends at the newest common version, and waits for the response for at most `timeout`.
    pub async fn send(
        &mut self,
        request: &AnyRequest,
        timeout: Duration,
    ) -> Result<AnyResponse, ClientError> {
        self.send_and_watch(request, timeout, || ()).await
    }

    /// Like [`AsyncConnection::send`]. Calls `arriving` whenever bytes have arrived, and the response is not complete yet.
    pub async fn send_and_watch(
        &mut self,
        request: &AnyRequest,
        timeout: Duration,
        mut arriving: impl FnMut(),
    ) -> Result<AnyResponse, ClientError> {
        self.session.set_request_timeout(timeout);
        self.session.send(request, None, Instant::now())?;
        self.flush().await?;
        let mut has_begun = false;
        loop {
            if let Some(response) = self.session.take_response() {
                return response;
            }
            if std::mem::replace(&mut has_begun, true) {
                arriving();
            }
            self.receive().await?;
        }
    }

    /// Number of bytes and messages so far.
    pub fn traffic(&self) -> Traffic {
        self.session.traffic()
    }

    /// Whether the connection is open and has no unread data, as it should between two requests.
    pub fn is_idle(&mut self) -> bool {
        let mut byte = [0; 1];
        let mut context = Context::from_waker(Waker::noop());
        let read =
            Pin::new(&mut *self.stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte));
        read.is_pending() && self.session.is_idle()
    }

    async fn flush(&mut self) -> Result<(), ClientError> {
        let bytes = self.session.take_outgoing();
        let written = async {
            self.stream.write_all(&bytes).await?;
            self.stream.flush().await
        };
        written.await.map_err(|source| ClientError::of_stream(self.session.address(), source))
    }

    /// Waits for bytes, and sends what the session returns for them.
    async fn receive(&mut self) -> Result<(), ClientError> {
        let mut buffer = BytesMut::with_capacity(READ_BYTES);
        let read = self.stream.read_buf(&mut buffer);
        let read = match self.session.next_timeout() {
            Some(due) => {
                timeout_at(due.into(), read).await.map_err(|_| self.session.timeout_error())?
            }
            None => read.await,
        };
        let address = self.session.address();
        if read.map_err(|source| ClientError::of_stream(address, source))? == 0 {
            return Err(ClientError::Closed { address: address.to_owned() });
        }
        let now = Instant::now();
        if self.session.is_authenticating() {
            // The client's part of SCRAM hashes the password thousands of times.
            tokio::task::block_in_place(|| self.session.receive(&buffer, now))?;
        } else {
            self.session.receive(&buffer, now)?;
        }
        self.flush().await
    }
}
