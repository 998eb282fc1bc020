//! Applies the rules for topics (`quorate.topic.policy.*`) to requests.

use crate::decide::effective_configs::inherited;
use crate::decide::refusal::ApiError;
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

/// Refuses a request whose new names would keep the controller busy for too long.
pub(super) fn check_work<'a>(
    env: &Env<'_>,
    context: &RequestContext,
    topics: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    let policy = &env.config.settings.topic_policy;
    let bytes = topics.filter(|it| policy.applies(it, &context.principal)).map(str::len).sum();
    policy.check_name_bytes(bytes).map_err(|why| ApiError::new(ErrorCode::PolicyViolation, why))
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
