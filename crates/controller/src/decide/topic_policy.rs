//! Applies the rules for topics (`quorate.topic.policy.*`) to requests.

use crate::decide::effective_configs::inherited;
use crate::decide::refusal::ApiError;
use crate::decide::topics::FIRST_VERSION_WITH_THROTTLING;
use crate::{Env, RequestContext};
use quorate_config::TopicPolicy;
use quorate_metadata::{Image, Str};
use quorate_protocol::ErrorCode;

/// Runs a check, if the rules apply to this topic and this user. A broken rule is a POLICY_VIOLATION.
pub(super) fn check_policy(
    env: &Env<'_>,
    context: &RequestContext,
    topic: &str,
    check: impl FnOnce(&TopicPolicy) -> Result<(), String>,
) -> Result<(), ApiError> {
    let policy = &env.config.settings.topic_policy;
    if !policy.applies(topic, &context.principal) {
        return Ok(());
    }
    check(policy).map_err(|why| ApiError::new(ErrorCode::PolicyViolation, why))
}

/// Takes a new name from what is `left` of [`TopicPolicy::name_bytes_max`]. Kafka's clients send the refused topics again by
/// themselves, if they know that error.
pub(super) fn charge_name(
    env: &Env<'_>,
    context: &RequestContext,
    topic: &str,
    left: &mut usize,
) -> Result<(), ApiError> {
    if !env.config.settings.topic_policy.applies(topic, &context.principal) {
        return Ok(());
    }
    *left = left.checked_sub(topic.len()).ok_or_else(|| {
        let error = match context.api_version {
            FIRST_VERSION_WITH_THROTTLING.. => ErrorCode::ThrottlingQuotaExceeded,
            _ => ErrorCode::PolicyViolation,
        };
        ApiError::new(error, "This request has more names than quorate.topic.policy.name can check at once. Send this topic again.")
    })?;
    Ok(())
}

/// Checks a configuration. Without a value of its own, the topic inherits one.
pub(super) fn check_config(
    env: &Env<'_>,
    image: &Image,
    policy: &TopicPolicy,
    name: &str,
    own: Option<Str>,
) -> Result<(), String> {
    let value = own.or_else(|| inherited(env.config, image, name));
    policy.check_config(name, &value.unwrap_or_default())
}
