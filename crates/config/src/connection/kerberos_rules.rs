//! `sasl.kerberos.principal.to.local.rules`: converts a Kerberos principal to the name of a user.

use super::principal_mapping::{Case, replace};
use regex_lite::Regex;

const FORM: &str = "expected DEFAULT or RULE:[n:format](filter)s/pattern/replacement/[g][/L|/U]";

/// Rules, tried in order. The first one that matches is applied.
#[derive(Clone, Debug, Default)]
pub struct KerberosRules(Vec<Rule>);

#[derive(Clone, Debug)]
enum Rule {
    /// The first component, for principals of the default realm.
    Default,
    /// Formats a principal with this number of components, and changes the result if the filter matches all of it.
    Format {
        components: usize,
        format: Vec<Piece>,
        filter: Option<Regex>,
        substitution: Option<Substitution>,
        case: Case,
    },
}

#[derive(Clone, Debug)]
enum Piece {
    Text(String),
    /// `$0`.
    Realm,
    /// `$1` has the index 0.
    Component(usize),
}

#[derive(Clone, Debug)]
struct Substitution {
    pattern: Regex,
    replacement: String,
    is_global: bool,
}

impl KerberosRules {
    /// Parses the setting. As in Kafka, every comma ends a rule.
    pub fn parse(text: &str) -> Result<KerberosRules, String> {
        let parse = |rule: &String| Rule::parse(rule).map_err(|why| format!("{rule}: {why}"));
        super::words(text).iter().map(parse).collect::<Result<_, _>>().map(KerberosRules)
    }

    /// The name of the user. The error says why there is none; then authentication fails.
    pub fn name(
        &self,
        components: &[String],
        realm: &str,
        default_realm: &str,
    ) -> Result<String, String> {
        match self.0.iter().find_map(|rule| rule.apply(components, realm, default_realm)) {
            None => Err("no rule matches".to_owned()),
            Some(name) if name.is_empty() || name.contains(['/', '@']) => {
                Err(format!("the result {name:?} is empty, or contains / or @"))
            }
            Some(name) => Ok(name),
        }
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Rule, String> {
        if text == "DEFAULT" {
            return Ok(Rule::Default);
        }
        let regex = |pattern: &str| Regex::new(pattern).map_err(|error| error.to_string());
        let body = text.strip_prefix("RULE:[").ok_or(FORM)?;
        let (count, body) = body.split_once(':').ok_or(FORM)?;
        let (format, mut rest) = body.split_once(']').ok_or(FORM)?;
        let components = count.parse().map_err(|_| FORM)?;
        let (mut filter, mut substitution) = (None, None);
        if let Some(body) = rest.strip_prefix('(') {
            let (pattern, after) = body.split_once(')').ok_or(FORM)?;
            filter = Some(regex(&format!("^(?:{pattern})$"))?);
            rest = after;
        }
        if let Some(body) = rest.strip_prefix("s/") {
            let (pattern, body) = body.split_once('/').ok_or(FORM)?;
            let (replacement, after) = body.split_once('/').ok_or(FORM)?;
            substitution = Some(Substitution {
                pattern: regex(pattern)?,
                replacement: replacement.to_owned(),
                is_global: after.starts_with('g'),
            });
            rest = after.strip_prefix('g').unwrap_or(after);
        }
        let case = match rest.strip_prefix('/').unwrap_or(rest) {
            "" => Case::Keep,
            "L" => Case::Lower,
            "U" => Case::Upper,
            _ => return Err(FORM.to_owned()),
        };
        let format = pieces(format, components)?;
        Ok(Rule::Format { components, format, filter, substitution, case })
    }

    fn apply(&self, name: &[String], realm: &str, default_realm: &str) -> Option<String> {
        let Rule::Format { components, format, filter, substitution, case } = self else {
            return name.first().filter(|_| realm == default_realm).cloned();
        };
        if name.len() != *components {
            return None;
        }
        let texts = format.iter().map(|piece| match piece {
            Piece::Text(text) => text.as_str(),
            Piece::Realm => realm,
            Piece::Component(index) => name[*index].as_str(),
        });
        let text: String = texts.collect();
        if filter.as_ref().is_some_and(|filter| !filter.is_match(&text)) {
            return None;
        }
        Some(case.apply(substitution.as_ref().map(|it| it.apply(&text)).unwrap_or(text)))
    }
}

impl Substitution {
    fn apply(&self, text: &str) -> String {
        replace(text, &self.pattern, &self.replacement, if self.is_global { usize::MAX } else { 1 })
    }
}

fn pieces(format: &str, components: usize) -> Result<Vec<Piece>, String> {
    let mut parts = format.split('$');
    let mut pieces = vec![Piece::Text(parts.next().unwrap_or_default().to_owned())];
    for part in parts {
        let end = part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len());
        let (digits, text) = part.split_at(end);
        pieces.push(match digits.parse::<usize>() {
            Ok(0) => Piece::Realm,
            Ok(number) if number <= components => Piece::Component(number - 1),
            _ => return Err(format!("expected $0 to ${components} in the format")),
        });
        pieces.push(Piece::Text(text.to_owned()));
    }
    Ok(pieces)
}
