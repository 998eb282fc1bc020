//! SCRAM credentials and delegation tokens from the committed metadata. After a start they come from this node's
//! disk, until the committed metadata has caught up with it. So controllers can authenticate to each other with SCRAM
//! before there is a leader (Kafka's cannot: KAFKA-15513).

use crate::driver::core::PublishedImage;
use quorate_base::Offset;
use quorate_config::Secret;
use quorate_controller::decide::scram::{MAX_ITERATIONS, SALT_MAX_BYTES};
use quorate_controller::decide::tokens::token_hmac;
use quorate_metadata::{Image, ScramCredential, ScramMechanism};
use quorate_protocol::MetadataRecord;
use quorate_protocol::batch::batches;
use quorate_security::sasl::{Credentials, Hash, ScramSecret, TokenSecret, TokenSecretCache};
use quorate_storage::{LogReader, StorageError};
use tokio::sync::watch;

/// How much of the log is read at a time.
const READ_BYTES: usize = 1024 * 1024;

/// Whether this password logs in with that credential.
pub fn is_password(
    mechanism: ScramMechanism,
    password: &str,
    credential: &ScramCredential,
) -> bool {
    let hash = match mechanism {
        ScramMechanism::Sha256 => Hash::Sha256,
        ScramMechanism::Sha512 => Hash::Sha512,
    };
    if !(1..=MAX_ITERATIONS).contains(&credential.iterations) || is_too_large(credential) {
        return false;
    }
    let iterations = credential.iterations.unsigned_abs();
    let salted = hash.salted(password, &credential.salt, iterations);
    let secret = ScramSecret::of_salted(hash, &salted, Vec::new(), iterations);
    // The client checks the second key.
    secret.stored_key == credential.stored_key && secret.server_key == credential.server_key
}

/// Kafka's controller or ZooKeeper may have stored such a credential. Nobody can log in with it here.
fn is_too_large(credential: &ScramCredential) -> bool {
    let parts = [&credential.salt, &credential.stored_key, &credential.server_key];
    parts.iter().any(|it| it.len() > SALT_MAX_BYTES)
}

/// Reads credentials from the current image.
pub struct ImageCredentials {
    published: watch::Receiver<PublishedImage>,
    on_disk: LocalCredentials,
    token_key: Option<Secret>,
    token_secrets: TokenSecretCache,
}

/// The credentials and ACLs in all records on disk, committed or not, and the end offset of those records.
pub struct LocalCredentials {
    image: Image,
    end: Offset,
    /// False for a disk that has not received the first records of its cluster.
    pub is_bootstrapped: bool,
}

impl LocalCredentials {
    /// No credentials.
    pub fn nothing() -> LocalCredentials {
        LocalCredentials { image: Image::empty(), end: 0, is_bootstrapped: false }
    }

    /// An image with nothing but these.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// Reads the records after an image that ends at `from`. They are in the log, or, if no leader has written them
    /// there yet, in the file that `storage format` wrote for the first one.
    pub fn read(
        image: &Image,
        from: Offset,
        log: &LogReader,
        bootstrap: &[MetadataRecord],
    ) -> Result<LocalCredentials, StorageError> {
        // Keeps only the credentials, not the rest of a large image.
        let mut kept = Image::empty();
        kept.acls = image.acls.clone();
        kept.scram = image.scram.clone();
        kept.delegation_tokens = image.delegation_tokens.clone();
        let mut end = from;
        let mut is_bootstrapped = from > 0 && image.features.has_metadata_version();
        // Half of the ACLs in a transaction can deny what all of them allow.
        let mut in_transaction = None;
        loop {
            let bytes = log.read(end.max(log.log_start()), READ_BYTES)?;
            if bytes.is_empty() {
                break;
            }
            for batch in batches(bytes) {
                let wrong = |why: String| {
                    StorageError::Invalid(format!("the log is not readable at offset {end}: {why}"))
                };
                let batch = batch.map_err(|error| wrong(error.to_string()))?;
                let records = if batch.is_control() { None } else { Some(batch.records()) };
                for record in records.into_iter().flatten() {
                    let record = record.map_err(|error| wrong(error.to_string()))?;
                    // The node reports unreadable records when it applies them.
                    if let Some(value) = record.value
                        && let Ok((record, _)) = MetadataRecord::decode_framed(value)
                    {
                        keep(in_transaction.as_mut().unwrap_or(&mut kept), &record);
                        match record {
                            MetadataRecord::BeginTransaction(_) => {
                                in_transaction = Some(kept.clone())
                            }
                            MetadataRecord::AbortTransaction(_) => in_transaction = None,
                            MetadataRecord::EndTransaction(_) => {
                                kept = in_transaction.take().unwrap_or(kept);
                                is_bootstrapped = true;
                            }
                            _ => is_bootstrapped |= in_transaction.is_none(),
                        }
                    }
                }
                end = batch.last_offset() + 1;
            }
        }
        if !is_bootstrapped {
            bootstrap.iter().for_each(|record| keep(&mut kept, record));
        }
        Ok(LocalCredentials { image: kept, end: end.max(1), is_bootstrapped })
    }
}

fn keep(image: &mut Image, record: &MetadataRecord) {
    use MetadataRecord::{
        AccessControlEntry, DelegationToken, RemoveAccessControlEntry, RemoveDelegationToken,
        RemoveUserScramCredential, UserScramCredential,
    };
    if matches!(
        record,
        UserScramCredential(_)
            | RemoveUserScramCredential(_)
            | DelegationToken(_)
            | RemoveDelegationToken(_)
            | AccessControlEntry(_)
            | RemoveAccessControlEntry(_)
    ) {
        // The node reports invalid records. They do not change any credential.
        let _ = image.apply(record);
    }
}

impl ImageCredentials {
    /// The credentials on disk are used until the published image contains their last offset, or has caught up. `token_key` is
    /// `delegation.token.secret.key`.
    pub fn new(
        published: watch::Receiver<PublishedImage>,
        on_disk: LocalCredentials,
        token_key: Option<Secret>,
    ) -> ImageCredentials {
        let token_secrets = TokenSecretCache::default();
        ImageCredentials { published, on_disk, token_key, token_secrets }
    }

    fn image(&self) -> Image {
        let published = self.published.borrow();
        // A leader may have truncated the end of the log, and an idle one never writes that much again.
        let is_behind = published.offset < self.on_disk.end && !published.has_caught_up;
        if is_behind || !published.image.features.has_metadata_version() {
            self.on_disk.image.clone()
        } else {
            published.image.clone()
        }
    }
}

impl Credentials for ImageCredentials {
    fn scram(&self, hash: Hash, user: &str) -> Option<ScramSecret> {
        let mechanism = match hash {
            Hash::Sha256 => ScramMechanism::Sha256,
            Hash::Sha512 => ScramMechanism::Sha512,
        };
        let image = self.image();
        let found = image.scram.get(mechanism, user).filter(|it| !is_too_large(it))?;
        Some(ScramSecret {
            salt: found.salt.clone(),
            stored_key: found.stored_key.clone(),
            server_key: found.server_key.clone(),
            iterations: u32::try_from(found.iterations).ok()?,
        })
    }

    /// The password of a token is the base64 of its HMAC, which every node calculates itself (KIP-48).
    fn token(&self, id: &str) -> Option<TokenSecret> {
        let image = self.image();
        let token = image.delegation_tokens.get(id)?;
        let (kind, name) = token.owner.split_once(':')?;
        Some(TokenSecret::new(
            &token_hmac(self.token_key.as_ref()?.reveal(), id),
            (kind.to_owned(), name.to_owned()),
            token.expiration_timestamp_ms,
        ))
    }

    fn token_secrets(&self) -> Option<&TokenSecretCache> {
        Some(&self.token_secrets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{NodeId, Prng};
    use quorate_protocol::batch::{encode_control_batch, encode_data_batch};
    use quorate_protocol::control::ControlRecord;
    use quorate_protocol::records::{FeatureLevelRecord, UserScramCredentialRecord};
    use quorate_storage::{
        Disk, FormatSpec, MemDisk, NodeDir, NodeDirConfig, format, open_node_dir,
    };
    use std::sync::Arc;

    fn empty_dir() -> NodeDir {
        let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
        format(&disk, &FormatSpec::new("c", NodeId(1), "/a"), 0, &mut Prng::new(1)).unwrap();
        let config = NodeDirConfig {
            root: "/a".into(),
            other_roots: Vec::new(),
            node_id: NodeId(1),
            cluster_id: None,
            log: Default::default(),
        };
        open_node_dir(disk, &config, &mut Prng::new(1), 0).unwrap()
    }

    fn user() -> MetadataRecord {
        UserScramCredentialRecord { name: "c".into(), mechanism: 1, ..Default::default() }.into()
    }

    #[test]
    fn transaction_counts_only_when_it_has_ended() {
        let begin = || MetadataRecord::BeginTransaction(Default::default());
        let abort = MetadataRecord::AbortTransaction(Default::default());
        let end = MetadataRecord::EndTransaction(Default::default());
        let mut dir = empty_dir();
        for (offset, record) in (0..).zip([begin(), user(), abort, begin(), user(), end]) {
            let batch = encode_data_batch(offset, 1, 0, &[record.encode_framed(0).unwrap()]);
            dir.log.append(&batch, 0).unwrap();
            let read = LocalCredentials::read(&Image::empty(), 0, &dir.reader, &[]).unwrap();
            assert_eq!(read.image.scram.get(ScramMechanism::Sha256, "c").is_some(), offset == 5);
        }
    }

    #[test]
    fn deleted_user_is_gone_after_a_truncation() {
        let mut on_disk = LocalCredentials { end: 2_000, ..LocalCredentials::nothing() };
        keep(&mut on_disk.image, &user());
        let (name, mut image) = ("metadata.version".into(), Image::empty());
        image
            .apply(&FeatureLevelRecord { name, feature_level: 21, ..Default::default() }.into())
            .unwrap();
        let (core, published) =
            watch::channel(PublishedImage { image, offset: 10, has_caught_up: false });
        let credentials = ImageCredentials::new(published, on_disk, None);
        assert!(credentials.scram(Hash::Sha256, "c").is_some());
        core.send_modify(|it| it.has_caught_up = true);
        assert!(credentials.scram(Hash::Sha256, "c").is_none());
    }

    #[test]
    fn login_copies_no_large_salt() {
        for (bytes, is_known) in [(SALT_MAX_BYTES, true), (SALT_MAX_BYTES + 1, false)] {
            let (name, salt) = ("c".into(), vec![7; bytes].into());
            let user = UserScramCredentialRecord { name, mechanism: 1, salt, ..Default::default() };
            let mut on_disk = LocalCredentials::nothing();
            keep(&mut on_disk.image, &user.into());
            let published =
                PublishedImage { image: Image::empty(), offset: 0, has_caught_up: false };
            let credentials = ImageCredentials::new(watch::channel(published).1, on_disk, None);
            assert_eq!(credentials.scram(Hash::Sha256, "c").is_some(), is_known);
        }
    }

    /// The first leader has crashed after its first batch, or within the transaction of the bootstrap records.
    #[test]
    fn formatted_users_count_until_the_log_has_the_bootstrap_records() {
        let (mut dir, bootstrap) = (empty_dir(), [user()]);
        let knows_user = || {
            let read = LocalCredentials::read(&Image::empty(), 0, &dir.reader, &bootstrap).unwrap();
            read.image.scram.get(ScramMechanism::Sha256, "c").is_some()
        };
        let (voters, granting_voters) = (vec![NodeId(1)], vec![NodeId(1)]);
        let first = ControlRecord::LeaderChange { leader_id: NodeId(1), voters, granting_voters };
        dir.log.append(&encode_control_batch(0, 1, 0, &[first]), 0).unwrap();
        assert!(knows_user());
        for (offset, record, is_known) in [
            (1, MetadataRecord::BeginTransaction(Default::default()), true),
            (2, MetadataRecord::FeatureLevel(Default::default()), true),
            (3, MetadataRecord::EndTransaction(Default::default()), false),
        ] {
            let batch = encode_data_batch(offset, 1, 0, &[record.encode_framed(0).unwrap()]);
            dir.log.append(&batch, 0).unwrap();
            assert_eq!(knows_user(), is_known, "{offset}");
        }
    }
}

#[cfg(test)]
#[test]
fn password_must_fit_both_keys() {
    let salted = Hash::Sha256.salted("pw", b"salt", 1);
    let secret = ScramSecret::of_salted(Hash::Sha256, &salted, Vec::new(), 1);
    let right = ScramCredential {
        salt: b"salt".to_vec(),
        stored_key: secret.stored_key,
        server_key: secret.server_key,
        iterations: 1,
    };
    let fits = |it: &ScramCredential| is_password(ScramMechanism::Sha256, "pw", it);
    assert!(fits(&right));
    assert!(!fits(&ScramCredential { server_key: right.stored_key.clone(), ..right.clone() }));
    assert!(!fits(&ScramCredential { iterations: 0, ..right }));
}
