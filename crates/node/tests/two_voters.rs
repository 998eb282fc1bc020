//! One of two voters; the test plays the other one.

mod busy_leader;
mod early_takeover;
mod new_leader;

use quorate_base::{NodeId, Now, Offset, OffsetAndEpoch, ReplicaKey, Time, Uuid};
use quorate_controller::{AuthorizerConfig, OwnLogin, Principal, RequestContext};
use quorate_node::{Action, Event, Node, NodeConfig, Recovered, RequestId};
use quorate_protocol::batch::encode_data_batch;
use quorate_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use quorate_protocol::messages::create_acls_request::AclCreation;
use quorate_protocol::messages::describe_quorum_request as ask;
use quorate_protocol::messages::{
    AlterClientQuotasRequest, BeginQuorumEpochRequest, BeginQuorumEpochResponse, CreateAclsRequest,
    DescribeAclsRequest, DescribeQuorumRequest, FetchRequest, FetchResponse,
    RemoveRaftVoterRequest, VoteRequest, VoteResponse, begin_quorum_epoch_request as begin,
    begin_quorum_epoch_response as begin_response, fetch_response, vote_response,
};
use quorate_protocol::records::FeatureLevelRecord;
use quorate_protocol::{AnyRequest, AnyResponse, ControllerRequest, ErrorCode, MetadataRecord};
use quorate_raft::{ElectionState, Endpoint, Voter, VoterSet};
use quorate_testkit::driver::{CLUSTER, config, fetch};
use std::time::Duration;

/// Voter 1, and how much of its log voter 2 has.
struct Pair {
    node: Node,
    now: Now,
    next_token: RequestId,
    /// The actions of voter 1 in the last step.
    actions: Vec<Action>,
}

impl Pair {
    /// Voter 1 has just started.
    fn start(config: NodeConfig) -> Pair {
        Pair::start_on(Recovered::nothing(), config)
    }

    fn start_on(mut recovered: Recovered, config: NodeConfig) -> Pair {
        let now = Now { time: Time::ZERO, wall_ms: 1_800_000_000_000 };
        recovered.raft.quorum_state = Some(ElectionState::default());
        let mut actions = Vec::new();
        let node = Node::new(config, recovered, now, &mut actions);
        Pair { node, now, next_token: 1, actions }
    }

    /// Voter 1 leads, everything is committed, and it decides requests.
    fn active(config: NodeConfig) -> Pair {
        let mut pair = Pair::start(config);
        pair.win();
        pair.commit();
        pair
    }

    fn commit(&mut self) {
        while !self.node.is_active() || self.node.status().applied < self.log_end() {
            self.sync();
            self.fetch_all();
        }
    }

    /// Voter 1 starts elections until it wins one.
    fn win(&mut self) {
        while !self.node.raft().is_leader() {
            self.grant_votes();
            if !self.node.raft().is_leader() {
                self.time_out();
            }
        }
    }

    /// Advances the clock to the next timeout.
    fn time_out(&mut self) {
        let (at, _) =
            self.node.next_timeout().expect("a voter without a leader starts an election");
        self.pass(at.since(self.now.time));
        self.step(Event::Timeout);
    }

    fn pass(&mut self, by: Duration) {
        self.now.time = self.now.time + by;
        self.now.wall_ms += i64::try_from(by.as_millis()).expect("short");
    }

    fn step(&mut self, event: Event) {
        self.actions.clear();
        self.node.step(self.now, event, &mut self.actions);
        self.accept_leader();
    }

    /// Voter 2 accepts every BeginQuorumEpoch of this step. Until then the leader does not count its fetches.
    fn accept_leader(&mut self) {
        let sent = |action: &Action| match action {
            Action::Send { rpc, request: AnyRequest::BeginQuorumEpoch(_), .. } => Some(*rpc),
            _ => None,
        };
        let told: Vec<_> = self.actions.iter().filter_map(sent).collect();
        for rpc in told {
            let partition = begin_response::PartitionData {
                leader_id: 1,
                leader_epoch: self.node.status().epoch,
                ..Default::default()
            };
            let response = BeginQuorumEpochResponse {
                topics: vec![begin_response::TopicData {
                    topic_name: "__cluster_metadata".into(),
                    partitions: vec![partition],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let result = Ok(AnyResponse::BeginQuorumEpoch(response));
            self.node.step(self.now, Event::PeerAnswered { rpc, result }, &mut self.actions);
        }
    }

    /// Voter 2 says that it leads.
    fn follow(&mut self, leader_epoch: i32) {
        self.ask(
            1,
            ControllerRequest::BeginQuorumEpoch(BeginQuorumEpochRequest {
                cluster_id: Some(CLUSTER.into()),
                voter_id: 1,
                topics: vec![begin::TopicData {
                    topic_name: "__cluster_metadata".into(),
                    partitions: vec![begin::PartitionData {
                        leader_id: 2,
                        leader_epoch,
                        ..Default::default()
                    }],
                    ..Default::default()
                }],
                ..Default::default()
            }),
        );
    }

    fn log_end(&self) -> Offset {
        self.node.status().log_end
    }

    /// Voter 2 grants every vote.
    fn grant_votes(&mut self) {
        let requested = self.actions.iter().find_map(|action| match action {
            Action::Send { rpc, request: AnyRequest::Vote(_), .. } => Some(*rpc),
            _ => None,
        });
        let Some(rpc) = requested else { return };
        let partition = vote_response::PartitionData {
            leader_id: -1,
            leader_epoch: self.node.status().epoch,
            vote_granted: true,
            ..Default::default()
        };
        let response = VoteResponse {
            topics: vec![vote_response::TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        self.step(Event::PeerAnswered { rpc, result: Ok(AnyResponse::Vote(response)) });
        self.grant_votes();
    }

    fn sync(&mut self) {
        let end = self.node.raft().log_end();
        self.step(Event::Persisted { end });
    }

    /// Voter 2 fetches the whole log.
    fn fetch_all(&mut self) {
        self.fetch(self.node.raft().log_end());
    }

    /// Voter 2 fetches from the end of its log.
    fn fetch(&mut self, end: OffsetAndEpoch) {
        let OffsetAndEpoch { offset, epoch } = end;
        let request = fetch(2, offset, self.node.status().epoch, epoch, -1);
        // It does not wait for new records.
        self.ask(17, ControllerRequest::Fetch(FetchRequest { max_wait_ms: 0, ..request }));
    }

    fn ask(&mut self, api_version: i16, request: ControllerRequest) -> RequestId {
        self.ask_as(RequestContext::internal(api_version), request)
    }

    fn ask_as(&mut self, context: RequestContext, request: ControllerRequest) -> RequestId {
        let token = self.next_token;
        self.next_token += 1;
        self.step(Event::Request { token, context, request });
        token
    }

    fn appends(&self) -> usize {
        self.actions.iter().filter(|action| matches!(action, Action::AppendLog(_))).count()
    }

    fn response(&self, wanted: RequestId) -> Option<&AnyResponse> {
        self.actions.iter().find_map(|action| match action {
            Action::Respond { token, response } if *token == wanted => Some(response),
            _ => None,
        })
    }
}

/// Two voters, and appends of two records at most.
fn two_voters() -> NodeConfig {
    let mut config = config();
    let address =
        |id: i32| (NodeId(id), "127.0.0.1".to_owned(), 9092 + u16::try_from(id).unwrap_or(0));
    config.raft.static_voters = Some(vec![address(1), address(2)]);
    config.controller.max_records_per_batch = 2;
    config
}

/// One record for each user.
fn quotas(users: &[&str]) -> ControllerRequest {
    let entry = |user: &&str| EntryData {
        entity: vec![EntityData {
            entity_type: "user".into(),
            entity_name: Some((*user).into()),
            ..Default::default()
        }],
        ops: vec![OpData { key: "producer_byte_rate".into(), value: 1.0, ..Default::default() }],
        ..Default::default()
    };
    ControllerRequest::AlterClientQuotas(AlterClientQuotasRequest {
        entries: users.iter().map(entry).collect(),
        ..Default::default()
    })
}

#[test]
fn response_waits_for_last_batch_of_decision() {
    let mut pair = Pair::active(two_voters());
    let end = pair.log_end();
    let token = pair.ask(1, quotas(&["a", "b", "c", "d", "e"]));
    assert_eq!((pair.appends(), pair.log_end()), (3, end + 5));
    pair.sync();
    assert!(pair.response(token).is_none(), "one of two voters has it");
    pair.fetch_all();
    assert!(pair.response(token).is_some());
}

/// The other voters may have elected a leader, which has stored another value.
#[test]
fn change_without_a_record_waits_for_a_majority() {
    let mut pair = Pair::active(two_voters());
    pair.ask(1, quotas(&["a"]));
    pair.commit();
    let token = pair.ask(1, quotas(&["a"]));
    assert!(pair.response(token).is_none());
    pair.sync();
    assert!(pair.response(token).is_none());
    pair.fetch_all();
    assert_eq!(pair.response(token).map(AnyResponse::error_codes), Some(vec![0]));

    // Neither a trial nor a refusal lets anybody write to the log.
    let ControllerRequest::AlterClientQuotas(same) = quotas(&["a"]) else { unreachable!() };
    for request in [AlterClientQuotasRequest { validate_only: true, ..same }.into(), quotas(&[""])]
    {
        let token = pair.ask(1, request);
        assert!(pair.appends() == 0 && pair.response(token).is_some());
    }
}

#[test]
fn resignation_drops_rest_of_decision() {
    let mut pair = Pair::active(two_voters());
    // The process was stopped for a while. Raft has not noticed yet that voter 2 stopped fetching, and a request is
    // first in the queue.
    pair.pass(Duration::from_secs(20));
    let end = pair.log_end();
    let token = pair.ask(1, quotas(&["a", "b", "c", "d", "e"]));
    let status = pair.node.status();
    assert_eq!((status.role, status.active), ("resigned", false));
    assert_eq!((pair.appends(), status.log_end), (1, end + 2), "one append, then no more");
    let Some(AnyResponse::AlterClientQuotas(response)) = pair.response(token) else {
        panic!("the client gets its response at once: {:?}", pair.actions)
    };
    let not_controller = ErrorCode::NotController.code();
    assert!(response.entries.iter().all(|entry| entry.error_code == not_controller));
    // The appended records may still be committed. Until then they are not in the image.
    assert_eq!(status.applied, end);
}

/// Only a faulty or hostile follower fetches from there. The assertion that batches are committed as a whole once
/// stopped the leader's process.
#[test]
fn fetch_inside_batch_acknowledges_previous_batches() {
    let mut pair = Pair::active(two_voters());
    let end = pair.node.raft().log_end();
    let token = pair.ask(1, quotas(&["a", "b", "c", "d"]));
    pair.sync();
    let inside = |records: Offset| OffsetAndEpoch { offset: end.offset + records, ..end };
    pair.fetch(inside(1));
    assert_eq!(pair.node.status().high_watermark, Some(end.offset));
    pair.fetch(inside(3));
    assert_eq!(pair.node.status().high_watermark, Some(end.offset + 2));
    assert!(pair.response(token).is_none());
    pair.fetch_all();
    assert!(pair.response(token).is_some());
}

/// An ACL that denies access may be further down the log. With no ACLs applied, every user would be allowed.
#[test]
fn only_super_users_are_served_before_acls() {
    let mut config = two_voters();
    let peer = RequestContext::internal(0).principal;
    config.controller.authorizer = Some(AuthorizerConfig {
        super_users: vec![peer],
        allow_everyone_if_no_acl_found: true,
        ..Default::default()
    });
    let questions = [
        ControllerRequest::DescribeAcls(DescribeAclsRequest {
            resource_type_filter: 1,
            pattern_type_filter: 1,
            operation: 1,
            permission_type: 1,
            ..Default::default()
        }),
        ControllerRequest::DescribeQuorum(DescribeQuorumRequest::default()),
    ];
    let answers = |pair: &mut Pair, principal: Option<&str>| {
        questions.clone().map(|question| {
            let mut context = RequestContext::internal(1);
            if let Some(name) = principal {
                context.principal = Principal::user(name);
            }
            let token = pair.ask_as(context, question);
            pair.response(token).expect("the response comes at once").error_codes()[0]
        })
    };
    let too_early = ErrorCode::UnknownServerError.code();
    let mut pair = Pair::start(config.clone());
    assert_eq!(answers(&mut pair, Some("alice")), [too_early; 2]);
    assert!(!answers(&mut pair, None).contains(&too_early));
    assert!(!answers(&mut Pair::active(config), Some("alice")).contains(&too_early));
}

/// After a power cut, no controller has read its ACLs, and none could ever do so if they refused each other's votes.
#[test]
fn controllers_elect_a_leader_before_acls_are_read() {
    let mut config = two_voters();
    let user = Principal::user("controller");
    config.controller.authorizer = Some(AuthorizerConfig {
        controllers: vec![user.clone(), Principal::user("controller-2")],
        allow_everyone_if_no_acl_found: true,
        ..Default::default()
    });
    config.controller.own_login = Some(OwnLogin { user: user.clone(), scram: None });
    let acl = quorate_protocol::records::AccessControlEntryRecord {
        id: Uuid::from_u128(7),
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        pattern_type: 3,
        principal: "User:controller-3".into(),
        host: "*".into(),
        operation: 9,
        permission_type: 3,
        ..Default::default()
    };
    let mut on_disk = quorate_metadata::Image::empty();
    on_disk.apply(&acl.into()).expect("a valid ACL");
    config.controller.acls_on_disk = Some(on_disk);
    let mut pair = Pair::start(config);
    let mut refusal = |principal: Principal| {
        let context = RequestContext { principal, ..RequestContext::internal(1) };
        let token = pair.ask_as(context, ControllerRequest::Vote(VoteRequest::default()));
        let codes = pair.response(token).expect("the response comes at once").error_codes();
        codes.contains(&ErrorCode::UnknownServerError.code())
    };
    assert!(refusal(Principal::user("alice")));
    assert!(!refusal(user));
    assert!(!refusal(Principal::user("controller-2")));
    assert!(!refusal(Principal::user("controller-3")), "an ACL on the disk allows it");
}

/// A voter sends this request before it fetches a snapshot. Without a response it could never rejoin.
#[test]
fn cluster_action_is_enough_to_compare_quorums() {
    let mut config = two_voters();
    let super_users = vec![RequestContext::internal(0).principal];
    config.controller.authorizer = Some(AuthorizerConfig { super_users, ..Default::default() });
    let mut pair = Pair::active(config);
    let creation = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:controller".into(),
        host: "*".into(),
        operation: 9,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![creation], ..Default::default() };
    pair.ask_as(RequestContext::internal(3), request.into());
    pair.commit();
    let mut is_denied = |user: &str, has_tags: bool| {
        let mut partition = ask::PartitionData::default();
        if has_tags {
            partition.unknown_tags.insert(10_000, Default::default());
        }
        let topic = ask::TopicData { partitions: vec![partition], ..Default::default() };
        let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
        let context =
            RequestContext { principal: Principal::user(user), ..RequestContext::internal(2) };
        let token = pair.ask_as(context, request.into());
        let codes = pair.response(token).expect("the response comes at once").error_codes();
        codes.contains(&ErrorCode::ClusterAuthorizationFailed.code())
    };
    assert!(!is_denied("controller", true));
    assert!(is_denied("controller", false), "as in Kafka");
    assert!(is_denied("alice", true));
}

/// Each controller may have its own user. The leader learns them from the fetches, and forgets that of a removed voter.
#[test]
fn acl_that_denies_another_controllers_user_is_refused() {
    let mut config = two_voters();
    let [own, other] = ["controller-1", "controller-3"].map(Principal::user);
    config.controller.authorizer = Some(AuthorizerConfig {
        super_users: vec![RequestContext::internal(0).principal],
        allow_everyone_if_no_acl_found: true,
        ..Default::default()
    });
    config.controller.own_login = Some(OwnLogin { user: own, scram: None });
    let third = Uuid::from_u128(333);
    let voter = |(id, directory_id): (i32, _)| Voter {
        key: ReplicaKey { id: NodeId(id), directory_id },
        listeners: vec![Endpoint { name: "CONTROLLER".into(), host: format!("c{id}"), port: 1 }],
        kraft_version_range: (0, 1),
    };
    let voters = [(1, Some(config.raft.directory_id)), (2, None), (3, Some(third))].map(voter);
    let mut recovered = Recovered::nothing();
    recovered.raft.voters = vec![(None, VoterSet::new(voters))];
    recovered.raft.kraft_versions = vec![(None, 1)];
    let mut pair = Pair::start_on(recovered, config);
    pair.win();
    pair.commit();
    let context = |principal| RequestContext { principal, ..RequestContext::internal(3) };
    let epoch = pair.node.status().epoch;
    let fetch_of = |id| ControllerRequest::Fetch(fetch(id, 0, epoch, 0, -1));
    pair.ask_as(context(other.clone()), fetch_of(1));
    pair.ask_as(context(other), fetch_of(3));
    let forged = FetchRequest { replica_id: 3, ..Default::default() };
    pair.ask_as(context(Principal::user("forger")), ControllerRequest::Fetch(forged));
    // The first ACL on the cluster denies it to everybody else.
    let creation = AclCreation {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        resource_pattern_type: 3,
        principal: "User:controller-1".into(),
        host: "*".into(),
        operation: 9,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![creation], ..Default::default() };
    let token = pair.ask_as(context(Principal::user("admin")), request.clone().into());
    let Some(AnyResponse::CreateAcls(response)) = pair.response(token) else {
        panic!("it is refused at once")
    };
    let text = response.results[0].error_message.as_ref().expect("a reason").to_string();
    assert!(text.contains("First add User:controller-3 to super.users"), "{text}");

    let removal = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: 3,
        voter_directory_id: third,
        ..Default::default()
    };
    pair.ask(0, removal.into());
    // The leader waits until voter 2 has shown that it works.
    for _ in 0..3 {
        pair.fetch_all();
    }
    pair.commit();
    assert_eq!(pair.node.raft().voters().len(), 2);
    pair.ask_as(context(Principal::user("admin")), request.into());
    assert_eq!(pair.appends(), 1, "{:?}", pair.actions);
}

/// Voter 1 was offline for a long time. The leader has a thousand committed records, and its first response contains
/// one of them. The ACL that denies access to alice comes later.
#[test]
fn incomplete_acls_are_not_used() {
    let mut config = two_voters();
    let peer = RequestContext::internal(0).principal;
    config.controller.authorizer = Some(AuthorizerConfig {
        super_users: vec![peer],
        allow_everyone_if_no_acl_found: true,
        ..Default::default()
    });
    let mut pair = Pair::start(config);
    pair.follow(1);
    let asked = pair.actions.iter().find_map(|action| match action {
        Action::Send { rpc, request: AnyRequest::DescribeQuorum(_), .. } => Some(*rpc),
        _ => None,
    });
    let result = Ok(AnyResponse::DescribeQuorum(Default::default()));
    pair.step(Event::PeerAnswered { rpc: asked.expect("it asks for the voters first"), result });
    let rpc = loop {
        let sent = pair.actions.iter().find_map(|action| match action {
            Action::Send { rpc, request: AnyRequest::Fetch(_), .. } => Some(*rpc),
            _ => None,
        });
        match sent {
            Some(rpc) => break rpc,
            None => pair.time_out(),
        }
    };
    let record: MetadataRecord = FeatureLevelRecord {
        name: "metadata.version".into(),
        feature_level: 27,
        ..Default::default()
    }
    .into();
    let value = record.encode_framed(0).expect("encodable");
    let partition = fetch_response::PartitionData {
        high_watermark: 1000,
        current_leader: fetch_response::LeaderIdAndEpoch {
            leader_id: 2,
            leader_epoch: 1,
            ..Default::default()
        },
        records: Some(encode_data_batch(0, 1, 1_800_000_000_000, &[value])),
        ..Default::default()
    };
    let response = FetchResponse {
        responses: vec![fetch_response::FetchableTopicResponse {
            topic_id: Uuid::METADATA_TOPIC,
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    };
    pair.step(Event::PeerAnswered { rpc, result: Ok(AnyResponse::Fetch(response)) });
    pair.sync();
    assert_eq!(pair.node.status().applied, 1, "one of a thousand");
    let question = ControllerRequest::DescribeAcls(DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    });
    let mut context = RequestContext::internal(1);
    context.principal = Principal::user("alice");
    let token = pair.ask_as(context, question);
    let error = pair.response(token).expect("the response comes at once").error_codes()[0];
    assert_eq!(error, ErrorCode::UnknownServerError.code(), "the ACLs are not complete yet");
}

/// Every attempt fails while the disk is full.
#[test]
fn rejected_snapshot_is_logged_once_per_cause() {
    let mut pair = Pair::start(two_voters());
    let mut reject = |offset: Offset, what: &str| {
        let why = format!("{offset:020}-0000000001.checkpoint.part: {what}");
        pair.step(Event::SnapshotRejected { id: OffsetAndEpoch { offset, epoch: 1 }, why });
        pair.actions.iter().filter(|it| matches!(it, Action::Log { .. })).count()
    };
    assert_eq!(reject(100, "no space left on device"), 1);
    assert_eq!(reject(100, "no space left on device"), 0);
    assert_eq!(reject(250, "no space left on device"), 0, "a newer snapshot, the same cause");
    assert_eq!(reject(250, "damaged"), 1);
}

/// Nothing is committed for a while, and clients give up and ask again.
#[test]
fn responses_without_records_do_not_pile_up() {
    let mut pair = Pair::active(two_voters());
    pair.ask(1, quotas(&["a"]));
    let is_refused = |_: &usize| {
        let token = pair.ask(1, quotas(&[]));
        pair.response(token).is_some()
    };
    assert_eq!((1..10_000).find(is_refused), Some(5_000));
    pair.commit();
    pair.ask(1, quotas(&["b"]));
    assert_eq!(pair.appends(), 1);
}

#[test]
fn image_that_is_still_empty_does_not_allow_everyone() {
    let error = |on_disk: &quorate_metadata::Image, own_login| {
        let mut config = two_voters();
        config.controller.authorizer =
            Some(AuthorizerConfig { allow_everyone_if_no_acl_found: true, ..Default::default() });
        (config.controller.acls_on_disk, config.controller.own_login) =
            (Some(on_disk.clone()), own_login);
        let mut pair = Pair::start(config);
        let token = pair.ask(1, ControllerRequest::Vote(VoteRequest::default()));
        pair.response(token).unwrap().error_codes()[0]
    };
    let mut image = quorate_metadata::Image::empty();
    assert_eq!(error(&image, None), ErrorCode::UnknownServerError.code(), "a new disk");
    let denied = quorate_protocol::records::AccessControlEntryRecord {
        resource_type: 4,
        resource_name: "kafka-cluster".into(),
        pattern_type: 3,
        principal: "User:*".into(),
        host: "*".into(),
        operation: 9,
        permission_type: 2,
        ..Default::default()
    };
    image.apply(&denied.into()).unwrap();
    let own = OwnLogin { user: RequestContext::internal(1).principal, scram: None };
    assert_eq!(error(&image, Some(own)), ErrorCode::ClusterAuthorizationFailed.code());
}
