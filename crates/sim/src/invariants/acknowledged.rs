//! Nothing is acknowledged before it is committed, so nothing acknowledged is lost; and in one epoch one
//! controller alone acknowledges.
//!
//! Source: `AckedValueNotLost` (kip_853) TLA+; ARCHITECTURE.md, "The path of a write". What clients believe afterwards is
//! checked by the clients' own oracle (`clients/admin.rs`).

use quorate_base::{Epoch, NodeId, Uuid};
use quorate_metadata::Image;
use quorate_protocol::AnyResponse;
use std::collections::{BTreeMap, BTreeSet};

/// Which node acknowledged in which epoch.
#[derive(Default)]
pub struct Acknowledged {
    by_epoch: BTreeMap<Epoch, NodeId>,
    /// Every topic whose creation was committed. Its deletion may also be committed before its creator gets the
    /// response.
    created: BTreeSet<Uuid>,
}

impl Acknowledged {
    /// A batch is committed.
    pub fn committed(&mut self, older: &Image, newer: &Image) {
        let topics = older.diff(newer);
        self.created.extend(topics.topics().filter(|it| it.new.is_some()).map(|it| it.key));
    }

    /// A response is about to be sent.
    pub fn answered(
        &mut self,
        id: NodeId,
        epoch: Epoch,
        response: &AnyResponse,
        committed: &Image,
    ) {
        let acknowledges = match response {
            AnyResponse::CreateTopics(response) => {
                let created = response.topics.iter().filter(|topic| topic.error_code == 0);
                let mut any = false;
                for topic in created {
                    any = true;
                    assert!(
                        self.created.contains(&topic.topic_id) || topic.topic_id.is_zero(),
                        "ACKNOWLEDGED: c{id} says that topic {} is created, and no committed record \
                         says so",
                        topic.name
                    );
                }
                any
            }
            AnyResponse::DeleteTopics(response) => {
                let deleted = response.responses.iter().filter(|topic| topic.error_code == 0);
                let mut any = false;
                for topic in deleted {
                    any = true;
                    assert!(
                        committed.topics.by_id(topic.topic_id).is_none(),
                        "ACKNOWLEDGED: c{id} says that topic {} is deleted, and it is not",
                        topic.topic_id
                    );
                }
                any
            }
            AnyResponse::AlterClientQuotas(response) => {
                response.entries.iter().any(|entry| entry.error_code == 0)
            }
            AnyResponse::BrokerRegistration(response) => response.error_code == 0,
            AnyResponse::AllocateProducerIds(response) => response.error_code == 0,
            _ => false,
        };
        if acknowledges {
            let first = *self.by_epoch.entry(epoch).or_insert(id);
            assert_eq!(
                first, id,
                "ACKNOWLEDGED: in epoch {epoch} both c{first} and c{id} acknowledge"
            );
        }
    }
}
