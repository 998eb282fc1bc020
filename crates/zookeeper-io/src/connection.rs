//! A connection to one ZooKeeper server: TLS, the start of the session, the login, and the order of requests and responses.

use crate::access::with_zookeepers_names;
use crate::wire::{self, op};
use crate::{Access, Error, digest_md5};
use bytes::Buf;
use quorate_client::{Options, Stream, addresses_of, first_of_name, tls_fault};
use ring::rand::{SecureRandom, SystemRandom};
use std::io::{self, BufReader, ErrorKind, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Far above ZooKeeper's limit for a znode, because a list of children has no limit.
const RESPONSE_MAX_BYTES: u64 = 128 << 20;
/// A large response may take longer than the timeout, if it arrives with at least 100 kB/s.
const TIME_PER_BYTE: Duration = Duration::from_micros(10);
/// The id of every ping.
const PING_ID: i32 = -2;
const SESSION_EXPIRED: i32 = -112;
const LOGIN_FAILED: i32 = -115;
const LOGIN_REQUIRED: i32 = -124;
/// Errors from this code on are internal errors of the server. After them, the result of a write is not known.
const FIRST_SYSTEM_ERROR: i32 = -7;
/// How long the end of a session may take. Otherwise the server ends it after its timeout.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The body of a response, or ZooKeeper's error code.
pub(crate) type Response = Result<Vec<u8>, i32>;

#[derive(Debug)]
pub(crate) struct Connection {
    address: String,
    stream: BufReader<Stream>,
    last_id: i32,
    /// False after an error, when requests and responses may be out of step.
    is_usable: bool,
    /// For each response.
    response_timeout: Duration,
    /// The server's choice.
    pub(crate) session_timeout: Duration,
}

impl Connection {
    /// Starts a session at `host:port`, and logs in.
    pub(crate) fn open(address: &str, access: &Access, timeout: Duration) -> Result<Self, Error> {
        let defaults = Options::default();
        let connect_timeout = defaults.connect_timeout.min(timeout);
        let options = Options { connect_timeout, request_timeout: timeout, ..defaults };
        let all =
            addresses_of(address, &options).map_err(|why| Error::Connection(why.to_string()))?;
        let (address, access) = (address.to_owned(), access.clone());
        let open = move |at| Connection::open_at(&address, at, &access, &options);
        first_of_name(&all, open, |error| u8::from(matches!(error, Error::Access(_))))
    }

    fn open_at(
        address: &str,
        at: SocketAddr,
        access: &Access,
        options: &Options,
    ) -> Result<Self, Error> {
        let timeout = options.request_timeout;
        let socket = Stream::dial(address, at, options);
        let socket = socket.map_err(|why| Error::Connection(why.to_string()))?;
        let tls = access.security.tls.as_ref();
        // A server closes the connection in all these cases, and does not say why.
        let with_hint = |error| match (error, tls) {
            (Error::Connection(why), None) => Error::Connection(format!(
                "{why}. It may have lost its majority, or need TLS (zookeeper.ssl.client.enable)"
            )),
            (Error::Connection(why), Some(_)) => Error::Connection(format!(
                "{why}. It may have lost its majority, have no TLS on this port, or need a certificate that it trusts \
                 (zookeeper.ssl.keystore.location)"
            )),
            (other, _) => other,
        };
        let stream = match tls {
            None => Stream::Plain(socket),
            Some(tls) => Stream::secure(socket, address, tls.current())
                .map_err(|why| with_hint(broken(address, &why)))?,
        };
        let mut connection = Connection {
            address: address.to_owned(),
            stream: BufReader::new(stream),
            last_id: 0,
            is_usable: false,
            response_timeout: timeout,
            session_timeout: timeout,
        };
        connection.start_session(timeout).map_err(with_hint)?;
        if let Some((user, password)) = &access.login {
            connection.log_in(user, password.reveal())?;
        }
        Ok(connection)
    }

    fn start_session(&mut self, timeout: Duration) -> Result<(), Error> {
        self.send(&wire::sized(&wire::connect(timeout)))?;
        let response = self.receive()?;
        self.session_timeout = self.decode(&response, wire::connected)?;
        let stream = self.stream.get_ref();
        let set = stream.set_read_timeout(Some(timeout)).and(stream.set_write_timeout(timeout));
        self.is_usable = true;
        set.map_err(|why| broken(&self.address, &why))
    }

    fn log_in(&mut self, user: &str, password: &str) -> Result<(), Error> {
        let address = self.address.clone();
        let failed =
            |why: &str| Error::Access(format!("login at {address} as {user} failed: {why}"));
        let mut exchange = |token: &[u8]| match self.call(op::SASL, wire::sized(token))? {
            Ok(body) => self.decode(&body, wire::data),
            Err(_) => Err(failed("it does not accept this user and password")),
        };
        let mut random = [0; 24];
        let filled = SystemRandom::new().fill(&mut random);
        filled.map_err(|_| failed("the system provides no random bytes"))?;
        let (challenge, nonce) = (exchange(&[])?, digest_md5::hex(&random));
        let answer =
            digest_md5::answer(&challenge, (user, password), digest_md5::ZOOKEEPER_URI, &nonce);
        let answer = answer.ok_or_else(|| {
            failed("it has no login with passwords (DIGEST-MD5). Use the brokers' JAAS file, or none if they have none")
        })?;
        // A server may let a client continue without its identity after a failed login.
        if exchange(&answer.token)? != answer.expected {
            return Err(failed("it has not confirmed this user and password"));
        }
        Ok(())
    }

    /// Sends one request, and waits for its response.
    pub(crate) fn call(&mut self, op: i32, body: Vec<u8>) -> Result<Response, Error> {
        self.call_all(&[(op, body)])?.pop().ok_or_else(|| self.malformed())
    }

    /// Sends all requests, and then waits for their responses.
    pub(crate) fn call_all(&mut self, requests: &[(i32, Vec<u8>)]) -> Result<Vec<Response>, Error> {
        if !std::mem::take(&mut self.is_usable) {
            return Err(Error::Connection(format!("the session with {} has ended", self.address)));
        }
        let (mut frames, mut ids) = (Vec::new(), Vec::new());
        for (op, body) in requests {
            self.last_id = self.last_id % i32::MAX + 1;
            let id = if *op == op::PING { PING_ID } else { self.last_id };
            frames.extend(wire::sized(&[&id.to_be_bytes()[..], &op.to_be_bytes(), body].concat()));
            ids.push((id, *op));
        }
        self.send(&frames)?;
        let responses = ids.into_iter().map(|(id, op)| self.response(id, op));
        let responses = responses.collect::<Result<_, _>>()?;
        self.is_usable = true;
        Ok(responses)
    }

    fn response(&mut self, id: i32, op: i32) -> Result<Response, Error> {
        let frame = self.receive()?;
        let mut body = &frame[..];
        let (Ok(got), Ok(_transaction), Ok(code)) =
            (body.try_get_i32(), body.try_get_i64(), body.try_get_i32())
        else {
            return Err(self.malformed());
        };
        let address = &self.address;
        match code {
            _ if got != id => Err(self.malformed()),
            0 => Ok(Ok(body.to_vec())),
            LOGIN_FAILED | LOGIN_REQUIRED if op != op::SASL => Err(Error::Access(format!(
                "{address} requires a login. Use the section Client of the brokers' JAAS file"
            ))),
            SESSION_EXPIRED | FIRST_SYSTEM_ERROR.. => {
                Err(Error::Connection(format!("{address} ends the session with error {code}")))
            }
            code => Ok(Err(code)),
        }
    }

    /// Decodes the body of a response.
    pub(crate) fn decode<T>(
        &self,
        mut body: &[u8],
        decode: fn(&mut &[u8]) -> Option<T>,
    ) -> Result<T, Error> {
        decode(&mut body).ok_or_else(|| self.malformed())
    }

    pub(crate) fn malformed(&self) -> Error {
        Error::Connection(format!("{} does not respond like a ZooKeeper server", self.address))
    }

    fn send(&mut self, frames: &[u8]) -> Result<(), Error> {
        self.stream.get_mut().send(frames).map_err(|why| broken(&self.address, &why))
    }

    fn receive(&mut self) -> Result<Vec<u8>, Error> {
        let allowed = Instant::now() + self.response_timeout;
        let mut stream = Steady { stream: &mut self.stream, allowed };
        let mut length = [0; 4];
        stream.read_exact(&mut length).map_err(|why| broken(&self.address, &why))?;
        let length = u64::from(u32::from_be_bytes(length));
        if length > RESPONSE_MAX_BYTES {
            return Err(self.malformed());
        }
        let mut frame = Vec::new();
        match stream.take(length).read_to_end(&mut frame) {
            Ok(read) if read as u64 == length => Ok(frame),
            Ok(_) => Err(broken(&self.address, &ErrorKind::UnexpectedEof.into())),
            Err(why) => Err(broken(&self.address, &why)),
        }
    }
}

/// Reads one response. The socket's timeout begins again with each byte, so alone it would let a response take for ever.
struct Steady<R> {
    stream: R,
    /// Until when more bytes are accepted.
    allowed: Instant,
}

impl<R: Read> Read for Steady<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if Instant::now() > self.allowed {
            return Err(ErrorKind::TimedOut.into());
        }
        let count = self.stream.read(into)?;
        self.allowed += TIME_PER_BYTE * u32::try_from(count).unwrap_or(u32::MAX);
        Ok(count)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if self.stream.get_ref().set_read_timeout(Some(CLOSE_TIMEOUT)).is_ok() {
            // If this fails, the session expires.
            let _ = self.call(op::CLOSE, Vec::new());
        }
    }
}

fn broken(address: &str, error: &io::Error) -> Error {
    if let Some(why) = tls_fault(error, address) {
        return Error::Access(with_zookeepers_names(&format!("TLS with {address} failed: {why}")));
    }
    Error::Connection(match error.kind() {
        ErrorKind::UnexpectedEof => format!("{address} closed the connection"),
        ErrorKind::WouldBlock | ErrorKind::TimedOut => format!("{address} did not respond in time"),
        _ => format!("connection to {address} failed: {error}"),
    })
}
