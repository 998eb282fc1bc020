//! The definition of a setting, and the check of its values.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// The type of a value, with the numbers that DescribeConfigs uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(i8)]
pub enum ConfigType {
    /// `true` or `false`, in upper or lower case.
    Boolean = 1,
    /// Text.
    String = 2,
    /// 32 bits.
    Int = 3,
    /// 16 bits.
    Short = 4,
    /// 64 bits.
    Long = 5,
    /// A floating point number.
    Double = 6,
    /// Comma-separated. Blanks around the commas are ignored.
    List = 7,
    /// Name of a Java class.
    Class = 8,
    /// Text that must not be shown.
    Password = 9,
}

/// The allowed values, in addition to the type.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Limit {
    /// Any value.
    None,
    /// Whole numbers from this one on.
    AtLeast(i64),
    /// Whole numbers in this range, both ends included.
    Between(i64, i64),
    /// Whole numbers in this range, or the third one.
    BetweenOr(i64, i64, i64),
    /// Numbers in this range, both ends included.
    Fraction(f64, f64),
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A list of these words.
    AllOf(&'static [&'static str]),
    /// A list without empty entries. An empty list is allowed.
    FullEntries,
    /// The same, and no entry may occur twice.
    UniqueEntries,
    /// `*`, or a list of `partition:broker`.
    ThrottledReplicas,
    /// `latest`, `earliest` or `by_duration:` with an ISO 8601 duration.
    OffsetReset,
}

/// Whether DescribeConfigs lists a setting. Follows Kafka's rules, so that tools get the same from both controllers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listing {
    /// Always.
    Always,
    /// Only if it is set. Kafka uses the setting for its own tests.
    IfSet,
    /// Only if it is set, without type and value. Kafka does not define the setting.
    NameOnly,
}

/// One setting of a node, a topic, a group or a client metrics subscription.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Setting {
    /// Its name.
    pub name: &'static str,
    /// Type of its value.
    pub config_type: ConfigType,
    /// Which values it may have.
    pub limit: Limit,
    /// The default value, written as in a file, if there is one.
    pub default: Option<&'static str>,
    /// Whether a controller or the balancer needs it to start.
    pub is_required: bool,
    /// Whether IncrementalAlterConfigs can change it while the node runs.
    pub is_dynamic: bool,
    /// Whether only the code that uses it checks its value. A node that does not use it starts with any value.
    pub is_checked_on_use: bool,
    /// Whether DescribeConfigs lists it.
    pub listing: Listing,
    /// How Quorate uses it. `None`: only Kafka's brokers read it.
    pub doc: Option<&'static str>,
    /// Node settings that provide a topic's value if it has none, first one first, each with the factor from its unit
    /// to this one's.
    pub synonyms: &'static [(&'static str, i64)],
}

const fn setting(name: &'static str, config_type: ConfigType) -> Setting {
    Setting {
        name,
        config_type,
        limit: Limit::None,
        default: None,
        is_required: false,
        is_dynamic: false,
        is_checked_on_use: false,
        listing: Listing::Always,
        doc: None,
        synonyms: &[],
    }
}

pub(crate) const fn boolean(name: &'static str) -> Setting {
    setting(name, ConfigType::Boolean)
}

pub(crate) const fn text(name: &'static str) -> Setting {
    setting(name, ConfigType::String)
}

pub(crate) const fn int(name: &'static str) -> Setting {
    setting(name, ConfigType::Int)
}

pub(crate) const fn short(name: &'static str) -> Setting {
    setting(name, ConfigType::Short)
}

pub(crate) const fn long(name: &'static str) -> Setting {
    setting(name, ConfigType::Long)
}

pub(crate) const fn double(name: &'static str) -> Setting {
    setting(name, ConfigType::Double)
}

pub(crate) const fn list(name: &'static str) -> Setting {
    setting(name, ConfigType::List)
}

pub(crate) const fn class(name: &'static str) -> Setting {
    setting(name, ConfigType::Class)
}

pub(crate) const fn password(name: &'static str) -> Setting {
    setting(name, ConfigType::Password)
}

/// Builds the rows of the tables.
impl Setting {
    pub(crate) const fn default(self, value: &'static str) -> Setting {
        Setting { default: Some(value), ..self }
    }

    pub(crate) const fn limit(self, limit: Limit) -> Setting {
        Setting { limit, ..self }
    }

    pub(crate) const fn at_least(self, min: i64) -> Setting {
        self.limit(Limit::AtLeast(min))
    }

    pub(crate) const fn between(self, min: i64, max: i64) -> Setting {
        self.limit(Limit::Between(min, max))
    }

    pub(crate) const fn one_of(self, words: &'static [&'static str]) -> Setting {
        self.limit(Limit::OneOf(words))
    }

    pub(crate) const fn required(self) -> Setting {
        Setting { is_required: true, ..self }
    }

    pub(crate) const fn dynamic(self) -> Setting {
        Setting { is_dynamic: true, ..self }
    }

    pub(crate) const fn checked_on_use(self) -> Setting {
        Setting { is_checked_on_use: true, ..self }
    }

    pub(crate) const fn internal(self) -> Setting {
        Setting { listing: Listing::IfSet, ..self }
    }

    pub(crate) const fn not_in_kafka(self) -> Setting {
        Setting { listing: Listing::NameOnly, ..self }
    }

    pub(crate) const fn doc(self, doc: &'static str) -> Setting {
        Setting { doc: Some(doc), ..self }
    }

    pub(crate) const fn synonyms(self, synonyms: &'static [(&'static str, i64)]) -> Setting {
        Setting { synonyms, ..self }
    }
}

impl Setting {
    /// True if APPEND and SUBTRACT are possible.
    pub fn is_list(&self) -> bool {
        self.config_type == ConfigType::List
    }

    /// Whether DescribeConfigs lists it. `is_set`: the resource has its own value.
    pub fn is_listed(&self, is_set: bool) -> bool {
        is_set || self.listing == Listing::Always
    }

    /// True if the value must not be shown.
    pub fn is_secret(&self) -> bool {
        self.config_type == ConfigType::Password
    }

    /// Why this value is invalid, if it is. Kafka's clients see these texts, so they are Kafka's.
    pub fn check(&self, value: &str) -> Result<(), String> {
        let value = trimmed(value);
        let bad = |why: &str| {
            Err(format!("Invalid value {value} for configuration {}: {why}", self.name))
        };
        let number = match self.config_type {
            ConfigType::Boolean => {
                let is_boolean = ["true", "false"].iter().any(|it| value.eq_ignore_ascii_case(it));
                return if is_boolean {
                    Ok(())
                } else {
                    bad("Expected value to be either true or false")
                };
            }
            ConfigType::Int | ConfigType::Short => match value.parse::<i32>() {
                Ok(number) => i64::from(number),
                Err(_) => return bad("Not a number of type INT"),
            },
            ConfigType::Long => match value.parse::<i64>() {
                Ok(number) => number,
                Err(_) => return bad("Not a number of type LONG"),
            },
            ConfigType::Double => {
                let Ok(number) = value.parse::<f64>() else {
                    return bad("Not a number of type DOUBLE");
                };
                return match self.limit {
                    Limit::Fraction(low, _) if number < low => {
                        bad(&format!("Value must be at least {low}"))
                    }
                    Limit::Fraction(_, high) if number > high => {
                        bad(&format!("Value must be no more than {high}"))
                    }
                    Limit::Fraction(..) if number.is_nan() => bad("Value must be a number"),
                    _ => Ok(()),
                };
            }
            ConfigType::String | ConfigType::List | ConfigType::Class | ConfigType::Password => {
                return self.check_text(value);
            }
        };
        match self.limit {
            Limit::AtLeast(low) | Limit::Between(low, _) if number < low => {
                bad(&format!("Value must be at least {low}"))
            }
            Limit::Between(_, high) if number > high => {
                bad(&format!("Value must be no more than {high}"))
            }
            Limit::BetweenOr(low, high, other)
                if number != other && !(low..=high).contains(&number) =>
            {
                bad(&format!("Value must be between {low} and {high} or equal to {other}"))
            }
            _ => Ok(()),
        }
    }

    /// The value as `T`: the given one, or else the default, if there is one. The error says what is allowed.
    pub fn parse<T: FromStr>(&self, given: Option<&str>) -> Result<Option<T>, String> {
        let Some(text) = given.or(self.default) else { return Ok(None) };
        let parsed = match self.config_type {
            ConfigType::Boolean => text.to_lowercase().parse(),
            _ => text.parse(),
        };
        let parsed = parsed.ok().filter(|_| self.check(text).is_ok());
        parsed.map(Some).ok_or_else(|| format!("expected {}, got {text}", Allowed(self)))
    }

    fn check_text(&self, value: &str) -> Result<(), String> {
        let name = self.name;
        let bad =
            |why: String| Err(format!("Invalid value {value} for configuration {name}: {why}"));
        match self.limit {
            Limit::OneOf(words) if !words.contains(&value) => {
                bad(format!("String must be one of: {}", words.join(", ")))
            }
            Limit::AllOf(_) | Limit::FullEntries | Limit::UniqueEntries
                if !value.is_empty() && value.split(',').any(|it| entry(it).is_empty()) =>
            {
                Err(format!("Configuration '{name}' values must not be empty."))
            }
            Limit::AllOf(words) => match parts(value).find(|part| !words.contains(part)) {
                Some(_) => bad(format!("String must be one of: {}", words.join(", "))),
                None => Ok(()),
            },
            Limit::UniqueEntries => {
                let mut seen = BTreeSet::new();
                match parts(value).all(|part| seen.insert(part)) {
                    true => Ok(()),
                    false => Err(format!("{name} must not contain duplicate tag keys.")),
                }
            }
            Limit::ThrottledReplicas => {
                let is_id = |it: &str| are_digits(it) && it.parse::<i32>().is_ok();
                let is_pair = |part: &str| {
                    part.split_once(':').is_some_and(|(of, broker)| is_id(of) && is_id(broker))
                };
                if value == "*" || parts(value).all(is_pair) {
                    return Ok(());
                }
                let entries: Vec<&str> = parts(value).collect();
                Err(format!(
                    "Invalid value [{}] for configuration {name}: {name} must be the literal '*' or a \
                     list of replicas in the following format: \
                     [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                    entries.join(", ")
                ))
            }
            Limit::OffsetReset => {
                let duration = value.strip_prefix("by_duration:");
                if matches!(value, "latest" | "earliest") || duration.is_some_and(is_duration) {
                    return Ok(());
                }
                bad("must be latest, earliest or by_duration:PnDTnHnMn.nS".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// The allowed values of a setting, as text for operators: "a whole number from 1 up".
pub struct Allowed<'a>(pub &'a Setting);

impl fmt::Display for Allowed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Allowed(setting) = self;
        match (setting.limit, setting.config_type) {
            (Limit::AtLeast(min), _) => write!(f, "a whole number from {min} up"),
            (Limit::Between(min, max), _) => write!(f, "a whole number from {min} to {max}"),
            (Limit::BetweenOr(min, max, other), _) => {
                write!(f, "a whole number from {min} to {max}, or {other}")
            }
            (Limit::Fraction(min, max), _) => write!(f, "a number from {min} to {max}"),
            (Limit::OneOf(words), _) => write!(f, "one of {}", words.join(", ")),
            (Limit::AllOf(words), _) => write!(f, "a list of {}", words.join(", ")),
            (Limit::FullEntries | Limit::UniqueEntries, _) => {
                f.write_str("a list separated by commas, without empty entries")
            }
            (Limit::ThrottledReplicas, _) => f.write_str("* or a list of partition:broker"),
            (Limit::OffsetReset, _) => f.write_str("latest, earliest or by_duration:PnDTnHnMnS"),
            (Limit::None, ConfigType::Boolean) => f.write_str("true or false"),
            (Limit::None, ConfigType::Int | ConfigType::Short | ConfigType::Long) => {
                f.write_str("a whole number")
            }
            (Limit::None, ConfigType::Double) => f.write_str("a number"),
            (Limit::None, ConfigType::String | ConfigType::Class) => f.write_str("text"),
            (Limit::None, ConfigType::List) => f.write_str("a list separated by commas"),
            (Limit::None, ConfigType::Password) => f.write_str("a secret text"),
        }
    }
}

/// A value without spaces and control characters around it, like Java's `String.trim`. `str::trim` also removes a no-break space,
/// and a broker that reads such a value does not start.
pub fn trimmed(value: &str) -> &str {
    value.trim_matches(|it| it <= ' ')
}

/// An entry of a list. Java removes fewer characters around it than around the whole value.
fn entry(text: &str) -> &str {
    text.trim_matches([' ', '\t', '\n', '\x0b', '\x0c', '\r'])
}

/// The entries of a list value.
pub fn parts(value: &str) -> impl Iterator<Item = &str> {
    trimmed(value).split(',').map(entry).filter(|part| !part.is_empty())
}

fn are_digits(text: &str) -> bool {
    text.bytes().all(|it| it.is_ascii_digit())
}

/// A positive ISO 8601 duration of days, hours, minutes and seconds.
fn is_duration(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('P') else { return false };
    let (days, time) = match rest.split_once('T') {
        Some((days, time)) => (days, Some(time)),
        None => (rest, None),
    };
    let mut seconds = 0_i64;
    let mut amounts = |text: &str, units: &str| -> Option<usize> {
        let mut count = 0;
        let mut last_unit = None;
        let mut rest = text;
        while let Some(end) = rest.find(|it: char| it.is_ascii_alphabetic()) {
            let (amount, unit) = (&rest[..end], &rest[end..=end]);
            let at = units.find(unit)?;
            let (whole, part) = amount.split_once('.').unwrap_or((amount, ""));
            let is_number = whole.parse::<i64>().is_ok() && are_digits(whole) && are_digits(part);
            // Only seconds have a fraction.
            let may_have_part = amount == whole || unit == "S" && part.len() <= 9;
            if !is_number || !may_have_part || last_unit.is_some_and(|last| at <= last) {
                return None;
            }
            let of_unit = [86_400, 3_600, 60, 1]["DHMS".find(unit)?];
            seconds = seconds.checked_add(whole.parse::<i64>().ok()?.checked_mul(of_unit)?)?;
            (last_unit, count, rest) = (Some(at), count + 1, &rest[end + 1..]);
        }
        rest.is_empty().then_some(count)
    };
    match (amounts(days, "D"), time.map(|time| amounts(time, "HMS"))) {
        (Some(days), None) => days > 0,
        (Some(_), Some(Some(times))) => times > 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::{is_duration, parts, trimmed};

    /// A broker does not start with a value that it cannot read.
    #[test]
    fn only_spaces_that_java_removes_are_removed() {
        assert_eq!(trimmed(" \t7\u{1}"), "7");
        assert_eq!(trimmed("\u{a0}7\u{2003}"), "\u{a0}7\u{2003}");
        assert_eq!(parts(" a ,\u{a0}b,\u{1}c, ").collect::<Vec<_>>(), ["a", "\u{a0}b", "\u{1}c"]);
    }

    #[test]
    fn durations_are_validated() {
        for good in ["P1D", "PT1H", "P2DT3H4M5.5S"] {
            assert!(is_duration(good), "{good}");
        }
        for bad in
            ["", "P", "PT", "1D", "PT1D", "P1H", "PTS", "PT1S2H", "PT1.5H", "PT1.2.3S", "PT+1H"]
        {
            assert!(!is_duration(bad), "{bad}");
        }
    }
}
