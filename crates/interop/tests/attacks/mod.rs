//! The attacks of hostile clients on a port. Each one runs as fast as it can until it is stopped.

mod logins;

pub use logins::{PASSWORD, USER};

use quorate_base::Prng;
use quorate_protocol::header::encode_request;
use quorate_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use quorate_protocol::{AnyRequest, ApiKey};
use socket2::{Domain, Socket, Type};
use std::collections::{BTreeMap, VecDeque};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// One kind of attack. Each call is one attempt.
type Attack = fn(&mut Attacker) -> std::io::Result<()>;

const ATTACKS: [(&str, Attack); 13] = [
    ("half open", half_open),
    ("slow", slow),
    ("garbage", garbage),
    ("impossible length", impossible_length),
    ("endless body", endless_body),
    ("wrong password", wrong_password),
    ("TLS", tls),
    ("storm", storm),
    ("deaf", deaf),
    ("wrong PLAIN password", logins::wrong_plain_password),
    ("wrong SCRAM password", logins::wrong_scram_password),
    ("broken SCRAM exchange", logins::broken_exchange),
    ("replayed SCRAM nonce", logins::replayed_nonce),
];

/// Connections that the slow attacks keep open at once.
const HELD: usize = 300;
/// Bytes that an endless body sends before the attack starts again. Less than the limit for large requests from one
/// address.
const BODY_BYTES: usize = 4 << 20;

struct Attacker {
    /// Listeners without authentication.
    targets: Vec<SocketAddr>,
    /// Listeners that require authentication.
    guarded: Vec<SocketAddr>,
    prng: Prng,
    held: VecDeque<TcpStream>,
    /// The tokens of a successful login.
    overheard: Option<logins::Overheard>,
}

/// All attacks at once, each in its own thread, until they are stopped.
pub struct Attacks {
    stop: Arc<AtomicBool>,
    counts: Arc<BTreeMap<&'static str, AtomicU64>>,
    threads: Vec<JoinHandle<()>>,
}

impl Attacks {
    /// Starts the attacks. Only [`USER`] with [`PASSWORD`] can log in at the `guarded` listeners, with SCRAM-SHA-512 or
    /// PLAIN.
    pub fn start(targets: &[SocketAddr], guarded: &[SocketAddr]) -> Attacks {
        let stop = Arc::new(AtomicBool::new(false));
        let counts: Arc<BTreeMap<&str, AtomicU64>> =
            Arc::new(ATTACKS.iter().map(|(name, _)| (*name, AtomicU64::new(0))).collect());
        let run = |(seed, (name, attack)): (u64, &(&'static str, Attack))| {
            let (stop, counts, attack) = (Arc::clone(&stop), Arc::clone(&counts), *attack);
            let (name, targets, guarded) = (*name, targets.to_vec(), guarded.to_vec());
            std::thread::spawn(move || {
                let (prng, held) = (Prng::new(seed), VecDeque::new());
                let mut attacker = Attacker { targets, guarded, prng, held, overheard: None };
                while !stop.load(Ordering::Relaxed) {
                    if attack(&mut attacker).is_ok() {
                        counts[name].fetch_add(1, Ordering::Relaxed);
                    } else {
                        // The connection was refused, or no local port is free. Without a pause, the loop would only
                        // load this machine.
                        std::thread::sleep(Duration::from_millis(1));
                    }
                }
            })
        };
        let threads = (0..).zip(&ATTACKS).map(run).collect();
        Attacks { stop, counts, threads }
    }

    /// Stops all attacks. Returns how many times each was attempted.
    pub fn stop(mut self) -> BTreeMap<&'static str, u64> {
        self.join();
        self.counts.iter().map(|(name, count)| (*name, count.load(Ordering::Relaxed))).collect()
    }

    fn join(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.join().expect("an attacker does not panic");
        }
    }
}

impl Drop for Attacks {
    fn drop(&mut self) {
        self.join();
    }
}

impl Attacker {
    fn connect(&mut self) -> std::io::Result<TcpStream> {
        let target = self.targets[self.prng.below(self.targets.len() as u64) as usize];
        self.connect_to(target)
    }

    /// Connects from one of eight addresses, so that a limit per address cannot block the attack alone.
    fn connect_to(&mut self, target: SocketAddr) -> std::io::Result<TcpStream> {
        let from = SocketAddr::from(([127, 0, 0, 2 + self.prng.below(8) as u8], 0));
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.bind(&from.into())?;
        // Close with a reset, because lingering sockets would use up this machine's ports.
        socket.set_linger(Some(Duration::ZERO))?;
        socket.connect_timeout(&target.into(), Duration::from_secs(1))?;
        let stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(Duration::from_millis(200)))?;
        stream.set_write_timeout(Some(Duration::from_millis(200)))?;
        Ok(stream)
    }

    /// Keeps a connection open, and closes the oldest one.
    fn hold(&mut self, stream: TcpStream) {
        self.held.push_back(stream);
        if self.held.len() > HELD {
            self.held.pop_front();
        }
    }
}

fn frame(request: &AnyRequest) -> Vec<u8> {
    let version = *request.api_key().versions().end();
    let bytes = encode_request(request, version, 1, None).expect("can be written");
    [&u32::try_from(bytes.len()).expect("small").to_be_bytes(), &bytes[..]].concat()
}

fn half_open(it: &mut Attacker) -> std::io::Result<()> {
    let stream = it.connect()?;
    it.hold(stream);
    std::thread::sleep(Duration::from_millis(2));
    Ok(())
}

/// Sends one byte at a time on each of many connections.
fn slow(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    stream.write_all(&[0, 0, 4, 0, 0, 3])?;
    it.hold(stream);
    let at = it.prng.below(it.held.len() as u64) as usize;
    let _ = it.held[at].write_all(&[0]);
    std::thread::sleep(Duration::from_millis(2));
    Ok(())
}

fn garbage(it: &mut Attacker) -> std::io::Result<()> {
    let bytes: Vec<u8> = (0..it.prng.below(2000)).map(|_| it.prng.next_u64() as u8).collect();
    it.connect()?.write_all(&bytes)
}

fn impossible_length(it: &mut Attacker) -> std::io::Result<()> {
    let size = [-1, i32::MIN, i32::MAX, 200 << 20][it.prng.below(4) as usize];
    let mut stream = it.connect()?;
    stream.write_all(&size.to_be_bytes())?;
    let _ = stream.read(&mut [0; 16]);
    Ok(())
}

/// Sends a valid header, and then a body that never ends.
fn endless_body(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    stream.write_all(&(90i32 << 20).to_be_bytes())?;
    stream.write_all(&frame(&AnyRequest::CreateTopics(CreateTopicsRequest::default()))[4..])?;
    let zeros = vec![0; 1 << 20];
    for _ in 0..BODY_BYTES / zeros.len() {
        stream.write_all(&zeros)?;
    }
    it.hold(stream);
    Ok(())
}

fn wrong_password(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    let handshake = SaslHandshakeRequest { mechanism: "PLAIN".into(), ..Default::default() };
    let guess =
        SaslAuthenticateRequest { auth_bytes: b"\0admin\0admin"[..].into(), ..Default::default() };
    stream.write_all(&frame(&AnyRequest::SaslHandshake(handshake)))?;
    stream.write_all(&frame(&AnyRequest::SaslAuthenticate(guess)))?;
    let _ = stream.read(&mut [0; 64]);
    Ok(())
}

/// Starts a TLS handshake at a listener without TLS.
fn tls(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    stream.write_all(&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3])?;
    stream.write_all(&[0x5a; 506])
}

/// Connects, sends a request that needs no login, and disconnects.
fn storm(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    stream.write_all(&frame(&AnyRequest::ApiVersions(ApiVersionsRequest {
        client_software_name: "storm".into(),
        client_software_version: "1".into(),
        ..Default::default()
    })))?;
    let _ = stream.read(&mut [0; 64]);
    Ok(())
}

/// Sends requests and never reads a response.
fn deaf(it: &mut Attacker) -> std::io::Result<()> {
    let mut stream = it.connect()?;
    let ask = frame(&AnyRequest::DescribeCluster(Default::default()));
    assert_eq!(i16::from_be_bytes([ask[4], ask[5]]), ApiKey::DescribeCluster.id());
    let many = ask.repeat(200);
    for _ in 0..20 {
        if stream.write_all(&many).is_err() {
            break;
        }
    }
    it.hold(stream);
    Ok(())
}
