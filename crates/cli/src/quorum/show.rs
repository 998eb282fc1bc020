//! `quorate quorum status` and `replication`, printed as Kafka's tool prints them.

use super::leader::quorum_of;
use super::{observe, raise, several};
use crate::args::Parsed;
use crate::failure::Failure;
use crate::table::table;
use quorate_client::{DescribedQuorum, Quorum};
use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use std::fmt::Write;

/// Prints the quorum as a whole.
pub fn status(args: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(args)?;
    let mut described = quorum.describe()?;
    out!("{}", status_text(&described));
    eprint!("{}", strangers(&described.quorum));
    eprint!("{}", other_quorums(&quorum, &mut described));
    // Goes to standard error, because scripts parse the output, which is the same as that of Kafka's tool.
    if let Some(hint) = raise::hint(&mut described, &quorum.addresses().join(",")) {
        eprint!("\n{hint}");
    }
    Ok(())
}

/// Prints a line for each replica.
pub fn replication(args: &Parsed) -> Result<(), Failure> {
    let quorum = quorum_of(args)?;
    let mut described = quorum.describe()?;
    out!("{}", replication_text(&described));
    eprint!("{}", other_quorums(&quorum, &mut described));
    Ok(())
}

fn status_text(described: &DescribedQuorum) -> String {
    let quorum = &described.quorum;
    let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    let behind = quorum.current_voters.iter().min_by_key(|voter| voter.log_end_offset);
    let (lag, lag_ms) = match (leader, behind) {
        (Some(leader), Some(behind)) => {
            (leader.log_end_offset - behind.log_end_offset, lag_ms(leader, behind))
        }
        _ => (0, -1),
    };
    let list = |replicas: &[ReplicaState]| {
        let all: Vec<String> = replicas.iter().map(|replica| json(described, replica)).collect();
        format!("[{}]", all.join(", "))
    };
    let mut text = String::new();
    for (name, value) in [
        ("ClusterId:", described.cluster_id.clone()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", list(&quorum.current_voters)),
        ("CurrentObservers:", list(&quorum.observers)),
    ] {
        writeln!(text, "{name:<24}{value}").expect("writing to a string cannot fail");
    }
    text
}

fn other_quorums(quorum: &Quorum, described: &mut DescribedQuorum) -> String {
    let warning = several::warning(quorum, observe::distinct_addresses(described).into_values());
    warning.map(|it| format!("\nWARNING: {it}\n")).unwrap_or_default()
}

/// An observer that is silent for this long has stopped: a running one fetches twice a second. The leader lists it for
/// some minutes more.
const SILENCE_MS: i64 = 2_500;

/// Observers that have a voter's id and another directory: usually a new disk that is not a voter yet.
fn strangers(quorum: &PartitionData) -> String {
    let mut text = String::new();
    let leader = quorum.current_voters.iter().find(|it| it.replica_id == quorum.leader_id);
    // Old leaders send no times. A new one sends -1 for a replica that has not fetched from it, such as a removed voter.
    let now = leader.map_or(-1, |it| it.last_fetch_timestamp);
    let is_running = |fetched: i64| fetched >= 0 && fetched + SILENCE_MS > now;
    for voter in quorum.current_voters.iter().filter(|it| !it.replica_directory_id.is_zero()) {
        let other = |it: &&ReplicaState| {
            it.replica_id == voter.replica_id
                && it.replica_directory_id != voter.replica_directory_id
                && (now < 0 || is_running(it.last_fetch_timestamp))
        };
        if let Some(other) = quorum.observers.iter().find(other) {
            let (id, found) = (voter.replica_id, other.replica_directory_id);
            text += &format!(
                "\nWARNING: controller {id} runs with directory {found}, but the voter of this id has directory {}, so \
                 it has no vote. If its disk was replaced, or it was formatted with another voter list, run on its \
                 machine: quorate quorum replace-controller --config FILE\n",
                voter.replica_directory_id
            );
        }
    }
    text
}

/// How long the replica has been behind; -1 where that is not known.
fn lag_ms(leader: &ReplicaState, replica: &ReplicaState) -> i64 {
    if leader.replica_id == replica.replica_id {
        return 0;
    }
    match (leader.last_caught_up_timestamp, replica.last_caught_up_timestamp) {
        (of_leader, of_replica) if of_leader >= 0 && of_replica >= 0 => of_leader - of_replica,
        _ => -1,
    }
}

fn json(described: &DescribedQuorum, replica: &ReplicaState) -> String {
    let mut fields = vec![format!("\"id\": {}", replica.replica_id)];
    if !replica.replica_directory_id.is_zero() {
        fields.push(format!("\"directoryId\": \"{}\"", replica.replica_directory_id));
    }
    let node = described.nodes.iter().find(|node| node.node_id == replica.replica_id);
    if let Some(node) = node
        && !node.listeners.is_empty()
    {
        let all: Vec<String> = node
            .listeners
            .iter()
            .map(|listener| {
                let host = listener.host.as_str();
                let bracketed = host.contains(':') && !host.starts_with('[');
                let host = if bracketed { format!("[{host}]") } else { host.to_owned() };
                format!("\"{}://{host}:{}\"", listener.name, listener.port)
            })
            .collect();
        fields.push(format!("\"endpoints\": [{}]", all.join(", ")));
    }
    format!("{{{}}}", fields.join(", "))
}

const HEADINGS: [&str; 7] = [
    "NodeId",
    "DirectoryId",
    "LogEndOffset",
    "Lag",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "Status",
];

fn replication_text(described: &DescribedQuorum) -> String {
    let quorum = &described.quorum;
    let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    let end = leader.map_or(quorum.high_watermark, |leader| leader.log_end_offset);
    let row = |replica: &ReplicaState, status: &str| {
        [
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            (end - replica.log_end_offset).to_string(),
            replica.last_fetch_timestamp.to_string(),
            replica.last_caught_up_timestamp.to_string(),
            status.to_owned(),
        ]
    };
    let mut rows = vec![HEADINGS.map(str::to_owned)];
    rows.extend(leader.map(|replica| row(replica, "Leader")));
    let followers =
        quorum.current_voters.iter().filter(|voter| voter.replica_id != quorum.leader_id);
    rows.extend(followers.map(|replica| row(replica, "Follower")));
    rows.extend(quorum.observers.iter().map(|replica| row(replica, "Observer")));
    table(&rows)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;

    #[test]
    fn an_observer_with_a_voters_id_is_named_with_both_directories() {
        let replica = |id, directory| ReplicaState {
            replica_id: id,
            replica_directory_id: Uuid::from_u128(directory),
            ..Default::default()
        };
        let quorum = |observers| PartitionData {
            current_voters: vec![replica(1, 11), replica(2, 12)],
            observers,
            ..Default::default()
        };
        let text = strangers(&quorum(vec![replica(7, 17), replica(2, 22)]));
        for directory in [12, 22] {
            assert!(text.contains(&Uuid::from_u128(directory).to_string()), "{text}");
        }
        assert!(
            text.contains("controller 2 runs") && text.contains("replace-controller"),
            "{text}"
        );
        assert_eq!(strangers(&quorum(vec![replica(7, 17)])), "");
    }
}
