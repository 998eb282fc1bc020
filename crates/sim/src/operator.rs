//! An operator who makes mistakes: the wrong format for a lost disk, removed files, old copies, addresses and
//! lists of voters that are wrong. In the recovery phase, the operator fixes each mistake as the guide describes.
//!
//! At most one disk loses its data, and only after every voter has data or votes. The quorum must tolerate that:
//! then nothing that was acknowledged may be lost, whatever the mistake.

mod advertised;
mod clean_up;
mod disks;
mod empty_voter;
mod first_voters;
mod hostile;
mod late_network;
mod names;
mod recoveries;
mod unrepaired;
mod voters;

use crate::options::{Options, Voters, pick};
use crate::world::{SimEvent, World};
use quorate_base::{Epoch, NodeId, Offset, Prng, Uuid};
use quorate_storage::MemDisk;
use std::collections::BTreeMap;
use std::time::Duration;

/// What an operator does wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mistake {
    /// A lost disk is formatted with `--standalone`, or with initial controllers that name only itself.
    FormatsAlone,
    /// A disk is lost, and the new machine's `controller.quorum.voters` names only itself.
    ListsAlone,
    /// `quorate restore --standalone` for one lost disk, next to the voters that work.
    RestoresAlone,
    /// `quorate restore` with the former list of voters for one lost disk, next to the voters that work.
    RestoresOneVoter,
    /// `rm -r __cluster_metadata-0`, `rm *.log`, or all that a controller has written: "it will fetch it again".
    RemovesLog,
    /// One or both files that hold a vote are deleted.
    RemovesVotes,
    /// An older copy of a disk is put back.
    PutsOldDiskBack,
    /// The addresses of two controllers are exchanged.
    SwapsAddresses,
    /// A voter's address, or the bootstrap servers, lead to another quorum with the same cluster id.
    MeetsOtherQuorum,
    /// Static lists of voters are edited, and controllers restarted, in any order.
    EditsVoters,
    /// A broker has the node.id of a voter.
    ReusesNodeId,
    /// A template writes only the machine itself into `controller.quorum.voters` of both voters.
    ListsItself,
    /// The port of the controllers is open to a hostile machine.
    OpensPort,
    /// A copy of a voter's directory runs on another machine, next to the original.
    RunsCopy,
    /// `quorate recover` for one voter that was down, while the others work.
    RecoversAlone,
    /// `quorate recover` for a minority that cannot reach the working voters. No client uses the result.
    RecoversUnreachable,
    /// `quorate recover` for one voter after an outage. Clients use it, and then the other voters are started again.
    StartsFormerVoters,
    /// A clean-up job deletes or empties snapshots and segments under all running controllers.
    CleansUp,
    /// All voters advertise one address: that of one of them, of a load balancer, or of nobody.
    AdvertisesWrongly,
    /// Two voters of a dynamic quorum get new addresses at once.
    MovesTwoVoters,
    /// A lost disk is formatted as a quorum of its own with its former directory id, and runs for a while before the others.
    FormatsWithOldId,
    /// The first controller gets a copy of its disk from the time when it was the only voter. Or a voter of that grown quorum loses its log.
    PutsFirstDiskBack,
    /// A lost disk gets a copy of another voter's `__cluster_metadata-0`, and its own `meta.properties` again.
    CopiesOtherLog,
    /// The logs of all voters are deleted, and sometimes their committed offsets too.
    RemovesAllLogs,
    /// A controller is added as a voter with the directory id of a former disk.
    AddsWrongVoter,
    /// kraft.version is raised while the new disk of a voter has not run yet.
    UpgradesAfterLostDisk,
    /// Most or all voters get disks that need hundreds of milliseconds for each sync.
    UsesSlowDisks,
    /// The two first voters of five lose their disks, and are formatted with the original command.
    FormatsFirstVoters,
}

impl Mistake {
    /// All mistakes, with their names on the command line.
    pub const ALL: &[(&str, Mistake)] = &[
        ("formats-alone", Mistake::FormatsAlone),
        ("lists-alone", Mistake::ListsAlone),
        ("restores-alone", Mistake::RestoresAlone),
        ("removes-log", Mistake::RemovesLog),
        ("removes-votes", Mistake::RemovesVotes),
        ("puts-old-disk-back", Mistake::PutsOldDiskBack),
        ("swaps-addresses", Mistake::SwapsAddresses),
        ("meets-other-quorum", Mistake::MeetsOtherQuorum),
        ("edits-voters", Mistake::EditsVoters),
        ("reuses-node-id", Mistake::ReusesNodeId),
        ("lists-itself", Mistake::ListsItself),
        ("opens-port", Mistake::OpensPort),
        ("runs-copy", Mistake::RunsCopy),
        ("recovers-alone", Mistake::RecoversAlone),
        ("cleans-up", Mistake::CleansUp),
        ("advertises-wrongly", Mistake::AdvertisesWrongly),
        ("moves-two-voters", Mistake::MovesTwoVoters),
        ("formats-with-old-id", Mistake::FormatsWithOldId),
        ("puts-first-disk-back", Mistake::PutsFirstDiskBack),
        ("copies-other-log", Mistake::CopiesOtherLog),
        ("removes-all-logs", Mistake::RemovesAllLogs),
        ("adds-wrong-voter", Mistake::AddsWrongVoter),
        ("upgrades-after-lost-disk", Mistake::UpgradesAfterLostDisk),
        ("uses-slow-disks", Mistake::UsesSlowDisks),
        ("restores-one-voter", Mistake::RestoresOneVoter),
        ("recovers-unreachable", Mistake::RecoversUnreachable),
        ("starts-former-voters", Mistake::StartsFormerVoters),
        ("formats-first-voters", Mistake::FormatsFirstVoters),
    ];

    /// So many mistakes were there from the start.
    const FIRST_COUNT: usize = 27;

    fn draw(p: &mut Prng) -> Mistake {
        let (_, mistake) = pick(p, &Mistake::ALL[..Mistake::FIRST_COUNT]);
        *mistake
    }

    /// Each later mistake takes its share of the seeds, so that the other seeds keep their runs. Tests replay some of them.
    fn later(seed: u64) -> Option<Mistake> {
        let mut later = Mistake::ALL.iter().enumerate().skip(Mistake::FIRST_COUNT);
        let takes =
            |index: usize| Prng::new(seed ^ (index as u64) << 40).chance(1, index as u64 + 1);
        later.rfind(|(index, _)| takes(*index)).map(|(_, it)| it.1)
    }

    /// The kind of quorum that this mistake needs.
    fn voters(self) -> Option<Voters> {
        match self {
            Mistake::FormatsAlone
            | Mistake::MovesTwoVoters
            | Mistake::FormatsWithOldId
            | Mistake::FormatsFirstVoters
            | Mistake::PutsFirstDiskBack
            | Mistake::StartsFormerVoters
            | Mistake::AddsWrongVoter => Some(Voters::Dynamic),
            Mistake::ListsAlone
            | Mistake::EditsVoters
            | Mistake::ListsItself
            | Mistake::UpgradesAfterLostDisk => Some(Voters::Static),
            _ => None,
        }
    }

    /// Whether this mistake may harm the quorum only until its repair, so that a run must check the time before that.
    fn needs_late_repair(self) -> bool {
        matches!(
            self,
            Mistake::PutsFirstDiskBack
                | Mistake::AddsWrongVoter
                | Mistake::UsesSlowDisks
                | Mistake::FormatsFirstVoters
        ) || self.is_recovery_without_faults()
    }

    /// Whether this is a recovery whose outcome is only certain in a calm quorum.
    fn is_recovery_without_faults(self) -> bool {
        matches!(self, Mistake::RecoversUnreachable | Mistake::StartsFormerVoters)
    }

    /// Whether the quorum must work even if nobody repairs this mistake.
    fn is_tolerated(self) -> bool {
        self.needs_late_repair()
            || matches!(
                self,
                Mistake::FormatsAlone
                    | Mistake::ListsAlone
                    | Mistake::RestoresAlone
                    | Mistake::RestoresOneVoter
                    | Mistake::RemovesLog
                    | Mistake::RemovesVotes
                    | Mistake::CopiesOtherLog
                    | Mistake::ReusesNodeId
            )
    }

    /// Whether this can be the second mistake of a run. It must harm no disk. And if names lead to other machines, a wrong
    /// advertised address may be right. The other mistakes know only the first name of each machine.
    fn may_follow(self, first: Mistake) -> bool {
        match self {
            _ if self == first || first == Mistake::MovesTwoVoters || first.needs_late_repair() => {
                false
            }
            Mistake::SwapsAddresses | Mistake::MeetsOtherQuorum => {
                first != Mistake::AdvertisesWrongly
            }
            _ => self == Mistake::OpensPort,
        }
    }
}

impl Options {
    /// The same run with an operator who makes that mistake, or one that is drawn, and sometimes a second.
    pub fn mistaken(mut self, only: Option<Mistake>) -> Options {
        let p = &mut Prng::new(self.seed ^ 0x6f70_6572_6174_6f72);
        let first = only.or(Mistake::later(self.seed)).unwrap_or_else(|| Mistake::draw(p));
        self.mistakes = vec![first];
        let voters = first.voters().unwrap_or(self.voters);
        let second = Mistake::draw(p);
        if p.chance(1, 5) && second.may_follow(first) {
            self.mistakes.push(second);
        }
        self.keeps_voter_empty = self.seed % 8 == 3
            && matches!(
                self.mistakes[..],
                [Mistake::FormatsAlone | Mistake::ListsAlone | Mistake::RestoresOneVoter]
            );
        self.voters = voters;
        self.voter_count = *pick(p, &[3, 3, 3, 5]);
        self.observer_count = self.observer_count.max(1);
        if first == Mistake::EditsVoters {
            (self.voter_count, self.observer_count) = *pick(p, &[(3, 2), (5, 0)]);
        }
        if first == Mistake::ListsItself {
            self.voter_count = 2;
        }
        if matches!(
            first,
            Mistake::PutsFirstDiskBack
                | Mistake::UpgradesAfterLostDisk
                | Mistake::FormatsFirstVoters
        ) {
            // These need several steps in a working quorum.
            self.trouble = Duration::from_secs(30);
            self.fault_pause = Duration::from_secs(5);
            (self.crash_per_action, self.crash_per_disk_op) = (0, 0);
        }
        if first == Mistake::FormatsWithOldId {
            // For an observer, one known directory is enough. It has promised nothing.
            self.observer_count = 0;
        }
        if first == Mistake::FormatsFirstVoters {
            (self.voter_count, self.observer_count) = (2, 3);
        }
        if first == Mistake::AddsWrongVoter {
            self.voter_count = *pick(p, &[1, 1, 2, 3]);
        }
        if first == Mistake::PutsFirstDiskBack {
            (self.voter_count, self.observer_count) = *pick(p, &[(1, 2), (3, 0)]);
            if self.voter_count == 1 && self.seed % 9 > 6 {
                self.voters = Voters::Static;
            }
        }
        self.is_repaired_late = first.needs_late_repair()
            || self.mistakes.len() == 1 && first.is_tolerated() && p.chance(1, 2);
        if first == Mistake::AdvertisesWrongly {
            // Each voter needs some quiet seconds to report its address.
            self.trouble = Duration::from_secs(45);
            self.fault_pause = self.fault_pause.max(Duration::from_secs(1)) * 2;
        }
        self.trouble = match first.is_recovery_without_faults() {
            true => Duration::from_secs(5),
            false => self.trouble.max(Duration::from_secs(20)),
        };
        self.auto_join = false;
        self.without_pre_vote.clear();
        self.only_careful_changes();
        if self.mistakes.contains(&Mistake::OpensPort) {
            self.keep_clocks();
        }
        self
    }

    /// Which epochs a voter accepts depends on its wall clock. If that is an hour ahead, a hostile machine can lock the voter out
    /// for that hour.
    fn keep_clocks(&mut self) {
        use crate::nemesis::{FAULTS, Fault};
        for (fault, weight) in FAULTS.iter().zip(&mut self.fault_weights) {
            if *fault == Fault::ClockJump {
                *weight = 0;
            }
        }
    }

    /// The voters do not change meanwhile, and no other disk is lost.
    fn only_careful_changes(&mut self) {
        use crate::nemesis::{FAULTS, Fault};
        for (fault, weight) in FAULTS.iter().zip(&mut self.fault_weights) {
            if matches!(
                fault,
                Fault::AddVoter | Fault::RemoveVoter | Fault::RaiseKraftVersion | Fault::LoseDisk
            ) {
                *weight = 0;
            }
        }
    }
}

/// The operator, with the state of its unfinished mistakes.
#[derive(Debug)]
pub struct Operator {
    prng: Prng,
    /// An older copy of that machine's disk.
    copy: Option<(NodeId, MemDisk)>,
    /// The voter that is down, and has the only copy of records that an older disk lacks.
    awaited: Option<NodeId>,
    /// The voter that is down and about to be recovered alone.
    down: Option<NodeId>,
    /// The voter that was recovered alone.
    recovered: Option<NodeId>,
    /// Lists of voters still to be written, the next one last.
    lists: Vec<(NodeId, Vec<NodeId>)>,
    /// The list that all will have in the end.
    last_list: Option<Vec<NodeId>>,
    /// The list of each epoch's leader.
    leaders_lists: BTreeMap<Epoch, Vec<NodeId>>,
    /// The voters that have new names.
    moved: Vec<NodeId>,
    /// Their former names resolve again.
    keeps_former_names: bool,
    /// A leader with a wrong address was told to transfer its leadership.
    has_transferred: bool,
    /// The only controller that the hostile machine calls, if it does not call all.
    target: Option<NodeId>,
    /// The directory of the voter whose disk was lost before the upgrade, and the highest epoch at that time.
    lost_directory: Option<(Uuid, Epoch)>,
    /// A backup was restored on this machine.
    restored: Option<NodeId>,
    /// The voter whose log was removed, and the end of the committed records that it had.
    removed: Option<(NodeId, Offset)>,
    /// That voter also loses its vote files, soon after its next start.
    removes_votes_of: Option<NodeId>,
    late_network: Option<late_network::LateNetwork>,
    has_formatted_first_voters: bool,
    /// Their empty disks have elected a later voter that lacks a committed record, and a voter with the record has said so.
    has_lost_to_first_voters: bool,
    /// No voter has a log any more.
    pub has_removed_all_logs: bool,
}

impl Operator {
    /// An operator who has done nothing yet.
    pub fn new(seed: u64) -> Operator {
        let prng = Prng::new(seed ^ 0x6d69_7374_616b_6573);
        Operator {
            prng,
            copy: None,
            awaited: None,
            down: None,
            recovered: None,
            lists: Vec::new(),
            last_list: None,
            leaders_lists: BTreeMap::new(),
            moved: Vec::new(),
            keeps_former_names: false,
            has_transferred: false,
            target: None,
            lost_directory: None,
            restored: None,
            removed: None,
            removes_votes_of: None,
            late_network: None,
            has_formatted_first_voters: false,
            has_lost_to_first_voters: false,
            has_removed_all_logs: false,
        }
    }
}

impl World {
    /// Chooses when the mistakes are made.
    pub fn plan_mistakes(&mut self) {
        for mistake in self.options.mistakes.clone() {
            if mistake == Mistake::MeetsOtherQuorum {
                self.start_other_quorum();
            }
            if mistake == Mistake::OpensPort {
                self.choose_target();
            }
            if self.is_made_without_faults(mistake) {
                continue;
            }
            let last = self.options.trouble.as_millis() as u64 * 2 / 3;
            let pause = match mistake {
                // The election after the next fault would hide a voter that stays out.
                Mistake::MovesTwoVoters => {
                    self.options.trouble - Duration::from_millis(self.operator.prng.below(8000))
                }
                // The log of a new quorum grows slowly, and has to become the longer one.
                Mistake::FormatsWithOldId | Mistake::FormatsFirstVoters => {
                    Duration::from_millis(self.operator.prng.below(3000))
                }
                _ => Duration::from_millis(3000 + self.operator.prng.below(last)),
            };
            self.schedule_in(pause, SimEvent::Mistake(mistake));
        }
    }

    /// Makes a mistake, or waits for a moment in which the quorum must survive it.
    pub fn err(&mut self, mistake: Mistake) {
        if !self.healed
            && let Some(pause) = self.make(mistake)
        {
            self.schedule_in(pause, SimEvent::Mistake(mistake));
        }
    }

    /// Does the next step of a mistake. Returns when another one follows.
    fn make(&mut self, mistake: Mistake) -> Option<Duration> {
        match mistake {
            Mistake::RemovesVotes if self.operator.removed.is_some() => self.remove_votes(),
            _ if !self.all_voters_count() => Some(Duration::from_millis(200)),
            Mistake::SwapsAddresses => self.swap_addresses(),
            Mistake::MeetsOtherQuorum => self.meet_other_quorum(),
            Mistake::EditsVoters => self.edit_voters(),
            Mistake::ReusesNodeId => self.reuse_node_id(),
            Mistake::FormatsAlone => self.format_alone(),
            Mistake::ListsAlone => self.list_alone(),
            Mistake::RestoresAlone => self.restore(true),
            Mistake::RestoresOneVoter => self.restore(false),
            Mistake::RemovesLog => {
                let id = self.any_voter();
                self.remove_log(id)
            }
            Mistake::RemovesVotes => self.remove_votes(),
            Mistake::PutsOldDiskBack => self.put_old_disk_back(),
            Mistake::ListsItself => self.list_itself(),
            Mistake::OpensPort => self.attack(),
            Mistake::RunsCopy => self.run_copy(),
            Mistake::RecoversAlone => self.recover_alone(),
            Mistake::RecoversUnreachable => self.recover_unreachable(),
            Mistake::StartsFormerVoters => self.recover_before_others_return(),
            Mistake::CleansUp => self.clean_up(),
            Mistake::AdvertisesWrongly => self.advertise_wrongly(),
            Mistake::MovesTwoVoters => self.move_two_voters(),
            Mistake::FormatsWithOldId => self.format_with_old_id(),
            Mistake::PutsFirstDiskBack => self.put_first_disk_back(),
            Mistake::CopiesOtherLog => self.copy_other_log(),
            Mistake::RemovesAllLogs => self.remove_all_logs(),
            Mistake::AddsWrongVoter => self.add_wrong_voter(),
            Mistake::UpgradesAfterLostDisk => self.upgrade_after_lost_disk(),
            Mistake::UsesSlowDisks => self.use_slow_disks(),
            Mistake::FormatsFirstVoters => self.format_first_voters(),
        }
    }

    fn all_voters_count(&self) -> bool {
        self.options.voter_ids().all(|id| self.hosts[&id].counts || self.is_empty_founder(id))
    }

    fn any_voter(&mut self) -> NodeId {
        NodeId(1 + self.operator.prng.below(self.options.voter_count.unsigned_abs().into()) as i32)
    }

    /// Ends a process for work on its machine; a service manager starts it again.
    fn take_down(&mut self, id: NodeId, why: &str) {
        self.hosts.get_mut(&id).expect("it exists").is_mistaken = true;
        if self.hosts[&id].process.is_some() {
            self.crash(id, why);
        }
        self.end_disk_fault(id);
        self.note("op", &format!("c{id}: {why}"));
    }

    /// A machine stays off for so long. Its process must have ended.
    fn keep_off(&mut self, id: NodeId, length: Duration) {
        self.hosts.get_mut(&id).expect("it exists").off_until = Some(self.now + length);
        self.schedule_in(length, SimEvent::Boot { node: id });
    }

    /// Repairs everything, as the documentation describes.
    pub fn repair(&mut self) {
        self.network.names.clear();
        self.operator.late_network = None;
        self.end_other_quorum();
        self.finish_lists();
        self.hosts.values_mut().for_each(|host| host.sync_delay = Duration::ZERO);
        for id in self.hosts.keys().copied().collect::<Vec<_>>() {
            let host = &self.hosts[&id];
            if !host.is_mistaken || host.is_gone {
                continue;
            }
            let has_wrong_disk = !self.is_member(id) || self.operator.recovered == Some(id);
            self.take_down(id, "is put right");
            let host = self.hosts.get_mut(&id).expect("it exists");
            host.is_mistaken = false;
            let was_off = host.off_until.take().is_some();
            let static_voters = host.setup.static_voters.take();
            host.setup = crate::world::Setup::right(id);
            if self.operator.last_list.is_some() {
                self.hosts.get_mut(&id).expect("it exists").setup.static_voters = static_voters;
            }
            if has_wrong_disk {
                self.replace_disk(id);
            }
            if was_off {
                self.schedule_in(Duration::ZERO, SimEvent::Boot { node: id });
            }
        }
    }
}
