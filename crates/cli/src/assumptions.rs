//! What `what-if` and `explain` need to know about brokers, but do not find in the metadata.

use crate::failure::Failure;
use crate::quorum::observe::ask_each;
use crate::shadow::arguments::{Bootstrap, election_rules, rules};
use quorate_base::NodeId;
use quorate_client::{Brokers, Options, Quorum};
use quorate_controller::ControllerConfig;
use quorate_metadata::{ConfigResource, ConfigResourceKind, Image};
use quorate_ops::ObservedQuorum;
use quorate_storage::read_properties;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

const MIN_ISR: &str = "min.insync.replicas";
/// The name of the setting for unclean elections.
pub const UNCLEAN: &str = "unclean.leader.election.enable";
const NAME_A_BROKER: &str = "The brokers' files may have another one: pass such a file with --config, or name a broker with --bootstrap";
/// How long a broker may take to accept a connection, and to respond.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The addresses that the user named, if they are those of brokers.
#[derive(Default)]
pub struct NamedBrokers {
    addresses: Vec<String>,
    client: Options,
}

impl NamedBrokers {
    /// Those of `bootstrap` that are not among `controllers`.
    pub fn of(bootstrap: &Bootstrap, controllers: &[String], client: &Options) -> NamedBrokers {
        let named = bootstrap.addresses.iter().filter(|it| !controllers.contains(it));
        let client =
            Options { connect_timeout: TIMEOUT, request_timeout: TIMEOUT, ..client.clone() };
        NamedBrokers { addresses: named.cloned().collect(), client }
    }

    /// The values of all running brokers that have no dynamic one. Empty if none of them could be asked.
    fn min_insync_replicas(&self, image: &Image) -> BTreeMap<NodeId, i32> {
        let Ok(brokers) = Brokers::connect(self.addresses.clone(), self.client.clone()) else {
            return BTreeMap::new();
        };
        let mut addresses = brokers.addresses().clone();
        addresses.retain(|id, _| image.configs.node_value(*id, MIN_ISR).is_none());
        let asking = Quorum::new(self.addresses.clone(), self.client.clone(), TIMEOUT);
        let all = ask_each(&asking, addresses).into_iter();
        all.filter_map(|(id, it)| Some((id, it.info.ok()?.min_insync_replicas()?))).collect()
    }
}

/// The settings for topics that have no value in the metadata.
pub struct Assumptions {
    pub config: ControllerConfig,
    /// True if the user's file has given `min.insync.replicas`.
    is_given: bool,
    /// True if that file belongs to a node without a broker.
    is_of_controller: bool,
    /// True if that file belongs to a node with a controller, and so has the rules for elections.
    has_elections: bool,
}

impl Assumptions {
    /// From the file of a broker or controller, or else Kafka's defaults.
    pub fn of_file(file: Option<&str>) -> Result<Assumptions, Failure> {
        let Some(file) = file else {
            return Ok(Assumptions {
                config: ControllerConfig::default(),
                is_given: false,
                is_of_controller: false,
                has_elections: false,
            });
        };
        let properties = read_properties(Path::new(file))?;
        let value = |name| properties.get(name).map(|it| it.value.trim());
        let is_given = value(MIN_ISR).is_some();
        let is_of_controller = value("process.roles") == Some("controller");
        if value("process.roles").is_none_or(|it| !it.contains("broker")) {
            return Ok(Assumptions {
                config: rules(Some(file))?,
                is_given,
                is_of_controller,
                has_elections: true,
            });
        }
        // The controller holds the elections, so nothing else in a broker's file counts.
        let has_elections = value("process.roles").is_some_and(|it| it.contains("controller"));
        let mut config =
            if has_elections { election_rules(file)? } else { ControllerConfig::default() };
        if let Some(text) = value(MIN_ISR) {
            let least = text.parse().ok().filter(|it| *it >= 1);
            config.settings.min_insync_replicas = least.ok_or_else(|| {
                Failure::usage(format!("{file}: {MIN_ISR}={text} is not a number from 1"))
            })?;
        }
        Ok(Assumptions { config, is_given, is_of_controller, has_elections })
    }

    fn is_given_for_brokers(&self) -> bool {
        self.is_given && !self.is_of_controller
    }

    /// Asks the cluster for what the file lacks. Returns a sentence if the value stays uncertain.
    pub fn complete(
        &mut self,
        image: &Image,
        brokers: &NamedBrokers,
        of_controllers: impl FnOnce() -> Option<i32>,
    ) -> Option<String> {
        if self.is_given_for_brokers() || !needs_default(image, MIN_ISR) {
            return None;
        }
        // A broker refuses acks=all by the value in its own file.
        self.config.min_isr_of_brokers = brokers.min_insync_replicas(image);
        let of_brokers = self.config.min_isr_of_brokers.values().copied().max();
        let least = &mut self.config.settings.min_insync_replicas;
        let of_file = self.is_given.then_some(*least);
        *least = of_brokers.or_else(|| of_controllers().max(of_file)).unwrap_or(*least);
        of_brokers.is_none().then(|| {
            format!(
                "this assumes {MIN_ISR}={least} for topics without their own value. {NAME_A_BROKER}"
            )
        })
    }

    /// Takes the leader's rule for unclean elections, unless the file has the rules. Its dynamic value counts in any case. Returns a sentence if it stays uncertain.
    pub fn complete_elections<'a>(
        &mut self,
        image: &Image,
        quorum: impl FnOnce() -> Option<&'a ObservedQuorum>,
    ) -> Option<String> {
        let needs_value = !self.has_elections && needs_default(image, UNCLEAN);
        if !needs_value && !is_set_for_one_node(image, UNCLEAN) {
            return None;
        }
        let quorum = quorum();
        self.config.node_id = quorum.map_or(self.config.node_id, |it| it.leader_id);
        if !needs_value {
            return (quorum.is_none() && !self.has_elections).then(|| {
                format!("this assumes that the leader has no {UNCLEAN} of its own. To be sure, pass its file with --config")
            });
        }
        let Some(value) = quorum.and_then(|it| it.info(it.leader_id)?.setting(UNCLEAN)) else {
            return Some(format!(
                "this assumes {UNCLEAN}=false for topics without their own value. To be sure, pass a controller's file with --config"
            ));
        };
        self.config.settings.unclean_leader_election = value.trim().eq_ignore_ascii_case("true");
        None
    }

    /// Eligible leader replicas give all brokers the value of the cluster, or else that of the leader (KIP-966). Fails if that
    /// changes the value of a broker. Returns a sentence if it may.
    pub fn check_one_value(
        &self,
        image: &Image,
        brokers: &NamedBrokers,
        of_leader: Option<i32>,
    ) -> Result<Option<String>, String> {
        let dynamic =
            |resource| image.configs.value(&resource, MIN_ISR)?.trim().parse::<i32>().ok();
        let remedy = "Set the value that you want first: kafka-configs.sh --entity-type brokers --entity-default";
        let of_cluster = dynamic(ConfigResource::default_broker());
        let Some(new) = of_cluster.or(of_leader) else {
            return Ok(Some(format!(
                "the active controller's {MIN_ISR} will override that of all brokers. {remedy}"
            )));
        };
        let mut values = BTreeSet::new();
        if of_cluster.is_none() {
            values = brokers.min_insync_replicas(image).into_values().collect();
            let is_of_broker = self.is_given_for_brokers();
            values.extend(is_of_broker.then_some(self.config.settings.min_insync_replicas));
        }
        let is_known = of_cluster.is_some() || !values.is_empty();
        values.extend(
            image.cluster.brokers().filter_map(|it| dynamic(ConfigResource::broker(it.id))),
        );
        match values.into_iter().rfind(|it| *it != new) {
            Some(old) => Err(format!(
                "brokers with {MIN_ISR}={old} would get {new}. {remedy}. Delete the dynamic values of single brokers"
            )),
            None => Ok((!is_known)
                .then(|| format!("all brokers will get {MIN_ISR}={new}. {NAME_A_BROKER}"))),
        }
    }
}

/// Whether some topic takes this setting from a node's file.
pub fn needs_default(image: &Image, name: &str) -> bool {
    let lacks = |resource| image.configs.value(&resource, name).is_none();
    lacks(ConfigResource::default_broker())
        && image.topics.iter_by_id().any(|it| lacks(ConfigResource::topic(it.name.clone())))
}

fn is_set_for_one_node(image: &Image, name: &str) -> bool {
    let is_node =
        |it: &ConfigResource| it.kind == ConfigResourceKind::Broker && !it.name.is_empty();
    image.configs.iter().any(|(resource, values)| is_node(resource) && values.contains_key(name))
}

#[cfg(test)]
#[test]
fn file_of_a_controller_says_nothing_about_brokers() {
    let note = |is_of_controller| {
        let config = ControllerConfig::default();
        let assumed = Assumptions {
            config,
            is_given: true,
            is_of_controller,
            has_elections: is_of_controller,
        };
        assumed.check_one_value(&Image::default(), &NamedBrokers::default(), Some(1)).unwrap()
    };
    assert_eq!(note(false), None);
    assert!(note(true).is_some_and(|it| it.contains("may have another one")));
}
