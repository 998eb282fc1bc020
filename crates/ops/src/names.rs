//! Names for people: those that Kafka's tools use for the numbers in requests, and those that clients choose.

use quorate_config::table;
use quorate_controller::{Operation, Resource};
use quorate_metadata::ConfigResourceKind;
use quorate_protocol::ErrorCode;

/// Replaces a secret value.
pub const HIDDEN: &str = "(hidden)";

/// `TOPIC`, `BROKER`, ...
pub fn config_resource(number: i8) -> String {
    ConfigResourceKind::from_i8(number).map_or_else(|| unknown(number), |it| it.to_string())
}

/// Whether to hide the value of a setting.
pub fn is_secret_config(resource: i8, name: &str) -> bool {
    table::is_hidden(name, resource == ConfigResourceKind::Broker.number())
}

/// `SET`, `DELETE`, ...
pub fn config_operation(number: i8) -> String {
    by_number(&["SET", "DELETE", "APPEND", "SUBTRACT"], number)
}

/// `AclOperation`.
pub fn acl_operation(number: i8) -> String {
    let names = [
        "UNKNOWN",
        "ANY",
        "ALL",
        "READ",
        "WRITE",
        "CREATE",
        "DELETE",
        "ALTER",
        "DESCRIBE",
        "CLUSTER_ACTION",
        "DESCRIBE_CONFIGS",
        "ALTER_CONFIGS",
        "IDEMPOTENT_WRITE",
        "CREATE_TOKENS",
        "DESCRIBE_TOKENS",
        "TWO_PHASE_COMMIT",
    ];
    by_number(&names, number)
}

/// `AclPermissionType`.
pub fn acl_permission(number: i8) -> String {
    by_number(&["UNKNOWN", "ANY", "DENY", "ALLOW"], number)
}

/// `ResourceType` of access control.
pub fn acl_resource(number: i8) -> String {
    let names = [
        "UNKNOWN",
        "ANY",
        "TOPIC",
        "GROUP",
        "CLUSTER",
        "TRANSACTIONAL_ID",
        "DELEGATION_TOKEN",
        "USER",
    ];
    by_number(&names, number)
}

/// `PatternType` of access control.
pub fn acl_pattern(number: i8) -> String {
    by_number(&["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"], number)
}

/// SCRAM mechanisms.
pub fn scram_mechanism(number: i8) -> String {
    by_number(&["UNKNOWN", "SCRAM-SHA-256", "SCRAM-SHA-512"], number)
}

/// The upgrade type of a feature update.
pub fn upgrade_type(number: i8) -> String {
    by_number(&["UNKNOWN", "UPGRADE", "SAFE_DOWNGRADE", "UNSAFE_DOWNGRADE"], number)
}

/// The type of a leader election.
pub fn election_type(number: i8) -> String {
    by_number(&["PREFERRED", "UNCLEAN"], number)
}

/// The name of an authorizer operation.
pub fn operation(operation: Operation) -> String {
    acl_operation(operation as i8)
}

/// The name of an authorizer resource.
pub fn resource(resource: &Resource<'_>) -> String {
    match resource {
        Resource::Cluster => "CLUSTER:kafka-cluster".to_owned(),
        Resource::Topic(name) => format!("TOPIC:{name}"),
        Resource::Group(name) => format!("GROUP:{name}"),
        Resource::DelegationToken(id) => format!("DELEGATION_TOKEN:{id}"),
        Resource::User(name) => format!("USER:{name}"),
    }
}

/// Kafka's name of an error.
pub fn error(code: i16) -> String {
    ErrorCode::from_code(code).map_or_else(|| unknown(code), |it| it.name().to_owned())
}

fn by_number(names: &[&str], number: i8) -> String {
    let name = usize::try_from(number).ok().and_then(|at| names.get(at));
    name.map_or_else(|| unknown(number), |name| (*name).to_owned())
}

fn unknown(number: impl std::fmt::Display) -> String {
    format!("UNKNOWN({number})")
}

/// `user=alice,client-id=(default)`.
pub fn quota_entity<'a>(parts: impl Iterator<Item = (&'a str, Option<&'a str>)>) -> String {
    let parts = parts.map(|(kind, name)| format!("{kind}={}", name.unwrap_or("(default)")));
    parts.collect::<Vec<_>>().join(",")
}

/// Whether this character can move the cursor, end a line, or change the direction of the text.
pub fn controls_terminal(it: char) -> bool {
    it.is_control()
        || matches!(it, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The text with control characters escaped. A client chooses its own name in a failed login or a registration. With that name
/// it could erase or forge lines on the operator's terminal.
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for it in text.chars() {
        if controls_terminal(it) { out.extend(it.escape_unicode()) } else { out.push(it) }
    }
    out
}

/// A name that a client has chosen, as one word of a command that an operator may paste into a shell.
pub fn shell_word(name: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-.,:=@/".contains(it);
    match !name.is_empty() && name.chars().all(is_plain) {
        true => name.to_owned(),
        false => format!("'{}'", printable(name).replace('\'', r"'\''")),
    }
}

/// The value for `--topic` of `kafka-topics.sh` that matches only this topic. That option takes a regular expression.
pub fn only_topic(name: &str) -> String {
    shell_word(&name.replace('.', r"\."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_commands_mean_only_themselves() {
        assert_eq!(["a-b", "a.b"].map(only_topic), ["a-b", r"'a\.b'"]);
        assert_eq!(shell_word("x'; $(reboot)"), r"'x'\''; $(reboot)'");
    }

    #[test]
    fn numbers_have_kafka_s_names() {
        assert_eq!(acl_operation(Operation::DescribeTokens as i8), "DESCRIBE_TOKENS");
        assert_eq!(acl_operation(Operation::ClusterAction as i8), "CLUSTER_ACTION");
        assert_eq!(acl_operation(99), "UNKNOWN(99)");
        assert_eq!(acl_permission(-1), "UNKNOWN(-1)");
        assert_eq!(error(29), "TOPIC_AUTHORIZATION_FAILED");
    }

    #[test]
    fn secrets_are_known_by_setting_and_by_name() {
        let (topic, broker) = (2, 4);
        for name in [
            "ssl.keystore.password",
            "sasl.jaas.config",
            "listener.name.x.ssl.keystore.key",
            "delegation.token.secret.key",
            "a.plugin.s.own",
        ] {
            assert!(is_secret_config(broker, name), "{name}");
        }
        assert!(is_secret_config(topic, "ssl.keystore.PASSWORD"));
        assert!(!is_secret_config(broker, "log.cleaner.threads"));
        assert!(!is_secret_config(topic, "retention.ms"));
    }
}
