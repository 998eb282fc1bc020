//! Plans for a small cluster.

use super::*;
use crate::cluster::{BrokerInfo, DiskInfo, PartitionInfo, TopicInfo, observed_cluster};
use quorate_balancer::WrongReplica;
use quorate_config::properties::Properties;
use quorate_operations::MoveLimits;

fn input() -> PlanInput {
    let broker = BrokerInfo { is_alive: true, is_registered: true, ..Default::default() };
    let partition = |replicas: &[NodeId]| PartitionInfo {
        replicas: replicas.to_vec(),
        leader: Some(replicas[0]),
        ..Default::default()
    };
    let mut foreign = partition(&[4, 1, 2].map(NodeId));
    (foreign.adding, foreign.removing) = (vec![NodeId(2)], vec![NodeId(1)]);
    let topic = |partitions| TopicInfo { partitions, ..Default::default() };
    let properties = Properties::parse(b"bootstrap.servers=localhost:1", "");
    let state = ClusterState {
        brokers: (1..=4).map(|id| (NodeId(id), broker.clone())).collect(),
        topics: BTreeMap::from([
            (TOPIC.to_owned(), topic(vec![partition(&[4, 2].map(NodeId))])),
            (
                "a".to_owned(),
                topic(vec![
                    partition(&[4, 1].map(NodeId)),
                    partition(&[2, 3].map(NodeId)),
                    foreign,
                ]),
            ),
        ]),
        ..Default::default()
    };
    PlanInput {
        observed: observed_cluster(&state),
        state,
        min_in_sync: BTreeMap::new(),
        load: Arc::default(),
        restrictions: Restrictions::default(),
        settings: Arc::new(Settings::from_properties(properties.unwrap()).unwrap()),
    }
}

fn parameters(request: Request) -> Parameters {
    Parameters {
        request,
        excluded_topics: None,
        destination_brokers: Vec::new(),
        goals: Vec::new(),
        skip_hard_goals: false,
        data_max_mb: None,
        limits: MoveLimits::default(),
    }
}

#[test]
fn removal_moves_the_internal_topic_first() {
    let plan = make_plan(input(), &parameters(Request::RemoveBrokers(vec![NodeId(4)]))).unwrap();
    let names: Vec<String> = plan.moves.iter().map(|it| it.partition.to_string()).collect();
    assert_eq!(names, [format!("{TOPIC}-0"), "a-0".to_owned()]);
    assert!(plan.moves.iter().all(|it| !it.to.contains(&NodeId(4)) && it.elects_leader));
    let notes = plan.report.summary.notes.join("\n");
    assert!(notes.contains("left out because they are being moved: a-2"), "{notes}");
    assert!(notes.contains("such as a-2. Their moves count as done"), "{notes}");
    assert_eq!(plan.report.before.len(), plan.report.after.len());
}

#[test]
fn removed_broker_stays_empty() {
    let mut input = input();
    input.state.topics.retain(|name, _| name == TOPIC);
    let partitions = &mut input.state.topics.get_mut(TOPIC).unwrap().partitions;
    *partitions = [[1, 2], [1, 3], [1, 2], [1, 3]]
        .map(|replicas| PartitionInfo {
            replicas: NodeId::list(&replicas),
            leader: Some(NodeId(1)),
            ..Default::default()
        })
        .to_vec();
    let gets = |plan: &NewPlan| plan.moves.iter().any(|it| it.to.contains(&NodeId(4)));
    let plan = make_plan(input.clone(), &parameters(Request::Rebalance)).unwrap();
    assert!(gets(&plan), "{:?}", plan.moves);
    input.restrictions.removed = vec![NodeId(4), NodeId(99)];
    let plan = make_plan(input, &parameters(Request::Rebalance)).unwrap();
    assert!(!gets(&plan) && !plan.moves.is_empty(), "{:?}", plan.moves);
    let notes = plan.report.summary.notes.join("\n");
    assert!(notes.contains("[4] were removed"), "{notes}");
}

#[test]
fn configured_topics_stay_unless_the_request_names_others() {
    let mut input = input();
    Arc::make_mut(&mut input.settings).operations.excluded_topics = Some("a".to_owned());
    let mut request = parameters(Request::Rebalance);
    for expected in ["a", TOPIC] {
        let plan = make_plan(input.clone(), &request).unwrap();
        assert_eq!(plan.report.summary.excluded_topics, [expected]);
        assert!(plan.moves.iter().all(|it| it.partition.topic != expected));
        request.excluded_topics = Some(TOPIC.to_owned());
    }
}

#[test]
fn report_of_very_many_excluded_topics_fits_into_a_record() {
    let mut input = input();
    let topic = input.state.topics[TOPIC].clone();
    input.state.topics.extend((0..5000).map(|at| (format!("x{at:0240}"), topic.clone())));
    let excluded_topics = Some("x.*".to_owned());
    let request = Parameters { excluded_topics, ..parameters(Request::PreferredLeaders) };
    let names = make_plan(input, &request).unwrap().report.summary.excluded_topics;
    assert!((100_000..500_000).contains(&names.concat().len()), "{} names", names.len());
}

#[test]
fn own_topic_does_not_keep_a_cluster_from_shrinking() {
    let mut input = input();
    input.state.topics.retain(|name, _| name == TOPIC);
    let request = Request::RemoveBrokers(NodeId::list(&[2, 3, 4]));
    let plan = make_plan(input, &parameters(request)).unwrap();
    let moves: Vec<_> = plan.moves.iter().map(|it| (it.from.clone(), it.to.clone())).collect();
    assert_eq!(moves, [(NodeId::list(&[4, 2]), vec![NodeId(1)])]);
}

#[test]
fn cordoned_broker_gets_nothing() {
    let removal = parameters(Request::RemoveBrokers(vec![NodeId(4)]));
    let gets = |plan: &NewPlan| plan.moves.iter().any(|it| it.receivers().contains(&NodeId(3)));
    for is_cordoned in [false, true] {
        let mut input = input();
        let disk = DiskInfo { is_alive: true, is_cordoned, ..Default::default() };
        input.state.brokers.get_mut(&NodeId(3)).unwrap().disks = Some(vec![disk]);
        let plan = make_plan(input, &removal).unwrap();
        let says_so = plan.report.summary.notes.join("\n").contains("[3] are cordoned");
        assert_eq!((gets(&plan), says_so), (!is_cordoned, is_cordoned), "{:?}", plan.moves);
    }
}

#[test]
fn plan_names_brokers_whose_sizes_it_lacks() {
    for (listed, is_named) in [(&[1, 2, 4][..], true), (&[1, 2, 3, 4], false)] {
        let mut input = input();
        input.observed.listed = NodeId::list(listed).into_iter().collect();
        let plan = make_plan(input, &parameters(Request::Rebalance)).unwrap();
        let notes = plan.report.summary.notes.join("\n");
        assert_eq!(notes.contains("have not listed"), is_named, "{notes}");
        assert_eq!(notes.contains("Brokers [3] have not"), is_named, "{notes}");
    }
}

#[test]
fn goals_of_request_change_plan() {
    let goals = |goals: &[&str]| Parameters {
        goals: goals.iter().map(|it| (*it).to_owned()).collect(),
        ..parameters(Request::Rebalance)
    };
    let all = make_plan(input(), &goals(&[])).unwrap();
    assert!(!all.moves.is_empty() && all.report.goals.len() == Goal::DEFAULT.len());
    let racks = make_plan(input(), &goals(&["RackAwareGoal"])).unwrap();
    let names: Vec<&str> = racks.report.goals.iter().map(|it| it.goal.as_str()).collect();
    assert_eq!((racks.moves, names), (Vec::new(), vec!["RackAwareGoal"]));
}

fn rebuild(input: PlanInput, partition: u32, brokers: &[i32]) -> Result<NewPlan, Refused> {
    let replica = |broker: &i32| WrongReplica {
        topic: "a".to_owned(),
        topic_id: Some(quorate_base::Uuid::ZERO.to_string()),
        partition,
        broker: NodeId(*broker),
    };
    let replicas = brokers.iter().map(replica).collect();
    make_plan(input, &parameters(Request::Rebuild { replicas, returns: true }))
}

fn input_in_sync() -> PlanInput {
    let mut input = input();
    for it in &mut input.state.topics.get_mut("a").unwrap().partitions {
        it.isr = it.replicas.clone();
    }
    input
}

#[test]
fn wrong_copy_is_replaced_by_way_of_a_spare_broker() {
    let plan = rebuild(input_in_sync(), 0, &[4]).unwrap();
    let [only] = plan.moves.as_slice() else { panic!("{:?}", plan.moves) };
    assert_eq!(only.via[0], [1, 4].map(NodeId), "the good copy leads first");
    assert_eq!(only.topic_id, Some(quorate_base::Uuid::ZERO.to_string()));
    assert_eq!(only.via[1][0], NodeId(1));
    assert!(matches!(only.via[1][1], NodeId(2 | 3)), "{:?}", only.via);
    assert_eq!((only.via.len(), only.to.as_slice()), (2, &[4, 1].map(NodeId)[..]));
    let note = &plan.report.summary.notes[0];
    assert!(note.contains("broker 4 leads and its copy is wrong"), "{note}");
}

#[test]
fn without_spare_broker_enough_copies_must_remain() {
    let mut input = input_in_sync();
    let partition = &mut input.state.topics.get_mut("a").unwrap().partitions[0];
    partition.replicas = [1, 2, 3, 4].map(NodeId).to_vec();
    partition.isr = [1, 2, 4].map(NodeId).to_vec();
    partition.leader = Some(NodeId(2));
    input.min_in_sync.insert("a".to_owned(), 2);
    let plan = rebuild(input.clone(), 0, &[4]).unwrap();
    assert_eq!(
        plan.moves[0].via,
        [[2, 1, 3, 4].map(NodeId).to_vec(), [2, 1, 3].map(NodeId).to_vec()]
    );
    let note = &plan.report.summary.notes[0];
    assert!(note.contains("It is missing while"), "{note}");

    input.min_in_sync.insert("a".to_owned(), 3);
    let Err(Refused::Impossible { why }) = rebuild(input, 0, &[4]) else { panic!() };
    assert!(why.contains("min.insync.replicas is 3"), "{why}");
}

#[test]
fn broker_that_cannot_replicate_keeps_its_copy() {
    let mut input = input_in_sync();
    let partitions = &mut input.state.topics.get_mut("a").unwrap().partitions;
    partitions[0].replicas = [1, 2, 3, 4].map(NodeId).to_vec();
    partitions[0].leader = Some(NodeId(1));
    partitions.iter_mut().for_each(|it| it.isr.retain(|id| *id != NodeId(4)));
    input.min_in_sync.insert("a".to_owned(), 1);
    let Err(Refused::Impossible { why }) = rebuild(input.clone(), 0, &[4]) else { panic!() };
    assert!(why.contains("broker 4 is in sync with broker 1 nowhere"), "{why}");

    // It follows broker 2, but the leader may refuse it.
    input.state.topics.get_mut(TOPIC).unwrap().partitions[0].isr = [2, 4].map(NodeId).to_vec();
    assert!(rebuild(input.clone(), 0, &[4]).is_ok());
    input.state.topics.get_mut("a").unwrap().partitions[2].leader = Some(NodeId(1));
    assert!(rebuild(input, 0, &[4]).is_err());
}

#[test]
fn partition_without_good_copy_stays_as_it_is() {
    let mut input = input_in_sync();
    let refusal = |result| match result {
        Err(Refused::Impossible { why }) => why,
        other => panic!("{other:?}"),
    };
    let why = refusal(rebuild(input.clone(), 2, &[4]));
    assert!(why.contains("a-2 stays as it is: it is being reassigned"), "{why}");
    let mut other = input.clone();
    other.state.topics.get_mut("a").unwrap().id = quorate_base::Uuid::ONE;
    let why = refusal(rebuild(other, 0, &[4]));
    assert!(why.contains("its topic was created again"), "{why}");
    let why = refusal(rebuild(input.clone(), 0, &[4, 1]));
    assert!(why.contains("no good copy is in sync"), "{why}");
    input.state.topics.get_mut("a").unwrap().partitions[0].isr = vec![NodeId(4)];
    let why = refusal(rebuild(input, 0, &[4]));
    assert!(why.contains("no good copy is in sync"), "{why}");
}

#[test]
fn unknown_brokers_and_wrong_patterns_are_refused() {
    let destination_brokers = vec![NodeId(1), NodeId(99)];
    let wrong = Parameters { destination_brokers, ..parameters(Request::Rebalance) };
    let refused = make_plan(input(), &wrong);
    assert!(matches!(refused, Err(Refused::Impossible { why }) if why.contains("no broker 99")));
    let refused =
        make_plan(input(), &parameters(Request::RemoveBrokers(vec![NodeId(9)]))).unwrap_err();
    assert_eq!(refused, Refused::UnknownBrokers(vec![NodeId(9)]));
    let parameters =
        Parameters { excluded_topics: Some("(".to_owned()), ..parameters(Request::Rebalance) };
    let refused = make_plan(input(), &parameters).unwrap_err();
    assert!(
        matches!(refused, Refused::Impossible { why } if why.contains("excluded_topics: ( is not"))
    );
}

/// Three brokers have all replicas of twelve partitions, and broker 4 has none. Broker 3 is not running for this many seconds.
fn input_with_stopped_broker(seconds: u64) -> PlanInput {
    let mut input = input();
    let partition = PartitionInfo {
        replicas: NodeId::list(&[1, 2, 3]),
        leader: Some(NodeId(1)),
        ..Default::default()
    };
    input.state.topics =
        [("a".to_owned(), TopicInfo { partitions: vec![partition; 12], ..Default::default() })]
            .into();
    input.state.brokers.get_mut(&NodeId(3)).unwrap().is_alive = false;
    input.observed = observed_cluster(&input.state);
    let meter = Arc::make_mut(&mut input.load);
    for seconds in [0, seconds] {
        let time = quorate_base::Time::from_millis(seconds * 1000);
        meter.add(crate::cluster::Sample { time, ..Default::default() });
        meter.set_stopped(time, [NodeId(3)].into_iter());
    }
    input
}

#[test]
fn restarting_broker_keeps_its_replicas() {
    let ids = |id| vec![NodeId(id)];
    for (request, seconds, is_emptied) in [
        (Request::Rebalance, 179, false),
        (Request::Rebalance, 180, true),
        (Request::AddBrokers(ids(4)), 0, false),
        (Request::RemoveBrokers(ids(2)), 0, false),
        (Request::RelieveBroker(NodeId(1)), 0, false),
        (Request::RemoveBrokers(ids(3)), 0, true),
        (Request::FixOffline, 0, true),
        // The replicas that are offline go first.
        (Request::ChangeReplication(vec![("a".to_owned(), 2)]), 0, true),
    ] {
        let plan =
            make_plan(input_with_stopped_broker(seconds), &parameters(request.clone())).unwrap();
        let leave = plan.moves.iter().filter(|it| !it.to.contains(&NodeId(3))).count();
        assert_eq!(leave, if is_emptied { 12 } else { 0 }, "{request:?}");
        assert!(
            !plan.moves.is_empty() && plan.moves.iter().all(|it| it.to[0] != NodeId(3)),
            "{request:?}"
        );
        assert!(!plan.report.before[2].is_alive && plan.moves[0].topic_id.is_some());
        let notes = plan.report.summary.notes.join("\n");
        assert!(is_emptied || notes.contains("[3] are not running"), "{notes}");
    }
}

#[test]
fn broker_may_be_restarting_after_a_gap_in_the_samples() {
    let mut input = input_with_stopped_broker(180);
    Arc::make_mut(&mut input.load).forget_stopped();
    assert_eq!(
        restarting_brokers(
            &input.state,
            &input.load,
            input.settings.operations.dead_broker_after,
            &Request::Rebalance
        ),
        [NodeId(3)]
    );
}

#[test]
fn request_that_needs_a_restarting_broker_may_be_repeated() {
    for (request, seconds, may_repeat) in [
        (Request::AddBrokers(vec![NodeId(3)]), 0, true),
        (Request::AddBrokers(vec![NodeId(3)]), 180, false),
        (Request::RemoveBrokers(NodeId::list(&[1, 2])), 0, false),
    ] {
        let refused =
            make_plan(input_with_stopped_broker(seconds), &parameters(request)).unwrap_err();
        assert_eq!(matches!(refused, Refused::Unavailable { .. }), may_repeat, "{refused:?}");
    }
}

#[test]
fn emptied_disk_may_be_gone() {
    let disk = |path: &str| (NodeId(1), path.to_owned());
    let mut input = input();
    let info =
        |path: &str| DiskInfo { path: path.to_owned(), is_alive: true, ..Default::default() };
    input.state.brokers.get_mut(&NodeId(1)).unwrap().disks = Some(vec![info("/a"), info("/b")]);
    input.restrictions.emptied_disks =
        vec![disk("/a"), disk("/gone"), (NodeId(9), "/a".to_owned())];
    let plan = |disks| make_plan(input.clone(), &parameters(Request::RemoveDisks(disks)));
    for gone in [disk("/gone"), (NodeId(9), "/a".to_owned())] {
        let plan = plan(vec![gone]).unwrap();
        assert!(
            plan.moves.is_empty() && plan.report.summary.notes.join(" ").contains("has emptied /")
        );
    }
    assert_eq!(plan(vec![disk("/gone"), disk("/a")]).unwrap().report.summary.disk_moves, 1);
    assert!(matches!(plan(vec![disk("/never")]), Err(Refused::Impossible { .. })));
}

#[test]
fn own_cordon_keeps_no_broker_from_being_added() {
    let mut input = input_with_stopped_broker(0);
    let disk = DiskInfo { is_alive: true, is_cordoned: true, ..Default::default() };
    input.state.brokers.get_mut(&NodeId(4)).unwrap().disks = Some(vec![disk]);
    input.restrictions.own_cordons = vec![NodeId(4)];
    let plan = make_plan(input, &parameters(Request::AddBrokers(vec![NodeId(4)]))).unwrap();
    assert!(plan.moves.iter().any(|it| it.to.contains(&NodeId(4))));
}

#[test]
fn plans_have_no_moves_that_a_cordon_forbids() {
    let disk = |path: &str, is_cordoned| DiskInfo {
        path: path.to_owned(),
        is_alive: true,
        is_cordoned,
        ..Default::default()
    };
    let mut input = input_with_stopped_broker(0);
    assume_running(&mut input.state, &[NodeId(3)]);
    input.state.brokers.get_mut(&NodeId(1)).unwrap().disks =
        Some(vec![disk("/a", false), disk("/b", true)]);
    input.state.brokers.get_mut(&NodeId(2)).unwrap().disks = Some(vec![disk("/a", true)]);
    let plan = |request| make_plan(input.clone(), &parameters(request));
    let rebalance = plan(Request::Rebalance).unwrap();
    assert!(
        !rebalance.moves.is_empty() && rebalance.moves.iter().all(|it| !it.to.contains(&NodeId(2)))
    );
    assert!(rebalance.report.summary.notes.join(" ").contains("stays: Kafka refuses moves"));
    for request in [
        Request::AddBrokers(vec![NodeId(2)]),
        Request::RemoveBrokers(vec![NodeId(3)]),
        Request::DemoteBrokers(vec![NodeId(1)]),
        Request::DemoteBrokers(vec![NodeId(2), NodeId(1)]),
        Request::RemoveDisks(vec![(NodeId(1), "/a".to_owned())]),
    ] {
        assert!(
            matches!(plan(request), Err(Refused::Impossible { why }) if why.contains("cordoned"))
        );
    }
    let spare = input.state.brokers[&NodeId(4)].clone();
    input.state.brokers.insert(NodeId(5), spare);
    for (request, expected) in [
        (Request::RemoveBrokers(vec![NodeId(3)]), &[1, 4, 5][..]),
        (Request::ChangeReplication(vec![("a".to_owned(), 2)]), &[1, 3]),
        (Request::ChangeReplication(vec![("a".to_owned(), 4)]), &[1, 3, 4, 5]),
    ] {
        let mut plan = make_plan(input.clone(), &parameters(request)).unwrap();
        plan.moves.iter_mut().for_each(|it| it.to.sort_unstable());
        let targets: Vec<_> = plan.moves.into_iter().map(|it| it.to).collect();
        assert_eq!(targets, vec![NodeId::list(expected); 12]);
    }
}

#[test]
fn free_space_of_a_cordoned_disk_does_not_count() {
    let disk = |path: &str, capacity: u64| DiskInfo {
        path: path.to_owned(),
        is_alive: true,
        capacity: Some(capacity << 20),
        ..Default::default()
    };
    let mut input = input_with_stopped_broker(180);
    let replicas = [("a".to_owned(), (0..12).map(|it| (it, 10 << 20)).collect())].into();
    input.state.brokers.get_mut(&NodeId(1)).unwrap().disks =
        Some(vec![DiskInfo { replicas, ..disk("/a", 1000) }]);
    for is_cordoned in [false, true] {
        let disks = vec![disk("/a", 100), DiskInfo { is_cordoned, ..disk("/b", 100) }];
        input.state.brokers.get_mut(&NodeId(4)).unwrap().disks = Some(disks);
        let plan = make_plan(input.clone(), &parameters(Request::FixOffline));
        assert_eq!(plan.is_err(), is_cordoned, "{plan:?}");
        // Replacements and approvals rely on this number.
        let plan = make_plan(input.clone(), &parameters(Request::PreferredLeaders)).unwrap();
        let room_mb = plan.report.after[3].room_bytes.unwrap().div_ceil(1 << 20);
        assert_eq!(room_mb, if is_cordoned { 80 } else { 160 });
    }
}

/// Broker 2 has room for one topic only when the other one has left it.
#[test]
fn arrival_is_left_out_with_the_move_that_makes_room() {
    let topics = [("grows", 500, &[1][..]), ("shrinks", 300, &[1, 2]), ("stays", 100, &[2])];
    let mut input = input();
    input.state.brokers.retain(|id, _| id.0 <= 2);
    input.state.topics.clear();
    for (name, _, replicas) in topics {
        let (leader, replicas) = (Some(NodeId(replicas[0])), NodeId::list(replicas));
        let partitions = vec![PartitionInfo { replicas, leader, ..Default::default() }];
        input.state.topics.insert(name.to_owned(), TopicInfo { partitions, ..Default::default() });
    }
    for (id, broker) in &mut input.state.brokers {
        let own = topics.iter().filter(|it| it.2.contains(&id.0));
        let replicas = own.map(|it| (it.0.to_owned(), [(0, it.1 << 20)].into())).collect();
        let capacity = Some(1000 << 20);
        broker.disks =
            Some(vec![DiskInfo { is_alive: true, capacity, replicas, ..Default::default() }]);
    }
    let changes = vec![("grows".to_owned(), 2), ("shrinks".to_owned(), 1)];
    let request = parameters(Request::ChangeReplication(changes));
    assert_eq!(make_plan(input.clone(), &request).unwrap().moves.len(), 2);
    input.state.topics.get_mut("shrinks").unwrap().partitions[0].adding = vec![NodeId(2)];
    let plan = make_plan(input, &request).unwrap();
    assert_eq!(plan.moves, []);
    let notes = plan.report.summary.notes.join("\n");
    assert!(notes.contains("have no room until then: grows-0"), "{notes}");
}

#[test]
fn replica_that_is_not_in_sync_gets_no_leader_and_leaves_first() {
    for (in_sync, lagging) in [(2, 3), (3, 2)] {
        let plan = |replicas: [i32; 3], request| {
            let (mut input, replicas) = (input(), NodeId::list(&replicas));
            let (leader, isr) = (Some(NodeId(1)), NodeId::list(&[1, in_sync]));
            input.state.topics.remove(TOPIC);
            input.state.topics.get_mut("a").unwrap().partitions =
                vec![PartitionInfo { replicas, leader, isr, ..Default::default() }; 12];
            make_plan(input, &parameters(request)).unwrap().moves
        };
        for request in [Request::DemoteBrokers(vec![NodeId(1)]), Request::Rebalance] {
            let moves = plan([1, 2, 3], request);
            assert!(!moves.is_empty() && moves.iter().all(|it| it.to[0].0 != lagging), "{moves:?}");
        }
        assert_eq!(plan([lagging, 1, in_sync], Request::PreferredLeaders), []);
        let moves = plan([1, 2, 3], Request::ChangeReplication(vec![("a".to_owned(), 2)]));
        assert!(moves.iter().all(|it| it.to.contains(&NodeId(in_sync))), "{moves:?}");
    }
}

#[test]
fn excluded_topic_keeps_its_replicas() {
    let plan = |topics: &[&str]| {
        let request =
            Request::ChangeReplication(topics.iter().map(|it| (it.to_string(), 1)).collect());
        make_plan(
            input(),
            &Parameters { excluded_topics: Some(TOPIC.to_owned()), ..parameters(request) },
        )
    };
    let moves = plan(&["a", TOPIC]).unwrap().moves;
    assert!(!moves.is_empty() && moves.iter().all(|it| it.partition.topic == "a"), "{moves:?}");
    assert!(matches!(plan(&[TOPIC]), Err(Refused::Impossible { why }) if why.contains("excludes")));
}

#[test]
fn plan_says_that_it_fills_an_emptied_disk() {
    let mut input = input();
    let disk =
        |path: &str| DiskInfo { path: path.to_owned(), is_alive: true, ..Default::default() };
    let used = DiskInfo { replicas: [("a".to_owned(), [(0, 1)].into())].into(), ..disk("/a") };
    input.state.brokers.get_mut(&NodeId(1)).unwrap().disks = Some(vec![used, disk("/b")]);
    input.restrictions.emptied_disks = vec![(NodeId(1), "/b".to_owned())];
    let plan =
        make_plan(input, &parameters(Request::RemoveDisks(vec![(NodeId(1), "/a".to_owned())])));
    assert!(plan.unwrap().report.summary.notes.join(" ").contains("fills it again"));
}

#[test]
fn failed_disk_cannot_be_emptied() {
    let mut input = input();
    let disk =
        |path: &str, is_alive| DiskInfo { path: path.to_owned(), is_alive, ..Default::default() };
    input.state.brokers.get_mut(&NodeId(1)).unwrap().disks =
        Some(vec![disk("/a", true), disk("/b", false), disk("/c", false)]);
    let remove = |path: &str| Request::RemoveDisks(vec![(NodeId(1), path.to_owned())]);
    for request in [remove("/b"), remove("/c"), Request::RelieveDisk(NodeId(1), "/b".to_owned())] {
        let plan = make_plan(input.clone(), &parameters(request));
        assert!(matches!(plan, Err(Refused::Impossible { why }) if why.contains("--fix-offline")));
    }
}

#[test]
fn replication_factor_does_not_depend_on_a_topic_without_a_leader() {
    let mut input = input();
    input.state.brokers.insert(NodeId(5), BrokerInfo::default());
    let lost =
        PartitionInfo { replicas: vec![NodeId(5)], isr: vec![NodeId(5)], ..Default::default() };
    input
        .state
        .topics
        .insert("lost".to_owned(), TopicInfo { partitions: vec![lost], ..Default::default() });
    let request = Request::ChangeReplication(vec![("a".to_owned(), 1)]);
    let moves = make_plan(input, &parameters(request)).unwrap().moves;
    assert!(!moves.is_empty() && moves.iter().all(|it| it.partition.topic == "a"), "{moves:?}");
}

#[test]
fn removal_that_leaves_a_hidden_topic_is_refused() {
    let mut input = input();
    let disk =
        DiskInfo { replicas: [("pay".into(), [(0, 1)].into())].into(), ..Default::default() };
    input.state.brokers.get_mut(&NodeId(4)).unwrap().disks = Some(vec![disk]);
    input.state.hidden_topics.insert("pay".into());
    let refused = make_plan(input, &parameters(Request::RemoveBrokers(vec![NodeId(4)])));
    assert!(matches!(refused, Err(Refused::Impossible { why }) if why.contains("topic pay")));
}
