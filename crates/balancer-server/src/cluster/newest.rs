//! Chooses the broker whose metadata the balancer reads, like [`quorate_client::Brokers::newest_metadata`], but over open connections.

use super::{BrokerLinks, OBSERVE_TIMEOUT, READ_TIMEOUT};
use quorate_base::{NodeId, Offset};
use quorate_client::{ClientError, NEWEST_TRIED_MAX, host_port, versions_request};
use quorate_protocol::messages::{MetadataRequest, MetadataResponse};
use std::collections::BTreeSet;

/// Returns `current`, unless another running broker has applied more of the metadata log. That one then gets the next requests.
pub(super) fn newest_broker(
    links: &mut BrokerLinks,
    current: NodeId,
) -> Result<NodeId, ClientError> {
    if links.brokers().is_empty() {
        let brokers = without_topics(links, current)?.brokers.into_iter();
        links.set_addresses(
            brokers.map(|it| (NodeId(it.node_id), host_port(&it.host, it.port))).collect(),
        );
    }
    // The current one is asked last, so it stays if it keeps up.
    let others = links.brokers().into_iter().filter(|id| *id != current);
    let mut newer = offsets(links, others);
    if !newer.is_empty() {
        let own = links.call(current, versions_request(), 3, READ_TIMEOUT)?;
        newer.retain(|(offset, _)| *offset > own.finalized_features_epoch);
    }
    for (_, id) in newer.into_iter().rev().take(NEWEST_TRIED_MAX) {
        // A broker may advertise an address in another cluster.
        if let Ok(metadata) = without_topics(links, id)
            && metadata.cluster_id == without_topics(links, current)?.cluster_id
        {
            links.prefer(id);
            return Ok(id);
        }
    }
    Ok(current)
}

fn offsets(
    links: &mut BrokerLinks,
    brokers: impl Iterator<Item = NodeId>,
) -> BTreeSet<(Offset, NodeId)> {
    let responses =
        links.call_each(brokers.map(|id| (id, versions_request())), 3, OBSERVE_TIMEOUT * 2);
    responses
        .into_iter()
        .filter_map(|(id, it)| Some((it.ok()?.finalized_features_epoch, id)))
        .collect()
}

fn without_topics(
    links: &mut BrokerLinks,
    broker: NodeId,
) -> Result<MetadataResponse, ClientError> {
    let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
    links.call(broker, request, i16::MAX, READ_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::StateReader;
    use quorate_client::{Brokers, Options};
    use quorate_protocol::header::{RequestFrame, encode_response};
    use quorate_protocol::messages::api_versions_response::ApiVersion;
    use quorate_protocol::messages::metadata_response::MetadataResponseBroker;
    use quorate_protocol::messages::{
        ApiVersionsResponse, DescribeClusterResponse, ListPartitionReassignmentsResponse,
    };
    use quorate_protocol::{AnyResponse, ApiKey};
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    fn respond(
        mut stream: TcpStream,
        metadata: &MetadataResponse,
        offset: Offset,
    ) -> std::io::Result<()> {
        let apis = [
            (ApiKey::ApiVersions, 3),
            (ApiKey::Metadata, 12),
            (ApiKey::DescribeCluster, 2),
            (ApiKey::ListPartitionReassignments, 0),
        ];
        let apis = apis.map(|(api, max_version)| ApiVersion {
            api_key: api.id(),
            max_version,
            ..Default::default()
        });
        let versions = ApiVersionsResponse {
            api_keys: apis.into(),
            finalized_features_epoch: offset,
            ..Default::default()
        };
        loop {
            let mut length = [0; 4];
            stream.read_exact(&mut length)?;
            let mut frame = vec![0; u32::from_be_bytes(length) as usize];
            stream.read_exact(&mut frame)?;
            let request = RequestFrame::decode(frame.into()).unwrap();
            let response: AnyResponse = match request.api {
                ApiKey::ApiVersions => versions.clone().into(),
                ApiKey::Metadata => metadata.clone().into(),
                ApiKey::DescribeCluster => DescribeClusterResponse::default().into(),
                _ => ListPartitionReassignmentsResponse::default().into(),
            };
            let frame =
                encode_response(&response, request.version, request.correlation_id).unwrap();
            stream.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat())?;
        }
    }

    /// Starts brokers from id 0, each with a cluster id and an offset. Each names itself as the controller. Returns the address of 0.
    fn start<const N: usize>(states: [(&str, Offset); N]) -> Vec<String> {
        let listeners = states.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let brokers =
            Vec::from_iter((0..).zip(&listeners).map(|(node_id, it)| MetadataResponseBroker {
                node_id,
                host: "127.0.0.1".into(),
                port: it.local_addr().unwrap().port().into(),
                ..Default::default()
            }));
        for ((controller_id, listener), (cluster, offset)) in (0..).zip(listeners).zip(states) {
            let metadata = MetadataResponse {
                controller_id,
                brokers: brokers.clone(),
                cluster_id: Some(cluster.into()),
                ..Default::default()
            };
            std::thread::spawn(move || {
                for (stream, metadata) in
                    listener.incoming().flatten().zip(std::iter::repeat(metadata))
                {
                    std::thread::spawn(move || respond(stream, &metadata, offset));
                }
            });
        }
        vec![host_port("127.0.0.1", brokers[0].port)]
    }

    #[test]
    fn address_of_another_cluster_is_not_used() {
        let (own, other) = (start([("a", 5)]), start([("b", 5)]));
        let options = Options::for_brokers("test");
        let ask = |bootstrap: Vec<String>| {
            Brokers::connect(bootstrap, options.clone())?.call_any(MetadataRequest::default())
        };
        ask(own.clone()).unwrap();
        assert!(ask(other.clone()).unwrap_err().to_string().contains("belongs to cluster b"));
        assert_eq!(ask([other, own].concat()).unwrap().cluster_id, Some("a".into()));
    }

    #[test]
    fn other_threads_ask_the_newest_broker_too() {
        let bootstrap = start([("a", 5), ("a", 9)]);
        let brokers = crate::known_brokers::connect(&bootstrap, &Options::default()).unwrap();
        StateReader::default().read(&mut BrokerLinks::new(&bootstrap, Options::default())).unwrap();
        assert_eq!(brokers.call_any(MetadataRequest::default()).unwrap().controller_id, 1);
    }

    #[test]
    fn metadata_comes_from_the_newest_broker() {
        for (second, expected) in [(("a", 9), 1), (("a", 1), 0), (("other", 9), 0)] {
            let bootstrap = start([("a", 5), second, ("other", 99)]);
            let state =
                StateReader::default().read(&mut BrokerLinks::new(&bootstrap, Options::default()));
            assert_eq!(state.unwrap().controller, Some(NodeId(expected)), "{second:?}");
            let brokers = Brokers::connect(bootstrap, Options::default()).unwrap();
            assert_eq!(
                brokers.newest_metadata(Default::default()).unwrap().controller_id,
                expected
            );
        }
    }
}
