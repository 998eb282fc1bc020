//! What clients see of a cluster, through its plain listener.

use quorate_client::records::{Compression, Producer};
use quorate_client::{Admin, Brokers, Connection, NewTopic, Options};
use quorate_interop::balancer::{Traffic, record, throttles_at};
use quorate_interop::{DEADLINE, Failure, TestResult, ensure, wait_for};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{
    DescribeClusterRequest, IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

type ReplicasAndIsr = (Vec<i32>, Vec<i32>);

/// The topic that takes the traffic.
pub const ORDERS: &str = "orders";
/// A topic that takes long to move.
pub const BALLAST: &str = "ballast";
/// The size of a record in a filled topic, and the most that a follower fetches of a partition at a time.
pub(crate) const FETCH_BYTES: usize = 32 * 1024;

/// Asks the first broker that responds. Its metadata may be a moment older than the operator's.
#[derive(Clone, Debug)]
pub struct Clients {
    pub(crate) addresses: Vec<String>,
}

impl Clients {
    fn options() -> Options {
        Options { request_timeout: Duration::from_secs(10), ..Options::default() }
    }

    /// A connection to a broker.
    pub fn admin(&self) -> TestResult<Admin> {
        let mut last = Failure::new("there is no broker");
        for address in &self.addresses {
            match Connection::connect(address, Clients::options()) {
                Ok(connection) => return Ok(Admin::over(connection)),
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }

    fn brokers(&self) -> TestResult<Brokers> {
        Ok(Brokers::connect(self.addresses.clone(), Clients::options())?)
    }

    /// Creates a topic with these replicas, and writes this many MiB to each partition.
    pub fn create_filled(&self, topic: &str, replicas: &[&[i32]], mib: usize) -> TestResult<()> {
        let assignment = replicas.iter().map(|it| it.to_vec()).collect();
        self.admin()?.create_topic(NewTopic::assigned(topic, assignment))?;
        let mut producer = Producer::new(self.brokers()?, Compression::None);
        let records = [record(vec![7; FETCH_BYTES])];
        for (index, _) in (0..).zip(replicas) {
            for _ in 0..(mib << 20) / FETCH_BYTES {
                wait_for(&format!("{topic} takes a record"), DEADLINE, || {
                    Ok(producer.send(&(topic.to_owned(), index), &records)?)
                })?;
            }
        }
        Ok(())
    }

    /// Creates [`ORDERS`] with these replicas, and writes to it with `acks=all` until [`Clients::end_traffic`].
    pub fn start_traffic(&self, replicas: &[&[i32]]) -> TestResult<Traffic> {
        self.start_traffic_to(ORDERS, replicas)
    }

    /// The same with another topic.
    pub fn start_traffic_to(&self, topic: &str, replicas: &[&[i32]]) -> TestResult<Traffic> {
        self.create_filled(topic, replicas, 0)?;
        let partitions = i32::try_from(replicas.len()).unwrap_or(i32::MAX);
        Ok(Traffic::to(self.addresses.clone(), topic, partitions, 0, Duration::from_millis(200)))
    }

    /// Fails unless each acknowledged record exists once and in its order.
    pub fn end_traffic(&self, traffic: Traffic) -> TestResult<()> {
        let records = traffic.finish_with(|| self.brokers())?;
        println!("all {records} acknowledged records exist");
        ensure!(records >= 20, "only {records} records were written");
        Ok(())
    }

    /// Throttles all copies of a topic to a broker, as another administrator would. `None` ends that.
    pub fn throttle(&self, topic: &str, broker: i32, rate: Option<u32>) -> TestResult<()> {
        let resource = |resource_type, name: &str, setting: &str, value: Option<String>| {
            let config = AlterableConfig {
                name: format!("follower.replication.throttled.{setting}").as_str().into(),
                // 0 sets the value, 1 deletes it.
                config_operation: i8::from(value.is_none()),
                value: value.as_deref().map(Into::into),
                ..Default::default()
            };
            let (resource_name, configs) = (name.into(), vec![config]);
            AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }
        };
        let resources = vec![
            resource(2, topic, "replicas", rate.map(|_| "*".to_owned())),
            resource(4, &broker.to_string(), "rate", rate.map(|it| it.to_string())),
        ];
        let address = self.registered()?.remove(&broker).flatten();
        let address = address.ok_or_else(|| Failure(format!("broker {broker} does not work")))?;
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let results = Admin::connect(&address)?.connection().call(request)?.responses;
        ensure!(results.iter().all(|it| it.error_code == 0), "{results:?}");
        Ok(())
    }

    /// The replicas and the ISR of each partition, by its name.
    pub fn partitions(&self) -> TestResult<BTreeMap<String, ReplicasAndIsr>> {
        let mut all = BTreeMap::new();
        for topic in self.admin()?.metadata(None)?.topics {
            let name = topic.name.map(|it| it.to_string()).unwrap_or_default();
            for it in topic.partitions {
                let name = format!("{name}-{}", it.partition_index);
                all.insert(name, (it.replica_nodes, it.isr_nodes));
            }
        }
        Ok(all)
    }

    /// The partitions that have or get a replica on this broker.
    pub fn partitions_on(&self, broker: i32) -> TestResult<Vec<String>> {
        let mut partitions = self.partitions()?;
        partitions.retain(|_, (replicas, _)| replicas.contains(&broker));
        Ok(partitions.into_keys().collect())
    }

    /// Fails unless all replicas are in sync.
    pub fn are_in_sync(&self) -> TestResult<()> {
        for (name, (replicas, isr)) in self.partitions()? {
            ensure!(replicas.len() == isr.len(), "{name} has {isr:?} of {replicas:?} in sync");
        }
        Ok(())
    }

    /// Fails unless a partition of this topic is being reassigned.
    pub fn is_moving(&self, topic: &str) -> TestResult<()> {
        let moving = self.moving()?;
        ensure!(moving.contains(topic), "{topic} does not move, only {moving:?}");
        Ok(())
    }

    /// The topics with a reassignment, according to the active controller.
    pub fn moving(&self) -> TestResult<BTreeSet<String>> {
        let request = ListPartitionReassignmentsRequest { topics: None, ..Default::default() };
        let response = self.admin()?.connection().call(request)?;
        ensure!(response.error_code == 0, "reassignments: error {}", response.error_code);
        Ok(response.topics.iter().map(|it| it.name.to_string()).collect())
    }

    /// The registered brokers, each with its address unless it is fenced.
    pub fn registered(&self) -> TestResult<BTreeMap<i32, Option<String>>> {
        let (endpoint_type, include_fenced_brokers) = (1, true);
        let request =
            DescribeClusterRequest { endpoint_type, include_fenced_brokers, ..Default::default() };
        let brokers = self.admin()?.connection().call(request)?.brokers.into_iter();
        let entries = brokers
            .map(|it| (it.broker_id, (!it.is_fenced).then(|| format!("{}:{}", it.host, it.port))));
        Ok(entries.collect())
    }

    /// The throttles and cordons of all topics and working brokers, as `RESOURCE NAME=VALUE`.
    pub fn restrictions(&self) -> TestResult<Vec<String>> {
        throttles_at(self.registered()?.into_iter().filter_map(|(id, it)| Some((id, it?))))
    }

    /// Whether a working broker is cordoned.
    pub fn is_cordoned(&self, broker: i32) -> TestResult<bool> {
        Ok(self.restrictions()?.contains(&format!("{broker} cordoned.log.dirs=*")))
    }

    /// Fails if a move, a throttle or a cordon is left.
    pub fn is_clean(&self) -> TestResult<()> {
        let (moving, restrictions) = (self.moving()?, self.restrictions()?);
        ensure!(moving.is_empty() && restrictions.is_empty(), "{moving:?}, {restrictions:?}");
        Ok(())
    }

    /// The active controller, and the directory of each voter.
    pub fn quorum(&self) -> TestResult<(i32, BTreeMap<i32, String>)> {
        let quorum = self.admin()?.describe_quorum()?;
        let voters = quorum.current_voters.iter();
        let voters = voters.map(|it| (it.replica_id, it.replica_directory_id.to_string()));
        Ok((quorum.leader_id, voters.collect()))
    }
}
