//! Describes what a comparison found.

use crate::{Checked, Target, wrong_copies};
use quorate_base::NodeId;
use quorate_verify::{Difference, Held, Kind};
use serde_json::{Value, json as object};
use std::fmt::Write as _;

/// Describes everything that is wrong with a partition. Empty if nothing is.
pub fn text(target: &Target, checked: &Checked) -> String {
    let mut out = String::new();
    // Writing to a String cannot fail.
    for it in &checked.differences {
        let _ = writeln!(
            out,
            "topic {} partition {}, {}: {}",
            target.topic,
            target.partition,
            offsets(it),
            summary(it)
        );
        for (replica, held) in &it.copies {
            let role = if target.leader == Some(*replica) { " (leader)" } else { "" };
            let _ = writeln!(out, "  broker {replica}{role}: {}", held_text(held));
        }
        let _ = writeln!(out, "  {}", effect(it, target, checked));
    }
    if checked.more > 0 {
        let _ = writeln!(out, "{target}: and {} more differences", checked.more);
    }
    for why in checked.gaps() {
        let _ = writeln!(out, "{target}: not finished: {why}");
    }
    out
}

/// Where a difference is, as part of a sentence.
pub fn offsets(it: &Difference) -> String {
    if it.first == it.last {
        format!("offset {}", it.first)
    } else {
        format!("offsets {} to {}", it.first, it.last)
    }
}

/// Their ids, as part of a sentence.
pub fn brokers(ids: impl IntoIterator<Item = NodeId>) -> String {
    let ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    match ids.split_last() {
        Some((last, rest)) if !rest.is_empty() => {
            format!("brokers {} and {last}", rest.join(", "))
        }
        _ => format!("broker {}", ids.concat()),
    }
}

fn summary(it: &Difference) -> String {
    let odd = it.odd();
    let is_known = !odd.is_empty();
    let odd = brokers(odd);
    match it.kind() {
        Kind::Damaged => {
            let damaged = it.copies.iter().filter(|(_, held)| matches!(held, Held::Damaged(_)));
            format!("the data of {} is damaged", brokers(damaged.map(|(id, _)| *id)))
        }
        Kind::Missing if is_known => format!("records are missing on {odd}"),
        Kind::Missing => "some replicas lack records, and there is no majority".to_owned(),
        Kind::Undeleted => format!("{odd} has records that the majority has deleted"),
        Kind::Content if is_known => format!("{odd} has other records than the majority"),
        Kind::Epoch if is_known => {
            format!(
                "the records of {odd} come from another leader epoch than those of the majority"
            )
        }
        Kind::Content => "the replicas have different records, and there is no majority".to_owned(),
        Kind::Epoch => {
            "the records come from different leader epochs, and there is no majority".to_owned()
        }
    }
}

fn held_text(held: &Held) -> String {
    match held {
        Held::Records { version, epoch } => {
            // Letters, because the numbers would look like those of brokers and epochs.
            let letter = char::from(b'A' + u8::try_from(*version).unwrap_or(25).min(25));
            format!("records {letter}, written in leader epoch {epoch}")
        }
        Held::Nothing => "no records there, only later ones".to_owned(),
        Held::Compacted => "no records there, and no later ones with these keys".to_owned(),
        Held::NoTombstone => "no tombstone there, although it cannot have expired".to_owned(),
        Held::NoMarker => "no transaction marker there, although it cannot have expired".to_owned(),
        Held::Damaged(why) => format!("damaged: {why}"),
    }
}

/// The effect on readers of the topic.
fn effect(it: &Difference, target: &Target, checked: &Checked) -> String {
    let odd = it.odd();
    let has = |held: Held| it.copies.values().any(|it| *it == held);
    let seen = match it.kind() {
        Kind::Missing if has(Held::NoTombstone) => "miss that these keys were deleted",
        Kind::Missing if has(Held::NoMarker) => {
            "of committed records may wait forever, skip committed ones or get aborted ones"
        }
        Kind::Damaged => "fail at this offset",
        Kind::Missing => "miss these records without an error",
        Kind::Undeleted => "get deleted records",
        Kind::Content => "get other records",
        Kind::Epoch => {
            return "consumers get the same records from all of them; the logs split at an election, and may differ elsewhere"
                .to_owned();
        }
    };
    // Followers take over the first offset of their leader.
    let starts_later =
        |id: &NodeId| checked.log_starts.get(id).is_some_and(|start| *start > it.first);
    let then = match it.kind() == Kind::Missing && odd.iter().any(starts_later) {
        true => {
            ". All replicas then delete them for good, so that must not happen, not even by a preferred election"
        }
        false => "",
    };
    match target.leader {
        _ if odd.is_empty() => {
            "what consumers get depends on which of these brokers leads the partition".to_owned()
        }
        _ if odd.len() == it.copies.len() => {
            format!("consumers {seen} if they read from {}", brokers(odd))
        }
        Some(leader) if odd.contains(&leader) => {
            let advice = match wrong_copies(target, checked, false) {
                Ok(wrong) => {
                    let good = target.replicas.iter().copied().filter(|id| !wrong.contains(id));
                    format!("let a good replica lead first ({})", brokers(good))
                }
                Err(why) => format!("another leader could make it worse, because {why}"),
            };
            format!("consumers {seen} now, because broker {leader} leads the partition: {advice}")
        }
        _ if odd.len() > 1 => {
            format!("consumers {seen} as soon as one of {} leads the partition{then}", brokers(odd))
        }
        _ => format!("consumers {seen} as soon as {} leads the partition{then}", brokers(odd)),
    }
}

/// The same for programs: the differences, and what could not be compared.
pub fn json(target: &Target, checked: &Checked) -> (Vec<Value>, Vec<Value>) {
    let difference = |it: &Difference| {
        let copy = |(id, held): (&NodeId, &Held)| match held {
            Held::Records { version, epoch } => {
                object!({ "broker": id, "state": "records", "version": version, "leaderEpoch": epoch })
            }
            Held::Nothing | Held::Compacted | Held::NoTombstone | Held::NoMarker => {
                object!({ "broker": id, "state": "missing" })
            }
            Held::Damaged(why) => object!({ "broker": id, "state": "damaged", "reason": why }),
        };
        object!({
            "topic": target.topic,
            "partition": target.partition,
            "firstOffset": it.first,
            "lastOffset": it.last,
            "kind": match it.kind() {
                Kind::Damaged => "damaged",
                Kind::Missing => "missing",
                Kind::Undeleted => "undeleted",
                Kind::Content => "content",
                Kind::Epoch => "leader-epoch",
            },
            "oddBrokers": it.odd(),
            "leader": target.leader,
            "replicas": it.copies.iter().map(copy).collect::<Vec<_>>(),
        })
    };
    let unfinished = |why: &String| object!({ "topic": target.topic, "partition": target.partition, "reason": why });
    let differences = checked.differences.iter().map(difference).collect();
    (differences, checked.gaps().map(unfinished).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::Uuid;
    use quorate_verify::Cleanup;

    fn report(leader: NodeId, copies: [Held; 3]) -> String {
        let target = Target {
            topic: "orders".to_owned(),
            topic_id: Uuid::ZERO,
            partition: 3,
            leader: Some(leader),
            replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
            cleanup: Cleanup::Delete,
        };
        let copies = (1..).map(NodeId).zip(copies).collect();
        let differences = vec![Difference { first: 7, last: 9, copies }];
        text(&target, &Checked { differences, ..Default::default() })
    }

    #[test]
    fn report_names_place_broker_and_effect() {
        let good = Held::Records { version: 0, epoch: 4 };
        assert_eq!(
            report(NodeId(1), [good.clone(), Held::Nothing, good.clone()]),
            "topic orders partition 3, offsets 7 to 9: records are missing on broker 2\n  \
             broker 1 (leader): records A, written in leader epoch 4\n  \
             broker 2: no records there, only later ones\n  \
             broker 3: records A, written in leader epoch 4\n  \
             consumers miss these records without an error as soon as broker 2 leads the partition\n"
        );
        let other = Held::Records { version: 1, epoch: 4 };
        let text = report(NodeId(3), [good.clone(), good, other]);
        assert!(text.contains("broker 3 has other records than the majority"), "{text}");
        assert!(text.contains("let a good replica lead first (brokers 1 and 2)"), "{text}");
    }

    #[test]
    fn no_election_is_advised_if_each_copy_is_wrong_somewhere() {
        let target = Target {
            topic: "orders".to_owned(),
            topic_id: quorate_base::Uuid::ZERO,
            partition: 3,
            leader: Some(NodeId(1)),
            replicas: vec![NodeId(1), NodeId(2)],
            cleanup: Cleanup::Delete,
        };
        let good = || Held::Records { version: 0, epoch: 4 };
        let at = |first, copies: [Held; 2]| Difference {
            first,
            last: first,
            copies: (1..).map(NodeId).zip(copies).collect(),
        };
        let damaged = Held::Damaged("checksum".to_owned());
        let differences = vec![at(0, [good(), Held::Nothing]), at(7, [damaged, good()])];
        let log_starts = [(NodeId(1), 0), (NodeId(2), 1)].into();
        let text = text(&target, &Checked { differences, log_starts, ..Default::default() });
        assert!(
            text.contains("could make it worse") && text.contains("delete them for good"),
            "{text}"
        );
    }
}
