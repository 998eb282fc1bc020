//! Distributes replicas among the disks of one broker.

use crate::by_broker::SlotsByBroker;
use crate::model::{BrokerIndex, Cluster, Placement};
use crate::number::{broker_index, index_u32};
use crate::refusal::Refusal;
use crate::settings::Settings;

/// Maximum number of moves per disk.
const MOVES_PER_DISK: usize = 1_000;

/// The state of one disk while replicas move.
#[derive(Clone, Debug)]
struct DiskState {
    /// Whether the disk can get replicas.
    receives: bool,
    /// Whether all replicas must leave the disk.
    emptied: bool,
    capacity_mb: f64,
    used_mb: f64,
    /// Its replicas, the smallest first.
    slots: Vec<(f32, u32)>,
}

impl DiskState {
    fn put(&mut self, size_mb: f32, slot: u32) {
        let at = self.slots.partition_point(|it| *it < (size_mb, slot));
        self.slots.insert(at, (size_mb, slot));
        self.used_mb += f64::from(size_mb);
    }

    fn take(&mut self, at: usize) -> (f32, u32) {
        let taken = self.slots.remove(at);
        self.used_mb -= f64::from(taken.0);
        taken
    }
}

/// The disks that a request empties or relieves.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskTask {
    /// Disks that must lose all replicas: the broker, and the disk's index.
    pub emptied: Vec<(BrokerIndex, usize)>,
    /// Disks that get no replicas.
    pub cordoned: Vec<(BrokerIndex, usize)>,
    /// If set, only replicas of this disk move.
    pub only_from: Option<(BrokerIndex, usize)>,
    /// For each topic, whether its replicas must stay. Empty if all can move.
    pub fixed_topics: Vec<bool>,
}

/// Chooses disks for replicas that came from other brokers. Each replica gets the disk that is then least full.
pub(crate) fn choose_for_arrivals(cluster: &Cluster, placement: &mut Placement) {
    if placement.disks.is_empty() {
        return;
    }
    let first: Vec<usize> =
        (0..cluster.brokers.len()).map(|it| cluster.first_disk(broker_index(it))).collect();
    let mut used = vec![0.0; cluster.disks.len()];
    let mut arrivals = Vec::new();
    for (slot, broker) in placement.brokers.iter().enumerate() {
        let partition = placement.partition_of(index_u32(slot));
        let size_mb = cluster.loads[partition as usize].size_mb;
        if *broker == cluster.placement.brokers[slot] {
            used[first[usize::from(*broker)] + usize::from(placement.disks[slot])] +=
                f64::from(size_mb);
        } else {
            arrivals.push((size_mb, slot));
        }
    }
    arrivals.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
    for (size_mb, slot) in arrivals {
        let broker = placement.brokers[slot];
        let first = first[usize::from(broker)];
        let fill = |(at, disk): &(u8, &crate::Disk)| {
            (used[first + usize::from(*at)] + f64::from(size_mb)) / disk.capacity_mb
        };
        let alive = (0..).zip(cluster.disks_of(broker)).filter(|(_, disk)| disk.is_alive);
        if let Some((at, _)) = alive.min_by(|a, b| fill(a).total_cmp(&fill(b))) {
            placement.disks[slot] = at;
            used[first + usize::from(at)] += f64::from(size_mb);
        }
    }
}

/// Moves replicas between disks of the same broker, until all disks are about equally full.
pub(crate) fn balance(
    cluster: &Cluster,
    placement: &mut Placement,
    settings: &Settings,
    task: &DiskTask,
) -> Result<(), Refusal> {
    if placement.disks.is_empty() {
        placement.disks = vec![0; placement.brokers.len()];
    }
    let by_broker = SlotsByBroker::new(placement, cluster.brokers.len());
    for broker in 0..broker_index(cluster.brokers.len()) {
        let is_concerned = match (&task.only_from, task.emptied.as_slice()) {
            (Some((relieved, _)), _) => *relieved == broker,
            (None, []) => true,
            (None, emptied) => emptied.iter().any(|(it, _)| *it == broker),
        };
        if !is_concerned || cluster.disks_of(broker).len() < 2 && task.emptied.is_empty() {
            continue;
        }
        let mut disks = disks_of(cluster, placement, &by_broker, broker, task);
        let only_from = task.only_from.map(|(_, disk)| disk);
        empty(cluster, settings, broker, &mut disks)?;
        if task.emptied.is_empty() {
            level(settings, &mut disks, only_from);
        }
        for (disk, state) in (0..).zip(&disks) {
            for (_, slot) in &state.slots {
                placement.disks[*slot as usize] = disk;
            }
        }
    }
    Ok(())
}

fn disks_of(
    cluster: &Cluster,
    placement: &Placement,
    by_broker: &SlotsByBroker,
    broker: BrokerIndex,
    task: &DiskTask,
) -> Vec<DiskState> {
    let state = |(at, disk): (usize, &crate::Disk)| {
        let emptied = task.emptied.contains(&(broker, at));
        DiskState {
            receives: disk.is_alive
                && !emptied
                && !task.cordoned.contains(&(broker, at))
                && disk.capacity_mb > 0.0,
            emptied,
            capacity_mb: disk.capacity_mb,
            used_mb: 0.0,
            slots: Vec::new(),
        }
    };
    let mut disks: Vec<DiskState> =
        cluster.disks_of(broker).iter().enumerate().map(state).collect();
    for slot in by_broker.slots(broker) {
        let partition = placement.partition_of(*slot);
        let size_mb = cluster.loads[partition as usize].size_mb;
        let disk = &mut disks[usize::from(placement.disks[*slot as usize])];
        disk.used_mb += f64::from(size_mb);
        let topic = cluster.topic_of(partition);
        if disk.emptied || !task.fixed_topics.get(topic).is_some_and(|it| *it) {
            disk.slots.push((size_mb, *slot));
        }
    }
    for disk in &mut disks {
        disk.slots.sort_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
    }
    disks
}

/// Moves all replicas away from the disks that must be emptied, the largest first.
fn empty(
    cluster: &Cluster,
    settings: &Settings,
    broker: BrokerIndex,
    disks: &mut [DiskState],
) -> Result<(), Refusal> {
    let mut leaving = Vec::new();
    for disk in disks.iter_mut().filter(|disk| disk.emptied) {
        leaving.append(&mut disk.slots);
        disk.used_mb = 0.0;
    }
    let needed_mb: f64 = leaving.iter().map(|(size_mb, _)| f64::from(*size_mb)).sum();
    let free = |disk: &DiskState| (disk.capacity_mb * settings.disk_max - disk.used_mb).max(0.0);
    let room_mb: f64 = disks.iter().filter(|disk| disk.receives).map(free).sum();
    leaving.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(&b.1)));
    for (size_mb, slot) in leaving {
        let fill = |disk: &&mut DiskState| (disk.used_mb + f64::from(size_mb)) / disk.capacity_mb;
        let to = disks.iter_mut().filter(|disk| disk.receives);
        match to.min_by(|a, b| fill(a).total_cmp(&fill(b))) {
            Some(to) if f64::from(size_mb) <= free(to) => to.put(size_mb, slot),
            _ => {
                let broker = cluster.brokers[usize::from(broker)].id;
                return Err(Refusal::DisksFull { broker, needed_mb, room_mb });
            }
        }
    }
    Ok(())
}

/// Moves replicas from the fullest disk to the emptiest one, until all are inside the band.
fn level(settings: &Settings, disks: &mut [DiskState], only_from: Option<usize>) {
    let usable = |disk: &&DiskState| disk.receives;
    let capacity: f64 = disks.iter().filter(usable).map(|disk| disk.capacity_mb).sum();
    let used: f64 = disks.iter().filter(usable).map(|disk| disk.used_mb).sum();
    if capacity <= 0.0 || used <= 0.0 {
        return;
    }
    let fair = used / capacity;
    let high = (fair * (1.0 + settings.inner_band())).min(settings.disk_max.max(fair));
    let low = fair * (1.0 - settings.inner_band());
    for _ in 0..disks.len() * MOVES_PER_DISK {
        let fill = |at: &usize| disks[*at].used_mb / disks[*at].capacity_mb;
        let receivers = || (0..disks.len()).filter(|at| disks[*at].receives);
        let fullest = receivers().max_by(|a, b| fill(a).total_cmp(&fill(b)));
        let emptiest = receivers().min_by(|a, b| fill(a).total_cmp(&fill(b)));
        let (Some(from), Some(to)) = (only_from.or(fullest), emptiest) else { return };
        if from == to || fill(&from) <= high && (only_from.is_some() || fill(&to) >= low) {
            return;
        }
        let over = disks[from].used_mb - high * disks[from].capacity_mb;
        let under = low * disks[to].capacity_mb - disks[to].used_mb;
        // The move must not push either disk out of the band on the other side.
        let room = (high * disks[to].capacity_mb - disks[to].used_mb)
            .min(disks[from].used_mb - low * disks[from].capacity_mb);
        let wanted = over.max(under);
        // Takes the smallest replica that is large enough. If it does not fit, takes the largest one that does.
        let slots = &disks[from].slots;
        let enough = slots.partition_point(|it| f64::from(it.0) < wanted);
        let fitting = slots.partition_point(|it| f64::from(it.0) <= room);
        let at = if enough < fitting { enough } else { fitting.wrapping_sub(1) };
        let Some((size_mb, _)) = slots.get(at) else { return };
        if *size_mb <= 0.0 {
            return;
        }
        let (size_mb, slot) = disks[from].take(at);
        disks[to].put(size_mb, slot);
    }
}
