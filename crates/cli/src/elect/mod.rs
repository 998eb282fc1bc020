//! `quorate elect`: an unclean election that takes the replica with the most records.

mod cluster;

use crate::args::{Parsed, bootstrap, command_config, flag, option, repeated};
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::shadow::arguments::Bootstrap;
use clap::{ArgGroup, Command};
use cluster::{Cluster, Compared};
use quorate_base::NodeId;
use quorate_client::{Options, TopicPartition};
use quorate_verify::{Election, Obstacle, ReplicaEnd};
use quorate_verify_io::Target;
use serde_json::Value;
use std::collections::BTreeSet;

/// Describes the command line.
pub fn command() -> Command {
    let choices = ["topic", "path-to-json-file", "all-topic-partitions"];
    Command::new("elect")
        .about("Let the replica with the most records lead, after a broker's disk is lost")
        .long_about(
            "Kafka's unclean election takes the first replica that runs, and the others delete what it lacks. This command compares \
             the replicas of partitions without a leader, and elects the one with the latest records. Without --execute, it only shows \
             its choice. The user needs DESCRIBE and READ for the topics, and ALTER for the cluster.",
        )
        .args([
            bootstrap().help("Brokers to contact; one that responds is enough [default: $QUORATE_BOOTSTRAP]"),
            command_config(),
            option("topic", "TOPIC", "The partitions of this topic"),
            option("partition", "N", "Only this partition of the topic").requires("topic"),
            option("path-to-json-file", "FILE", "The partitions in this file, as for kafka-leader-election.sh"),
            flag("all-topic-partitions", "All partitions. Only if the lost brokers have none of their disks left"),
            repeated("lost-brokers", "ID,...", "Brokers whose replicas of these partitions are lost for good, or stale. All others must run"),
            flag("execute", "Do it. Records that only the lost replicas have are gone then"),
        ])
        .group(ArgGroup::new("partitions").args(choices).required(true))
        .after_help("Exit codes: 0 done, or shown, 1 failed, or a partition cannot get an election, 2 wrong usage")
}

/// Runs `quorate elect`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let lost = Vec::from_iter(parsed.brokers("lost-brokers")?);
    let executes = parsed.has("execute");
    let (mut cluster, targets) = connect(parsed)?;
    let (mut chosen, mut blocked) = (Vec::new(), 0);
    for target in &targets {
        if let Some(leader) = target.leader {
            if let Some(advice) = lost_leader_advice(&mut cluster, target, leader, &lost)? {
                outln!("{target}: NO ELECTION: {advice}");
                blocked += 1;
            }
            continue;
        }
        let Some(compared) = cluster.compare(target)? else { continue };
        let election = compared.partition.election(&lost);
        out!("{}", text(target, &compared, &election, &lost));
        let Ok(election) = election else {
            blocked += 1;
            continue;
        };
        if executes && let Err(why) = cluster.elect(target, &compared.partition, &election) {
            outln!("  FAILED: {why}");
            let ahead = compared.partition.replicas.iter().take_while(|id| **id != election.leader);
            let ahead =
                Vec::from_iter(ahead.copied().filter(|id| compared.partition.running.contains(id)));
            if election.order.is_some() {
                outln!(
                    "  If the order of the replicas cannot be changed: {}",
                    stop_advice(target, &ahead, &lost)
                );
            }
            blocked += 1;
            continue;
        }
        chosen.push((target, election.leader));
    }
    let (count, led) = (chosen.len(), targets.len() - chosen.len() - blocked);
    if led > 0 {
        outln!("{led} partition(s) have a leader, and need no election");
    }
    if count > 0 && executes {
        cluster.await_leaders(&chosen)?;
        outln!("{count} partition(s) have a new leader");
    } else if count > 0 {
        outln!(
            "Nothing was changed. To elect {count} leader(s), add --execute. Records that only the lost replicas have are gone then, \
             even if their disk returns"
        );
    }
    warn_of_copies(&mut cluster, &targets, &lost)?;
    warn_of_others(&mut cluster, &targets, &lost)?;
    match blocked {
        0 => Ok(()),
        _ => Err(Failure::failed(format!(
            "{blocked} partition(s) get no election, see above. If their topics have unclean.leader.election.enable=true, turn that off \
             before you start a broker: the first one would lead"
        ))),
    }
}

/// What to do if a partition's leader is a lost broker, and another replica may still have what that lacks.
fn lost_leader_advice(
    cluster: &mut Cluster,
    target: &Target,
    leader: NodeId,
    lost: &[NodeId],
) -> Result<Option<String>, Failure> {
    if !lost.contains(&leader) {
        return Ok(None);
    }
    if !cluster.responds(target, leader) {
        return Ok(Some(format!(
            "broker {leader} still counts as its leader. Keep it stopped, and try again when the quorum has fenced it. If that takes more than \
             a minute, quorate status says why"
        )));
    }
    let (mut followers, mut others) = cluster.by_sync(target)?;
    followers.retain(|id| *id != leader);
    others.retain(|id| !lost.contains(id));
    let then = match followers.as_slice() {
        [] => "Then start those, and repeat this command".to_owned(),
        // One of them would take over, with a copy of the lost replica.
        _ => format!(
            "Broker(s) {} have copied it, and are no better: stop them FIRST, and keep them stopped. Then start the others, and {}",
            list(&followers),
            for_this_partition(target, &followers, lost)
        ),
    };
    Ok((!others.is_empty()).then(|| format!(
        "broker {leader} runs and leads, although its replica is lost. Stop it BEFORE broker(s) {} start, which would delete what it lacks. \
         {then}. If its replica is complete, leave it out of --lost-brokers",
        list(&others)
    )))
}

/// A leader may have copied a lost broker that was started too early. Only a replica that is down could show that.
fn warn_of_copies(
    cluster: &mut Cluster,
    targets: &[Target],
    lost: &[NodeId],
) -> Result<(), Failure> {
    if lost.is_empty() {
        return Ok(());
    }
    let running = cluster.running()?;
    let is_away = |id: &NodeId| !running.contains(id) && !lost.contains(id);
    let is_doubtful = |it: &&Target| {
        it.leader.is_some_and(|id| !lost.contains(&id))
            && it.replicas.iter().any(|id| lost.contains(id))
            && it.replicas.iter().any(is_away)
    };
    let doubtful = Vec::from_iter(targets.iter().filter(is_doubtful));
    if let Some(first) = doubtful.first() {
        let away = BTreeSet::from_iter(
            doubtful.iter().flat_map(|it| it.replicas.iter().copied()).filter(is_away),
        );
        outln!(
            "WARNING: {} partition(s) with a leader, such as {first}, were not compared with broker(s) {}. If a lost broker has led them since \
             its loss, their leaders have only its records. Then stop their running replicas BEFORE those brokers start, and add them to \
             --lost-brokers",
            doubtful.len(),
            list(&Vec::from_iter(away))
        );
    }
    Ok(())
}

/// The next step is to start the lost brokers, and they then lead whatever still waits for them.
fn warn_of_others(cluster: &mut Cluster, named: &[Target], lost: &[NodeId]) -> Result<(), Failure> {
    if lost.is_empty() {
        return Ok(());
    }
    let mut others = cluster.waiting_for(lost)?;
    named.iter().for_each(|it| _ = others.remove(&it.to_string()));
    if let Some(first) = others.first() {
        outln!(
            "WARNING: {} other partition(s), such as {first}, have a replica on a lost broker, and no other leader. If those replicas are \
             lost too, elect leaders for them BEFORE that broker starts",
            others.len()
        );
    }
    outln!(
        "Topics that this user may not describe were not checked. Before you start a lost broker, quorate explain partitions must show no \
         partition of its lost disks without a leader, except those that have lost all replicas"
    );
    Ok(())
}

/// The cluster, and the partitions that the arguments name.
fn connect(parsed: &Parsed) -> Result<(Cluster, Vec<Target>), Failure> {
    let partition = parsed.value("partition").map(|text| {
        let wrong = |_| Failure::usage(format!("--partition: {text} is not a partition number"));
        text.parse().map_err(wrong)
    });
    let listed = match parsed.has("all-topic-partitions") {
        true => None,
        false => parsed.value("path-to-json-file").map(read_list).transpose()?,
    };
    let addresses = Bootstrap::from_args(parsed)?.addresses;
    let client = client_options(parsed, &addresses, Options::for_brokers("quorate-elect"))?;
    let (cluster, mut targets) =
        Cluster::connect(addresses, client, parsed.value("topic"), partition.transpose()?)?;
    if let Some(mut listed) = listed {
        targets.retain(|it| listed.remove(&(it.topic.clone(), it.partition)));
        if let Some((topic, index)) = listed.first() {
            return Err(Failure::usage(format!(
                "--path-to-json-file: the cluster has no partition {topic}-{index}, or the user lacks the permission DESCRIBE for it"
            )));
        }
    }
    if targets.is_empty() {
        return Err(Failure::failed("the cluster has no topic that the user may describe"));
    }
    Ok((cluster, targets))
}

fn read_list(path: &str) -> Result<BTreeSet<TopicPartition>, Failure> {
    let wrong = |why: String| Failure::usage(format!("--path-to-json-file: {path}: {why}"));
    let bytes = std::fs::read(path).map_err(|why| wrong(why.to_string()))?;
    let json: Value = serde_json::from_slice(&bytes).map_err(|why| wrong(why.to_string()))?;
    let entry = |it: &Value| {
        Some((it["topic"].as_str()?.to_owned(), it["partition"].as_i64()?.try_into().ok()?))
    };
    let entries = json["partitions"].as_array().filter(|it| !it.is_empty());
    entries.and_then(|it| it.iter().map(entry).collect()).ok_or_else(|| {
        wrong(r#"expected {"partitions": [{"topic": "orders", "partition": 0}]}"#.to_owned())
    })
}

fn text(
    target: &Target,
    compared: &Compared,
    election: &Result<Election, Obstacle>,
    lost: &[NodeId],
) -> String {
    let mut text = match election {
        Ok(election) => format!("{target}: broker {} is the best leader\n", election.leader),
        Err(obstacle) => format!("{target}: NO ELECTION: {}\n", advice(target, obstacle, lost)),
    };
    for id in &compared.partition.replicas {
        match (compared.partition.ends.get(id), compared.failures.get(id)) {
            (_, Some(why)) => text += &format!("  broker {id} cannot be read: {why}\n"),
            (Some(end), None) => text += &format!("  broker {id} {end}\n"),
            (None, None) => text += &format!("  broker {id} is not running\n"),
        }
    }
    let ends = &compared.partition.ends;
    let best = election.as_ref().ok().and_then(|it| ends.get(&it.leader));
    let is_longer = |it: &ReplicaEnd| best.is_some_and(|best| it.offset > best.offset);
    for (id, _) in ends.iter().filter(|(_, it)| is_longer(it)) {
        text += &format!(
            "  WARNING: broker {id} then deletes its last records, which a later leader has replaced. To keep them, copy that folder first\n"
        );
    }
    if let Some(best) =
        best.filter(|best| ends.values().any(|it| it.epoch.is_some() && it.start > best.start))
    {
        text += &format!(
            "  WARNING: all replicas then delete their records before offset {}. Unless those have expired, copy that folder first\n",
            best.start.0
        );
    }
    text
}

fn list(ids: &[NodeId]) -> String {
    Vec::from_iter(ids.iter().map(NodeId::to_string)).join(",")
}

/// The arguments that give up more replicas, but only of this partition. Their brokers may have the best replicas of others.
fn for_this_partition(target: &Target, more: &[NodeId], lost: &[NodeId]) -> String {
    let all = Vec::from_iter(BTreeSet::from_iter([lost, more].concat()));
    format!(
        "run this command for this partition ONLY: --topic {} --partition {} --lost-brokers {}",
        target.topic,
        target.partition,
        list(&all)
    )
}

fn stop_advice(target: &Target, ids: &[NodeId], lost: &[NodeId]) -> String {
    format!(
        "first elect the other partitions, and check with quorate what-if --stop {0}. Stop broker(s) {0}, and {1}. Then start them again. On a \
         combined node, use quorate split-config, so that its controller keeps running",
        list(ids),
        for_this_partition(target, ids, lost)
    )
}

fn advice(target: &Target, obstacle: &Obstacle, lost: &[NodeId]) -> String {
    match obstacle {
        Obstacle::Awaited(id) => format!(
            "broker {id} may have more records. It leads as soon as it starts, and the others delete what it lacks. So start it only if its \
             replica is complete. If that is lost, an old copy, or stale after a recovery, keep it stopped, and name it in --lost-brokers"
        ),
        Obstacle::NotCompared(ids) => format!(
            "broker(s) {} may have more records. Start those that still have the disk with this replica, and no others. Name those that \
             have lost it for good in --lost-brokers",
            list(ids)
        ),
        Obstacle::NoReplica => "no running broker has a replica. If all its replicas are lost, so are its records. Such a partition begins empty when a lost broker starts, and is no reason to wait".to_owned(),
        Obstacle::Preferred(id) => format!(
            "the controller prefers broker {id}, although it may lack records. Stop it NOW: it can become the leader at any moment. Then {}",
            for_this_partition(target, &[*id], lost)
        ),
        Obstacle::Offline(id) => format!(
            "broker {id} has the best replica, but has not told the controller on which disk. Try again in a moment"
        ),
        Obstacle::Moving(ids) => format!(
            "the partition is being reassigned, so the order of its replicas must stay. To elect the best one, {}",
            stop_advice(target, ids, lost)
        ),
        Obstacle::Undecided(expired, other) => format!(
            "broker {expired} is further than broker {other}, but its records have expired or are in remote storage. To elect broker \
             {expired}, {}. To elect broker {other}, do the same with broker {expired}",
            stop_advice(target, &[*other], lost)
        ),
        Obstacle::Suspect(later, other) => format!(
            "broker {later} has the latest records, but they may come from a leader that had lost its disk. Broker {other} would delete \
             its records for them. Copy the partition's folder on both. To elect broker {other}, {}. To elect broker {later}, name \
             broker {other} in --lost-brokers, for this partition only",
            stop_advice(target, &[*later], lost)
        ),
    }
}
