use crate::KStr;
use crate::header::HEADER_ELEMENTS_MAX;
use crate::messages::DefaultPrincipalData;
use crate::wire::{Message, Reader, WireError, Writer};
use bytes::Bytes;

/// The principal of a request, in the form that an Envelope contains.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Principal {
    /// `User`, unless a plug-in says otherwise.
    pub kind: KStr,
    /// The name.
    pub name: KStr,
    /// Whether it authenticated with a delegation token.
    pub token_authenticated: bool,
}

impl Principal {
    /// `User:ANONYMOUS`, every client on a listener without authentication.
    pub fn anonymous() -> Principal {
        Principal {
            kind: KStr::from_static("User"),
            name: KStr::from_static("ANONYMOUS"),
            token_authenticated: false,
        }
    }

    /// Reads what Kafka's default principal builder writes: an int16 version, then the data.
    pub fn decode(bytes: Bytes) -> Result<Principal, WireError> {
        let mut r = Reader::new(bytes).with_elements_at_most(HEADER_ELEMENTS_MAX);
        let version = r.i16()?;
        let data = DefaultPrincipalData::decode(&mut r, version)?;
        r.finish()?;
        Ok(Principal {
            kind: data.r#type,
            name: data.name,
            token_authenticated: data.token_authenticated,
        })
    }

    /// Writes what [`Principal::decode`] reads.
    pub fn encode(&self) -> Result<Bytes, WireError> {
        let version = *DefaultPrincipalData::VERSIONS.end();
        let mut w = Writer::new();
        w.i16(version);
        let data = DefaultPrincipalData {
            r#type: self.kind.clone(),
            name: self.name.clone(),
            token_authenticated: self.token_authenticated,
            ..Default::default()
        };
        data.encode(&mut w, version)?;
        Ok(w.into_bytes())
    }
}

impl std::fmt::Display for Principal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// Each field takes sixteen times its size in memory, and nobody has been authorized yet.
#[cfg(test)]
#[test]
fn principal_with_many_unknown_fields_is_refused() {
    let with_fields = |count: u32| {
        let (mut data, mut w) = (DefaultPrincipalData::default(), Writer::new());
        (0..count).for_each(|tag| data.unknown_tags.insert(tag, Bytes::new()));
        w.i16(0);
        data.encode(&mut w, 0).expect("it is valid");
        Principal::decode(w.into_bytes())
    };
    assert!(with_fields(10).is_ok());
    assert!(with_fields(1_000).is_err());
}
