//! Counts what waits for a commit, in all and for each client.

use crate::{Client, MAX_RECORDS_PER_USER_OP};
use quorate_base::Offset;
use std::collections::BTreeMap;

/// With this many uncommitted records, the leader refuses the clients that cause them. Each request waits for its commit, but a
/// client can leave and send the next one.
pub const UNCOMMITTED_RECORDS_MAX: Offset = 25 * MAX_RECORDS_PER_USER_OP as Offset;
/// The same limit in bytes, because one record may have 100 KB. The leader needs about twice as much memory for them.
pub const UNCOMMITTED_BYTES_MAX: usize = 32 << 20;
/// The same for responses that wait for a commit. A request without records of its own waits too, and is kept meanwhile.
const WAITING_REPLIES_MAX: usize = 5_000;
/// The same in bytes. The response to a CreateTopics of 84 KB can have 12 MB.
const REPLY_BYTES_MAX: usize = 100 << 20;

/// Records and responses that wait for a commit. The sizes are estimates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Load {
    pub(crate) records: usize,
    pub(crate) record_bytes: usize,
    pub(crate) replies: usize,
    pub(crate) reply_bytes: usize,
}

impl Load {
    /// How much it takes of the limit to which it is closest.
    pub(crate) fn percent(self) -> usize {
        let parts = [
            (self.records, UNCOMMITTED_RECORDS_MAX as usize),
            (self.record_bytes, UNCOMMITTED_BYTES_MAX),
            (self.replies, WAITING_REPLIES_MAX),
            (self.reply_bytes, REPLY_BYTES_MAX),
        ];
        parts.into_iter().map(|(used, limit)| used.saturating_mul(100) / limit).fold(0, usize::max)
    }

    fn combine(self, other: Load, with: fn(usize, usize) -> usize) -> Load {
        Load {
            records: with(self.records, other.records),
            record_bytes: with(self.record_bytes, other.record_bytes),
            replies: with(self.replies, other.replies),
            reply_bytes: with(self.reply_bytes, other.reply_bytes),
        }
    }
}

/// A load that [`Loads`] counts until it is released.
#[must_use]
pub(crate) struct Charge {
    client: Option<Client>,
    load: Load,
}

/// The sums of all charges.
#[derive(Default)]
pub(crate) struct Loads {
    total: Load,
    /// The part of brokers and of the controller itself.
    of_cluster: Load,
    /// No entry is empty.
    by_client: BTreeMap<Client, Load>,
}

impl Loads {
    /// Counts a load. That of the controller itself, and of brokers' registrations and heartbeats, has no client.
    pub(crate) fn charge(&mut self, client: Option<Client>, load: Load) -> Charge {
        let charge = Charge { client, load };
        self.change(&charge, |sum, part| sum + part);
        charge
    }

    pub(crate) fn release(&mut self, charge: Charge) {
        self.change(&charge, |sum, part| sum - part);
    }

    fn change(&mut self, charge: &Charge, with: fn(usize, usize) -> usize) {
        self.total = self.total.combine(charge.load, with);
        if matches!(charge.client, None | Some(Client::Broker(_))) {
            self.of_cluster = self.of_cluster.combine(charge.load, with);
        }
        let Some(client) = &charge.client else { return };
        match self.of(client).combine(charge.load, with) {
            own if own == Load::default() => self.by_client.remove(client),
            own => self.by_client.insert(client.clone(), own),
        };
    }

    pub(crate) fn total(&self) -> Load {
        self.total
    }

    /// The records of brokers and of the controller itself.
    pub(crate) fn records_of_cluster(&self) -> Load {
        Load { replies: 0, reply_bytes: 0, ..self.of_cluster }
    }

    pub(crate) fn of(&self, client: &Client) -> Load {
        self.by_client.get(client).copied().unwrap_or_default()
    }

    /// The client that is closest to a limit.
    pub(crate) fn heaviest(&self) -> Option<(&Client, &Load)> {
        self.by_client.iter().max_by_key(|(_, load)| load.percent())
    }
}
