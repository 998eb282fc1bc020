//! Reads and changes single settings of topics.

use super::requests::config_changes;
use super::{BrokerLinks, READ_TIMEOUT};
use quorate_client::ClientError;
use quorate_client::resource_type::TOPIC;
use quorate_operations::{ConfigKey, KafkaRequest};
use quorate_protocol::messages::DescribeConfigsRequest;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::describe_configs_response::DescribeConfigsResult;
use std::collections::BTreeMap;

/// How many replicas must have a record before a write with acks=all succeeds.
pub(crate) const MIN_IN_SYNC: &str = "min.insync.replicas";

/// `min.insync.replicas` of each of these topics. Topics are missing if no broker responds.
pub fn min_in_sync<'a>(
    links: &mut BrokerLinks,
    topics: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, usize> {
    let all = topic_setting(links, topics, MIN_IN_SYNC).into_iter();
    all.filter_map(|(topic, value)| Some((topic, value.parse().ok()?))).collect()
}

/// The same for any setting, as text.
pub(super) fn topic_setting<'a>(
    links: &mut BrokerLinks,
    topics: impl Iterator<Item = &'a str>,
    setting: &str,
) -> BTreeMap<String, String> {
    let resource = |name: &str| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: Some(vec![setting.into()]),
        ..Default::default()
    };
    let resources = Vec::from_iter(topics.map(resource));
    if resources.is_empty() {
        return BTreeMap::new();
    }
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let response = links.call_any(&request, i16::MAX, READ_TIMEOUT);
    let results = response.map(|(_, it)| it.results).unwrap_or_default();
    let value = |it: DescribeConfigsResult| {
        Some((it.resource_name.to_string(), it.configs.first()?.value.as_ref()?.to_string()))
    };
    results.into_iter().filter_map(value).collect()
}

/// Changes one setting of a topic.
pub(super) fn set_for_topic(
    links: &mut BrokerLinks,
    topic: &str,
    setting: &str,
    value: &str,
) -> Result<(), ClientError> {
    let key = ConfigKey::Topic(topic.to_owned(), setting.to_owned());
    let what = format!("set {key}");
    let request = config_changes(&[KafkaRequest::SetConfig(key, value.to_owned())]);
    let (_, response) = links.call_any(&request, i16::MAX, READ_TIMEOUT)?;
    let mut results = response.responses.iter();
    results.try_for_each(|it| {
        ClientError::check(|| what.clone(), it.error_code, it.error_message.as_ref())
    })
}
