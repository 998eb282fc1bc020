//! What `quorate restore` says about the restored state.

use crate::stale_brokers;
use quorate_base::utc_text;
use quorate_shadow::restore::{Consequences, RestoreResult};

/// The maximum number of names that are shown for each kind.
const NAMED: usize = 20;

/// What is restored, what brokers and clients will notice, and what can lose records. `is_copy`: it gets another cluster id.
pub fn text(restored: &RestoreResult, is_copy: bool) -> String {
    let it = &restored.consequences;
    let mut out = format!(
        "metadata as of {} (last record at {}), out of a backup up to {}\n\
         {} topics with {} partitions\n\
         written as a snapshot at {}: after anything that brokers and controllers of the backup's quorum have seen\n\n",
        restored.target,
        utc_text(restored.timestamp_ms),
        restored.backup_end,
        it.topics,
        it.partitions,
        restored.id
    );
    if it.has_brokers_log {
        out += &format!(
            "replicas and in-sync replicas as of {}, from --broker-dir. Give the same copy to each controller. To keep all other \
             changes since the backup too, use `quorate recover` with that directory instead\n\n",
            restored.newest_end
        );
    }
    if is_copy {
        out += "This copy has another cluster id. Leave the backup's cluster running: its nodes refuse the copy. The rest of this text is \
                only about nodes that get the new id. For a test without the brokers' data, add --accept-loss.\n\n";
    }
    out += "STOP ALL BROKERS before the restored quorum starts: one that runs on would delete the data of \
            topics that it no longer finds.\n\nwhat brokers and clients will notice\n";
    out += &changes(it);
    let waits_for = crate::stale_brokers::awaited(&restored.image);
    out += &format!(
        "* brokers {:?} are registered and fenced: each registers with a new epoch when it starts, and is \
         unfenced\n\
         * a partition has no leader until {waits_for}, unless unclean elections are enabled. If a broker is gone or has a new disk, name it with --stale-brokers\n\
         * if brokers ran with an earlier restore, they renamed the directories of newer topics to ...-stray. Put those back \
         with `quorate check-broker` before the brokers start, or these topics return empty\n\
         * leader epochs are raised, so consumers and followers see a new leader\n\
         * producer ids start after those in use; transactions and idempotent producers go on\n\
         * feature levels are the newest known ones: they never go down\n\
         * old controllers must not start again: their cluster id and voters may look alike, but their log \
         is another\n",
        it.brokers
    );
    if restored.image.features.elr_enabled() {
        out += &format!("* {}\n", crate::stale_brokers::KEEP_MIN_ISR);
    }
    out + &warnings(it)
}

fn changes(it: &Consequences) -> String {
    let lists = [
        (
            "topic(s) created since are gone; brokers set their partitions' directories aside as strays (named ...-stray) when \
             they start",
            &it.topics_gone,
        ),
        (
            "topic(s) deleted since are back, and empty where brokers have deleted their data. A broker that was down, or was \
             stopped within a minute, loses its copy if an empty replica leads. Start the controllers, and run quorate check-broker for each \
             broker before any starts",
            &it.topics_back_empty,
        ),
        (
            "topic(s) deleted and created anew since: the older one is back, and empty unless quorate check-broker finds its data; the \
             newer one's directories become strays",
            &it.topics_replaced,
        ),
        (
            "of these were deleted after the end of the backup, and have the in-sync replicas of that time. If brokers still have \
             their records, name those that fell behind with --stale-brokers",
            &it.topics_with_older_isr,
        ),
        ("topic(s) had partitions added since, which are gone", &it.partitions_gone),
        (
            "setting(s) of brokers go back; a broker does not start if they name a file or password that was replaced",
            &it.broker_settings,
        ),
        ("other setting(s) go back", &it.other_settings),
        (
            "user(s) created since cannot log in; keep those of brokers and administrators with --add-scram",
            &it.users_gone,
        ),
        ("user(s) get an earlier password back, or that of --add-scram", &it.passwords_changed),
        ("user(s) deleted since can log in again", &it.users_back),
        (
            "principal(s) get their earlier ACLs back; brokers need ClusterAction",
            &it.principals_changed,
        ),
    ];
    let mut out = String::new();
    for (what, names) in lists.into_iter().filter(|(_, names)| !names.is_empty()) {
        let shown = names[..names.len().min(NAMED)].join(", ");
        let more = if names.len() > NAMED { ", ..." } else { "" };
        out += &format!("* {} {what}: {shown}{more}\n", names.len());
    }
    let counts = [
        (it.tokens_back, "delegation token(s) removed since are valid again, until they expire"),
        (it.other_changes, "quota(s) and token(s) go back"),
    ];
    for (count, what) in counts.into_iter().filter(|(count, _)| *count > 0) {
        out += &format!("* {count} {what}\n");
    }
    out
}

fn warnings(it: &Consequences) -> String {
    let mut out = stale_brokers::without_copy(&it.partitions_without_copy);
    if it.has_brokers_log && !it.running_brokers.is_empty() {
        out += &format!(
            "WARNING: the brokers {:?} were running at the end of the newest --broker-dir. If the quorum worked after that, add their \
             directories too. Otherwise a replica that moved or fell behind later may lead, and the others delete what it lacks\n",
            it.running_brokers
        );
    } else if !it.running_brokers.is_empty() {
        out += &format!(
            "WARNING: the brokers {:?} were running at the end of the backup. If one fell behind after that, or stopped while others \
             accepted records, it may lead, and the others delete what it lacks. Name it with --stale-brokers. If the old quorum still \
             works, stop the brokers and continue the backup first\n",
            it.running_brokers
        );
    }
    // Brokers that were stopped at the end of the backup may have run later.
    if it.has_brokers_log {
        out += "WARNING: if brokers have run since --broker-dir was copied, also with an earlier restore, a partition that was \
                reassigned meanwhile may lose all its records\n";
    } else if it.partitions > 0 {
        out += "WARNING: a partition that was reassigned after the end of the backup may LOSE ALL ITS RECORDS: a former replica returns \
                empty, and may lead. If the old quorum works, continue the backup first. If it is lost, use --broker-dir or `quorate recover` with \
                the brokers' directories. They have the newer metadata, and delete it when they start with a restored quorum\n";
    }
    out += &crate::stale_brokers::unclean(&it.unclean_topics);
    if !it.kept_by_brokers.is_empty() {
        out += &format!(
            "WARNING: brokers of Kafka 4 KEEP the newer settings of {}, also a retention that deletes records. They read them from \
             their own snapshot. Move __cluster_metadata-0 away, and follow `quorate check-broker` and its warnings, before you start them\n",
            it.kept_by_brokers.join(", ")
        );
    }
    if !it.deleting_settings.is_empty() {
        // All are shown: each one may cost records.
        out += &format!(
            "WARNING: with these settings, brokers may DELETE RECORDS as soon as they start. To keep a newer value, start the \
             controllers, and set it with Kafka 4's kafka-configs.sh --bootstrap-controller before you start a broker:\n  {}\n",
            it.deleting_settings.join("\n  ")
        );
    }
    out
}

#[cfg(test)]
#[test]
fn later_reassignments_are_named_as_a_risk() {
    assert_eq!(warnings(&Consequences::default()), "");
    let text = warnings(&Consequences { partitions: 1, ..Consequences::default() });
    assert!(text.contains("was reassigned") && text.contains("quorate recover"), "{text}");
}
