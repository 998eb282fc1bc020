//! Text tables, as Kafka's tools print them.

/// Formats one line per row. Each cell is padded to the width of its column.
pub fn table<const COLUMNS: usize>(rows: &[[String; COLUMNS]]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; COLUMNS] = std::array::from_fn(width);
    let mut text = String::new();
    for row in rows {
        for (column, cell) in row.iter().enumerate() {
            // `format!` panics if a width is above 65,535.
            text.push_str(cell);
            text.extend(std::iter::repeat_n(' ', widths[column] - cell.chars().count()));
            text.push('\t');
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_may_have_any_length() {
        let text = table(&[["a".repeat(70_000)], ["b".to_owned()]]);
        assert_eq!(text.lines().map(str::len).collect::<Vec<_>>(), [70_001; 2]);
    }
}
