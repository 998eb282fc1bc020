//! The names of principals.

use super::der::{self, Der};
use std::fmt;

/// No name in a message has more components.
const COMPONENTS_MAX: usize = 8;
/// The name type NT-PRINCIPAL. Types are only hints (RFC 4120, 6.2).
const PRINCIPAL: u32 = 1;

/// `component/component@REALM`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Name {
    pub components: Vec<String>,
    pub realm: String,
}

impl Name {
    pub fn service(service: &str, host: &str, realm: &str) -> Name {
        Name { components: vec![service.to_owned(), host.to_owned()], realm: realm.to_owned() }
    }

    /// The service that issues tickets for `realm`, as the KDC of `known_in` calls it.
    pub fn ticket_granting(realm: &str, known_in: &str) -> Name {
        Name::service("krbtgt", realm, known_in)
    }

    /// Parses `principal` of the login module.
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Name, String> {
        let parts = text.rsplit_once('@').or(default_realm.map(|realm| (text, realm)));
        let (name, realm) = parts.ok_or_else(|| {
            format!("the principal {text} has no realm: add @REALM, or default_realm to krb5.conf")
        })?;
        let components = name.split('/').map(str::to_owned).collect();
        Ok(Name { components, realm: realm.to_owned() })
    }

    /// Reads the realm from this field of a message, and the components from the next.
    pub fn decode(message: Der<'_>, realm_field: u8) -> Option<Name> {
        let realm = message.field(realm_field)?.text()?.to_owned();
        let all = message.field(realm_field + 1)?.field(1)?.elements()?.take(COMPONENTS_MAX + 1);
        let components: Vec<String> =
            all.map(|it| it.text().map(str::to_owned)).collect::<Option<_>>()?;
        (1..=COMPONENTS_MAX).contains(&components.len()).then_some(Name { components, realm })
    }

    /// Encodes the components. The realm is always a separate field.
    pub fn encode(&self) -> Vec<u8> {
        let components = der::sequence(self.components.iter().map(|it| der::text(it)));
        der::fields([(0, der::number(PRINCIPAL)), (1, components)])
    }

    /// Compares names of services. Active Directory ignores their case.
    pub fn is_same_service(&self, other: &Name) -> bool {
        self.components.len() == other.components.len()
            && self.parts().zip(other.parts()).all(|(one, other)| one.eq_ignore_ascii_case(other))
    }

    /// The components, then the realm.
    pub fn parts(&self) -> impl Iterator<Item = &String> {
        self.components.iter().chain([&self.realm])
    }
}

/// Safe for a log, whoever chose the name.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whole = format!("{}@{}", self.components.join("/"), self.realm);
        write!(f, "{}", crate::shorten(&whole).escape_debug())
    }
}
