//! The console: a web page, and the JSON that it loads. It only reads committed metadata and the core's view. The
//! size of a response is limited, however large the cluster is.

use super::recent_events::{FENCED, SHUTS_DOWN};
use super::state::HttpState;
use quorate_client::host_port;
use quorate_controller::explain::{ReassignmentBlocker, reassignment_blockers};
use quorate_metadata::{Broker, Image, Listener, Partition};
use serde_json::{Value, json};

/// The page: one file that loads nothing from other hosts.
pub const PAGE: &str = include_str!("page.html");

/// Maximum number of rows of one kind in a response.
pub const ROWS_MAX: usize = 200;
/// Maximum number of listeners that are shown for one broker.
const LISTENERS_MAX: usize = 8;
/// Maximum number of topics checked for one response. With a filter, few of them may match.
const LOOKED_AT_MAX: usize = 50_000;

/// Brokers, totals, problems, reassignments with what blocks them, and recent events.
pub fn cluster(state: &HttpState) -> Value {
    let image = state.image();
    let topics = &image.topics;
    let brokers: Vec<Value> =
        image.cluster.brokers().take(ROWS_MAX).map(|it| broker(state, &image, it)).collect();
    let offline: Vec<Value> = topics
        .without_leader()
        .take(ROWS_MAX)
        .filter_map(|(topic, index)| {
            Some(named(&image, topic, index, topics.partition(topic, index)?))
        })
        .collect();
    let moves: Vec<Value> = topics
        .reassigning()
        .take(ROWS_MAX)
        .filter_map(|(topic, index)| {
            let partition = topics.partition(topic, index)?;
            let mut row = named(&image, topic, index, partition);
            let waits = reassignment_blockers(&image, partition);
            let in_words: Vec<String> = waits.iter().map(ReassignmentBlocker::to_string).collect();
            row["waits_for"] = json!(in_words.join(", "));
            row["stuck"] = json!(waits.iter().any(|it| it.is_stuck()));
            row["began_ms"] = json!(state.moves.first_seen_ms(topic, index));
            Some(row)
        })
        .collect();
    let events: Vec<Value> = state
        .history
        .newest()
        .into_iter()
        .map(|it| json!({ "at_ms": it.at_ms, "kind": it.kind, "what": it.what }))
        .collect();
    let problems = state.partition_problems();
    let balancer = state.balancer().map(|(it, is_here)| {
        json!({ "is_here": is_here, "port": it.api_port, "has_tls": it.api_has_tls })
    });
    json!({
        "balancer": balancer,
        "metadata_version": image.metadata_version().to_string(),
        "brokers": brokers,
        "broker_count": image.cluster.broker_count(),
        "topic_count": topics.topic_count(),
        "partition_count": topics.partition_count(),
        "offline": offline,
        "offline_count": topics.count_without_leader(),
        "below_min_isr_count": problems.below_min_isr,
        "at_min_isr_count": problems.at_min_isr,
        "under_replicated_count": problems.under_replicated,
        "not_preferred_count": topics.count_not_preferred(),
        "moves": moves,
        "move_count": topics.reassigning().count(),
        "events": events,
    })
}

/// Topics whose names contain `contains`, sorted by name, starting at `from`.
pub fn topics(state: &HttpState, from: &str, contains: &str) -> Value {
    let image = state.image();
    let mut rows = Vec::new();
    let mut next = None;
    for (looked_at, topic) in image.topics.iter_by_name_from(from).enumerate() {
        if rows.len() == ROWS_MAX || looked_at == LOOKED_AT_MAX {
            next = Some(topic.name.to_string());
            break;
        }
        if topic.name.contains(contains) {
            rows.push(json!({
                "name": topic.name.to_string(),
                "id": topic.id.to_string(),
                "partitions": topic.partition_count,
            }));
        }
    }
    json!({ "topics": rows, "next": next })
}

/// Partitions of a topic, starting at index `from`; `None` if there is no such topic.
pub fn partitions(state: &HttpState, name: &str, from: i32) -> Option<Value> {
    let image = state.image();
    let topic = image.topics.by_name(name)?;
    let mut rows = Vec::new();
    let mut next = None;
    for (index, partition) in image.topics.partitions(topic.id).skip_while(|(it, _)| *it < from) {
        if rows.len() == ROWS_MAX {
            next = Some(index);
            break;
        }
        rows.push(of_partition(&image, index, partition));
    }
    Some(json!({ "name": name, "partitions": rows, "next": next }))
}

fn broker(state: &HttpState, image: &Image, it: &Broker) -> Value {
    let (broker_state, since) = match it {
        Broker { fenced: true, .. } => ("fenced", Some(FENCED)),
        Broker { in_controlled_shutdown: true, .. } => ("shutting down", Some(SHUTS_DOWN)),
        _ => ("active", None),
    };
    json!({
        "id": it.id,
        "state": broker_state,
        "since_ms": since.and_then(|what| state.history.when_broker(it.id, what)),
        "rack": it.rack.as_ref().map(ToString::to_string),
        "listeners": listeners(&it.listeners),
        "replicas": image.topics.count_on_broker(it.id),
        "directories": it.directories.len(),
    })
}

/// A broker chooses these texts. JSON would make each control character six times as long.
fn listeners(all: &[Listener]) -> Vec<String> {
    let shown = |it: &Listener| {
        format!("{}://{}", it.name, host_port(&it.host, it.port)).replace(char::is_control, "?")
    };
    let more = all.len().checked_sub(LISTENERS_MAX).filter(|it| *it > 0);
    let more = more.map(|count| format!("and {count} more"));
    all.iter().take(LISTENERS_MAX).map(shown).chain(more).collect()
}

fn named(image: &Image, topic: quorate_base::Uuid, index: i32, partition: &Partition) -> Value {
    let mut row = of_partition(image, index, partition);
    let name = image.topics.by_id(topic).map(|it| it.name.to_string());
    row["topic"] = json!(name.unwrap_or_else(|| topic.to_string()));
    row
}

fn of_partition(_: &Image, index: i32, it: &Partition) -> Value {
    json!({
        "partition": index,
        "leader": it.leader(),
        "leader_epoch": it.leader_epoch(),
        "replicas": it.replicas(),
        "isr": it.isr(),
        "elr": it.eligible(),
        "last_leader": it.last_known_elr().iter().find(|id| it.is_on(**id)),
        "adding": it.adding(),
        "removing": it.removing(),
    })
}

#[cfg(test)]
#[test]
fn listeners_of_a_broker_take_little_room() {
    use quorate_protocol::records::register_broker_record::{BrokerEndpoint, RegisterBrokerRecord};
    let text = |index: usize| format!("{index}{}", "\u{1}".repeat(250)).into();
    let endpoint =
        |index| BrokerEndpoint { name: text(index), host: text(index), ..Default::default() };
    let record =
        RegisterBrokerRecord { end_points: (0..60).map(endpoint).collect(), ..Default::default() };
    let mut image = Image::empty();
    image.apply(&record.into()).unwrap();
    let shown = json!(listeners(&image.cluster.brokers().next().unwrap().listeners)).to_string();
    assert!((4000..5000).contains(&shown.len()), "{} bytes", shown.len());
    assert!(shown.ends_with(r#""and 52 more"]"#), "{shown}");
}
