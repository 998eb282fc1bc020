//! A live cluster and its load.

use super::topic_settings::{set_for_topic, topic_setting};
use super::{
    BrokerLinks, ClusterState, Confidence, CpuReader, LoadMeter, OffsetReader, StateReader,
    min_in_sync, to_model,
};
use crate::capacity::Capacities;
use crate::restarting::{assume_running, keeping_replicas, restarting_brokers};
use quorate_balancer::{Cluster, Exclusions, ModelError, Request};
use quorate_base::Time;
use quorate_client::{ClientError, Options};
use std::collections::BTreeMap;
use std::time::Duration;

/// Reads a cluster at intervals, and calculates its load from the changes.
#[derive(Debug)]
pub struct LiveCluster {
    links: BrokerLinks,
    capacities: Capacities,
    reader: StateReader,
    offsets: OffsetReader,
    cpu: CpuReader,
    meter: LoadMeter,
    state: ClusterState,
}

impl LiveCluster {
    /// For the cluster with these brokers (`host:port`). `cpu_port` is the port of their Prometheus exporters. Does not
    /// read anything yet.
    pub fn new(
        bootstrap: &[String],
        client: Options,
        capacities: Capacities,
        cpu_port: Option<u16>,
    ) -> LiveCluster {
        LiveCluster {
            cpu: CpuReader::new(bootstrap, client.clone(), cpu_port),
            links: BrokerLinks::new(bootstrap, client),
            capacities,
            reader: StateReader::default(),
            offsets: OffsetReader::default(),
            meter: LoadMeter::default(),
            state: ClusterState::default(),
        }
    }

    /// Reads replicas, disks and offsets. The load is known after the second call.
    pub fn measure(&mut self, now: Time) -> Result<(), ClientError> {
        self.observe(now)?;
        let sample = self.offsets.read(&mut self.links, &self.state, now);
        self.meter.add(sample);
        self.meter.set_cpu(self.cpu.read(&self.state));
        Ok(())
    }

    /// Reads replicas and disks. The load stays as it is.
    pub fn observe(&mut self, now: Time) -> Result<(), ClientError> {
        // The first request also returns the brokers' addresses.
        self.state = self.reader.read(&mut self.links)?;
        let brokers = self.links.brokers();
        let is_known = brokers.iter().all(|id| self.reader.disks.contains_key(id));
        let timeout = if is_known { super::OBSERVE_TIMEOUT } else { super::DISKS_TIMEOUT };
        self.reader.read_disks(&mut self.links, brokers, timeout);
        self.reader.add_disks(&mut self.state);
        self.meter.set_stopped(
            now,
            self.state.brokers.iter().filter(|(_, it)| !it.is_alive).map(|(id, _)| *id),
        );
        Ok(())
    }

    /// Fails if this request would call a broker or disk empty that has a topic which the user may not describe.
    pub fn check_nothing_hidden(&mut self, request: &Request) -> Result<(), String> {
        let hidden = super::hidden_topics::find(&mut self.links, &self.state, request);
        self.state.hidden_topics = hidden.map_err(|error| error.to_string())?;
        self.state.check_nothing_hidden(request)
    }

    /// See [`LoadMeter::forget_stopped`].
    pub fn forget_stopped(&mut self) {
        self.meter.forget_stopped();
    }

    /// The state of the cluster at the last measurement.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// `min.insync.replicas` of each topic. Topics are missing if their brokers do not respond.
    pub fn min_in_sync(&mut self) -> BTreeMap<String, usize> {
        min_in_sync(&mut self.links, self.state.topics.keys().map(String::as_str))
    }

    /// One setting of those of these topics that exist. They are missing if no broker responds.
    pub fn topic_setting(&mut self, topics: &[&str], setting: &str) -> BTreeMap<String, String> {
        let known = topics.iter().copied().filter(|it| self.state.topics.contains_key(*it));
        topic_setting(&mut self.links, known, setting)
    }

    /// Changes one setting of a topic.
    pub fn set_for_topic(
        &mut self,
        topic: &str,
        setting: &str,
        value: &str,
    ) -> Result<(), ClientError> {
        set_for_topic(&mut self.links, topic, setting, value)
    }

    /// The load at the last measurement.
    pub fn load(&self) -> &LoadMeter {
        &self.meter
    }

    /// The capacities from the configuration.
    pub(crate) fn capacities(&self) -> &Capacities {
        &self.capacities
    }

    /// The model for the planner, and how reliable its load is.
    pub fn model(&self) -> Result<(Cluster, Confidence), ModelError> {
        let model = to_model(&self.state, &self.meter, &self.capacities)?;
        let confidence = self.meter.confidence(model.partitions());
        Ok((model, confidence))
    }

    /// The model for a plan, like that of a balancer that has just started. Adds the brokers that are cordoned or may be
    /// restarting to `exclusions`.
    pub fn model_for(
        &self,
        request: &Request,
        exclusions: &mut Exclusions,
    ) -> Result<(Cluster, Confidence), ModelError> {
        let restarting = restarting_brokers(&self.state, &self.meter, Duration::MAX, request);
        exclusions.restarting = keeping_replicas(&self.state, request, &restarting);
        (exclusions.cordoned, exclusions.cordoned_disks) =
            (self.state.cordoned(), self.state.cordoned_disks());
        exclusions.out_of_sync = self.state.out_of_sync();
        let mut state = self.state.clone();
        assume_running(&mut state, &exclusions.restarting);
        let model = to_model(&state, &self.meter, &self.capacities)?;
        let confidence = self.meter.confidence(model.partitions());
        Ok((model, confidence))
    }
}
