//! The format of a line: one JSON object, with the fields in the order in which people read them.

use quorate_base::NodeId;
pub use quorate_base::utc_text as time;
use serde_json::{Value, json};

/// Values up to this length are never truncated.
const SHORT: usize = 64;

/// Names and values, in order.
pub type Fields = Vec<(&'static str, Value)>;

/// Size limit for a line about a change.
pub const CHANGE_BYTES_MAX: usize = 128 * 1024;
/// Size limit for a line that any client can cause.
pub const REFUSAL_BYTES_MAX: usize = 32 * 1024;

/// Writes a line with its line end, of about `bytes_max` at most. A value that needs more than half of the remaining
/// room is truncated and written as text.
pub fn write(fields: Fields, bytes_max: usize) -> Vec<u8> {
    let mut line = String::from("{");
    for (name, value) in fields {
        if line.len() > 1 {
            line.push(',');
        }
        let mut text = value.to_string();
        let room = bytes_max.saturating_sub(line.len()) / 2;
        if text.len() > room && text.len() > SHORT {
            // Quotes and backslashes become two characters.
            let shown = &text[..text.floor_char_boundary(room / 2)];
            text = json!({ "cut": shown, "bytes": text.len() }).to_string();
        }
        line.push_str(&format!("\"{name}\":{text}"));
    }
    line.push_str("}\n");
    line.into_bytes()
}

/// Whether [`write`] certainly truncates nothing.
pub fn fits(fields: &Fields, bytes_max: usize) -> bool {
    let bytes = fields.iter().map(|(name, value)| name.len() + value.to_string().len() + 4);
    bytes.sum::<usize>() <= bytes_max / 2
}

/// A line that the audit writes about itself.
pub fn note(now_ms: i64, node: NodeId, event: &'static str, more: Fields) -> Vec<u8> {
    let mut fields: Fields =
        vec![("time", json!(time(now_ms))), ("node", json!(node)), ("event", json!(event))];
    fields.extend(more);
    write(fields, REFUSAL_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_one_json_object() {
        let line =
            note(0, NodeId(3), "linesLost", vec![("count", json!(5)), ("text", json!("a\n\"b\""))]);
        let text = String::from_utf8(line).unwrap();
        assert!(text.starts_with("{\"time\":\"1970-01-01T00:00:00.000Z\",\"node\":3,"), "{text}");
        assert_eq!(text.matches('\n').count(), 1);
        let read: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(read["text"], "a\n\"b\"");
    }

    #[test]
    fn a_value_that_is_too_long_is_cut_and_the_others_are_there() {
        let long = "\"ü".repeat(100_000);
        let fields = vec![("a", json!(long)), ("b", json!([long])), ("c", json!("short"))];
        let line = write(fields, 10_000);
        assert!(line.len() < 10_000, "{}", line.len());
        let read: Value = serde_json::from_slice(&line).unwrap();
        assert!(read["a"]["cut"].as_str().unwrap().len() > 1000);
        assert_eq!(read["b"]["bytes"], 400_004);
        assert_eq!(read["c"], "short");
    }
}
