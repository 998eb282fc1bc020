//! The shapes of Kerberos's ASN.1, on top of `asn1-rs`. Every structure is a sequence of numbered fields.
//!
//! Reading borrows from the input, and goes one level deeper only when the caller asks for a field. So neither the
//! lengths nor the nesting of the input decide how much memory or stack is used.

use time::{Date, OffsetDateTime};
use x509_parser::asn1_rs::{Any, Class, FromDer, Header, Length, Tag, ToDer};

/// Input that starts with an encoded value. Each method returns `None` if the value has another shape.
#[derive(Clone, Copy)]
pub(super) struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    fn content(self, class: Class, tag: Tag) -> Option<&'a [u8]> {
        let (_, value) = Any::from_der(self.0).ok()?;
        (value.class() == class && value.tag() == tag).then_some(value.data)
    }

    /// The content of `[APPLICATION number]`.
    pub fn application(self, number: u32) -> Option<Der<'a>> {
        self.content(Class::Application, Tag(number)).map(Der)
    }

    /// The elements of a sequence, up to the first malformed one.
    pub fn elements(self) -> Option<impl Iterator<Item = Der<'a>>> {
        let mut rest = self.content(Class::Universal, Tag::Sequence)?;
        Some(std::iter::from_fn(move || {
            let (after, _) = Any::from_der(rest).ok()?;
            Some(Der(std::mem::replace(&mut rest, after)))
        }))
    }

    /// The field `[number]` of a sequence. Fields are in ascending order, which limits the search.
    pub fn field(self, number: u8) -> Option<Der<'a>> {
        let mut candidates = self.elements()?.take(usize::from(number) + 1);
        candidates.find_map(|it| it.content(Class::ContextSpecific, Tag(number.into()))).map(Der)
    }

    /// A number of 32 bits. Implementations disagree on whether it has a sign.
    pub fn number(self) -> Option<u32> {
        let (_, value) = Any::from_der(self.0).ok()?;
        value.as_u32().or_else(|_| value.as_i32().map(i32::cast_unsigned)).ok()
    }

    pub fn bytes(self) -> Option<&'a [u8]> {
        self.content(Class::Universal, Tag::OctetString)
    }

    pub fn text(self) -> Option<&'a str> {
        std::str::from_utf8(self.content(Class::Universal, Tag::GeneralString)?).ok()
    }

    /// The first 32 flags. Test them with [`flag`].
    pub fn flags(self) -> Option<u32> {
        let bits = self.content(Class::Universal, Tag::BitString)?;
        Some(u32::from_be_bytes(bits.get(1..5)?.try_into().ok()?))
    }

    /// `YYYYMMDDHHMMSSZ`, as seconds since 1970.
    pub fn time(self) -> Option<i64> {
        let digits = self.content(Class::Universal, Tag::GeneralizedTime)?.strip_suffix(b"Z")?;
        if digits.len() != 14 || !digits.iter().all(u8::is_ascii_digit) {
            return None;
        }
        let pair = |at: usize| (digits[at] - b'0') * 10 + (digits[at + 1] - b'0');
        let year = i32::from(pair(0)) * 100 + i32::from(pair(2));
        let date = Date::from_calendar_date(year, pair(4).try_into().ok()?, pair(6)).ok()?;
        Some(date.with_hms(pair(8), pair(10), pair(12)).ok()?.assume_utc().unix_timestamp())
    }
}

/// The mask of a flag. Kerberos counts from the highest bit.
pub(super) const fn flag(number: u32) -> u32 {
    0x8000_0000 >> number
}

fn encode(class: Class, tag: Tag, content: &[u8]) -> Vec<u8> {
    let is_constructed = class != Class::Universal || tag == Tag::Sequence;
    let header = Header::new(class, is_constructed, tag, Length::Definite(content.len()));
    Any::new(header, content).to_der_vec().expect("a vector accepts every write")
}

pub(super) fn application(number: u32, content: &[u8]) -> Vec<u8> {
    encode(Class::Application, Tag(number), content)
}

pub(super) fn sequence(elements: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    encode(Class::Universal, Tag::Sequence, &elements.into_iter().flatten().collect::<Vec<_>>())
}

/// A sequence of numbered fields. Those with an empty encoding are absent.
pub(super) fn fields<const N: usize>(fields: [(u32, Vec<u8>); N]) -> Vec<u8> {
    let present = fields.iter().filter(|(_, value)| !value.is_empty());
    sequence(present.map(|(number, value)| encode(Class::ContextSpecific, Tag(*number), value)))
}

pub(super) fn number(number: u32) -> Vec<u8> {
    number.to_der_vec().expect("a vector accepts every write")
}

pub(super) fn bytes(bytes: &[u8]) -> Vec<u8> {
    encode(Class::Universal, Tag::OctetString, bytes)
}

pub(super) fn text(text: &str) -> Vec<u8> {
    encode(Class::Universal, Tag::GeneralString, text.as_bytes())
}

pub(super) fn flags(flags: u32) -> Vec<u8> {
    encode(Class::Universal, Tag::BitString, &[&[0][..], &flags.to_be_bytes()].concat())
}

pub(super) fn time(seconds: i64) -> Vec<u8> {
    let at = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let ((year, month, day), (hour, minute, second)) = (at.to_calendar_date(), at.to_hms());
    let text = format!("{year:04}{:02}{day:02}{hour:02}{minute:02}{second:02}Z", u8::from(month));
    encode(Class::Universal, Tag::GeneralizedTime, text.as_bytes())
}
