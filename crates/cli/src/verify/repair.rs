//! `quorate verify --repair`: bad copies are made again, by an operation of the balancer.

use crate::balance::{Direct, call};
use crate::failure::Failure;
use quorate_balancer::{Request, WrongReplica};
use quorate_balancer_server::Settings;
use quorate_client::Options;
use quorate_operations::{MoveLimits, Parameters};
use quorate_verify::Kind;
use quorate_verify_io::report::{brokers, offsets};
use quorate_verify_io::{Checked, Target, wrong_copies};

/// What the user wants.
pub struct Repair {
    /// The copies return from the spare brokers.
    pub returns: bool,
    /// No replica has missed a deletion, so a minority that lacks keys has lost them.
    pub trusts_majority: bool,
    /// Do it. Otherwise it is only shown.
    pub executes: bool,
    /// The maximum rate of each broker for the repair.
    pub bytes_per_second: Option<u64>,
}

impl Repair {
    /// Shows the steps, and executes them if requested. `now` has the partitions after the comparison. Returns whether anything
    /// was changed.
    pub fn run(
        &self,
        addresses: Vec<String>,
        client: Options,
        found: &[(Target, Checked)],
        now: &[Target],
    ) -> Result<bool, Failure> {
        let (mut replicas, mut repaired) = (Vec::new(), Vec::new());
        let is_wrong = |it: &Checked| !it.differences.is_empty() || !it.stuck.is_empty();
        for (target, checked) in found.iter().filter(|(_, it)| is_wrong(it)) {
            let same =
                now.iter().find(|it| it.topic_id == target.topic_id && it.has_same_copies(target));
            let same = same.ok_or_else(|| {
                "it has changed since it was compared. Repeat the command".to_owned()
            });
            match same.and_then(|it| wrong_copies(it, checked, self.trusts_majority)) {
                Ok(wrong) => {
                    repaired.push((target, checked, wrong.clone()));
                    replicas.extend(wrong.into_iter().map(|broker| WrongReplica {
                        topic: target.topic.clone(),
                        topic_id: Some(target.topic_id.to_string()),
                        partition: target.partition.unsigned_abs(),
                        broker,
                    }));
                }
                Err(why) => outln!("{target} is not repaired: {why}"),
            }
        }
        if replicas.is_empty() {
            return Ok(false);
        }
        let operations = Direct::with(Settings::new(addresses, client));
        let parameters = Parameters {
            request: Request::Rebuild { replicas, returns: self.returns },
            excluded_topics: None,
            destination_brokers: Vec::new(),
            goals: Vec::new(),
            skip_hard_goals: false,
            data_max_mb: None,
            limits: MoveLimits {
                throttle_bytes_per_second: self.bytes_per_second,
                ..Default::default()
            },
        };
        let call = call(parameters, "quorate verify --repair");
        let plan = operations.propose(call.clone())?;
        outln!("\nrepair:");
        for note in plan.report.iter().flat_map(|it| &it.summary.notes) {
            outln!("  {note}");
        }
        for (target, checked, wrong) in repaired {
            checked.differences.iter().filter(|it| it.kind() == Kind::Content).for_each(|it| {
                outln!(
                    "  {target}: only {} has its records at {}. They are gone afterwards: if somebody may need them, copy the \
                     directory {target} there first",
                    brokers(it.odd()),
                    offsets(it)
                );
            });
            let good = checked.log_starts.iter().filter(|(id, _)| !wrong.contains(id));
            let kept = good.map(|(_, start)| *start).min().unwrap_or_default();
            if let Some((broker, _)) = checked.log_starts.iter().find(|(_, start)| **start < kept) {
                outln!(
                    "  {target}: the good copies lack the records before offset {kept}, which broker {broker} still has. They are \
                     gone afterwards"
                );
            }
            if checked.more > 0 {
                outln!(
                    "  {target}: {} differences are not listed. Records that only {} has there are gone afterwards too",
                    checked.more,
                    brokers(checked.more_odd.iter().copied())
                );
            }
        }
        if !self.executes {
            outln!("no replica was changed. To do this, add --execute");
            return Ok(false);
        }
        let task = operations.start(call)?;
        outln!("task {}; you may interrupt this command, and the task goes on", task.id);
        operations.wait(task.id)?;
        Ok(true)
    }
}
