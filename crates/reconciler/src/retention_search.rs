//! Tries every order of the steps that follow an edit of the retention or the cleanup policy. In between, no broker may delete records
//! that the old and the new spec both keep.

use crate::{Broker, Change, Metadata, Observed, Pod, settings};
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

const POLICY: &str = "log.cleanup.policy";
const DYNAMIC: &str = "log.retention.ms";
/// Only files have it. Here it has the same unit.
const STATIC: &str = "log.retention.hours";

type Values = BTreeMap<String, String>;

fn specs() -> Vec<Values> {
    let choices = [(POLICY, ["compact", "delete"]), (DYNAMIC, ["1", "9"]), (STATIC, ["2", "8"])];
    let mut all = vec![Values::new()];
    for (name, values) in choices {
        for (mut spec, value) in
            all.clone().into_iter().flat_map(|it| values.map(|value| (it.clone(), value)))
        {
            spec.insert(name.to_owned(), value.to_owned());
            all.push(spec);
        }
    }
    all
}

fn policy(values: &Values) -> &str {
    values.get(POLICY).map_or("delete", String::as_str)
}

fn retention(values: &Values) -> &str {
    values.get(DYNAMIC).or(values.get(STATIC)).map_or("5", String::as_str)
}

/// The age at which a broker deletes records.
fn age_max(values: &Values) -> u32 {
    if policy(values) == "delete" { retention(values).parse().unwrap() } else { u32::MAX }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
struct Cluster {
    /// What each broker has read at its start.
    files: [Values; 2],
    stored: Values,
    queued: BTreeSet<String>,
}

impl Cluster {
    fn observe(&self, spec: &Values) -> Observed {
        let mut seen = Observed::default();
        for (id, file) in (0..).map(NodeId).zip(&self.files) {
            let is_current =
                file.get(STATIC) == spec.get(STATIC) && file.keys().all(|it| spec.contains_key(it));
            seen.pods.insert(id, Pod { is_current, ..Pod::default() });
        }
        seen.spec.dynamic_settings = spec.clone();
        seen.spec.dynamic_settings.remove(STATIC);
        seen.spec.file_values =
            [(POLICY.into(), policy(spec).into()), (DYNAMIC.into(), retention(spec).into())].into();
        let brokers = [(NodeId(0), Broker::default())].into();
        seen.metadata =
            Some(Metadata { brokers, settings: self.stored.clone(), ..Metadata::default() });
        let mut queue = seen.queue.clone();
        queue.settings.clone_from(&self.queued);
        settings::accept(&seen, &mut queue);
        Observed { queue, ..seen }
    }

    /// The states after one step, and whether the operator is done. A broker may lose its pod at any time.
    fn steps(&self, spec: &Values) -> (Vec<Cluster>, bool) {
        let seen = self.observe(spec);
        let copy = || Cluster { queued: seen.queue.settings.clone(), ..self.clone() };
        let mut all = Vec::new();
        for change in settings::changes(&seen) {
            let mut next = copy();
            match change {
                Change::Configure(name, Some(value)) => next.stored.insert(name, value),
                Change::Configure(name, None) => next.stored.remove(&name),
                other => panic!("{other:?}"),
            };
            all.push(next);
        }
        let is_done = all.is_empty() && seen.pods.values().all(|it| it.is_current);
        assert!(
            !is_done || self.stored == seen.spec.dynamic_settings,
            "{self:?} is stuck with {spec:?}"
        );
        // One known limit is left out: a broker starts before the operator has replaced a stored `delete` (docs/reference/limits.md).
        let is_known_limit =
            self.stored.get(POLICY).is_some_and(|it| it == "delete") && policy(spec) != "delete";
        for broker in (0..self.files.len()).filter(|_| !is_known_limit) {
            let mut next = copy();
            next.files[broker].clone_from(spec);
            all.push(next);
        }
        (all, is_done)
    }

    /// All states in which the operator is done with an edit.
    fn ends(&self, old: &Values, new: &Values) -> Vec<Cluster> {
        let (mut open, mut known, mut ends) = (vec![self.clone()], BTreeSet::new(), Vec::new());
        while let Some(state) = open.pop() {
            for mut used in state.files.clone() {
                used.extend(state.stored.clone());
                assert!(
                    age_max(&used) >= age_max(old).min(age_max(new)),
                    "from {old:?} to {new:?}: {state:?}"
                );
            }
            let (next, is_done) = state.steps(new);
            open.extend(next.into_iter().filter(|it| known.insert(it.clone())));
            ends.extend(is_done.then_some(state));
        }
        assert!(!ends.is_empty(), "the edit from {old:?} to {new:?} never ends");
        ends
    }
}

#[test]
fn no_order_of_steps_deletes_records_that_both_specs_keep() {
    let (mut open, mut known) = (vec![(Values::new(), Cluster::default())], BTreeSet::new());
    while let Some((old, cluster)) = open.pop() {
        for new in specs() {
            let ends = cluster.ends(&old, &new).into_iter().map(|it| (new.clone(), it));
            open.extend(ends.filter(|it| known.insert(it.clone())));
        }
    }
    assert!(known.len() > 1000, "{} states", known.len());
}
