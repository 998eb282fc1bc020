//! The parameters of a request, from its URL and from a form in its body.

use super::endpoint::{Endpoint, ONLY_PROPOSED};
use super::error::ApiError;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

const PARAMETERS_MAX: usize = 100;
/// Maximum length of all parameters, in bytes. An operation is saved with its parameters, in one record of 1 MB at most.
const BYTES_MAX: usize = 200_000;
/// Booleans for which a typing error must not count as `false`: that would execute a plan, or another kind of plan.
const STRICT_BOOLEANS: [&str; 3] = ["dryrun", "rebalance_disk", ONLY_PROPOSED];

/// Parameters by name, in lower case. If a name occurs several times, the first one counts.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Query(BTreeMap<String, String>);

impl Query {
    /// Parses `a=b&c=d`, the format of URLs and forms.
    pub(crate) fn parse(text: &str) -> Result<Query, ApiError> {
        let mut query = Query::default();
        query.add(text)?;
        Ok(query)
    }

    /// Parses more parameters and adds them.
    pub(crate) fn add(&mut self, text: &str) -> Result<(), ApiError> {
        if text.len() > BYTES_MAX {
            return Err(wrong(format!("the parameters have more than {BYTES_MAX} bytes")));
        }
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name, true)?.to_lowercase();
            if self.0.len() == PARAMETERS_MAX {
                return Err(wrong(format!("more than {PARAMETERS_MAX} parameters")));
            }
            let (is_exclusion, value) = (name == "excluded_topics", decode(value, true)?);
            // The topics of a second value would move.
            if *self.0.entry(name).or_insert_with(|| value.clone()) != value && is_exclusion {
                return Err(wrong("excluded_topics occurs twice: join the expressions with |"));
            }
        }
        Ok(())
    }

    /// Rejects parameters that the endpoint does not have, and typing errors that would move data.
    pub(crate) fn check(&self, endpoint: Endpoint) -> Result<(), ApiError> {
        for name in STRICT_BOOLEANS {
            let value = self.text(name).unwrap_or("false").trim();
            if !["true", "false"].iter().any(|it| value.eq_ignore_ascii_case(it)) {
                return Err(wrong(format!("{name} has the value {value}: write true or false")));
            }
        }
        let unknown: Vec<&str> =
            self.0.keys().map(String::as_str).filter(|name| !endpoint.accepts(name)).collect();
        if unknown.is_empty() {
            return Ok(());
        }
        let name = endpoint.name().to_uppercase();
        let unknown = unknown.join(", ");
        Err(wrong(format!(
            "Unrecognized endpoint parameters in {name} {} request: [{unknown}].",
            endpoint.method()
        )))
    }

    /// Sets or replaces a value.
    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// The value, unless it is missing or empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Parses a boolean as Java does: anything but `true` is false.
    pub(crate) fn is_true(&self, name: &str, default: bool) -> bool {
        self.text(name).map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Parses a number or another type.
    pub(crate) fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let parse = |value: &str| {
            let parsed = value.trim().parse();
            parsed
                .map_err(|_| wrong(format!("{name} has the value {value}, which is not possible")))
        };
        self.text(name).map(parse).transpose()
    }

    /// Parses a number that must be at least 1.
    pub(crate) fn positive<T: FromStr + PartialOrd + Default>(
        &self,
        name: &str,
    ) -> Result<Option<T>, ApiError> {
        let number = self.parsed::<T>(name)?;
        if number.as_ref().is_some_and(|it| *it <= T::default()) {
            return Err(wrong(format!("{name} must be greater than 0")));
        }
        Ok(number)
    }

    /// `replication_throttle`, in bytes per second. It must fit into the brokers' setting, a signed number.
    pub(crate) fn throttle(&self) -> Result<Option<u64>, ApiError> {
        Ok(self.positive("replication_throttle")?.map(i64::unsigned_abs))
    }

    /// A comma-separated list. Its values may be escaped twice.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let values = self.text(name).unwrap_or_default().split(',').map(str::trim);
        let values = values.filter(|value| !value.is_empty());
        values.map(|it| decode(it, false).unwrap_or_else(|_| it.to_owned())).collect()
    }

    /// A comma-separated list of parsed values, each of them once.
    pub(crate) fn parsed_list<T: FromStr + Ord + Copy>(
        &self,
        name: &str,
    ) -> Result<Vec<T>, ApiError> {
        let parse = |value: String| {
            let parsed = value.parse();
            parsed.map_err(|_| wrong(format!("{name} contains {value}, which is not possible")))
        };
        self.list(name).into_iter().map(parse).collect::<Result<_, _>>().map(distinct)
    }
}

/// Removes repetitions, and keeps the order. Each id of a request may add a large entry to the response.
pub(crate) fn distinct<T: Ord + Copy>(mut values: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    values.retain(|it| seen.insert(*it));
    values
}

pub(crate) fn wrong(why: impl Into<String>) -> ApiError {
    ApiError::Parameter(why.into())
}

/// Decodes percent-encoding.
fn decode(text: &str, plus_is_blank: bool) -> Result<String, ApiError> {
    let malformed =
        || wrong(format!("malformed escape in {text}: write % and two hexadecimal digits"));
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'+' if plus_is_blank => b' ',
            b'%' => {
                let mut digit = || {
                    let digit = rest.next().and_then(|it| char::from(it).to_digit(16));
                    digit.and_then(|it| u8::try_from(it).ok()).ok_or_else(malformed)
                };
                let high = digit()?;
                high * 16 + digit()?
            }
            other => other,
        });
    }
    String::from_utf8(bytes).map_err(|_| wrong(format!("{text} is not UTF-8 text")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_ignore_case_and_first_value_counts() {
        let query = Query::parse("DryRun=FALSE&dryrun=true&goals=A%2CB,,c+d&json").expect("parses");
        assert!(!query.is_true("dryrun", true));
        assert_eq!(query.list("goals"), ["A", "B", "c d"]);
        assert_eq!(query.text("json"), None);
        assert!(query.is_true("verbose", true));
    }

    #[test]
    fn repeated_id_counts_once() {
        let query = Query::parse("review_ids=7,0,00,7,0").expect("parses");
        assert_eq!(query.parsed_list::<u64>("review_ids").ok(), Some(vec![7, 0]));
    }

    #[test]
    fn lists_are_unescaped_twice() {
        let query = Query::parse("brokerid_and_logdirs=0-%252Fdata%2C1-%2Fa+b").expect("parses");
        assert_eq!(query.list("brokerid_and_logdirs"), ["0-/data", "1-/a b"]);
    }

    #[test]
    fn unknown_parameters_are_refused_by_name() {
        let query = Query::parse("dryrun=true&x=1&Y=2").expect("parses");
        let error = query.check(Endpoint::Rebalance).expect_err("x is unknown");
        assert_eq!(
            error.message(Endpoint::Rebalance),
            "Bad POST request '/rebalance' due to 'Unrecognized endpoint parameters in REBALANCE POST request: [x, y].'."
        );
    }

    #[test]
    fn wrong_values_are_refused() {
        for text in ["a=%", "a=%2", "a=%zz", "a=%ff", "excluded_topics=a&excluded_topics=b"] {
            assert!(Query::parse(text).is_err(), "{text}");
        }
        let query = Query::parse(&format!("{ONLY_PROPOSED}=1")).expect("parses");
        assert!(query.check(Endpoint::Rebalance).is_err());
        let query = Query::parse("a=x&b=0&c=1,y").expect("parses");
        assert!(query.parsed::<u32>("a").is_err());
        assert!(query.positive::<u32>("b").is_err());
        assert!(query.parsed_list::<u32>("c").is_err());
    }
}
