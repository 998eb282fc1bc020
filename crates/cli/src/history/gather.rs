//! Gathers the audit logs of running controllers. Each has a thread, so one that hangs does not delay the others.

use crate::quorum::observe::distinct_addresses;
use crate::quorum::questions::{ask, connect};
use quorate_base::NodeId;
use quorate_client::{Connection, Options, Quorum};
use quorate_ops::names::printable;
use quorate_ops::report::{AuditFile, AuditLines, Question};
use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, SyncSender, channel, sync_channel};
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
        // Starts a reader, and returns the sender for its new addresses.
        let start = move |id: NodeId, address: &str, is_awaited: bool| {
            let (address, client, to) = (Some(address.to_owned()), client.clone(), to.clone());
            let (moved, moves) = channel();
            let reader = Reader {
                address,
                moves,
                client,
                since_ms,
                to,
                read: BTreeMap::new(),
                connection: None,
            };
            std::thread::spawn(move || reader.run(id, is_awaited, follow));
            moved
        };
        let mut readers: BTreeMap<NodeId, Sender<Option<String>>> =
            controllers.iter().map(|(id, address)| (*id, start(*id, address, true))).collect();
        if follow {
            let changed = move |id, address: Option<&String>| match (readers.get(&id), address) {
                (Some(reader), _) => drop(reader.send(address.cloned())),
                (None, Some(address)) => drop(readers.insert(id, start(id, address, false))),
                (None, None) => {}
            };
            std::thread::spawn(move || watch_addresses(controllers, &for_search, changed));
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

/// Calls `changed` for each controller that joins or moves, or whose address another one takes, until the process ends.
fn watch_addresses(
    mut known: BTreeMap<NodeId, String>,
    client: &Options,
    mut changed: impl FnMut(NodeId, Option<&String>),
) {
    loop {
        std::thread::sleep(2 * PAUSE);
        let quorum = Quorum::new(known.values().cloned().collect(), client.clone(), PAUSE);
        for (id, address) in quorum.describe().iter_mut().flat_map(distinct_addresses) {
            if known.get(&id) != Some(&address) {
                known
                    .extract_if(.., |_, it| *it == address)
                    .for_each(|(old, _)| changed(old, None));
                changed(id, Some(&address));
                known.insert(id, address);
            }
        }
    }
}

/// Reads the files of one controller, wherever that runs.
struct Reader {
    /// `None` while another controller has it.
    address: Option<String>,
    moves: Receiver<Option<String>>,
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
        if let Some(address) = self.moves.try_iter().last() {
            (self.address, self.connection) = (address, None);
        }
        let Some(address) = &self.address else { return Ok(()) };
        let mut connection =
            self.connection.take().map_or_else(|| connect(address, &self.client), Ok)?;
        let files: Vec<AuditFile> = ask(&mut connection, Question::AuditFiles)?;
        for file in files.iter().filter(|it| Some(it.written_ms) >= self.since_ms) {
            let from = self.read.entry(file.id).or_default();
            // A crash may have cut off the end of the file.
            *from = file.bytes.min(*from);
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
