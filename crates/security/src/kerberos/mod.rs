//! Kerberos 5 (RFC 4120) as the SASL mechanism GSSAPI (RFC 4752, RFC 4121). A listener needs only its keytab. A client
//! gets its tickets from a KDC, on separate threads. Decision 0013 says which parts come from libraries.

mod acceptor;
mod conf;
mod der;
mod exchange;
mod files;
mod kdc;
mod key;
mod messages;
mod name;
mod own_keys;
mod refusals;
mod replays;
mod tickets;
mod tokens;

pub use acceptor::Acceptor;
pub use exchange::{GssapiClient, GssapiServer};
pub use messages::Credential;
pub use replays::ReplayCache;
pub use tickets::TicketSource;

use ring::rand::{SecureRandom, SystemRandom};
use std::time::{SystemTime, UNIX_EPOCH};

/// The largest token, and the largest response of a KDC. Active Directory's tickets have at most 48,000 bytes.
const MESSAGE_MAX_BYTES: usize = 64 * 1024;

/// Seconds since 1970, and the microseconds within that second.
fn unix_time(time: SystemTime) -> (i64, u32) {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    (i64::try_from(since.as_secs()).unwrap_or(i64::MAX), since.subsec_micros())
}

fn fill_random(bytes: &mut [u8]) -> Result<(), String> {
    SystemRandom::new().fill(bytes).map_err(|_| "the system provides no random bytes".to_owned())
}

/// A nonce or a sequence number. It has 31 bits, because some implementations read these as signed.
fn random_number() -> Result<u32, String> {
    let mut bytes = [0; 4];
    fill_random(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes) >> 1)
}
