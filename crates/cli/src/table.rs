//! Text tables, as Kafka's tools print them.

use std::fmt::Write;

/// Each row on a line of its own, cells filled up to the widest of their column.
pub fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let mut text = String::new();
    for row in rows {
        for (column, cell) in row.iter().enumerate() {
            write!(text, "{cell:<0$}\t", width(column)).expect("writing to a string cannot fail");
        }
        text.push('\n');
    }
    text
}
