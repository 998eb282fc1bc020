//! `GET load` and `GET partition_load`: the load of brokers and partitions.

use super::error::ApiError;
use super::operation::selected_topics;
use super::query::{Query, wrong};
use crate::Observation;
use quorate_balancer::{BrokerIndex, BrokerState, Figure, Load, Usage};
use quorate_base::NodeId;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Cruise Control's `BrokerStats`: the load and capacity of each broker, and the totals of each host.
pub(crate) fn broker_stats(observation: &Observation, query: &Query) -> Value {
    let cluster = observation.current();
    let only_capacity = query.is_true("capacity_only", false);
    let with_disks = query.is_true("populate_disk_info", false);
    let usage = Usage::of(cluster, &cluster.placement);
    let mut leaders = vec![0_u32; cluster.brokers.len()];
    for leader in (0..).take(cluster.partitions()).filter_map(|it| observation.leader(it)) {
        leaders[usize::from(leader)] += 1;
    }
    let disks = if with_disks { disk_states(observation) } else { Vec::new() };
    let mut hosts: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    let mut brokers = Vec::with_capacity(cluster.brokers.len());
    for (index, broker) in (0..).zip(&cluster.brokers) {
        let mut json = json!({
            "Broker": broker.id,
            "Host": broker.host,
            "Rack": broker.rack,
            "BrokerState": if broker.state == BrokerState::Alive { "ALIVE" } else { "DEAD" },
            "DiskCapacityMB": cluster.disk_mb(index),
            "NetworkInCapacity": broker.network_in_kb,
            "NetworkOutCapacity": broker.network_out_kb,
            "NumCore": broker.cpu / 100.0,
        });
        if !only_capacity {
            let sums = host_sums(index, &usage, leaders[usize::from(index)]);
            let host = hosts.entry(&broker.host).or_default();
            for (name, value) in &sums {
                json[*name] = json!(value);
                let sum = host.get(*name).and_then(Value::as_f64).unwrap_or_default() + value;
                host.insert((*name).to_owned(), json!(sum));
            }
            json["DiskPct"] = json!(percent(sums[0].1, cluster.disk_mb(index)));
            json["CpuPct"] = json!(percent(usage.get(index, Figure::Cpu), broker.cpu));
            json["Replicas"] = json!(sums[5].1 as u64);
            json["Leaders"] = json!(sums[6].1 as u64);
        }
        if let Some(disks) = disks.get(usize::from(index)) {
            json["DiskState"] = json!(disks);
        }
        brokers.push(json);
    }
    let hosts: Vec<Value> = hosts
        .into_iter()
        .map(|(host, mut sums)| {
            sums.insert("Host".into(), json!(host));
            Value::Object(sums)
        })
        .collect();
    json!({ "hosts": hosts, "brokers": brokers, "version": 1 })
}

/// The figures that can be added up for all brokers of a host.
fn host_sums(broker: BrokerIndex, usage: &Usage, leaders: u32) -> [(&'static str, f64); 7] {
    let figure = |figure: Figure| usage.get(broker, figure);
    [
        ("DiskMB", figure(Figure::Disk)),
        ("LeaderNwInRate", figure(Figure::LeaderIn)),
        ("FollowerNwInRate", (figure(Figure::NetworkIn) - figure(Figure::LeaderIn)).max(0.0)),
        ("NwOutRate", figure(Figure::NetworkOut)),
        ("PnwOutRate", figure(Figure::PotentialOut)),
        ("Replicas", figure(Figure::Replicas)),
        ("Leaders", f64::from(leaders)),
    ]
}

/// For each broker, its log directories and their replicas.
fn disk_states(observation: &Observation) -> Vec<Map<String, Value>> {
    #[derive(Clone, Default)]
    struct Sum {
        mb: f64,
        leaders: u64,
        replicas: u64,
    }
    let cluster = observation.current();
    let brokers = 0..cluster.brokers.len();
    let indexes = brokers.filter_map(|it| BrokerIndex::try_from(it).ok());
    let mut sums: Vec<Vec<Sum>> = indexes
        .clone()
        .map(|broker| vec![Sum::default(); cluster.disks_of(broker).len()])
        .collect();
    for (partition, load) in (0..).zip(&cluster.loads) {
        let leader = observation.leader(partition);
        for (broker, disk) in cluster.placement.disks_of(partition) {
            let Some(sum) = sums[usize::from(broker)].get_mut(disk) else { continue };
            sum.mb += f64::from(load.size_mb);
            sum.replicas += 1;
            sum.leaders += u64::from(Some(broker) == leader);
        }
    }
    indexes
        .zip(sums)
        .map(|(broker, sums)| {
            let disks = cluster.disks_of(broker).iter().zip(sums);
            let state = disks.map(|(disk, sum)| {
                let mb = if disk.is_alive { json!(sum.mb) } else { json!("DEAD") };
                let state = json!({
                    "DiskMB": mb,
                    "DiskPct": percent(sum.mb, disk.capacity_mb),
                    "NumLeaderReplicas": sum.leaders,
                    "NumReplicas": sum.replicas,
                });
                (disk.path.clone(), state)
            });
            state.collect()
        })
        .collect()
}

fn percent(part: f64, whole: f64) -> f64 {
    // -1 is Cruise Control's value for an unknown capacity.
    if whole > 0.0 && whole.is_finite() { part / whole * 100.0 } else { -1.0 }
}

/// The load that `partition_load` sorts by.
fn resource(name: &str) -> Option<fn(&Load) -> f32> {
    match name.to_lowercase().as_str() {
        "disk" => Some(|load| load.size_mb),
        "cpu" => Some(|load| load.leader_cpu),
        "networkinbound" => Some(|load| load.in_kb),
        "networkoutbound" => Some(|load| load.out_kb),
        _ => None,
    }
}

/// Lists the partitions, those with the highest load first.
pub(crate) fn partition_load(observation: &Observation, query: &Query) -> Result<Value, ApiError> {
    let cluster = observation.current();
    let name = query.text("resource").unwrap_or("disk");
    let resource = resource(name).ok_or_else(|| {
        wrong(format!(
            "there is no resource {name}; expected disk, cpu, networkInbound or networkOutbound"
        ))
    })?;
    let topics = selected_topics(query, cluster)?;
    let numbers = query.text("partition").map(partition_range).transpose()?;
    let brokers: Vec<NodeId> = query.parsed_list("brokerid")?;
    let entries = query.parsed("entries")?.unwrap_or(usize::MAX);
    let id = |broker: BrokerIndex| cluster.brokers[usize::from(broker)].id;
    let mut found: Vec<(u32, &Load)> = (0..)
        .zip(&cluster.loads)
        .filter(|(partition, _)| {
            let (name, number) = cluster.name_of(*partition);
            let replicas = cluster.placement.partition(*partition).replicas;
            topics.as_ref().is_none_or(|it| it.contains(name))
                && numbers.as_ref().is_none_or(|numbers| numbers.contains(&number))
                && (brokers.is_empty() || replicas.iter().any(|it| brokers.contains(&id(*it))))
        })
        .collect();
    found.sort_by(|(_, one), (_, other)| resource(other).total_cmp(&resource(one)));
    let records: Vec<Value> = found
        .into_iter()
        .take(entries)
        .map(|(partition, load)| {
            let (topic, number) = cluster.name_of(partition);
            let placed = cluster.placement.partition(partition);
            let leader = observation.leader(partition);
            let followers = placed.leader_first().filter(|it| Some(*it) != leader).map(id);
            json!({
                "topic": topic,
                "partition": number,
                "leader": leader.map_or(-1, |it| id(it).0),
                "followers": followers.collect::<Vec<NodeId>>(),
                "cpu": load.leader_cpu,
                "disk": load.size_mb,
                "networkInbound": load.in_kb,
                "networkOutbound": load.out_kb,
            })
        })
        .collect();
    Ok(json!({ "records": records, "version": 1 }))
}

/// Parses `3` or `3-5`.
fn partition_range(text: &str) -> Result<std::ops::RangeInclusive<u32>, ApiError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<u32>();
    match (number(first), number(last)) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(wrong(format!(
            "partition has the value {text}; expected a number, or two such as 0-5"
        ))),
    }
}
