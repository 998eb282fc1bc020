//! An internal topic with one compacted partition that every balancer may write to. The newest value of a key counts.

use super::{batches, connect, create_compacted, exists, is_temporary, retry_while};
use crate::clock::wall_ms;
use quorate_client::records::{
    Compression, FetchOptions, Isolation, OffsetAt, Producer, Record, TopicRecord,
};
use quorate_client::{ClientError, Options};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Reads and writes the topic.
#[derive(Debug)]
pub struct SharedTopic {
    name: &'static str,
    bootstrap: Vec<String>,
    client: Options,
    producer: Option<Producer>,
}

impl SharedTopic {
    /// Does not connect yet.
    pub fn new(name: &'static str, bootstrap: Vec<String>, client: Options) -> SharedTopic {
        SharedTopic { name, bootstrap, client, producer: None }
    }

    /// Reads the values of all keys. Ignores values that `decode` does not know. The result is empty if the topic does not exist.
    pub fn read<T>(
        &self,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<BTreeMap<String, T>, ClientError> {
        retry_while(may_succeed, Instant::now() + TIMEOUT, || self.read_once(&decode))
    }

    fn read_once<T>(
        &self,
        decode: &impl Fn(&[u8]) -> Option<T>,
    ) -> Result<BTreeMap<String, T>, ClientError> {
        let mut brokers = connect(&self.bootstrap, &self.client)?;
        let mut found = BTreeMap::new();
        if !exists(&brokers, self.name)? {
            return Ok(found);
        }
        let partition = (self.name.to_owned(), 0);
        let mut offset = |at| brokers.offset(&partition, at, Isolation::ReadUncommitted);
        let (mut position, end) =
            (offset(OffsetAt::Start)?.unwrap_or(0), offset(OffsetAt::End)?.unwrap_or(0));
        while position < end {
            let fetched = brokers.fetch(&partition, position, &FetchOptions::default())?;
            if fetched.next_offset <= position {
                break;
            }
            position = fetched.next_offset;
            for record in &fetched.records {
                apply(record, decode, &mut found);
            }
        }
        Ok(found)
    }

    /// Appends values by key, or deletes the keys that have none. Creates the topic if it does not exist.
    pub fn write(
        &mut self,
        values: impl IntoIterator<Item = (String, Option<Value>)>,
    ) -> Result<(), ClientError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut producer = match self.producer.take() {
            Some(producer) => producer,
            None => {
                let brokers = connect(&self.bootstrap, &self.client)?;
                create_compacted(&brokers, self.name)?;
                Producer::new(brokers, Compression::Zstd)
            }
        };
        let partition = (self.name.to_owned(), 0);
        let record = |(key, value): (String, Option<Value>)| TopicRecord {
            key: Some(key.into()),
            value: value.map(|it| it.to_string().into()),
            timestamp_ms: wall_ms(),
            ..Default::default()
        };
        let records: Vec<TopicRecord> = values.into_iter().map(record).collect();
        for batch in batches(&records) {
            retry_while(may_succeed, deadline, || producer.send(&partition, batch))?;
        }
        self.producer = Some(producer);
        Ok(())
    }
}

/// Also retries while a new topic has no leader, or no broker responds.
fn may_succeed(error: &ClientError) -> bool {
    is_temporary(error) || error.error_code().is_none()
}

fn apply<T>(
    record: &Record,
    decode: &impl Fn(&[u8]) -> Option<T>,
    found: &mut BTreeMap<String, T>,
) {
    let key = record.key.as_ref().and_then(|it| String::from_utf8(it.to_vec()).ok());
    match (key, &record.value) {
        (Some(key), None) => _ = found.remove(&key),
        (Some(key), Some(value)) => found.extend(decode(value).map(|it| (key, it))),
        _ => {}
    }
}
