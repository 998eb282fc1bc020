//! Rules about what the controllers may do in ZooKeeper and on the brokers, and about which cluster this is.

use super::{ControlFault, Observation, value};
use crate::findings::Severity::{Refusal, Warning};
use crate::findings::{Findings, listed};

const SET_ACL: &str = "zookeeper.set.acl";

/// The operator may have named the chroot of one cluster, and the brokers of another.
pub(super) fn brokers_of_other_cluster(it: &Observation<'_>, findings: &mut Findings) {
    if let (Some(own), Some(other)) = (&it.zookeeper.cluster_id, &it.reports.cluster_id)
        && own != other
    {
        let text = format!(
            "they belong to cluster {other}, but {} has cluster {own}. Correct --bootstrap or --zookeeper",
            it.connect
        );
        findings.add(Refusal, "the brokers", text);
    }
}

/// Says which znode this command may not change, if there is one.
pub(super) fn forbidden_znode(it: &Observation<'_>) -> Option<String> {
    let (path, owners) = it.rights.first_forbidden()?;
    let owners: Vec<String> = owners.iter().map(ToString::to_string).collect();
    let logins: Vec<String> = it.rights.logins().iter().map(ToString::to_string).collect();
    let owners = if owners.is_empty() { "another login".to_owned() } else { listed(&owners) };
    let own = match &it.rights.identities {
        None => "ZooKeeper is too old to say who this command is".to_owned(),
        Some(_) if logins.is_empty() => "this command has not logged in".to_owned(),
        Some(_) => format!("this command has logged in as {}", listed(&logins)),
    };
    Some(format!("only {owners} may change {path}, and {own}"))
}

/// The command uses the controllers' login, so ZooKeeper treats both alike.
pub(super) fn login_at_zookeeper(it: &Observation<'_>, findings: &mut Findings) {
    if let Some(forbidden) = forbidden_znode(it) {
        let (severity, meaning) = match it.rights.logins().is_empty() {
            true => (Warning, "So the controllers' login was not checked"),
            false => (Refusal, "Controllers with this login cannot take charge"),
        };
        let text = format!(
            "{forbidden}. {meaning}. Give the controllers the brokers' JAAS section Client and zookeeper.ssl settings, and \
             name them with --zk-jaas-file and --controllers"
        );
        findings.add(severity, "ZooKeeper", text);
    } else if let Some(login) = it.rights.other_login_of_brokers() {
        let text = format!(
            "the brokers log in as {login}, and this command does not. They could not use the znodes that controllers with this \
             login protect, and would not start after a rollback. Give the controllers the brokers' JAAS section Client and \
             zookeeper.ssl settings"
        );
        findings.add(Refusal, "ZooKeeper", text);
    }
    let Some(file) = it.controller_file else { return };
    let is_set = file.get(SET_ACL).is_some_and(|it| it.value.eq_ignore_ascii_case("true"));
    if !is_set && it.settings().any(|(_, settings)| value(settings, SET_ACL) == "true") {
        let text = format!(
            "the brokers have {SET_ACL}=true, but {} does not. Everybody could read and change the znodes that the \
             controllers create, also those with credentials. Add the setting",
            file.file()
        );
        findings.add(Warning, "the controllers", text);
    }
}

/// Kafka's controller only logs it when a broker rejects its requests.
pub(super) fn login_at_brokers(it: &Observation<'_>, findings: &mut Findings) {
    const EFFECT: &str = "After the copy it would not hear of new leaders";
    for (id, fault) in &it.reports.control_faults {
        let (severity, text) = match fault {
            ControlFault::NoListener(name) => (
                Refusal,
                format!(
                    "it has no listener {name}, to which the controllers connect. {EFFECT}. Copy inter.broker.listener.name \
                     from its file to the controllers"
                ),
            ),
            ControlFault::Rejected(why) => (
                Refusal,
                format!(
                    "the controllers cannot connect to it: {why}. {EFFECT}. Copy the brokers' settings for that listener to \
                     the controllers, and sasl.mechanism.inter.broker.protocol"
                ),
            ),
            ControlFault::NotAuthorized => (
                Refusal,
                format!(
                    "it does not confirm that the controllers' user may control it. {EFFECT}. Grant that user ClusterAction \
                     and Describe on the cluster, or add it to the brokers' super.users"
                ),
            ),
            ControlFault::NotChecked(why) => (
                Warning,
                format!(
                    "the controllers' login was not tried: {why}. Run this command on a controller's machine"
                ),
            ),
        };
        findings.add(severity, &format!("broker {id}"), text);
    }
}
