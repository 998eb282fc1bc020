//! Reads and writes the znodes of one Kafka cluster.

use crate::connection::{Connection, Response};
use crate::wire::{self, op};
use crate::{Access, Error, Rejection};
use quorate_client::first_response;
use quorate_zookeeper::{Found, Grant, Identity, Read, Write, Znode, Znodes, path};
use std::time::Duration;

/// Requests that ZooKeeper gets before the first response is awaited.
const IN_FLIGHT: usize = 500;
const DEFAULT_PORT: u16 = 2181;

/// A session with one server of a ZooKeeper ensemble. All paths are below the chroot.
#[derive(Debug)]
pub struct Session {
    connection: Connection,
    chroot: String,
    protects_znodes: bool,
}

impl Session {
    /// Connects to the first server that responds; one that hangs does not delay the others. `connect` has the form of `zookeeper.connect`. `timeout` applies to the
    /// session, and to each response.
    pub fn open(connect: &str, access: &Access, timeout: Duration) -> Result<Session, Error> {
        let (servers, chroot) = servers_and_chroot(connect);
        let (protects_znodes, copy) = (access.protects_znodes, access.clone());
        let open = move |server: &str| Connection::open(server, &copy, timeout);
        let errors: Vec<Error> = match first_response(&servers, open) {
            Ok(connection) => {
                return Session { connection, chroot, protects_znodes }
                    .protect_like_cluster(access);
            }
            Err(errors) => errors.into_iter().map(|(_, error)| error).collect(),
        };
        let why = errors.iter().map(Error::to_string).collect::<Vec<_>>().join("; ");
        let is_denied = errors.iter().all(|it| matches!(it, Error::Access(_)));
        Err(if is_denied { Error::Access(why) } else { Error::Connection(why) })
    }

    /// One controller may lack `zookeeper.set.acl`. Its new znodes with credentials would be open to everybody.
    fn protect_like_cluster(mut self, access: &Access) -> Result<Session, Error> {
        if !self.protects_znodes
            && access.has_identity()
            && let Found::Present(acl) = self.acl(path::CONTROLLER_EPOCH)?
        {
            self.protects_znodes = access.is_only_owner(&Grant::owners(&acl));
        }
        Ok(self)
    }

    /// The server ends the session if it gets no request for this time.
    pub fn timeout(&self) -> Duration {
        self.connection.session_timeout
    }

    /// Keeps the session alive.
    pub fn ping(&mut self) -> Result<(), Error> {
        self.connection.call(op::PING, Vec::new()).map(drop)
    }

    /// Waits until this server has everything that the ensemble has committed. Without this, a read may return old data.
    pub fn sync(&mut self) -> Result<(), Error> {
        let response = self.connection.call(op::SYNC, wire::sized(b"/"))?;
        response.map(drop).map_err(|code| rejected(0, "/", code))
    }

    /// Reads all of Kafka's znodes, after a [`Session::sync`].
    pub fn read_cluster(&mut self) -> Result<Znodes, Error> {
        self.sync()?;
        let mut znodes = Znodes::default();
        self.read_missing(&mut znodes)?;
        Ok(znodes)
    }

    /// Reads what [`Znodes::next_reads`] asks for, until nothing is missing.
    pub fn read_missing(&mut self, znodes: &mut Znodes) -> Result<(), Error> {
        loop {
            let reads = znodes.next_reads();
            if reads.is_empty() {
                return Ok(());
            }
            self.read(&reads, znodes)?;
        }
    }

    /// Adds the results of these reads to `znodes`.
    pub fn read(&mut self, reads: &[Read], znodes: &mut Znodes) -> Result<(), Error> {
        for reads in reads.chunks(IN_FLIGHT) {
            let requests = reads.iter().map(|read| match read {
                Read::Data(path) => (op::GET_DATA, self.request(path)),
                Read::Children(path) => (op::GET_CHILDREN, self.request(path)),
            });
            let requests: Vec<_> = requests.collect();
            for (read, response) in reads.iter().zip(self.connection.call_all(&requests)?) {
                match read {
                    Read::Data(path) => {
                        znodes.add_data(path.clone(), self.found(path, response, wire::znode)?);
                    }
                    Read::Children(path) => {
                        znodes.add_children(path.clone(), self.found(path, response, wire::names)?);
                    }
                }
            }
        }
        Ok(())
    }

    /// The data of one znode.
    pub fn data(&mut self, path: &str) -> Result<Found<Znode>, Error> {
        let response = self.connection.call(op::GET_DATA, self.request(path))?;
        self.found(path, response, wire::znode)
    }

    /// The names of a znode's children.
    pub fn children(&mut self, path: &str) -> Result<Found<Vec<String>>, Error> {
        let response = self.connection.call(op::GET_CHILDREN, self.request(path))?;
        self.found(path, response, wire::names)
    }

    /// The ACL of a znode.
    pub fn acl(&mut self, path: &str) -> Result<Found<Vec<Grant>>, Error> {
        let request = wire::sized(wire::below(&self.chroot, path).as_bytes());
        let response = self.connection.call(op::GET_ACL, request)?;
        self.found(path, response, wire::grants)
    }

    /// This client's identities on the server; `None` if the server does not report them. This call ends the session, because
    /// servers before ZooKeeper 3.7 close it when they get this request.
    pub fn into_identities(mut self) -> Option<Vec<Identity>> {
        let body = self.connection.call(op::WHO_AM_I, Vec::new()).ok()?.ok()?;
        wire::identities(&mut &body[..])
    }

    /// Makes all these changes, or none.
    pub fn write(&mut self, writes: &[Write]) -> Result<(), Error> {
        let Some(first) = writes.first() else { return Ok(()) };
        let request = wire::multi(writes, &self.chroot, self.protects_znodes);
        let response = self.connection.call(op::MULTI, request)?;
        let body = response.map_err(|code| rejected(0, first.path(), code))?;
        let Err((index, code)) = self.connection.decode(&body, wire::multi_result)? else {
            return Ok(());
        };
        let write = writes.get(index).ok_or_else(|| self.connection.malformed())?;
        Err(rejected(index, write.path(), code))
    }

    fn request(&self, path: &str) -> Vec<u8> {
        wire::read(&wire::below(&self.chroot, path))
    }

    fn found<T>(
        &self,
        path: &str,
        response: Response,
        decode: fn(&mut &[u8]) -> Option<T>,
    ) -> Result<Found<T>, Error> {
        match response {
            Ok(body) => self.connection.decode(&body, decode).map(Found::Present),
            Err(code) => match Rejection::from_code(code) {
                Rejection::NoNode => Ok(Found::Missing),
                Rejection::NoAuth => Ok(Found::Denied),
                _ => Err(rejected(0, path, code)),
            },
        }
    }
}

fn rejected(index: usize, path: &str, code: i32) -> Error {
    Error::Rejected { index, path: path.to_owned(), why: Rejection::from_code(code) }
}

/// Each server as `host:port`, and the chroot without a slash at its end.
fn servers_and_chroot(connect: &str) -> (Vec<String>, String) {
    let (servers, chroot) = connect.split_at(connect.find('/').unwrap_or(connect.len()));
    let with_port = |server: &str| match server.contains(':') && !server.ends_with(']') {
        true => server.to_owned(),
        false => format!("{server}:{DEFAULT_PORT}"),
    };
    let servers = servers.split(',').map(str::trim).map(with_port).collect();
    (servers, chroot.trim().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    #[test]
    fn server_that_hangs_is_not_waited_for() {
        let [hanging, working] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let connect = [&hanging, &working].map(|it| it.local_addr().unwrap().to_string()).join(",");
        let server = std::thread::spawn(move || {
            let (mut stream, _) = working.accept().unwrap();
            let mut request = wire::sized(&wire::connect(Duration::ZERO));
            stream.read_exact(&mut request).unwrap();
            stream.write_all(&wire::sized(&[0, 0, 0, 0, 0, 0, 0, 7])).unwrap();
        });
        let access = Access::default();
        let started = std::time::Instant::now();
        let session = Session::open(&connect, &access, Duration::from_secs(120)).unwrap();
        assert_eq!(session.timeout(), Duration::from_millis(7));
        assert!(started.elapsed() < Duration::from_secs(120));
        server.join().unwrap();
    }

    #[test]
    fn response_that_trickles_has_a_deadline() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let connect = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            for byte in wire::sized(&[1; 500]) {
                stream.write_all(&[byte])?;
                std::thread::sleep(Duration::from_millis(20));
            }
            Ok::<_, std::io::Error>(())
        });
        let error =
            Session::open(&connect, &Access::default(), Duration::from_secs(1)).unwrap_err();
        assert!(error.to_string().contains("did not respond in time"), "{error}");
    }

    #[test]
    fn servers_get_the_default_port() {
        let (servers, chroot) = servers_and_chroot("a:1, b,[::1],[::1]:2/kafka/one/");
        assert_eq!(servers, ["a:1", "b:2181", "[::1]:2181", "[::1]:2"]);
        assert_eq!(chroot, "/kafka/one");
        assert_eq!(servers_and_chroot("a/").1, "");
    }
}
