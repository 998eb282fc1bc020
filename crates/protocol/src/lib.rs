//! Kafka's wire format as Rust types: messages generated from our own schema, record batches, control records, metadata records,
//! errors, feature levels.
//!
//! The messages' layout is that of Apache Kafka (Apache-2.0). Their Rust code under `generated` comes from the text
//! files under `schema`; `cargo xtask codegen` makes it, `cargo xtask verify-schema` compares the schema with
//! Kafka's own published definitions.
#![forbid(unsafe_code)]

pub mod api;
pub mod batch;
pub mod catalogue;
pub mod control;
mod error_code;
pub mod features;
#[rustfmt::skip]
mod generated;
pub mod header;
mod kstr;
pub mod mutants;
pub mod own_tags;
mod principal;
mod record;
pub mod releases;
pub mod wire;

pub use api::{
    AnyRequest, AnyResponse, ApiKey, ControllerRequest, ErrorResponse, Request,
    controller_listener_apis,
};
pub use error_code::ErrorCode;
pub use generated::{messages, records};
pub use kstr::KStr;
pub use principal::Principal;
pub use record::MetadataRecord;
pub use wire::{
    ErrorCodes, Message, Reader, Struct, UnknownTags, WireError, Writer, decode_exact,
    encode_to_bytes,
};

/// Whether Kafka would refuse this as the name or host of a listener. Java also trims control characters.
pub fn is_blank(text: &str) -> bool {
    text.chars().all(|it| it <= ' ' || it.is_whitespace())
}
