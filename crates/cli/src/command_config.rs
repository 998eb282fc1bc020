//! `--command-config FILE`: how a command connects to secured controllers. The file is that of Kafka's
//! tools, or a node's own, which says how it reaches the controllers itself. `QUORATE_COMMAND_CONFIG` names
//! it for all commands of a session.

use crate::args::Parsed;
use crate::failure::Failure;
use crate::profile;
use quorate_client::{ClientError, LiveError, NoLeader, Options};
use quorate_config::properties::{Properties, Property};
use quorate_config::security::SecurityConfig;
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{Protocol, Unusable};
use quorate_storage::read_properties;
use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The environment variable that names the file if no option does.
const VARIABLE: &str = "QUORATE_COMMAND_CONFIG";
/// Names that Kafka's admin client, producer and consumer know.
const KNOWN: &str = include_str!("client_settings.txt");
/// A name that is at least this similar to a known one counts as a typing error.
const LIKENESS: f64 = 0.85;

/// The connection options. They come from the first of these that is given: `--command-config`, the node's file in
/// `--config`, the environment. Without any, connections use plain text. Other options keep their value in `defaults`.
/// `addresses` are those that the command contacts first.
pub fn client_options(
    args: &Parsed,
    addresses: &[String],
    defaults: Options,
) -> Result<Options, Failure> {
    let own = args.value("command-config").map(|file| (file, "--command-config"));
    let node = args.values("config").next().map(|file| (file, "--config"));
    options_from(own.or(node), args, addresses, defaults)
}

/// The options for the addresses of `--cluster` or of the environment. Those may be brokers, so they never get the login in `--config`.
pub fn session_options(args: &Parsed, addresses: &[String]) -> Result<Options, Failure> {
    let own = args
        .value("command-config")
        .filter(|_| profile::check_other_files(args, addresses).is_ok());
    options_from(own.map(|file| (file, "--command-config")), args, addresses, Options::default())
}

/// `given` is a file of the command line, with its option.
fn options_from(
    given: Option<(&str, &str)>,
    args: &Parsed,
    addresses: &[String],
    defaults: Options,
) -> Result<Options, Failure> {
    let variable = std::env::var(VARIABLE).ok().filter(|file| !file.is_empty());
    let session = || variable.as_deref().map(|file| (file, VARIABLE));
    let cluster = match given {
        Some(_) => None,
        None => profile::login_for(args, addresses)?.map(|file| file.display().to_string()),
    };
    let cluster = cluster.as_deref().map(|file| (file, "--cluster"));
    let given = given.or(cluster).or_else(session);
    let Some((file, option)) = given else { return Ok(defaults) };
    let properties = read_properties(Path::new(file));
    let properties = properties.map_err(|why| Failure::usage(format!("{option}: {why}")))?;
    let is_node = properties.get("process.roles").is_some() || option == "--config";
    let read = if is_node { as_the_node(&properties) } else { as_a_client(&properties, file) };
    let given = read.map_err(|problems| wrong(option, &problems))?;
    with(&given, file, option, defaults)
}

/// How the node of this file reaches the controllers. `option` named the file.
pub fn node_options(
    properties: &Properties,
    option: &str,
    defaults: Options,
) -> Result<Options, Failure> {
    let given = as_the_node(properties).map_err(|problems| wrong(option, &problems))?;
    with(&given, properties.file(), option, defaults)
}

fn with(given: &Given, file: &str, option: &str, defaults: Options) -> Result<Options, Failure> {
    let security = ClientSecurity::load(&given.security);
    let security = security.map_err(|why| wrong(option, &[format!("{file}: {why}")]))?;
    Ok(Options {
        client_id: given.client_id.clone().unwrap_or(defaults.client_id),
        connect_timeout: given.connect_timeout.unwrap_or(defaults.connect_timeout),
        request_timeout: given.request_timeout.unwrap_or(defaults.request_timeout),
        security: Arc::new(security),
        ..defaults
    })
}

fn wrong(option: &str, problems: &[String]) -> Failure {
    let mut text = problems.join("\n");
    if option == "--config" {
        text += "\nThat file was to say how to connect. --command-config FILE says it instead, with a \
                 client's settings as Kafka's tools take them";
    }
    Failure::usage(text)
}

/// The failure for a rejected client, with a hint about its security settings.
pub fn access_denied(why: impl Display) -> Failure {
    Failure::failed(format!(
        "{why}\nA client's settings (security.protocol, ssl.*, sasl.*) are given by --command-config FILE, or \
         for a whole session by {VARIABLE}=FILE"
    ))
}

struct Given {
    security: OutgoingSettings,
    client_id: Option<String>,
    connect_timeout: Option<Duration>,
    request_timeout: Option<Duration>,
}

fn as_the_node(properties: &Properties) -> Result<Given, Vec<String>> {
    let security = SecurityConfig::outgoing_of(properties);
    let security =
        security.map_err(|all| all.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    Ok(Given { security, client_id: None, connect_timeout: None, request_timeout: None })
}

fn as_a_client(properties: &Properties, file: &str) -> Result<Given, Vec<String>> {
    let mut problems: Vec<String> = properties.iter().filter_map(not_known).collect();
    let protocol = match properties.get("security.protocol") {
        None => Protocol::Plaintext,
        Some(given) => Protocol::parse(&given.value).unwrap_or_else(|| {
            let why = "expected PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
            problems.push(format!("{}: security.protocol={}: {why}", given.source, given.value));
            Protocol::Plaintext
        }),
    };
    let get = |key: &str| properties.get(key).map(|it| it.value.trim().to_owned());
    let mut unusable = Vec::new();
    let security = OutgoingSettings::read(protocol, "sasl.mechanism", &get, &mut unusable);
    problems.extend(unusable.into_iter().map(|Unusable { key, why }| {
        let place = properties.get(&key).map_or(file.to_owned(), |it| it.source.to_string());
        format!("{place}: {key}: {why}")
    }));
    let mut millis = |key: &str| {
        let given = properties.get(key)?;
        let number = given.value.trim().parse().ok().filter(|ms: &u32| *ms > 0);
        if number.is_none() {
            let why = "expected a number of milliseconds from 1 up";
            problems.push(format!("{}: {key}={}: {why}", given.source, given.value));
        }
        number.map(|ms| Duration::from_millis(ms.into()))
    };
    let connect_timeout = millis("socket.connection.setup.timeout.ms");
    let request_timeout = millis("request.timeout.ms");
    if !problems.is_empty() {
        return Err(problems);
    }
    let client_id = get("client.id").filter(|id| !id.is_empty());
    Ok(Given { security, client_id, connect_timeout, request_timeout })
}

/// What is wrong with a name, if no client of Kafka knows it. Its value may be a misplaced secret.
fn not_known(given: &Property) -> Option<String> {
    let Property { key, source, .. } = given;
    if key.starts_with("config.providers") {
        let why = "not resolved by Quorate; write the values themselves";
        return Some(format!("{source}: {key}: {why}"));
    }
    if KNOWN.lines().any(|known| known == key) {
        return None;
    }
    let like = KNOWN.lines().map(|known| (strsim::jaro_winkler(known, key), known));
    let best = like.max_by(|(one, _), (other, _)| one.total_cmp(other));
    let meant = best.filter(|(likeness, _)| *likeness >= LIKENESS);
    let key = given.shown_key(meant.is_some());
    let hint = match meant {
        Some((_, known)) => format!("did you mean {known}?"),
        None => "take it out".to_owned(),
    };
    Some(format!("{source}: {key} is not a setting of Kafka's clients: {hint}"))
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        match error.is_configuration_error() {
            true => access_denied(error),
            false => Failure::failed(error.to_string()),
        }
    }
}

impl From<NoLeader> for Failure {
    fn from(error: NoLeader) -> Failure {
        match error.attempts.are_access_denied() {
            true => access_denied(error),
            false => Failure::failed(error.to_string()),
        }
    }
}

impl From<LiveError> for Failure {
    fn from(error: LiveError) -> Failure {
        match error {
            LiveError::AccessDenied(_) => access_denied(error),
            _ => Failure::failed(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Given, String> {
        let properties = Properties::parse(text.as_bytes(), "client.properties").unwrap();
        as_a_client(&properties, "client.properties").map_err(|problems| problems.join("\n"))
    }

    #[test]
    fn what_kafkas_tools_take_is_taken() {
        let given = read(
            "security.protocol=sasl_ssl\nssl.truststore.type=PEM\nssl.truststore.location=/ca.crt\n\
             sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=M required username=\"a\" password=\"b\";\n\
             client.id=me\nrequest.timeout.ms=1500\nmetadata.max.age.ms=5\ngroup.id=x\n",
        );
        let given = given.unwrap();
        assert_eq!(given.security.protocol, Protocol::SaslSsl);
        assert_eq!(given.client_id.as_deref(), Some("me"));
        assert_eq!(given.request_timeout, Some(Duration::from_millis(1500)));
        assert_eq!(given.connect_timeout, None);
    }

    #[test]
    fn each_mistake_is_told_with_its_line_and_without_secrets() {
        for (text, expected) in [
            (
                "\nssl.trustore.location=/ca",
                "client.properties:2: ssl.trustore.location is not a setting of Kafka's clients: did you \
                 mean ssl.truststore.location?",
            ),
            ("my.pasword=hunter2", "client.properties:1: my.pasword is not a setting"),
            (
                "client.id=BEGIN\nMIGHhunter2+w==",
                "client.properties:2: a line that may be part of a",
            ),
            ("security.protocol=TLS", "security.protocol=TLS: expected PLAINTEXT, SSL"),
            ("security.protocol=SSL", "client.properties: ssl.truststore.location: missing"),
            ("security.protocol=SASL_PLAINTEXT", "sasl.mechanism: GSSAPI needs useKeyTab=true"),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN",
                "client.properties:2: sasl.mechanism: PLAIN needs username and password in",
            ),
            (
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
                 sasl.jaas.config=M required password=\"hunter2\"",
                "client.properties:3: sasl.jaas.config: expected `MODULE FLAG",
            ),
            ("request.timeout.ms=soon", "client.properties:1: request.timeout.ms=soon: expected"),
            ("config.providers=file", "not resolved"),
        ] {
            let problems = read(text).err().expect("a problem");
            assert!(problems.contains(expected), "{text}: {problems}");
            assert!(!problems.contains("hunter2") && !problems.contains('\n'), "{problems}");
        }
    }
}
