//! Finds out whether the tombstones and transaction markers that a replica lacks are lost or have expired.

use crate::now_ms;
use crate::partition::{Checked, SECOND_LOOK_PAUSE};
use crate::run::Run;
use crate::unpack::unpack;
use quorate_base::NodeId;
use quorate_verify::{Endings, Expiry, Held};

const SETTINGS: [&str; 2] = ["delete.retention.ms", "message.timestamp.after.max.ms"];

impl Run<'_> {
    /// Adds the tombstones and markers that two checks find lost to the differences.
    pub(crate) fn find_lost(&mut self, endings: Endings, checked: &mut Checked) {
        let lost = self.lost(endings, checked);
        if lost.first().is_none() {
            return;
        }
        std::thread::sleep(SECOND_LOOK_PAUSE);
        let lost = self.lost(lost, checked);
        let found = lost.differences(&lost);
        for it in found.all {
            let again = self.read_again((it.first, it.last)).endings.differences(&lost);
            checked.differences.extend(again.all);
            checked.more += again.more;
            checked.more_odd.extend(again.more_odd);
        }
        checked.more += found.more;
        checked.more_odd.extend(found.more_odd);
    }

    fn lost(&mut self, endings: Endings, checked: &Checked) -> Endings {
        // A damaged replica cannot be searched, and is known to be wrong.
        let is_damaged = |id: &NodeId| {
            checked.differences.iter().any(|it| matches!(it.copies.get(id), Some(Held::Damaged(_))))
        };
        let mut starts = self.starts.clone();
        starts.retain(|id, _| endings.concern(*id) && self.active.contains(id) && !is_damaged(id));
        let expiry = |(broker, log_start)| {
            let settings = self.checker.replicas.settings(self.target, broker, SETTINGS);
            let [retention_ms, ahead_max_ms] = settings.map(|it| it?.parse().ok());
            (broker, Expiry { log_start, now_ms: now_ms(), retention_ms, ahead_max_ms })
        };
        let expiries = starts.into_iter().map(expiry).collect();
        endings.lost(&expiries, unpack, |broker, mut comparer| {
            let from = comparer.position();
            self.read_all(&mut comparer, (from, from), false);
            let outcome = comparer.finish();
            self.note_gaps(&outcome);
            if let Some(damage) = outcome.differences.first() {
                self.unfinished.push(format!(
                    "broker {broker} lacks tombstones or transaction markers. Nobody knows whether they have expired, because \
                     its data at offset {} is damaged",
                    damage.first
                ));
            }
            outcome
        })
    }
}
