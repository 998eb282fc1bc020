//! Removes from Kubernetes' responses what Kubernetes stores and our libraries cannot read. One such object would fail the whole
//! list of its kind, and any tenant can write one.

use crate::spec_limit::{SpecLimit, matched_after};
use bytes::Bytes;

/// `serde_json` reads 128 levels, and Kubernetes stores 10,000. No field that the operator reads is nearly this deep.
const DEPTH_MAX: usize = 64;
/// A write without this list keeps it. Its times come from clients, and may be impossible. The operator reads only that of Services.
const MANAGED_FIELDS: &[u8] = b"\"managedFields\":[";
/// What a list that is kept loses.
const TIME: &[u8] = b"\"time\":\"";
/// Stands for the depth of a text that is dropped.
const TEXT: usize = usize::MAX;

/// Replaces those arrays and objects with `null` in a stream of JSON. An empty list in a write would clear the managed fields.
#[derive(Default)]
pub struct Readable {
    depth: usize,
    /// The depth of the array or object that is dropped now.
    dropped: Option<usize>,
    is_in_text: bool,
    is_escaped: bool,
    /// How many bytes of [`MANAGED_FIELDS`] came last.
    matched: usize,
    /// The same for [`TIME`].
    matched_time: usize,
    keeps_managers: bool,
    /// The depth of the list that is kept now.
    managers: Option<usize>,
    specs: Option<SpecLimit>,
}

impl Readable {
    /// A filter for the response to a request with this path.
    pub fn for_path(path: &str) -> Readable {
        let keeps_managers =
            path.split('/').skip_while(|it| *it != "namespaces").nth(2) == Some("services");
        Readable { specs: SpecLimit::for_path(path), keeps_managers, ..Readable::default() }
    }

    /// The next part of the stream. It may end anywhere.
    pub fn filter(&mut self, part: &[u8]) -> Bytes {
        let mut kept = Vec::with_capacity(part.len());
        for byte in part {
            let was_dropping = self.dropped.is_some();
            self.follow(*byte);
            let readable = match (was_dropping, self.dropped) {
                (false, None) => std::slice::from_ref(byte),
                (false, Some(_)) => b"null",
                (true, _) => continue,
            };
            match &mut self.specs {
                Some(specs) => {
                    readable.iter().for_each(|it| specs.push(*it, self.is_in_text, &mut kept))
                }
                None => kept.extend(readable),
            }
        }
        kept.into()
    }

    fn follow(&mut self, byte: u8) {
        self.matched = matched_after(MANAGED_FIELDS, self.matched, byte);
        self.matched_time = matched_after(TIME, self.matched_time, byte);
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = self.is_in_text,
            b'"' => {
                self.is_in_text = !self.is_in_text;
                self.dropped.take_if(|it| *it == TEXT);
                if self.is_in_text && self.managers.is_some() && self.matched_time == TIME.len() {
                    self.dropped.get_or_insert(TEXT);
                }
            }
            _ if self.is_in_text => {}
            b'[' | b'{' => {
                self.depth += 1;
                let has_managers = self.matched == MANAGED_FIELDS.len();
                if has_managers && self.keeps_managers {
                    self.managers.get_or_insert(self.depth);
                }
                let is_unwanted = self.depth == DEPTH_MAX || (has_managers && !self.keeps_managers);
                if is_unwanted && self.dropped.is_none() {
                    self.dropped = Some(self.depth);
                }
            }
            b']' | b'}' => {
                self.dropped.take_if(|it| *it == self.depth);
                self.managers.take_if(|it| *it == self.depth);
                self.depth = self.depth.saturating_sub(1);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec_limit::is_too_large;
    use kube::api::DynamicObject;
    use serde_json::{Value, json};

    fn filtered(plural: &str, text: &str, part_length: usize) -> String {
        let mut filter =
            Readable::for_path(&format!("/apis/kafka.strimzi.io/v1/namespaces/kafkas/{plural}"));
        let parts = text.as_bytes().chunks(part_length).flat_map(|it| filter.filter(it));
        String::from_utf8(parts.collect()).unwrap()
    }

    #[test]
    fn only_deep_values_and_managed_fields_go() {
        let nested = |depth, inner| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
        let plain = format!(r#"{{"a\\":"\"managedFields\":[1]{}","ü":[{{}}]}}"#, "[".repeat(99));
        let managed = |inner| format!(r#"{{"managedFields":{inner},"name":"a"}}"#);
        let stream = [nested(500, r#""]""#), managed(r#"[{"time":"]\"","b":[]}]"#), plain.clone()];
        let wanted = [nested(DEPTH_MAX - 1, "null"), managed("null"), plain];
        for part_length in [1, 7, 10_000] {
            assert_eq!(filtered("kafkatopics", &stream.join("\n"), part_length), wanted.join("\n"));
        }
    }

    #[test]
    fn service_keeps_its_managers_without_their_times() {
        let service = |time| {
            format!(
                r#"{{"managedFields":[{{"time":{time},"manager":"a"}}],"labels":{{"time":"1"}}}}"#
            )
        };
        for part_length in [1, 7, 10_000] {
            assert_eq!(
                filtered("services", &service(r#""9999-\"]""#), part_length),
                service("null")
            );
        }
    }

    #[test]
    fn only_large_specs_of_tenants_go() {
        let object = |value: Value| {
            let metadata = json!({ "annotations": { "a": "\"spec\":{", "spec": ":{" } });
            json!({ "metadata": metadata, "spec": { "config": { "spec": value } }, "status": { "a": 1 } })
        };
        let small = object(json!({ "a": "}]\"{".repeat(1000) }));
        for large in
            [json!(vec![json!({ "": 0 }); 200]), json!(vec![0; 2000]), json!("x".repeat(140_000))]
        {
            let list = json!([object(large), small]).to_string();
            assert_eq!(filtered("kafkas/kafkatopics", &list, 7), list);
            let read: Vec<DynamicObject> =
                serde_json::from_str(&filtered("kafkatopics/a/status", &list, 7)).unwrap();
            assert!(is_too_large(&read[0]) && read[0].data["status"] == small["status"]);
            assert!(!is_too_large(&read[1]) && read[1].data["spec"] == small["spec"]);
        }
    }
}
