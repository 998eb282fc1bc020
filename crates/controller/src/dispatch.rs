//! Passes each request to the function that decides it.

use crate::decide::refused_registration::RefusedRegistration;
use crate::decide::{
    acls, api_versions, brokers, configs, controllers, describe_configs, directories, elections,
    features, isr, partitions, producers, quotas, reassign, scram, tokens, topics,
};
use crate::mutation_quota::MutationQuotas;
use crate::pace::Postponed;
use crate::{Draft, Env, ReadView, RequestContext};
use quorate_metadata::ClientQuotas;
use quorate_protocol::{AnyResponse, ControllerRequest};

/// The result of a decision, and the work for raft.
pub(crate) struct Decision {
    pub(crate) response: AnyResponse,
    /// A kraft.version to write, or (true) to check only.
    pub(crate) kraft_version: Option<(u16, bool)>,
    /// Why a broker cannot register.
    pub(crate) refused: Option<RefusedRegistration>,
}

/// The response to a request that changes nothing, from committed metadata. `None` if the controller does not handle the
/// request.
pub(crate) fn read(
    view: &ReadView,
    context: &RequestContext,
    request: &ControllerRequest,
) -> Option<AnyResponse> {
    use ControllerRequest as R;
    let ReadView { config, image, raft, .. } = view;
    Some(match request {
        R::ApiVersions(it) => {
            api_versions::api_versions(image, view.offset, config, raft, context, it).into()
        }
        R::DescribeCluster(it) => {
            controllers::describe_cluster(image, config, raft, context, it).into()
        }
        R::DescribeConfigs(it) => {
            describe_configs::describe_configs(config, image, context, it).into()
        }
        R::DescribeAcls(it) => acls::describe_acls(config, image, it).into(),
        R::DescribeUserScramCredentials(it) => {
            scram::describe_user_scram_credentials(image, it).into()
        }
        R::DescribeDelegationToken(_) => tokens::describe_delegation_token().into(),
        R::ListPartitionReassignments(it) => {
            reassign::list_partition_reassignments(image, it).into()
        }
        _ => return None,
    })
}

/// Decides a request on the draft. `rates` are the committed quotas. `None` if the controller does not handle the request.
pub(crate) fn decide(
    env: &mut Env<'_>,
    rates: &ClientQuotas,
    draft: &mut Draft,
    context: &RequestContext,
    request: &ControllerRequest,
    mutation_quotas: &mut MutationQuotas,
) -> Result<Option<Decision>, Postponed> {
    use ControllerRequest as R;
    let (mut kraft_version, mut refused) = (None, None);
    let now = env.now.time;
    let response = match request {
        R::BrokerRegistration(it) => {
            let (response, why) = brokers::register_broker(env, draft, context, it)?;
            refused = why;
            response.into()
        }
        R::UnregisterBroker(it) => brokers::unregister_broker(env, draft, context, it)?.into(),
        R::BrokerHeartbeat(it) => brokers::heartbeat(env, draft, context, it)?.into(),
        R::AlterPartition(it) => isr::alter_partition(env, draft, context, it).into(),
        R::AssignReplicasToDirs(it) => {
            directories::assign_replicas_to_dirs(env, draft, context, it).into()
        }
        R::AllocateProducerIds(it) => {
            producers::allocate_producer_ids(env, draft, context, it).into()
        }
        R::ControllerRegistration(it) => {
            controllers::register_controller(env, draft, context, it).into()
        }
        R::UnregisterController(it) => {
            controllers::unregister_controller(env, draft, context, it).into()
        }

        R::CreateTopics(it) => {
            let mut limit =
                mutation_quotas.limit(rates, context, topics::FIRST_VERSION_WITH_THROTTLING, now);
            topics::create_topics_within(env, draft, context, it, &mut limit).into()
        }
        R::DeleteTopics(it) => {
            let mut limit = mutation_quotas.limit(rates, context, 5, now);
            topics::delete_topics_within(env, draft, context, it, &mut limit).into()
        }
        R::CreatePartitions(it) => {
            let mut limit = mutation_quotas.limit(rates, context, 3, now);
            partitions::create_partitions_within(env, draft, context, it, &mut limit).into()
        }
        R::AlterConfigs(it) => configs::alter_configs(env, draft, context, it).into(),
        R::IncrementalAlterConfigs(it) => {
            configs::incremental_alter_configs(env, draft, context, it).into()
        }
        R::ElectLeaders(it) => elections::elect_leaders(env, draft, context, it).into(),
        R::AlterPartitionReassignments(it) => {
            reassign::alter_partition_reassignments(env, draft, context, it).into()
        }
        R::UpdateFeatures(it) => {
            let update = features::update_features(env, draft, context, it);
            kraft_version = update.kraft_version;
            update.response.into()
        }
        R::CreateAcls(it) => acls::create_acls(env, draft, it).into(),
        R::DeleteAcls(it) => acls::delete_acls(env, draft, it).into(),
        R::AlterClientQuotas(it) => quotas::alter_client_quotas(env, draft, context, it).into(),
        R::AlterUserScramCredentials(it) => {
            scram::alter_user_scram_credentials(env, draft, context, it).into()
        }
        R::CreateDelegationToken(it) => {
            tokens::create_delegation_token(env, draft, context, it).into()
        }
        R::RenewDelegationToken(it) => {
            tokens::renew_delegation_token(env, draft, context, it).into()
        }
        R::ExpireDelegationToken(it) => {
            tokens::expire_delegation_token(env, draft, context, it).into()
        }

        // [`read`] handles these.
        R::ApiVersions(_)
        | R::DescribeCluster(_)
        | R::DescribeConfigs(_)
        | R::DescribeAcls(_)
        | R::DescribeUserScramCredentials(_)
        | R::DescribeDelegationToken(_)
        | R::ListPartitionReassignments(_) => return Ok(None),

        // Connections and raft handle these.
        R::SaslHandshake(_) | R::SaslAuthenticate(_) | R::Envelope(_) => return Ok(None),
        R::Fetch(_)
        | R::FetchSnapshot(_)
        | R::Vote(_)
        | R::BeginQuorumEpoch(_)
        | R::EndQuorumEpoch(_)
        | R::DescribeQuorum(_)
        | R::AddRaftVoter(_)
        | R::RemoveRaftVoter(_)
        | R::UpdateRaftVoter(_)
        | R::TransferLeadership(_) => return Ok(None),
    };
    Ok(Some(Decision { response, kraft_version, refused }))
}
