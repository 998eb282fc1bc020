//! Records that every process can write.

use super::{TOPIC, batches, connect, create_compacted, encode, failure, partition, retry};
use quorate_client::records::{Compression, Producer};
use quorate_client::{ClientError, Options};
use quorate_operations::{Record, WriteResult};
use quorate_protocol::ErrorCode;
use std::time::{Duration, Instant};

const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Appends records without a transaction.
#[derive(Debug)]
pub struct TopicWriter {
    bootstrap: Vec<String>,
    client: Options,
    producer: Option<Producer>,
}

impl TopicWriter {
    /// Does not connect yet.
    pub fn new(bootstrap: Vec<String>, client: Options) -> TopicWriter {
        TopicWriter { bootstrap, client, producer: None }
    }

    /// Appends records in order. Creates the topic if it does not exist.
    pub fn write(&mut self, records: &[Record]) -> WriteResult {
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let mut producer = match self.producer.take().map_or_else(|| self.connect(), Ok) {
            Ok(producer) => producer,
            Err(error) => return WriteResult::Failed(failure(&error)),
        };
        for (number, batch) in batches(&encode(records)).into_iter().enumerate() {
            match retry(deadline, || producer.send(&partition(), batch)) {
                Ok(_) => {}
                Err(error) if number == 0 && is_refused(&error) => {
                    return WriteResult::Failed(failure(&error));
                }
                Err(error) => return WriteResult::Unknown(failure(&error)),
            }
        }
        self.producer = Some(producer);
        WriteResult::Written
    }

    fn connect(&self) -> Result<Producer, ClientError> {
        let brokers = connect(&self.bootstrap, &self.client)?;
        create_compacted(&brokers, TOPIC)?;
        Ok(Producer::new(brokers, Compression::Zstd))
    }
}

/// Whether Kafka has definitely not stored the records.
fn is_refused(error: &ClientError) -> bool {
    let after_append = [ErrorCode::NotEnoughReplicasAfterAppend, ErrorCode::RequestTimedOut];
    error.error_code().is_some_and(|code| !after_append.contains(&code))
}
