//! Responses as plain text, for requests without `json=true`.

use serde_json::{Map, Value};
use std::fmt::Write;

/// One longer value does not widen the other rows. Rust panics for a width above 65,535.
const PADDING_MAX: usize = 200;

/// Lists of objects become tables. Anything else becomes lines in the format `name: value`.
pub(crate) fn plain_text(value: &Value) -> String {
    let mut text = String::new();
    match value {
        Value::Object(fields) => write_fields(fields, 0, &mut text),
        other => text.push_str(&cell(other)),
    }
    text.push('\n');
    text
}

fn write_fields(fields: &Map<String, Value>, depth: usize, text: &mut String) {
    let indent = "  ".repeat(depth);
    for (name, value) in fields.iter().filter(|(name, _)| *name != "version") {
        // Writing to a string cannot fail.
        let _ = match value {
            Value::Object(inner) if !inner.is_empty() => {
                let _ = writeln!(text, "{indent}{name}:");
                write_fields(inner, depth + 1, text);
                Ok(())
            }
            Value::Array(rows) if rows.iter().any(Value::is_object) => {
                let _ = writeln!(text, "{indent}{name}:");
                write_table(rows, &indent, text);
                Ok(())
            }
            // Messages are printed without their name.
            Value::String(message) if name == "message" || name == "errorMessage" => {
                writeln!(text, "{indent}{message}")
            }
            other => writeln!(text, "{indent}{name}: {}", cell(other)),
        };
    }
}

fn write_table(rows: &[Value], indent: &str, text: &mut String) {
    let mut columns: Vec<&str> = Vec::new();
    for row in rows.iter().filter_map(Value::as_object) {
        for name in row.keys() {
            if !columns.contains(&name.as_str()) {
                columns.push(name);
            }
        }
    }
    let mut lines = vec![columns.iter().map(|it| (*it).to_owned()).collect::<Vec<String>>()];
    lines.extend(rows.iter().map(|row| columns.iter().map(|name| cell(&row[*name])).collect()));
    let width =
        |column: usize| lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns.len()).map(|it| width(it).min(PADDING_MAX)).collect();
    for line in &lines {
        text.push_str(indent);
        for (value, width) in line.iter().zip(&widths) {
            let _ = write!(text, "  {value:>width$}");
        }
        text.push('\n');
    }
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Number(number) if number.is_f64() => {
            format!("{:.3}", number.as_f64().unwrap_or_default())
        }
        Value::Array(values) if values.iter().all(|it| !it.is_object()) => {
            format!("[{}]", values.iter().map(cell).collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn lists_become_tables_and_messages_stay_alone() {
        let value = json!({
            "message": "Done.",
            "brokers": [{ "Broker": 1, "DiskMB": 2.5 }, { "Broker": 10, "DiskMB": 1000.0 }],
            "version": 1,
        });
        let expected =
            "brokers:\n  Broker    DiskMB\n       1     2.500\n      10  1000.000\nDone.\n\n";
        assert_eq!(plain_text(&value), expected);
    }

    #[test]
    fn long_value_does_not_widen_other_rows() {
        let long = "x".repeat(70_000);
        let text = plain_text(&json!({ "tasks": [{ "Url": long }, { "Url": "short" }] }));
        assert!(text.contains(&long) && text.len() < 71_000);
    }
}
