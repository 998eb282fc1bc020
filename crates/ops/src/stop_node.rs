//! Reasons other than the majority why a controller must not stop. Only Quorate's controllers report that.

use crate::health::{Reports, TimedReport};
use crate::report::NodeReport;
use crate::what_if::{TopicPartition, fence};
use crate::{ObservedQuorum, Program};
use quorate_base::NodeId;
use quorate_config::{ZK_MIGRATION_FLAG, combined};
use quorate_controller::ControllerConfig;
use quorate_metadata::Image;
use std::collections::BTreeMap;

/// Fails if another controller may be unable to open the connections that an election needs.
pub fn others_can_log_in(reports: &Reports, id: NodeId) -> Result<(), String> {
    let mut others = reports.iter().filter(|(other, _)| **other != id);
    let failing = others.find_map(|(other, it)| {
        let report = &it.as_ref().ok()?.report;
        // If only `id` rejects the token, its restart may be the repair.
        let is_rejected = report.rejected_by.iter().any(|by| ![id, *other].contains(by));
        let rejection = report.rejected_token.as_ref().filter(|_| is_rejected);
        Some((other, report.not_renewed.as_ref().or(rejection)?))
    });
    failing.map_or(Ok(()), |(other, why)| Err(format!("controller {other} says: {why}")))
}

/// The settings for the next start of `id` were tried, and work. Drops the failures that then no longer forbid its restart. Its
/// unusable files still count: the trial may have another user or environment than the server.
pub fn drop_repaired(reports: &mut Reports, id: NodeId, leader: NodeId) {
    let Some(Ok(TimedReport { report: own, .. })) = reports.get_mut(&id) else { return };
    let was_rejected = own.rejected_token.take().is_some();
    // After a shared secret has changed, all fail until they restart. A follower's restart needs no election.
    if (own.not_renewed.is_some() || was_rejected) && id != leader {
        for it in reports.values_mut().flatten() {
            (it.report.not_renewed, it.report.rejected_token) = (None, None);
        }
    }
}

/// A sentence about a controller that cannot write. It may look healthy until it is needed.
pub(crate) fn cannot_vote(id: NodeId, report: &TimedReport) -> Option<String> {
    let why = report.report.unwritable.as_ref()?;
    Some(format!(
        "Controller {id} could not save a vote: {why}. Check its disk, the owner of its directories, and the free space and inodes"
    ))
}

/// Fails if some of these voters cannot write or are stopping, and fewer than `needed` are left.
pub fn enough_can_vote(reports: &Reports, voters: &[NodeId], needed: usize) -> Result<(), String> {
    let reason = |id: &NodeId| {
        let it = reports.get(id)?.as_ref().ok()?;
        let stops = it
            .report
            .is_stopping
            .then(|| format!("Controller {id} is stopping. Wait until it is back"));
        cannot_vote(*id, it).or(stops)
    };
    let reasons: Vec<String> = voters.iter().filter_map(reason).collect();
    match reasons.first() {
        Some(why) if voters.len() - reasons.len() < needed => Err(why.clone()),
        _ => Ok(()),
    }
}

/// A sentence about a controller whose disk is too slow for elections.
pub fn saves_slowly(id: NodeId, report: &NodeReport) -> Option<String> {
    let ms = report.slow_save_ms?;
    Some(format!(
        "Controller {id} needs {ms} ms to save a small file. An election that needs its vote takes from ten seconds to minutes. Check its disk"
    ))
}

/// Fails if the election after this leader's stop would need a slow disk. If the leader's is slow too, nothing is better than its stop.
pub fn election_is_fast(
    reports: &Reports,
    leader: NodeId,
    others: &[NodeId],
    needed: usize,
) -> Result<(), String> {
    let reason = |id: &NodeId| saves_slowly(*id, &reports.get(id)?.as_ref().ok()?.report);
    let reasons = Vec::from_iter(others.iter().filter_map(reason));
    let fast = Vec::from_iter(others.iter().filter(|id| reason(id).is_none()));
    // In a transfer, the old leader votes too.
    let is_avoidable = fast.len() + 1 == needed && reason(&leader).is_none();
    match reasons.first().zip(fast.first()) {
        Some((why, to)) if is_avoidable => {
            Err(format!("{why}. Or first run `quorate quorum transfer-leader {to}`"))
        }
        _ => Ok(()),
    }
}

/// Whether `id` is a follower that cannot vote. The quorum loses nothing with it, and its restart may be the repair.
pub fn is_follower_without_vote(observed: &ObservedQuorum, id: NodeId) -> bool {
    id != observed.leader_id && enough_can_vote(&observed.reports, &[id], 1).is_err()
}

/// Fails if `id` is a voter, and a working voter has not shown its settings. Most checks would then pass without a result.
pub fn voters_are_known(observed: &ObservedQuorum, id: NodeId) -> Result<(), String> {
    let stop = crate::stop_controller(observed, id);
    let is_hidden = |it: &NodeId| observed.info(*it).is_some_and(|it| it.settings.is_empty());
    match stop.caught_up.into_iter().chain([observed.leader_id]).find(is_hidden) {
        Some(voter) if !stop.is_observer => Err(format!(
            "controller {voter} does not show its settings, so its vote cannot be checked. The user needs DescribeConfigs on the cluster"
        )),
        _ => Ok(()),
    }
}

/// Fails if this controller could not start again.
pub fn can_return(reports: &Reports, id: NodeId) -> Result<(), String> {
    let report = reports.get(&id).and_then(|it| Some(&it.as_ref().ok()?.report));
    let why = report.and_then(|it| it.unusable_file.as_ref().or(it.rejected_token.as_ref()));
    why.map_or(Ok(()), |why| {
        Err(format!("controller {id} could not start again: {why}. Repair that first"))
    })
}

/// Fails if this leader updates brokers in ZooKeeper mode, and a successor could probably not begin with that.
pub fn successor_can_update_brokers(reports: &Reports, id: NodeId) -> Result<(), String> {
    match reports.get(&id) {
        Some(Ok(it)) if it.report.is_needed_by_zookeeper_brokers => Err(format!(
            "controller {id} cannot write to ZooKeeper, but still updates the brokers in ZooKeeper mode. The next leader needs \
             ZooKeeper first. Repair ZooKeeper. If only this controller cannot use it, run `quorate quorum transfer-leader ID \
             --accept-outage`"
        )),
        _ => Ok(()),
    }
}

/// Fails if the brokers in ZooKeeper mode would get no more updates without this controller.
pub fn migration_can_continue(reports: &Reports, id: NodeId) -> Result<(), String> {
    successor_can_update_brokers(reports, id)?;
    match reports.get(&id) {
        Some(Ok(it)) if it.report.is_last_with_migration => Err(format!(
            "brokers run in ZooKeeper mode, and only controller {id} could update them. First restart the other voters with \
             {ZK_MIGRATION_FLAG}=true, or move those brokers to KRaft"
        )),
        _ => Ok(()),
    }
}

/// Fails if one of Kafka's voters would end the migration too early if it won an election. Quorate's hand over instead.
pub fn election_keeps_migration(observed: &ObservedQuorum) -> Result<(), String> {
    let reports = observed.reports.values().flatten();
    let mut without = reports.flat_map(|it| &it.report.voters_without_migration);
    without.find(|it| observed.program(**it) == Program::Kafka).map_or(Ok(()), |id| {
        Err(format!(
            "brokers run in ZooKeeper mode, and Kafka's controller {id} would end their migration for good if it were elected. Restart it \
             with {ZK_MIGRATION_FLAG}=true"
        ))
    })
}

/// The voters that have registered without the settings of the migration, while a broker needs those.
pub fn voters_without_migration(image: &Image, voters: &[NodeId]) -> Vec<NodeId> {
    let is_needed =
        image.is_migrating() && image.cluster.brokers().any(|it| it.is_migrating_zk_broker);
    let lacks =
        |id: &NodeId| image.cluster.controller(*id).is_some_and(|it| !it.zk_migration_ready);
    voters.iter().copied().filter(|it| is_needed && lacks(it)).collect()
}

/// Whether brokers run in ZooKeeper mode, and of several voters only `id` has the settings of the migration.
pub fn is_last_with_migration(image: &Image, voters: &[NodeId], id: NodeId) -> bool {
    let has_them =
        |it: &&NodeId| image.cluster.controller(**it).is_some_and(|it| it.zk_migration_ready);
    voters.len() > 1
        && voters.iter().filter(has_them).eq([&id])
        && image.cluster.brokers().any(|it| it.is_migrating_zk_broker && !it.fenced)
}

/// The broker of each combined node, by the id of its controller. If a controller sends no report, its broker is derived from the
/// ids, because that broker still works while the controller hangs.
pub fn own_brokers(observed: &ObservedQuorum, reports: &Reports) -> BTreeMap<NodeId, NodeId> {
    let of = |(id, report): (&NodeId, &Result<TimedReport, String>)| {
        let broker = match report {
            Ok(it) => it.report.own_broker,
            Err(_) if observed.program(*id) == Program::Kafka => {
                has_broker_role(observed, *id).then_some(*id)
            }
            Err(_) => combined::broker_id(*id).filter(|it| observed.replica(*it).is_some()),
        };
        Some((*id, broker?))
    };
    // A controller without a vote is only asked while it fetches.
    let silent = Err(String::new());
    let observers = observed.observers.iter().map(|it| &it.key.id);
    let unasked =
        observers.filter(|id| observed.controllers.contains_key(id) && !reports.contains_key(id));
    reports.iter().chain(unasked.map(|id| (id, &silent))).filter_map(of).collect()
}

fn has_broker_role(observed: &ObservedQuorum, id: NodeId) -> bool {
    let roles = observed.info(id).and_then(|it| it.setting("process.roles"));
    roles.is_some_and(|all| quorate_config::parts(all).any(|it| it == "broker"))
}

/// The brokers that the metadata still lists as working, although they may have crashed or hang. The controller fences such a broker
/// only when its session ends.
pub fn doubtful_brokers(observed: &ObservedQuorum, image: &Image) -> Vec<NodeId> {
    let reports = || observed.reports.values().flatten().map(|it| &it.report);
    let is_unsettled =
        |id| reports().any(|it| it.own_broker == Some(id) && it.is_own_broker_unsettled);
    let mut silent = crate::stop_brokers::brokers_without_fetch(image, observed);
    silent.extend(reports().flat_map(|it| &it.restarting_brokers));
    let working = image.cluster.brokers().filter(|it| it.is_active()).map(|it| it.id);
    working.filter(|id| is_unsettled(*id) || silent.contains(id)).collect()
}

/// Whether the broker of the combined node with controller `id` may stop, with the reason. A controller is back after a second,
/// and its broker after minutes. `accept_outage`: partitions may stop working if they have all their replicas, because waiting
/// does not help then.
pub fn may_stop_broker(
    (image, config): (&Image, &ControllerConfig),
    observed: &ObservedQuorum,
    (id, broker): (NodeId, NodeId),
    accept_outage: bool,
) -> Result<String, String> {
    let works =
        |id| image.cluster.broker(id).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown);
    if !works(broker) {
        return Ok(format!("Its broker {broker} stops too, but is already unavailable"));
    }
    let with = format!("broker {broker} stops with controller {id}");
    // A node that has left the cluster is listed as an observer for some more minutes.
    let is_expected = |(id, broker): &(NodeId, NodeId)| {
        observed.reports.contains_key(id) || image.cluster.broker(*broker).is_some()
    };
    let mut others = own_brokers(observed, &observed.reports).into_iter().filter(is_expected);
    if let Some((_, down)) = others.find(|(_, it)| !works(*it)) {
        return Err(format!("{with}, and broker {down} of another combined node is not back yet"));
    }
    if let Some(other) = doubtful_brokers(observed, image).into_iter().find(|it| *it != broker) {
        return Err(format!(
            "{with}, and broker {other} has just ended, started, or stopped fetching. Wait until it works again, or is fenced. If it hangs, stop it"
        ));
    }
    let effect = fence(image, config, &[broker]).map_err(|why| why.to_string())?;
    let mut harmed = [effect.offline, effect.unclean, effect.under_min_isr].concat();
    harmed.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    harmed.dedup();
    let Some(example) = harmed.first() else {
        return Ok(format!("Its broker {broker} stops too, and all partitions keep working"));
    };
    let is_complete = |it: &TopicPartition| {
        let topic = image.topics.by_name(&it.topic);
        let partition = topic.and_then(|topic| image.topics.partition(topic.id, it.partition));
        partition.is_some_and(|it| it.isr().len() == it.replicas().len())
    };
    let harm = format!("{} partition(s) would stop working, such as {example}", harmed.len());
    match (harmed.iter().all(is_complete), accept_outage) {
        (true, true) => {
            Ok(format!("Its broker {broker} stops too: {harm} (accepted by --accept-outage)"))
        }
        (true, false) => {
            Err(format!("{with}: {harm}. Give them more replicas, or say --accept-outage"))
        }
        (false, _) => Err(format!("{with}: {harm}. Wait until their other replicas are in sync")),
    }
}

/// The highest `min.insync.replicas` of the combined nodes, whose controllers have the files of their brokers. Else the leader's.
pub fn brokers_min_insync_replicas(observed: &ObservedQuorum) -> Option<i32> {
    let combined = own_brokers(observed, &observed.reports).into_keys();
    let highest = combined.filter_map(|id| observed.info(id)?.min_insync_replicas()).max();
    highest.or_else(|| observed.min_insync_replicas())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::tests::{quorum, replica};
    use crate::quorum::{Controller, ControllerInfo, Setting};
    use quorate_base::ReplicaKey;
    use quorate_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
    use quorate_protocol::records::{RegisterBrokerRecord, RegisterControllerRecord};

    fn with(id: i32, report: NodeReport) -> Reports {
        [(NodeId(id), Ok(TimedReport { report, ..Default::default() }))].into()
    }

    #[test]
    fn leader_stays_if_the_election_would_need_a_slow_disk() {
        let may_stop = |slow: &[i32], others: &[i32], needed| {
            let report = NodeReport { slow_save_ms: Some(1_500), ..Default::default() };
            let reports = slow.iter().flat_map(|id| with(*id, report.clone())).collect();
            election_is_fast(&reports, NodeId(1), &NodeId::list(others), needed).is_ok()
        };
        assert!(!may_stop(&[2], &[2, 3], 2));
        assert!(may_stop(&[], &[2, 3], 2) && may_stop(&[2], &[2, 3, 4, 5], 3));
        assert!(may_stop(&[1, 2], &[2, 3], 2) && may_stop(&[2, 3], &[2, 3], 2), "no way is faster");
    }

    #[test]
    fn only_the_controller_without_tickets_may_stop() {
        let reports =
            with(2, NodeReport { not_renewed: Some("it hangs".into()), ..Default::default() });
        assert_eq!(
            others_can_log_in(&reports, NodeId(1)),
            Err("controller 2 says: it hangs".into())
        );
        assert_eq!(others_can_log_in(&reports, NodeId(2)), Ok(()));
    }

    #[test]
    fn some_restart_repairs_any_set_of_failing_logins() {
        for failing in 1..8 {
            let fails = |id: i32| failing & (1 << id) != 0;
            let report = |id| {
                with(
                    id,
                    NodeReport { not_renewed: fails(id).then(String::new), ..Default::default() },
                )
            };
            let may_restart = |id| {
                let mut reports: Reports = (0..3).flat_map(report).collect();
                drop_repaired(&mut reports, NodeId(id), NodeId(0));
                others_can_log_in(&reports, NodeId(id)).is_ok()
            };
            assert_eq!([0, 1, 2].map(may_restart), [failing == 1, fails(1), fails(2)]);
        }
    }

    #[test]
    fn rejected_token_allows_only_a_restart_with_settings_that_work() {
        let rejected_token = Some("voter 1 has rejected its newest token".to_owned());
        let mut reports = with(2, NodeReport { rejected_token, ..Default::default() });
        assert!(can_return(&reports, NodeId(2)).is_err());
        drop_repaired(&mut reports, NodeId(2), NodeId(1));
        assert!(can_return(&reports, NodeId(2)).is_ok());
    }

    #[test]
    fn rejected_token_forbids_each_other_stop_but_that_of_the_rejecting_voter() {
        let (rejected_token, rejected_by) = (Some(String::new()), vec![NodeId(1)]);
        let reports = with(2, NodeReport { rejected_token, rejected_by, ..Default::default() });
        assert_eq!([1, 3].map(|id| others_can_log_in(&reports, NodeId(id)).is_ok()), [true, false]);
    }

    #[test]
    fn leader_stays_while_zookeeper_is_down() {
        let reports =
            with(2, NodeReport { is_needed_by_zookeeper_brokers: true, ..Default::default() });
        assert_eq!(
            [1, 2].map(|id| migration_can_continue(&reports, NodeId(id)).is_ok()),
            [true, false]
        );
    }

    #[test]
    fn last_voter_with_the_migration_stays_for_its_brokers() {
        let may_stop = |flags: &[bool], is_migrating_zk_broker| {
            let mut image = Image::empty();
            let broker = RegisterBrokerRecord {
                broker_id: 11,
                is_migrating_zk_broker,
                fenced: false,
                ..Default::default()
            };
            image.apply(&broker.into()).unwrap();
            for (controller_id, &zk_migration_ready) in (1..).zip(flags) {
                let record = RegisterControllerRecord {
                    controller_id,
                    zk_migration_ready,
                    ..Default::default()
                };
                image.apply(&record.into()).unwrap();
            }
            let voters = Vec::from_iter(image.cluster.controllers().map(|it| it.id));
            let is_last_with_migration = is_last_with_migration(&image, &voters, NodeId(1));
            let reports = with(1, NodeReport { is_last_with_migration, ..Default::default() });
            migration_can_continue(&reports, NodeId(1)).is_ok()
        };
        assert!(!may_stop(&[true, false, false], true));
        assert!(may_stop(&[true, false, false], false), "the end of a migration");
        for flags in [&[true, true, false][..], &[false, true, false], &[false; 3], &[true]] {
            assert!(may_stop(flags, true), "{flags:?}");
        }
    }

    #[test]
    fn kafkas_voter_without_the_migration_must_not_be_elected() {
        for program in [Program::Kafka, Program::Quorate] {
            let mut observed = quorum(&[]);
            let (supported, settings) = Default::default();
            let info = Ok(crate::ControllerInfo { program, supported, settings });
            observed
                .controllers
                .insert(NodeId(2), crate::Controller { address: String::new(), info });
            assert_eq!(election_keeps_migration(&observed), Ok(()));
            observed.reports = with(
                1,
                NodeReport { voters_without_migration: vec![NodeId(2)], ..Default::default() },
            );
            assert_eq!(election_keeps_migration(&observed).is_ok(), program == Program::Quorate);
        }
    }

    #[test]
    fn file_of_a_combined_node_counts_whoever_leads() {
        let mut observed = quorum(&[]);
        observed.reports =
            with(10_002, NodeReport { own_broker: Some(NodeId(2)), ..Default::default() });
        for (id, value) in [(observed.leader_id, "1"), (NodeId(10_002), "2")] {
            let setting =
                Setting { value: Some(value.into()), in_file: true, ..Setting::default() };
            let settings = [("min.insync.replicas".into(), setting)].into();
            let info = Ok(ControllerInfo {
                program: Program::Quorate,
                supported: BTreeMap::new(),
                settings,
            });
            observed.controllers.insert(id, Controller { address: String::new(), info });
        }
        assert_eq!(brokers_min_insync_replicas(&observed), Some(2));
    }

    #[test]
    fn kafkas_combined_node_has_one_id() {
        let mut observed = quorum(&[]);
        for (id, roles) in [(NodeId(1), "controller"), (NodeId(2), "controller, broker")] {
            let setting =
                Setting { value: Some(roles.into()), in_file: true, ..Setting::default() };
            let settings = [("process.roles".into(), setting)].into();
            let info = Ok(ControllerInfo {
                program: Program::Kafka,
                supported: BTreeMap::new(),
                settings,
            });
            observed.controllers.insert(id, Controller { address: String::new(), info });
            observed.reports.insert(id, Err("it runs Kafka".to_owned()));
        }
        assert_eq!(own_brokers(&observed, &observed.reports), [(NodeId(2), NodeId(2))].into());
    }

    /// The answer for the node with broker 1. The other combined node has broker 2.
    fn verdict(
        fenced: bool,
        is_own_broker_unsettled: bool,
        fetched_ms_ago: u64,
    ) -> Result<String, String> {
        let mut image = Image::empty();
        for (broker_id, fenced) in [(1, false), (2, fenced)] {
            let broker = RegisterBrokerRecord { broker_id, fenced, ..Default::default() };
            image.apply(&broker.into()).unwrap();
        }
        let mut observed = quorum(&[]);
        let own_broker = Some(NodeId(2));
        observed.reports =
            with(10_002, NodeReport { own_broker, is_own_broker_unsettled, ..Default::default() });
        let key = ReplicaKey { id: NodeId(2), directory_id: None };
        observed.observers.push(replica(key, Some(fetched_ms_ago)));
        let config = ControllerConfig::default();
        may_stop_broker((&image, &config), &observed, (NodeId(10_001), NodeId(1)), true)
    }

    #[test]
    fn fetch_of_a_process_that_cannot_register_does_not_count() {
        let mut image = Image::empty();
        image
            .apply(
                &RegisterBrokerRecord { broker_id: 2, fenced: false, ..Default::default() }.into(),
            )
            .unwrap();
        let mut observed = quorum(&[]);
        observed.observers.push(replica(ReplicaKey { id: NodeId(2), directory_id: None }, Some(0)));
        assert_eq!(doubtful_brokers(&observed, &image), []);
        observed.reports =
            with(1, NodeReport { restarting_brokers: vec![NodeId(2)], ..Default::default() });
        assert_eq!(doubtful_brokers(&observed, &image), [NodeId(2)]);
    }

    #[test]
    fn broker_of_the_last_node_must_be_back() {
        assert!(verdict(false, false, 0).is_ok());
        assert!(verdict(true, false, 0).is_err_and(|it| it.contains("is not back yet")));
    }

    #[test]
    fn broker_that_has_just_crashed_or_hangs_does_not_count() {
        for verdict in [verdict(false, true, 0), verdict(false, false, 5000)] {
            assert!(verdict.is_err_and(|it| it.contains("broker 2 has just ended")));
        }
    }

    #[test]
    fn combined_node_without_a_vote_keeps_its_broker_while_it_hangs() {
        let mut observed = quorum(&[]);
        for (id, ms) in [(4, 0), (10_004, 60_000)] {
            let key = ReplicaKey { id: NodeId(id), directory_id: None };
            observed.observers.push(replica(key, Some(ms)));
        }
        let info = Err("it hangs".to_owned());
        observed.controllers.insert(NodeId(10_004), Controller { address: String::new(), info });
        assert_eq!(own_brokers(&observed, &observed.reports), [(NodeId(10_004), NodeId(4))].into());

        // Nobody waits for a broker that was unregistered.
        observed.observers.push(replica(ReplicaKey { id: NodeId(1), directory_id: None }, Some(0)));
        let (mut image, config) = (Image::empty(), ControllerConfig::default());
        let may_stop = [(1, false), (4, true)].map(|(broker_id, fenced)| {
            image
                .apply(&RegisterBrokerRecord { broker_id, fenced, ..Default::default() }.into())
                .unwrap();
            may_stop_broker((&image, &config), &observed, (NodeId(10_001), NodeId(1)), true).is_ok()
        });
        assert_eq!(may_stop, [true, false]);
    }

    #[test]
    fn silent_controller_is_taken_for_a_combined_node() {
        let observers = vec![ReplicaState { replica_id: 1, ..Default::default() }];
        let observed = ObservedQuorum::new(
            "c",
            BTreeMap::new(),
            &PartitionData { observers, ..Default::default() },
            0,
        );
        let silent = [10_001, 10_002].map(|id| (NodeId(id), Err("it hangs".to_owned())));
        assert_eq!(own_brokers(&observed, &silent.into()), [(NodeId(10_001), NodeId(1))].into());
        assert_eq!(own_brokers(&observed, &with(10_001, NodeReport::default())), [].into());
    }
}
