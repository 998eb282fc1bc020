//! Regular expressions that clients send.

use regex_lite::{Regex, RegexBuilder};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A match needs memory for each group in each state of the expression.
const GROUPS_MAX: usize = 16;
/// The size of the compiled expression in bytes. It is enough for a list of a thousand topics.
const SIZE_MAX: usize = 1 << 20;
/// How long the expressions of one request may be compared with names. The worst one needs many milliseconds for each name.
const SEARCH_MAX: Duration = Duration::from_secs(20);

/// The search of one request. All of its expressions share one time limit.
pub(crate) struct Search {
    began: Instant,
    limit: Duration,
}

impl Search {
    pub(crate) fn begin() -> Search {
        Search::within(SEARCH_MAX)
    }

    pub(crate) fn within(limit: Duration) -> Search {
        Search { began: Instant::now(), limit }
    }

    /// The names that the expression matches as a whole. Returns why it is not usable, or that the time is up.
    pub(crate) fn matching<'a>(
        &self,
        expression: &str,
        names: impl Iterator<Item = &'a str>,
    ) -> Result<BTreeSet<&'a str>, String> {
        let (regex, mut found) = (whole_name(expression)?, BTreeSet::new());
        for name in names {
            if self.began.elapsed() >= self.limit {
                return Err(format!(
                    "comparing the regular expression with all topics takes more than {} s: use a simpler one",
                    self.limit.as_secs()
                ));
            }
            found.extend(regex.is_match(name).then_some(name));
        }
        Ok(found)
    }
}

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
    fn search_ends_at_its_deadline() {
        let names = || ["orders", "orders-eu", "users"].into_iter();
        assert_eq!(Search::begin().matching(".*s", names()), Ok(["orders", "users"].into()));
        let late = Search::within(Duration::ZERO);
        assert!(late.matching(".*s", names()).unwrap_err().contains("use a simpler one"));
    }

    #[test]
    fn expressions_that_need_much_memory_are_refused() {
        assert!(whole_name(&"(a)".repeat(2000)).unwrap_err().contains("2000 groups"));
        assert!(whole_name("(?:a{1000}){100}").is_err());
        let topics: Vec<String> = (0..1000).map(|it| format!("(?:orders-eu-{it})")).collect();
        let list = whole_name(&topics.join("|")).unwrap();
        assert!(list.is_match("orders-eu-999") && !list.is_match("orders-eu-9999"));
    }
}
