//! TLS: the name for the certificate, and explanations of errors for operators.

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use std::io;

/// The name that the certificate of `host:port` must contain.
pub(crate) fn server_name(address: &str) -> io::Result<ServerName<'static>> {
    let name = ServerName::try_from(host_of(address).to_owned());
    name.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))
}

/// The host of `host:port`, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Explains a TLS error, with the setting that may fix it; `None` for other errors.
pub fn tls_fault(error: &io::Error, address: &str) -> Option<String> {
    use AlertDescription as Alert;
    let fault = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    Some(match fault {
        // A bad signature belongs to another authority of the same name, such as a renewed one.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "its certificate is not signed by an authority in ssl.truststore.location".to_owned(),
        rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected,
            ..
        }) if server_name(address).is_ok_and(|it| it != *expected) => {
            format!(
                "its certificate is not for {}: this address may belong to another cluster",
                expected.to_str()
            )
        }
        rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        ) => format!(
            "its certificate is not for the name {}: use a name that it has, or set \
             ssl.endpoint.identification.algorithm to nothing, which trusts it under any name",
            host_of(address)
        ),
        rustls::Error::AlertReceived(
            alert @ (Alert::CertificateRequired
            | Alert::NoCertificate
            | Alert::BadCertificate
            | Alert::UnsupportedCertificate
            | Alert::CertificateRevoked
            | Alert::CertificateExpired
            | Alert::CertificateUnknown
            | Alert::UnknownCA
            | Alert::AccessDenied
            | Alert::DecryptError),
        ) => format!(
            "it rejects this client's certificate, or requires one and got none ({alert:?}): ssl.keystore.location \
             must contain one that it trusts"
        ),
        rustls::Error::AlertReceived(alert) => format!(
            "it ended the handshake ({alert:?}): compare ssl.enabled.protocols and ssl.cipher.suites of both sides, \
             and check whether it requires a certificate (ssl.keystore.location)"
        ),
        other => other.to_string(),
    })
}
