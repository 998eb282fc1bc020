//! Gathers the audit logs of running controllers. Each has a thread, so one that hangs does not delay the others.

use crate::output::printable;
use crate::quorum::observe::addresses;
use crate::quorum::questions::{ask, connect};
use quorate_base::NodeId;
use quorate_client::{Connection, Options, Quorum};
use quorate_ops::report::{AuditFile, AuditLines, Question};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

/// While following: the pause between two looks at a controller's files.
const PAUSE: Duration = Duration::from_millis(500);

enum Message {
    Lines(String),
    /// A controller's files were read to their end for the first time, or that has failed.
    FirstPassEnded,
}

/// The lines of all controllers.
#[derive(Debug)]
pub struct Gathered {
    messages: Receiver<Message>,
    first_passes: usize,
}

impl Gathered {
    /// Starts to read. Files that were closed before `since_ms` are left out. With `follow`, new lines keep arriving.
    pub fn start(
        controllers: BTreeMap<NodeId, String>,
        client: &Options,
        since_ms: Option<i64>,
        follow: bool,
    ) -> Gathered {
        let first_passes = controllers.len();
        let (to, messages) = sync_channel(16);
        let (client, for_search) = (client.clone(), client.clone());
        let read = move |id: NodeId, address: &String, is_awaited: bool| {
            let (address, client, to) = (address.clone(), client.clone(), to.clone());
            let reader =
                Reader { address, client, since_ms, to, read: BTreeMap::new(), connection: None };
            std::thread::spawn(move || reader.run(id, is_awaited, follow));
        };
        controllers.iter().for_each(|(id, address)| read(*id, address, true));
        if follow {
            std::thread::spawn(move || {
                watch_for_new(controllers, &for_search, |id, address| read(id, address, false))
            });
        }
        Gathered { messages, first_passes }
    }

    /// The next lines. It waits only until each controller was read once.
    pub fn next_lines(&mut self) -> Option<String> {
        loop {
            let message = match self.first_passes {
                0 => self.messages.try_recv().ok()?,
                _ => self.messages.recv().ok()?,
            };
            match message {
                Message::Lines(text) => return Some(text),
                Message::FirstPassEnded => self.first_passes -= 1,
            }
        }
    }
}

/// Calls `found` for each controller that joins or moves, until the process ends.
fn watch_for_new(
    mut known: BTreeMap<NodeId, String>,
    client: &Options,
    found: impl Fn(NodeId, &String),
) {
    loop {
        std::thread::sleep(2 * PAUSE);
        let quorum = Quorum::new(known.values().cloned().collect(), client.clone(), PAUSE);
        for (id, address) in quorum.describe().iter_mut().flat_map(addresses) {
            if known.get(&id) != Some(&address) {
                found(id, &address);
                known.insert(id, address);
            }
        }
    }
}

struct Reader {
    address: String,
    client: Options,
    since_ms: Option<i64>,
    to: SyncSender<Message>,
    /// How far each file was read.
    read: BTreeMap<u64, u64>,
    connection: Option<Connection>,
}

impl Reader {
    fn run(mut self, id: NodeId, mut is_awaited: bool, follow: bool) {
        let mut worked = true;
        loop {
            let result = self.read_new_lines();
            if worked && let Err(why) = &result {
                let why = printable(why);
                eprintln!(
                    "the audit log of controller {id} is missing, so changes that it decided have no user: {why}"
                );
            }
            worked = result.is_ok();
            if std::mem::take(&mut is_awaited)
                && (self.to.send(Message::FirstPassEnded).is_err() || !follow)
            {
                return;
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn read_new_lines(&mut self) -> Result<(), String> {
        let mut connection =
            self.connection.take().map_or_else(|| connect(&self.address, &self.client), Ok)?;
        let files: Vec<AuditFile> = ask(&mut connection, Question::AuditFiles)?;
        for file in files.iter().filter(|it| Some(it.written_ms) >= self.since_ms) {
            let from = self.read.entry(file.id).or_default();
            if *from > file.bytes {
                // A new file has got the id of a deleted one.
                *from = 0;
            }
            while *from < file.bytes {
                let question = Question::AuditLines { file: file.id, from: *from };
                let AuditLines { text, next } = ask(&mut connection, question)?;
                if next <= *from || self.to.send(Message::Lines(text)).is_err() {
                    break;
                }
                *from = next;
            }
        }
        self.connection = Some(connection);
        Ok(())
    }
}
