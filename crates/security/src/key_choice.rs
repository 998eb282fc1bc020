//! Which key of a store to use, and which authorities to send with it. During a renewal, a JKS or PKCS#12 store has several of both.

use crate::expiry::{expires_seconds, has_trusted_path};
use rustls::pki_types::CertificateDer;
use std::cmp::Reverse;
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// A key's certificate, and then those of its authorities.
pub(crate) type Chain = Vec<CertificateDer<'static>>;

/// The side of a connection that a key is for. A JKS or PKCS#12 store may have one for each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Side {
    /// It accepts the connection.
    Server,
    /// It opens the connection.
    Client,
}

impl Side {
    fn is_allowed_by(self, leaf: &X509Certificate<'_>) -> bool {
        let usage = leaf.extended_key_usage().ok().flatten().map(|it| it.value);
        usage.is_none_or(|it| {
            it.any || if self == Side::Server { it.server_auth } else { it.client_auth }
        })
    }

    /// Prefers a key that allows this use, then one whose chain is valid now, as Java's PKIX manager does, and then one that the own
    /// trust store accepts. Of these, it takes the latest renewal of the first: peers might refuse another subject or issuer.
    pub(crate) fn choose<K>(
        self,
        mut keys: Vec<(K, Chain)>,
        trusted: &[CertificateDer<'static>],
    ) -> Option<(K, Chain)> {
        let leaves = keys.iter().enumerate().filter_map(|(index, (_, chain))| {
            Some((index, X509Certificate::from_der(chain.first()?).ok()?.1))
        });
        let (leaves, now) = (Vec::from_iter(leaves), ASN1Time::now().timestamp());
        let best = leaves.iter().min_by_key(|(index, leaf)| {
            let chain = &keys[*index].1;
            let ends = expires_seconds(chain, trusted);
            let is_valid = leaf.validity().is_valid() && ends >= Some(now);
            let flaws = (!self.is_allowed_by(leaf), !is_valid, !has_trusted_path(chain, trusted));
            let renewals = leaves
                .iter()
                .filter(|(_, it)| it.subject() == leaf.subject() && it.issuer() == leaf.issuer());
            (
                flaws,
                renewals.map(|(index, _)| *index).min(),
                Reverse((ends, leaf.validity().not_after)),
            )
        });
        // If no certificate can be parsed, the TLS library says what is wrong with the first.
        let best = best.map_or(0, |(index, _)| *index);
        (!keys.is_empty()).then(|| keys.swap_remove(best))
    }
}

/// The leaf and its issuers. A PKCS#12 store does not link them, and a renewed authority may have kept its name, or also its key.
pub(crate) fn chain_of<'a>(leaf: &'a [u8], others: impl Iterator<Item = &'a [u8]>) -> Chain {
    let parse = |der: &'a [u8]| Some((der, X509Certificate::from_der(der).ok()?.1));
    let mut others = Vec::from_iter(others.filter_map(parse));
    let (mut chain, mut last) = (vec![leaf.to_vec().into()], parse(leaf));
    while let Some((_, child)) = last.take().filter(|(_, it)| it.subject() != it.issuer()) {
        let named = others.iter().enumerate().filter(|(_, (_, it))| it.subject() == child.issuer());
        let issuer = named.clone().min_by_key(|(_, (_, it))| {
            // If no signature can be verified here, the peer may still know its algorithm.
            let has_not_signed = child.verify_signature(Some(it.public_key())).is_err();
            // A later certificate of another root is no renewal. Peers may not trust that root yet.
            let root = named.clone().position(|(_, (_, other))| other.issuer() == it.issuer());
            (has_not_signed, !it.validity().is_valid(), root, Reverse(it.validity().not_after))
        });
        last = issuer.map(|(index, _)| index).map(|index| others.remove(index));
        chain.extend(last.iter().map(|(der, _)| der.to_vec().into()));
    }
    chain
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
    use std::ops::Range;

    const EXPIRED: Range<i32> = 2000..2010;
    const OLD: Range<i32> = 2001..2090;
    const NEW: Range<i32> = 2020..2095;
    const LATER: Range<i32> = 2090..2099;

    /// A name with its key.
    struct Holder(CertificateParams, KeyPair);

    impl Holder {
        fn new(name: &str) -> Holder {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            Holder(params, KeyPair::generate().unwrap())
        }

        fn signed(&self, by: &Holder, years: Range<i32>) -> CertificateDer<'static> {
            let mut params = self.0.clone();
            params.not_before = date_time_ymd(years.start, 1, 1);
            params.not_after = date_time_ymd(years.end, 1, 1);
            params.signed_by(&self.1, &Issuer::from_params(&by.0, &by.1)).unwrap().der().clone()
        }
    }

    /// Checks that the first chain wins, in any order of the store.
    #[track_caller]
    fn assert_first_wins(mut chains: Vec<Chain>, trusted: &[CertificateDer<'static>]) {
        let wanted = chains[0].clone();
        for _ in 0..chains.len() {
            let keys = chains.iter().map(|it| ((), it.clone())).collect();
            assert!(Side::Server.choose(keys, trusted).unwrap().1 == wanted);
            chains.rotate_left(1);
        }
    }

    #[test]
    fn chain_has_the_latest_valid_renewal_of_its_authority() {
        let [root, other_root, issuing, node] =
            ["root", "other", "issuing", "node"].map(Holder::new);
        let leaf = node.signed(&issuing, NEW);
        let mut links = [NEW, EXPIRED, OLD, LATER].map(|years| issuing.signed(&root, years));
        let (wanted, cross) = (links[0].clone(), issuing.signed(&other_root, 2020..2098));
        for _ in 0..links.len() {
            let chain = chain_of(&leaf, links.iter().chain([&cross]).map(|it| &it[..]));
            assert!(chain == [leaf.clone(), wanted.clone()]);
            links.rotate_left(1);
        }
    }

    #[test]
    fn key_whose_authority_has_expired_gives_way() {
        let [root, old, new, node] = ["root", "old", "new", "node"].map(Holder::new);
        let chains = vec![
            vec![node.signed(&new, NEW), new.signed(&root, NEW)],
            vec![node.signed(&old, OLD), old.signed(&root, EXPIRED)],
        ];
        assert_first_wins(chains.clone(), &[root.signed(&root, OLD)]);
        assert_first_wins(chains, &[]);
    }

    #[test]
    fn untrusted_key_replaces_no_working_one() {
        let [root, other_root, node] = ["root", "other", "node"].map(Holder::new);
        let chains =
            [(&root, OLD), (&other_root, NEW)].map(|(by, years)| vec![node.signed(by, years)]);
        assert_first_wins(chains.into(), &[root.signed(&root, OLD)]);
    }

    #[test]
    fn age_does_not_choose_between_subjects() {
        let [root, node, former] = ["root", "node", "former"].map(Holder::new);
        let keys =
            [(&node, NEW), (&former, OLD)].map(|(it, years)| (it, vec![it.signed(&root, years)]));
        assert!(std::ptr::eq(Side::Server.choose(keys.into(), &[]).unwrap().0, &node));
    }
}
