//! Finds topics that the balancer's user may not describe. Kafka leaves them out of the metadata, but not out of log directories.

use super::{BrokerLinks, ClusterState, READ_TIMEOUT};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_client::ClientError;
use quorate_protocol::ErrorCode;
use quorate_protocol::messages::MetadataRequest;
use quorate_protocol::messages::metadata_request::MetadataRequestTopic;
use std::collections::BTreeSet;

/// For a removal, asks for each topic that only a disk has. It may also just have been created or deleted.
pub(super) fn find(
    links: &mut BrokerLinks,
    state: &ClusterState,
    request: &Request,
) -> Result<BTreeSet<String>, ClientError> {
    if !matches!(request, Request::RemoveBrokers(_) | Request::RemoveDisks(_)) {
        return Ok(BTreeSet::new());
    }
    let on_disks = state.topics_on_disks().map(|(_, _, topic)| topic);
    let unknown = BTreeSet::from_iter(on_disks.filter(|it| !state.topics.contains_key(*it)));
    if unknown.is_empty() {
        return Ok(BTreeSet::new());
    }
    let named = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let topics = Some(unknown.into_iter().map(named).collect());
    let request =
        MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let mut topics = links.call_any(&request, i16::MAX, READ_TIMEOUT)?.1.topics;
    topics.retain(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
    Ok(topics.into_iter().filter_map(|it| Some(it.name?.to_string())).collect())
}

impl ClusterState {
    /// The broker, the path and the topic, for all running brokers.
    fn topics_on_disks(&self) -> impl Iterator<Item = (NodeId, &str, &str)> {
        let running = self.brokers.iter().filter(|(_, it)| it.is_alive);
        let disks =
            running.flat_map(|(id, it)| it.disks.iter().flatten().map(move |disk| (*id, disk)));
        disks.flat_map(|(id, disk)| {
            disk.replicas.keys().map(move |it| (id, disk.path.as_str(), it.as_str()))
        })
    }

    /// Fails if this request would call a broker or disk empty that still has a hidden topic.
    pub(crate) fn check_nothing_hidden(&self, request: &Request) -> Result<(), String> {
        let is_emptied = |id: NodeId, path: &str| match request {
            Request::RemoveBrokers(brokers) => brokers.contains(&id),
            Request::RemoveDisks(disks) => disks.iter().any(|it| it.0 == id && it.1 == path),
            _ => false,
        };
        let mut hidden =
            self.topics_on_disks().filter(|(_, _, it)| self.hidden_topics.contains(*it));
        match hidden.find(|(id, path, _)| is_emptied(*id, path)) {
            Some((id, _, topic)) => Err(format!(
                "broker {id} has replicas of topic {topic}, which this user may not describe. They would stay there. Give the \
                 balancer's user Describe, DescribeConfigs and AlterConfigs on all topics"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
#[test]
fn hidden_topic_prevents_only_its_own_removal() {
    use super::{BrokerInfo, DiskInfo};
    let replicas = [("pay".into(), [(0, 1)].into())].into();
    let disks = Some(vec![DiskInfo { path: "/a".into(), replicas, ..Default::default() }]);
    let brokers = [(NodeId(1), BrokerInfo { is_alive: true, disks, ..Default::default() })].into();
    let mut state = ClusterState { brokers, ..Default::default() };
    let broker = |id| Request::RemoveBrokers(vec![NodeId(id)]);
    let disk = |path: &str| Request::RemoveDisks(vec![(NodeId(1), path.into())]);
    assert_eq!(state.check_nothing_hidden(&broker(1)), Ok(()), "it was just deleted");
    state.hidden_topics.insert("pay".into());
    let requests = [broker(1), disk("/a"), broker(2), disk("/b"), Request::Rebalance];
    assert_eq!(
        requests.map(|it| state.check_nothing_hidden(&it).is_err()),
        [true, true, false, false, false]
    );
}
