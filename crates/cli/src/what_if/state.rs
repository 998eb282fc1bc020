//! The cluster that `quorate what-if` asks about: a running quorum, or a directory.

use super::Answer;
use crate::args::Parsed;
use crate::assumptions::NamedBrokers;
use crate::command_config::client_options;
use crate::failure::Failure;
use crate::quorum::observe::{confirm_stop, observe};
use crate::quorum::questions::check_stop;
use crate::quorum::raise::{may_alter, validate};
use crate::quorum::several::check_one_cluster;
use crate::shadow::arguments::Bootstrap;
use quorate_base::{NodeId, OffsetAndEpoch};
use quorate_client::{LiveImage, LiveOptions, Options, Quorum};
use quorate_inspect::{InspectOptions, inspect};
use quorate_metadata::Image;
use quorate_ops::stop_node::{doubtful_brokers, own_brokers, voters_are_known};
use quorate_ops::what_if::{InvalidQuestion, Upgrade, UpgradeQuorum};
use quorate_ops::{ObservedQuorum, stop_controller};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// Timeout for requests to the quorum.
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long another controller may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The cluster state that the questions are about.
pub(super) struct State {
    pub image: Image,
    pub at: OffsetAndEpoch,
    /// `None` if the metadata was read from a directory.
    pub quorum: Option<ObservedQuorum>,
    is_static: bool,
    client: Options,
    /// The running quorum, and when its observation began.
    live: Option<(Quorum, Instant)>,
    pub brokers: NamedBrokers,
}

impl State {
    pub fn load(args: &Parsed) -> Result<State, Failure> {
        match (Bootstrap::unless(args, args.has("dir"))?, args.value("dir")) {
            (Some(bootstrap), None) => {
                let client = client_options(args, &bootstrap.addresses, LiveOptions::client())?;
                State::of_quorum(&bootstrap, client)
            }
            (None, Some(dir)) => State::of_directory(Path::new(dir)),
            (None, None) => Err(Failure::usage("one of --bootstrap and --dir is needed")),
            (Some(_), Some(_)) => {
                Err(Failure::usage("--dir cannot be used with --bootstrap or --cluster"))
            }
        }
    }

    fn of_quorum(bootstrap: &Bootstrap, client: Options) -> Result<State, Failure> {
        let addresses = bootstrap.controllers(&client);
        let mut live = LiveImage::new(LiveOptions::anonymous(addresses.clone(), client.clone()));
        live.catch_up(TIMEOUT)?;
        let client = Options { connect_timeout: CONNECT_TIMEOUT, ..client };
        let brokers = NamedBrokers::of(bootstrap, &addresses, &client);
        let quorum = Quorum::new(addresses, client.clone(), TIMEOUT);
        let began = Instant::now();
        let observed = observe(&quorum)?;
        check_one_cluster(&quorum, &observed.cluster_id)?;
        Ok(State {
            image: live.image().clone(),
            at: live.applied(),
            is_static: observed.is_static(),
            quorum: Some(observed),
            client,
            live: Some((quorum, began)),
            brokers,
        })
    }

    fn of_directory(dir: &Path) -> Result<State, Failure> {
        let found = inspect(&InspectOptions::of(dir));
        let is_cut_short = found.is_image_cut_short();
        let Some(loaded) = found.log.image else {
            return Err(Failure::failed(format!(
                "no metadata can be read from {}; `quorate fsck` says why",
                dir.display()
            )));
        };
        if is_cut_short {
            return Err(Failure::failed(format!(
                "the log in {} can be read only up to {}, so the answer would ignore later changes; `quorate fsck` says why",
                dir.display(),
                loaded.at
            )));
        }
        let is_static = found.log.kraft_version == 0;
        Ok(State {
            image: loaded.image,
            at: loaded.at,
            quorum: None,
            is_static,
            client: Options::default(),
            live: None,
            brokers: NamedBrokers::default(),
        })
    }

    pub fn leaders_min_insync_replicas(&self) -> Option<i32> {
        self.quorum.as_ref()?.min_insync_replicas()
    }

    /// A sentence for each broker that may not work, although the metadata says so.
    pub fn doubts(&self) -> impl Iterator<Item = String> {
        let doubtful = self.quorum.iter().flat_map(|it| doubtful_brokers(it, &self.image));
        doubtful.map(|id| {
            format!("this assumes that broker {id} works, but it has just ended, started, or stopped fetching")
        })
    }

    /// Only the leader knows whether all voters have reported to it. `None` if it could not be asked.
    pub fn ask_leader(&self, upgrade: &Upgrade) -> Option<Result<(), String>> {
        let mut described = self.live.as_ref()?.0.describe().ok()?;
        let levels = upgrade.changes.iter().map(|(name, (_, level))| (name.as_str(), *level));
        may_alter(&mut described).then(|| validate(&mut described, levels))?
    }

    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.quorum.iter().flat_map(|it| it.voters.keys().copied())
    }

    pub fn voting(&self) -> UpgradeQuorum {
        let silent = self.quorum.iter().flat_map(|quorum| {
            let others = quorum.voters.values().filter(|it| it.key.id != quorum.leader_id);
            others.filter(|it| !it.fetched_within(quorum.fetch_timeout())).map(|it| it.key.id)
        });
        let (voters, silent) = (self.voters().collect(), silent.collect());
        UpgradeQuorum { voters, is_static: self.is_static, silent }
    }

    /// These nodes, and whatever stops with them: the broker and the controller of a combined node stop together.
    pub fn with_other_halves(&self, ids: &[NodeId]) -> Vec<NodeId> {
        let combined = self.quorum.iter().flat_map(|it| own_brokers(it, &it.reports));
        let stopped = combined.filter(|(one, other)| ids.contains(one) || ids.contains(other));
        let halves = stopped.flat_map(|(one, other)| [one, other]).filter(|it| !ids.contains(it));
        let known = halves.filter(|it| self.is_broker(*it) || self.is_controller(*it));
        ids.iter().copied().chain(known).collect()
    }

    /// Judges the voters that leave with these brokers, as parts of combined nodes.
    pub fn add_leaving_voters(&self, answer: &mut Answer, brokers: &[NodeId]) {
        let mut leaving = self.with_other_halves(brokers);
        leaving.retain(|id| self.voters().any(|it| it == *id));
        let (Some(observed), Some(first)) = (&self.quorum, leaving.first()) else { return };
        let mut rest = stop_controller(observed, *first);
        rest.caught_up.retain(|id| !leaving.contains(id));
        answer.json["leaving_voters"] = json!(leaving);
        answer.text += &format!(
            "the voters {leaving:?} leave with them. First add others, and remove these with `quorate quorum remove-controller`\n"
        );
        if !rest.keeps_majority() {
            answer.fine = false;
            answer.text += "BLOCKED: without these voters, the quorum has no majority\n";
        }
    }

    pub fn answer_for_controller(&self, id: NodeId) -> Result<Answer, InvalidQuestion> {
        let unknown = || {
            InvalidQuestion("the quorum's voters are not known; ask a running quorum".to_owned())
        };
        let (observed, (quorum, began)) =
            self.quorum.as_ref().zip(self.live.as_ref()).ok_or_else(unknown)?;
        let mut answer = Answer::of_controller(&stop_controller(observed, id));
        let verdict = check_stop(observed, &self.client, id).and(voters_are_known(observed, id));
        if let Err(why) = verdict.and_then(|()| confirm_stop(quorum, (observed, *began), id)) {
            answer.fine = false;
            answer.text += &format!("BUT DO NOT STOP IT NOW: {why}\n");
            answer.json["obstacle"] = json!(why);
        }
        Ok(answer)
    }

    /// Voters, and controllers that registered (metadata.version 3.7 and later).
    pub fn is_controller(&self, id: NodeId) -> bool {
        let voters: Vec<NodeId> = self.voters().collect();
        let is_registered = self.image.cluster.controller(id).is_some();
        voters.contains(&id)
            || (is_registered && !quorate_controller::is_replaced(&self.image, &voters, id))
    }

    pub fn is_broker(&self, id: NodeId) -> bool {
        self.image.cluster.broker(id).is_some()
    }

    /// A broker reads the metadata too. To call it "a controller without a vote" would sound as if it
    /// could be stopped without harm.
    pub fn check_controller(&self, id: NodeId) -> Result<(), InvalidQuestion> {
        if self.quorum.is_none() || self.is_controller(id) {
            return Ok(());
        }
        Err(InvalidQuestion(match self.is_broker(id) {
            true => format!(
                "node {id} is a broker, not a controller; `--stop {id}` shows what stopping it does"
            ),
            false => self.unknown(id),
        }))
    }

    pub fn unknown(&self, id: NodeId) -> String {
        let brokers: Vec<NodeId> = self.image.cluster.brokers().map(|it| it.id).collect();
        let registered = self.image.cluster.controllers().map(|it| it.id);
        let controllers: BTreeSet<NodeId> = self.voters().chain(registered).collect();
        format!(
            "no node has the id {id}; the brokers are {brokers:?}, the controllers {controllers:?}"
        )
    }
}

#[test]
fn old_observation_is_confirmed_with_the_leader() {
    let observed = ObservedQuorum {
        cluster_id: "a".to_owned(),
        leader_id: NodeId(1),
        leader_epoch: 1,
        high_watermark: None,
        clock_ahead_ms: None,
        finalized: Default::default(),
        voters: Default::default(),
        observers: Vec::new(),
        controllers: Default::default(),
        reports: Default::default(),
    };
    let gone = Quorum::new(vec!["127.0.0.1:1".to_owned()], Options::default(), Duration::ZERO);
    let began = Instant::now().checked_sub(Duration::from_secs(10)).expect("the machine has run");
    let state = State {
        image: Image::empty(),
        at: OffsetAndEpoch::default(),
        quorum: Some(observed),
        is_static: false,
        client: Options::default(),
        live: Some((gone, began)),
        brokers: NamedBrokers::default(),
    };
    let answer = state.answer_for_controller(NodeId(2)).expect("a valid question");
    assert!(!answer.fine && answer.text.contains("during this check"), "{}", answer.text);
}
