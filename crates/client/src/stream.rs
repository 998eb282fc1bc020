//! A socket, with or without TLS.

use crate::session::GREETING_TIMEOUT;
use crate::tls::server_name;
use crate::{ClientError, Options};
use quorate_security::names::{BlockingResolver, Fallback};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What a [`crate::Connection`] reads and writes. ZooKeeper's client uses it too.
#[derive(Debug)]
pub enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Connects to one address of a name. Until other timeouts are set, each read and write may take as long as
    /// `GREETING_TIMEOUT`.
    pub fn dial(
        address: &str,
        at: SocketAddr,
        options: &Options,
    ) -> Result<TcpStream, ClientError> {
        let fault = |source| ClientError::Connect { address: address.to_owned(), source };
        let greeting = options.request_timeout.min(GREETING_TIMEOUT);
        let socket = TcpStream::connect_timeout(&at, options.connect_timeout).map_err(fault)?;
        socket.set_nodelay(true).map_err(fault)?;
        socket.set_read_timeout(Some(greeting)).map_err(fault)?;
        socket.set_write_timeout(Some(greeting)).map_err(fault)?;
        Ok(socket)
    }

    /// Does the TLS handshake. The certificate must be for the name in `address`.
    pub fn secure(
        socket: TcpStream,
        address: &str,
        config: Arc<ClientConfig>,
    ) -> io::Result<Stream> {
        let wrong =
            |error: rustls::Error| io::Error::new(ErrorKind::InvalidInput, error.to_string());
        let mut connection = ClientConnection::new(config, server_name(address)?).map_err(wrong)?;
        // A handshake has two round trips.
        let mut limited = Limited::new(&socket, 2)?;
        while connection.is_handshaking() {
            connection.complete_io(&mut limited).map_err(|error| match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                    io::Error::new(ErrorKind::TimedOut, "no response to the TLS handshake in time")
                }
                _ => error,
            })?;
        }
        Ok(Stream::Tls(Box::new(StreamOwned::new(connection, socket))))
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Stream::Plain(socket) => socket,
            Stream::Tls(stream) => &stream.sock,
        }
    }

    /// Sets the timeout for each read from now on; `None` for no timeout.
    pub fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        // The operating system accepts no timeout of zero.
        self.socket().set_read_timeout(timeout.map(|it| it.max(Duration::from_millis(1))))
    }

    /// Whether the system drops the bytes that are not delivered when this socket is closed, or its process ends. Otherwise it
    /// keeps sending them for minutes.
    pub(crate) fn set_discards_on_close(&self, discards: bool) -> io::Result<()> {
        socket2::SockRef::from(self.socket()).set_linger(discards.then_some(Duration::ZERO))
    }

    /// Lets the system probe the connection while it is silent.
    pub(crate) fn keep_alive(&self) -> io::Result<()> {
        let pause = Duration::from_secs(5);
        let probes = socket2::TcpKeepalive::new().with_time(pause).with_interval(pause);
        socket2::SockRef::from(self.socket()).set_tcp_keepalive(&probes)
    }

    /// Sets the timeout for each write from now on.
    pub fn set_write_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket().set_write_timeout(Some(timeout))
    }

    /// Writes a whole frame. If a TLS connection broke, returns the last error of the other side: a server rejects a
    /// client's certificate only after the client has finished the handshake.
    pub fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        match self {
            Stream::Plain(socket) => socket.write_all(frame),
            Stream::Tls(stream) => {
                let written = stream.write_all(frame).and_then(|()| stream.flush());
                written.map_err(|error| match stream.conn.read_tls(&mut stream.sock) {
                    Ok(1..) => match stream.conn.process_new_packets() {
                        Err(said) => io::Error::new(ErrorKind::InvalidData, said),
                        Ok(_) => error,
                    },
                    _ => error,
                })
            }
        }
    }
}

/// A socket that begins no read after a deadline. The socket's timeout counts for each read, and TLS reads until it has a whole
/// record. So a server could send one byte after another for hours.
struct Limited<'a> {
    socket: &'a TcpStream,
    deadline: Option<Instant>,
}

impl Limited<'_> {
    /// The deadline is after this many of the socket's timeouts.
    fn new(socket: &TcpStream, timeouts: u32) -> io::Result<Limited<'_>> {
        let time = socket.read_timeout()?.and_then(|it| it.checked_mul(timeouts));
        Ok(Limited { socket, deadline: time.and_then(|it| Instant::now().checked_add(it)) })
    }
}

impl Read for Limited<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.deadline.is_some_and(|it| Instant::now() >= it) {
            return Err(ErrorKind::TimedOut.into());
        }
        self.socket.read(buffer)
    }
}

impl Write for Limited<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.write(bytes)
    }

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        self.socket.write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.flush()
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(socket) => socket.read(buffer),
            Stream::Tls(stream) => {
                let mut limited = Limited::new(&stream.sock, 1)?;
                rustls::Stream::new(&mut stream.conn, &mut limited).read(buffer)
            }
        }
    }
}

/// The current addresses of `host:port`, at least one.
pub fn addresses_of(address: &str, options: &Options) -> Result<Vec<SocketAddr>, ClientError> {
    let timeout = options.request_timeout.min(GREETING_TIMEOUT);
    let fallback = if options.reuses_lookups { Fallback::Recent } else { Fallback::None };
    let found = BlockingResolver::of_process().addresses(address, timeout, fallback);
    found.map_err(|source| ClientError::Connect { address: address.to_owned(), source })
}

/// The domain of the search list whose wildcard record has given `host:port` the addresses that were `found`, if any.
pub fn wildcard_behind(address: &str, found: &[SocketAddr], options: &Options) -> Option<String> {
    let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']);
    let hosts = |all: &[SocketAddr]| Vec::from_iter(all.iter().map(SocketAddr::ip));
    quorate_security::names::wildcard_domain(host, &hosts(found), |name| {
        hosts(&addresses_of(&format!("{name}:0"), options).unwrap_or_default())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A socket whose peer sends a TLS record byte by byte. Its thread returns true if the client has left before the end.
    fn trickle() -> (TcpStream, Arc<ClientConfig>, std::thread::JoinHandle<bool>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(300))).unwrap();
        let server = std::thread::spawn(move || {
            let (mut peer, _) = listener.accept().unwrap();
            peer.write_all(&[0x16, 3, 3, 0x40, 0]).unwrap();
            (0..3000).any(|_| {
                std::thread::sleep(Duration::from_millis(10));
                peer.write_all(&[0]).is_err()
            })
        });
        let provider = Arc::new(quorate_security::tls::cryptography());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        (socket, Arc::new(config), server)
    }

    #[test]
    fn record_that_trickles_in_is_given_up() {
        let (socket, config, server) = trickle();
        let connection =
            ClientConnection::new(config, server_name("localhost:1").unwrap()).unwrap();
        let error =
            Stream::Tls(Box::new(StreamOwned::new(connection, socket))).read(&mut [0]).unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock), "{error}");
        assert!(server.join().unwrap(), "the client left while the server was still sending");
    }

    #[test]
    fn handshake_that_trickles_in_is_given_up() {
        let (socket, config, server) = trickle();
        let error = Stream::secure(socket, "localhost:1", config).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
        assert!(server.join().unwrap(), "the client left while the server was still sending");
    }
}
