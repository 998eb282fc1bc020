//! Messages that Kafka's own serializers wrote.

use bytes::Bytes;
use quorate_protocol::catalogue::{self, MessageInfo};
use std::io::Read as _;

/// One message as Kafka wrote it.
pub struct Vector {
    /// Its type.
    pub info: &'static MessageInfo,
    /// The version of its encoding.
    pub version: i16,
    /// Its body, without a header.
    pub bytes: Bytes,
}

/// All messages, in the file's order.
pub fn vectors() -> Vec<Vector> {
    let packed = include_bytes!("../fixtures/codec-vectors.txt.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).expect("readable fixture");
    text.lines().map(vector).collect()
}

fn vector(line: &str) -> Vector {
    let words: Vec<&str> = line.split(' ').collect();
    let [name, version, hex] = words[..] else { panic!("bad line {line:?}") };
    Vector {
        info: catalogue::find(name).unwrap_or_else(|| panic!("{name} is not supported")),
        version: version.parse().expect("a version"),
        bytes: unhex(hex),
    }
}

fn unhex(hex: &str) -> Bytes {
    let digits = hex.as_bytes().as_chunks::<2>().0.iter();
    digits.map(|d| u8::from_str_radix(std::str::from_utf8(d).unwrap(), 16).unwrap()).collect()
}
