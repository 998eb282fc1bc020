//! The reason why a broker cannot register. The response to a broker has no field for it, so operators can find it only
//! in the log and the audit log.

use crate::LogLevel;
use quorate_base::{Incident, NodeId, Time};
use quorate_protocol::ErrorCode;
use quorate_protocol::features::{Feature, level_name};
use quorate_protocol::messages::BrokerRegistrationRequest;
use quorate_protocol::messages::broker_registration_request::Feature as BrokerSupports;
use quorate_protocol::releases::{oldest_release, release_of};
use std::collections::BTreeMap;
use std::time::Duration;

/// A broker retries for a minute by default. The same reason is logged once in this time.
const AGAIN: Duration = Duration::from_secs(60);
/// The reasons are kept for at most this many brokers.
const BROKERS_MAX: usize = 256;
/// The most lines for all brokers in [`AGAIN`].
const LINES_MAX: usize = 2 * BROKERS_MAX;

/// A rejected registration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedRegistration {
    /// The error in the response.
    pub error: ErrorCode,
    /// What is wrong, with ids, and what to do.
    pub why: String,
}

impl RefusedRegistration {
    pub(crate) fn new(error: ErrorCode, why: impl Into<String>) -> RefusedRegistration {
        RefusedRegistration { error, why: why.into() }
    }

    /// The broker does not support the level of one or more features.
    pub(crate) fn features(given: &[BrokerSupports], misfits: &[Misfit]) -> RefusedRegistration {
        let newest = given.iter().find(|it| it.name == Feature::MetadataVersion.name());
        let release = newest.and_then(|it| release_of(it.max_supported_version));
        let release = release.map_or_else(
            || "a release that this controller does not know".to_owned(),
            |release| format!("Kafka {release}"),
        );
        let all: Vec<String> = misfits.iter().map(Misfit::text).collect();
        let levels =
            misfits.iter().filter_map(|it| Some((Feature::from_name(&it.feature)?, it.level)));
        let needed = oldest_release(levels);
        let why = format!(
            "it is of {release}, and {}. Brokers of Kafka {needed} or newer can register: upgrade this broker. The \
             level of a running cluster can hardly be lowered; to keep older brokers, format a new cluster with \
             --release-version",
            all.join("; ")
        );
        RefusedRegistration::new(ErrorCode::UnsupportedVersion, why)
    }

    /// A broker that returns before its last session has ended retries until it has, so that is normal.
    fn level(&self) -> LogLevel {
        match self.error {
            ErrorCode::DuplicateBrokerRegistration => LogLevel::Info,
            _ => LogLevel::Incident(Incident::BrokerRejected),
        }
    }

    fn text(&self, broker: NodeId) -> String {
        format!("broker {broker} cannot register ({}): {}", self.error.name(), self.why)
    }
}

/// A feature whose finalized level a broker does not support.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Misfit {
    pub(crate) feature: String,
    pub(crate) level: i16,
    /// The lowest and the highest level that the broker supports.
    pub(crate) accepted: (i16, i16),
}

impl Misfit {
    fn text(&self) -> String {
        let Misfit { feature, level, accepted: (min, max) } = self;
        let shown = |level: i16| match level_name(level) {
            Some(name) if feature == Feature::MetadataVersion.name() => format!("{level} ({name})"),
            _ => level.to_string(),
        };
        format!(
            "the cluster has {feature} {}, and it supports {} to {}",
            shown(*level),
            shown(*min),
            shown(*max)
        )
    }
}

/// The last logged reason per broker, so that a broker that retries every second does not fill the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct RefusedBrokers {
    last: BTreeMap<NodeId, (String, Time)>,
    /// Since when lines are counted, and their number. A sender can make each reason a new one.
    lines: (Time, usize),
}

impl RefusedBrokers {
    /// The line for the log, if one is due.
    pub(crate) fn line(
        &mut self,
        request: &BrokerRegistrationRequest,
        refused: &RefusedRegistration,
        now: Time,
    ) -> Option<(LogLevel, String)> {
        let broker = NodeId(request.broker_id);
        let text = refused.text(broker);
        let is_old = |at: Time| now.since(at) >= AGAIN;
        if self.last.get(&broker).is_some_and(|(last, at)| *last == text && !is_old(*at)) {
            return None;
        }
        if is_old(self.lines.0) {
            self.lines = (now, 0);
        }
        if self.lines.1 >= LINES_MAX {
            return None;
        }
        self.lines.1 += 1;
        let text = match self.lines.1 {
            LINES_MAX => format!("{text}. More refusals in this minute are not logged"),
            _ => text,
        };
        if self.last.len() >= BROKERS_MAX {
            self.last.retain(|_, (_, at)| !is_old(*at));
        }
        if self.last.len() < BROKERS_MAX {
            self.last.insert(broker, (text.clone(), now));
        }
        Some((refused.level(), text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_brokers_do_not_fill_the_log() {
        let mut refused_brokers = RefusedBrokers::default();
        let refused = RefusedRegistration::new(ErrorCode::InvalidRegistration, "no directory");
        for ms in [0, 60_000] {
            let line = |broker_id| {
                let request = BrokerRegistrationRequest { broker_id, ..Default::default() };
                refused_brokers.line(&request, &refused, Time::from_millis(ms))
            };
            let lines: Vec<_> = (0..10_000).filter_map(line).collect();
            assert_eq!(lines.len(), LINES_MAX);
            assert!(lines[LINES_MAX - 1].1.ends_with("are not logged"));
        }
    }

    #[test]
    fn same_reason_is_logged_once_a_minute() {
        let mut refused_brokers = RefusedBrokers::default();
        let request = BrokerRegistrationRequest { broker_id: 11, ..Default::default() };
        let other = BrokerRegistrationRequest { broker_id: 12, ..Default::default() };
        let refused = RefusedRegistration::new(ErrorCode::InvalidRegistration, "no directory");
        let at = Time::from_millis;
        assert!(refused_brokers.line(&request, &refused, at(0)).is_some());
        assert!(refused_brokers.line(&request, &refused, at(59_999)).is_none());
        assert!(refused_brokers.line(&other, &refused, at(59_999)).is_some());
        assert!(refused_brokers.line(&request, &refused, at(60_000)).is_some());
        let another = RefusedRegistration::new(ErrorCode::InvalidRegistration, "no listener");
        assert!(refused_brokers.line(&request, &another, at(60_001)).is_some());
    }
}
