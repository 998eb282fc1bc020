//! What a node shows while its core thread waits for the disk. The others may elect a leader meanwhile, and the wait may never end.

use super::core::CoreTools;
use super::meter::Meter;
use quorate_base::Time;
use quorate_node::Node;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// With Kafka's defaults, the others can replace a leader within this time.
const REPLACED_AFTER: Duration = Duration::from_secs(2);

/// One wait of the core thread. It ends when this value is dropped.
pub(super) struct DiskWait<'a> {
    meter: &'a mut Meter,
    node: &'a Node,
    tools: &'a CoreTools,
    since: Time,
}

impl<'a> DiskWait<'a> {
    /// Returns a function to call regularly during the wait.
    pub(super) fn begin(
        meter: &'a mut Meter,
        node: &'a Node,
        tools: &'a CoreTools,
    ) -> impl FnMut() {
        let mut wait = DiskWait { meter, node, tools, since: tools.clock.time() };
        move || wait.continues()
    }

    fn continues(&mut self) {
        self.meter.still_waits(self.since, self.node);
        // The node's own view for readers comes after the action that waits.
        let (leader, is_active) = (self.node.status().leader, self.node.is_active());
        self.tools.reads.send_if_modified(|view| {
            let outdated = view.as_mut().filter(|it| it.is_active && !is_active);
            let Some(view) = outdated.map(Arc::make_mut) else { return false };
            (view.is_active, view.raft.leader) = (false, leader);
            true
        });
        let is_late = self.tools.clock.time().since(self.since) >= REPLACED_AFTER;
        if is_late && self.node.raft().voters().len() > 1 {
            self.tools.telemetry.cannot_name_leader.store(true, Relaxed);
        }
    }
}

impl Drop for DiskWait<'_> {
    fn drop(&mut self) {
        self.tools.telemetry.cannot_name_leader.store(false, Relaxed);
    }
}
