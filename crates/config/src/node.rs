//! Settings that need more than the type check of the table: the node's identity, listeners, directories and voters.

use super::address::{self, HOST_PORT_FORM, LISTENER_FORM, Listener, StaticVoter, VOTER_FORM};
use super::connection::{OutgoingSettings, Protocol};
use super::properties::Properties;
use super::values::Values;
use quorate_base::NodeId;
use std::path::PathBuf;

pub(super) fn check_roles(v: &mut Values<'_>) {
    let roles = v.list("process.roles");
    let has = |role: &str| roles.iter().any(|r| r == role);
    let why = match (has("controller"), has("broker"), roles.len()) {
        (true, false, 1) | (_, _, 0) => return,
        (true, true, 2) => {
            "expected controller. Combined mode is two nodes in Quorate, so its controller cannot take the place of one of Kafka's, \
             or the reverse: see docs/guide/combined.md"
        }
        (false, true, 1) => {
            "expected controller. Quorate is the controller; run brokers with Apache Kafka"
        }
        _ => "expected controller, or broker,controller",
    };
    v.wrong_named("process.roles", why);
}

const JAVA: &str = "expected nothing: Quorate cannot run Java classes. Remove the setting";

/// Refuses every class but Kafka's default one.
pub(super) fn check_principal_builder(
    v: &mut Values<'_>,
    class: Option<&crate::properties::Property>,
) {
    let is_default =
        |name: &str| name.is_empty() || name.ends_with(".DefaultKafkaPrincipalBuilder");
    if let Some(other) = class.filter(|it| !is_default(it.value.trim())) {
        v.wrong(other, JAVA);
    }
}

/// Stops the start if a setting is not supported, but would weaken the cluster if it were ignored.
pub(super) fn reject_unsupported_settings(v: &mut Values<'_>) {
    const POLICY: &str = "expected nothing: Quorate cannot run Java classes. Write the same rules as quorate.topic.policy.*, \
                          and remove this setting";
    for name in ["create.topic.policy.class.name", "alter.config.policy.class.name"] {
        if v.present(name).is_some() {
            v.wrong_named(name, POLICY);
        }
    }
    if v.present("client.quota.callback.class").is_some() {
        v.wrong_named("client.quota.callback.class", JAVA);
    }
    check_principal_builder(v, v.present("principal.builder.class"));
    if v.present("config.providers").is_some() {
        v.wrong_named("config.providers", "expected nothing: values are not resolved by providers");
    }
    for entry in v.list("listener.security.protocol.map") {
        if !entry.contains(':') {
            v.wrong_named(
                "listener.security.protocol.map",
                "expected NAME:PROTOCOL, separated by commas",
            );
        }
    }
}

/// The only supported authorizer.
const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// `authorizer.class.name=…StandardAuthorizer` with its settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AuthorizerSettings {
    /// `super.users`: type and name of each, such as `User` and `admin`.
    pub super_users: Vec<(String, String)>,
    /// `allow.everyone.if.no.acl.found`.
    pub allow_everyone_if_no_acl_found: bool,
    /// `quorate.controller.principals`: type and name of each. If empty, every principal with CLUSTER_ACTION may act as a
    /// controller.
    pub controllers: Vec<(String, String)>,
}

/// The authorizer and its settings; `None` if every operation is allowed.
pub(super) fn read_authorizer(v: &mut Values<'_>) -> Option<AuthorizerSettings> {
    let Some(class) = v.text("authorizer.class.name").filter(|class| !class.is_empty()) else {
        if !read_principals(v, "quorate.controller.principals").is_empty() {
            let why = format!(
                "it needs an authorizer. Without one, every client may act as a controller. Set \
                 authorizer.class.name={STANDARD_AUTHORIZER}, or remove this setting"
            );
            v.wrong_named("quorate.controller.principals", &why);
        }
        return None;
    };
    if class != STANDARD_AUTHORIZER {
        v.wrong_named(
            "authorizer.class.name",
            &format!("expected {STANDARD_AUTHORIZER} or nothing: Quorate cannot run Java classes"),
        );
        return None;
    }
    let super_users = read_principals(v, "super.users");
    let controllers = read_principals(v, "quorate.controller.principals");
    let allow_everyone_if_no_acl_found = v.boolean("allow.everyone.if.no.acl.found");
    Some(AuthorizerSettings { super_users, allow_everyone_if_no_acl_found, controllers })
}

pub(super) fn read_principals(v: &mut Values<'_>, setting: &str) -> Vec<(String, String)> {
    let mut principals = Vec::new();
    for principal in v.text(setting).unwrap_or_default().split(';').map(str::trim) {
        match principal.split_once(':') {
            _ if principal.is_empty() => {}
            Some((kind, name)) if !kind.is_empty() && !name.is_empty() => {
                principals.push((kind.to_owned(), name.to_owned()));
            }
            _ => v.wrong_named(
                setting,
                &format!(
                    "\"{principal}\" is not of the form User:name; several are separated by semicolons"
                ),
            ),
        }
    }
    principals
}

/// With a list that lacks this node's own user, or with a delegation token that has expired, the controllers would refuse each other.
pub(super) fn check_own_user(
    v: &mut Values<'_>,
    authorizer: Option<&AuthorizerSettings>,
    outgoing: &OutgoingSettings,
) {
    let controllers = authorizer.map_or(&[][..], |it| &it.controllers);
    let jaas = outgoing.sasl.as_ref().and_then(|it| it.jaas.as_ref());
    let Some(user) = jaas.and_then(|it| it.option("username")) else { return };
    let user = user.reveal();
    let by_token = jaas.and_then(|it| it.option("tokenauth"));
    if by_token.is_some_and(|it| it.reveal().eq_ignore_ascii_case("true")) {
        let why = "controllers cannot use a delegation token: the quorum would stop when it expires, and brokers can derive it. Give \
                   this controller a password, and remove tokenauth from sasl.jaas.config";
        v.wrong_named("sasl.mechanism.controller.protocol", why);
    } else if !controllers.is_empty()
        && !controllers.iter().any(|(kind, name)| kind == "User" && name == user)
    {
        let why = format!(
            "expected User:{user} in the list: this controller logs in to the others as {user}, and they would refuse it"
        );
        v.wrong_named("quorate.controller.principals", &why);
    }
}

pub(super) fn read_node_id(v: &mut Values<'_>, properties: &Properties) -> Option<NodeId> {
    if properties.get("node.id").is_none()
        && let Some(old) = properties.get("broker.id")
    {
        return match old.value.parse() {
            Ok(id) if id >= 0 => Some(NodeId(id)),
            _ => {
                v.wrong(old, "expected a whole number from 0 up");
                None
            }
        };
    }
    let id = v.integer("node.id")?;
    Some(NodeId(i32::try_from(id).expect("bounded by the table")))
}

pub(super) fn controller_listener_names(v: &mut Values<'_>) -> Vec<String> {
    v.list("controller.listener.names").iter().map(|name| name.to_ascii_uppercase()).collect()
}

pub(super) fn parse_listeners(v: &mut Values<'_>, setting: &str) -> Vec<Listener> {
    let mut listeners: Vec<Listener> = Vec::new();
    for entry in v.list(setting) {
        match address::parse_listener(&entry) {
            Some(listener) if listeners.iter().any(|l| l.name == listener.name) => {
                v.wrong_named(setting, &format!("the listener {} occurs twice", listener.name));
            }
            Some(listener) => listeners.push(listener),
            None => {
                v.wrong_named(setting, &format!("\"{entry}\" is not of the form {LISTENER_FORM}"))
            }
        }
    }
    listeners
}

pub(super) fn read_listeners(v: &mut Values<'_>, controller_names: &[String]) -> Vec<Listener> {
    let listeners = parse_listeners(v, "listeners");
    for (index, listener) in listeners.iter().enumerate() {
        if !controller_names.is_empty() && !controller_names.contains(&listener.name) {
            v.wrong_named(
                "listeners",
                &format!(
                    "{} is not in controller.listener.names, but a controller has no other listeners",
                    listener.name
                ),
            );
        }
        if listener.port != 0
            && listeners[..index].iter().any(|l| l.port == listener.port && l.host == listener.host)
        {
            v.wrong_named(
                "listeners",
                &format!("two listeners share {}:{}", listener.host, listener.port),
            );
        }
    }
    if !listeners.is_empty()
        && !controller_names.is_empty()
        && !controller_names.iter().any(|name| listeners.iter().any(|l| &l.name == name))
    {
        v.wrong_named("controller.listener.names", "at least one of them must be in listeners");
    }
    listeners
}

/// Without a map, Kafka uses the name of a protocol as this protocol and, on a controller, every other name as
/// PLAINTEXT. Returns `None` after it has reported a problem.
pub(super) fn protocol_of(v: &mut Values<'_>, listener: &str) -> Option<Protocol> {
    const MAP: &str = "listener.security.protocol.map";
    let mapped = v.list(MAP).into_iter().find_map(|entry| {
        let (name, protocol) = entry.split_once(':')?;
        name.trim().eq_ignore_ascii_case(listener).then(|| protocol.trim().to_owned())
    });
    let known = match &mapped {
        Some(protocol) => Protocol::parse(protocol),
        None if v.present(MAP).is_none() => {
            Some(Protocol::parse(listener).unwrap_or(Protocol::Plaintext))
        }
        None => Protocol::parse(listener),
    };
    if known.is_none() {
        let why = match mapped {
            Some(protocol) => format!("listener {listener} has the unknown protocol {protocol}"),
            None => format!("listener {listener} is missing in the map"),
        };
        v.wrong_named(MAP, &format!("{why}: expected {PROTOCOLS}"));
    }
    known
}

const PROTOCOLS: &str = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";

/// The advertised address of each listener, or else its own address.
pub(super) fn advertised(v: &mut Values<'_>, listeners: &[Listener]) -> Vec<Listener> {
    let said = parse_listeners(v, "advertised.listeners");
    for listener in &said {
        if !listener.host.is_empty() && address::is_all_interfaces(&listener.host) {
            v.wrong_named(
                "advertised.listeners",
                &format!(
                    "no other node can connect to {}; use a name or address of this machine",
                    listener.host
                ),
            );
        }
        if !listeners.is_empty() && !listeners.iter().any(|l| l.name == listener.name) {
            v.wrong_named(
                "advertised.listeners",
                &format!("{} is not in listeners", listener.name),
            );
        }
    }
    let choose = |bound: &Listener| {
        let mut listener = said.iter().find(|l| l.name == bound.name).unwrap_or(bound).clone();
        if address::is_all_interfaces(&listener.host) {
            listener.host.clear();
        }
        listener
    };
    listeners.iter().map(choose).collect()
}

/// `log.dirs` without duplicates.
pub(super) fn read_log_dirs(v: &mut Values<'_>) -> Vec<PathBuf> {
    let setting = if v.present("log.dirs").is_some() { "log.dirs" } else { "log.dir" };
    let mut dirs: Vec<PathBuf> = Vec::new();
    for dir in v.list(setting).into_iter().map(PathBuf::from) {
        if !dirs.contains(&dir) {
            dirs.push(dir);
        }
    }
    if dirs.is_empty() {
        v.wrong_named(setting, "expected at least one directory");
    }
    dirs
}

/// All directories without duplicates, and that of the metadata log.
pub(super) fn read_dirs(v: &mut Values<'_>) -> (Vec<PathBuf>, PathBuf) {
    let mut dirs = read_log_dirs(v);
    if dirs.is_empty() {
        return (Vec::new(), PathBuf::new());
    }
    let metadata = v.present("metadata.log.dir").map(|p| PathBuf::from(&p.value));
    let metadata = metadata.unwrap_or_else(|| dirs[0].clone());
    if !dirs.contains(&metadata) {
        dirs.push(metadata.clone());
    }
    (dirs, metadata)
}

pub(super) fn read_voters(v: &mut Values<'_>) -> Vec<StaticVoter> {
    const SETTING: &str = "controller.quorum.voters";
    let mut voters: Vec<StaticVoter> = Vec::new();
    for entry in v.list(SETTING) {
        match address::parse_voter(&entry) {
            Some(voter) if voters.iter().any(|other| other.id == voter.id) => {
                v.wrong_named(SETTING, &format!("the id {} occurs twice", voter.id));
            }
            // Only one process can listen there. The other voter would never be heard.
            Some(voter)
                if voter.port != 0
                    && voters.iter().any(|it| (&it.host, it.port) == (&voter.host, voter.port)) =>
            {
                let (host, port) = (&voter.host, voter.port);
                v.wrong_named(SETTING, &format!("two voters have the address {host}:{port}"));
            }
            Some(voter) => voters.push(voter),
            None => v.wrong_named(SETTING, &format!("\"{entry}\" is not of the form {VOTER_FORM}")),
        }
    }
    voters
}

pub(super) fn read_quorum(
    v: &mut Values<'_>,
    node_id: Option<NodeId>,
) -> (Vec<StaticVoter>, Vec<(String, u16)>) {
    let voters = read_voters(v);
    let mut servers = Vec::new();
    for entry in v.list("controller.quorum.bootstrap.servers") {
        match address::parse_bootstrap_server(&entry) {
            Some(server) => servers.push(server),
            None => v.wrong_named(
                "controller.quorum.bootstrap.servers",
                &format!("\"{entry}\" is not of the form {HOST_PORT_FORM}"),
            ),
        }
    }
    if let Some(id) = node_id
        && !voters.is_empty()
        && voters.iter().all(|voter| voter.id != id)
    {
        v.wrong_named(
            "controller.quorum.voters",
            &format!("this node, node.id={id}, must be among the voters"),
        );
    }
    let none_given = v.list("controller.quorum.voters").is_empty()
        && v.list("controller.quorum.bootstrap.servers").is_empty();
    if none_given {
        v.wrong_overall(
            "one of controller.quorum.bootstrap.servers (a dynamic quorum) and \
             controller.quorum.voters (a static one) is needed",
        );
    }
    (voters, servers)
}
