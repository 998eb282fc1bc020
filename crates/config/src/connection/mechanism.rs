/// A supported SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Mechanism {
    /// RFC 4616.
    Plain,
    /// RFC 5802 with SHA-256.
    ScramSha256,
    /// RFC 5802 with SHA-512.
    ScramSha512,
    /// RFC 7628.
    OauthBearer,
    /// RFC 4752: Kerberos.
    Gssapi,
}

impl Mechanism {
    /// The value for this mechanism: that with the prefix `<mechanism>.`, or else the one without.
    pub(super) fn setting(self, get: super::Lookup<'_>, key: &str) -> Option<String> {
        get(&format!("{}.{key}", self.name().to_lowercase())).or_else(|| get(key))
    }

    /// All mechanisms.
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::ScramSha256,
        Mechanism::ScramSha512,
        Mechanism::OauthBearer,
        Mechanism::Gssapi,
    ];

    /// Its name in the protocol and in settings.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
            Mechanism::OauthBearer => "OAUTHBEARER",
            Mechanism::Gssapi => "GSSAPI",
        }
    }

    /// The mechanism with this name, which is case-sensitive.
    pub fn parse(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}
