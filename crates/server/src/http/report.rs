//! The node's report, for `quorate status` and the console.

use super::health::hanging_write;
use super::state::HttpState;
use crate::driver::meter::CoreView;
use quorate_base::Now;
use quorate_ops::report::{FencingReport, NodeReport};
use std::sync::atomic::Ordering::Relaxed;

impl HttpState {
    /// What this node knows about its own health and that of the cluster. It looks at no partition.
    pub fn report(&self) -> NodeReport {
        let (now, view, image) = (self.now(), self.view(), self.image());
        let (telemetry, problems) = (&self.telemetry, self.partition_problems());
        let risks = self.risks.get();
        NodeReport {
            wall_ms: now.wall_ms,
            uptime_ms: u64::try_from(telemetry.uptime().as_millis()).ok(),
            not_ready: self.readiness(view.as_deref(), now).err(),
            incidents: telemetry.incidents.newest(now.time),
            certificate_expires_ms: telemetry
                .certificates
                .first_ends_seconds()
                .map(|it| it.saturating_mul(1000)),
            disk_free_bytes: self.files.borrow().disk_free_bytes,
            is_audit_failing: telemetry.audit.is_failing.load(Relaxed),
            last_counted_change: telemetry.audit.last_counted_change.borrow().clone(),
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
            fast_fencing: self.fencing(view.as_deref()),
            own_broker: telemetry.supervised_broker.get().copied(),
            not_renewed: risks.zip(view.as_deref()).and_then(|(it, view)| it.not_renewed(view)),
            unusable_file: [&telemetry.missing_file, &telemetry.certificates.unusable_file]
                .iter()
                .find_map(|it| it.borrow().clone())
                .or_else(|| self.files.borrow().damaged_vote.clone()),
            unwritable: self.unwritable(view.as_deref(), now),
            refusals: telemetry.audit.refusals(),
            shared_settings: risks.map(|it| it.shared_settings.clone()).unwrap_or_default(),
        }
    }

    /// Why its disk would not take a vote or a change now. It may fail, or hang.
    fn unwritable(&self, view: Option<&CoreView>, now: Now) -> Option<String> {
        let waited = hanging_write(view, *self.telemetry.saving_since.borrow(), now);
        let hangs = waited
            .map(|it| format!("a write has been waiting for its disk for {} s", it.as_secs()));
        hangs.or_else(|| self.telemetry.unwritable.borrow().clone())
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
