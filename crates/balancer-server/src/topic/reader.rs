//! Reads the topic up to its end.

use super::{RETRY_INTERVAL, TOPIC, connect, failure, is_temporary, metadata, partition, topic_id};
use quorate_base::{NodeId, Offset, Uuid};
use quorate_client::records::{FetchOptions, Isolation, OffsetAt};
use quorate_client::{Brokers, ClientError, Options};
use quorate_operations::{Failure, Key, Record, TopicContent};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// If a transaction is still open after this time, its process has probably stopped. Kafka will abort it.
const READ_TIMEOUT: Duration = Duration::from_secs(40);
/// A broker may not know a new topic yet. After this time, the topic counts as deleted.
const MISSING_MAX: Duration = Duration::from_secs(10);

/// Reads each record once, in order.
#[derive(Debug)]
pub struct TopicReader {
    bootstrap: Vec<String>,
    client: Options,
    brokers: Option<Brokers>,
    /// The offset after the last record that was returned.
    position: Option<Offset>,
    identity: Identity,
}

/// Detects that the topic was replaced since it was read.
#[derive(Debug, Default)]
struct Identity {
    id: Option<Uuid>,
    missing_since: Option<Instant>,
    /// Since when the topic ends before the records that were read.
    short_since: Option<Instant>,
    is_replaced: bool,
}

impl Identity {
    /// Records a broker's response: the topic's id, or `None` if it does not exist.
    fn note(&mut self, id: Option<Uuid>, now: Instant) {
        let known = self.id.or(id);
        self.missing_since =
            (known.is_some() && id.is_none()).then(|| self.missing_since.unwrap_or(now));
        let is_deleted = self.missing_since.is_some_and(|since| now >= since + MISSING_MAX);
        self.is_replaced |= is_deleted || (id.is_some() && id != known);
        self.id = known;
    }
}

fn replicas(brokers: &Brokers) -> Result<Vec<NodeId>, ClientError> {
    let partitions = metadata(brokers, TOPIC)?.into_iter().flat_map(|it| it.partitions);
    Ok(partitions.flat_map(|it| it.replica_nodes).map(NodeId).collect())
}

fn read_replica(brokers: &mut Brokers, replica: NodeId) -> Result<TopicContent, ClientError> {
    let replica = Some(replica);
    let options =
        FetchOptions { isolation: Isolation::ReadCommitted, replica, ..Default::default() };
    let mut content = TopicContent::default();
    loop {
        let fetched = brokers.fetch(&partition(), content.end, &options)?;
        content.records.extend(fetched.records.into_iter().map(decoded));
        drop_old_heartbeats(&mut content.records);
        if fetched.next_offset <= content.end {
            return Ok(content);
        }
        content.end = fetched.next_offset;
    }
}

fn decoded(record: quorate_client::records::Record) -> (Offset, Record) {
    let key = record.key.unwrap_or_default();
    (record.offset, Record::decode(&key, record.value.as_deref()))
}

/// Keeps only the last record of the owner and of each operation. They are written every few seconds, and Kafka may not
/// compact them for a week.
fn drop_old_heartbeats(records: &mut Vec<(Offset, Record)>) {
    let key = |it: &Record| it.key().filter(|key| matches!(key, Key::Owner | Key::Operation(_)));
    let last: BTreeMap<Key, Offset> =
        records.iter().filter_map(|(offset, it)| Some((key(it)?, *offset))).collect();
    records.retain(|(offset, it)| key(it).is_none_or(|key| last.get(&key) == Some(offset)));
}

impl TopicReader {
    /// Starts at the beginning of the topic.
    pub fn new(bootstrap: Vec<String>, client: Options) -> TopicReader {
        TopicReader {
            bootstrap,
            client,
            brokers: None,
            position: None,
            identity: Identity::default(),
        }
    }

    /// A reader of the same topic that starts at the beginning.
    pub fn another(&self) -> TopicReader {
        TopicReader::new(self.bootstrap.clone(), self.client.clone())
    }

    /// Whether it has not read anything yet.
    pub fn is_new(&self) -> bool {
        self.position.is_none()
    }

    /// Whether the topic was deleted, or has lost records that were read. Nothing that this process knows is true then.
    pub fn is_replaced(&self) -> bool {
        self.identity.is_replaced
    }

    /// Reads from another replica while the leader does not respond. The newest records may be missing.
    pub fn read_from_follower(&self) -> Result<TopicContent, ClientError> {
        let mut brokers = connect(&self.bootstrap, &self.client)?;
        let partition = partition();
        let leader = brokers.leader(&partition)?.broker;
        let others: Vec<NodeId> =
            replicas(&brokers)?.into_iter().filter(|it| *it != leader).collect();
        let mut last = ClientError::Unexpected("there is no other replica".to_owned());
        for replica in others {
            match read_replica(&mut brokers, replica) {
                Ok(content) => return Ok(content),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Reads all records since the last call, up to the current end of the topic. Waits for open transactions.
    pub fn read(&mut self) -> Result<TopicContent, Failure> {
        let deadline = Instant::now() + READ_TIMEOUT;
        loop {
            let error = match self.try_read(deadline) {
                Ok(content) => return Ok(content),
                Err(error) => error,
            };
            // The next attempt finds the leader again.
            self.brokers = None;
            let is_lost = error.error_code().is_none();
            if self.is_replaced()
                || Instant::now() >= deadline
                || !(is_temporary(&error) || is_lost)
            {
                return Err(failure(&error));
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    fn try_read(&mut self, deadline: Instant) -> Result<TopicContent, ClientError> {
        let is_checked = self.brokers.is_some() && self.position.is_some();
        let brokers = match &mut self.brokers {
            Some(brokers) => brokers,
            none => none.insert(connect(&self.bootstrap, &self.client)?),
        };
        let replaced = || ClientError::Unexpected("it was deleted, or has lost records".to_owned());
        if !is_checked {
            let id = topic_id(brokers, TOPIC)?;
            if id.is_none() && self.position.is_none() {
                return Ok(TopicContent::default());
            }
            self.identity.note(id, Instant::now());
        }
        if self.identity.is_replaced {
            return Err(replaced());
        }
        let partition = partition();
        // A former leader that is cut off from the controllers returns its old end, without an error.
        let leader = brokers.leader(&partition)?.broker;
        if crate::known_brokers::topic_leader(&self.bootstrap).is_some_and(|it| it != leader) {
            brokers.forget_leader(&partition);
        }
        let end = brokers.offset(&partition, OffsetAt::End, Isolation::ReadUncommitted)?;
        if end.is_some_and(|end| Some(end) < self.position) {
            // A leader that was frozen does not know its successor at once.
            let since = *self.identity.short_since.get_or_insert_with(Instant::now);
            self.identity.is_replaced = since.elapsed() >= MISSING_MAX;
            return Err(replaced());
        }
        self.identity.short_since = None;
        let end = end.unwrap_or(0);
        let mut position = match self.position {
            Some(position) => position,
            None => {
                let start = OffsetAt::Start;
                brokers.offset(&partition, start, Isolation::ReadUncommitted)?.unwrap_or(0)
            }
        };
        let options = FetchOptions { isolation: Isolation::ReadCommitted, ..Default::default() };
        let mut records = Vec::new();
        while position < end {
            let fetched = brokers.fetch(&partition, position, &options)?;
            records.extend(fetched.records.into_iter().map(decoded));
            drop_old_heartbeats(&mut records);
            if fetched.next_offset == position && Instant::now() >= deadline {
                let why = "a transaction is open for too long; Kafka aborts it soon";
                return Err(ClientError::Unexpected(why.to_owned()));
            }
            position = fetched.next_offset;
        }
        self.position = Some(position);
        Ok(TopicContent { records, end: position })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_heartbeat_stays_in_memory() {
        let owner = || Record::Owner(std::sync::Arc::default());
        let other = || Record::Deleted(Key::Broker(NodeId(1)));
        let mut records: Vec<_> =
            (0..).zip([owner(), other(), owner(), owner(), other()]).collect();
        drop_old_heartbeats(&mut records);
        assert_eq!(records, [(1, other()), (3, owner()), (4, other())]);
    }

    #[test]
    fn deleted_topic_is_told_from_a_broker_that_lags() {
        let start = Instant::now();
        let (first, second) = (Some(Uuid::ONE), Some(Uuid::from_u128(2)));
        for (seen, is_replaced) in [
            ([first, None, first, None], false),
            ([None, None, None, first], false),
            ([first, None, None, None], true),
            ([first, first, None, second], true),
        ] {
            let mut identity = Identity::default();
            (0..).zip(seen).for_each(|(at, id)| identity.note(id, start + at * MISSING_MAX / 2));
            assert_eq!(identity.is_replaced, is_replaced, "{seen:?}");
        }
    }
}
