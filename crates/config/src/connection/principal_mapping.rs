//! `ssl.principal.mapping.rules` (KIP-371): converts a certificate's distinguished name to the name of a principal.

use regex_lite::Regex;
use thiserror::Error;

/// Rules, tried in order. The first one that matches the whole name is applied.
#[derive(Clone, Debug)]
pub struct PrincipalMapping {
    rules: Vec<Rule>,
}

#[derive(Clone, Debug)]
enum Rule {
    /// The unchanged name.
    Default,
    /// `RULE:pattern/replacement/[L|U]`.
    Replace { whole: Regex, pattern: Regex, replacement: String, case: Case },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Case {
    Keep,
    Lower,
    Upper,
}

impl Case {
    pub(super) fn apply(self, name: String) -> String {
        match self {
            Case::Keep => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

/// An invalid rule.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum MappingError {
    /// Neither `DEFAULT` nor `RULE:…`.
    #[error("expected DEFAULT or RULE:pattern/replacement/[L|U], separated by commas, at: {0}")]
    Form(String),
    /// The pattern is not a supported regular expression.
    #[error("the pattern {pattern:?} cannot be used: {why}")]
    Pattern {
        /// The pattern.
        pattern: String,
        /// What is wrong.
        why: String,
    },
}

impl Default for PrincipalMapping {
    fn default() -> PrincipalMapping {
        PrincipalMapping { rules: vec![Rule::Default] }
    }
}

impl PrincipalMapping {
    /// Parses the setting. Patterns may contain commas, so a rule only ends at its third slash (and the letter after
    /// it).
    pub fn parse(text: &str) -> Result<PrincipalMapping, MappingError> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = next_rule(rest)?;
            rules.push(rule);
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(more) => more.trim_start(),
                None if after.is_empty() => after,
                None => return Err(MappingError::Form(after.to_owned())),
            };
        }
        if rules.is_empty() {
            return Ok(PrincipalMapping::default());
        }
        Ok(PrincipalMapping { rules })
    }

    /// The name of the principal; `None` if no rule matches. Then authentication fails.
    pub fn name(&self, distinguished_name: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(distinguished_name))
    }
}

/// Parses the pattern, the replacement and the rest. Slashes within them are escaped by a backslash.
fn next_rule(text: &str) -> Result<(Rule, &str), MappingError> {
    let form = || MappingError::Form(text.to_owned());
    if let Some(after) = text.strip_prefix("DEFAULT") {
        return Ok((Rule::Default, after));
    }
    let body = text.strip_prefix("RULE:").ok_or_else(form)?;
    let (pattern, body) = until_slash(body).ok_or_else(form)?;
    let (replacement, body) = until_slash(body).ok_or_else(form)?;
    let (case, after) = match body.chars().next() {
        Some('L') => (Case::Lower, &body[1..]),
        Some('U') => (Case::Upper, &body[1..]),
        _ => (Case::Keep, body),
    };
    let compile = |text: &str| {
        Regex::new(text).map_err(|error| MappingError::Pattern {
            pattern: pattern.to_owned(),
            why: error.to_string(),
        })
    };
    // The whole name must match, as with Java's `matches`.
    let (whole, pattern) = (compile(&format!("^(?:{pattern})$"))?, compile(pattern)?);
    let replacement = replacement.replace("\\/", "/");
    Ok((Rule::Replace { whole, pattern, replacement, case }, after))
}

fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    for (index, c) in text.char_indices() {
        match c {
            '\\' if !escaped => escaped = true,
            '/' if !escaped => return Some((&text[..index], &text[index + 1..])),
            _ => escaped = false,
        }
    }
    None
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        match self {
            Rule::Default => Some(name.to_owned()),
            Rule::Replace { whole, pattern, replacement, case } => whole
                .is_match(name)
                .then(|| case.apply(replace(name, pattern, replacement, usize::MAX))),
        }
    }
}

/// Replaces the first `count` matches as Java does. Unlike [`Regex::replace_all`], that also finds an empty match right after another one.
pub(super) fn replace(text: &str, pattern: &Regex, replacement: &str, count: usize) -> String {
    let (mut out, mut copied, mut from) = (String::new(), 0, Some(0));
    for _ in 0..count {
        let Some(found) = from.and_then(|it| pattern.captures_at(text, it)) else { break };
        let Some(place) = found.get(0) else { break };
        out.push_str(&text[copied..place.start()]);
        expand(replacement, &found, &mut out);
        copied = place.end();
        from = match place.is_empty() {
            true => text[copied..].chars().next().map(|it| copied + it.len_utf8()),
            false => Some(copied),
        };
    }
    out + &text[copied..]
}

/// Java's replacement syntax: `$1` takes as many digits as there are groups, and a backslash escapes the next
/// character. Kafka keeps a reference to a group that does not exist as text.
fn expand(replacement: &str, found: &regex_lite::Captures<'_>, out: &mut String) {
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => out.extend(chars.next()),
            '$' if chars.next_if_eq(&'{').is_some() => {
                let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
                out.push_str(found.name(&name).map_or("", |m| m.as_str()));
            }
            '$' => {
                let mut group = 0;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let next = group * 10 + digit as usize;
                    if group != 0 && next >= found.len() {
                        break;
                    }
                    group = next;
                    chars.next();
                }
                match group < found.len() {
                    true => out.push_str(found.get(group).map_or("", |m| m.as_str())),
                    false => out.push_str(&format!("${group}")),
                }
            }
            other => out.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &str, dn: &str) -> Option<String> {
        PrincipalMapping::parse(rules).unwrap().name(dn)
    }

    #[test]
    fn rules_from_kafkas_documentation_work() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, \
                     RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, \
                     RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/L, DEFAULT";
        let map = |dn| name(rules, dn).unwrap();
        assert_eq!(map("CN=Duke,OU=ServiceUsers,O=Org,C=US"), "Duke");
        assert_eq!(map("CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US"), "duke@sme");
        assert_eq!(map("cn=JavaDuke,ou=JavaSoft"), "javaduke");
        assert_eq!(map("OU=JavaSoft,O=Sun"), "OU=JavaSoft,O=Sun");
    }

    #[test]
    fn unmatched_name_has_no_principal() {
        assert_eq!(name("RULE:^CN=(.*)$/$1/", "OU=x"), None);
        assert_eq!(name("", "CN=x"), Some("CN=x".to_owned()));
        assert_eq!(name("RULE:CN=(a)\\/(b)/$2\\/$1/U", "CN=a/b"), Some("B/A".to_owned()));
    }

    /// The results are those of Kafka 4.3. Brokers and controllers must give a certificate the same name.
    #[test]
    fn rules_replace_each_match_as_in_kafka() {
        for (rule, dn, mapped) in [
            ("RULE:.*/admin/", "CN=a", "adminadmin"),
            ("RULE:^.*$/admin/", "CN=a", "admin"),
            ("RULE:(.*)/u-$1/", "CN=a", "u-CN=au-"),
            ("RULE:CN=(.*?)/$1-x/", "CN=a,O=b", "-xa,O=b"),
            ("RULE:CN=a|CN=ab/x/", "CN=ab", "xb"),
            ("RULE:(.*?)/-/", "ab", "-a-b-"),
            ("RULE:^CN=(.*)$/$1$2/", "CN=a", "a$2"),
            ("RULE:^CN=(.*)$/$12/", "CN=a", "a2"),
        ] {
            assert_eq!(name(rule, dn).as_deref(), Some(mapped), "{rule}");
        }
    }

    #[test]
    fn named_groups_are_replaced() {
        assert_eq!(name("RULE:CN=(?<user>.*),O=x/${user}!/", "CN=a,O=x"), Some("a!".to_owned()));
    }

    #[test]
    fn invalid_mapping_rules_are_rejected() {
        for bad in ["nonsense", "RULE:abc", "RULE:a/b", "DEFAULT/L", "RULE:(/x/", "DEFAULT DEFAULT"]
        {
            assert!(PrincipalMapping::parse(bad).is_err(), "{bad}");
        }
    }
}
