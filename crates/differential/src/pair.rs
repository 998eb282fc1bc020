//! One Kafka controller and one Quorate controller that get the same requests.

use crate::compare::shown_record;
use crate::faults::known_fault;
use crate::generate::{Gen, Scope, Step, Versions};
use crate::reset::{Levels, is_kept};
use crate::rules::Rules;
use crate::side::Side;
use crate::{Difference, Tally};
use quorate_base::{NodeId, Prng};
use quorate_interop::{Cluster, Controller, Failure, KafkaVersion, TestResult};
use quorate_protocol::messages::BrokerHeartbeatRequest;
use quorate_protocol::{AnyRequest, ApiKey};
use std::collections::{BTreeMap, BTreeSet};

/// One in this many seeds may contain requests that cannot be undone. Both controllers have to be replaced afterwards.
const LASTING_ONE_IN: u64 = 12;

/// Both running controllers.
#[derive(Debug)]
pub struct Pair {
    pub(crate) java: Side,
    pub(crate) ours: Side,
    pub(crate) rules: Rules,
    release_version: String,
    /// The API versions that both support.
    pub versions: Versions,
    levels: Levels,
    /// Pairs of messages with different wording, with the API and how often they occurred.
    pub words: BTreeMap<(String, String), (String, u32)>,
    /// Counts the requests so far.
    pub tally: Tally,
    /// Whether to print every request and its responses.
    pub trace: bool,
    /// True if the comparison has to stop until the next reset, for example because Kafka accepted a damaged request
    /// that Quorate refused.
    pub parted: bool,
    /// Brokers whose shutdown the controllers have allowed.
    pub(crate) gone: BTreeSet<i32>,
    /// The last heartbeat of each broker.
    pub(crate) beats: BTreeMap<i32, Both<BrokerHeartbeatRequest>>,
}

/// A value of each side: Kafka's and Quorate's.
pub(crate) type Both<T> = (T, T);

impl Pair {
    /// Formats and starts both controllers.
    pub fn start(kafka: KafkaVersion, release_version: Option<&str>) -> TestResult<Pair> {
        let release_version = release_version.unwrap_or(kafka.release_version()).to_owned();
        let side = |name, controller| {
            let mut builder = Cluster::builder(&format!("differential-{name}"))
                .controller(controller)
                .release_version(&release_version);
            for (key, value) in SETTINGS {
                builder = builder.controller_property(key, value);
            }
            Side::start(name, builder.format()?)
        };
        let java = side("java", Controller::Java(kafka))?;
        let ours = side("quorate", Controller::Quorate)?;
        let theirs = java.versions();
        let mut versions = ours.versions();
        versions.retain(|api, (oldest, newest)| {
            let Some((from, to)) = theirs.get(api) else { return false };
            (*oldest, *newest) = ((*oldest).max(*from), (*newest).min(*to));
            oldest <= newest
        });
        let levels = java.levels();
        let mut pair = Pair {
            java,
            ours,
            rules: Rules { kafka },
            release_version,
            versions,
            levels,
            words: Default::default(),
            tally: Tally::default(),
            trace: false,
            parted: false,
            gone: BTreeSet::new(),
            beats: BTreeMap::new(),
        };
        if pair.ours.levels() != pair.levels {
            let (java, ours) = (&pair.levels, pair.ours.levels());
            return Err(Failure(format!("formatted at {java:?} and {ours:?}")));
        }
        pair.java.begin();
        pair.ours.begin();
        Ok(pair)
    }

    /// Replaces both controllers with new ones, and keeps the counters.
    pub fn restart(&mut self) -> TestResult<()> {
        let mut fresh = Pair::start(self.rules.kafka, Some(&self.release_version))?;
        fresh.trace = self.trace;
        fresh.tally = std::mem::take(&mut self.tally);
        fresh.words = std::mem::take(&mut self.words);
        std::mem::replace(self, fresh).stop();
        Ok(())
    }

    /// Whether a request had an effect that cannot be undone, so that both have to be replaced.
    pub fn is_marked(&self) -> bool {
        !self.versions.contains_key(&ApiKey::UnregisterController)
            && self.java.image().cluster.controllers().count() > 1
    }

    /// Removes all metadata from both. After an error, both have to be replaced.
    pub fn reset(&mut self) -> TestResult<()> {
        self.parted = false;
        self.gone.clear();
        self.beats.clear();
        let scope = self.scope();
        self.java.reset(&self.levels, &self.versions, scope)?;
        self.ours.reset(&self.levels, &self.versions, scope)?;
        if let Some(difference) = self.compare_images("after the reset") {
            return Err(Failure(difference.to_string()));
        }
        let left = self.java.image();
        let configs =
            || left.configs.iter().filter(|(it, of)| !of.keys().all(|name| is_kept(it, name)));
        let counts = [
            left.topics.topic_count(),
            left.cluster.broker_count(),
            // The controller's own registration stays.
            left.cluster.controllers().count() - 1,
            left.acls.len(),
            configs().count(),
            left.client_quotas.iter().count(),
            left.scram.iter().count(),
            left.delegation_tokens.iter().count(),
        ];
        if counts != [0; 8] {
            let what = "topics, brokers, controllers, ACLs, configs, quotas, credentials, tokens";
            let config = configs().next();
            return Err(Failure(format!("{counts:?} {what} are left after the reset; {config:?}")));
        }
        if self.java.levels() != self.levels {
            return Err(Failure(format!("levels after the reset: {:?}", self.java.levels())));
        }
        Ok(())
    }

    /// Registers some brokers, activates most of them, and creates some topics.
    pub fn prepare(&mut self, seed: u64) -> TestResult<Option<Difference>> {
        let mut prng = Prng::new(seed);
        let brokers = 2 + prng.below(4) as i32;
        for id in 1..=brokers {
            let made = self.both(&prng, |it| {
                Some(AnyRequest::BrokerRegistration(it.good_registration(id, 0)))
            });
            if let Some(difference) = self.steps(made)? {
                return Ok(Some(difference));
            }
            prng.next_u64();
        }
        // Without brokers, most requests would only get the same error.
        if self.java.image().cluster.broker_count() != brokers as usize {
            return Err(Failure::new("no broker can register: nothing would be compared"));
        }
        let serving = brokers - prng.below(2) as i32;
        for id in 1..=serving {
            let made = self.both(&prng, |it| {
                let broker = it.image.cluster.broker(NodeId(id))?;
                Some(AnyRequest::BrokerHeartbeat(it.good_heartbeat(broker)))
            });
            if let Some(difference) = self.steps(made)? {
                return Ok(Some(difference));
            }
        }
        let made = self.both(&prng, |it| Some(it.good_topics()));
        self.steps(made)
    }

    /// Runs operation `index` of a seed on both.
    pub fn operation(&mut self, seed: u64, index: u64) -> TestResult<Option<Difference>> {
        let prng = Prng::new(Prng::new(seed.wrapping_mul(1_000_003) ^ index).next_u64());
        let lasting = seed.is_multiple_of(LASTING_ONE_IN);
        let made = self.made(&prng, |it| {
            it.scope.lasting = lasting;
            it.operation()
        });
        self.steps(made)
    }

    /// Makes a request for each side. `make` returns `None` if the metadata lacks what the request needs.
    fn both(
        &self,
        prng: &Prng,
        make: impl Fn(&mut Gen<'_>) -> Option<AnyRequest>,
    ) -> Both<Vec<Step>> {
        self.made(prng, |it| {
            let request = make(it);
            request.into_iter().map(|request| Step::plain(request, it.versions)).collect()
        })
    }

    fn made(&self, prng: &Prng, make: impl Fn(&mut Gen<'_>) -> Vec<Step>) -> Both<Vec<Step>> {
        let scope = self.scope();
        let java = make(&mut self.java.gen_with(prng.clone(), &self.versions, scope));
        let ours = make(&mut self.ours.gen_with(prng.clone(), &self.versions, scope));
        (java, ours)
    }

    fn scope(&self) -> Scope {
        Scope { kafka: self.rules.kafka, lasting: false }
    }

    /// The known bug that made Kafka's controller resign, if its log shows one.
    pub fn known_fault(&self) -> Option<&'static str> {
        known_fault(&self.java.said())
    }

    /// Compares the images that both logs have built.
    pub fn compare_images(&self, when: &str) -> Option<Difference> {
        let shown = |side: &Side| {
            let records = side.image().to_records().filter(|(record, _)| !is_own(record));
            let mut all: Vec<String> = records
                .map(|(it, version)| shown_record(&it, version, &side.names, false))
                .collect();
            all.sort();
            all
        };
        let (java, ours) = (shown(&self.java), shown(&self.ours));
        if java == ours {
            return None;
        }
        let only = |these: &[String], those: &[String]| {
            let only: Vec<&String> = these.iter().filter(|it| !those.contains(it)).collect();
            format!("{only:#?}")
        };
        Some(Difference {
            what: format!("images {when}"),
            request: String::new(),
            java: only(&java, &ours),
            ours: only(&ours, &java),
        })
    }

    /// Stops both and removes their files.
    pub fn stop(self) {
        self.java.stop();
        self.ours.stop();
    }

    /// Stops both and keeps their files. Returns their paths.
    pub fn keep(self) -> String {
        format!("{} and {}", self.java.keep(), self.ours.keep())
    }
}

/// Whether a controller writes this record by itself.
fn is_own(record: &quorate_protocol::MetadataRecord) -> bool {
    use quorate_protocol::MetadataRecord as M;
    matches!(record, M::RegisterController(it) if it.controller_id == 3000)
        || matches!(record, M::ProducerIds(_))
}

/// Settings that prevent all changes caused by timers.
const SETTINGS: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("broker.session.timeout.ms", "3600000"),
    ("auto.leader.rebalance.enable", "false"),
    ("metadata.max.idle.interval.ms", "0"),
    ("metadata.log.max.snapshot.interval.ms", "0"),
    ("unclean.leader.election.interval.ms", "3600000"),
    ("delegation.token.secret.key", "differential"),
    ("controller.quorum.append.linger.ms", "0"),
];
