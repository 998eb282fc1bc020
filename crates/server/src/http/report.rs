//! The node's report, for `quorate status` and the console.

use super::health::{hanging_write, missing_vote};
use super::state::HttpState;
use crate::driver::meter::CoreView;
use quorate_base::Now;
use quorate_ops::report::{FencingReport, NodeReport};
use quorate_ops::stop_node::{is_last_with_migration, voters_without_migration};

impl HttpState {
    /// What this node knows about its own health and that of the cluster. It looks at no partition.
    pub fn report(&self) -> NodeReport {
        let (now, view, image) = (self.now(), self.view(), self.image());
        let (telemetry, problems) = (&self.telemetry, self.partition_problems());
        let risks = self.risks.get();
        let files = self.files.get();
        let last_counted_change = telemetry.audit.last_counted_change.get();
        let migration = telemetry.zk_migration.get();
        let is_active = view.as_ref().is_some_and(|it| it.node.status.active);
        let has_zookeeper_brokers = || image.cluster.brokers().any(|it| it.is_migrating_zk_broker);
        let is_unserved =
            migration.is_none() && is_active && image.is_migrating() && has_zookeeper_brokers();
        let migration = migration.unwrap_or_default();
        let of_metadata = telemetry.missing_file.get().or(files.damaged_vote);
        let of_migration = telemetry.unusable_migration_file.get().filter(|_| image.is_migrating());
        let of_login = telemetry.certificates.unusable_file.get().or(of_migration);
        let voters =
            Vec::from_iter(view.iter().flat_map(|it| &it.node.quorum.voters).map(|it| it.key.id));
        let saving = telemetry.saving_since.get().map(|it| now.time.since(it));
        NodeReport {
            node_id: Some(self.identity.node_id),
            no_vote: view
                .iter()
                .flat_map(|it| &it.node.quorum.missing_vote)
                .map(missing_vote)
                // The leader may still count the fetches of the process that had this address before.
                .chain(view.iter().filter_map(|it| {
                    // After each election, the pass needs a moment.
                    let quorum = &it.node.quorum;
                    let lasts = |since| now.time.since(since) > quorum.fetch_timeout;
                    quorum.uncounted.clone().filter(|_| quorum.lacks_pass_since.is_some_and(lasts))
                }))
                .next(),
            has_empty_log: view.as_ref().is_some_and(|it| it.node.status.log_end == 0),
            wall_ms: now.wall_ms,
            uptime_ms: u64::try_from(telemetry.uptime().as_millis()).ok(),
            not_ready: self.readiness(view.as_deref(), now).err(),
            incidents: telemetry.incidents.newest(now.time),
            certificate_expires_ms: telemetry
                .certificates
                .first_ends_seconds()
                .map(|it| it.saturating_mul(1000)),
            disk_free_bytes: files.disk_free_bytes,
            is_audit_failing: telemetry.audit.cannot_write(std::time::Instant::now()),
            last_counted_change,
            brokers: image.cluster.broker_count(),
            fenced_brokers: image
                .cluster
                .brokers()
                .filter(|it| it.fenced)
                .map(|it| it.id)
                .collect(),
            partitions: image.topics.partition_count(),
            without_leader: image.topics.count_without_leader(),
            below_min_isr: problems.below_min_isr,
            lack_replicas: problems.at_min_isr + problems.under_replicated,
            stuck_moves: self.problems.stuck_moves(),
            fast_fencing: self.fencing(view.as_deref()),
            own_broker: telemetry.supervised_broker.get().copied(),
            is_own_broker_unsettled: telemetry.supervised_broker.get().is_some()
                && !telemetry.is_broker_settled.load(std::sync::atomic::Ordering::Relaxed),
            restarting_brokers: view.iter().flat_map(|it| it.node.restarting_brokers.clone()).collect(),
            is_stopping: telemetry.is_stopping(),
            is_migrating: image.is_migrating(),
            awaits_copy: image.awaits_copy(),
            migration_problem: migration.problem(now.time).or_else(|| {
                is_unserved.then(|| format!("brokers in ZooKeeper mode get no updates, because the leader lacks {}=true", quorate_config::ZK_MIGRATION_FLAG))
            }),
            is_needed_by_zookeeper_brokers: migration.is_needed_by_brokers(now.time),
            is_last_with_migration: is_last_with_migration(&image, &voters, self.identity.node_id),
            voters_without_migration: voters_without_migration(&image, &voters),
            not_renewed: risks.zip(view.as_deref()).and_then(|(it, view)| it.not_renewed(view).or_else(|| it.expiring_token(now.wall_ms))),
            rejected_by: risks.zip(view.as_deref()).map_or_default(|(it, view)| it.rejecting_voters(view)),
            rejected_token: risks.and_then(|it| it.rejected_token()),
            unusable_file: of_metadata.or(of_login).or(files.forbidden_file),
            unwritable: self.unwritable(view.as_deref(), now),
            slow_save_ms: telemetry.save_times.get().always_slow().and_then(|it| it.as_millis().try_into().ok()),
            may_save_slowly: telemetry.save_times.get().is_doubtful(saving),
            ignored_acls: risks.map_or(0, |it| it.ignored_acls(&image)),
            values_at_risk: quorate_controller::decide::old_voters::values_at_risk(&image, &voters),
            refusals: telemetry.audit.refusals(),
            shared_settings: risks.map(|it| it.shared_settings.clone()).unwrap_or_default(),
        }
    }

    /// Why its disk would not take a vote or a change now. It may fail, or hang.
    fn unwritable(&self, view: Option<&CoreView>, now: Now) -> Option<String> {
        let waited = hanging_write(view, self.telemetry.saving_since.get(), now);
        let hangs = waited
            .map(|it| format!("a write has been waiting for its disk for {} s", it.as_secs()));
        hangs.or_else(|| self.telemetry.unwritable.get())
    }

    /// The results of fast fencing on this controller, with those of its earlier processes.
    pub(super) fn fencing(&self, view: Option<&CoreView>) -> FencingReport {
        let mut all = self.earlier_fencing.clone();
        if let Some((mode, results)) = view.map(|it| &it.node.fast_fencing) {
            all.mode = mode.name().to_owned();
            all.add(&FencingReport {
                mode: String::new(),
                right: results.right,
                saved_ms: u64::try_from(results.saved.as_millis()).unwrap_or(u64::MAX),
                wrong: results.wrong,
                newest_wrong: results.newest_wrong.iter().copied().collect(),
                unreachable: self.telemetry.unreachable_brokers.get(),
            });
        }
        all
    }
}

/// The report once borrowed the result of the disk's check twice, and later the times of the saves. A new result in between stopped both threads for good.
#[cfg(test)]
#[test]
fn report_and_check_of_the_disk_do_not_block_each_other() {
    use super::state::{Identity, StateSources};
    use crate::driver::{clock::Clock, core::PublishedImage, queue::core_queue};
    use std::sync::{Arc, mpsc};
    use tokio::sync::watch;
    let identity = Identity {
        node_id: quorate_base::NodeId(1),
        cluster_id: "c".to_owned(),
        directory_id: quorate_base::Uuid::ZERO,
        listeners: Vec::new(),
        has_static_voters: false,
    };
    let published = watch::channel(PublishedImage {
        image: quorate_metadata::Image::empty(),
        offset: 0,
        has_caught_up: false,
    })
    .1;
    let sources = StateSources {
        views: watch::channel(None).1,
        published,
        waiting: core_queue().0.waiting(),
    };
    let telemetry = crate::telemetry::Telemetry::new(Clock::start());
    let state = Arc::new(HttpState::new(identity, telemetry, Vec::new(), sources));
    let (checked, (done, ended)) = (Arc::downgrade(&state), mpsc::channel());
    std::thread::spawn(move || {
        while let Some(state) = checked.upgrade() {
            state.files.replace(Default::default());
            state.telemetry.save_times.replace(Default::default());
        }
    });
    std::thread::spawn(move || {
        done.send((0..50_000).filter(|_| state.report().unusable_file.is_none()).count())
    });
    assert_eq!(ended.recv_timeout(std::time::Duration::from_secs(120)), Ok(50_000));
}
