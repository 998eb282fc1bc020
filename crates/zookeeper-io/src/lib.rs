//! The ZooKeeper client of Quorate, for migrations to KRaft. [`Access`] reads Kafka's settings for TLS and the login. A
//! [`Session`] is one blocking connection. It has no watches and no ephemeral znodes, so it does not reconnect: after an
//! error of the connection, the caller opens another session.
#![forbid(unsafe_code)]

mod access;
mod connection;
mod digest_md5;
mod error;
mod jaas_file;
mod session;
mod wire;

pub use access::Access;
pub use error::{Error, Rejection};
pub use session::Session;
