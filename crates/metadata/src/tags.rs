//! Tagged fields that this release does not know, for example those of other vendors' controllers.
//!
//! Records that contain a whole state (a topic, a partition, a registration) store their unknown fields in the image,
//! and snapshots contain them again. Any other record with such a field is an error, because its effect is unknown.
//! Kafka drops these fields, which silently loses metadata.

use crate::ApplyErrorKind;
use bytes::Bytes;
use quorate_protocol::{MetadataRecord, UnknownTags};
use std::fmt;
use std::sync::Arc;

/// The unknown tagged fields of one record; one pointer if there are none. The values are copied, because the record's
/// own would keep the whole batch in memory.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct KeptTags(Option<Arc<Vec<Kept>>>);

/// A tag and its value.
type Kept = (u32, Box<[u8]>);

impl KeptTags {
    /// True if there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Tags in ascending order, with the bytes of their values.
    pub fn iter(&self) -> impl Iterator<Item = (u32, &[u8])> {
        self.0.iter().flat_map(|tags| tags.iter().map(|(tag, value)| (*tag, value.as_ref())))
    }

    /// The fields in the form that records have.
    pub(crate) fn to_unknown(&self) -> UnknownTags {
        let mut tags = UnknownTags::default();
        self.iter().for_each(|(tag, value)| tags.insert(tag, Bytes::copy_from_slice(value)));
        tags
    }
}

impl From<&UnknownTags> for KeptTags {
    fn from(tags: &UnknownTags) -> KeptTags {
        if tags.is_empty() {
            return KeptTags::default();
        }
        let kept = tags.iter().map(|(tag, value)| (tag, value.as_ref().into())).collect();
        KeptTags(Some(Arc::new(kept)))
    }
}

impl fmt::Debug for KeptTags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Returns an error for a record with unknown fields that the image cannot keep.
pub(crate) fn check(record: &MetadataRecord) -> Result<(), ApplyErrorKind> {
    use MetadataRecord as R;
    match record {
        R::RegisterBroker(it) => {
            it.end_points.iter().try_for_each(|it| none(&it.unknown_tags))?;
            it.features.iter().try_for_each(|it| none(&it.unknown_tags))
        }
        R::RegisterController(it) => {
            it.end_points.iter().try_for_each(|it| none(&it.unknown_tags))?;
            it.features.iter().try_for_each(|it| none(&it.unknown_tags))
        }
        R::BrokerRegistrationChange(it) => none(&it.unknown_tags),
        R::FenceBroker(it) => none(&it.unknown_tags),
        R::UnfenceBroker(it) => none(&it.unknown_tags),
        R::PartitionChange(it) => none(&it.unknown_tags),
        R::ClearElr(it) => none(&it.unknown_tags),
        R::Config(it) => none(&it.unknown_tags),
        R::ClientQuota(it) => {
            it.entity.iter().try_for_each(|it| none(&it.unknown_tags))?;
            none(&it.unknown_tags)
        }
        R::ProducerIds(it) => none(&it.unknown_tags),
        R::FeatureLevel(it) => none(&it.unknown_tags),
        R::AccessControlEntry(it) => none(&it.unknown_tags),
        R::UserScramCredential(it) => none(&it.unknown_tags),
        R::DelegationToken(it) => none(&it.unknown_tags),
        R::ZkMigrationState(it) => none(&it.unknown_tags),
        // The image keeps the fields of these records.
        R::Topic(_) | R::Partition(_) => Ok(()),
        // These records remove something with all its fields, or do not change the metadata.
        R::UnregisterBroker(_)
        | R::UnregisterController(_)
        | R::RemoveTopic(_)
        | R::RemoveAccessControlEntry(_)
        | R::RemoveUserScramCredential(_)
        | R::RemoveDelegationToken(_)
        | R::NoOp(_)
        | R::BeginTransaction(_)
        | R::EndTransaction(_)
        | R::AbortTransaction(_) => Ok(()),
    }
}

fn none(tags: &UnknownTags) -> Result<(), ApplyErrorKind> {
    match tags.iter().next() {
        None => Ok(()),
        Some((tag, _)) => Err(ApplyErrorKind::UnknownTag(tag)),
    }
}
