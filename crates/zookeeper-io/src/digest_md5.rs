//! The client's side of SASL DIGEST-MD5 (RFC 2831), without its encryption. It is ZooKeeper's only login with a password.

use md5::{Digest, Md5};

/// The service and the host, which are the same for all ZooKeeper servers.
pub(crate) const ZOOKEEPER_URI: &str = "zookeeper/zk-sasl-md5";

/// The answer to a challenge.
pub(crate) struct Answer {
    /// For the server.
    pub(crate) token: Vec<u8>,
    /// The response of a server that knows the password.
    pub(crate) expected: Vec<u8>,
}

/// Answers a challenge; `None` if it is not one of DIGEST-MD5. `own_nonce` must be fresh.
pub(crate) fn answer(
    challenge: &[u8],
    (user, password): (&str, &str),
    uri: &str,
    own_nonce: &str,
) -> Option<Answer> {
    let challenge = str::from_utf8(challenge).ok()?;
    // The values of ZooKeeper contain no commas.
    let field = |name: &str| {
        let mut fields = challenge.split(',').filter_map(|it| it.trim().split_once('='));
        fields.find(|(key, _)| *key == name).map(|(_, value)| value.trim_matches('"'))
    };
    let (realm, nonce) = (field("realm")?, field("nonce")?);
    let mut session = Md5::digest([user, realm, password].map(latin_1).join(&b':')).to_vec();
    session.extend(format!(":{nonce}:{own_nonce}").bytes());
    let proof = |method: &str| {
        let (session, target) = (md5(&session), md5(format!("{method}:{uri}").as_bytes()));
        md5(format!("{session}:{nonce}:00000001:{own_nonce}:auth:{target}").as_bytes())
    };
    let user = user.replace('\\', r"\\").replace('"', "\\\"");
    let token = format!(
        "charset=utf-8,username=\"{user}\",realm=\"{realm}\",nonce=\"{nonce}\",nc=00000001,cnonce=\"{own_nonce}\",\
         digest-uri=\"{uri}\",response={},qop=auth",
        proof("AUTHENTICATE")
    );
    Some(Answer { token: token.into(), expected: format!("rspauth={}", proof("")).into() })
}

/// The RFC hashes a text as ISO 8859-1 if that encoding has all its characters.
fn latin_1(text: &str) -> Vec<u8> {
    let bytes: Result<Vec<u8>, _> = text.chars().map(u8::try_from).collect();
    bytes.unwrap_or_else(|_| text.into())
}

fn md5(bytes: &[u8]) -> String {
    hex(&Md5::digest(bytes))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::answer;

    #[test]
    fn proofs_are_those_of_the_rfc() {
        let challenge =
            br#"realm="elwood.innosoft.com",nonce="OA6MG9tEQGm2hh",qop="auth",algorithm=md5-sess"#;
        let uri = "imap/elwood.innosoft.com";
        let found = answer(challenge, ("chris", "secret"), uri, "OA6MHXh6VqTrRk").unwrap();
        let token = String::from_utf8(found.token).unwrap();
        assert!(token.contains(",response=d388dad90d4bbd760a152321f2143af7,"), "{token}");
        assert_eq!(found.expected, b"rspauth=ea40f60335c427b5527b84dbabcdfffd");
        assert!(answer(b"", ("chris", "secret"), uri, "x").is_none());
    }
}
