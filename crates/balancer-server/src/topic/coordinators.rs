//! Explains why no broker coordinates the owner's transactions, although all brokers are running.
//!
//! Each broker calculates the coordinator from the number of partitions of `__transaction_state`. It reads that
//! number at startup. If the topic does not exist yet, it uses its own setting.

use super::metadata;
use quorate_base::NodeId;
use quorate_client::resource_type::BROKER;
use quorate_client::{Brokers, ClientError};
use quorate_protocol::messages::DescribeConfigsRequest;
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::BTreeMap;

const SETTING: &str = "transaction.state.log.num.partitions";
pub(super) const TOPIC: &str = "__transaction_state";

/// Compares the setting of all brokers. Returns `None` if they are equal, or if too few brokers respond.
pub fn disagreement(brokers: &mut Brokers) -> Option<String> {
    let ids: Vec<NodeId> = brokers.ids().collect();
    let mut by_value: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
    for id in ids {
        if let Ok(Some(value)) = setting(brokers, id) {
            by_value.entry(value).or_default().push(id);
        }
    }
    describe(&by_value, partitions(brokers).unwrap_or_default())
}

fn setting(brokers: &mut Brokers, broker: NodeId) -> Result<Option<String>, ClientError> {
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: broker.to_string().as_str().into(),
        configuration_keys: Some(vec![SETTING.into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = brokers.call(broker, request, i16::MAX)?;
    let mut configs = response.results.into_iter().flat_map(|it| it.configs);
    Ok(configs.find_map(|it| it.value).map(|it| it.to_string()))
}

/// The number of partitions of the topic; 0 if it does not exist.
fn partitions(brokers: &Brokers) -> Result<usize, ClientError> {
    Ok(metadata(brokers, TOPIC)?.map_or(0, |it| it.partitions.len()))
}

fn describe(by_value: &BTreeMap<String, Vec<NodeId>>, partitions: usize) -> Option<String> {
    if by_value.len() < 2 {
        return None;
    }
    let values: Vec<String> =
        by_value.iter().map(|(value, brokers)| format!("{value} on brokers {brokers:?}")).collect();
    let wanted = match partitions {
        0 => "the same value".to_owned(),
        _ => format!("{partitions}, the number of partitions of {TOPIC},"),
    };
    Some(format!(
        "The brokers disagree about the coordinator of transactions, because {SETTING} is {}. Set it to {wanted} on all \
         brokers, and restart those that had another value.",
        values.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_values_are_named_with_their_brokers() {
        let mut values = BTreeMap::from([("3".to_owned(), vec![NodeId(1), NodeId(2)])]);
        assert_eq!(describe(&values, 3), None);
        values.insert("50".to_owned(), vec![NodeId(4)]);
        let text = describe(&values, 3).unwrap();
        assert!(text.contains("is 3 on brokers [1, 2] and 50 on brokers [4]"), "{text}");
        assert!(text.contains("Set it to 3, the number"), "{text}");
    }
}
