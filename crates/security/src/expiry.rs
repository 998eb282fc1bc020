//! When a chain of certificates expires. Stores often keep former authorities, and a renewed one often keeps its name. So only the
//! signatures show which certificates a peer needs.

use x509_parser::prelude::{FromDer, X509Certificate, X509Error};

/// The end of the longest-lived path from the first certificate to a trusted one, in seconds since the Unix epoch. If there is
/// no such path, the peers trust something else, and each authority of the chain counts.
pub fn expires_seconds<C: AsRef<[u8]>>(chain: &[C], trusted: &[C]) -> Option<i64> {
    let (chain, trusted) = (parse(chain), parse(trusted));
    let renewed = |link: &X509Certificate<'_>| {
        chain.iter().filter(|it| it.subject() == link.subject()).map(end).max()
    };
    let own = end(chain.first()?);
    trusted_until(&chain, &trusted).or_else(|| chain.iter().filter_map(renewed).chain([own]).min())
}

/// Whether any path leads from the first certificate to a trusted one.
pub(crate) fn has_trusted_path<C: AsRef<[u8]>>(chain: &[C], trusted: &[C]) -> bool {
    trusted_until(&parse(chain), &parse(trusted)).is_some()
}

fn trusted_until(chain: &[X509Certificate<'_>], trusted: &[X509Certificate<'_>]) -> Option<i64> {
    let mut ends = vec![None; chain.len()];
    // Each round finds the paths with one more link.
    for _ in chain {
        for (at, link) in chain.iter().enumerate() {
            let issuers = trusted
                .iter()
                .map(|it| (it, Some(end(it))))
                .chain(chain.iter().zip(ends.iter().copied()).filter(|(it, _)| it.is_ca()));
            let best =
                issuers.filter_map(|(it, until)| until.filter(|_| has_signed(it, link))).max();
            ends[at] = best.map(|it| it.min(end(link)));
        }
    }
    *ends.first()?
}

/// With an unknown algorithm, the name decides.
fn has_signed(issuer: &X509Certificate<'_>, link: &X509Certificate<'_>) -> bool {
    issuer.subject() == link.issuer()
        && link.verify_signature(Some(issuer.public_key()))
            != Err(X509Error::SignatureVerificationError)
}

fn parse<C: AsRef<[u8]>>(all: &[C]) -> Vec<X509Certificate<'_>> {
    all.iter().filter_map(|it| Some(X509Certificate::from_der(it.as_ref()).ok()?.1)).collect()
}

fn end(certificate: &X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

#[cfg(test)]
#[test]
fn chain_expires_with_its_best_path() {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
    };
    let [former, root, issuing, namesake, node] = ["former", "root", "issuing", "issuing", "node"]
        .map(|name| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            (params, KeyPair::generate().unwrap())
        });
    let signed = |(params, key): &(CertificateParams, KeyPair), by: &(_, KeyPair), year| {
        let mut params = params.clone();
        params.not_after = date_time_ymd(year, 1, 1);
        params.signed_by(key, &Issuer::from_params(&by.0, &by.1)).unwrap().der().to_vec()
    };
    let (leaf, link) = (signed(&node, &issuing, 2050), signed(&issuing, &root, 2040));
    let (old_root, new_root) = (signed(&root, &root, 2030), signed(&root, &root, 2060));
    let (former_root, cross) = (signed(&former, &former, 2020), signed(&root, &former, 2060));
    let (renewed, other_key) = (signed(&issuing, &root, 2060), signed(&namesake, &root, 2060));
    let mut demoted = issuing;
    demoted.0.is_ca = IsCa::NoCa;
    let no_authority = signed(&demoted, &root, 2060);
    for (case, chain, trusted, year) in [
        ("nothing trusted", vec![&leaf, &link], vec![], 2040),
        ("root ends first", vec![&leaf, &link], vec![&old_root], 2030),
        ("renewed root", vec![&leaf, &link], vec![&old_root, &new_root], 2040),
        ("old root in the chain", vec![&leaf, &link, &old_root], vec![&new_root], 2040),
        ("cross-signed", vec![&leaf, &link, &cross], vec![&former_root, &new_root], 2040),
        ("link that may not issue", vec![&leaf, &link, &no_authority], vec![&new_root], 2040),
        ("renewed link", vec![&leaf, &link], vec![&new_root, &renewed], 2050),
        ("same name, other key", vec![&leaf, &link], vec![&new_root, &other_key], 2040),
    ] {
        assert_eq!(
            expires_seconds(&chain, &trusted),
            Some(date_time_ymd(year, 1, 1).unix_timestamp()),
            "{case}"
        );
    }
}
