//! `quorate migrate-zk watch --rollback`: guides the operator through a rollback to ZooKeeper, and changes the znodes.

use super::changes::Changes;
use super::check::NOT_YET;
use super::observed_cluster::ObservedCluster;
use super::outages::Outages;
use super::watch::Screen;
use crate::args::Parsed;
use crate::failure::Failure;
use quorate_ops::zookeeper::{Rollback, RollbackStep, rollback_writes};
use quorate_zookeeper::Write;
use quorate_zookeeper_io::{Error, Rejection};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Pause between two checks. It is short, because for a while nobody elects leaders.
const PAUSE: Duration = Duration::from_millis(500);

/// Runs the command; ends when the cluster is back on ZooKeeper, or cannot go back.
pub fn run(args: &Parsed) -> Result<(), Failure> {
    let (started, lost) = (Instant::now(), args.brokers("lost-brokers")?);
    let mut rollback = Rollback::new(args.has("accept-loss")).without_brokers(lost);
    let (mut screen, mut known) = (Screen::default(), BTreeSet::new());
    let executes = args.has("execute");
    let mut cluster = ObservedCluster::read(args, Some(&mut known))?;
    let id = cluster.observation().zookeeper.cluster_id.clone().unwrap_or_default();
    outln!("cluster {id} at {}: rollback to ZooKeeper", cluster.zookeeper.connect);
    let mut outages = Outages::watch(cluster.zookeeper.clone());
    let mut changes: Option<Changes> = None;
    loop {
        if outages.take(Instant::now()) {
            rollback.on_outage();
        }
        let observation = cluster.observation();
        let (findings, step) = rollback.step(started.elapsed(), &observation);
        screen.findings(&findings);
        match step {
            RollbackStep::Impossible => {
                outln!("The rollback is refused.");
                return Err(Failure { message: String::new(), exit_code: NOT_YET });
            }
            RollbackStep::Done => {
                outln!(
                    "DONE: a broker is the controller, and nothing of a migration is left in ZooKeeper. Move the directories \
                     of the KRaft controllers to a backup, and never start them with the old ones."
                );
                return Ok(());
            }
            // A preview must not ask the operator to stop the controllers: the next run could not compare any more.
            _ if !executes => {
                preview(&rollback_writes(observation.zookeeper));
                let refused = Failure { message: String::new(), exit_code: NOT_YET };
                return if findings.refuses() { Err(refused) } else { Ok(()) };
            }
            RollbackStep::Wait => screen.wait(&findings),
            RollbackStep::Operator(step) => screen.proceed(&step),
            RollbackStep::Write(writes) => screen.line(write(&cluster, &writes)?),
        }
        // Before ZooKeeper is read, so that a change on its way does not look lost.
        if let Some(offset) = changes.as_ref().and_then(Changes::take) {
            rollback.on_change(offset);
        }
        if changes.as_ref().is_none_or(Changes::has_ended) {
            changes = cluster.into_log().map(Changes::follow);
        }
        let failed = |why| screen.cannot_look(&why);
        cluster = ObservedCluster::read_again(args, Some(&mut known), PAUSE, failed);
    }
}

fn preview(writes: &[Write]) {
    if !writes.is_empty() {
        outln!("Once the controllers have stopped, one transaction would: {}.", described(writes));
    }
    outln!(
        "This was a preview, and nothing was changed. Leave the controllers as they are, and add --execute: the command then \
         says what to restart and when to stop them."
    );
}

/// Returns the line to print. If a write gets no response, the next check shows whether it happened.
fn write(cluster: &ObservedCluster, writes: &[Write]) -> Result<String, Failure> {
    use Rejection::{BadVersion, NoNode};
    match cluster.zookeeper.open().and_then(|mut session| session.write(writes)) {
        Ok(()) => Ok(format!("CHANGED ZooKeeper: {}", described(writes))),
        Err(Error::Rejected { path, why: BadVersion | NoNode, .. }) => {
            Ok(format!("WAIT, because somebody else has just changed {path}. Nothing was written"))
        }
        Err(Error::Connection(why)) => Ok(format!(
            "WAIT, because the transaction got no response, and may have happened: {why}"
        )),
        Err(error) => Err(Failure::failed(format!(
            "{error}. Nothing was written. If the controllers are stopped, nobody elects leaders: start them again, and repeat \
             this command with the brokers' login"
        ))),
    }
}

fn described(writes: &[Write]) -> String {
    let changes = writes.iter().filter_map(|write| match write {
        Write::Check { .. } => None,
        Write::Create { path, data, .. } | Write::Set { path, data, .. } => {
            Some(format!("set {path} to {}", String::from_utf8_lossy(data)))
        }
        Write::Delete { path, .. } => Some(format!("delete {path}")),
    });
    changes.collect::<Vec<_>>().join(", ")
}
