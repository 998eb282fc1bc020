//! One table of all requests that a controller serves: the permission that each needs, what handles it, whether it changes
//! anything, how it is refused, and whether brokers forward it. A new API does not compile without its row.

use crate::Operation::{self, Alter, AlterConfigs, ClusterAction, Describe};
use crate::error_response::{self, RequestError};
use quorate_protocol::{AnyResponse, ApiKey, ControllerRequest, ErrorCode};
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
/// A broker of Kafka 4.4.0 forwards the request for its clients, inside an Envelope.
const FORWARDED: bool = true;
/// The request is refused inside an Envelope.
const DIRECT: bool = false;

/// Makes a function of each column.
macro_rules! apis {
    ($($api:ident: $permission:expr, $handler:ident, $effect:ident, $error:ident $(, $timeout:ident)?;
        $forwarded:ident, $purpose:literal, $kips:expr;)+) => {
        /// Whether brokers forward this request to the controller inside an Envelope.
        pub fn is_forwardable(api: ApiKey) -> bool {
            [$((ApiKey::$api, $forwarded),)+].contains(&(api, FORWARDED))
        }

        /// The purpose of each API, and the numbers of its KIPs.
        pub(crate) const PURPOSES: &[(ApiKey, &str, &[u16])] = &[$((ApiKey::$api, $purpose, &$kips),)+];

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
    // request: permission on the cluster, handler, effect, form of an error, field with the client's timeout;
    //     whether brokers forward it, purpose, KIPs
    SaslHandshake: ANYONE, Connection, Nothing, code;
        DIRECT, "selects the SASL mechanism", [43];
    SaslAuthenticate: ANYONE, Connection, Nothing, message;
        DIRECT, "logs in, and again before the session ends", [152, 368];
    // The sender needs CLUSTER_ACTION, the client the permission for the request in it.
    Envelope: ANYONE, Connection, Nothing, code;
        DIRECT, "a broker forwards a client's request", [590];

    Fetch: Some(ClusterAction), Raft, Nothing, code;
        DIRECT, "controllers and brokers fetch the metadata log", [595, 853, 1166];
    FetchSnapshot: Some(ClusterAction), Raft, Nothing, code;
        DIRECT, "snapshots of the metadata", [630, 853];
    Vote: Some(ClusterAction), Raft, Nothing, code;
        DIRECT, "elections and pre-votes", [595, 853, 996];
    BeginQuorumEpoch: Some(ClusterAction), Raft, Nothing, code;
        DIRECT, "a leader starts an epoch, or resigns", [595, 853];
    EndQuorumEpoch: Some(ClusterAction), Raft, Nothing, code;
        DIRECT, "a leader starts an epoch, or resigns", [595, 853];
    DescribeQuorum: Some(Describe), Raft, Nothing, code;
        FORWARDED, "voters and observers, and their progress", [595, 836, 853];
    AddRaftVoter: Some(Alter), Raft, Change, code;
        FORWARDED, "changes the voter set", [853, 1186];
    RemoveRaftVoter: Some(Alter), Raft, Change, code;
        FORWARDED, "changes the voter set", [853, 1186];
    UpdateRaftVoter: Some(ClusterAction), Raft, Change, code;
        DIRECT, "changes the voter set", [853, 1186];
    TransferLeadership: Some(Alter), Raft, Change, code;
        DIRECT, "the leader hands over to another voter; only in Quorate", [];

    ApiVersions: ANYONE, AnyController, Nothing, code;
        DIRECT, "supported APIs and feature levels", [35, 511, 584, 1242];
    DescribeCluster: Some(Alter), AnyController, Nothing, message;
        DIRECT, "lists the controllers", [700, 919, 1073];
    DescribeConfigs: PER_RESOURCE, AnyController, Nothing, describe_configs;
        DIRECT, "effective settings and their sources", [133, 226, 919];
    DescribeAcls: Some(Describe), AnyController, Nothing, message;
        DIRECT, "access control lists", [140, 290, 801];
    DescribeUserScramCredentials: Some(Describe), AnyController, Nothing, message;
        DIRECT, "SCRAM users", [554, 900];
    DescribeDelegationToken: PER_RESOURCE, AnyController, Nothing, code;
        DIRECT, "delegation tokens", [48, 373];
    ListPartitionReassignments: Some(Describe), ActiveController, Nothing, list_partition_reassignments;
        FORWARDED, "replicas move", [455, 860];

    BrokerRegistration: Some(ClusterAction), ActiveController, BrokerChange, code;
        DIRECT, "a broker registers", [631, 858, 866, 966];
    UnregisterBroker: Some(Alter), ActiveController, BrokerChange, message;
        FORWARDED, "removes a broker permanently", [631];
    BrokerHeartbeat: Some(ClusterAction), ActiveController, Heartbeat, code;
        DIRECT, "a broker is alive, starts or stops", [631, 858, 1066];
    AlterPartition: Some(ClusterAction), ActiveController, Report, code;
        DIRECT, "a partition's leader changes its ISR", [497, 704, 841, 903, 966];
    AssignReplicasToDirs: Some(ClusterAction), ActiveController, Report, code;
        DIRECT, "reports which log directory holds a replica", [858];
    AllocateProducerIds: Some(ClusterAction), ActiveController, Report, code;
        FORWARDED, "assigns a block of producer ids to a broker", [730];
    ControllerRegistration: Some(ClusterAction), ActiveController, Change, message;
        DIRECT, "a controller registers its addresses", [919];
    UnregisterController: Some(Alter), ActiveController, Change, message;
        FORWARDED, "removes a controller permanently", [1312];

    CreateTopics: PER_RESOURCE, ActiveController, Change, create_topics, timeout_ms;
        FORWARDED, "creates topics, with their settings", [4, 464, 525, 599];
    DeleteTopics: PER_RESOURCE, ActiveController, Change, delete_topics, timeout_ms;
        FORWARDED, "deletes topics by name or id", [516, 599];
    CreatePartitions: PER_RESOURCE, ActiveController, Change, create_partitions, timeout_ms;
        FORWARDED, "adds partitions to a topic", [195, 599];
    AlterConfigs: PER_RESOURCE, ActiveController, Change, alter_configs;
        FORWARDED, "replaces all settings of a resource; deprecated", [133, 919];
    IncrementalAlterConfigs: PER_RESOURCE, ActiveController, Change, incremental_alter_configs;
        FORWARDED, "single settings", [339, 919];
    ElectLeaders: Some(Alter), ActiveController, Change, elect_leaders, timeout_ms;
        FORWARDED, "preferred and unclean elections", [183, 460, 966];
    AlterPartitionReassignments: Some(Alter), ActiveController, Change, alter_partition_reassignments, timeout_ms;
        FORWARDED, "replicas move", [455, 860];
    UpdateFeatures: Some(Alter), ActiveController, Change, message;
        FORWARDED, "raises or lowers feature levels", [584, 778, 1022];
    CreateAcls: Some(Alter), ActiveController, Change, create_acls;
        FORWARDED, "access control lists", [140, 290, 801];
    DeleteAcls: Some(Alter), ActiveController, Change, delete_acls;
        FORWARDED, "access control lists", [140, 290, 801];
    AlterClientQuotas: Some(AlterConfigs), ActiveController, Change, alter_client_quotas;
        FORWARDED, "quotas of users, clients and addresses", [546, 612];
    AlterUserScramCredentials: Some(Alter), ActiveController, Change, alter_user_scram_credentials;
        FORWARDED, "SCRAM users", [554, 900];
    CreateDelegationToken: PER_RESOURCE, ActiveController, Change, code;
        FORWARDED, "delegation tokens", [48, 373];
    RenewDelegationToken: PER_RESOURCE, ActiveController, Change, code;
        FORWARDED, "delegation tokens", [48, 373];
    ExpireDelegationToken: PER_RESOURCE, ActiveController, Change, code;
        FORWARDED, "delegation tokens", [48, 373];
}

/// Whether the response tells a client that its change is in effect. That needs a commit even if the metadata already has the change:
/// this node may have been replaced, and the new leader may have stored another value.
pub(crate) fn confirms_a_change(request: &ControllerRequest, response: &AnyResponse) -> bool {
    let has_success = || response.error_codes().contains(&0);
    match (request, response) {
        (ControllerRequest::AlterClientQuotas(it), _) => !it.validate_only && has_success(),
        (ControllerRequest::AlterConfigs(it), _) => !it.validate_only && has_success(),
        (ControllerRequest::IncrementalAlterConfigs(it), _) => !it.validate_only && has_success(),
        (ControllerRequest::CreateAcls(_) | ControllerRequest::DeleteAcls(_), _) => has_success(),
        (ControllerRequest::UpdateFeatures(asked), AnyResponse::UpdateFeatures(it)) => {
            !asked.validate_only && it.error_code == 0
        }
        (_, AnyResponse::AlterPartitionReassignments(it)) => {
            it.responses.iter().flat_map(|it| &it.partitions).any(|it| it.error_code == 0)
        }
        // The other changes have records whenever they succeed.
        _ => false,
    }
}
