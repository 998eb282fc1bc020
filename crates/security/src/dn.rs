//! Converts distinguished names to text by RFC 2253, exactly like Java's `X500Principal.getName()`. This text is the
//! name of an SSL principal, and the input of `ssl.principal.mapping.rules`, so each blank counts.

use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer, X509Certificate, X509Name};

/// The keywords of RFC 2253; all other types are written as numbers.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.25", "DC"),
    ("0.9.2342.19200300.100.1.1", "UID"),
];

/// The subject of a certificate; `None` if the certificate cannot be read.
pub fn subject_of(certificate_der: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate_der).ok()?;
    Some(rfc2253(certificate.subject()))
}

/// The most specific part comes first, as RFC 2253 requires.
fn rfc2253(name: &X509Name<'_>) -> String {
    let parts: Vec<String> = name
        .iter_rdn()
        .map(|rdn| rdn.iter().map(attribute).collect::<Vec<_>>().join("+"))
        .collect();
    parts.into_iter().rev().collect::<Vec<_>>().join(",")
}

/// Decodes a value as Java 25 does; `None` if Java does not write its type as text. Java 17 reads all of them as UTF-8.
fn text_of(tag: Tag, bytes: &[u8]) -> Option<String> {
    Some(match tag {
        Tag::Utf8String => String::from_utf8_lossy(bytes).into_owned(),
        Tag::BmpString => String::from_utf16be_lossy(bytes),
        Tag::PrintableString | Tag::T61String | Tag::Ia5String | Tag::GeneralString => {
            bytes.iter().copied().map(char::from).collect()
        }
        _ => return None,
    })
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(number, _)| *number == oid).map(|(_, word)| *word);
    let value = attribute.attr_value();
    // A type without a keyword is written as a number, and its value as the hex of its encoding.
    match keyword.zip(text_of(value.tag(), value.data)) {
        Some((keyword, text)) => format!("{keyword}={}", escaped(&text)),
        None => format!("{}=#{}", keyword.unwrap_or(&oid), encoded(attribute)),
    }
}

fn encoded(attribute: &AttributeTypeAndValue<'_>) -> String {
    let value = attribute.attr_value();
    let mut bytes = vec![u8::try_from(value.tag().0).unwrap_or(0x1f)];
    let length = value.data.len();
    if length < 0x80 {
        bytes.push(length as u8);
    } else {
        let digits: Vec<u8> =
            length.to_be_bytes().into_iter().skip_while(|&byte| byte == 0).collect();
        bytes.push(0x80 | digits.len() as u8);
        bytes.extend(digits);
    }
    bytes.extend(value.data);
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An unescaped `=` would let a text such as `CN=admin` in another field pass for the name.
fn escaped(text: &str) -> String {
    let is_blank = |it: char| matches!(it, ' ' | '\r');
    let begin = text.len() - text.trim_start_matches(is_blank).len();
    let end = text.trim_end_matches(is_blank).len();
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if c == '\0' {
            out.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(c) || at < begin || at >= end {
            out.push('\\');
        }
        out.push(c);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};

    /// As printed by `X500Principal.getName()` of Java 21.
    #[test]
    fn text_is_escaped_as_in_java() {
        for (text, expected) in [
            ("a#b=c", "a\\#b\\=c"),
            ("  two  ", "\\ \\ two\\ \\ "),
            (" \r x \r", "\\ \\\r\\ x\\ \\\r"),
            ("nul\0x", "nul\\00x"),
            ("t\tab", "t\tab"),
            ("\u{e9}", "\u{e9}"),
            ("CN=admin,x", "CN\\=admin\\,x"),
        ] {
            assert_eq!(escaped(text), expected);
        }
    }

    /// As printed by Java 25.
    #[test]
    fn each_type_of_text_has_its_encoding() {
        for (tag, bytes, expected) in [
            (Tag::BmpString, &b"\0e\0v\0e\0_\0x"[..], "eve_x"),
            (Tag::T61String, b"M\xfcller", "M\u{fc}ller"),
            (Tag::Ia5String, b"M\xf6ller", "M\u{f6}ller"),
            (Tag::Utf8String, b"M\xc3\xbcller", "M\u{fc}ller"),
        ] {
            assert_eq!(text_of(tag, bytes).as_deref(), Some(expected));
        }
        assert_eq!(text_of(Tag::UniversalString, b"\0\0\0e"), None);
    }

    #[test]
    fn subject_is_written_by_rfc_2253() {
        let mut name = DistinguishedName::new();
        name.push(DnType::CountryName, "CH");
        name.push(DnType::OrganizationName, "Ex, Inc");
        name.push(DnType::CommonName, " broker 1");
        name.push(DnType::CustomDnType(vec![1, 2, 840, 113549, 1, 9, 1]), "a@b");
        let mut params = CertificateParams::default();
        params.distinguished_name = name;
        let key = KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap();
        let subject = subject_of(certificate.der()).unwrap();
        assert_eq!(subject, "1.2.840.113549.1.9.1=#0c03614062,CN=\\ broker 1,O=Ex\\, Inc,C=CH");
        assert_eq!(subject_of(b"no certificate"), None);
    }
}
