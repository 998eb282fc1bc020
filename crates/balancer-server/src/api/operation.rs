//! Converts API requests to parameters for the operations.

use super::endpoint::Endpoint;
use super::error::ApiError;
use super::query::{Query, wrong};
use crate::pattern::{Search, whole_name};
use quorate_balancer::{Cluster, Goal, Request};
use quorate_base::NodeId;
use quorate_operations::{MoveLimits, Parameters};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The error text if the topics or their new replication factors are missing.
pub(crate) const EXPECTED_TOPICS: &str = "expected topic and replication_factor, or a body such as \
     {\"replication_factor\": {\"topic_by_replication_factor\": {\"3\": \"topic1|topic2\"}}}";

/// The body of Strimzi's topic operator. It is parsed into a type, because untyped JSON can need a hundred times its
/// size in memory.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct TopicsBody {
    replication_factor: TopicsByFactor,
}

impl std::fmt::Display for TopicsBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topics = &self.replication_factor.topic_by_replication_factor;
        write!(f, "topics by replication factor: {topics:?}")
    }
}

#[derive(Clone, Debug, Deserialize)]
struct TopicsByFactor {
    topic_by_replication_factor: BTreeMap<u8, String>,
}

/// This goal only changes leaders.
const PREFERRED_LEADERS: &str = "PreferredLeaderElectionGoal";
/// Goals for the disks of single brokers.
const DISK_GOALS: [&str; 2] =
    ["IntraBrokerDiskCapacityGoal", "IntraBrokerDiskUsageDistributionGoal"];

/// The parameters of a request. `cluster` has the topics to match against regular expressions. `body` is the body of
/// the request.
pub(crate) fn parameters(
    endpoint: Endpoint,
    query: &Query,
    body: Option<&TopicsBody>,
    topics: Option<&Cluster>,
    hard_goals: &[Goal],
) -> Result<Parameters, ApiError> {
    if query.is_true("kafka_assigner", false) {
        return Err(wrong("kafka_assigner is not supported: leave it out"));
    }
    let (goals, of_disks) = (goals(query)?, query.is_true("rebalance_disk", false));
    check_goals(&goals, of_disks, query, hard_goals)?;
    let own_kind = goals.iter().find(|it| *it == PREFERRED_LEADERS || is_disk_goal(it));
    if let Some(goal) =
        own_kind.filter(|_| !matches!(endpoint, Endpoint::Rebalance | Endpoint::Proposals))
    {
        return Err(wrong(format!(
            "{goal} has no effect on this request: use it only with rebalance"
        )));
    }
    let request = match endpoint {
        Endpoint::AddBroker => Request::AddBrokers(brokers(query)?),
        Endpoint::RemoveBroker => Request::RemoveBrokers(brokers(query)?),
        Endpoint::DemoteBroker if query.text("brokerid_and_logdirs").is_some() => {
            return Err(wrong(
                "single log directories cannot be demoted: name brokers in brokerid",
            ));
        }
        Endpoint::DemoteBroker => Request::DemoteBrokers(brokers(query)?),
        Endpoint::RemoveDisks => Request::RemoveDisks(log_directories(query)?),
        Endpoint::FixOfflineReplicas => Request::FixOffline,
        Endpoint::TopicConfiguration => {
            Request::ChangeReplication(replication(query, body, topics)?)
        }
        _ if of_disks || goals.first().is_some_and(|it| is_disk_goal(it)) => Request::BalanceDisks,
        _ if goals == [PREFERRED_LEADERS] => Request::PreferredLeaders,
        _ => Request::Rebalance,
    };
    if let Some(expression) = query.text("excluded_topics") {
        whole_name(expression).map_err(wrong)?;
    }
    let moves_data = !matches!(request, Request::DemoteBrokers(_) | Request::PreferredLeaders);
    let limits = MoveLimits {
        moves_per_broker: query.positive("concurrent_partition_movements_per_broker")?,
        disk_moves_per_broker: query.positive("concurrent_intra_broker_partition_movements")?,
        leader_moves: query.positive("concurrent_leader_movements")?,
        throttle_bytes_per_second: query.throttle()?.filter(|_| moves_data),
    };
    Ok(Parameters {
        request,
        excluded_topics: query.text("excluded_topics").map(str::to_owned),
        destination_brokers: query.parsed_list("destination_broker_ids")?,
        goals,
        skip_hard_goals: query.is_true("skip_hard_goal_check", false),
        data_max_mb: None,
        limits,
    })
}

fn brokers(query: &Query) -> Result<Vec<NodeId>, ApiError> {
    let mut brokers: Vec<NodeId> = query.parsed_list("brokerid")?;
    if brokers.is_empty() {
        return Err(wrong("brokerid is missing: name brokers by their ids, such as brokerid=1,2"));
    }
    // Two requests with the same brokers are equal, whatever their order is.
    brokers.sort_unstable();
    brokers.dedup();
    Ok(brokers)
}

fn log_directories(query: &Query) -> Result<Vec<(NodeId, String)>, ApiError> {
    let parse = |text: &String| {
        let (broker, path) = text.split_once('-')?;
        Some((broker.parse().ok()?, path.to_owned())).filter(|(_, path)| path.starts_with('/'))
    };
    let texts = query.list("brokerid_and_logdirs");
    let mut found: Vec<(NodeId, String)> = Vec::new();
    for text in &texts {
        found.push(parse(text).ok_or_else(|| {
            wrong(format!("brokerid_and_logdirs contains {text}; expected BROKER-/PATH"))
        })?);
    }
    if found.is_empty() {
        return Err(wrong(
            "brokerid_and_logdirs is missing: name log directories, such as 0-/data1,1-/data1",
        ));
    }
    found.sort();
    found.dedup();
    Ok(found)
}

/// The names of goals without the Java package, which clients may also send.
fn goals(query: &Query) -> Result<Vec<String>, ApiError> {
    let names = query.list("goals");
    let mut goals = Vec::with_capacity(names.len());
    for name in names {
        let simple = name.rsplit('.').next().unwrap_or_default();
        let mut others = DISK_GOALS.into_iter().chain([PREFERRED_LEADERS]);
        let found = Goal::named(simple).map(Goal::name);
        let found = found.or_else(|| others.find(|it| it.eq_ignore_ascii_case(simple)));
        let unknown = || wrong(format!("there is no goal {name}: leave it out"));
        goals.push(found.ok_or_else(unknown)?.to_owned());
    }
    if !goals.is_empty() && query.is_true("use_ready_default_goals", false) {
        return Err(wrong("use_ready_default_goals cannot be combined with goals: leave one out"));
    }
    Ok(goals)
}

fn is_disk_goal(name: &str) -> bool {
    DISK_GOALS.contains(&name)
}

/// Rejects goals that cannot be combined. Also rejects a list without the hard goals, because that is probably a
/// mistake.
fn check_goals(
    goals: &[String],
    of_disks: bool,
    query: &Query,
    hard_goals: &[Goal],
) -> Result<(), ApiError> {
    let has = |goal: &Goal| goals.iter().any(|it| it == goal.name());
    if goals.is_empty() || goals == [PREFERRED_LEADERS] || goals.iter().all(|it| is_disk_goal(it)) {
        return Ok(());
    }
    if of_disks {
        return Err(wrong(
            "rebalance_disk=true moves replicas only between the disks of a broker: leave goals out",
        ));
    }
    let mut alone = goals.iter().filter(|it| *it == PREFERRED_LEADERS || is_disk_goal(it));
    if let Some(name) = alone.next() {
        return Err(wrong(format!(
            "{name} cannot be combined with other goals: send a request for it alone"
        )));
    }
    let missing: Vec<&str> = hard_goals.iter().filter(|it| !has(it)).map(|it| it.name()).collect();
    if missing.is_empty() || query.is_true("skip_hard_goal_check", false) {
        return Ok(());
    }
    Err(wrong(format!(
        "Missing hard goals [{}] in the provided goals: [{}]. Add skip_hard_goal_check=true parameter to ignore this sanity \
         check",
        missing.join(", "),
        goals.join(", ")
    )))
}

/// Topics and their new replication factors, from the URL or from a body in the format of Strimzi's topic operator.
fn replication(
    query: &Query,
    body: Option<&TopicsBody>,
    cluster: Option<&Cluster>,
) -> Result<Vec<(String, u8)>, ApiError> {
    let impossible = |factor: &str| {
        wrong(format!("{factor} is not a possible replication factor; expected 1 to 255"))
    };
    let (mut found, search) = (BTreeMap::new(), Search::begin());
    let mut add = |expression: &str, factor: u8| {
        if factor == 0 {
            return Err(impossible("0"));
        }
        for topic in matching_topics(&search, expression, cluster)? {
            if found.insert(topic.clone(), factor).is_some_and(|other| other != factor) {
                return Err(wrong(format!("{topic} cannot have two replication factors")));
            }
        }
        Ok(())
    };
    match (query.text("topic"), query.text("replication_factor"), body) {
        (Some(topic), Some(factor), None) => {
            add(topic, factor.trim().parse().map_err(|_| impossible(factor))?)?;
        }
        (None, None, Some(body)) => {
            for (factor, topics) in &body.replication_factor.topic_by_replication_factor {
                add(topics, *factor)?;
            }
        }
        _ => return Err(wrong(EXPECTED_TOPICS)),
    }
    if found.is_empty() {
        return Err(wrong("no topic matches"));
    }
    Ok(found.into_iter().collect())
}

/// A list of topics, separated by `|`. A plain name must match exactly, so that `a.b` does not match `a_b`. Anything
/// else is a regular expression.
fn matching_topics(
    search: &Search,
    expression: &str,
    cluster: Option<&Cluster>,
) -> Result<Vec<String>, ApiError> {
    let is_name = |text: &str| {
        let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !text.is_empty() && text.bytes().all(allowed)
    };
    if expression.split('|').all(is_name) {
        return Ok(expression.split('|').map(str::to_owned).collect());
    }
    let cluster = cluster.ok_or_else(|| {
        let why = "The cluster's topics are not known yet. Repeat the request.";
        ApiError::Failed(super::error::not_enough_data(why))
    })?;
    let names = cluster.topics.iter().map(|topic| topic.name.as_str());
    // `.*` must not remove replicas of the topics that Kafka and the balancer need. A client can still list them by
    // name.
    let names = names.filter(|name| !name.starts_with("__"));
    let found = search.matching(expression, names).map_err(wrong)?;
    Ok(found.into_iter().map(str::to_owned).collect())
}

/// The topics that the parameter `topic` of a read selects. `None` without that parameter.
pub(crate) fn selected_topics<'a>(
    query: &Query,
    cluster: &'a Cluster,
) -> Result<Option<BTreeSet<&'a str>>, ApiError> {
    let names = cluster.topics.iter().map(|topic| topic.name.as_str());
    query.text("topic").map(|it| Search::begin().matching(it, names).map_err(wrong)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(endpoint: Endpoint, text: &str) -> Result<Parameters, ApiError> {
        parameters(endpoint, &Query::parse(text)?, None, None, &[Goal::RackAware])
    }

    #[test]
    fn strimzi_parameters_become_limits_and_goals() {
        let text = "json=true&dryrun=true&verbose=true&skip_hard_goal_check=true&excluded_topics=a.*%7Cb+c\
                    &replica_movement_strategies=PostponeUrpReplicaMovementStrategy\
                    &concurrent_partition_movements_per_broker=3&concurrent_leader_movements=100\
                    &replication_throttle=1000000&goals=RackAwareGoal%2CDiskCapacityGoal&rebalance_disk=false\
                    &concurrent_intra_broker_partition_movements=2";
        let expected = Parameters {
            request: Request::Rebalance,
            excluded_topics: Some("a.*|b c".into()),
            destination_brokers: Vec::new(),
            goals: vec!["RackAwareGoal".into(), "DiskCapacityGoal".into()],
            skip_hard_goals: true,
            data_max_mb: None,
            limits: MoveLimits {
                moves_per_broker: Some(3),
                disk_moves_per_broker: Some(2),
                leader_moves: Some(100),
                throttle_bytes_per_second: Some(1_000_000),
            },
        };
        assert_eq!(read(Endpoint::Rebalance, text), Ok(expected));
    }

    #[test]
    fn each_endpoint_has_its_kind_of_request() {
        use Endpoint as E;
        let disks = vec![(NodeId(0), "/a-b".into()), (NodeId(1), "/c".into())];
        for (endpoint, text, expected) in [
            (E::AddBroker, "brokerid=3", Request::AddBrokers(vec![NodeId(3)])),
            (E::RemoveBroker, "brokerid=2,1,2", Request::RemoveBrokers(vec![NodeId(1), NodeId(2)])),
            (E::DemoteBroker, "brokerid=1", Request::DemoteBrokers(vec![NodeId(1)])),
            (E::RemoveDisks, "brokerid_and_logdirs=1-%2Fc,0-/a-b", Request::RemoveDisks(disks)),
            (E::FixOfflineReplicas, "", Request::FixOffline),
            (E::Rebalance, "rebalance_disk=true", Request::BalanceDisks),
            (E::Rebalance, "goals=x.y.PreferredLeaderElectionGoal", Request::PreferredLeaders),
            (E::Rebalance, "goals=IntraBrokerDiskCapacityGoal", Request::BalanceDisks),
            (E::Rebalance, "goals=RackAwareDistributionGoal,CpuCapacityGoal", Request::Rebalance),
            (
                E::TopicConfiguration,
                "topic=a.b%7Cc&replication_factor=3",
                Request::ChangeReplication(vec![("a.b".into(), 3), ("c".into(), 3)]),
            ),
        ] {
            assert_eq!(read(endpoint, text).expect(text).request, expected, "{text}");
        }
    }

    #[test]
    fn impossible_parameters_are_refused() {
        use Endpoint as E;
        for (endpoint, text) in [
            (E::AddBroker, ""),
            (E::RemoveBroker, "brokerid=x"),
            (E::RemoveDisks, "brokerid_and_logdirs=0"),
            (E::RemoveDisks, ""),
            (E::DemoteBroker, "brokerid_and_logdirs=0-/a"),
            (E::AddBroker, "brokerid=3&goals=PreferredLeaderElectionGoal"),
            (E::Rebalance, "goals=NoGoal"),
            (E::Rebalance, "goals=BrokerSetAwareGoal"),
            (E::Rebalance, "goals=DiskCapacityGoal"),
            (E::Rebalance, "goals=RackAwareGoal,PreferredLeaderElectionGoal"),
            (E::Rebalance, "goals=RackAwareGoal,IntraBrokerDiskCapacityGoal"),
            (E::Rebalance, "goals=RackAwareGoal&rebalance_disk=true"),
            (E::Rebalance, "goals=RackAwareGoal&use_ready_default_goals=true"),
            (E::Rebalance, "kafka_assigner=true"),
            (E::Rebalance, "excluded_topics=("),
            (E::Rebalance, "replication_throttle=0"),
            (E::Rebalance, "replication_throttle=9223372036854775808"),
            (E::Rebalance, "concurrent_leader_movements=-1"),
            (E::TopicConfiguration, "topic=a"),
            (E::TopicConfiguration, "topic=a&replication_factor=0"),
            (E::TopicConfiguration, "topic=a&replication_factor=256"),
        ] {
            assert!(matches!(read(endpoint, text), Err(ApiError::Parameter(_))), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_read_without_a_panic(name in 0..PARAMETERS.len(), value in ".{0,40}", rest in ".{0,200}") {
            let text = format!("{}={value}&{rest}", PARAMETERS[name]);
            for endpoint in Endpoint::ALL {
                let _ = read(endpoint, &text);
            }
        }
    }

    const PARAMETERS: [&str; 8] = [
        "brokerid",
        "brokerid_and_logdirs",
        "goals",
        "excluded_topics",
        "topic=a&replication_factor",
        "replication_factor=3&topic",
        "replication_throttle",
        "destination_broker_ids",
    ];
}
