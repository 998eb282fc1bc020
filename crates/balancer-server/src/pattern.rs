//! Regular expressions that clients send.

use regex_lite::{Regex, RegexBuilder};

/// A match needs memory for each group in each state of the expression.
const GROUPS_MAX: usize = 16;
/// The size of the compiled expression in bytes. It is enough for a list of a thousand topics.
const SIZE_MAX: usize = 1 << 20;

/// An expression that must match the whole name, as in Java. Returns why the text is not usable.
pub(crate) fn whole_name(expression: &str) -> Result<Regex, String> {
    let whole = format!("^(?:{expression})$");
    let regex = RegexBuilder::new(&whole).size_limit(SIZE_MAX).build();
    let regex =
        regex.map_err(|error| format!("{expression} is not a regular expression: {error}"))?;
    match regex.captures_len().saturating_sub(1) {
        groups if groups > GROUPS_MAX => Err(format!(
            "the regular expression has {groups} groups, and {GROUPS_MAX} are allowed: write (?:...) instead of (...)"
        )),
        _ => Ok(regex),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_that_need_much_memory_are_refused() {
        assert!(whole_name(&"(a)".repeat(2000)).unwrap_err().contains("2000 groups"));
        assert!(whole_name("(?:a{1000}){100}").is_err());
        let topics: Vec<String> = (0..1000).map(|it| format!("(?:orders-eu-{it})")).collect();
        let list = whole_name(&topics.join("|")).unwrap();
        assert!(list.is_match("orders-eu-999") && !list.is_match("orders-eu-9999"));
    }
}
