//! Notices two running processes with the same node id. Registrations show them, because each process has its own
//! incarnation id. A restart also brings a new incarnation, but the old one is silent after it.

use crate::Heartbeats;
use quorate_base::{HostPort, NodeId, Time, Uuid};
use quorate_metadata::{Cluster, Listener};
use quorate_protocol::ControllerRequest;
use std::collections::BTreeMap;
use std::time::Duration;

/// The same id is reported once in this time. A process that has not registered for this long is forgotten.
const AGAIN: Duration = Duration::from_secs(60);
/// Both processes must be heard over this time. The last request of an ended process may arrive late.
const OVERLAP: Duration = Duration::from_secs(3);
/// Senders choose incarnations freely, so their number is limited.
const RIVALS_MAX: usize = 256;
/// Longer host names are cut.
const HOST_CHARS: usize = 255;

/// A process that claims an id that another process has.
#[derive(Clone, Copy, Debug)]
struct Rival {
    first: Time,
    last: Time,
}

/// What the active controller remembers of such processes.
#[derive(Debug, Default)]
pub(crate) struct Duplicates {
    rivals: BTreeMap<(NodeId, Uuid), Rival>,
    reported: BTreeMap<NodeId, Time>,
}

impl Duplicates {
    /// Looks at a request before it is decided. Returns a line for the log if it shows two processes with one id.
    pub(crate) fn check(
        &mut self,
        now: Time,
        cluster: &Cluster,
        heartbeats: &Heartbeats,
        request: &ControllerRequest,
    ) -> Option<String> {
        let (role, id, known, other) = match request {
            // Two controllers replace each other's registration, again and again.
            ControllerRequest::ControllerRegistration(it) => {
                let known = cluster.controller(NodeId(it.controller_id))?;
                let since = self.note(now, known.id, known.incarnation_id, it.incarnation_id)?;
                let owner = self.rivals.get(&(known.id, known.incarnation_id))?;
                let both_run = owner.last >= since.max(owner.first) + OVERLAP;
                let other = it.listeners.first().map(|it| address(&it.host, it.port));
                both_run.then_some(("controller", known.id, &known.listeners, other))?
            }
            // A second broker is refused while the first one sends heartbeats.
            ControllerRequest::BrokerRegistration(it) => {
                let known = cluster.broker(NodeId(it.broker_id))?;
                let since = self.note(now, known.id, known.incarnation_id, it.incarnation_id)?;
                let heard = heartbeats.last_contact(known.id, known.epoch)?;
                let other = it.listeners.first().map(|it| address(&it.host, it.port));
                let both_run = heard >= since + OVERLAP
                    && heartbeats.has_valid_session(now, known.id, known.epoch);
                both_run.then_some(("broker", known.id, &known.listeners, other))?
            }
            _ => return None,
        };
        self.reported.retain(|_, at| now < *at + AGAIN);
        if self.reported.contains_key(&id) {
            return None;
        }
        self.reported.insert(id, now);
        let known = known.first().map(|it: &Listener| address(&it.host, it.port));
        let [known, other] = [known, other].map(|it| it.unwrap_or_else(|| "no address".to_owned()));
        Some(format!(
            "two processes register as {role} {id}: one at {known}, and one at {other}. A file or a directory was probably \
             copied. Stop the newer process, give it a node.id of its own, and format a new directory for it"
        ))
    }

    /// Since when this incarnation has wanted the id. `None` if it is the one that has the id.
    fn note(&mut self, now: Time, id: NodeId, owner: Uuid, incarnation: Uuid) -> Option<Time> {
        if owner == incarnation {
            return None;
        }
        self.rivals.retain(|_, it| now < it.last + AGAIN);
        if self.rivals.len() >= RIVALS_MAX {
            let (&oldest, _) = self.rivals.iter().min_by_key(|(_, it)| it.last)?;
            self.rivals.remove(&oldest);
        }
        let rival = self.rivals.entry((id, incarnation)).or_insert(Rival { first: now, last: now });
        rival.last = now;
        Some(rival.first)
    }
}

fn address(host: &str, port: u16) -> String {
    let host: String = host.chars().take(HOST_CHARS).flat_map(char::escape_debug).collect();
    HostPort { host: &host, port }.to_string()
}
