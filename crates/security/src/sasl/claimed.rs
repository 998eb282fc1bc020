use super::{Mechanism, from_saslname, oauth};
use crate::{jwt, shorten};

/// The user name in the first token of a login. It is not verified, and is only for the audit of failed logins.
/// `subject_claim` is for OAUTHBEARER.
pub fn claimed_name(mechanism: Mechanism, token: &[u8], subject_claim: &str) -> Option<String> {
    let text = std::str::from_utf8(token).ok()?;
    let name = match mechanism {
        Mechanism::Plain => text.split('\0').nth(1)?.to_owned(),
        Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
            from_saslname(text.split(',').find_map(|field| field.strip_prefix("n="))?)?
        }
        Mechanism::OauthBearer if text.len() > jwt::UNVERIFIED_MAX_BYTES => return None,
        Mechanism::OauthBearer => jwt::claimed(oauth::bearer_token(text)?, subject_claim)?,
        // The name is encrypted: see `GssapiServer::claimed_name`.
        Mechanism::Gssapi => return None,
    };
    (!name.is_empty()).then(|| shorten(&name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Secret;
    use crate::sasl::{Hash, OauthClient, PlainClient, ScramClient};
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;

    #[test]
    fn claimed_name_contains_no_password() {
        let claimed = |mechanism, token: &[u8]| claimed_name(mechanism, token, "sub");
        let password = || Secret::new("pw");
        let plain = PlainClient::new("alice", password()).first();
        assert_eq!(claimed(Mechanism::Plain, &plain).as_deref(), Some("alice"));
        let scram = ScramClient::new(Hash::Sha256, "a,b", password(), &[1; 16], false).first();
        assert_eq!(claimed(Mechanism::ScramSha256, &scram).as_deref(), Some("a,b"));
        let claims = BASE64_URL_SAFE_NO_PAD.encode(br#"{"sub":"carol"}"#);
        let oauth = OauthClient::new(Secret::new(format!("e30.{claims}.x"))).first();
        assert_eq!(claimed(Mechanism::OauthBearer, &oauth).as_deref(), Some("carol"));
        for nonsense in [&b""[..], b"\xff", b"\0", b"n=", b"n,,n==2", b"\x01auth=Bearer x.y"] {
            for mechanism in Mechanism::ALL {
                assert_eq!(claimed(mechanism, nonsense), None, "{nonsense:?}");
            }
        }
        let long = PlainClient::new(&"ä".repeat(5000), password()).first();
        assert_eq!(claimed(Mechanism::Plain, &long).map(|it| it.chars().count()), Some(200));
    }
}
