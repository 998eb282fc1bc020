//! The ZooKeeper that the command line names.

use crate::args::Parsed;
use crate::failure::Failure;
use quorate_config::Properties;
use quorate_storage::read_properties;
use quorate_zookeeper::{ClusterState, Found, Grant, Read, Rights, Znodes, path};
use quorate_zookeeper_io::{Access, Error, Session};
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a controller may take to finish a new topic.
const TOPIC_CREATION: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
const TLS: &str = "zookeeper.ssl.client.enable";

/// How to reach a cluster's znodes. Each use has its own session, so none expires between two uses.
#[derive(Clone)]
pub struct ZooKeeper {
    /// Has the form of `zookeeper.connect`.
    pub connect: String,
    pub access: Access,
    /// For the session, and for each response.
    pub timeout: Duration,
}

impl ZooKeeper {
    /// Without `--zk-tls-config-file`, it connects as the controller of this file does.
    pub fn new(
        args: &Parsed,
        controller_file: Option<&Properties>,
        timeout: Duration,
    ) -> Result<ZooKeeper, Failure> {
        let own = args.value("zk-tls-config-file").map(|file| read_properties(Path::new(file)));
        let settings = own.transpose()?.or(controller_file.cloned()).unwrap_or_default();
        if args.has("zk-tls-config-file") && settings.get(TLS).is_none() {
            return Err(Failure::usage(format!(
                "--zk-tls-config-file has no effect, because {} lacks {TLS}=true",
                settings.file()
            )));
        }
        let access = Access::read(&settings, args.value("zk-jaas-file").map(Path::new));
        let connect = args.value("zookeeper").unwrap_or_default().to_owned();
        Ok(ZooKeeper { connect, access: access.map_err(Failure::usage)?, timeout })
    }

    /// Starts a session.
    pub fn open(&self) -> Result<Session, Error> {
        Session::open(&self.connect, &self.access, self.timeout)
    }

    /// Reads the cluster's znodes, and who may change them.
    pub fn read(&self) -> Result<(Znodes, Rights), Failure> {
        self.read_with(read_finished)
    }

    /// The same for only the cluster id and the running brokers.
    pub fn read_brokers(&self) -> Result<(Znodes, Rights), Failure> {
        self.read_with(|session| {
            session.sync()?;
            let mut znodes = Znodes::default();
            let first =
                [Read::Data(path::CLUSTER_ID.into()), Read::Children(path::BROKER_IDS.into())];
            session.read(&first, &mut znodes)?;
            let mut brokers = znodes.next_reads();
            brokers.retain(|it| matches!(it, Read::Data(it) if it.starts_with(path::BROKER_IDS)));
            session.read(&brokers, &mut znodes)?;
            Ok(znodes)
        })
    }

    fn read_with(
        &self,
        part: fn(&mut Session) -> Result<Znodes, Error>,
    ) -> Result<(Znodes, Rights), Failure> {
        let read = || {
            let mut session = self.open()?;
            Ok((part(&mut session)?, rights(session)?))
        };
        let (znodes, rights) = read().map_err(|why| self.failure(why))?;
        if !znodes.has_cluster() {
            return Err(self.unreadable(
                "no Kafka cluster is there. Give the address with the chroot, as in zookeeper.connect of a broker",
            ));
        }
        Ok((znodes, rights))
    }

    /// A read has failed.
    pub fn failure(&self, error: Error) -> Failure {
        match error {
            Error::Access(why) => self.unreadable(&format!(
                "{why}\nThe login is given by --zk-jaas-file FILE, and TLS by --zk-tls-config-file FILE"
            )),
            other => self.unreadable(&other.to_string()),
        }
    }

    fn unreadable(&self, why: &str) -> Failure {
        Failure::failed(format!("cannot read ZooKeeper at {}: {why}", self.connect))
    }
}

/// The parts are read one after the other. A topic that is just being created may look unfinished, and is read again.
pub fn read_finished(session: &mut Session) -> Result<Znodes, Error> {
    let mut znodes = session.read_cluster()?;
    let deadline = Instant::now() + TOPIC_CREATION;
    loop {
        let state = ClusterState::new(&znodes);
        let unfinished = state.unfinished_topics();
        if unfinished.is_empty() || Instant::now() >= deadline {
            return Ok(znodes);
        }
        unfinished.into_iter().for_each(|topic| znodes.forget_topic(topic));
        std::thread::sleep(PAUSE);
        session.read_missing(&mut znodes)?;
    }
}

fn rights(mut session: Session) -> Result<Rights, Error> {
    let mut rights = Rights::default();
    for path in Rights::PATHS {
        let acl = match session.acl(path)? {
            Found::Present(acl) => acl,
            Found::Denied => Vec::new(),
            Found::Missing => continue,
        };
        rights.acls.insert(path.to_owned(), acl);
    }
    if let Found::Present(ids) = session.children(path::BROKER_IDS)?
        && let Some(id) = ids.first()
        && let Found::Present(acl) = session.acl(&format!("{}/{id}", path::BROKER_IDS))?
    {
        let owners = Grant::owners(&acl).into_iter().filter(|it| it.scheme != "world");
        rights.brokers_logins = owners.cloned().collect();
    }
    // An old server logs a warning for this request, so it is sent only when needed.
    if rights.first_forbidden().is_some() || !rights.brokers_logins.is_empty() {
        rights.identities = session.into_identities();
    }
    Ok(rights)
}
