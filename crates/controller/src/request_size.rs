//! Limits the size of a client's request. Each item is authorized and decided on the thread that also runs the quorum.
//! So a request that is larger than any tool's is rejected before that.

use crate::apis::cluster_operation;
use crate::{MAX_RECORDS_PER_USER_OP, Operation};
use quorate_base::Uuid;
use quorate_metadata::{Image, Partition};
use quorate_protocol::ControllerRequest;
use quorate_protocol::batch::MAX_BATCH_BYTES;

/// The maximum number of topics, resources, ACLs, filters, users and so on. Kafka also rejects requests that change
/// more.
const ELEMENTS_MAX: usize = MAX_RECORDS_PER_USER_OP;
/// The maximum number of parts of these elements: partitions, replicas, settings.
const PARTS_MAX: usize = 10 * MAX_RECORDS_PER_USER_OP;
/// The maximum size. Names are compared and copied, and passwords are hashed. The records of a larger request would not fit
/// into one batch anyway.
const BYTES_MAX: usize = MAX_BATCH_BYTES;

/// The maximum number of topics, partitions and directories of a broker's report that one decision handles. The others are
/// not in the response, so brokers send them again. Kafka's brokers assign 2,250 partitions at a time to directories. They
/// change the ISR of all their partitions at once, but Kafka's controller cannot write more than 10,000 records.
pub(crate) const REPORTED_MAX: usize = MAX_RECORDS_PER_USER_OP;

/// Takes a reported partition's weight from what is `left` of [`REPORTED_MAX`]. `None` if nothing was left.
pub(crate) fn charge(left: &mut usize, image: &Image, topic: Uuid, index: i32) -> Option<()> {
    let weight = image.topics.partition(topic, index).map_or(1, Partition::weight);
    (*left > 0).then(|| *left = left.saturating_sub(weight))
}

/// Why the request is too large, if it is. Brokers and controllers have no such limit: they report on all their
/// partitions.
pub(crate) fn excess(request: &ControllerRequest, bytes: usize) -> Option<String> {
    if cluster_operation(request) == Some(Operation::ClusterAction) {
        return None;
    }
    let (elements, parts) = request.list_sizes();
    let too_many = |what: &str, count: usize, limit: usize| {
        format!(
            "The request contains {count} {what}; the limit is {limit}. Send it in several requests."
        )
    };
    if elements > ELEMENTS_MAX {
        return Some(too_many("resources", elements, ELEMENTS_MAX));
    }
    if bytes > BYTES_MAX {
        return Some(too_many("bytes", bytes, BYTES_MAX));
    }
    (parts > PARTS_MAX).then(|| too_many("partitions, replicas or settings", parts, PARTS_MAX))
}
