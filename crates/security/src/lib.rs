//! Authentication and encryption: TLS from Kafka's stores, principals from certificates, and both sides of the SASL
//! mechanisms. This crate opens no Kafka connections. TLS settings become `rustls` configurations, and a SASL mechanism
//! is a state machine that gets a token and returns one. It reads the files of stores, and OAUTHBEARER's keys and
//! tokens from files or over HTTP. It gets Kerberos tickets from a KDC. It also has the DNS lookups that these calls and other crates share.
#![forbid(unsafe_code)]

mod chains;
pub mod dn;
pub mod expiry;
pub mod files;
mod hang;
mod issuer;
mod jks;
mod jwks;
mod jwt;
pub mod kerberos;
mod key_choice;
mod log_limit;
pub mod names;
mod oauth;
pub mod outgoing;
mod refreshed;
mod reloading;
pub mod sasl;
pub mod stores;
mod subjects;
mod system_names;
pub mod tls;

pub use jwks::KeySet;
pub use jwt::{JwtError, JwtRules, VerifiedJwt};
pub use log_limit::LogLimit;
pub use oauth::{KeySource, TokenSource};
pub use quorate_config::{Secret, connection as settings};
pub use reloading::{RELOAD_INTERVAL, ReloadingTlsConfig};
pub use subjects::SubjectCheck;

/// Shortens an unverified name, so that clients cannot fill files with it.
fn shorten(name: &str) -> String {
    const CHARS_MAX: usize = 200;
    name.chars().take(CHARS_MAX).collect()
}
