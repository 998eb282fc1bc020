//! Checks who responds at an address that a controller has named. That address comes from `advertised.listeners`, and a file that
//! was copied from another cluster leads there. Most requests do not name their cluster, so that one would accept them.

use crate::quorum::DIRECT_METADATA_VERSION;
use crate::resource_type::BROKER;
use crate::{CONTROLLERS, ClientError, Connection, Options};
use quorate_base::{NodeId, Uuid};
use quorate_protocol::messages::describe_configs_request::DescribeConfigsResource;
use quorate_protocol::messages::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeConfigsRequest,
};
use quorate_protocol::own_tags::wanted_directory;
use quorate_protocol::{ApiKey, ErrorCode};

/// The first version of ApiVersions that can name a node.
const FIRST_WITH_IDENTITY: i16 = 5;
/// In that request: only the cluster is checked.
const ANY_NODE: NodeId = NodeId(-1);

/// A request that only this node of this cluster accepts (KIP-1242). Kafka before 4.4 accepts it for any node.
pub fn identity_request(cluster_id: &str, node: NodeId) -> ApiVersionsRequest {
    ApiVersionsRequest {
        cluster_id: Some(cluster_id.into()),
        node_id: node.0,
        ..crate::versions_request()
    }
}

impl Connection {
    /// Like [`Connection::connect`], but fails with [`ClientError::Connect`] if another broker responds, as after a stale DNS record.
    /// Requests for replicas and disks name no broker, so that one would describe its own.
    ///
    /// Nothing is checked for a negative id, or for a user without DESCRIBE_CONFIGS on the cluster.
    pub fn connect_to_broker(
        address: &str,
        broker: NodeId,
        options: Options,
    ) -> Result<Connection, ClientError> {
        let mut connection = Connection::connect(address, options)?;
        if broker < NodeId(0) || connection.version_for(ApiKey::DescribeConfigs).is_none() {
            return Ok(connection);
        }
        // A broker describes only its own settings.
        let own = DescribeConfigsResource {
            resource_type: BROKER,
            resource_name: broker.to_string().into(),
            configuration_keys: Some(vec!["node.id".into()]),
            ..Default::default()
        };
        let response = connection
            .call(DescribeConfigsRequest { resources: vec![own], ..Default::default() })?;
        if response.results.iter().all(|it| it.error_code != ErrorCode::InvalidRequest.code()) {
            return Ok(connection);
        }
        let why = format!(
            "another broker than {broker} responds at {}. Check DNS, and the brokers' advertised.listeners",
            connection.resolved()
        );
        Err(ClientError::Connect {
            address: address.to_owned(),
            source: std::io::Error::other(why),
        })
    }

    /// Whether the server says that it is not this node of this cluster. That needs no permission.
    pub fn is_other_node(&mut self, cluster_id: &str, node: NodeId) -> Result<bool, ClientError> {
        self.refuses(identity_request(cluster_id, node))
    }

    /// The same, or that it has another directory. Only Quorate can say that.
    pub fn is_other_replica(
        &mut self,
        cluster_id: &str,
        node: NodeId,
        directory: Uuid,
    ) -> Result<bool, ClientError> {
        let mut request = identity_request(cluster_id, node);
        request.unknown_tags = wanted_directory(directory);
        self.refuses(request)
    }

    /// Whether the server says that it is this node, but with another directory.
    pub fn is_namesake(
        &mut self,
        cluster_id: &str,
        node: NodeId,
        directory: Uuid,
    ) -> Result<bool, ClientError> {
        Ok(!self.is_other_node(cluster_id, node)?
            && self.is_other_replica(cluster_id, node, directory)?)
    }

    fn refuses(&mut self, request: ApiVersionsRequest) -> Result<bool, ClientError> {
        if self.version_for(ApiKey::ApiVersions) < Some(FIRST_WITH_IDENTITY) {
            return Ok(false);
        }
        let response = self.call(request)?;
        Ok(response.error_code == ErrorCode::RebootstrapRequired.code())
    }

    /// Whether the server is a broker. A broker fetches the metadata like an observer, so only its APIs show that it cannot vote.
    pub fn is_broker(&self) -> bool {
        self.api_versions().api_keys.iter().any(|it| it.api_key == ApiKey::Produce.id())
    }

    /// Whether this controller says that it belongs to another cluster. Quorate's also say that without a leader.
    pub fn is_of_other_cluster(&mut self, cluster_id: &str) -> bool {
        match self.cluster_id() {
            Some(own) => own != cluster_id,
            None => self.is_other_node(cluster_id, ANY_NODE).unwrap_or(false),
        }
    }

    /// The cluster of this controller, if it tells this user.
    pub(crate) fn cluster_id(&mut self) -> Option<String> {
        if !self.has_metadata() {
            return None;
        }
        let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
        let response = self.call(request).ok().filter(|it| it.error_code == 0)?;
        Some(response.cluster_id.to_string())
    }

    /// Whether this controller can describe its cluster. Kafka logs an ERROR if it is asked before it has read its metadata. Until
    /// then it returns no metadata.version, or (3.9) the oldest.
    pub(crate) fn has_metadata(&self) -> bool {
        self.metadata_version().is_some_and(|it| it >= DIRECT_METADATA_VERSION)
    }

    /// The finalized level at the time of the connection, if the node has named one.
    pub(crate) fn metadata_version(&self) -> Option<i16> {
        let mut features = self.api_versions().finalized_features.iter();
        let level = features.find(|feature| feature.name.as_str() == "metadata.version");
        level.map(|it| it.max_version_level)
    }
}
