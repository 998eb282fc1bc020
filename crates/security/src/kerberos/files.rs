//! MIT's binary files: keytabs, and the ticket caches that `kinit` writes.

use super::key::{Encrypted, Key, SUPPORTED, Usage};
use super::messages::Credential;
use super::name::Name;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use zeroize::Zeroizing;

/// At most this many keys are tried for one message.
const TRIED_KEYS_MAX: usize = 4;

/// The supported keys of one principal with their versions, the newest and strongest first. Never empty.
pub(super) struct Keytab(Vec<(u32, Key)>);

impl Keytab {
    pub fn read(path: &Path, principal: &Name) -> Result<Keytab, String> {
        let file = path.display();
        let bytes =
            crate::files::read(path).map_err(|e| format!("cannot read the keytab {file}: {e}"))?;
        let entries = keytab_entries(&Zeroizing::new(bytes))
            .ok_or_else(|| format!("{file} is not a keytab, or it is damaged; export it again"))?;
        if entries.iter().all(|(name, ..)| name != principal) {
            let names: BTreeSet<String> = entries.iter().map(|it| it.0.to_string()).collect();
            return Err(format!(
                "the keytab {file} has no key of {principal}, only of [{}]; correct principal or \
                 keyTab in sasl.jaas.config",
                Vec::from_iter(names).join(", ")
            ));
        }
        let own = entries.into_iter().filter(|(name, ..)| name == principal);
        let mut keys: Vec<_> = own.filter_map(|(_, version, key)| Some((version, key?))).collect();
        if keys.is_empty() {
            return Err(format!(
                "the keytab {file} has no key of {principal} with a supported encryption type; \
                 export it with {SUPPORTED}"
            ));
        }
        keys.sort_by_key(|(version, key)| Reverse((*version, key.key_type())));
        Ok(Keytab(keys))
    }

    pub fn newest_version(&self) -> u32 {
        self.0[0].0
    }

    /// Whether this has the newest version of the other keytab, but not its strongest key. The KDC encrypts tickets with that one.
    pub fn lacks_strongest_key_of(&self, other: &Keytab) -> bool {
        let ((version, own), (other_version, strongest)) = (&self.0[0], &other.0[0]);
        version == other_version && own.key_type() < strongest.key_type()
    }

    pub fn has_same_keys(&self, other: &Keytab) -> bool {
        let fingerprint =
            |(version, key): &(u32, Key)| (*version, key.checksum(Usage::TgsChecksum, &[]));
        self.0.iter().map(fingerprint).eq(other.0.iter().map(fingerprint))
    }

    pub fn keys_of(&self, version: u32) -> impl Iterator<Item = &Key> {
        self.0.iter().filter(move |it| it.0 == version).map(|(_, key)| key)
    }

    /// Tries the named version first, then the newest. Keytabs that were made from a password often have the right key
    /// under a wrong version.
    pub fn decrypt(&self, usage: Usage, data: &Encrypted<'_>) -> Option<Zeroizing<Vec<u8>>> {
        let mut keys: Vec<_> =
            self.0.iter().filter(|it| it.1.key_type() == data.key_type).collect();
        keys.sort_by_key(|(version, _)| Some(*version) != data.key_version);
        keys.iter().take(TRIED_KEYS_MAX).find_map(|(_, key)| key.decrypt(usage, data))
    }
}

/// Owner, version, and the key if its type is supported.
fn keytab_entries(bytes: &[u8]) -> Option<Vec<(Name, u32, Option<Key>)>> {
    let mut file = Reader(bytes.strip_prefix(&[5, 2])?);
    let mut entries = Vec::new();
    while !file.0.is_empty() {
        let size = file.number(4)?.cast_signed();
        let mut entry = Reader(file.take(size.unsigned_abs())?);
        match size {
            0 => break,
            // A deleted entry.
            ..0 => continue,
            1.. => {}
        }
        let name = entry.name(2)?;
        let _name_type_and_time = entry.take(8)?;
        let short_version = entry.number(1)?;
        let key = Key::new(entry.number(2)?, entry.counted(2)?);
        let version = entry.number(4).filter(|it| *it != 0).unwrap_or(short_version);
        entries.push((name, version, key));
    }
    Some(entries)
}

/// The ticket-granting ticket in a ticket cache that lasts longest.
pub(super) fn read_ticket_cache(path: &Path) -> Result<Credential, String> {
    let file = path.display();
    let remedy = format!("run kinit -c FILE:{file}");
    let bytes = crate::files::read(path)
        .map_err(|error| format!("cannot read the ticket cache {file}: {error}; {remedy}"))?;
    let all = cached_tickets(&Zeroizing::new(bytes))
        .ok_or_else(|| format!("{file} is not a ticket cache, or it is damaged; {remedy}"))?;
    let grants =
        |it: &Credential| it.service == Name::ticket_granting(&it.client.realm, &it.client.realm);
    all.into_iter().filter(grants).max_by_key(|it| it.ends).ok_or_else(|| {
        format!("{file} has no ticket-granting ticket with a session key of {SUPPORTED}; {remedy}")
    })
}

/// Reads version 4 of the format.
fn cached_tickets(bytes: &[u8]) -> Option<Vec<Credential>> {
    let mut file = Reader(bytes.strip_prefix(&[5, 4])?);
    let typed_name = |file: &mut Reader<'_>| file.take(4).and_then(|_| file.name(4));
    let _header = file.counted(2)?;
    let owner = typed_name(&mut file)?;
    let mut tickets = Vec::new();
    while !file.0.is_empty() {
        let (client, service) = (typed_name(&mut file)?, typed_name(&mut file)?);
        let key = Key::new(file.number(2)?, file.counted(4)?);
        let _login_and_start_times = file.take(8)?;
        let ends = file.number(4)?.into();
        let _renewal_time_and_flags = file.take(9)?;
        for _addresses_then_authorization_data in 0..2 {
            for _ in 0..file.number(4)? {
                let _type_and_value = (file.take(2)?, file.counted(4)?);
            }
        }
        let (ticket, _second_ticket) = (file.counted(4)?.to_vec(), file.counted(4)?);
        if let Some(key) = key.filter(|_| client == owner) {
            tickets.push(Credential { client, service, ticket, key, ends, client_ends: None });
        }
    }
    Some(tickets)
}

/// Both formats are big-endian. `width` is the number of bytes of a number or a length.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, bytes: u32) -> Option<&'a [u8]> {
        self.0.split_off(..usize::try_from(bytes).ok()?)
    }

    fn number(&mut self, width: u32) -> Option<u32> {
        Some(self.take(width)?.iter().fold(0, |sum, byte| (sum << 8) | u32::from(*byte)))
    }

    fn counted(&mut self, width: u32) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn name(&mut self, width: u32) -> Option<Name> {
        let count = self.number(width)?;
        let mut text = || Some(String::from_utf8_lossy(self.counted(width)?).into_owned());
        let realm = text()?;
        Some(Name { components: (0..count).map(|_| text()).collect::<Option<_>>()?, realm })
    }
}
