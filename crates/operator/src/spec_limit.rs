//! Drops the spec of a tenant's resource that would take too much memory. An object of eight bytes takes 700 once it is parsed, so
//! one resource could cost more than the operator's pod has.

use crate::objects::Kind;
use kube::api::DynamicObject;

const START: &[u8] = b"\"spec\":{";
/// What follows [`START`] in place of a dropped spec.
const MARK: &[u8] = b"\"quorate.io/too-large\":true}";

/// Whether the spec of this resource was dropped.
pub fn is_too_large(object: &DynamicObject) -> bool {
    object.data["spec"]["quorate.io/too-large"] == true
}

/// Holds back each spec in a stream of JSON until it is known to be small enough.
pub struct SpecLimit {
    /// The most memory that a parsed spec may take, in bytes.
    limit: usize,
    /// How many bytes of [`START`] came last.
    matched: usize,
    open: Option<OpenSpec>,
}

struct OpenSpec {
    /// Its arrays and objects that have not ended, with itself.
    depth: usize,
    /// About how much memory it takes once it is parsed.
    cost: usize,
    text: Vec<u8>,
}

impl SpecLimit {
    /// The limit for the response to a request with this path. Only the kinds that tenants write have one.
    pub fn for_path(path: &str) -> Option<SpecLimit> {
        let (_, in_namespace) = path.split_once("/apis/kafka.strimzi.io/v1/namespaces/")?;
        let plural = in_namespace.split('/').nth(1)?;
        // That is about 1,000 settings of a topic, and 2,000 rules of a user.
        let kib = [(Kind::KafkaTopic, 128), (Kind::KafkaRebalance, 512), (Kind::KafkaUser, 4096)];
        let (_, kib) = kib.into_iter().find(|(it, _)| it.resource().plural == plural)?;
        Some(SpecLimit { limit: kib * 1024, matched: 0, open: None })
    }

    /// Takes the next byte, and appends what may pass. `is_in_text`: a string is open after this byte.
    pub fn push(&mut self, byte: u8, is_in_text: bool, passed: &mut Vec<u8>) {
        let Some(spec) = &mut self.open else {
            passed.push(byte);
            self.matched = matched_after(START, self.matched, byte);
            if self.matched == START.len() && !is_in_text {
                self.open = Some(OpenSpec { depth: 1, cost: 0, text: Vec::new() });
            }
            return;
        };
        let (depth, cost) = match byte {
            _ if is_in_text => (spec.depth, 1),
            b'{' => (spec.depth + 1, 700),
            b'[' => (spec.depth + 1, 130),
            b'}' | b']' => (spec.depth - 1, 0),
            b',' => (spec.depth, 100),
            _ => (spec.depth, 1),
        };
        (spec.depth, spec.cost) = (depth, spec.cost.saturating_add(cost));
        let fits = spec.cost <= self.limit;
        spec.text.extend(fits.then_some(byte));
        if depth == 0 {
            passed.extend(if fits { &spec.text[..] } else { MARK });
            self.open = None;
        }
    }
}

/// How many bytes of a key have come last, if `matched` had before this byte. The key begins with a quotation mark.
pub fn matched_after(key: &[u8], matched: usize, byte: u8) -> usize {
    match key.get(matched) {
        Some(next) if *next == byte => matched + 1,
        _ => usize::from(byte == b'"'),
    }
}
