use crate::pmap::PMap;
use crate::{Change, Str};
use quorate_protocol::records::{DelegationTokenRecord, RemoveDelegationTokenRecord};
use quorate_protocol::{KStr, MetadataRecord};
use std::sync::Arc;

/// A delegation token (KIP-48) without its secret, which every node derives from the shared key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationToken {
    pub token_id: Str,
    /// Principal that the token authenticates, for example `User:alice`.
    pub owner: Str,
    /// Principal that requested it.
    pub requester: Str,
    /// Principals that may renew it.
    pub renewers: Vec<Str>,
    /// Milliseconds since the Unix epoch.
    pub issue_timestamp_ms: i64,
    /// The token cannot be renewed beyond this time; milliseconds since the Unix epoch.
    pub max_timestamp_ms: i64,
    /// Milliseconds since the Unix epoch.
    pub expiration_timestamp_ms: i64,
}

/// All delegation tokens.
#[derive(Clone, Debug, Default)]
pub struct DelegationTokens {
    pub(crate) by_id: PMap<Str, Arc<DelegationToken>>,
    /// Owner, expiry and id of each.
    by_expiry: PMap<(Str, i64, Str), ()>,
    /// Number of tokens per owner.
    owners: PMap<Str, usize>,
}

impl DelegationTokens {
    /// The token with an id.
    pub fn get(&self, token_id: &str) -> Option<&DelegationToken> {
        self.by_id.get(token_id).map(Arc::as_ref)
    }

    /// All tokens by id.
    pub fn iter(&self) -> impl Iterator<Item = &DelegationToken> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// Number of tokens, including expired ones that are not removed yet.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// True if there is no token.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Number of tokens of this owner, counted as in [`DelegationTokens::len`].
    pub fn owned_by(&self, owner: &str) -> usize {
        self.owners.get(owner).copied().unwrap_or(0)
    }

    /// This owner's token that expires first.
    pub fn first_to_expire(&self, owner: &Str) -> Option<&DelegationToken> {
        let from = (owner.clone(), i64::MIN, Str::default());
        let ((of, _, token_id), ()) = self.by_expiry.range(from..).next()?;
        if of == owner { self.get(token_id) } else { None }
    }

    /// Tokens that were added, removed or changed since `self`, by id. Parts that both share are skipped.
    pub fn diff<'a>(
        &'a self,
        newer: &'a DelegationTokens,
    ) -> impl Iterator<Item = Change<&'a Str, &'a DelegationToken>> + use<'a> {
        self.by_id.diff(&newer.by_id).map(|it| Change {
            key: it.key,
            old: it.old.map(Arc::as_ref),
            new: it.new.map(Arc::as_ref),
        })
    }

    pub(crate) fn apply(&mut self, record: &DelegationTokenRecord) {
        let token = DelegationToken {
            token_id: Str::from(&record.token_id),
            owner: Str::from(&record.owner),
            requester: Str::from(&record.requester),
            renewers: record.renewers.iter().map(Str::from).collect(),
            issue_timestamp_ms: record.issue_timestamp,
            max_timestamp_ms: record.max_timestamp,
            expiration_timestamp_ms: record.expiration_timestamp,
        };
        let token = Arc::new(token);
        self.by_expiry.insert(by_expiry(&token), ());
        *self.owners.get_or_insert_with(token.owner.clone(), || 0) += 1;
        if let Some(replaced) = self.by_id.insert(token.token_id.clone(), Arc::clone(&token)) {
            self.forget(&replaced, Some(&token));
        }
    }

    /// Removes a token from the indices by owner. `by` has replaced it.
    fn forget(&mut self, token: &DelegationToken, by: Option<&DelegationToken>) {
        let place = by_expiry(token);
        if by.is_none_or(|it| by_expiry(it) != place) {
            self.by_expiry.remove(&place);
        }
        let Some(count) = self.owners.get_mut(&token.owner) else { return };
        *count -= 1;
        if *count == 0 {
            self.owners.remove(&token.owner);
        }
    }

    /// Removing a token twice is not an error, as in Kafka.
    pub(crate) fn remove(&mut self, record: &RemoveDelegationTokenRecord) {
        if let Some(token) = self.by_id.remove(record.token_id.as_str()) {
            self.forget(&token, None);
        }
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        self.iter().map(DelegationToken::to_record)
    }
}

fn by_expiry(token: &DelegationToken) -> (Str, i64, Str) {
    (token.owner.clone(), token.expiration_timestamp_ms, token.token_id.clone())
}

impl DelegationToken {
    /// The record that creates this token.
    pub fn to_record(&self) -> MetadataRecord {
        MetadataRecord::DelegationToken(DelegationTokenRecord {
            owner: KStr::from(&self.owner),
            requester: KStr::from(&self.requester),
            renewers: self.renewers.iter().map(KStr::from).collect(),
            issue_timestamp: self.issue_timestamp_ms,
            max_timestamp: self.max_timestamp_ms,
            expiration_timestamp: self.expiration_timestamp_ms,
            token_id: KStr::from(&self.token_id),
            ..Default::default()
        })
    }
}

pub(crate) fn remove_token_record(token_id: &Str) -> MetadataRecord {
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord {
        token_id: KStr::from(token_id),
        ..Default::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(id: &str, owner: &str, expiration_timestamp: i64) -> DelegationTokenRecord {
        let (token_id, owner) = (id.into(), owner.into());
        DelegationTokenRecord { token_id, owner, expiration_timestamp, ..Default::default() }
    }

    #[test]
    fn tokens_are_indexed_by_owner_and_expiry() {
        let mut tokens = DelegationTokens::default();
        let first = |tokens: &DelegationTokens, owner: &str| {
            tokens.first_to_expire(&Str::from(owner)).map(|it| it.token_id.to_string())
        };
        for it in [token("x", "a", 5), token("y", "a", 3), token("z", "b", 1)] {
            tokens.apply(&it);
        }
        assert_eq!((tokens.len(), tokens.owned_by("a"), tokens.owned_by("b")), (3, 2, 1));
        assert_eq!(first(&tokens, "a").as_deref(), Some("y"));
        // The token is renewed, and then written again without a change.
        tokens.apply(&token("y", "a", 9));
        tokens.apply(&token("x", "a", 5));
        assert_eq!((tokens.owned_by("a"), first(&tokens, "a").as_deref()), (2, Some("x")));
        let gone =
            |id: &str| RemoveDelegationTokenRecord { token_id: id.into(), ..Default::default() };
        tokens.remove(&gone("x"));
        tokens.remove(&gone("x"));
        assert_eq!((tokens.owned_by("a"), first(&tokens, "a").as_deref()), (1, Some("y")));
        // The id goes to another owner.
        tokens.apply(&token("y", "b", 9));
        assert_eq!((tokens.owned_by("a"), tokens.owned_by("b")), (0, 2));
        assert_eq!((first(&tokens, "a"), first(&tokens, "c")), (None, None));
    }
}
