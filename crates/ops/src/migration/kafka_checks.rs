//! Finds settings that work with Quorate, but not with Kafka's controller. With some of them, each step of the way back succeeds, because a
//! running leader helps. The quorum then stops at the next restart of all controllers.

use super::{Method, NodeFile, kafka_values, settings};
use crate::ObservedQuorum;
use crate::findings::Severity::{Note, Refusal, Warning};
use crate::findings::{Findings, listed};
use crate::stop_node::own_brokers;
use quorate_base::NodeId;
use quorate_config::connection::MechanismSettings;
use quorate_config::{Properties, Property, parts, table};
use std::collections::BTreeSet;

/// Quorate's own settings on which an operator relies, and what happens without them.
const LOSSES: [(&str, &str); 5] = [
    (
        "quorate.topic.policy.",
        "users can create topics that break these rules. Use create.topic.policy.class.name and alter.config.policy.class.name",
    ),
    (
        "quorate.controller.principals",
        "each user with CLUSTER_ACTION, such as a broker, can act as a controller",
    ),
    (
        "quorate.balancer.enable",
        "the balancer stops. End its operations first, or their throttles stay",
    ),
    ("quorate.http.listener", "health checks and metrics at that address end"),
    ("quorate.topic.configs.max.bytes", "the settings of topics have no limit"),
];

const AUTHORIZER: &str = "authorizer.class.name";
const TOKEN_HANDLER: &str = "sasl.server.callback.handler.class";

/// The settings that name Java classes from outside Kafka, or providers, or whose values are valid only once a provider has replaced them.
fn plugins(properties: &Properties) -> Vec<&str> {
    let is_plugin = |it: &&Property| {
        let names_class = it.key.ends_with(".class") || it.key.ends_with(".class.name");
        let is_kafkas =
            it.value.trim().is_empty() || it.value.trim().starts_with("org.apache.kafka.");
        let is_provided = properties.get("config.providers").is_some()
            && it.value.contains("${")
            && table::find_prefixed(&it.key)
                .is_some_and(|setting| setting.check(&it.value).is_err());
        names_class && !is_kafkas || it.key.starts_with("config.providers") || is_provided
    };
    properties.iter().filter(is_plugin).map(|it| it.key.as_str()).collect()
}

/// The settings that Quorate's parser can check for Kafka.
pub(super) fn without_plugins(properties: &Properties) -> Properties {
    let mut names = plugins(properties);
    if names.contains(&AUTHORIZER) {
        names.push("quorate.controller.principals");
    }
    properties.without(|key| names.contains(&key))
}

/// Adds the findings that depend on several nodes. `old` are the voters to replace.
pub(super) fn check_quorum(
    observed: &ObservedQuorum,
    files: &[NodeFile],
    (method, old): (Method, &[NodeId]),
    findings: &mut Findings,
) {
    for (id, broker) in own_brokers(observed, &observed.reports) {
        if old.contains(&id) {
            let text = format!(
                "it is a combined node, so broker {broker} stops with it, and Kafka cannot run its file. Change to two services first: see \
                 \"Back to Kafka\" in docs/guide/combined.md"
            );
            findings.add(Refusal, &format!("node {id}"), text);
        }
    }
    let stays = |id: &&NodeId| method == Method::InPlace || !old.contains(id);
    let running =
        observed.voters.keys().filter(stays).filter(|id| files.iter().all(|it| it.id != **id));
    let running = running.map(|id| {
        let reported = observed.info(*id).and_then(|it| settings::as_properties(it, "reported"));
        FutureVoter {
            id: *id,
            properties: reported.unwrap_or_default(),
            has_file: false,
            user: None,
        }
    });
    let named = files.iter().map(|it| {
        // Another class may give the same login another name.
        let has_builder =
            plugins(&it.properties).iter().any(|it| it.ends_with("principal.builder.class"));
        FutureVoter {
            id: it.id,
            properties: it.properties.clone(),
            has_file: true,
            user: it.user.as_deref().filter(|_| !has_builder),
        }
    });
    check_super_users(&Vec::from_iter(named.chain(running)), findings);
}

/// A voter after the migration.
struct FutureVoter<'a> {
    id: NodeId,
    properties: Properties,
    /// A running node does not report the value of `super.users`.
    has_file: bool,
    /// The principal as which it calls the others, if that is known.
    user: Option<&'a str>,
}

/// Each voter must have the users of all voters, because they may differ.
fn check_super_users(voters: &[FutureVoter<'_>], findings: &mut Findings) {
    let why = "Kafka knows no ACLs before it has a leader, so the quorum would stop at the next restart of all controllers";
    for called in voters {
        if called.properties.value(AUTHORIZER).is_empty() {
            continue;
        }
        let subject = format!("node {}", called.id);
        let is_missing = |user: &&str| {
            called.has_file
                && !called.properties.value("super.users").split(';').any(|it| it.trim() == *user)
        };
        let missing =
            BTreeSet::from_iter(voters.iter().filter_map(|it| it.user).filter(is_missing));
        if !missing.is_empty() {
            let users = Vec::from_iter(missing).join(", ");
            findings.add(Refusal, &subject, format!("its super.users lacks {users}, as whom controllers call each other. {why}. Add that on all controllers first"));
        } else if voters.iter().any(|it| it.user.is_none()) {
            findings.add(
                Warning,
                &subject,
                format!("check that super.users has the user of each controller. {why} otherwise"),
            );
        }
    }
}

/// Adds the findings about a node that Kafka is to run. Without a `file`, the `properties` are those that the node reports.
pub(super) fn check(
    properties: &Properties,
    file: Option<&NodeFile>,
    subject: &str,
    findings: &mut Findings,
) {
    let get = |name: &str| properties.value(name);
    let listener = parts(get("controller.listener.names")).next().unwrap_or_default();
    let mut protocols =
        parts(get("listener.security.protocol.map")).filter_map(|it| it.split_once(':'));
    let protocol =
        protocols.find(|it| it.0.trim().eq_ignore_ascii_case(listener)).map_or(listener, |it| it.1);
    let has_sasl = protocol.trim().to_uppercase().starts_with("SASL");
    let mechanism = get("sasl.mechanism.controller.protocol").to_uppercase();
    if has_sasl && mechanism.starts_with("SCRAM") {
        let text = format!(
            "the controllers log in to each other with {mechanism}, which Kafka cannot do without a leader (KAFKA-15513). The quorum would \
             stop at the next restart of all controllers. Change sasl.mechanism.controller.protocol first"
        );
        findings.add(Refusal, subject, text);
    }
    if !get(table::OLD_TOKEN_KEY).is_empty() && get("delegation.token.secret.key").is_empty() {
        let text = format!(
            "Kafka 4 ignores {}, and would turn delegation tokens off. Rename it to delegation.token.secret.key",
            table::OLD_TOKEN_KEY
        );
        findings.add(Refusal, subject, text);
    }
    let early = properties.get("early.start.listeners");
    if !get(AUTHORIZER).is_empty()
        && early.is_some_and(|it| !parts(&it.value).any(|it| it.eq_ignore_ascii_case(listener)))
    {
        let text = format!(
            "early.start.listeners lacks {listener}. Kafka opens that port only once it has a leader, so the quorum would stop at the next \
             restart of all controllers. Remove that setting"
        );
        findings.add(Refusal, subject, text);
    }
    for (prefix, loss) in LOSSES {
        let is_set = |it: &Property| {
            it.key.starts_with(prefix)
                && !["", "false"].contains(&it.value.trim().to_lowercase().as_str())
        };
        if properties.iter().any(is_set) {
            let name = prefix.strip_suffix('.').map_or(prefix.to_owned(), |it| format!("{it}.*"));
            findings.add(Warning, subject, format!("Kafka ignores {name}: {loss}"));
        }
    }
    let plugins = plugins(properties);
    if !plugins.is_empty() {
        findings.add(
            Note,
            subject,
            format!("not checked, because only Kafka can load their classes: {}", listed(&plugins)),
        );
    }
    let unchecked = kafka_values::unchecked(properties);
    if !unchecked.is_empty() {
        let text = format!(
            "only Kafka knows the limits of {}. Before you stop this node, run `kafka-storage.sh info --config FILE` on its machine",
            listed(&unchecked)
        );
        findings.add(Note, subject, text);
    }
    let properties = &without_plugins(properties);
    settings::check_values(properties, file.is_some(), subject, findings);
    for why in kafka_values::obstacles(properties) {
        findings.add(Refusal, subject, format!("Kafka would not start: {why}"));
    }
    if protocol.trim().to_uppercase().ends_with("SSL") {
        for key in kafka_values::misspelled_store_types(properties) {
            findings.add(
                Refusal,
                subject,
                format!("Kafka would not start: write {key}=PEM in capital letters"),
            );
        }
    }
    let Some(file) = file else { return };
    file.unreadable_for_kafka.iter().for_each(|it| findings.add(Refusal, subject, it));
    for (listener, security) in file.config.iter().flat_map(|it| &it.security.listeners) {
        for mechanism in security.sasl.iter().flat_map(|it| &it.mechanisms) {
            check_mechanism(properties, (listener, mechanism), subject, findings);
        }
    }
}

fn check_mechanism(
    properties: &Properties,
    (listener, settings): (&str, &MechanismSettings),
    subject: &str,
    findings: &mut Findings,
) {
    let prefix = settings::mechanism_prefix(listener, settings);
    let get = |name: &str| properties.value(&format!("{prefix}{name}"));
    if get("sasl.jaas.config").is_empty() {
        let text = format!(
            "Kafka starts only with {prefix}sasl.jaas.config, or with a JAAS file in java.security.auth.login.config"
        );
        findings.add(Warning, subject, text);
    }
    if settings.kerberos.iter().any(|it| it.krb5_conf.is_some()) {
        findings.add(Warning, subject, "Kafka ignores krb5Conf in sasl.jaas.config. Name that file in the system property java.security.krb5.conf");
    }
    if settings.mechanism.name() == "OAUTHBEARER" && settings.oauth.jwks_url.is_some() {
        let text = "Kafka 4 needs the URLs of the issuer in the system property org.apache.kafka.sasl.oauthbearer.allowed.urls";
        findings.add(Note, subject, text);
        let handler = get(TOKEN_HANDLER);
        if handler.is_empty() || handler.ends_with(".OAuthBearerUnsecuredValidatorCallbackHandler")
        {
            let text = format!(
                "Kafka verifies the tokens of listener {listener} only with {prefix}{TOKEN_HANDLER}=\
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler. It also needs \
                 sasl.login.callback.handler.class with that prefix. Add them first"
            );
            findings.add(Refusal, subject, text);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SASL: &str = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n";

    fn file(more: &str) -> NodeFile {
        let text = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://h:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/d\n\
                    controller.quorum.bootstrap.servers=h:9093\n";
        let properties = Properties::parse(format!("{text}{more}").as_bytes(), "f").unwrap();
        NodeFile::new("f".as_ref(), properties).unwrap().for_kafka()
    }

    fn checked(more: &str) -> Findings {
        let (file, mut findings) = (file(more), Findings::default());
        check(&file.properties, Some(&file), "node 1", &mut findings);
        findings
    }

    #[test]
    fn scram_counts_only_on_a_listener_with_sasl() {
        let scram = "sasl.mechanism.controller.protocol=SCRAM-SHA-512";
        let found = checked(&format!("{SASL}{scram}"));
        assert!(found.refuses() && found.text().contains("KAFKA-15513"), "{found:?}");
        assert_eq!(checked(scram).0, []);
    }

    #[test]
    fn type_of_a_store_needs_capital_letters() {
        let is_named = |protocol, kind| {
            let text = format!(
                "listener.security.protocol.map=CONTROLLER:{protocol}\nssl.truststore.type={kind}"
            );
            checked(&text).text().contains("capital letters")
        };
        assert!(is_named("SSL", "pem") && !is_named("SSL", "PEM") && !is_named("PLAINTEXT", "pem"));
    }

    #[test]
    fn old_name_of_the_key_for_tokens_is_refused() {
        let old = "delegation.token.master.key=k";
        assert!(
            checked(old).refuses()
                && !checked(&format!("{old}\ndelegation.token.secret.key=k")).refuses()
        );
    }

    #[test]
    fn controllers_must_be_super_users() {
        let of = |voters: [(&str, Option<&str>); 2]| {
            let voter = |(id, (allowed, user)): (_, (&str, _))| {
                let properties =
                    file(&format!("authorizer.class.name=A\nsuper.users={allowed}")).properties;
                FutureVoter { id: NodeId(id), properties, has_file: !allowed.is_empty(), user }
            };
            let mut findings = Findings::default();
            check_super_users(&Vec::from_iter((1..).zip(voters).map(voter)), &mut findings);
            findings
        };
        let (a, b, both) = (Some("User:a"), Some("User:b"), "User:a; User:b");
        assert_eq!(of([(both, a), (both, b)]).0, []);
        assert!(of([("User:a", a), ("User:b", b)]).refuses());
        assert!(of([(both, a), ("User:b", None)]).refuses());
        let unknown = of([(both, a), ("", None)]);
        assert!(!unknown.refuses() && unknown.text().contains("super.users"), "{unknown:?}");
    }

    #[test]
    fn tokens_need_kafkas_handler() {
        let settings = format!(
            "{SASL}sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
             sasl.oauthbearer.jwks.endpoint.url=file:/k\nsasl.oauthbearer.token.endpoint.url=file:/t\n"
        );
        assert!(checked(&settings).refuses());
        let with = |class| {
            checked(&format!(
                "{settings}listener.name.controller.oauthbearer.{TOKEN_HANDLER}={class}"
            ))
        };
        let found = with("org.apache.kafka.H");
        assert!(!found.refuses() && found.0.len() == 2, "{found:?}");
        assert!(["sasl.jaas.config", "allowed.urls"].iter().all(|it| found.text().contains(it)));
        assert!(with("org.apache.kafka.OAuthBearerUnsecuredValidatorCallbackHandler").refuses());
    }

    #[test]
    fn lost_rules_are_named_and_kafkas_plugins_are_accepted() {
        let settings = "quorate.topic.policy.replication.factor=3\ncreate.topic.policy.class.name=com.example.Policy\n\
                        authorizer.class.name=com.example.Authorizer\nquorate.controller.principals=User:a";
        let findings = checked(settings);
        assert!(!findings.refuses() && file(settings).config.is_some(), "{findings:?}");
        for name in ["quorate.topic.policy.*", "quorate.controller.principals", AUTHORIZER] {
            assert!(findings.text().contains(name), "{findings:?}");
        }
    }

    #[test]
    fn settings_that_only_quorate_can_run_are_named() {
        let plain = format!(
            "{SASL}sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n"
        );
        let jaas = "sasl.jaas.config=a.PlainLoginModule required username=c password=p user_c=p;";
        let prefixed = "listener.name.controller.plain.";
        assert!(checked(&format!("{plain}{jaas}")).text().contains(prefixed));
        assert_eq!(checked(&format!("{plain}{prefixed}{jaas}")).0, []);
        let early =
            |names| checked(&format!("{AUTHORIZER}=A\nearly.start.listeners={names}")).refuses();
        assert_eq!(["", "OTHER", "CONTROLLER"].map(early), [true, true, false]);
    }

    #[test]
    fn values_of_providers_are_left_to_kafka() {
        assert!(checked("num.partitions=${file:/a:b}").refuses());
        assert!(!checked("config.providers=file\nnum.partitions=${file:/a:b}").refuses());
    }

    #[test]
    fn combined_node_is_split_first() {
        let mut observed = crate::quorum::tests::quorum(&[]);
        let report =
            crate::report::NodeReport { own_broker: Some(NodeId(2)), ..Default::default() };
        let report = crate::health::TimedReport { report, ..Default::default() };
        observed.reports.insert(NodeId(10_002), Ok(report));
        let mut findings = Findings::default();
        check_quorum(&observed, &[], (Method::InPlace, &[NodeId(10_002)]), &mut findings);
        assert!(findings.refuses() && findings.text().contains("combined.md"), "{findings:?}");
    }
}
