//! The records of the owner, which is the only process that moves data. Kafka's transactions prevent other processes
//! from writing them.

use super::coordinators::disagreement;
use super::{
    TOPIC, batches, connect, create_compacted, encode, exists, failure, is_temporary, partition,
    retry, retry_while,
};
use quorate_client::records::{Compression, Producer};
use quorate_client::{ClientError, Coordinator, Options};
use quorate_operations::{Failure, Record, WriteResult};
use quorate_protocol::ErrorCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// All processes use the same `transactional.id`. The last one that initialized it is the owner.
const TRANSACTIONAL_ID: &str = "__quorate_operations_owner";
/// Kafka aborts a transaction after this time, so that readers can continue.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes records as the owner.
#[derive(Debug)]
pub struct OwnerWriter {
    bootstrap: Vec<String>,
    client: Options,
    producer: Option<Producer>,
}

impl OwnerWriter {
    /// Creates the writer. This process is not the owner yet.
    pub fn new(bootstrap: Vec<String>, client: Options) -> OwnerWriter {
        OwnerWriter { bootstrap, client, producer: None }
    }

    /// Makes this process the owner. Aborts open transactions of the previous owner.
    pub fn take_over(&mut self) -> Result<(), Failure> {
        self.producer = None;
        let deadline = Instant::now() + TAKE_OVER_TIMEOUT;
        let mut brokers = 0;
        // If a coordinator does not respond, Kafka replaces it. Initializing the id twice is harmless.
        let may_succeed = |error: &ClientError| is_temporary(error) || error.error_code().is_none();
        let opened = retry_while(may_succeed, deadline, || {
            let mut cluster = connect(&self.bootstrap, &self.client)?;
            brokers = cluster.ids().count();
            if !exists(&cluster, TOPIC)? {
                // The brokers of a new cluster start one by one. There is no coordinator until enough of them run.
                cluster.coordinator(Coordinator::Transaction, TRANSACTIONAL_ID)?;
                create_compacted(&connect(&self.bootstrap, &self.client)?, TOPIC)?;
            }
            let (compression, id) = (Compression::Zstd, TRANSACTIONAL_ID);
            Producer::transactional(cluster, compression, id, TRANSACTION_TIMEOUT)
        });
        match opened {
            Ok(producer) => self.producer = Some(producer),
            Err(error) => return Err(self.explain(&error, brokers)),
        }
        Ok(())
    }

    /// Explains why this process cannot become the owner, and names the wrong setting.
    fn explain(&self, error: &ClientError, brokers: usize) -> Failure {
        let code = error.error_code();
        let has_no_coordinator = code == Some(ErrorCode::CoordinatorNotAvailable);
        if has_no_coordinator || code == Some(ErrorCode::NotCoordinator) {
            let cluster = connect(&self.bootstrap, &self.client);
            if let Some(why) = cluster.ok().and_then(|mut it| disagreement(&mut it)) {
                return Failure { why };
            }
        }
        if !has_no_coordinator {
            return failure(error);
        }
        let why = format!(
            "Kafka has no coordinator for transactions ({error}). If the topic __transaction_state does not exist, \
             the cluster has too few brokers for it: {brokers} are running. Start more brokers, or lower \
             transaction.state.log.replication.factor on all of them."
        );
        Failure { why }
    }

    /// Writes records in one transaction. After any failure, call [`OwnerWriter::take_over`] again.
    pub fn write(&mut self, mut records: Vec<Record>, timeout: Duration) -> WriteResult {
        let deadline = Instant::now() + timeout;
        let Some(mut producer) = self.producer.take() else {
            let why = "this process is not the owner".to_owned();
            return WriteResult::Failed(Failure { why });
        };
        for record in &mut records {
            if let Record::Operation(_, operation) = record {
                Arc::make_mut(operation).epoch = producer.epoch().unwrap_or_default();
            }
        }
        // Without a commit, none of the records will ever be visible.
        let sent = batches(&encode(&records))
            .into_iter()
            .try_for_each(|batch| retry(deadline, || producer.send(&partition(), batch)).map(drop));
        match sent.and_then(|()| producer.commit()) {
            Ok(()) => {
                self.producer = Some(producer);
                WriteResult::Written
            }
            Err(error) if is_fenced(&error) => WriteResult::Failed(failure(&error)),
            // The transaction may still be open, and then readers cannot continue. The next take-over aborts it.
            Err(error) => WriteResult::Unknown(failure(&error)),
        }
    }
}

fn is_fenced(error: &ClientError) -> bool {
    matches!(
        error.error_code(),
        Some(
            ErrorCode::InvalidProducerEpoch
                | ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerIdMapping
        )
    )
}
