//! The line on standard output that scripts wait for.

use crate::driver::clock::wall_ms;
use crate::driver::meter::CoreView;
use quorate_base::NodeId;
use std::io::Write;
use std::sync::Arc;
use tokio::sync::watch;

/// Prints the one line on standard output, once this node is the leader or has fetched from it. A node that should be
/// a voter but is only an observer does not print it.
pub(crate) async fn print_when_ready(
    mut views: watch::Receiver<Option<Arc<CoreView>>>,
    node_id: NodeId,
    listeners: String,
) {
    let ready = |view: &Option<Arc<CoreView>>| {
        view.as_ref().is_some_and(|view| {
            let it = &view.node.status;
            view.node.quorum.missing_vote.is_none()
                && (it.active
                    || view.node.quorum.following.is_some_and(|it| it.last_fetch.is_some()))
        })
    };
    let status = match views.wait_for(ready).await {
        Ok(view) => view.as_ref().map(|view| view.node.status),
        Err(_) => None,
    };
    if let Some(it) = status {
        let (role, epoch) = (it.role, it.epoch);
        // Standard output may be a pipe that no process reads.
        std::thread::spawn(move || {
            // A controller does not need this output, so a write error (for example, a full disk) is ignored.
            let _ = writeln!(
                std::io::stdout(),
                "quorate ready: node {node_id}, listeners {listeners}, time {}, role {role}, epoch {epoch}",
                quorate_base::utc_text(wall_ms())
            );
        });
    }
}
