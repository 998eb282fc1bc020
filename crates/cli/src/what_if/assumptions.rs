//! What `quorate what-if` needs to know about brokers, but does not find in the metadata.

use super::state::State;
use crate::failure::Failure;
use crate::shadow::arguments::rules;
use quorate_controller::ControllerConfig;
use quorate_metadata::{ConfigResource, Image};
use quorate_ops::ObservedQuorum;
use quorate_ops::stop_node::doubtful_brokers;
use quorate_storage::read_properties;
use std::path::Path;

const MIN_ISR: &str = "min.insync.replicas";

/// The settings for topics that have no value in the metadata.
pub(super) struct Assumptions {
    pub config: ControllerConfig,
    /// True if the user's file has given `min.insync.replicas`.
    is_given: bool,
}

impl Assumptions {
    /// From the file of a broker or controller, or else Kafka's defaults.
    pub fn of_file(file: Option<&str>) -> Result<Assumptions, Failure> {
        let Some(file) = file else {
            return Ok(Assumptions { config: ControllerConfig::default(), is_given: false });
        };
        let properties = read_properties(Path::new(file))?;
        let value = |name| properties.get(name).map(|it| it.value.trim());
        let is_given = value(MIN_ISR).is_some();
        if value("process.roles") != Some("broker") {
            return Ok(Assumptions { config: rules(Some(file))?, is_given });
        }
        // The controller holds the elections, so nothing else in a broker's file counts.
        let mut config = ControllerConfig::default();
        if let Some(text) = value(MIN_ISR) {
            let least = text.parse().ok().filter(|it| *it >= 1);
            config.settings.min_insync_replicas = least.ok_or_else(|| {
                Failure::usage(format!("{file}: {MIN_ISR}={text} is not a number from 1"))
            })?;
        }
        Ok(Assumptions { config, is_given })
    }

    /// Asks the cluster for what the file lacks. Returns a sentence for each thing that stays uncertain.
    pub fn complete(&mut self, state: &State) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.is_given && needs_default(&state.image) {
            // A broker refuses acks=all by the value in its own file.
            let of_brokers = state.brokers_min_insync_replicas();
            let of_leader = state.quorum.as_ref().and_then(ObservedQuorum::min_insync_replicas);
            let least = &mut self.config.settings.min_insync_replicas;
            *least = of_brokers.or(of_leader).unwrap_or(*least);
            if of_brokers.is_none() {
                notes.push(format!(
                    "this assumes {MIN_ISR}={least} for topics without their own value. The brokers' files may have another one: \
                     pass such a file with --config, or name a broker with --bootstrap"
                ));
            }
        }
        let doubtful = state.quorum.iter().flat_map(|it| doubtful_brokers(it, &state.image));
        notes.extend(doubtful.map(|id| {
            format!("this assumes that broker {id} works, but it has just ended, started, or stopped fetching")
        }));
        notes
    }
}

/// Whether some topic takes `min.insync.replicas` from a node's file.
fn needs_default(image: &Image) -> bool {
    let lacks = |resource| image.configs.value(&resource, MIN_ISR).is_none();
    lacks(ConfigResource::default_broker())
        && image.topics.iter_by_id().any(|it| lacks(ConfigResource::topic(it.name.clone())))
}
