//! The session with ZooKeeper. It owns no ephemeral znode and no watch, so after any failure it simply begins a new one.

use super::{Results, spawn};
use crate::driver::queue::CoreQueue;
use quorate_config::ZkMigrationConfig;
use quorate_zk_migration::{CallId, Event, Part, Tree, WriteError, read_tree};
use quorate_zookeeper::{Write, Znodes};
use quorate_zookeeper_io::{self as client, Access, Error, Rejection};
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

enum Call {
    Read(Vec<Part>),
    Write(Vec<Write>),
}

/// Passes calls to the session's thread, which makes them one after the other.
pub(super) struct Session(mpsc::Sender<(CallId, Call)>);

impl Session {
    /// It connects at the first call.
    pub(super) fn start(
        config: &ZkMigrationConfig,
        access: Access,
        results: Results,
        core: CoreQueue,
    ) -> io::Result<Session> {
        let (calls, inbox) = mpsc::channel();
        let (address, timeout) = (config.connect.clone(), config.session_timeout);
        let connection = Connection { address, access, timeout, open: None };
        spawn("quorate-zookeeper", core, move || connection.serve(&inbox, &results))?;
        Ok(Session(calls))
    }

    pub(super) fn read(&self, call: CallId, parts: Vec<Part>) {
        let _ = self.0.send((call, Call::Read(parts)));
    }

    pub(super) fn write(&self, call: CallId, writes: Vec<Write>) {
        let _ = self.0.send((call, Call::Write(writes)));
    }
}

struct Connection {
    address: String,
    access: Access,
    /// For the session, and for each response.
    timeout: Duration,
    open: Option<client::Session>,
}

impl Connection {
    fn serve(mut self, inbox: &mpsc::Receiver<(CallId, Call)>, results: &Results) {
        loop {
            let idle_max = self.open.as_ref().map_or(Duration::MAX, |it| it.timeout() / 3);
            let result = match inbox.recv_timeout(idle_max) {
                Ok((call, Call::Read(parts))) => Event::Read { call, result: self.read(&parts) },
                Ok((call, Call::Write(all))) => Event::Written { call, result: self.write(&all) },
                // Close the idle session before it expires.
                Err(RecvTimeoutError::Timeout) => {
                    self.open = None;
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            let _ = results.send(result);
        }
    }

    /// The caller puts it back if it still works.
    fn take_session(&mut self) -> Result<client::Session, String> {
        let open = || client::Session::open(&self.address, &self.access, self.timeout);
        self.open.take().map_or_else(open, Ok).map_err(|why| why.to_string())
    }

    fn read(&mut self, parts: &[Part]) -> Result<Tree, String> {
        let mut session = self.take_session()?;
        session.sync().map_err(|why| why.to_string())?;
        let tree = read_tree(parts, |reads| {
            let mut znodes = Znodes::default();
            session.read(reads, &mut znodes).map_err(|why| why.to_string())?;
            Ok(znodes)
        })?;
        self.open = Some(session);
        Ok(tree)
    }

    fn write(&mut self, writes: &[Write]) -> Result<(), WriteError> {
        let mut session = self.take_session().map_err(WriteError::Unknown)?;
        let result = match session.write(writes) {
            Ok(()) => Ok(()),
            Err(Error::Rejected {
                path,
                why: Rejection::NoAuth | Rejection::QuotaExceeded,
                ..
            }) => Err(WriteError::Denied { path }),
            Err(Error::Rejected {
                path,
                why:
                    Rejection::NoNode
                    | Rejection::NodeExists
                    | Rejection::NotEmpty
                    | Rejection::BadVersion,
                ..
            }) => Err(WriteError::Conflict { path }),
            Err(other) => return Err(WriteError::Unknown(other.to_string())),
        };
        self.open = Some(session);
        result
    }
}
