//! One table of all requests that a controller serves: the permission that each needs, what handles it, whether it changes
//! anything, and how it is refused. A new API does not compile without its row.

use crate::Operation::{self, Alter, AlterConfigs, ClusterAction, Describe};
use crate::error_response::{self, RequestError};
use quorate_protocol::{AnyResponse, ControllerRequest, ErrorCode};
use std::time::Duration;

/// What handles a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Handler {
    /// The client's connection, before anything is decided.
    Connection,
    /// Raft.
    Raft,
    /// Any controller. It responds at once, with committed data.
    AnyController,
    /// The active controller.
    ActiveController,
}

/// What a request changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// No metadata.
    Nothing,
    /// A change that a user, an operator or a controller requests. It is applied completely or not at all.
    Change,
    /// A broker joins or leaves. All its partitions may change, in several batches.
    BrokerChange,
    /// Reports and reservations that brokers send on their own.
    Report,
    /// Each broker sends it all the time, and it rarely changes anything.
    Heartbeat,
}

impl Effect {
    /// True for requests of brokers. They also change the broker's session, and their records may take several batches.
    pub(crate) fn is_of_broker(self) -> bool {
        matches!(self, Effect::BrokerChange | Effect::Report | Effect::Heartbeat)
    }
}

/// Every principal may send the request.
const ANYONE: Option<Operation> = None;
/// The decision checks the permission for each topic, group or other resource.
const PER_RESOURCE: Option<Operation> = None;

/// Makes a function of each column.
macro_rules! apis {
    ($($api:ident: $permission:expr, $handler:ident, $effect:ident, $error:ident $(, $timeout:ident)?;)+) => {
        /// The permission on the cluster that a request needs, if it needs one.
        pub fn cluster_operation(request: &ControllerRequest) -> Option<Operation> {
            match request {
                $(ControllerRequest::$api(_) => $permission,)+
            }
        }

        /// What handles a request.
        pub fn handler(request: &ControllerRequest) -> Handler {
            match request {
                $(ControllerRequest::$api(_) => Handler::$handler,)+
            }
        }

        /// What a request changes.
        pub fn effect(request: &ControllerRequest) -> Effect {
            match request {
                $(ControllerRequest::$api(_) => Effect::$effect,)+
            }
        }

        /// The response to a request that failed as a whole.
        pub(crate) fn error_response(
            request: &ControllerRequest,
            api_version: i16,
            error: ErrorCode,
            message: &str,
        ) -> AnyResponse {
            let error = RequestError::new(error, message, api_version);
            match request {
                $(ControllerRequest::$api(it) => error_response::$error(it, &error).into(),)+
            }
        }

        /// How long the client waits for a response, if the request contains it. A request that waited longer is not
        /// decided.
        pub(crate) fn client_timeout(request: &ControllerRequest) -> Option<Duration> {
            let timeout_ms: Option<i32> = match request {
                $(ControllerRequest::$api(_it) => None$(.or(Some(_it.$timeout)))?,)+
            };
            timeout_ms.map(|ms| Duration::from_millis(u64::try_from(ms).unwrap_or(0)))
        }
    };
}

apis! {
    // request: permission on the cluster, handler, effect, form of an error, field with the client's timeout
    SaslHandshake: ANYONE, Connection, Nothing, code;
    SaslAuthenticate: ANYONE, Connection, Nothing, message;
    // The sender needs CLUSTER_ACTION, the client the permission for the request in it.
    Envelope: ANYONE, Connection, Nothing, code;

    Fetch: Some(ClusterAction), Raft, Nothing, code;
    FetchSnapshot: Some(ClusterAction), Raft, Nothing, code;
    Vote: Some(ClusterAction), Raft, Nothing, code;
    BeginQuorumEpoch: Some(ClusterAction), Raft, Nothing, code;
    EndQuorumEpoch: Some(ClusterAction), Raft, Nothing, code;
    DescribeQuorum: Some(Describe), Raft, Nothing, code;
    AddRaftVoter: Some(Alter), Raft, Change, code;
    RemoveRaftVoter: Some(Alter), Raft, Change, code;
    UpdateRaftVoter: Some(ClusterAction), Raft, Change, code;
    TransferLeadership: Some(Alter), Raft, Change, code;

    ApiVersions: ANYONE, AnyController, Nothing, code;
    DescribeCluster: Some(Alter), AnyController, Nothing, message;
    DescribeConfigs: PER_RESOURCE, AnyController, Nothing, describe_configs;
    DescribeAcls: Some(Describe), AnyController, Nothing, message;
    DescribeUserScramCredentials: Some(Describe), AnyController, Nothing, message;
    DescribeDelegationToken: PER_RESOURCE, AnyController, Nothing, code;
    ListPartitionReassignments: Some(Describe), ActiveController, Nothing, list_partition_reassignments;

    BrokerRegistration: Some(ClusterAction), ActiveController, BrokerChange, code;
    UnregisterBroker: Some(Alter), ActiveController, BrokerChange, message;
    BrokerHeartbeat: Some(ClusterAction), ActiveController, Heartbeat, code;
    AlterPartition: Some(ClusterAction), ActiveController, Report, code;
    AssignReplicasToDirs: Some(ClusterAction), ActiveController, Report, code;
    AllocateProducerIds: Some(ClusterAction), ActiveController, Report, code;
    ControllerRegistration: Some(ClusterAction), ActiveController, Change, message;
    UnregisterController: Some(Alter), ActiveController, Change, message;

    CreateTopics: PER_RESOURCE, ActiveController, Change, create_topics, timeout_ms;
    DeleteTopics: PER_RESOURCE, ActiveController, Change, delete_topics, timeout_ms;
    CreatePartitions: PER_RESOURCE, ActiveController, Change, create_partitions, timeout_ms;
    AlterConfigs: PER_RESOURCE, ActiveController, Change, alter_configs;
    IncrementalAlterConfigs: PER_RESOURCE, ActiveController, Change, incremental_alter_configs;
    ElectLeaders: Some(Alter), ActiveController, Change, elect_leaders, timeout_ms;
    AlterPartitionReassignments: Some(Alter), ActiveController, Change, alter_partition_reassignments, timeout_ms;
    UpdateFeatures: Some(Alter), ActiveController, Change, message;
    CreateAcls: Some(Alter), ActiveController, Change, create_acls;
    DeleteAcls: Some(Alter), ActiveController, Change, delete_acls;
    AlterClientQuotas: Some(AlterConfigs), ActiveController, Change, alter_client_quotas;
    AlterUserScramCredentials: Some(Alter), ActiveController, Change, alter_user_scram_credentials;
    CreateDelegationToken: PER_RESOURCE, ActiveController, Change, code;
    RenewDelegationToken: PER_RESOURCE, ActiveController, Change, code;
    ExpireDelegationToken: PER_RESOURCE, ActiveController, Change, code;
}
