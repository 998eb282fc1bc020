//! `min.insync.replicas` of topics.

use super::requests::config_changes;
use super::{BrokerLinks, READ_TIMEOUT};
use quorate_client::ClientError;
use quorate_operations::{ConfigKey, KafkaRequest};
use quorate_protocol::messages::DescribeConfigsRequest;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use std::collections::BTreeMap;

/// The number of the resource type "topic" in configuration requests.
const TOPIC: i8 = 2;
const MIN_IN_SYNC: &str = "min.insync.replicas";

/// `min.insync.replicas` of each of these topics. Topics are missing if no broker responds.
pub fn min_in_sync<'a>(
    links: &mut BrokerLinks,
    topics: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, usize> {
    let resource = |name: &str| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: Some(vec![MIN_IN_SYNC.into()]),
        ..Default::default()
    };
    let resources = topics.map(resource).collect();
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let response = links.call_any(&request, i16::MAX, READ_TIMEOUT);
    let results = response.map(|(_, it)| it.results).unwrap_or_default();
    let value = |it: DescribeConfigsResult| {
        let min = it.configs.first()?.value.as_ref()?.as_str().parse().ok()?;
        Some((it.resource_name.to_string(), min))
    };
    results.into_iter().filter_map(value).collect()
}

/// Sets `min.insync.replicas` of a topic.
pub(super) fn set_min_in_sync(
    links: &mut BrokerLinks,
    topic: &str,
    replicas: usize,
) -> Result<(), ClientError> {
    let key = ConfigKey::Topic(topic.to_owned(), MIN_IN_SYNC.to_owned());
    let what = format!("set {key}");
    let request = config_changes(&[KafkaRequest::SetConfig(key, replicas.to_string())]);
    let (_, response) = links.call_any(&request, i16::MAX, READ_TIMEOUT)?;
    let mut results = response.responses.iter();
    results.try_for_each(|it| {
        ClientError::check(|| what.clone(), it.error_code, it.error_message.as_ref())
    })
}
