//! Rules for topics (`quorate.topic.policy.*`). They replace the Java classes of `create.topic.policy.class.name` and
//! `alter.config.policy.class.name`.

use crate::properties::Properties;
use crate::values::{Problem, Values};
use regex_lite::{Regex, RegexBuilder};
use std::collections::BTreeMap;
use std::fmt;

const PREFIX: &str = "quorate.topic.policy.";
const CONFIG: &str = "quorate.topic.policy.config.";
/// The topics that brokers and the balancer create for themselves. Any user can choose other names that begin with `__`.
const INTERNAL: &[&str] = &[
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
    "__remote_log_metadata",
    "__CruiseControlMetrics",
    "__quorate_comparisons",
    "__quorate_load_history",
    "__quorate_operations",
];

/// The limit for the bytes of a request's names times the bytes of the compiled pattern. That much takes about a tenth of a second.
const MATCHING_WORK_MAX: usize = 1 << 29;
/// The length of the longest name of a topic.
const NAME_BYTES_MAX: usize = 249;

/// A regular expression for a whole name.
#[derive(Clone, Debug)]
struct NamePattern {
    /// As it was written.
    text: String,
    whole: Regex,
    /// How many bytes of names one request may have.
    bytes_max: usize,
}

impl NamePattern {
    /// Each byte of a name may visit the whole compiled pattern, which `{1,100}` makes large. Only a limit reveals its size.
    fn compile(text: &str) -> Option<NamePattern> {
        let anchored = format!("^(?:{text})$");
        (8..=24).map(|power| 1 << power).find_map(|size| {
            let whole = RegexBuilder::new(&anchored).size_limit(size).build().ok()?;
            let bytes_max = (MATCHING_WORK_MAX / size).max(NAME_BYTES_MAX);
            Some(NamePattern { text: text.to_owned(), whole, bytes_max })
        })
    }
}

/// The allowed values of one property of a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Rule {
    /// A number in this range. A negative one counts as unlimited, as in Kafka's settings, unless the range has negative numbers.
    Between(Option<i64>, Option<i64>),
    /// One of these texts.
    OneOf(Vec<String>),
}

impl Rule {
    /// Reads `3`, `2..`, `..100`, `1..100` or `delete|compact`.
    pub fn parse(text: &str) -> Option<Rule> {
        let text = text.trim();
        let number = |it: &str| it.trim().parse::<i64>();
        if let Some((low, high)) = text.split_once("..") {
            let end = |it: &str| match it.trim() {
                "" => Some(None),
                it => number(it).ok().map(Some),
            };
            let (low, high) = (end(low)?, end(high)?);
            let is_empty = low.zip(high).is_some_and(|(low, high)| low > high);
            let is_open = low.is_none() && high.is_none();
            return (!is_empty && !is_open).then_some(Rule::Between(low, high));
        }
        if let Ok(only) = number(text) {
            return Some(Rule::Between(Some(only), Some(only)));
        }
        let texts: Vec<String> = text.split('|').map(without_spaces).collect();
        texts.iter().all(|it| !it.is_empty()).then_some(Rule::OneOf(texts))
    }

    /// Whether a value is allowed.
    pub fn allows(&self, value: &str) -> bool {
        match self {
            Rule::Between(low, high) => value.trim().parse::<f64>().is_ok_and(|value| {
                let has_negative = [low, high].into_iter().flatten().any(|it| *it < 0);
                // In Kafka's settings, -2 stands for another setting's value. A range that starts at -2 is not meant to include
                // "unlimited".
                let is_unlimited = value == -1.0 && *low == Some(-2) && *high != Some(-1);
                let is_literal = has_negative && !is_unlimited;
                let value = if value < 0.0 && !is_literal { i64::MAX as f64 } else { value };
                low.is_none_or(|it| value >= it as f64) && high.is_none_or(|it| value <= it as f64)
            }),
            Rule::OneOf(all) => all.contains(&without_spaces(value)),
        }
    }
}

fn without_spaces(text: &str) -> String {
    text.chars().filter(|it| !it.is_whitespace()).collect()
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rule::Between(Some(low), Some(high)) if low == high => write!(f, "{low}"),
            Rule::Between(Some(low), Some(high)) => write!(f, "{low} to {high}"),
            Rule::Between(Some(low), None) => write!(f, "{low} or more"),
            Rule::Between(None, Some(high)) => write!(f, "{high} or less"),
            Rule::Between(None, None) => f.write_str("anything"),
            Rule::OneOf(all) => f.write_str(&all.join(" or ")),
        }
    }
}

/// The rules for topics of this cluster. By default, there are none.
#[derive(Clone, Debug, Default)]
pub struct TopicPolicy {
    name: Option<NamePattern>,
    partitions: Option<Rule>,
    replication_factor: Option<Rule>,
    /// By the name of the topic configuration.
    configs: BTreeMap<String, Rule>,
    /// Principals that the rules do not apply to, such as `User:admin`.
    except: Vec<String>,
}

impl TopicPolicy {
    /// Reads the rules. The errors are those of a controller's start.
    pub fn read(properties: &Properties) -> Result<TopicPolicy, Vec<Problem>> {
        let mut values = Values::new(properties);
        let policy = read_topic_policy(&mut values, properties);
        let problems = values.into_problems();
        if problems.is_empty() { Ok(policy) } else { Err(problems) }
    }

    /// Whether brokers or the balancer create a topic with this name for themselves.
    pub fn is_internal(topic: &str) -> bool {
        INTERNAL.contains(&topic)
    }

    /// Whether the rules apply to a change of this topic by this principal. They never apply to Kafka's internal topics.
    pub fn applies(&self, topic: &str, principal: impl fmt::Display) -> bool {
        let has_rules = self.name.is_some()
            || self.partitions.is_some()
            || self.replication_factor.is_some()
            || !self.configs.is_empty();
        has_rules
            && !TopicPolicy::is_internal(topic)
            && !self.except.contains(&principal.to_string())
    }

    /// How many bytes of names one request may have checked, so that it does not take too long. One valid name always fits.
    pub fn name_bytes_max(&self) -> usize {
        self.name.as_ref().map_or(usize::MAX, |it| it.bytes_max)
    }

    /// Checks the name and the replication factor of a new topic.
    pub fn check_new(&self, topic: &str, replication_factor: usize) -> Result<(), String> {
        if let Some(NamePattern { text: pattern, whole, .. }) = &self.name
            && !whole.is_match(topic)
        {
            return Err(format!(
                "The name {topic} is not allowed in this cluster: it must match {pattern} ({PREFIX}name)."
            ));
        }
        check(
            self.replication_factor.as_ref(),
            "replication factor",
            &replication_factor.to_string(),
            &format!("{PREFIX}replication.factor"),
        )
    }

    /// Checks the number of partitions that a topic will have.
    pub fn check_partitions(&self, partitions: usize) -> Result<(), String> {
        let setting = format!("{PREFIX}partitions");
        check(self.partitions.as_ref(), "number of partitions", &partitions.to_string(), &setting)
    }

    /// Checks a configuration of a topic.
    pub fn check_config(&self, name: &str, value: &str) -> Result<(), String> {
        check(self.configs.get(name), name, value, &format!("{CONFIG}{name}"))
    }

    /// The names of the configurations that have a rule.
    pub fn configs(&self) -> impl Iterator<Item = &str> {
        self.configs.keys().map(String::as_str)
    }
}

/// All rules in one line, or `none`.
impl fmt::Display for TopicPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules =
            [("partitions", &self.partitions), ("replication.factor", &self.replication_factor)];
        let rules = rules.into_iter().filter_map(|(name, rule)| Some((name, rule.as_ref()?)));
        let rules = rules.chain(self.configs.iter().map(|(name, rule)| (name.as_str(), rule)));
        let mut all: Vec<String> = rules.map(|(name, rule)| format!("{name} {rule}")).collect();
        all.extend(self.name.iter().map(|it| format!("name {}", it.text)));
        if all.is_empty() {
            return f.write_str("none");
        }
        all.extend(self.except.iter().map(|it| format!("except {it}")));
        f.write_str(&all.join(", "))
    }
}

fn check(rule: Option<&Rule>, what: &str, value: &str, setting: &str) -> Result<(), String> {
    match rule {
        Some(rule) if !rule.allows(value) => Err(format!(
            "The {what} {value} is not allowed in this cluster: it must be {rule} ({setting})."
        )),
        _ => Ok(()),
    }
}

pub(super) fn read_topic_policy(v: &mut Values<'_>, properties: &Properties) -> TopicPolicy {
    let mut policy = TopicPolicy::default();
    for property in properties.iter() {
        let Some(subject) = property.key.strip_prefix(PREFIX) else { continue };
        let value = property.value.trim();
        match subject {
            "name" => match NamePattern::compile(value) {
                Some(pattern) => policy.name = Some(pattern),
                None => v.wrong(property, "expected a regular expression for the whole name"),
            },
            "except" => {
                let all = crate::node::read_principals(v, &property.key).into_iter();
                policy.except = all.map(|(kind, name)| format!("{kind}:{name}")).collect();
                policy.except.sort();
                if value.replace(' ', "").contains(",User:") {
                    v.wrong(property, "expected semicolons between principals, not commas");
                }
            }
            _ => {
                let config = subject.strip_prefix("config.");
                let setting = config.and_then(|it| crate::table::find_in(crate::table::TOPIC, it));
                let is_known =
                    ["partitions", "replication.factor"].contains(&subject) || setting.is_some();
                // A mistyped range looks like a text, and would refuse every topic.
                let is_possible = |text: &String| match setting {
                    Some(setting) => setting.check(text).is_ok(),
                    None => text.parse::<u32>().is_ok(),
                };
                let is_usable = |rule: &Rule| match rule {
                    Rule::Between(..) => is_known,
                    Rule::OneOf(all) => is_known && all.iter().all(is_possible),
                };
                let Some(rule) = Rule::parse(value).filter(is_usable) else {
                    let why = match is_known {
                        true => {
                            "expected a number, a range such as 1..100, 2.. or ..100, or values such as delete|compact"
                        }
                        false => {
                            "there is no such rule: expected name, partitions, replication.factor, except, or \
                                  config. and the name of a topic configuration"
                        }
                    };
                    v.wrong(property, why);
                    continue;
                };
                match (subject, config) {
                    (_, Some(name)) => drop(policy.configs.insert(name.to_owned(), rule)),
                    ("partitions", None) => policy.partitions = Some(rule),
                    _ => policy.replication_factor = Some(rule),
                }
            }
        }
    }
    policy
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<TopicPolicy, String> {
        let properties = Properties::parse(text.as_bytes(), "test").unwrap();
        TopicPolicy::read(&properties).map_err(|problems| problems[0].to_string())
    }

    #[test]
    fn rules_are_read() {
        for (text, value, allowed) in [
            ("3", "3", true),
            ("3", "2", false),
            ("2..", "1", false),
            ("..100", "100", true),
            ("..100", "-1", false),
            ("2..", "-1", true),
            ("..100", "-2", false),
            ("-1", "-1", true),
            ("-2..100", "-2", true),
            ("-2..100", "-1", false),
            ("-2..", "-1", true),
            ("-5..5", "-1", true),
            ("0..1", "0.5", true),
            ("0..1", "NaN", false),
            ("1..100", "x", false),
            ("delete|compact,delete", "compact, delete", true),
            ("delete|compact", "compact,delete", false),
        ] {
            let rule = Rule::parse(text).unwrap();
            assert_eq!(rule.allows(value), allowed, "{text}: {value}");
        }
        for wrong in ["", "..", "5..1", "a..b", "a||b"] {
            assert_eq!(Rule::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn topics_are_checked() {
        let policy = read(
            "quorate.topic.policy.name=[a-z]+\\\\.[a-z.]+\nquorate.topic.policy.partitions=1..50\n\
             quorate.topic.policy.replication.factor=3\nquorate.topic.policy.config.retention.ms=..604800000\n\
             quorate.topic.policy.except=User:admin; User:ops\n",
        )
        .unwrap();
        assert!(policy.applies("orders", "User:bob") && !policy.applies("orders", "User:ops"));
        assert!(!policy.applies("__consumer_offsets", "User:bob"));
        assert_eq!(policy.check_new("shop.orders", 3), Ok(()));
        assert!(policy.check_new("orders", 3).unwrap_err().contains("quorate.topic.policy.name"));
        let why = policy.check_new("shop.orders", 1).unwrap_err();
        assert_eq!(
            why,
            "The replication factor 1 is not allowed in this cluster: it must be 3 (quorate.topic.policy.replication.factor)."
        );
        assert!(policy.check_partitions(51).is_err() && policy.check_partitions(50).is_ok());
        assert!(policy.check_config("retention.ms", "-1").is_err(), "unlimited");
        assert_eq!(policy.check_config("segment.ms", "-1"), Ok(()));
    }

    #[test]
    fn wrong_rules_stop_the_start() {
        for wrong in ["partitions=1-100", "config.retention.ms=7d", "config.cleanup.policy=delet"] {
            assert!(read(&format!("{PREFIX}{wrong}")).unwrap_err().contains("a range"), "{wrong}");
        }
        assert!(
            read(&format!("{PREFIX}partitions=3|6\n{PREFIX}config.cleanup.policy=compact,delete"))
                .is_ok()
        );
        for wrong in ["admin", "User:a, User:b"] {
            assert!(read(&format!("{PREFIX}except={wrong}")).unwrap_err().contains("semicolons"));
        }
        for wrong in ["name=(", "partitions=many..", "config.retention=5", "colour=red"] {
            assert!(read(&format!("quorate.topic.policy.{wrong}")).is_err(), "{wrong}");
        }
        assert!(!read("").unwrap().applies("orders", "User:bob"), "no rules");
    }
}
