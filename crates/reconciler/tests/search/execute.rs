//! What the operator's changes do to the small cluster.

use crate::balancer::Execution;
use crate::faults::{Fault, check_addresses, check_decision, check_new_claims, check_restart};
use crate::nodes::{DEADLY, Process};
use crate::world::{DRAIN, World, rebalance};
use quorate_base::NodeId;
use quorate_reconciler::{
    BalancerPod, BalancerRequest, Change, Observed, RebalanceState, RequestKey, Voter,
};

impl World {
    /// Executes a change that was planned from `seen`. `Ok(false)`: it is refused, for example because an object has changed since.
    pub fn execute(&mut self, seen: &Observed, change: &Change) -> Result<bool, Fault> {
        let is_done = match change {
            Change::Request(request) => self.request(seen, request)?,
            _ if self.has_conflict(seen, change) => false,
            _ => self.write(seen, change).map(|()| true)?,
        };
        if !self.has_slow_nodes && self.truth.metadata.is_some() {
            self.advance_all()?;
        }
        Ok(is_done)
    }

    fn has_conflict(&self, seen: &Observed, change: &Change) -> bool {
        let truth = &self.truth;
        let voter = |id| {
            truth.metadata.as_ref().and_then(|it| it.quorum.voters.get(id)).map(|it| it.directory)
        };
        match change {
            Change::StoreQueue(_) => truth.queue != seen.queue,
            Change::WriteRebalance(uid, _) | Change::RemoveCommand(uid, _) => {
                truth.rebalances.get(uid) != seen.rebalances.get(uid)
            }
            Change::WritePool(name, _) | Change::HoldPool(name, _) => {
                truth.pools.get(name) != seen.pools.get(name)
            }
            Change::DeletePod(id) | Change::RestartPod(id) => {
                truth.pods.get(id).map(|it| &it.uid) != seen.pods.get(id).map(|it| &it.uid)
            }
            Change::AddVoter(id, directory) => {
                let node = &self.nodes[id];
                voter(id).is_some()
                    || node.directory() != *directory
                    || matches!(node.process, Process::Dead | Process::Down | Process::Hung)
            }
            Change::RemoveVoter(id, directory) => voter(id) != Some(*directory),
            _ => false,
        }
    }

    fn write(&mut self, seen: &Observed, change: &Change) -> Result<(), Fault> {
        match change {
            Change::StoreQueue(queue) => {
                check_decision(seen, queue)?;
                self.truth.queue = queue.clone();
                self.compare_pods();
            }
            Change::WriteRebalance(uid, status) => {
                let ended =
                    [RebalanceState::Ready, RebalanceState::Stopped, RebalanceState::NotReady];
                self.has_ended |= uid == DRAIN && ended.contains(&status.state);
                self.rebalance(uid).status = Some(status.clone());
            }
            Change::RemoveCommand(uid, _) => self.rebalance(uid).command = None,
            Change::WritePool(name, status) => {
                self.pool(name).status = status.clone();
                self.compare_pods();
            }
            Change::HoldPool(name, is_held) => {
                self.pool(name).is_held = *is_held;
                self.truth.pools.retain(|_, it| it.is_held || !it.is_deleted);
            }
            Change::ApplyDrain(name, spec) => {
                let resource = self.truth.rebalances.values_mut().find(|it| it.name == *name);
                if let Some(resource) = resource {
                    resource.generation += i64::from(resource.spec != *spec);
                    resource.spec = spec.clone();
                } else {
                    // A resource that is created again has another uid.
                    self.drains += 1;
                    let uid = format!("{name}{}", self.drains);
                    self.truth.rebalances.insert(uid, rebalance(name, spec.clone(), true));
                }
            }
            Change::DeleteRebalance(uid) => drop(self.truth.rebalances.remove(uid)),
            Change::WriteKafka(status) => {
                self.truth.kafka = Some(status.clone());
                let strimzi = &mut self.truth.strimzi;
                (strimzi.has_paused, strimzi.status_age) = (false, std::time::Duration::ZERO);
            }
            Change::Adoption(step) => self.change_hands(step),
            Change::CreateServices => self.truth.lacks_services = false,
            Change::ProvidePod(id) => {
                check_new_claims(seen, *id)?;
                self.provide_pod(seen, *id);
            }
            Change::GrowClaims(id) => self.truth.small_claims.retain(|it| it != id),
            Change::UpdateListeners => self.truth.listeners.needs_update = false,
            Change::RestartBalancer => {
                self.truth.balancer_pod = BalancerPod::Current;
                self.balancer.kill();
            }
            Change::DeleteClaim(id, volume) => self.delete_claim(seen, *id, volume)?,
            Change::CordonVolumes { broker, volumes } => self.cordon_volumes(*broker, volumes),
            Change::CreatePod(id) => {
                self.check_volumes(seen, *id)?;
                check_new_claims(seen, *id)?;
                self.create_pod(seen, *id);
            }
            Change::DeletePod(id) => {
                self.check_deletion(seen, *id)?;
                if self.metadata().quorum.voters.contains_key(id) {
                    return Err(Fault::DeletedVoter);
                }
                self.delete_pod(*id);
            }
            Change::RestartPod(id) => {
                if seen.metadata.is_none() && self.is_cut_off && !self.is_excused {
                    let metadata = self.leaders_metadata();
                    check_restart(&Observed { metadata, ..seen.clone() }, *id)?;
                }
                check_restart(seen, *id)?;
                check_addresses(seen, *id)?;
                if seen.rejections.contains_key(id) {
                    return Err(Fault::StoppedWithoutNextPod);
                }
                self.restart(*id)?;
            }
            _ => self.tell_kafka(seen, change)?,
        }
        Ok(())
    }

    fn tell_kafka(&mut self, seen: &Observed, change: &Change) -> Result<(), Fault> {
        match change {
            Change::Cordon { broker, is_cordoned } => {
                self.node(*broker).was_cordoned = *is_cordoned;
                self.metadata().brokers.entry(*broker).and_modify(|it| {
                    (it.is_cordoned, it.cordoned_volumes) = (Some(*is_cordoned), [].into())
                });
            }
            Change::Unregister(id) => {
                self.check_deletion(seen, *id)?;
                let brokers = &mut self.metadata().brokers;
                let was_registered =
                    brokers.get_mut(id).is_some_and(|it| std::mem::take(&mut it.is_registered));
                brokers.retain(|_, it| it.is_registered || it.replicas > 0);
                self.balancer.cluster_version += u8::from(was_registered);
            }
            Change::UnregisterController(id) => {
                self.metadata().quorum.registered.remove(id);
            }
            Change::AddVoter(id, directory) => {
                let quorum = &mut self.metadata().quorum;
                quorum.observers.remove(id);
                quorum.voters.insert(*id, Voter { directory: *directory, is_caught_up: true });
            }
            Change::RemoveVoter(id, directory) => {
                let quorum = &mut self.metadata().quorum;
                if quorum.voters.remove(id).is_some_and(|it| it.is_caught_up) {
                    quorum.observers.insert(*id, *directory);
                }
                self.elect();
            }
            Change::Configure(name, Some(value)) => {
                self.metadata().settings.insert(name.clone(), value.clone());
                let brokers =
                    self.truth.pods.iter().filter(|(_, it)| it.is_broker && value == DEADLY);
                Vec::from_iter(brokers.map(|(id, _)| *id)).into_iter().for_each(|id| self.fail(id));
            }
            Change::Configure(name, None) => drop(self.metadata().settings.remove(name)),
            Change::SetMetadataVersion(level) => self.metadata().level = *level,
            _ => unreachable!("{change:?} is no request to Kafka"),
        }
        let changes_voters = matches!(change, Change::AddVoter(..) | Change::RemoveVoter(..));
        if changes_voters && !self.is_excused && !self.has_majority() {
            Err(Fault::QuorumLost)
        } else {
            Ok(())
        }
    }

    fn restart(&mut self, id: NodeId) -> Result<(), Fault> {
        // No order of restarts keeps brokers available that refuse each other.
        let is_refused = self.truth.pods.get(&id).is_some_and(|it| it.is_refused);
        let is_known = self.truth.metadata.is_some() && !self.is_excused && !is_refused;
        let (had_min_isr, had_majority) =
            (is_known && self.has_min_isr(), is_known && self.has_majority());
        let is_last_copy = self.truth.ending_claims.contains(&id) && self.in_sync().eq([id]);
        self.delete_pod(id);
        let changes = self.truth.spec.generation + i64::from(self.other_changes);
        let node = self.node(id);
        node.restarts += 1;
        if changes > 0 && i64::from(node.restarts) > changes {
            Err(Fault::RestartedTwice)
        } else if is_last_copy && !self.is_excused {
            Err(Fault::ErasedLastCopy)
        } else if had_min_isr && !self.has_min_isr() {
            Err(Fault::UnderMinIsr)
        } else if had_majority && !self.has_majority() && self.metadata().quorum.voters.len() > 2 {
            Err(Fault::QuorumLost)
        } else {
            Ok(())
        }
    }

    fn request(&mut self, seen: &Observed, request: &BalancerRequest) -> Result<bool, Fault> {
        if !self.balancer.admits(seen.queue.fence(seen.epoch)) {
            return Ok(false);
        }
        match request {
            BalancerRequest::Plan(key, request) if key.executes => {
                let (response, begun) = self.balancer.execute(&request.path)?;
                self.responses.insert(key.clone(), response);
                begun.map_or(Ok(()), |version| self.check_approval(seen, key, version))?;
            }
            BalancerRequest::Plan(key, request) => {
                let response = self.balancer.propose(&request.path);
                self.responses.insert(key.clone(), response);
            }
            // The real request names no task.
            BalancerRequest::Stop(task) => {
                if self.balancer.running().is_some_and(|(running, _)| running != task) {
                    return Err(Fault::StoppedAnother);
                }
                self.balancer.end(Execution::Stopped);
            }
        }
        Ok(true)
    }

    fn check_approval(
        &mut self,
        seen: &Observed,
        key: &RequestKey,
        version: u8,
    ) -> Result<(), Fault> {
        if !self.executed.insert(key.clone()) {
            return Err(Fault::ExecutedTwice);
        }
        let needs_approval = seen.rebalances.get(&key.uid).is_some_and(|it| !it.approves_itself);
        match !needs_approval || self.approved.remove(&(key.uid.clone(), version)) {
            true => Ok(()),
            false => Err(Fault::ExecutedOtherPlan),
        }
    }

    fn check_deletion(&self, seen: &Observed, broker: NodeId) -> Result<(), Fault> {
        if self.was_cancelled_in_time {
            return Err(Fault::RemovedAfterCancel);
        }
        // Without a cordon, a topic can be created after the last look.
        let last_look = self
            .truth
            .broker(broker)
            .filter(|it| it.is_cordoned.is_some())
            .or_else(|| seen.broker(broker));
        if last_look.is_some_and(|it| it.replicas > 0) && !seen.spec.skips_check {
            return Err(Fault::DeletedWithReplicas);
        }
        match self.truth.rebalances.contains_key(DRAIN) && !self.has_ended {
            true => Err(Fault::DeletedBeforeReady),
            false => Ok(()),
        }
    }
}
