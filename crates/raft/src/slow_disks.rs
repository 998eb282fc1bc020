//! Elections on slow disks. The candidate and each voter save their state before they continue, and so do the new leader and
//! its followers. If that takes longer than the configured timeouts, every election would fail, so deadlines grow with it.

use crate::mutant::mutated;
use crate::raft::Raft;
use crate::role::RoleState;
use quorate_base::{Offset, Time};
use quorate_protocol::UnknownTags;
use quorate_protocol::own_tags::SLOW_SAVE;
use std::time::Duration;

/// The longest extension of a deadline.
const EXTRA_MAX: Duration = Duration::from_secs(30);
/// A voter saves twice before it responds. The third time is a margin.
const SAVES_PER_RESPONSE: u32 = 3;
/// This many elections may fail for other reasons, such as split votes.
const USUAL_ELECTIONS: u32 = 2;
/// Elections also fail during an outage. After it, the only possible winner must not wait for a minute.
const DOUBLINGS_MAX: u32 = 3;

/// What this replica knows about the speed of the voters' disks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlowDisks {
    /// How long the last save took, if that was slow.
    pub slow_save: Option<Duration>,
    /// The elections that this replica has started since the high watermark was `committed`.
    elections: u32,
    committed: Option<Offset>,
    /// The slowest save of the voters that have granted a pre-vote since the last election.
    reported: Duration,
    /// The same for those before it.
    of_voters: Duration,
}

impl SlowDisks {
    /// Reads the tagged fields of a response to a pre-vote.
    pub(crate) fn note_voter(&mut self, tags: &UnknownTags) {
        let bytes =
            tags.iter().find(|(tag, _)| *tag == SLOW_SAVE).and_then(|it| it.1.first_chunk());
        let took = Duration::from_millis(bytes.map_or(0, |it| u32::from_be_bytes(*it)).into());
        self.reported = self.reported.max(took);
    }
}

impl Raft {
    /// Adds to the tagged fields of a granted vote. A candidate with a fast disk would give up before this voter has saved its vote.
    pub(crate) fn add_slow_save(&self, mut tags: UnknownTags) -> UnknownTags {
        if let Some(took) = self.slow_disks.slow_save {
            let ms = u32::try_from(took.as_millis()).unwrap_or(u32::MAX);
            tags.insert(SLOW_SAVE, ms.to_be_bytes().to_vec().into());
        }
        tags
    }

    /// Whether the last save was slow. Then nothing may shorten the deadline that it has extended: the next election would
    /// begin while the other voters still save the result of this one.
    pub(crate) fn saves_slowly(&self) -> bool {
        self.slow_disks.slow_save.is_some()
    }

    /// The deadline of the current role was set before the save, and the other voters may be as slow. A replica with a fast
    /// disk notices that its elections lead to no commit. Only Quorate's voters tell it why.
    pub(crate) fn election_state_saved(&mut self, now: Time, took: Duration) {
        if mutated!(self, IgnoresSlowDisks) {
            return;
        }
        let (election, fetch) = (self.config.election_timeout, self.config.fetch_timeout);
        let disks = &mut self.slow_disks;
        disks.slow_save = Some(took).filter(|it| *it > election / 4);
        if std::mem::replace(&mut disks.committed, self.high_watermark) != self.high_watermark {
            disks.elections = 0;
        }
        let failed = match self.role {
            RoleState::Candidate(_) => {
                disks.elections = disks.elections.saturating_add(1);
                disks.of_voters = std::mem::take(&mut disks.reported);
                disks.elections.saturating_sub(USUAL_ELECTIONS)
            }
            RoleState::Leader(_) => disks.elections.saturating_sub(USUAL_ELECTIONS),
            _ => 0,
        };
        let for_others = election.saturating_mul((1 << failed.min(DOUBLINGS_MAX)) - 1);
        // Before an election has failed, a voter's last save may be months old.
        let is_repeated = disks.elections > 1
            && matches!(self.role, RoleState::Candidate(_) | RoleState::Leader(_));
        let slowest = disks.slow_save.max(is_repeated.then_some(disks.of_voters));
        let for_saves = slowest.unwrap_or_default().saturating_mul(SAVES_PER_RESPONSE);
        let extra = for_saves.max(for_others).min(EXTRA_MAX);
        if extra.is_zero() {
            return;
        }
        if self.saves_slowly() && matches!(self.role, RoleState::Follower(_)) {
            // Its first fetch has waited for this save, and not for the leader.
            self.no_suspicion_until = self.no_suspicion_until.max(now + fetch / 2);
        }
        // Candidates must also be further apart than a save takes.
        let end_of_election = now + self.election_timeout() + extra + self.jitter(extra);
        let (deadline, at_least) = match &mut self.role {
            RoleState::Unattached(state) => (&mut state.election_deadline, end_of_election),
            RoleState::Candidate(state) => (&mut state.deadline, end_of_election),
            RoleState::Follower(state) => (&mut state.fetch_deadline, now + fetch + extra),
            RoleState::Leader(state) => (&mut state.check_quorum_at, now + fetch * 2 + extra),
            RoleState::Prospective(_) | RoleState::Resigned(_) => return,
        };
        *deadline = at_least.max(*deadline);
    }
}
