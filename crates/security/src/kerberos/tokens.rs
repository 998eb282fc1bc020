//! The tokens of GSSAPI (RFC 4121): the frame around Kerberos's messages, and signed data.

use super::der::{self, Der};
use super::key::{Key, Usage};
use subtle::ConstantTimeEq;

/// The encoded object identifier of Kerberos 5: 1.2.840.113554.1.2.2.
const KERBEROS: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// The ids of tokens.
pub(super) const REQUEST: [u8; 2] = [1, 0];
pub(super) const REPLY: [u8; 2] = [2, 0];
const WRAP: [u8; 2] = [5, 4];
/// The checksum type of authenticators that were made for GSSAPI.
pub(super) const CHECKSUM_TYPE: u32 = 0x8003;
const SENT_BY_SERVER: u8 = 1;
const SERVERS_SUBKEY: u8 = 4;

pub(super) fn frame(id: [u8; 2], message: &[u8]) -> Vec<u8> {
    der::application(0, &[KERBEROS, &id, message].concat())
}

pub(super) fn unframe(id: [u8; 2], token: &[u8]) -> Option<&[u8]> {
    Der(token).application(0)?.0.strip_prefix(KERBEROS)?.strip_prefix(&id)
}

/// The checksum field of a client's authenticator: no channel bindings, mutual authentication, and integrity.
pub(super) fn context_flags() -> (u32, Vec<u8>) {
    const MUTUAL: u32 = 2;
    const INTEGRITY: u32 = 32;
    let flags = (MUTUAL | INTEGRITY).to_le_bytes();
    (CHECKSUM_TYPE, [&16u32.to_le_bytes()[..], &[0; 16], &flags].concat())
}

/// Who signs a token.
#[derive(Clone, Copy)]
pub(super) enum Sender {
    Client,
    Server,
}

/// The key on which both sides have agreed. Each side signs exactly one token with it, so there is no order to check.
pub(super) struct Context {
    pub key: Key,
    pub is_servers_subkey: bool,
    /// The number of this side's token.
    pub sequence: u32,
}

impl Context {
    /// Signs data without encrypting it.
    pub fn wrap(&self, sender: Sender, data: &[u8]) -> Vec<u8> {
        let sequence = u64::from(self.sequence).to_be_bytes();
        let (start, checksum) = self.sign(sender, data, &sequence);
        let length = (checksum.len() as u16).to_be_bytes();
        [&start[..], &length, &[0, 0], &sequence, data, &checksum].concat()
    }

    /// The data of a token, if `sender` signed it.
    pub fn verify(&self, sender: Sender, token: &[u8]) -> Option<Vec<u8>> {
        let (header, body) = token.split_first_chunk::<16>()?;
        let number = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
        let (checksum_bytes, rotation) = (number(4), number(6).checked_rem(body.len())?);
        let mut data = body.to_vec();
        data.rotate_left(rotation);
        let checksum = data.split_off(body.len().checked_sub(checksum_bytes)?);
        let (start, expected) = self.sign(sender, &data, &header[8..]);
        (header.starts_with(&start) && bool::from(expected.ct_eq(&checksum))).then_some(data)
    }

    /// The start of the token's header, and its checksum.
    fn sign(&self, sender: Sender, data: &[u8], sequence: &[u8]) -> ([u8; 4], Vec<u8>) {
        let (direction, usage) = match sender {
            Sender::Client => (0, Usage::ClientWrap),
            Sender::Server => (SENT_BY_SERVER, Usage::ServerWrap),
        };
        let flags = direction | if self.is_servers_subkey { SERVERS_SUBKEY } else { 0 };
        let start = [WRAP[0], WRAP[1], flags, 0xff];
        (start, self.key.checksum(usage, &[data, &start, &[0; 4], sequence].concat()).1)
    }
}
