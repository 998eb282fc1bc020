//! Listening sockets.

use super::resolver::Resolver;
use super::{ConnectionContext, connection};
use quorate_config::SocketSizes;
use quorate_config::address::{Listener, is_all_interfaces};
use quorate_metadata::Str;
use quorate_security::names::is_name_server_failure;
use std::io;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// The minimum length of the system's accept queue, even if `socket.listen.backlog.size` is lower (Kafka's default is
/// 50). If the queue is full, new clients retry after a second, and one of them may be another controller.
const BACKLOG_MIN: u32 = 1024;

/// The system drops a connection whose client takes no bytes for this long. Otherwise a closed socket keeps its unread responses for
/// as long as the client likes, outside every budget.
#[cfg(target_os = "linux")]
const UNSENT_MAX: Duration = Duration::from_secs(30);

/// After this time without a response from DNS, a start logs what it waits for.
const DNS_PATIENCE: Duration = Duration::from_secs(2);
/// After this time, it gives up.
const DNS_TIMEOUT: Duration = Duration::from_secs(60);

/// A listener with an open socket.
pub struct BoundListener {
    /// The listener as configured.
    pub listener: Listener,
    /// The actual address. It has the port number if port 0 was configured.
    pub address: SocketAddr,
    socket: TcpListener,
    /// For a name with IPv4 and IPv6 addresses. Brokers call only the kind that their JVM prefers.
    second: Option<TcpListener>,
}

impl BoundListener {
    /// Waits for the next connection.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let Some(second) = &self.second else { return self.socket.accept().await };
        tokio::select! {
            accepted = self.socket.accept() => accepted,
            accepted = second.accept() => accepted,
        }
    }
}

/// Opens the socket of a listener that the node cannot work without.
pub async fn bind(listener: &Listener, sizes: SocketSizes) -> io::Result<BoundListener> {
    let (names, deadline) = (Resolver::new(1), Instant::now() + DNS_TIMEOUT);
    // Java takes IPv6 connections on `0.0.0.0` too.
    let host = if is_all_interfaces(&listener.host) { "" } else { &listener.host };
    let as_in_java = Listener { host: host.to_owned(), ..listener.clone() };
    loop {
        match bind_once(&as_in_java, sizes, &names).await {
            Err(why) if why.kind() == io::ErrorKind::TimedOut && Instant::now() < deadline => {
                tracing::warn!(
                    "cannot listen on {listener} yet: {why}. An IP address needs no DNS"
                );
            }
            result => return result.map(|it| BoundListener { listener: listener.clone(), ..it }),
        }
    }
}

/// Opens the socket of any other listener. While DNS gives no answer, the returned task keeps trying.
pub(crate) async fn bind_soon(
    listener: Listener,
    sizes: SocketSizes,
    names: Resolver,
) -> io::Result<JoinHandle<BoundListener>> {
    let mut result = match bind_once(&listener, sizes, &names).await {
        Err(why) if !is_name_server_failure(&why) => return Err(why),
        result => result,
    };
    Ok(tokio::spawn(async move {
        let mut logged = String::new();
        loop {
            let why = match result {
                Ok(bound) => return bound,
                Err(why) => why.to_string(),
            };
            if why != logged {
                tracing::warn!(
                    "cannot listen on {listener} yet: {why}. The controller runs without it, and keeps trying"
                );
                logged = why;
            }
            sleep(DNS_PATIENCE).await;
            result = bind_once(&listener, sizes, &names).await;
        }
    }))
}

async fn bind_once(
    listener: &Listener,
    sizes: SocketSizes,
    names: &Resolver,
) -> io::Result<BoundListener> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    let all = addresses(listener, names).await?;
    // Brokers call only the first kind of a name's addresses. Controllers would call the other one too, and so hide its absence.
    let may_be_first =
        |it: &&SocketAddr| listener.host.is_empty() || it.is_ipv4() == all[0].is_ipv4();
    for address in all.iter().filter(may_be_first) {
        match open(*address, sizes) {
            Ok(socket) => {
                let address = socket.local_addr()?;
                let second = all
                    .iter()
                    .filter(|it| it.is_ipv4() != address.is_ipv4() && !it.ip().is_unspecified())
                    .find_map(|it| {
                        open_second(listener, SocketAddr::new(it.ip(), address.port()), sizes)
                    });
                return Ok(BoundListener { listener: listener.clone(), address, socket, second });
            }
            // Callers would reach the other program.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Err(error),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// Many machines without IPv6 still list `::1` for `localhost`.
fn open_second(listener: &Listener, at: SocketAddr, sizes: SocketSizes) -> Option<TcpListener> {
    let opened = open(at, sizes);
    if let Err(why) = &opened
        && (!at.ip().is_loopback() || why.kind() == io::ErrorKind::AddrInUse)
    {
        tracing::warn!(
            "listener {listener} does not listen on {at}: {why}. Brokers that prefer IPv6 cannot call this controller until its next start"
        );
    }
    opened.ok()
}

/// All interfaces: an IPv6 socket that also accepts IPv4, or only IPv4 if the system has no IPv6.
async fn addresses(listener: &Listener, names: &Resolver) -> io::Result<Vec<SocketAddr>> {
    let any_v4 = IpAddr::from([0, 0, 0, 0]);
    if listener.host.is_empty() {
        let any_v6 = IpAddr::V6(Ipv6Addr::UNSPECIFIED);
        return Ok([any_v6, any_v4].map(|ip| SocketAddr::new(ip, listener.port)).to_vec());
    }
    let found = timeout(DNS_PATIENCE, names.addresses(&listener.host, listener.port)).await;
    found
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "the name server does not respond"))?
}

fn open(address: SocketAddr, sizes: SocketSizes) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    if address.is_ipv6() {
        // The default depends on `net.ipv6.bindv6only`.
        socket2::SockRef::from(&socket).set_only_v6(false)?;
    }
    // Accepted sockets inherit these. Without them, the system buffers megabytes for each, which count towards a container's limit.
    sizes.receive_buffer.map(|bytes| socket.set_recv_buffer_size(bytes)).transpose()?;
    sizes.send_buffer.map(|bytes| socket.set_send_buffer_size(bytes)).transpose()?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(UNSENT_MAX))?;
    socket.bind(address)?;
    socket.listen(u32::try_from(sizes.backlog).unwrap_or(0).max(BACKLOG_MIN))
}

/// Accepts connections until its task is dropped. After a temporary error, such as too many open files, it waits and
/// tries again, because a controller must keep listening.
pub async fn accept(context: Arc<ConnectionContext>, bound: BoundListener) {
    let name = Str::from(bound.listener.name.as_str());
    loop {
        match bound.accept().await {
            Ok((stream, from)) => {
                admit(&context, stream, from, name.clone());
                // With thousands of connections it takes a while to find one to close. This lets other tasks run
                // first.
                tokio::task::yield_now().await;
            }
            Err(error) => {
                context
                    .rate_limited_log
                    .warn(format_args!("cannot accept on {name}: {error}; trying again"));
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

fn admit(context: &Arc<ConnectionContext>, stream: TcpStream, from: SocketAddr, listener: Str) {
    let address = from.ip().to_canonical();
    let network = context.members.holder(address, None).address;
    let admission = match context.admit(address, network, &listener) {
        Ok(admission) => admission,
        Err(limit) => {
            context.telemetry.connections.refused.increment(limit);
            context
                .rate_limited_log
                .warn(format_args!("refused a connection from {from}: {limit} is reached"));
            return;
        }
    };
    // Without this, a small response waits until the client has acknowledged the previous one.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%from, %error, "TCP_NODELAY");
    }
    context.crowd.join(address, network, |place| {
        let context = context.clone();
        let task = tokio::spawn(async move {
            let _admission = admission;
            connection::serve(context, stream, from, listener, Some(place)).await;
        });
        task.abort_handle()
    });
}

#[cfg(test)]
#[tokio::test]
async fn accepted_sockets_have_limited_buffers() {
    let sizes = SocketSizes { backlog: 1, receive_buffer: Some(50_000), send_buffer: Some(60_000) };
    let listener = open(SocketAddr::from(([127, 0, 0, 1], 0)), sizes).unwrap();
    let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let accepted =
        TcpSocket::from_std_stream(listener.accept().await.unwrap().0.into_std().unwrap());
    // Linux doubles a size that was set, and does not change it afterwards.
    assert_eq!(accepted.recv_buffer_size().unwrap(), 100_000);
    assert_eq!(accepted.send_buffer_size().unwrap(), 120_000);
}

#[cfg(all(test, target_os = "linux"))]
#[tokio::test]
async fn accepted_sockets_give_up_unsent_bytes() {
    let listener = open(SocketAddr::from(([127, 0, 0, 1], 0)), crate::http::SOCKET_SIZES).unwrap();
    let _client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    assert_eq!(socket2::SockRef::from(&accepted).tcp_user_timeout().unwrap(), Some(UNSENT_MAX));
}

#[cfg(test)]
#[tokio::test]
async fn optional_listener_opens_when_dns_is_back() {
    let is_back = Arc::new(std::sync::OnceLock::new());
    let address = is_back.clone();
    let names = Resolver::with(1, move |_| Ok(vec![*address.wait()]));
    let listener = Listener { name: "HTTP".into(), host: "monitoring".into(), port: 0 };
    let opening =
        bind_soon(listener, crate::http::SOCKET_SIZES, names).await.expect("the start continues");
    assert!(!opening.is_finished());
    is_back.set(IpAddr::from([127, 0, 0, 1])).unwrap();
    assert!(opening.await.unwrap().address.ip().is_loopback());
}
