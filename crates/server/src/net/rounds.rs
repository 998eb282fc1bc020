//! Clients take turns on the socket threads.
//!
//! The scheduler is fair to connections, not to clients. If thousands are ready to run, each step of a fetch or a vote waits for a
//! round over all. So a connection waits in a queue before each request. With TLS, it also waits before each read from its socket,
//! because TLS can spend much time on bytes that contain no request. One commit ends the wait of all fetches, so their responses take
//! a turn too.

use super::members::Members;
use super::memory::{Holder, Trust};
use crate::driver::shares::Shares;
use quorate_controller::{Client, Principal};
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

/// How many waiting connections continue in each round of the scheduler: of one level of trust, and of one client.
const PER_ROUND: usize = 8;
const OF_ONE_CLIENT: usize = 2;
/// TLS skips any number of empty records after a ClientHello that announces early data. No real handshake is nearly this long.
const HANDSHAKE_BYTES_MAX: usize = 128 * 1024;

/// The queues of all connections.
pub(super) struct Rounds {
    clients: Shares,
    levels: [Semaphore; Trust::ALL.len()],
}

impl Default for Rounds {
    fn default() -> Rounds {
        Rounds {
            clients: Shares::new(OF_ONE_CLIENT),
            levels: Trust::ALL.map(|_| Semaphore::new(PER_ROUND)),
        }
    }
}

impl Rounds {
    /// Where a connection waits. `principal` is set after the login. `None`: it does not wait, because it is a voter's.
    pub fn queue(
        self: &Arc<Rounds>,
        members: &Members,
        from: IpAddr,
        principal: Option<&Principal>,
        client_id: Option<&str>,
    ) -> Option<Queue> {
        let Holder { trust, address, .. } = members.holder(from, principal);
        let may_vote = || principal.is_some_and(|it| members.may_vote(it, from));
        let (client, trust) = match client_id.and_then(|it| members.claimed_voter(it)) {
            Some(_) if trust == Trust::Quorum && may_vote() => return None,
            // Behind NAT or a proxy, nothing else shows a voter. A false claim delays only such voters.
            Some(id) if may_vote() => (Client::Principal(format!("voter {id}")), Trust::Quorum),
            // Brokers share a principal. A voter on the same machine must not wait behind one for its login.
            _ if principal.is_some_and(|it| members.acts_for_cluster(it, from)) => {
                (Client::Principal(format!("broker at {address}")), trust)
            }
            _ => (Client::new(principal.unwrap_or(&Principal::anonymous()), address), trust),
        };
        Some(Queue { rounds: self.clone(), client, trust })
    }
}

/// Where the connections of one client wait.
#[derive(Clone)]
pub(super) struct Queue {
    rounds: Arc<Rounds>,
    client: Client,
    trust: Trust,
}

impl Queue {
    /// Waits until a connection may do its next step.
    pub async fn take_turn(self) {
        let _own = self.rounds.clients.take(self.client).await;
        let queue = &self.rounds.levels[self.trust as usize];
        let _turn = queue.acquire().await;
        tokio::task::yield_now().await;
    }
}

/// Waits in a connection's queue, if it has one.
pub(super) async fn take_turn(queue: &Option<Queue>) {
    if let Some(queue) = queue {
        // Boxed, because each request would otherwise have room for it until its response.
        Box::pin(queue.clone().take_turn()).await;
    }
}

/// A socket below TLS. It limits the bytes of the handshake, and can take a turn before each later read.
pub(crate) struct QueuedSocket {
    socket: TcpStream,
    /// How many more bytes the handshake may have; `None` after it.
    handshake_room: Option<usize>,
    /// `None`: reads do not wait.
    pub(super) queue: Option<Queue>,
    /// A task, because the caller may abandon a read. A future that nobody polls would keep its turn.
    turn: Option<tokio::task::JoinHandle<()>>,
}

impl QueuedSocket {
    pub fn new(socket: TcpStream) -> QueuedSocket {
        QueuedSocket { socket, handshake_room: Some(HANDSHAKE_BYTES_MAX), queue: None, turn: None }
    }

    /// The handshake is complete, so its limit ends.
    pub fn end_handshake(&mut self) {
        self.handshake_room = None;
    }
}

impl Drop for QueuedSocket {
    fn drop(&mut self) {
        self.turn.iter().for_each(|it| it.abort());
    }
}

impl AsyncRead for QueuedSocket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if let Some(queue) = &this.queue {
            ready!(this.socket.poll_read_ready(cx))?;
            let turn = this.turn.get_or_insert_with(|| tokio::spawn(queue.clone().take_turn()));
            // That fails only when the runtime ends.
            let _ = ready!(Pin::new(turn).poll(cx));
            this.turn = None;
        }
        if this.handshake_room == Some(0) {
            let why = format!("the handshake has more than {HANDSHAKE_BYTES_MAX} bytes");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.socket).poll_read(cx, buffer))?;
        let read = buffer.filled().len() - before;
        this.handshake_room = this.handshake_room.map(|it| it.saturating_sub(read));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for QueuedSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn queue(rounds: &Arc<Rounds>, address: u32) -> Queue {
        let client = Client::new(&Principal::anonymous(), address.to_be_bytes().into());
        Queue { rounds: rounds.clone(), client, trust: Trust::Stranger }
    }

    /// The most steps of others between two of a client with this queue, until there were `total`.
    async fn longest_wait(queue: Option<Queue>, steps: Arc<AtomicUsize>, total: usize) -> usize {
        let client = tokio::spawn(async move {
            let (mut done, mut longest) = (0, 0);
            while done < total {
                match queue.clone() {
                    Some(queue) => queue.take_turn().await,
                    None => tokio::task::yield_now().await,
                }
                let before = std::mem::replace(&mut done, steps.load(Relaxed));
                longest = longest.max(done - before);
            }
            longest
        });
        client.await.unwrap()
    }

    fn flood(rounds: &Arc<Rounds>, addresses: u32) -> Arc<AtomicUsize> {
        let steps = Arc::new(AtomicUsize::new(0));
        for connection in 0..1000 {
            let (queue, steps) = (queue(rounds, connection % addresses), steps.clone());
            tokio::spawn(async move {
                for _ in 0..5 {
                    queue.clone().take_turn().await;
                    steps.fetch_add(1, Relaxed);
                }
            });
        }
        steps
    }

    #[tokio::test]
    async fn round_does_not_grow_with_the_connections() {
        let longest = longest_wait(None, flood(&Arc::default(), 1000), 5000).await;
        assert!(longest <= 4 * PER_ROUND, "a voter waited for {longest} requests");
    }

    #[tokio::test]
    async fn client_does_not_wait_for_all_connections_of_another() {
        let rounds = Arc::default();
        let longest = longest_wait(Some(queue(&rounds, 1)), flood(&rounds, 1), 5000).await;
        assert!(longest <= 4 * PER_ROUND, "it waited for {longest} requests");
    }

    #[tokio::test]
    async fn voter_behind_a_proxy_does_not_wait_for_a_flood() {
        let members = Members::fixed([(quorate_base::NodeId(2), [].into())].into());
        for (client_id, addresses) in [("quorate-2", 1), ("raft-client-2", 1000)] {
            let (rounds, user) = (Arc::new(Rounds::default()), Principal::anonymous());
            let queue = rounds.queue(&members, [0; 4].into(), Some(&user), Some(client_id));
            let longest = longest_wait(queue, flood(&rounds, addresses), 5000).await;
            assert!(longest <= 4 * PER_ROUND, "it waited for {longest} requests");
        }
    }

    #[test]
    fn other_clients_on_the_machine_of_a_voter_wait() {
        let (at, user) = (IpAddr::from([10, 0, 0, 2]), Principal::anonymous());
        let members = Members::fixed([(quorate_base::NodeId(2), [at].into())].into());
        let waits =
            |id| Arc::new(Rounds::default()).queue(&members, at, Some(&user), Some(id)).is_some();
        assert_eq!(["quorate-2", "admin"].map(waits), [false, true]);
    }

    #[test]
    fn only_voters_take_no_turns() {
        let [broker, controller] = ["broker", "controller"].map(Principal::user);
        let token = Principal { token_authenticated: true, ..controller.clone() };
        let rules = quorate_controller::AuthorizerConfig {
            super_users: vec![broker.clone(), controller.clone()],
            controllers: vec![controller.clone()],
            ..Default::default()
        };
        let members = Members::fixed([(quorate_base::NodeId(2), [].into())].into()).secured(rules);
        let at = IpAddr::from([10, 0, 0, 9]);
        let turns = |user, id| {
            let queue = Arc::new(Rounds::default()).queue(&members, at, Some(user), Some(id));
            queue.map(|it| it.client)
        };
        assert_eq!(turns(&controller, "quorate-2"), None);
        for (user, id) in [(&broker, "11"), (&broker, "quorate-2"), (&token, "quorate-2")] {
            assert_eq!(
                turns(user, id),
                Some(Client::Principal(format!("broker at {at}"))),
                "{user} as {id}"
            );
        }
    }

    #[tokio::test]
    async fn reads_take_turns_and_abandoned_ones_keep_none() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (rounds, mut sockets) = (Arc::default(), Vec::new());
        for _ in 0..=PER_ROUND {
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            client.write_all(b"a").await.unwrap();
            let mut socket = QueuedSocket::new(listener.accept().await.unwrap().0);
            socket.queue = Some(queue(&rounds, 1));
            socket.socket.readable().await.unwrap();
            tokio::select! {
                biased;
                _ = socket.read_u8() => panic!("it took no turn"),
                () = async {} => {}
            }
            sockets.push(socket);
        }
        for socket in sockets.iter_mut().rev() {
            assert_eq!(socket.read_u8().await.unwrap(), b'a');
        }
    }
}
