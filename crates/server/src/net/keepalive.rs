//! Firewalls forget idle connections without telling either end. Those between followers are idle until the next election.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::time::Duration;
use tokio::net::TcpStream;

/// Much less than the four minutes after which the gateways of clouds forget a connection.
const IDLE: Duration = Duration::from_secs(30);
const REPEAT: Duration = Duration::from_secs(5);

/// Lets the system probe this connection while it is idle, and close it if nobody responds.
pub(super) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(IDLE).with_interval(REPEAT))
}

#[cfg(test)]
#[tokio::test]
async fn idle_connection_is_probed_soon() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    keep_alive(&stream).unwrap();
    let socket = SockRef::from(&stream);
    assert!(socket.keepalive().unwrap() && socket.tcp_keepalive_time().unwrap() == IDLE);
}
