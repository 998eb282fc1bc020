//! Brokers that an operation emptied or demoted. Later plans give them nothing, until a request adds them.

use crate::contents::{Contents, Standing};
use crate::cordon::own_cordons;
use crate::record::OperationPhase;
use crate::request::Call;
use crate::task::TaskId;
use quorate_balancer::Request;
use quorate_base::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// What plans must respect, whatever they are for.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Restrictions {
    /// Brokers that were emptied. They get no replicas.
    pub removed: Vec<NodeId>,
    /// Brokers that were demoted. They get no leaders.
    pub demoted: Vec<NodeId>,
    /// Log directories that were emptied. A request may name them although they are gone.
    pub emptied_disks: Vec<(NodeId, String)>,
    /// Brokers that the balancer has cordoned. It removes the cordon before they get a replica.
    pub own_cordons: Vec<NodeId>,
}

/// The restricted brokers, each with the operation that is the reason.
#[derive(Debug, Default)]
pub(crate) struct Restricted {
    pub removed: BTreeMap<NodeId, TaskId>,
    pub demoted: BTreeMap<NodeId, TaskId>,
    emptied_disks: BTreeMap<(NodeId, String), TaskId>,
    own_cordons: Vec<NodeId>,
    /// For each operation that has restricted a broker: the one that has added this broker again, if any.
    lifted_by: BTreeMap<(TaskId, NodeId), Option<TaskId>>,
}

impl Restricted {
    /// The newest operation that names a broker counts. Operations that can no longer succeed are ignored.
    pub fn new(contents: &Contents) -> Restricted {
        let own_cordons = contents.owner.iter().flat_map(|(_, it)| own_cordons(it)).collect();
        let mut restricted = Restricted { own_cordons, ..Restricted::default() };
        let standings = contents.standings();
        for (_, id) in contents.approvals_in_order() {
            let Some((_, approval)) = contents.approvals.get(&id) else { continue };
            let has_no_effect = contents.operations.get(&id).is_some_and(|(_, it)| {
                !matches!(it.phase, OperationPhase::Running | OperationPhase::Completed)
            });
            // The owner may not have refused it yet.
            if has_no_effect || standings.get(&id) != Some(&Standing::Accepted) {
                continue;
            }
            match &approval.call.parameters.request {
                Request::RemoveBrokers(brokers) => {
                    restricted.removed.extend(brokers.iter().map(|it| (*it, id)));
                    restricted.lifted_by.extend(brokers.iter().map(|it| ((id, *it), None)));
                }
                // Self-healing relieves a slow broker only for a while. No administrator would know that it has to be
                // added again.
                Request::DemoteBrokers(_) if approval.call.client == Call::SELF_HEALING => {}
                Request::DemoteBrokers(brokers) => {
                    restricted.demoted.extend(brokers.iter().map(|it| (*it, id)));
                    restricted.lifted_by.extend(brokers.iter().map(|it| ((id, *it), None)));
                }
                Request::RemoveDisks(disks) => {
                    restricted.emptied_disks.extend(disks.iter().map(|it| (it.clone(), id)));
                }
                Request::AddBrokers(brokers) => {
                    restricted.removed.retain(|it, _| !brokers.contains(it));
                    restricted.demoted.retain(|it, _| !brokers.contains(it));
                    for (_, by) in
                        restricted.lifted_by.iter_mut().filter(|((_, it), _)| brokers.contains(it))
                    {
                        *by = Some(id);
                    }
                }
                _ => {}
            }
        }
        restricted
    }

    /// For a plan with this purpose. Brokers that it adds are not restricted any more.
    pub fn for_plan(&self, request: &Request) -> Restrictions {
        let added = match request {
            Request::AddBrokers(added) => added.as_slice(),
            _ => &[],
        };
        let others = |all: &BTreeMap<NodeId, TaskId>| {
            all.keys().copied().filter(|id| !added.contains(id)).collect()
        };
        Restrictions {
            removed: others(&self.removed),
            demoted: others(&self.demoted),
            emptied_disks: self.emptied_disks.keys().cloned().collect(),
            own_cordons: self.own_cordons.clone(),
        }
    }

    /// The operations that must not be deleted, because they restrict a broker that may still exist, or end a part of such an
    /// operation.
    pub fn reasons(&self, exists: impl Fn(&NodeId) -> bool) -> BTreeSet<TaskId> {
        let disks = self.emptied_disks.iter().map(|((broker, _), id)| (broker, id));
        let all = self.removed.iter().chain(&self.demoted).chain(disks);
        let kept = BTreeSet::from_iter(all.filter(|(broker, _)| exists(broker)).map(|(_, id)| *id));
        let lifts = self.lifted_by.iter().filter(|((id, _), _)| kept.contains(id));
        lifts.filter_map(|(_, by)| *by).chain(kept.iter().copied()).collect()
    }
}
