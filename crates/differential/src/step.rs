//! Sends one request to both controllers, and compares everything that results from it.

use crate::accepted::{Accepted, What, accepted, with_stray_elr};
use crate::compare::{Answer, is_of_quorum, shown_record};
use crate::generate::Step;
use crate::lag::{LAG, is_published};
use crate::log::Located;
use crate::pair::{Both, Pair};
use crate::releases::align;
use crate::rules::without_words;
use crate::{Difference, Side};
use quorate_base::NodeId;
use quorate_interop::{KafkaVersion, TestResult};
use quorate_metadata::Image;
use quorate_protocol::messages::delete_topics_request::DeleteTopicState;
use quorate_protocol::messages::{
    BrokerHeartbeatRequest, DeleteTopicsRequest, UnregisterBrokerRequest,
};
use quorate_protocol::{AnyRequest, AnyResponse, ErrorCode, KStr};
use std::time::Instant;

/// How long one log may take to contain as many new records as the other.
const LAG_MS: i32 = 2_000;

impl Pair {
    /// Runs the steps on both sides, up to the first difference.
    pub(crate) fn steps(
        &mut self,
        (java, ours): Both<Vec<Step>>,
    ) -> TestResult<Option<Difference>> {
        for (java, ours) in java.into_iter().zip(ours) {
            if let AnyRequest::BrokerRegistration(it) = &java.request {
                self.forget_broker(it.broker_id)?;
            }
            if let AnyRequest::BrokerHeartbeat(it) = &java.request
                && let Some(broker) = self.java.image().cluster.broker(NodeId(it.broker_id))
                && broker.in_controlled_shutdown
            {
                self.repeat_beats()?;
            }
            let beats = (java.request.clone(), ours.request.clone());
            if let Some(difference) = self.step(java, ours)? {
                return Ok(Some(difference));
            }
            if self.parted {
                break;
            }
            if let (AnyRequest::BrokerHeartbeat(java), AnyRequest::BrokerHeartbeat(ours)) = beats
                && let Some(broker) = self.java.image().cluster.broker(NodeId(java.broker_id))
                && broker.epoch == java.broker_epoch
            {
                self.beats.insert(java.broker_id, (java, ours));
            }
        }
        Ok(None)
    }

    /// Repeats the last heartbeat of every active broker. A broker may shut down once all active brokers have read the
    /// reason from the log. But when Kafka writes a record about an active broker, it forgets how far that broker has
    /// read, until its next heartbeat (docs/differences.md).
    fn repeat_beats(&mut self) -> TestResult<()> {
        let beat = |said: &BrokerHeartbeatRequest| {
            AnyRequest::BrokerHeartbeat(BrokerHeartbeatRequest {
                broker_id: said.broker_id,
                broker_epoch: said.broker_epoch,
                current_metadata_offset: said.current_metadata_offset,
                ..Default::default()
            })
        };
        for (java, ours) in self.beats.clone().into_values() {
            let broker = self.java.image().cluster.broker(NodeId(java.broker_id));
            if broker.is_some_and(|it| it.is_active() && it.epoch == java.broker_epoch) {
                self.java.send(&beat(&java))?;
                self.ours.send(&beat(&ours))?;
            }
        }
        self.new_records(false).map(drop)
    }

    /// Unregisters a broker that has shut down, before it registers again. Otherwise Kafka refuses the registration
    /// until the old session times out, and Quorate does not (docs/differences.md). In 3.9 a fenced broker has no
    /// session, so it can register at once.
    fn forget_broker(&mut self, broker_id: i32) -> TestResult<()> {
        let broker = self.java.image().cluster.broker(NodeId(broker_id));
        let is_free =
            self.rules.kafka == KafkaVersion::V3_9_1 && broker.is_some_and(|it| it.fenced);
        if !self.gone.remove(&broker_id) && !is_free {
            return Ok(());
        }
        let request = UnregisterBrokerRequest { broker_id, ..Default::default() };
        self.housekeep(&AnyRequest::UnregisterBroker(request))
    }

    /// Sends a request to both without comparing the responses.
    fn housekeep(&mut self, request: &AnyRequest) -> TestResult<()> {
        self.java.send(request)?;
        self.ours.send(request)?;
        self.new_records(false).map(drop)
    }

    fn step(&mut self, mut java: Step, mut ours: Step) -> TestResult<Option<Difference>> {
        let before = self.java.image().clone();
        let mut answers =
            (self.java.ask(&mut java, &self.versions)?, self.ours.ask(&mut ours, &self.versions)?);
        self.tally.count(&java, &answers.0);
        let request = self.java.names.translate(&shown_request(&java));
        if self.trace {
            println!("{}\n  java:    {:?}\n  quorate: {:?}", request, answers.0, answers.1);
        }
        let difference = |what: &str, java, ours| {
            Some(Difference { what: what.to_owned(), request: request.clone(), java, ours })
        };
        if java.damage.is_some() && is_stricter(&answers) {
            // Quorate is stricter than Kafka here (docs/differences.md, Input). Kafka may even have changed something.
            self.parted = !self.java.read_log(0)?.is_empty();
            return Ok(None);
        }
        if let (AnyRequest::BrokerHeartbeat(asked), Some(AnyResponse::BrokerHeartbeat(it))) =
            (&java.request, answers.0.response())
            && it.should_shut_down
        {
            self.gone.insert(asked.broker_id);
        }
        let mut records = match self.new_records(java.places) {
            Ok(records) => records,
            // A damaged quorum request can name another leader, and then both controllers follow that one.
            Err(_) if java.damage.is_some() && is_of_quorum(java.request.api_key()) => {
                return self.part("both were told of another leader");
            }
            // A controller that resigned refuses a fetch with its old epoch.
            Err(failure) => {
                let answers = (format!("{:?}", answers.0), format!("{:?}", answers.1));
                let fates = Difference::controller_stopped(&failure.to_string());
                return Ok(difference(&fates.what, answers.0, answers.1));
            }
        };
        let mut shown = self.shown(&answers, None);
        let start = Instant::now();
        while shown.0 != shown.1 && is_published(java.request.api_key()) && start.elapsed() < LAG {
            answers.0 = self.java.ask(&mut java, &self.versions)?;
            shown = self.shown(&answers, None);
        }
        if (shown.0 != shown.1 || records.0 != records.1)
            && let Some(accepted) = accepted(&java.request, &before)
        {
            let What::Topics(topics) = &accepted.what else { return self.part(accepted.reason) };
            shown = self.shown(&answers, Some(&accepted));
            self.tally.pass(accepted.reason);
            self.let_pass(topics, &before, &mut records)?;
        }
        let strays = with_stray_elr(self.java.image());
        if !strays.is_empty() {
            self.tally.pass("Kafka keeps a removed replica in the ELR");
            self.let_pass(&strays, &before, &mut records)?;
        }
        if is_over_quota(&answers.0) != is_over_quota(&answers.1) {
            // Quotas depend on time, and the two did not get the request at the same moment.
            return self.part("a quota of changes was exceeded on one side only");
        }
        let (bare_java, words_java) = without_words(&shown.0);
        let (bare_ours, words_ours) = without_words(&shown.1);
        if bare_java != bare_ours {
            if matches!(answers.0, Answer::Nothing) || matches!(answers.1, Answer::Nothing) {
                return Ok(difference("answers (one has none)", shown.0, shown.1));
            }
            return Ok(difference("answers", shown.0, shown.1));
        }
        for (java_words, our_words) in words_java.into_iter().zip(words_ours) {
            if without_numbers(&java_words) != without_numbers(&our_words) {
                let api = java.request.api_key().name().to_owned();
                let key = (without_numbers(&java_words), without_numbers(&our_words));
                self.words.entry(key).or_insert((api, 0)).1 += 1;
            }
        }
        if records.0 != records.1 {
            let shown = (format!("{:#?}", records.0), format!("{:#?}", records.1));
            return Ok(difference("records", shown.0, shown.1));
        }
        Ok(None)
    }

    /// Stops the comparison until the next reset, without reporting a difference.
    fn part(&mut self, why: &'static str) -> TestResult<Option<Difference>> {
        self.tally.pass(why);
        self.parted = true;
        Ok(None)
    }

    fn shown(&self, answers: &Both<Answer>, accepted: Option<&Accepted>) -> Both<String> {
        let (mut java, mut ours) = answers.clone();
        if self.rules.kafka != KafkaVersion::V4_4_0 {
            align(&mut java, &mut ours);
        }
        let java = java.shown(&self.java.names, &self.rules, accepted);
        (java, ours.shown(&self.ours.names, &self.rules, accepted))
    }

    /// Removes the accepted topics from the comparison: drops their records and deletes the topics on both sides.
    fn let_pass(
        &mut self,
        topics: &[KStr],
        before: &Image,
        records: &mut Both<Vec<String>>,
    ) -> TestResult<()> {
        for topic in topics.iter().filter_map(|name| before.topics.by_name(name)) {
            let id = self.java.names.translate(&topic.id.to_string());
            records.0.retain(|it| !it.contains(&id));
            records.1.retain(|it| !it.contains(&id));
        }
        let by_name =
            |name: &_| DeleteTopicState { name: Some(Clone::clone(name)), ..Default::default() };
        let request = DeleteTopicsRequest {
            topics: topics.iter().map(by_name).collect(),
            timeout_ms: 30_000,
            ..Default::default()
        };
        self.housekeep(&AnyRequest::DeleteTopics(request))
    }

    /// Reads the new records of both logs. They are sorted, because Kafka takes some of them from a hash map.
    fn new_records(&mut self, places: bool) -> TestResult<Both<Vec<String>>> {
        let (mut java, mut ours) = (self.java.read_log(0)?, self.ours.read_log(0)?);
        if java.len() < ours.len() {
            java.extend(self.java.read_log(LAG_MS)?);
        } else if ours.len() < java.len() {
            ours.extend(self.ours.read_log(LAG_MS)?);
        }
        self.java.catch_up(&java, &self.versions)?;
        let mut java = shown_all(&java, &self.java, places);
        let mut ours = shown_all(&ours, &self.ours, places);
        java.sort();
        ours.sort();
        Ok((java, ours))
    }
}

fn is_over_quota(answer: &Answer) -> bool {
    let refused = ErrorCode::ThrottlingQuotaExceeded.code();
    answer.response().is_some_and(|it| it.error_codes().contains(&refused))
}

fn is_stricter((java, ours): &Both<Answer>) -> bool {
    match ours {
        Answer::Closed => !matches!(java, Answer::Closed),
        Answer::Refused(_) => !matches!(java, Answer::Refused(_)),
        _ => false,
    }
}

fn shown_all(records: &[Located], side: &Side, places: bool) -> Vec<String> {
    let shown =
        |(_, record, version): &Located| shown_record(record, *version, &side.names, places);
    records.iter().map(shown).collect()
}

fn shown_request(step: &Step) -> String {
    let mut text = format!("v{} {:?}", step.version, step.request);
    if let Some(user) = &step.user {
        text = format!("as {user}: {text}");
    }
    if let Some(damage) = &step.damage {
        text = format!("{damage:?} of {text}");
    }
    text
}

/// Replaces numbers in messages, because offsets and epochs differ between the logs.
fn without_numbers(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars() {
        if !c.is_ascii_digit() {
            out.push(c);
        } else if !out.ends_with('#') {
            out.push('#');
        }
    }
    out
}
