//! Finds settings that work with Quorate, but not with Kafka's controller. With some of them, each step of the way back succeeds, because a
//! running leader helps. The quorum then stops at the next restart of all controllers.

use super::NodeFile;
use crate::findings::Findings;
use crate::findings::Severity::{Refusal, Warning};
use quorate_config::{Properties, parts};

/// Adds the findings about a node that Kafka is to run. Without a `file`, the `properties` are those that the node reports.
pub(super) fn check(
    properties: &Properties,
    file: Option<&NodeFile>,
    subject: &str,
    findings: &mut Findings,
) {
    let get = |name: &str| properties.get(name).map(|it| it.value.trim()).unwrap_or_default();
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
    if !get("authorizer.class.name").is_empty() {
        let is_super_user = |user: &str| get("super.users").split(';').any(|it| it.trim() == user);
        let why = "Kafka knows no ACLs before it has a leader, so the quorum would stop at the next restart of all controllers";
        match file.and_then(|it| it.user.as_deref()) {
            Some(user) if is_super_user(user) => {}
            Some(user) => findings.add(Refusal, subject, format!("it calls the others as {user}, who is not in super.users. {why}. Add that user on all controllers first")),
            None => findings.add(Warning, subject, format!("check that super.users has the user of each controller. {why} otherwise")),
        }
    }
    let Some(file) = file else { return };
    file.unreadable_for_kafka.iter().for_each(|it| findings.add(Refusal, subject, it));
    for (name, security) in file.config.iter().flat_map(|it| &it.security.listeners) {
        let mut mechanisms = security.sasl.iter().flat_map(|it| &it.mechanisms);
        let prefix = format!("listener.name.{}.oauthbearer.", name.to_lowercase());
        if mechanisms.any(|it| it.oauth.jwks_url.is_some() && it.mechanism.name() == "OAUTHBEARER")
            && get(&format!("{prefix}sasl.server.callback.handler.class")).is_empty()
        {
            let text = format!(
                "Kafka verifies the tokens of listener {name} only with {prefix}sasl.server.callback.handler.class=\
                 org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler. It also needs sasl.jaas.config and \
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

    fn checked(more: &str, user: Option<&str>) -> Findings {
        let text = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://h:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=/d\n\
                    controller.quorum.bootstrap.servers=h:9093\n";
        let properties = Properties::parse(format!("{text}{more}").as_bytes(), "f").unwrap();
        let file = NodeFile::new("f".as_ref(), properties).unwrap();
        let file = NodeFile { user: user.map(str::to_owned), ..file };
        let mut findings = Findings::default();
        check(&file.properties, Some(&file), "node 1", &mut findings);
        findings
    }

    #[test]
    fn scram_counts_only_on_a_listener_with_sasl() {
        let scram = "sasl.mechanism.controller.protocol=SCRAM-SHA-512";
        assert!(checked(&format!("{SASL}{scram}"), None).refuses());
        assert_eq!(checked(scram, None).0, []);
    }

    #[test]
    fn controllers_must_be_super_users() {
        let settings = "authorizer.class.name=A\nsuper.users=User:a; User:b";
        assert_eq!(checked(settings, Some("User:b")).0, []);
        assert!(checked(settings, Some("User:c")).refuses());
        let unknown = checked(settings, None);
        assert!(!unknown.refuses() && unknown.text().contains("super.users"), "{unknown:?}");
    }

    #[test]
    fn tokens_need_kafkas_handler() {
        let settings = format!(
            "{SASL}sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
             sasl.oauthbearer.jwks.endpoint.url=file:/k\nsasl.oauthbearer.token.endpoint.url=file:/t\n"
        );
        assert!(checked(&settings, None).refuses());
        let handler = "listener.name.controller.oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.H";
        assert_eq!(checked(&format!("{settings}{handler}"), None).0, []);
    }
}
