//! While too much waits for a commit, the clients that cause it are refused first.

use crate::large;
use crate::world::{self, World};
use quorate_base::{Incident, LogLevel, Prng};
use quorate_controller::{
    AuthorizerConfig, ControllerConfig, Event, Principal, RequestContext, RequestId,
    UNCOMMITTED_BYTES_MAX, UNCOMMITTED_RECORDS_MAX,
};
use quorate_metadata::Image;
use quorate_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use quorate_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use quorate_protocol::messages::{AssignReplicasToDirsRequest, IncrementalAlterConfigsRequest};
use std::time::Duration;

/// A leader with an uncommitted record, so every accepted request waits.
struct Leader {
    world: World,
    token: RequestId,
}

impl Leader {
    fn new(authorizer: Option<AuthorizerConfig>) -> Leader {
        let mut world = World::active_with(ControllerConfig { authorizer, ..world::config(30) });
        world.send(world::broker(11).into());
        Leader { world, token: 1_000 }
    }

    /// Sends a change that writes 32 KB for each group.
    fn accepts(&mut self, user: &str, groups: usize) -> bool {
        self.token += 1;
        let config = AlterableConfig {
            name: "consumer.session.timeout.ms".into(),
            value: Some((45_000 + self.token % 10_000).to_string().into()),
            ..Default::default()
        };
        let group = |number: usize| AlterConfigsResource {
            resource_type: 32,
            resource_name: (number.to_string() + &"x".repeat(32_000)).into(),
            configs: vec![config.clone()],
            ..Default::default()
        };
        let resources = (0..groups).map(group).collect();
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() }.into();
        let context =
            RequestContext { principal: Principal::user(user), ..RequestContext::internal(1) };
        self.world.step(Event::Request { token: self.token, context, request });
        self.world.appends.clear();
        !self.world.answers.contains_key(&self.token)
    }

    /// Returns how many requests without records are accepted.
    fn fill(&mut self, user: &str) -> usize {
        (0..20_000).take_while(|_| self.accepts(user, 0)).count()
    }
}

#[test]
fn users_do_not_use_up_the_administrators_room() {
    let super_users = vec![Principal::user("admin"), Principal::anonymous()];
    let mut leader = Leader::new(Some(AuthorizerConfig { super_users, ..Default::default() }));
    let accepted: usize = (0..30).map(|it| leader.fill(&format!("user{it}"))).sum();
    assert_eq!((accepted, leader.fill("admin")), (9_999, 250));
}

#[test]
fn refusals_are_reported_once_a_minute_with_their_cause() {
    let mut leader = Leader::new(None);
    assert_eq!([leader.fill("mallory"), leader.fill("zoe")], [4_999, 250]);
    leader.world.wait(Duration::from_secs(60));
    assert!(!leader.accepts("zoe", 0));
    let mut lines = leader.world.told;
    lines.retain(|(level, _)| *level == LogLevel::Incident(Incident::ChangesRefused));
    assert_eq!(lines.len(), 2);
    assert!(lines.iter().all(|(_, it)| it.contains("comes from User:mallory")), "{lines:?}");
}

/// Three clients send any mix of large changes and empty requests, and may leave at once. The roles change after each commit.
#[test]
fn heavy_clients_never_cause_the_refusal_of_a_light_one() {
    let (mut leader, mut prng, mut refused) = (Leader::new(None), Prng::new(1), 0);
    let mut users = ["a", "b", "c", "d"];
    for round in 0..8 {
        users.rotate_left(1);
        for turn in 0..40 {
            assert!(leader.accepts(users[3], 1), "round {round}, turn {turn}");
            let heavy = users[prng.below(3) as usize];
            if prng.below(40) == 0 {
                leader.fill(heavy);
            }
            refused += usize::from(!leader.accepts(heavy, prng.below(100) as usize));
            if prng.below(2) == 0 {
                leader.world.step(Event::Cancelled { token: leader.token });
            }
            assert!(leader.world.controller.uncommitted_bytes() < 2 * UNCOMMITTED_BYTES_MAX);
        }
        leader.world.commit();
        assert_eq!(leader.world.controller.uncommitted_bytes(), 0);
    }
    assert!(refused > 50, "only {refused} were refused");
}

/// A leader of partitions, and the brokers that report about them.
struct Reporters {
    leader: Leader,
    image: Image,
    turn: usize,
}

impl Reporters {
    fn new() -> Reporters {
        let image = large::image(1, true, &mut Prng::new(1));
        let leader = Leader { world: large::world(&image, usize::MAX), token: 1_000 };
        Reporters { leader, image, turn: 0 }
    }

    /// One replica of a partition reports its two directories in turn. Each mention becomes a record, unless it is there already.
    fn accepts(&mut self, replica: usize, mentions: usize) -> bool {
        let topic_id = large::topic_id(0);
        let partition = self.image.topics.partition(topic_id, 0).expect("it exists");
        let broker_id = partition.replicas()[replica].0;
        self.turn += 1;
        let partitions = vec![PartitionData::default(); mentions];
        let topics = vec![TopicData { topic_id, partitions, ..Default::default() }];
        let id = large::directories(broker_id)[self.turn % 2];
        let report = AssignReplicasToDirsRequest {
            broker_id,
            broker_epoch: broker_id.into(),
            directories: vec![DirectoryData { id, topics, ..Default::default() }],
            ..Default::default()
        };
        let token = self.leader.world.send(report.into());
        !self.leader.world.answers.contains_key(&token)
    }

    fn flood(&mut self, replica: usize) {
        // The first report may change nothing, and get its response at once.
        self.accepts(replica, 1);
        let most = 2 + UNCOMMITTED_RECORDS_MAX as usize / 9_000;
        assert!((0..most).any(|_| !self.accepts(replica, 9_000)), "no report is refused");
    }
}

#[test]
fn reports_of_a_broker_leave_room_for_users() {
    let mut brokers = Reporters::new();
    brokers.flood(0);
    assert!(brokers.leader.accepts("admin", 0));
}

#[test]
fn reports_of_a_broker_leave_room_for_other_brokers() {
    let mut brokers = Reporters::new();
    brokers.flood(0);
    assert_eq!([brokers.accepts(1, 2), brokers.accepts(0, 2)], [true, false]);
    let told = brokers.leader.world.told;
    assert!(told.iter().any(|(_, it)| it.contains("Of all clients, broker ")), "{told:?}");
}
