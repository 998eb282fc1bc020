//! Log lines about new records, for operators: changes of nodes, features and topics. Partition changes are too many to
//! log one by one.

use quorate_base::LogLevel;
use quorate_metadata::{Elections, Image};
use quorate_protocol::MetadataRecord;

/// The maximum number of lines per decision.
const LINES_MAX: usize = 20;
/// The maximum number of partitions that a line names.
const PARTITIONS_NAMED: usize = 5;

/// Logs the changes line by line.
pub(crate) fn log_changes(
    records: &[(MetadataRecord, i16)],
    mut line: impl FnMut(LogLevel, String),
) {
    let mut partitions_changed = 0;
    let mut told = 0;
    for (record, _) in records {
        if matches!(record, MetadataRecord::PartitionChange(_)) {
            partitions_changed += 1;
        }
        let Some((level, text)) = describe_record(record) else { continue };
        if told < LINES_MAX {
            line(level, text);
        }
        told += 1;
    }
    if told > LINES_MAX {
        line(
            LogLevel::Info,
            format!("... and {} more lines about this decision", told - LINES_MAX),
        );
    }
    // The number is logged only after a line about a broker or an election.
    if partitions_changed > 0 && told > 0 {
        line(LogLevel::Info, format!("{partitions_changed} partition(s) changed as a result"));
    }
}

/// A line about the unclean elections of a decision, if it has any.
pub(crate) fn unclean_elections(before: &Image, after: &Image) -> Option<String> {
    let count = after.topics.elections().since(before.topics.elections()).unclean;
    if count == 0 {
        return None;
    }
    let diff = before.diff(after);
    let names = diff.partitions().filter_map(|change| {
        let ((topic, index), old, new) = (change.key, change.old?, change.new?);
        let topic = after.topics.by_id(topic).filter(|_| Elections::is_unclean(old, new))?;
        Some(match new.leader() {
            Some(leader) => format!("{}-{index} (now led by {leader})", topic.name),
            None => format!("{}-{index} (now waits for {})", topic.name, new.isr().first()?),
        })
    });
    let names: Vec<String> = names.take(PARTITIONS_NAMED).collect();
    let more = if count > names.len() as u64 { ", ..." } else { "" };
    Some(format!(
        "unclean election in {count} partition(s): {}{more}. No replica with all acknowledged records was available, so the newest \
         records may be lost. Tell the owners of the topics. `quorate explain topic NAME` shows the cause",
        names.join(", ")
    ))
}

fn describe_record(record: &MetadataRecord) -> Option<(LogLevel, String)> {
    use LogLevel::{Info, Warn};
    Some(match record {
        MetadataRecord::RegisterBroker(it) => {
            let (id, incarnation, epoch) = (it.broker_id, it.incarnation_id, it.broker_epoch);
            let text = format!("broker {id} registers: incarnation {incarnation}, epoch {epoch}");
            (Info, text)
        }
        MetadataRecord::UnregisterBroker(it) => {
            (Info, format!("broker {} is unregistered", it.broker_id))
        }
        MetadataRecord::BrokerRegistrationChange(it) => {
            let id = it.broker_id;
            if it.fenced > 0 {
                (Warn, format!("broker {id} is fenced"))
            } else if it.fenced < 0 {
                (Info, format!("broker {id} is unfenced"))
            } else if it.in_controlled_shutdown > 0 {
                (Info, format!("broker {id} begins a controlled shutdown"))
            } else if let Some(cordoned) = &it.cordoned_log_dirs {
                (Info, format!("broker {id} has {} cordoned log directories", cordoned.len()))
            } else {
                let left = it.log_dirs.len();
                (Warn, format!("broker {id} lost log directories; {left} are left"))
            }
        }
        MetadataRecord::RegisterController(it) => {
            let (id, incarnation) = (it.controller_id, it.incarnation_id);
            (Info, format!("controller {id} registers: incarnation {incarnation}"))
        }
        MetadataRecord::UnregisterController(it) => {
            (Info, format!("controller {} is unregistered", it.controller_id))
        }
        MetadataRecord::FeatureLevel(it) => {
            (Info, format!("feature {} is set to level {}", it.name, it.feature_level))
        }
        MetadataRecord::Topic(it) => {
            (Info, format!("topic {} is created with id {}", it.name, it.topic_id))
        }
        MetadataRecord::RemoveTopic(it) => {
            (Info, format!("topic with id {} is deleted", it.topic_id))
        }
        MetadataRecord::AbortTransaction(_) => {
            (Warn, "the open metadata transaction is aborted".to_owned())
        }
        _ => return None,
    })
}
