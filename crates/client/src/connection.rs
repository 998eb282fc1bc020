use crate::session::Session;
use crate::stream::{Stream, addresses_of};
use crate::tls::tls_fault;
use crate::{ClientError, OneCluster, diagnosis, first_of_name};
use bytes::Bytes;
use quorate_protocol::messages::ApiVersionsResponse;
use quorate_protocol::{AnyRequest, AnyResponse, ApiKey, Request};
use quorate_security::outgoing::ClientSecurity;
use std::fmt;
use std::io::{ErrorKind, Read};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The client id, timeouts and limits of a connection.
#[derive(Clone, Debug)]
pub struct Options {
    /// `client.id` in each request's header.
    pub client_id: String,
    /// For the TCP connection.
    pub connect_timeout: Duration,
    /// For each response.
    pub request_timeout: Duration,
    /// Largest response accepted. The default is Kafka's limit for a request.
    pub response_max_bytes: usize,
    /// Whether to use the result of a recent lookup if DNS does not respond. A check must not: `safe-to-stop` would allow a restart
    /// after which the node finds nobody. In any case, a slow lookup is not repeated for half a minute.
    pub reuses_lookups: bool,
    /// If set, each new connection to a broker asks for its cluster id.
    pub one_cluster: Option<Arc<OneCluster>>,
    /// The name that each server's certificate must have. `None`: the host of its address.
    pub server_name: Option<String>,
    /// TLS and login; all connections of a process share it.
    pub security: Arc<ClientSecurity>,
}

impl Options {
    /// For a program that calls brokers at the addresses in their metadata. It stays with the cluster that it reaches first.
    pub fn for_brokers(client_id: impl Into<String>) -> Options {
        let one_cluster = Some(Arc::default());
        Options { client_id: client_id.into(), one_cluster, ..Options::default() }
    }

    /// What the certificate at this address must name.
    pub(crate) fn name_for<'a>(&'a self, address: &'a str) -> &'a str {
        self.server_name.as_deref().unwrap_or(address)
    }
}

impl Default for Options {
    fn default() -> Options {
        Options {
            client_id: "quorate-client".to_owned(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            response_max_bytes: 100 * 1024 * 1024,
            reuses_lookups: false,
            one_cluster: None,
            server_name: None,
            security: ClientSecurity::plaintext(),
        }
    }
}

/// A blocking connection to a broker or controller, for one thread.
///
/// If it is dropped while a request has no response, the system stops sending that request. So it cannot overtake later ones on
/// another connection when the network is back.
pub struct Connection {
    stream: Stream,
    /// The address of the name at which it was opened.
    at: SocketAddr,
    session: Session,
    /// Whether a response other than those about versions and logins was received.
    is_served: bool,
    /// Other machines with the same name, which were not asked yet.
    others: Vec<SocketAddr>,
}

/// Makes the calls on a [`Connection`] fail when it is dropped. Another thread may do that.
#[derive(Debug)]
pub struct Interrupter(TcpStream);

impl Drop for Interrupter {
    fn drop(&mut self) {
        // The connection may have ended already.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Returns a new connection if it is of use.
type Check = fn(Connection) -> Result<Connection, ClientError>;

/// Rates the errors of the addresses of one name.
pub(crate) fn says_more(error: &ClientError) -> u8 {
    match error {
        ClientError::Connect { .. } => 0,
        error => 1 + u8::from(error.is_configuration_error()),
    }
}

impl Connection {
    /// Connects to `host:port`, secures the connection, negotiates versions and authenticates.
    pub fn connect(address: &str, options: Options) -> Result<Connection, ClientError> {
        Connection::connect_to_any(address, &addresses_of(address, &options)?, options, Ok)
    }

    /// Connects to the first of these addresses of a name that passes the check.
    pub(crate) fn connect_to_any(
        address: &str,
        all: &[SocketAddr],
        options: Options,
        check: Check,
    ) -> Result<Connection, ClientError> {
        let address = address.to_owned();
        let mut connection = first_of_name(
            all,
            move |at| Connection::connect_at(&address, at, options.clone()).and_then(check),
            says_more,
        )?;
        connection.others = crate::other_machines(all, connection.at);
        Ok(connection)
    }

    /// Returns a function that connects to the next machine with this name, if one responds. A name may stand for all controllers.
    pub(crate) fn next_of_name(&self, check: Check) -> impl FnOnce() -> Option<Connection> + use<> {
        let next = (!self.others.is_empty())
            .then(|| (self.address().to_owned(), self.others.clone(), self.options().clone()));
        move || {
            next.and_then(|(name, all, options)| {
                Connection::connect_to_any(&name, &all, options, check).ok()
            })
        }
    }

    /// A handle that keeps the socket open until it is dropped. Fails if the process may open no more files.
    pub fn interrupter(&self) -> Result<Interrupter, ClientError> {
        self.stream.socket().try_clone().map(Interrupter).map_err(|source| self.io(source))
    }

    /// The address to which its name was resolved.
    pub fn resolved(&self) -> SocketAddr {
        self.at
    }

    /// Like [`Connection::connect`], without a lookup. A certificate must still have the name in `address`.
    pub fn connect_at(
        address: &str,
        at: SocketAddr,
        options: Options,
    ) -> Result<Connection, ClientError> {
        let mut connection = Connection::open(address, at, options)?;
        match connection.greet() {
            Err(error)
                if error.closed_without_response()
                    && !connection.session.has_versions()
                    && connection.options().security.tls.is_none() =>
            {
                Err(diagnosis::before_any_response(address, at, connection.options(), error))
            }
            Err(error) => Err(error),
            Ok(()) => {
                if let Some(cluster) = connection.options().one_cluster.clone() {
                    cluster.check(&mut connection)?;
                }
                Ok(connection)
            }
        }
    }

    /// Like [`Connection::connect`], but each step may take only `patience`. The kernel accepts connections for a frozen process,
    /// so only its silence shows it. Later requests have the timeout of `options`.
    pub fn connect_within(
        address: &str,
        options: Options,
        patience: Duration,
    ) -> Result<Connection, ClientError> {
        let later = options.request_timeout;
        let (connect_timeout, request_timeout) =
            (options.connect_timeout.min(patience), later.min(patience));
        let mut connection =
            Connection::connect(address, Options { connect_timeout, request_timeout, ..options })?;
        connection.session.set_request_timeout(later);
        connection.stream.set_write_timeout(later).map_err(|source| connection.io(source))?;
        Ok(connection)
    }

    /// Changes how long the next requests wait for their responses.
    pub fn set_request_timeout(&mut self, timeout: Duration) {
        self.session.set_request_timeout(timeout);
    }

    pub(crate) fn open(
        address: &str,
        at: SocketAddr,
        options: Options,
    ) -> Result<Connection, ClientError> {
        let socket = Stream::dial(address, at, &options)?;
        let stream = match &options.security.tls {
            None => Stream::Plain(socket),
            Some(tls) => Stream::secure(socket, options.name_for(address), tls.current()).map_err(
                |source| {
                    let address = address.to_owned();
                    match tls_fault(&source, &address) {
                        Some(why) => ClientError::Tls { address, why },
                        None if source.kind() == ErrorKind::TimedOut => {
                            ClientError::Io { address, source }
                        }
                        None => {
                            let error = ClientError::Io { address: address.clone(), source };
                            diagnosis::within_handshake(&address, at, &options, error)
                        }
                    }
                },
            )?,
        };
        let session = Session::new(address, options, ClientSecurity::begin_login, Instant::now())?;
        Ok(Connection { stream, at, session, is_served: false, others: Vec::new() })
    }

    /// Negotiates versions and authenticates.
    pub(crate) fn greet(&mut self) -> Result<(), ClientError> {
        self.flush()?;
        while !self.session.is_ready() {
            self.receive()?;
        }
        let set = self.stream.set_write_timeout(self.options().request_timeout);
        set.map_err(|source| self.io(source))
    }

    /// The address passed to [`Connection::connect`].
    pub fn address(&self) -> &str {
        self.session.address()
    }

    /// The options passed to [`Connection::connect`].
    pub fn options(&self) -> &Options {
        self.session.options()
    }

    /// The server's APIs and features.
    pub fn api_versions(&self) -> &ApiVersionsResponse {
        self.session.api_versions()
    }

    /// The newest version of an API that both sides know.
    pub fn version_for(&self, api: ApiKey) -> Option<i16> {
        self.session.version_for(api)
    }

    /// Sends a request at the newest common version and waits for its response.
    pub fn call<R: Request>(&mut self, request: R) -> Result<R::Response, ClientError> {
        self.call_up_to(request, i16::MAX)
    }

    /// The same at the newest common version up to `version_max`.
    pub fn call_up_to<R: Request>(
        &mut self,
        request: R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        let request = request.into();
        let version = self.version_for(request.api_key()).map(|it| it.min(version_max));
        self.start_version(&request, version)?;
        let response = self.finish()?;
        // The session decodes each response by the type of its request.
        R::response(response).ok_or_else(|| {
            ClientError::Unexpected(format!("{} sent the response of another API", self.address()))
        })
    }

    /// Sends at the newest common version and waits for the response.
    pub fn send(&mut self, request: &AnyRequest) -> Result<AnyResponse, ClientError> {
        self.start(request)?;
        self.finish()
    }

    /// Sends at the given version and waits for the response.
    pub fn send_version(
        &mut self,
        request: &AnyRequest,
        version: i16,
    ) -> Result<AnyResponse, ClientError> {
        self.start_version(request, Some(version))?;
        self.finish()
    }

    /// Sends at the newest common version; [`Connection::finish`] returns the response.
    pub fn start(&mut self, request: &AnyRequest) -> Result<(), ClientError> {
        self.start_version(request, None)
    }

    fn start_version(
        &mut self,
        request: &AnyRequest,
        version: Option<i16>,
    ) -> Result<(), ClientError> {
        self.session.send(request, version, Instant::now())?;
        self.flush()
    }

    /// Number of requests without a response.
    pub fn in_flight(&self) -> usize {
        self.session.pending()
    }

    /// Waits for the response to the oldest request without one.
    pub fn finish(&mut self) -> Result<AnyResponse, ClientError> {
        if self.session.pending() == 0 {
            return Err(ClientError::Unexpected("no request waits for a response".to_owned()));
        }
        loop {
            if let Some(response) = self.session.take_response() {
                let response = response?;
                self.is_served |= !is_preliminary(response.api_key());
                return Ok(response);
            }
            match self.receive() {
                Err(error) if error.closed_without_response() && self.may_need_login() => {
                    return Err(diagnosis::before_login(
                        self.address(),
                        self.at,
                        self.options(),
                        error,
                    ));
                }
                received => received?,
            }
        }
    }

    /// Sends raw header and body, and returns those of the response. For requests that are not in the schema, and
    /// for tests with invalid ones. `api` is for error messages only.
    pub fn exchange(&mut self, api: ApiKey, request: &[u8]) -> Result<Bytes, ClientError> {
        assert!(self.session.pending() == 0, "requests wait for their responses");
        self.session.send_raw(api, request, Instant::now());
        self.flush()?;
        self.next_frame()
    }

    /// Waits once more for the response of an [`Connection::exchange`] that has timed out. From now on, the system also notices if
    /// the other machine or a firewall has forgotten the connection.
    pub fn await_overdue(&mut self) -> Result<Bytes, ClientError> {
        self.stream.keep_alive().map_err(|source| self.io(source))?;
        self.session.expect_response(Instant::now());
        self.next_frame()
    }

    fn next_frame(&mut self) -> Result<Bytes, ClientError> {
        loop {
            match self.session.take_frame() {
                Some(frame) => return Ok(frame),
                None => self.receive()?,
            }
        }
    }

    fn may_need_login(&self) -> bool {
        let request = self.session.awaited();
        !self.is_served
            && request.is_some_and(|api| !is_preliminary(api))
            && self.options().security.mechanism().is_none()
    }

    fn flush(&mut self) -> Result<(), ClientError> {
        let bytes = self.session.take_outgoing();
        if bytes.is_empty() {
            return Ok(());
        }
        let guarded = self.stream.set_discards_on_close(self.session.pending() > 0);
        guarded.and_then(|()| self.stream.send(&bytes)).map_err(|source| self.io(source))
    }

    /// Waits for bytes, and sends what the session returns for them.
    fn receive(&mut self) -> Result<(), ClientError> {
        let due = self.session.next_timeout();
        let timeout = due.map(|due| due.saturating_duration_since(Instant::now()));
        let mut buffer = [0; 16 * 1024];
        let read = self.stream.set_read_timeout(timeout).and_then(|()| {
            loop {
                match self.stream.read(&mut buffer) {
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    read => return read,
                }
            }
        });
        match read.map_err(|source| self.io(source))? {
            0 => Err(ClientError::Closed { address: self.address().to_owned() }),
            read => {
                self.session.receive(&buffer[..read], Instant::now())?;
                if self.session.awaited().is_none() {
                    self.stream.set_discards_on_close(false).map_err(|source| self.io(source))?;
                }
                self.flush()
            }
        }
    }

    fn io(&self, source: std::io::Error) -> ClientError {
        match source.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => self.session.timeout_error(),
            _ => ClientError::of_stream(self.address(), source),
        }
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("address", &self.address()).finish_non_exhaustive()
    }
}

/// Whether a server responds to this API before a login.
fn is_preliminary(api: ApiKey) -> bool {
    matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::NodeId;
    use quorate_protocol::ErrorCode;
    use quorate_protocol::header::{RequestFrame, encode_response};
    use quorate_protocol::messages::DescribeConfigsResponse;
    use quorate_protocol::messages::api_versions_response::ApiVersion;
    use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread::JoinHandle;

    fn listen() -> (SocketAddr, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        (listener.local_addr().unwrap(), listener)
    }

    /// Accepts one connection, and gives these responses.
    fn serve(listener: TcpListener, responses: Vec<AnyResponse>) -> JoinHandle<TcpStream> {
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            for response in responses {
                let mut length = [0; 4];
                stream.read_exact(&mut length).unwrap();
                let mut frame = vec![0; u32::from_be_bytes(length) as usize];
                stream.read_exact(&mut frame).unwrap();
                let request = RequestFrame::decode(frame.into()).unwrap();
                let frame =
                    encode_response(&response, request.version, request.correlation_id).unwrap();
                stream.write_all(&(frame.len() as u32).to_be_bytes()).unwrap();
                stream.write_all(&frame).unwrap();
            }
            stream
        })
    }

    #[test]
    fn broker_that_refuses_the_id_is_another_one() {
        use ErrorCode::{ClusterAuthorizationFailed, InvalidRequest};
        for (error, is_used) in [(ClusterAuthorizationFailed, true), (InvalidRequest, false)] {
            let api_key = ApiKey::DescribeConfigs.id();
            let api_keys = vec![ApiVersion { api_key, max_version: 4, ..Default::default() }];
            let results =
                vec![DescribeConfigsResult { error_code: error.code(), ..Default::default() }];
            let responses = vec![
                ApiVersionsResponse { api_keys, ..Default::default() }.into(),
                DescribeConfigsResponse { results, ..Default::default() }.into(),
            ];
            let (at, listener) = listen();
            let _server = serve(listener, responses);
            let opened =
                Connection::connect_to_broker(&at.to_string(), NodeId(3), Options::default());
            assert_eq!(opened.is_ok(), is_used, "{opened:?}");
        }
    }

    /// The system accepts connections for a frozen process, and so does a proxy.
    #[test]
    fn address_that_only_accepts_does_not_hide_the_next() {
        let ((silent, _frozen), (responds, listener)) = (listen(), listen());
        let server = serve(listener, vec![ApiVersionsResponse::default().into()]);
        let connection =
            Connection::connect_to_any("name:1", &[silent, responds], Options::default(), Ok)
                .unwrap();
        assert_eq!((connection.address(), connection.at), ("name:1", responds));
        server.join().unwrap();
    }

    /// Callers take a refused connection for a process that does not run.
    #[test]
    fn refusal_at_one_address_does_not_hide_a_frozen_process_at_another() {
        let ((silent, _frozen), closed) = (listen(), listen().0);
        let options = Options { request_timeout: Duration::from_millis(50), ..Options::default() };
        for all in [[silent, closed], [closed, silent]] {
            let error =
                Connection::connect_to_any("name:1", &all, options.clone(), Ok).unwrap_err();
            assert!(matches!(error, ClientError::Timeout { .. }), "{error}");
        }
    }
}
