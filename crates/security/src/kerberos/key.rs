//! Keys, and what is encrypted with them. All cryptography is `picky-krb`'s.

use super::der::{self, Der};
use picky_krb::crypto::CipherSuite;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// The supported encryption types, the strongest first.
const SUITES: [CipherSuite; 2] =
    [CipherSuite::Aes256CtsHmacSha196, CipherSuite::Aes128CtsHmacSha196];
/// Their names, for messages.
pub(super) const SUPPORTED: &str = "aes256-cts-hmac-sha1-96 or aes128-cts-hmac-sha1-96";

/// The numbers of the supported encryption types, the strongest first.
pub(super) fn supported_types() -> [u32; 2] {
    SUITES.each_ref().map(u32::from)
}

/// What a key is used for (RFC 4120, 7.5.1; RFC 4121, 2). Each use derives other keys from it.
#[derive(Clone, Copy)]
pub(super) enum Usage {
    Timestamp = 1,
    Ticket = 2,
    AsReply = 3,
    TgsChecksum = 6,
    TgsAuthenticator = 7,
    TgsReply = 8,
    Authenticator = 11,
    ApReply = 12,
    ServerWrap = 22,
    ClientWrap = 24,
}

/// A key of a supported type, with the right length.
#[derive(Clone)]
pub(super) struct Key {
    suite: CipherSuite,
    bytes: Zeroizing<Vec<u8>>,
}

/// `EncryptedData`.
pub(super) struct Encrypted<'a> {
    pub key_type: u32,
    pub key_version: Option<u32>,
    pub bytes: &'a [u8],
}

impl<'a> Encrypted<'a> {
    pub fn decode(value: Der<'a>) -> Option<Encrypted<'a>> {
        Some(Encrypted {
            key_type: value.field(0)?.number()?,
            key_version: value.field(1).and_then(Der::number),
            bytes: value.field(2)?.bytes()?,
        })
    }
}

impl Key {
    /// `None` for other types and lengths.
    pub fn new(key_type: u32, bytes: &[u8]) -> Option<Key> {
        let suite = SUITES.into_iter().find(|it| u32::from(it) == key_type)?;
        let fits = suite.cipher().key_size() == bytes.len();
        fits.then(|| Key { suite, bytes: Zeroizing::new(bytes.to_vec()) })
    }

    /// A random key of the same type.
    pub fn subkey(&self) -> Result<Key, String> {
        let mut key = self.clone();
        super::fill_random(&mut key.bytes)?;
        Ok(key)
    }

    pub fn decode(value: Der<'_>) -> Option<Key> {
        Key::new(value.field(0)?.number()?, value.field(1)?.bytes()?)
    }

    pub fn encode(&self) -> Vec<u8> {
        der::fields([(0, der::number(self.key_type())), (1, der::bytes(&self.bytes))])
    }

    pub fn key_type(&self) -> u32 {
        u32::from(&self.suite)
    }

    /// Returns an encoded `EncryptedData`.
    pub fn encrypt(&self, usage: Usage, plain: &[u8]) -> Result<Vec<u8>, String> {
        let encrypted = self.suite.cipher().encrypt(&self.bytes, usage as i32, plain);
        let encrypted = encrypted.map_err(|error| format!("cannot encrypt: {error}"))?;
        Ok(der::fields([(0, der::number(self.key_type())), (2, der::bytes(&encrypted))]))
    }

    /// `None` if the data was changed, or encrypted with another key.
    pub fn decrypt(&self, usage: Usage, data: &Encrypted<'_>) -> Option<Zeroizing<Vec<u8>>> {
        if data.key_type != self.key_type() {
            return None;
        }
        // The library's `decrypt` takes the same steps, but does not compare in constant time.
        let (cipher, usage) = (self.suite.cipher(), usage as i32);
        let opened = cipher.decrypt_no_checksum(&self.bytes, usage, data.bytes).ok()?;
        let plain = Zeroizing::new(opened.plaintext);
        let signed = Zeroizing::new([&opened.confounder[..], &plain[..]].concat());
        let expected = cipher.encryption_checksum(&self.bytes, usage, &signed).ok()?;
        bool::from(expected.ct_eq(&opened.checksum)).then_some(plain)
    }

    /// The type of the checksum, and its bytes.
    pub fn checksum(&self, usage: Usage, data: &[u8]) -> (u32, Vec<u8>) {
        let suite = self.suite.cipher().checksum_type();
        let checksum = suite.hasher().checksum(&self.bytes, usage as i32, data);
        (u32::from(suite), checksum.expect("the key has the right length"))
    }
}
