//! Checks the quorum as a whole: its size, its health, its versions, its clocks.

use super::{Method, QUORUM};
use crate::findings::Findings;
use crate::findings::Severity::{Note, Refusal, Warning};
use crate::quorum::list;
use crate::{ObservedQuorum, Program};
use quorate_base::NodeId;
use quorate_protocol::features::{Feature, MetadataVersion, level_name};

/// Clocks further apart than this are reported.
const CLOCKS_APART_MS: i64 = 1000;
/// The newest level of the oldest release that was tested, 3.9.
const OLDEST_TRIED: i16 = 21;
/// The newest levels of the releases that were tested: 3.9, 4.1, 4.3, 4.4.
const TRIED: [i16; 4] = [21, 27, 30, 33];

/// Adds the findings about the quorum whose controllers `old` are to be replaced.
pub(super) fn check(
    observed: &ObservedQuorum,
    old: &[NodeId],
    method: Method,
    to_kafka: bool,
    accept_outage: bool,
    findings: &mut Findings,
) {
    check_size(observed, method, accept_outage, findings);
    check_health(observed, findings);
    check_versions(observed, findings);
    check_programs(observed, old, to_kafka, findings);
    if let Some(ahead) = observed.clock_ahead_ms
        && ahead.abs() > CLOCKS_APART_MS
    {
        findings.add(
            Warning,
            QUORUM,
            format!(
                "the clock of leader {} and this machine's are {} ms apart: fix that first, \
                 times in records and the expiry of delegation tokens follow the leader's",
                observed.leader_id,
                ahead.abs()
            ),
        );
    }
    if to_kafka {
        let levels = observed
            .finalized
            .iter()
            .filter_map(|(name, it)| Some((Feature::from_name(name)?, *it)));
        let release = quorate_protocol::releases::oldest_release(levels);
        findings.add(
            Note,
            QUORUM,
            format!("its feature levels need Kafka {release} or a later release. If a level was lowered after a node's newest snapshot, that \
                 Kafka must know the higher level too"),
        );
    } else {
        findings.add(
            Note,
            QUORUM,
            "leave metadata.version as it is until you are done: raised beyond what the old \
             controllers know, the way back to them is closed",
        );
    }
}

fn check_size(
    observed: &ObservedQuorum,
    method: Method,
    accept_outage: bool,
    findings: &mut Findings,
) {
    let count = observed.voters.len();
    if count >= 3 || method == Method::GrowAndShrink {
        return;
    }
    let advice = if observed.is_static() {
        "a static quorum cannot grow"
    } else {
        "add a Quorate controller first and remove the old one after that (give the file of a \
         node with a new id by --config)"
    };
    let text = format!(
        "{count} voter(s): while one of them is replaced there is no leader, and brokers cannot \
         register, move leaders or create topics; {advice}"
    );
    if accept_outage {
        findings.add(Warning, QUORUM, format!("{text} (accepted by --accept-outage)"));
    } else {
        findings.add(Refusal, QUORUM, format!("{text}. --accept-outage accepts it"));
    }
}

fn check_health(observed: &ObservedQuorum, findings: &mut Findings) {
    for (id, replica) in &observed.voters {
        if observed.is_caught_up(replica) {
            continue;
        }
        let behind = observed.lag(replica);
        let ago = replica.since_caught_up;
        let ago = ago.map_or("never".to_owned(), |it| format!("{} ms ago", it.as_millis()));
        findings.add(
            Refusal,
            &format!("node {id}"),
            format!(
                "it has not caught up with leader {} (last: {ago}, {behind} records behind): \
                 fix it first, no other controller can be spared meanwhile",
                observed.leader_id
            ),
        );
    }
    let voters = observed.controllers.iter().filter(|(id, _)| observed.voters.contains_key(id));
    for (id, controller) in voters {
        if let Err(why) = &controller.info {
            let text = format!("{} does not answer here: {why}", controller.address);
            findings.add(Warning, &format!("node {id}"), text);
        }
    }
}

fn check_versions(observed: &ObservedQuorum, findings: &mut Findings) {
    let finalized = &observed.finalized;
    for (name, level) in finalized {
        let Some(feature) = Feature::from_name(name) else {
            if *level > 0 {
                let text = format!("feature {name} is at level {level}; Quorate does not know it");
                findings.add(Refusal, QUORUM, text);
            }
            continue;
        };
        let known = feature.supported_levels();
        if known.contains(level) {
            continue;
        }
        let named = match feature {
            Feature::MetadataVersion => level_name(*level).unwrap_or("unknown"),
            _ => "",
        };
        findings.add(
            Refusal,
            QUORUM,
            format!(
                "feature {name} is at level {level} {named}; this release of Quorate runs at {} to \
                 {}",
                known.start(),
                known.end()
            ),
        );
    }
    if !finalized.contains_key(Feature::MetadataVersion.name()) {
        let text = "no node reports its metadata.version; it could not be checked";
        findings.add(Refusal, QUORUM, text);
    }
}

fn check_programs(
    observed: &ObservedQuorum,
    old: &[NodeId],
    to_kafka: bool,
    findings: &mut Findings,
) {
    for id in old {
        let Some(info) = observed.info(*id) else { continue };
        let subject = format!("node {id}");
        if info.program == Program::Unknown {
            findings.add(
                Warning,
                &subject,
                "it does not show its settings (DESCRIBE_CONFIGS on the cluster is needed), so it \
                 may run either program. Give its file by --config",
            );
        }
        let newest = info.supported.get(Feature::MetadataVersion.name()).map(|(_, max)| *max);
        let Some(newest) = newest.filter(|_| !to_kafka) else { continue };
        let release = MetadataVersion::from_level(newest).map_or("unknown", |it| it.release());
        if newest < OLDEST_TRIED {
            let text = "older than Kafka 3.9: no migration from it was tried. Upgrade to 3.9 first";
            findings.add(Warning, &subject, text);
        } else if !TRIED.contains(&newest) {
            let text = format!(
                "release {release} (level {newest}) was not tried; 3.9.1, 4.1.1, 4.3.0 and 4.4.0 \
                 were"
            );
            findings.add(Note, &subject, text);
        }
    }
    let before_prevote: Vec<NodeId> = observed
        .voters
        .keys()
        .copied()
        .filter(|id| {
            let info = observed.info(*id);
            let newest = info.and_then(|it| it.supported.get("metadata.version"));
            newest.is_some_and(|(_, max)| *max <= OLDEST_TRIED)
        })
        .collect();
    if !before_prevote.is_empty() {
        findings.add(
            Note,
            QUORUM,
            format!(
                "controllers of 3.9 know no pre-vote ({}): as long as one of them votes, failover \
                 takes a fetch timeout, as it does today",
                list(&before_prevote)
            ),
        );
    }
}

#[cfg(test)]
#[test]
fn any_feature_can_need_a_later_kafka() {
    let mut observed = crate::quorum::tests::quorum(&[]);
    observed.finalized =
        [("metadata.version".into(), 21), ("transaction.version".into(), 2)].into();
    let mut findings = Findings::default();
    check(&observed, &[], Method::InPlace, true, true, &mut findings);
    assert!(findings.text().contains("need Kafka 4.0"), "{findings:?}");
}
