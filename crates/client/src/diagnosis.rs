//! Finds out why a listener closed a connection without a response. It tries a new connection with other settings, so
//! that the error can name the setting to change. If that does not help, the error is unchanged.

use crate::stream::Stream;
use crate::{ClientError, Connection, Options};
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::SaslHandshakeRequest;
use quorate_security::outgoing::ClientSecurity;
use quorate_security::sasl::Mechanism;
use rustls::{ClientConfig, RootCertStore};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A server that closes a connection at once also responds at once.
const PATIENCE: Duration = Duration::from_secs(3);

fn brief(options: &Options) -> Options {
    Options { request_timeout: options.request_timeout.min(PATIENCE), ..options.clone() }
}

/// Explains why a connection without TLS ended before the first response.
pub(crate) fn before_any_response(
    address: &str,
    at: SocketAddr,
    options: &Options,
    error: ClientError,
) -> ClientError {
    if !speaks_tls(address, at, options) {
        return error;
    }
    let why = "it only accepts TLS: set security.protocol to SSL or SASL_SSL, and ssl.truststore.location to the \
               authority of its certificate";
    ClientError::Tls { address: address.to_owned(), why: why.to_owned() }
}

/// A client that trusts no certificate gets a TLS error from a server with TLS, and another error from one without.
fn speaks_tls(address: &str, at: SocketAddr, options: &Options) -> bool {
    let provider = Arc::new(quorate_security::tls::cryptography());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let Ok(builder) = builder else { return false };
    let trusts_nobody =
        builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let Ok(socket) = Stream::dial(address, at, &brief(options)) else { return false };
    match Stream::secure(socket, address, Arc::new(trusts_nobody)) {
        Ok(_) => true,
        Err(error) => error
            .get_ref()
            .and_then(|it| it.downcast_ref::<rustls::Error>())
            .is_some_and(|it| !matches!(it, rustls::Error::InvalidMessage(_))),
    }
}

/// Explains why a TLS handshake ended without a TLS error.
pub(crate) fn within_handshake(
    address: &str,
    at: SocketAddr,
    options: &Options,
    error: ClientError,
) -> ClientError {
    let options = Options { security: ClientSecurity::plaintext(), ..brief(options) };
    if Connection::open(address, at, options).and_then(|mut it| it.greet()).is_err() {
        return error;
    }
    let why = "it does not use TLS: set security.protocol to PLAINTEXT or SASL_PLAINTEXT";
    ClientError::Tls { address: address.to_owned(), why: why.to_owned() }
}

/// Explains why a connection without a login got the server's versions, and was closed at the first other request.
pub(crate) fn before_login(
    address: &str,
    at: SocketAddr,
    options: &Options,
    error: ClientError,
) -> ClientError {
    let response = Connection::open(address, at, brief(options)).and_then(|mut it| {
        it.greet()?;
        let mechanism = Mechanism::Plain.name().into();
        it.call(SaslHandshakeRequest { mechanism, ..Default::default() })
    });
    let Ok(response) = response else { return error };
    if response.error_code == ErrorCode::IllegalSaslState.code() {
        return error;
    }
    let offered: Vec<&str> = response.mechanisms.iter().map(|it| it.as_str()).collect();
    let protocol = if options.security.tls.is_some() { "SASL_SSL" } else { "SASL_PLAINTEXT" };
    let why = format!(
        "it requires a login by {}: set security.protocol={protocol}, sasl.mechanism and sasl.jaas.config",
        offered.join(" or ")
    );
    ClientError::Login { address: address.to_owned(), why }
}
