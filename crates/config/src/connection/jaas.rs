//! `sasl.jaas.config`: one login module with its options, in Java's notation.

use crate::Secret;
use std::collections::BTreeMap;
use thiserror::Error;

/// A login module's name and options.
#[derive(Clone, Debug)]
pub struct Jaas {
    /// The class of the module.
    pub module: String,
    /// Whether Java needs quotes around a name or value that has none.
    pub lacks_quotes: bool,
    options: BTreeMap<String, Secret>,
}

/// Why a text is not a valid JAAS configuration. Never contains the text, which has passwords.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error(
    "expected `MODULE FLAG option=\"value\" ...;`, where FLAG is required, requisite, sufficient or \
     optional; {0}"
)]
pub struct JaasError(&'static str);

impl Jaas {
    /// Reads one login module.
    pub fn parse(text: &str) -> Result<Jaas, JaasError> {
        let words = tokens(text)?;
        let lacks_quotes = words.iter().any(Word::lacks_quotes);
        let mut words = words.into_iter();
        let module = words.next().ok_or(JaasError("it is empty"))?.text;
        let flag = words.next().ok_or(JaasError("the flag is missing"))?.text;
        if !["required", "requisite", "sufficient", "optional"]
            .iter()
            .any(|known| flag.eq_ignore_ascii_case(known))
        {
            return Err(JaasError("the second word is not a flag"));
        }
        let mut options = BTreeMap::new();
        loop {
            let name = words.next().ok_or(JaasError("the final semicolon is missing"))?;
            if name.is_symbol(";") {
                break;
            }
            let equals = words.next().ok_or(JaasError("an option has no value"))?;
            let value = words.next().ok_or(JaasError("an option has no value"))?;
            if name.is_symbol("=") || !equals.is_symbol("=") || value.is_symbol(";") {
                return Err(JaasError("an option is not of the form name=\"value\""));
            }
            options.insert(name.text, Secret::new(value.text));
        }
        if words.next().is_some() {
            return Err(JaasError("only one login module is possible"));
        }
        Ok(Jaas { module, lacks_quotes, options })
    }

    /// The value of an option.
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    /// Options whose name has this prefix, with the rest of the name.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&str, &Secret)> {
        self.options
            .iter()
            .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }
}

struct Word {
    text: String,
    quoted: bool,
}

impl Word {
    fn lacks_quotes(&self) -> bool {
        let begins = |c: char| c.is_ascii_alphabetic() || "_$".contains(c) || c >= '\u{a0}';
        let continues = |c: char| begins(c) || c.is_ascii_digit() || ".-".contains(c);
        let is_plain = self.text.starts_with(begins) && self.text.chars().all(continues);
        !(self.quoted || is_plain || self.is_symbol("=") || self.is_symbol(";"))
    }

    fn is_symbol(&self, symbol: &str) -> bool {
        !self.quoted && self.text == symbol
    }
}

fn tokens(text: &str) -> Result<Vec<Word>, JaasError> {
    let mut words = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => {}
            ';' | '=' => words.push(Word { text: c.to_string(), quoted: false }),
            '"' | '\'' => {
                let mut value = String::new();
                loop {
                    match chars.next().ok_or(JaasError("a quotation mark is not closed"))? {
                        end if end == c => break,
                        '\\' => value.extend(unescaped(&mut chars)),
                        other => value.push(other),
                    }
                }
                words.push(Word { text: value, quoted: true });
            }
            first => {
                let mut word = String::from(first);
                let ends = |c: &char| c.is_whitespace() || matches!(c, ';' | '=' | '"' | '\'');
                while let Some(c) = chars.next_if(|c| !ends(c)) {
                    word.push(c);
                }
                words.push(Word { text: word, quoted: false });
            }
        }
    }
    Ok(words)
}

/// Reads what follows a backslash in quotes, like Java's `StreamTokenizer`. `None` at the end of the text.
fn unescaped(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<char> {
    let first = chars.next()?;
    let Some(mut code) = first.to_digit(8) else {
        let named =
            "abfnrtv".chars().zip("\x07\x08\x0c\n\r\t\x0b".chars()).find(|it| it.0 == first);
        return Some(named.map_or(first, |it| it.1));
    };
    // An octal code ends before it would exceed one byte.
    for _ in 0..if code <= 3 { 2 } else { 1 } {
        if let Some(digit) = chars.next_if(|it| it.is_digit(8)) {
            code = code * 8 + digit.to_digit(8)?;
        }
    }
    char::from_u32(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_those_of_java() {
        let jaas = Jaas::parse(r#"M required p="\t\v\x\\\1011\477\8\7z";"#).unwrap();
        assert_eq!(jaas.option("p").unwrap().reveal(), "\t\x0bx\\A1'78\x07z");
    }

    #[test]
    fn options_are_read_with_their_quotes_and_escapes() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    username=\"admin\"\n  password='a;\\'b\"=' user_alice=\"x\" user_bob = y ;";
        let jaas = Jaas::parse(text).unwrap();
        assert!(jaas.module.ends_with("PlainLoginModule"));
        assert_eq!(jaas.option("username").unwrap().reveal(), "admin");
        assert_eq!(jaas.option("password").unwrap().reveal(), "a;'b\"=");
        let users: Vec<_> = jaas.with_prefix("user_").map(|(n, v)| (n, v.reveal())).collect();
        assert_eq!(users, [("alice", "x"), ("bob", "y")]);
        assert!(!format!("{jaas:?}").contains("admin"));
    }

    #[test]
    fn invalid_jaas_error_hides_the_text() {
        for bad in [
            "",
            "M",
            "M wrong;",
            "M required",
            "M required a;",
            "M required a=\"secret",
            "M required a=;",
            "M required a=b; N required;",
            "M required =b;",
        ] {
            let error = Jaas::parse(bad).unwrap_err();
            assert!(!error.to_string().contains("secret"), "{bad}");
        }
        assert!(Jaas::parse("M required;").is_ok());
    }
}
