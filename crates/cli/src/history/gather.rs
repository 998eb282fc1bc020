//! Gathers the audit logs of running controllers. Each has a thread, so one that hangs does not delay the others.

use crate::output::printable;
use crate::quorum::questions::{ask, connect};
use quorate_base::NodeId;
use quorate_client::{Connection, Options};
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
        for (id, address) in controllers {
            let (client, to, read) = (client.clone(), to.clone(), BTreeMap::new());
            let reader = Reader { address, client, since_ms, to, read, connection: None };
            std::thread::spawn(move || reader.run(id, follow));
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
    fn run(mut self, id: NodeId, follow: bool) {
        let mut worked = true;
        for pass in 0_u64.. {
            let result = self.read_new_lines();
            if worked && let Err(why) = &result {
                let why = printable(why);
                eprintln!(
                    "the audit log of controller {id} is missing, so changes that it decided have no user: {why}"
                );
            }
            worked = result.is_ok();
            if pass == 0 && (self.to.send(Message::FirstPassEnded).is_err() || !follow) {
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
