use super::Compression;
use crate::{Brokers, ClientError, Coordinator, TopicPartition};
use quorate_base::{NodeId, Offset};
use quorate_protocol::batch::{
    BatchProducer, TopicRecord, encode_topic_batch, encode_topic_records,
};
use quorate_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use quorate_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use quorate_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Later versions are for brokers.
const ADD_PARTITIONS_VERSION: i16 = 3;
/// Later versions add the partition to the transaction themselves, and EndTxn then changes the epoch (KIP-890). The
/// older way works with every broker.
const PRODUCE_VERSION_IN_TRANSACTION: i16 = 11;
const END_TXN_VERSION: i16 = 4;

/// How long the in-sync replicas may take to store a batch.
const PRODUCE_TIMEOUT_MS: i32 = 30_000;

/// Writes records that all in-sync replicas acknowledge.
///
/// It never retries a request. After an error the caller decides; [`ClientError::error_code`] has the reason. An
/// idempotent or transactional producer can send the same records again: they are stored once.
#[derive(Debug)]
pub struct Producer {
    brokers: Brokers,
    compression: Compression,
    identity: Option<Identity>,
    /// The next sequence number of each partition.
    sequences: BTreeMap<TopicPartition, i32>,
}

#[derive(Debug)]
struct Identity {
    id: i64,
    epoch: i16,
    transaction: Option<Transactions>,
}

#[derive(Debug)]
struct Transactions {
    id: String,
    coordinator: NodeId,
    /// The partitions of the open transaction.
    partitions: BTreeSet<TopicPartition>,
}

impl Producer {
    /// Writes without a producer id. A batch that is sent again is stored twice.
    pub fn new(brokers: Brokers, compression: Compression) -> Producer {
        Producer { brokers, compression, identity: None, sequences: BTreeMap::new() }
    }

    /// Stores each batch once. COORDINATOR_LOAD_IN_PROGRESS means that the broker is still waiting for producer ids.
    pub fn idempotent(
        mut brokers: Brokers,
        compression: Compression,
    ) -> Result<Producer, ClientError> {
        let any = brokers.ids().next().unwrap_or_default();
        let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
        let identity = new_identity(&mut brokers, any, request)?;
        Ok(Producer { identity: Some(identity), ..Producer::new(brokers, compression) })
    }

    /// Writes in transactions. Earlier producers with the same `transactional.id` are fenced, and their open
    /// transaction is aborted. CONCURRENT_TRANSACTIONS means that this is not finished yet.
    pub fn transactional(
        mut brokers: Brokers,
        compression: Compression,
        id: &str,
        timeout: Duration,
    ) -> Result<Producer, ClientError> {
        let coordinator = brokers.coordinator(Coordinator::Transaction, id)?;
        let request = InitProducerIdRequest {
            transactional_id: Some(id.into()),
            transaction_timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let mut identity = new_identity(&mut brokers, coordinator, request)?;
        let (id, partitions) = (id.to_owned(), BTreeSet::new());
        identity.transaction = Some(Transactions { id, coordinator, partitions });
        Ok(Producer { identity: Some(identity), ..Producer::new(brokers, compression) })
    }

    /// The brokers, for other requests.
    pub fn brokers(&mut self) -> &mut Brokers {
        &mut self.brokers
    }

    /// The epoch with which it writes. `None`: it is neither idempotent nor transactional.
    pub fn epoch(&self) -> Option<i16> {
        self.identity.as_ref().map(|it| it.epoch)
    }

    /// Writes at least one record to a partition. Returns the offset of the first one. In a transaction,
    /// CONCURRENT_TRANSACTIONS means that the previous one is not completed yet.
    pub fn send(
        &mut self,
        partition: &TopicPartition,
        records: &[TopicRecord],
    ) -> Result<Offset, ClientError> {
        self.join_transaction(partition)?;
        let sequence = self.sequences.get(partition).copied().unwrap_or(0);
        let producer = self.identity.as_ref().map(|it| BatchProducer {
            id: it.id,
            epoch: it.epoch,
            base_sequence: sequence,
            is_transactional: it.transaction.is_some(),
        });
        let compressed = self.compression.compress(&encode_topic_records(records));
        let compressed = compressed.map_err(|error| ClientError::Unexpected(error.to_string()))?;
        let batch = encode_topic_batch(records, &compressed, self.compression.codec(), producer);
        let offset = self.produce(partition, batch).inspect_err(|_| {
            self.brokers.forget_leader(partition);
        })?;
        // After the largest sequence number comes 0.
        let next = (i64::from(sequence) + records.len() as i64) % (i64::from(i32::MAX) + 1);
        self.sequences.insert(partition.clone(), next as i32);
        Ok(offset)
    }

    fn produce(
        &mut self,
        partition: &TopicPartition,
        batch: bytes::Bytes,
    ) -> Result<Offset, ClientError> {
        let leader = self.brokers.leader(partition)?;
        let transaction = self.identity.as_ref().and_then(|it| it.transaction.as_ref());
        let version = if transaction.is_some() { PRODUCE_VERSION_IN_TRANSACTION } else { i16::MAX };
        let request = ProduceRequest {
            transactional_id: transaction.map(|it| it.id.as_str().into()),
            acks: -1,
            timeout_ms: PRODUCE_TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                name: partition.0.as_str().into(),
                topic_id: leader.topic_id,
                partition_data: vec![PartitionProduceData {
                    index: partition.1,
                    records: Some(batch),
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.brokers.call(leader.broker, request, version)?;
        let result = response.responses.into_iter().flat_map(|it| it.partition_responses).next();
        let result = result.unwrap_or_default();
        let what = || format!("produce to partition {} of {}", partition.1, partition.0);
        ClientError::check(what, result.error_code, result.error_message.as_ref())?;
        Ok(result.base_offset)
    }

    fn join_transaction(&mut self, partition: &TopicPartition) -> Result<(), ClientError> {
        let Some(Identity { id, epoch, transaction: Some(transaction) }) = &mut self.identity
        else {
            return Ok(());
        };
        if transaction.partitions.contains(partition) {
            return Ok(());
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transaction.id.as_str().into(),
            v3_and_below_producer_id: *id,
            v3_and_below_producer_epoch: *epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: partition.0.as_str().into(),
                partitions: vec![partition.1],
                ..Default::default()
            }],
            ..Default::default()
        };
        let response =
            self.brokers.call(transaction.coordinator, request, ADD_PARTITIONS_VERSION)?;
        for topic in response.results_by_topic_v3_and_below {
            for result in topic.results_by_partition {
                let what = || format!("add {} to transaction {}", topic.name, transaction.id);
                ClientError::check(what, result.partition_error_code, None)?;
            }
        }
        transaction.partitions.insert(partition.clone());
        Ok(())
    }

    /// Makes all records of the open transaction visible.
    pub fn commit(&mut self) -> Result<(), ClientError> {
        self.end_transaction(true)
    }

    /// Drops the records of the open transaction.
    pub fn abort(&mut self) -> Result<(), ClientError> {
        self.end_transaction(false)
    }

    fn end_transaction(&mut self, committed: bool) -> Result<(), ClientError> {
        let Some(Identity { id, epoch, transaction: Some(transaction) }) = &mut self.identity
        else {
            let why = "the producer has no transactional.id".to_owned();
            return Err(ClientError::Unexpected(why));
        };
        if transaction.partitions.is_empty() {
            return Ok(());
        }
        let request = EndTxnRequest {
            transactional_id: transaction.id.as_str().into(),
            producer_id: *id,
            producer_epoch: *epoch,
            committed,
            ..Default::default()
        };
        let response = self.brokers.call(transaction.coordinator, request, END_TXN_VERSION)?;
        let verb = if committed { "commit" } else { "abort" };
        let what = || format!("{verb} transaction {}", transaction.id);
        ClientError::check(what, response.error_code, None)?;
        transaction.partitions.clear();
        Ok(())
    }
}

fn new_identity(
    brokers: &mut Brokers,
    broker: NodeId,
    request: InitProducerIdRequest,
) -> Result<Identity, ClientError> {
    let response = brokers.call(broker, request, i16::MAX)?;
    ClientError::check(|| "get a producer id".to_owned(), response.error_code, None)?;
    Ok(Identity { id: response.producer_id, epoch: response.producer_epoch, transaction: None })
}
