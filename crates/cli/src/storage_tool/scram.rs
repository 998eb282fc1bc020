//! `--add-scram`: first SCRAM users, so that a cluster can start with nothing but SCRAM (KIP-900).

use crate::failure::Failure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use quorate_controller::decide::scram::SALT_MAX_BYTES;
use quorate_protocol::records::UserScramCredentialRecord;
use quorate_security::sasl::{Hash, ScramSecret};

/// Kafka's bounds for both mechanisms.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=16384;
/// Random bytes of a salt that is not given.
const SALT_BYTES: usize = 24;

/// The fields inside the brackets.
#[derive(Debug, Default)]
struct Fields {
    name: Option<String>,
    password: Option<String>,
    salt: Option<Vec<u8>>,
    iterations: Option<u32>,
    salted_password: Option<Vec<u8>>,
}

/// Fails if a user has two credentials for one mechanism. Only the last one would work.
pub fn check_distinct(credentials: &[UserScramCredentialRecord]) -> Result<(), String> {
    let mut seen = std::collections::BTreeSet::new();
    match credentials.iter().find(|it| !seen.insert((it.name.as_str(), it.mechanism))) {
        Some(it) => {
            Err(format!("--add-scram names {} twice for one mechanism. Give one password", it.name))
        }
        None => Ok(()),
    }
}

/// Why an argument gives no credential.
#[derive(Debug)]
pub enum BadCredential {
    /// Kafka's tool refuses it too.
    Invalid(String),
    /// Kafka's tool and earlier releases accept it, but nobody could safely log in with it.
    Unusable(String),
}

impl<T: Into<String>> From<T> for BadCredential {
    fn from(why: T) -> BadCredential {
        BadCredential::Invalid(why.into())
    }
}

impl BadCredential {
    /// The failure of the command.
    pub fn into_failure(self) -> Failure {
        let (BadCredential::Invalid(why) | BadCredential::Unusable(why)) = self;
        Failure::usage(why)
    }
}

/// The record of `SCRAM-SHA-256=[name=alice,password=secret]`. A missing salt is drawn from
/// `random`.
pub fn credential(
    argument: &str,
    random: impl FnOnce(&mut [u8]) -> std::io::Result<()>,
) -> Result<UserScramCredentialRecord, BadCredential> {
    let (mechanism, fields) = argument
        .split_once('=')
        .ok_or_else(|| format!("Failed to find equals sign in SCRAM argument '{argument}'"))?;
    let (hash, mechanism, shown) = match mechanism.trim() {
        "SCRAM-SHA-256" => (Hash::Sha256, 1, "SCRAM_SHA_256"),
        "SCRAM-SHA-512" => (Hash::Sha512, 2, "SCRAM_SHA_512"),
        name => {
            return Err(format!(
                "The add-scram mechanism {name} is not supported; SCRAM-SHA-256 and SCRAM-SHA-512 are."
            ).into());
        }
    };
    let fields =
        fields.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).ok_or(
            "Expected the add-scram settings in brackets: SCRAM-SHA-256=[name=…,password=…]",
        )?;
    let fields = parse_fields(fields)?;
    let name = fields.name.ok_or("You must supply 'name' to add-scram")?;
    let is_secret_empty = fields.password.as_ref().is_some_and(|it| it.is_empty())
        || fields.salted_password.as_ref().is_some_and(|it| it.is_empty());
    if name.is_empty() || is_secret_empty {
        let why = "The name and the password of add-scram must not be empty. Is a variable unset?";
        return Err(BadCredential::Unusable(why.into()));
    }
    let iterations = fields.iterations.unwrap_or(*ITERATIONS.start());
    if iterations < *ITERATIONS.start() {
        let min = ITERATIONS.start();
        return Err(
            format!("The 'iterations' value must be >= {min} for add-scram using {shown}").into()
        );
    }
    if iterations > *ITERATIONS.end() {
        let max = ITERATIONS.end();
        return Err(
            format!("The 'iterations' value must be <= {max} for add-scram using {shown}").into()
        );
    }
    if fields.salt.as_ref().is_some_and(|it| it.len() > SALT_MAX_BYTES) {
        let why = format!("The 'salt' of add-scram must not be longer than {SALT_MAX_BYTES} bytes");
        return Err(BadCredential::Unusable(why));
    }
    let (salt, salted) = match (fields.password, fields.salted_password, fields.salt) {
        (None, None, _) => {
            return Err("You must supply one of 'password' or 'saltedpassword' to add-scram".into());
        }
        (Some(_), Some(_), _) => {
            return Err(
                "You cannot supply both 'password' and 'saltedpassword' to add-scram".into()
            );
        }
        (None, Some(_), None) => {
            return Err("You must supply 'salt' with 'saltedpassword' to add-scram".into());
        }
        (None, Some(salted), Some(salt)) => (salt, salted),
        (Some(password), None, salt) => {
            let salt = match salt {
                Some(salt) => salt,
                None => {
                    let mut salt = vec![0; SALT_BYTES];
                    random(&mut salt).map_err(|error| format!("no random salt: {error}"))?;
                    salt
                }
            };
            let salted = hash.salted(&password, &salt, iterations);
            (salt, salted)
        }
    };
    let secret = ScramSecret::of_salted(hash, &salted, salt, iterations);
    Ok(UserScramCredentialRecord {
        name: name.into(),
        mechanism,
        salt: Bytes::from(secret.salt),
        stored_key: Bytes::from(secret.stored_key),
        server_key: Bytes::from(secret.server_key),
        iterations: i32::try_from(iterations).expect("bounded above"),
        ..Default::default()
    })
}

/// `key=value` separated by commas; a value in double quotes may contain commas, and keeps its blanks.
fn parse_fields(text: &str) -> Result<Fields, String> {
    let mut fields = Fields::default();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let (key, after) = rest
            .split_once('=')
            .ok_or_else(|| format!("Failed to find equals sign in add-scram setting '{rest}'"))?;
        let (value, after) = match after.trim_start().strip_prefix('"') {
            Some(quoted) => {
                let end = quoted.split_once('"');
                end.ok_or_else(|| format!("The quoted value of '{}' does not end", key.trim()))?
            }
            None => {
                let (value, after) = after.split_at(after.find(',').unwrap_or(after.len()));
                (value.trim(), after)
            }
        };
        set(&mut fields, key.trim(), value)?;
        let after = after.trim_start();
        rest = match after.strip_prefix(',') {
            Some(next) => next.trim_start(),
            None if after.is_empty() => after,
            None => return Err(format!("Expected a comma before '{after}' in add-scram")),
        };
    }
    Ok(fields)
}

fn set(fields: &mut Fields, key: &str, value: &str) -> Result<(), String> {
    let base64 = || {
        BASE64.decode(value).map_err(|_| format!("The '{key}' value of add-scram is not base64"))
    };
    let twice = match key {
        "name" => fields.name.replace(value.to_owned()).is_some(),
        "password" => fields.password.replace(value.to_owned()).is_some(),
        "salt" => fields.salt.replace(base64()?).is_some(),
        "saltedpassword" => fields.salted_password.replace(base64()?).is_some(),
        "iterations" => {
            let number = value.parse::<u32>();
            let number =
                number.map_err(|_| "The 'iterations' value of add-scram is not a number")?;
            fields.iterations.replace(number).is_some()
        }
        _ => return Err(format!("Unknown add-scram setting '{key}'")),
    };
    if twice { Err(format!("The add-scram setting '{key}' is there twice")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(argument: &str) -> Result<UserScramCredentialRecord, String> {
        credential(argument, |salt| {
            salt.fill(7);
            Ok(())
        })
        .map_err(|it| it.into_failure().message)
    }

    /// Keys made by Kafka 4.3.1's storage tool from the same arguments.
    #[test]
    fn keys_are_those_of_kafkas_tool() {
        let record = parse(
            "SCRAM-SHA-512=[name=alice,iterations=8192,salt=\"N3E=\",saltedpassword=\"YCE=\"]",
        )
        .unwrap();
        assert_eq!((record.mechanism, record.iterations), (2, 8192));
        assert_eq!(&record.salt[..], [55, 113]);
        assert_eq!(record.stored_key[..8], [113, 118, 163, 73, 249, 30, 178, 225]);
        assert_eq!(record.server_key[..8], [76, 97, 124, 14, 221, 238, 90, 198]);

        let salt = BASE64.encode("1by57j6er33688donr92zd6ypp");
        let argument = format!("SCRAM-SHA-256=[name=alice,password=alice-secret,salt=\"{salt}\"]");
        let record = parse(&argument).unwrap();
        assert_eq!((record.mechanism, record.iterations), (1, 4096));
        assert_eq!(record.stored_key[..8], [143, 119, 79, 171, 200, 171, 232, 233]);
        assert_eq!(record.server_key[..8], [85, 123, 172, 57, 221, 62, 121, 58]);
    }

    #[test]
    fn quoted_password_keeps_its_blanks() {
        let key = |it| parse(&format!("SCRAM-SHA-256=[name=a,password={it}]")).unwrap().stored_key;
        assert_ne!(key("\"b \""), key("b"));
        assert_eq!(key(" b "), key("\"b\""));
    }

    #[test]
    fn a_missing_salt_is_random() {
        assert_eq!(parse("SCRAM-SHA-256=[name=a,password=b]").unwrap().salt.len(), SALT_BYTES);
    }

    #[test]
    fn each_mistake_is_named() {
        let long_salt = format!("SCRAM-SHA-256=[name=a,password=b,salt={}]", "A".repeat(1400));
        for (argument, hint) in [
            (long_salt.as_str(), "longer than 1024"),
            ("SCRAM-SHA-256=[name=a,password=]", "must not be empty"),
            ("SCRAM-SHA-256=[name=,password=b]", "must not be empty"),
            ("foo", "equals sign"),
            ("SCRAM-SHA-1=[name=a,password=b]", "not supported"),
            ("SCRAM-SHA-256=name=a", "brackets"),
            ("SCRAM-SHA-256=[password=x]", "'name'"),
            ("SCRAM-SHA-256=[name=a]", "'password' or 'saltedpassword'"),
            ("SCRAM-SHA-256=[name=a,password=b,saltedpassword=\"YCE=\"]", "both"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=\"YCE=\"]", "'salt'"),
            ("SCRAM-SHA-256=[name=a,password=b,iterations=100]", ">= 4096"),
            ("SCRAM-SHA-256=[name=a,password=b,iterations=99999]", "<= 16384"),
            ("SCRAM-SHA-256=[name=a,password=b,iterations=x]", "not a number"),
            ("SCRAM-SHA-256=[name=a,name=b,password=c]", "twice"),
            ("SCRAM-SHA-256=[name=a,salt=\"!\",password=c]", "base64"),
            ("SCRAM-SHA-256=[name=a,colour=c]", "Unknown"),
            ("SCRAM-SHA-256=[name=\"a]", "does not end"),
        ] {
            let error = parse(argument).unwrap_err();
            assert!(error.contains(hint), "{argument}: {error}");
        }
    }
}
