//! Tries the migration's settings for a voter's next start. Only a leader uses them, so a rolling restart would give wrong ones
//! to all voters.

use super::control::control_faults;
use super::observe::options;
use super::znodes::ZooKeeper;
use quorate_config::ZkMigrationConfig;
use quorate_ops::ObservedQuorum;
use quorate_ops::zookeeper::ControlFault;
use quorate_zookeeper::ClusterState;
use quorate_zookeeper_io::Access;

const LOGIN: &str =
    "Check the section Client of its JAAS file, and give this command the server's KAFKA_OPTS";

/// Fails if a controller with these settings could not lead the running migration.
pub fn try_settings(config: &ZkMigrationConfig, observed: &ObservedQuorum) -> Result<(), String> {
    if !observed.reports.values().flatten().any(|it| it.report.is_migrating) {
        return Ok(());
    }
    let access = Access::read(&config.properties, None)?;
    if access.lacks_owner_for_znodes() {
        return Err(format!("zookeeper.set.acl=true needs a login. {LOGIN}"));
    }
    let zookeeper =
        ZooKeeper { connect: config.connect.clone(), access, timeout: config.session_timeout };
    let (znodes, rights) = zookeeper.read_brokers().map_err(|it| it.message)?;
    let state = ClusterState::new(&znodes);
    if state.cluster_id.as_ref() != Some(&observed.cluster_id) {
        return Err(format!(
            "zookeeper.connect leads to another cluster than {}",
            observed.cluster_id
        ));
    }
    // An old ZooKeeper does not say who has logged in.
    if let Some((path, _)) = rights.first_forbidden().filter(|_| rights.identities.is_some()) {
        return Err(format!("its login may not change {path} in ZooKeeper. {LOGIN}"));
    }
    if let Some(login) = rights.other_login_of_brokers() {
        return Err(format!(
            "the brokers log in to ZooKeeper as {login}, but it does not. {LOGIN}"
        ));
    }
    let faults = control_faults(&config.properties, &state.brokers, options());
    // If one broker accepts it, the others are to blame.
    let fails_everywhere = faults.len() == state.brokers.len();
    let reason = |(id, fault)| match fault {
        ControlFault::NoListener(name) => {
            Some(format!("broker {id} has no listener {name}. Check inter.broker.listener.name"))
        }
        ControlFault::Rejected(why) => Some(format!("it cannot connect to broker {id}: {why}")),
        ControlFault::NotAuthorized => {
            Some(format!("its user needs ClusterAction and Describe at broker {id}"))
        }
        ControlFault::NotChecked(_) => None,
    };
    faults.into_iter().find_map(reason).filter(|_| fails_everywhere).map_or(Ok(()), Err)
}
