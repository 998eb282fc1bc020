//! Endpoints that change the balancer's settings while it runs.

use super::channel::{Channel, unexpected};
use super::endpoint::Endpoint;
use super::error::ApiError;
use super::handler::ApiResponse;
use super::query::{Query, wrong};
use crate::Controls;
use quorate_balancer::detect::{Healing, Kind};
use quorate_operations::{ClientRequest, ClientResponse, MoveLimits, Refused};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// Parses a parameter that lists kinds of problems.
fn kinds(query: &Query, name: &str) -> Result<Vec<Kind>, ApiError> {
    let known = Kind::ALL.map(Kind::name).join(", ");
    let kind = |text: String| {
        let unknown = || wrong(format!("{name} contains {text}; expected some of {known}"));
        Kind::named(&text).ok_or_else(unknown)
    };
    query.list(name).into_iter().map(kind).collect()
}

/// Changes the limits of the running operation, and which problems are repaired automatically.
pub(crate) async fn admin(
    channel: &Channel,
    controls: &watch::Sender<Controls>,
    query: &Query,
) -> Result<Value, ApiError> {
    for name in [
        "disable_concurrency_adjuster_for",
        "enable_concurrency_adjuster_for",
        "min_isr_based_concurrency_adjustment",
    ] {
        if query.text(name).is_some() {
            return Err(wrong(format!("{name} is not supported: set it in the balancer's file")));
        }
    }
    let moves_per_broker = query.positive("concurrent_partition_movements_per_broker")?;
    let disk_moves = query.positive("concurrent_intra_broker_partition_movements")?;
    let leader_moves = query.positive("concurrent_leader_movements")?;
    let throttle = query.throttle()?;
    let mut changes = Vec::new();
    let mut note = |what: &str, value: Option<u64>| {
        changes.extend(value.map(|value| format!("{what}: {value}")));
    };
    note("replicas that move per broker", moves_per_broker.map(u64::from));
    note("replicas that move between disks per broker", disk_moves.map(u64::from));
    note("leaders that move", leader_moves.map(u64::from));
    note("bytes per second", throttle);
    let drops = ["drop_recently_removed_brokers", "drop_recently_demoted_brokers"];
    let drops = drops.into_iter().find(|name| query.text(name).is_some());
    let enabled = kinds(query, "enable_self_healing_for")?;
    let disabled = kinds(query, "disable_self_healing_for")?;
    let changes_healing = !enabled.is_empty() || !disabled.is_empty();
    if changes.is_empty() && drops.is_none() && !changes_healing {
        return Err(wrong(
            "nothing to change: name a limit, such as concurrent_leader_movements=100",
        ));
    }
    let mut result = json!({ "version": 1 });
    if !changes.is_empty() {
        let limits = MoveLimits {
            moves_per_broker,
            disk_moves_per_broker: disk_moves,
            leader_moves,
            throttle_bytes_per_second: throttle,
        };
        let task = match channel.ask(ClientRequest::Limit(limits)).await? {
            ClientResponse::Limited(task) => task,
            _ => return Err(unexpected().into()),
        };
        let task = task.ok_or_else(|| {
            wrong("no operation runs: name the limits in the request that starts one, or in the balancer's file")
        })?;
        let changes = changes.join("; ");
        let text = format!("New limits of task {task}. {changes}.");
        result["ongoingConcurrencyChangeRequest"] = json!(text);
    }
    if changes_healing {
        let states = |healing: &Healing| -> Value {
            let state = |kind: &Kind| {
                (kind.name().to_uppercase(), json!(healing.delays.contains_key(kind)))
            };
            Value::Object(Kind::ALL.iter().map(state).collect())
        };
        let switches = disabled.into_iter().map(|it| (it, false));
        let switches = switches.chain(enabled.into_iter().map(|it| (it, true)));
        let [before, after] = switch_healing(channel, controls, switches.collect()).await?;
        result["selfHealingEnabledBefore"] = states(&before);
        result["selfHealingEnabledAfter"] = states(&after);
    }
    if drops.is_some() {
        result["dropRecentBrokersRequest"] = json!(
            "Nothing is dropped. To use a broker again that was removed or demoted, name it in add_broker."
        );
    }
    Ok(result)
}

/// Enables (true) or disables self-healing, and returns what applies before and after. A failed request can still disable it in this
/// process: the administrator needs that most when the brokers cannot store anything.
async fn switch_healing(
    channel: &Channel,
    controls: &watch::Sender<Controls>,
    switches: BTreeMap<Kind, bool>,
) -> Result<[Healing; 2], Refused> {
    let ask = async |request| match channel.ask(request).await {
        Ok(ClientResponse::State(state)) => Ok(state),
        Err(Refused::Unavailable { why }) => Err(Refused::Unavailable {
            why: format!(
                "The change may or may not be stored, so repeat it later. What it disables is off at least in this balancer, until its \
                 restart. The cause: {why}"
            ),
        }),
        _ => Err(unexpected()),
    };
    let before = controls.borrow().clone();
    let disabled = switches.iter().filter(|(_, is_on)| !**is_on).map(|(kind, _)| *kind);
    controls.send_modify(|it| it.no_healing.extend(disabled));
    let before = before.healing_in(&ask(ClientRequest::State).await?);
    let state = ask(ClientRequest::SwitchHealing(switches.clone())).await?;
    controls.send_modify(|it| {
        for (kind, is_on) in switches {
            it.no_healing.remove(&kind);
            if is_on {
                it.healing.delays.entry(kind).or_insert(kind.default_delay());
            }
        }
    });
    Ok([before, controls.borrow().healing_in(&state)])
}

pub(crate) fn pause_measuring(controls: &watch::Sender<Controls>, query: &Query) -> Value {
    let reason = query.text("reason").unwrap_or("No reason provided").to_owned();
    controls.send_modify(|controls| controls.measuring_paused = Some(reason));
    json!({ "message": "Metric sampling paused.", "version": 1 })
}

pub(crate) fn resume_measuring(controls: &watch::Sender<Controls>) -> Value {
    controls.send_modify(|controls| controls.measuring_paused = None);
    json!({ "message": "Metric sampling resumed.", "version": 1 })
}

/// Returns what the request asks to add. The balancer cannot add brokers or partitions itself.
pub(crate) fn rightsize(query: &Query) -> Result<Value, ApiError> {
    let brokers: Option<u32> = query.positive("num_brokers_to_add")?;
    let partitions: Option<u32> = query.positive("partition_count")?;
    let topic = query.text("topic");
    if brokers.is_none() && partitions.is_none() {
        return Err(wrong("name num_brokers_to_add, or partition_count with topic"));
    }
    if partitions.is_some() != topic.is_some() {
        return Err(wrong("partition_count and topic belong together: name both or none"));
    }
    Ok(json!({
        "numBrokersToAdd": brokers,
        "partitionCount": partitions,
        "topic": topic,
        "provisionerState": "IGNORED: the balancer adds neither brokers nor partitions. Add them yourself, then call add_broker.",
        "version": 1,
    }))
}

/// `bootstrap` and `train` prepare Cruise Control's load model. Quorate's needs no preparation.
pub(crate) fn no_training(endpoint: Endpoint, query: &Query) -> Result<ApiResponse, ApiError> {
    let start: Option<i64> = query.parsed("start")?;
    let end: Option<i64> = query.parsed("end")?;
    if endpoint == Endpoint::Train && (start.is_none() || end.is_none()) {
        return Err(wrong("start and end are missing: name both in milliseconds since 1970"));
    }
    if let (Some(start), Some(end)) = (start, end)
        && start >= end
    {
        return Err(wrong(format!("start must be before end, but {start} is not before {end}")));
    }
    let message =
        "Nothing to do: loads are measured continuously, without a model that needs training.";
    Ok(json!({ "message": message, "version": 1 }).into())
}
