//! Decides whether a replica's oldest segments were lost, or deleted by retention.

use crate::now_ms;
use crate::run::{Extent, Run};
use crate::target::POLICY;
use quorate_base::{NodeId, Offset};
use std::collections::BTreeMap;

impl Run<'_> {
    /// Replicas that begin later than retention allows, each with the offset from which it must have the records.
    pub(crate) fn late_starts(
        &mut self,
        extents: &BTreeMap<NodeId, Extent>,
    ) -> BTreeMap<NodeId, Offset> {
        // Remote storage has what a broker lacks.
        if extents.values().any(|it| it.from != it.log_start) {
            return BTreeMap::new();
        }
        let lowest = extents.values().map(|it| it.from).min().unwrap_or_default();
        let later = extents.iter().filter(|(_, it)| it.from > lowest);
        let late = |(id, it): (&NodeId, &Extent)| {
            Some((*id, self.first_kept(*id, lowest).filter(|kept| *kept < it.from)?))
        };
        later.filter_map(late).collect()
    }

    /// The first offset that this broker cannot have deleted, if its settings tell that.
    fn first_kept(&mut self, broker: NodeId, lowest: Offset) -> Option<Offset> {
        let (replicas, target) = (&mut self.checker.replicas, self.target);
        let [policy, bytes, ms] =
            replicas.settings(target, broker, [POLICY, "retention.bytes", "retention.ms"]);
        if !policy?.contains("delete") {
            return Some(lowest);
        }
        bytes?.parse::<i64>().ok().filter(|it| *it < 0)?;
        // Retention is based on the records' times. Clocks differ, so only half of it counts.
        let time = match ms?.parse::<i64>().ok()? {
            ..0 => 0,
            ms => now_ms().saturating_sub(ms / 2).max(0),
        };
        // A client may have deleted records. The leader does that first.
        let leader = target.leader.filter(|it| self.active.contains(it))?;
        let young = replicas.offsets_at(target, &[leader], time).into_values().find_map(Result::ok);
        young.filter(|it| *it >= lowest)
    }
}
