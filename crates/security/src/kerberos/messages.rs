//! The messages between a client and a service (RFC 4120, 5.3 and 5.5). The numbers of fields are the RFC's.

use super::der::{self, Der};
use super::key::{Encrypted, Key, Usage};
use super::name::Name;

pub(super) const VERSION: u32 = 5;
const TICKET: u32 = 1;
const AUTHENTICATOR: u32 = 2;
const TICKET_CONTENT: u32 = 3;
const AP_REQUEST: u32 = 14;
const AP_REPLY: u32 = 15;
const AP_REPLY_CONTENT: u32 = 27;
const MUTUAL_REQUIRED: u32 = der::flag(2);
const INVALID: u32 = der::flag(7);
const TRANSITED_POLICY_CHECKED: u32 = der::flag(12);

/// A ticket as its owner holds it, with the session key.
pub struct Credential {
    pub(super) client: Name,
    pub(super) service: Name,
    pub(super) ticket: Vec<u8>,
    pub(super) key: Key,
    /// When the ticket expires, in seconds since 1970.
    pub ends: i64,
    /// When the client's principal or key expires, in seconds since 1970, if the KDC has said so.
    pub(super) client_ends: Option<i64>,
}

/// `AP-REQ`: a ticket, and the proof that the sender has its session key. Nothing in it is verified.
pub(super) struct ApRequest<'a> {
    pub wants_reply: bool,
    pub service: Name,
    pub ticket: Encrypted<'a>,
    pub authenticator: Encrypted<'a>,
}

impl<'a> ApRequest<'a> {
    pub fn decode(bytes: &'a [u8]) -> Option<ApRequest<'a>> {
        let request = Der(bytes).application(AP_REQUEST)?;
        if (request.field(0)?.number()?, request.field(1)?.number()?) != (VERSION, AP_REQUEST) {
            return None;
        }
        let ticket = request.field(3)?.application(TICKET)?;
        Some(ApRequest {
            wants_reply: request.field(2)?.flags()? & MUTUAL_REQUIRED != 0,
            service: Name::decode(ticket, 1)?,
            ticket: Encrypted::decode(ticket.field(3)?)?,
            authenticator: Encrypted::decode(request.field(4)?)?,
        })
    }

    /// `authenticator` is already encrypted.
    pub fn encode(ticket: &[u8], authenticator: Vec<u8>, wants_reply: bool) -> Vec<u8> {
        let fields = der::fields([
            (0, der::number(VERSION)),
            (1, der::number(AP_REQUEST)),
            (2, der::flags(if wants_reply { MUTUAL_REQUIRED } else { 0 })),
            (3, ticket.to_vec()),
            (4, authenticator),
        ]);
        der::application(AP_REQUEST, &fields)
    }
}

/// `EncTicketPart`: what the KDC tells the service.
pub(super) struct Ticket {
    pub client: Name,
    /// `None` if its type is not supported.
    pub key: Option<Key>,
    pub starts: i64,
    pub ends: i64,
    /// A postdated ticket that the KDC has not validated.
    pub is_invalid: bool,
    /// It came through other realms, and the KDC has not checked that they are trusted.
    pub has_unchecked_path: bool,
}

impl Ticket {
    pub fn decode(plain: &[u8]) -> Option<Ticket> {
        let ticket = Der(plain).application(TICKET_CONTENT)?;
        let flags = ticket.field(0)?.flags()?;
        let path = ticket.field(4)?.field(1)?.bytes()?;
        Some(Ticket {
            client: Name::decode(ticket, 2)?,
            key: Key::decode(ticket.field(1)?),
            starts: ticket.field(6).or(ticket.field(5))?.time()?,
            ends: ticket.field(7)?.time()?,
            is_invalid: flags & INVALID != 0,
            has_unchecked_path: !path.is_empty() && flags & TRANSITED_POLICY_CHECKED == 0,
        })
    }
}

/// What a client encrypts with the session key, once for each use of a ticket.
pub(super) struct Authenticator {
    pub client: Name,
    /// Type and bytes.
    pub checksum: (u32, Vec<u8>),
    /// Seconds and microseconds.
    pub time: (i64, u32),
    pub subkey: Option<Key>,
    pub sequence: u32,
}

impl Authenticator {
    pub fn decode(plain: &[u8]) -> Option<Authenticator> {
        let value = Der(plain).application(AUTHENTICATOR)?;
        let checksum = value.field(3)?;
        Some(Authenticator {
            client: Name::decode(value, 1)?,
            checksum: (checksum.field(0)?.number()?, checksum.field(1)?.bytes()?.to_vec()),
            time: (value.field(5)?.time()?, value.field(4)?.number()?),
            subkey: optional(value.field(6), Key::decode)?,
            sequence: optional(value.field(7), Der::number)?.unwrap_or(0),
        })
    }

    pub fn encrypt(&self, key: &Key, usage: Usage) -> Result<Vec<u8>, String> {
        let (kind, checksum) = &self.checksum;
        let fields = der::fields([
            (0, der::number(VERSION)),
            (1, der::text(&self.client.realm)),
            (2, self.client.encode()),
            (3, der::fields([(0, der::number(*kind)), (1, der::bytes(checksum))])),
            (4, der::number(self.time.1)),
            (5, der::time(self.time.0)),
            (6, self.subkey.as_ref().map(Key::encode).unwrap_or_default()),
            (7, der::number(self.sequence)),
        ]);
        key.encrypt(usage, &der::application(AUTHENTICATOR, &fields))
    }
}

/// `AP-REP`: the service proves that it could read the ticket.
pub(super) struct ApReply {
    /// The time of the authenticator.
    pub time: (i64, u32),
    pub subkey: Option<Key>,
    pub sequence: u32,
}

impl ApReply {
    pub fn decrypt(bytes: &[u8], key: &Key) -> Option<ApReply> {
        let encrypted = Encrypted::decode(Der(bytes).application(AP_REPLY)?.field(2)?)?;
        let plain = key.decrypt(Usage::ApReply, &encrypted)?;
        let value = Der(&plain).application(AP_REPLY_CONTENT)?;
        Some(ApReply {
            time: (value.field(0)?.time()?, value.field(1)?.number()?),
            subkey: optional(value.field(2), Key::decode)?,
            sequence: optional(value.field(3), Der::number)?.unwrap_or(0),
        })
    }

    pub fn encrypt(&self, key: &Key) -> Result<Vec<u8>, String> {
        let content = der::fields([
            (0, der::time(self.time.0)),
            (1, der::number(self.time.1)),
            (2, self.subkey.as_ref().map(Key::encode).unwrap_or_default()),
            (3, der::number(self.sequence)),
        ]);
        let encrypted =
            key.encrypt(Usage::ApReply, &der::application(AP_REPLY_CONTENT, &content))?;
        let fields = [(0, der::number(VERSION)), (1, der::number(AP_REPLY)), (2, encrypted)];
        Ok(der::application(AP_REPLY, &der::fields(fields)))
    }
}

/// Decodes a field that may be absent. The outer `None` means that it is malformed.
fn optional<'a, T>(field: Option<Der<'a>>, decode: fn(Der<'a>) -> Option<T>) -> Option<Option<T>> {
    field.map_or(Some(None), |it| decode(it).map(Some))
}
