//! Limits the search for a path from a peer's certificate to a trusted one.
//!
//! The peer chooses its intermediate certificates, and needs no key for them. `webpki` tries each path through them, and parses
//! all of them again at each step. Fifty made-up authorities keep it busy for seconds, and nothing can interrupt it.

use crate::tls::may_issue;
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

/// Java accepts chains of ten certificates (`jdk.tls.maxCertificateChainLength`).
const INTERMEDIATES_MAX: usize = 9;
/// An authority has two certificates while another one cross-signs it. Paths have at most six intermediates, so the search has
/// at most 127 steps.
const PER_SUBJECT_MAX: usize = 2;

/// A connection keeps its client's whole chain. The size is Java's limit (`jdk.tls.maxHandshakeMessageSize`).
const KEPT_MAX: usize = 32;
const KEPT_BYTES_MAX: usize = 32 * 1024;

/// Fails if a connection would need too much memory for these intermediates.
pub(crate) fn check_size(sent: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
    let (count, bytes) = (sent.len(), sent.iter().map(|it| it.len()).sum::<usize>());
    if count > KEPT_MAX || bytes > KEPT_BYTES_MAX {
        return Err(rustls::Error::General(format!(
            "the client has sent {count} certificates of authorities with {bytes} bytes. Allowed are {KEPT_MAX} with \
             {KEPT_BYTES_MAX} bytes: remove the unused ones from its key store"
        )));
    }
    Ok(())
}

/// The intermediates that the search may use. Leaving one out never makes a chain valid.
pub(crate) fn searched<'a>(sent: &[CertificateDer<'a>]) -> Vec<CertificateDer<'a>> {
    let mut kept: Vec<(Vec<u8>, &CertificateDer<'a>)> = Vec::new();
    for certificate in sent.iter().take(INTERMEDIATES_MAX).filter(|it| may_issue(it)) {
        let Ok(parsed) = EndEntityCert::try_from(certificate) else { continue };
        let same_subject = kept.iter().filter(|(subject, _)| subject == parsed.subject());
        if same_subject.count() < PER_SUBJECT_MAX && !kept.iter().any(|it| it.1 == certificate) {
            kept.push((parsed.subject().to_vec(), certificate));
        }
    }
    kept.into_iter().map(|(_, certificate)| certificate.clone()).collect()
}
