//! Raises kraft.version from 0 to 1 (KIP-853), which moves the voter set from the configuration to the log.

use crate::Action;
use crate::handler::AsLeader;
use crate::leader::voters_record;
use crate::mutant::mutated;
use crate::raft::Cx;
use crate::voter_change::Refusal;
use crate::{RequestId, Voter, VoterSet};
use quorate_base::NodeId;
use quorate_protocol::ErrorCode;
use quorate_protocol::control::ControlRecord;

impl AsLeader<'_> {
    /// Raises kraft.version from 0 to 1. From then on the voter set is stored in the log.
    pub(crate) fn upgrade_kraft_version(
        &mut self,
        cx: &mut Cx,
        token: RequestId,
        level: u16,
        validate_only: bool,
    ) {
        let result = self.try_upgrade(cx, level, validate_only);
        let (error, message) = match result {
            Ok(()) => (ErrorCode::None, None),
            Err((error, message)) => (error, Some(message)),
        };
        cx.push(Action::KraftVersionUpgrade { token, error, message });
    }

    fn try_upgrade(&mut self, cx: &mut Cx, level: u16, validate_only: bool) -> Result<(), Refusal> {
        self.must_lead()?;
        let current = self.kraft_version();
        let (min, max) = self.config.kraft_version_range;
        let invalid = |text: String| Err((ErrorCode::InvalidUpdateVersion, text));
        if level == current {
            return Ok(());
        }
        if level < current || level < min || level > max {
            return invalid(format!(
                "kraft.version cannot go from {current} to {level}: it can only be raised, up to {max}"
            ));
        }
        self.must_be_free_to_change()?;
        let mut reported = self.reported_voters.clone();
        reported.insert(self.config.node_id, self.own_voter_at_listed_address());
        let mut voters = Vec::new();
        for id in self.voters().ids() {
            // It may have been reported by another process, before the voter's own directory was known.
            let proven = self.proven.get(&id).copied();
            let is_own = |it: &Voter| {
                id == self.config.node_id || proven.is_none() || it.key.directory_id == proven
            };
            match reported.remove(&id).filter(is_own) {
                // Its disk may be lost. The log would then name a directory that never votes again.
                Some(_)
                    if id != self.config.node_id
                        && !self.has_fetched_lately(id, cx.now.time)
                        && !mutated!(self, ReportsOutliveTerm) =>
                {
                    return invalid(format!(
                        "voter {id} does not fetch from the leader, so its directory id may have changed; try again when it is online"
                    ));
                }
                Some(v) if v.kraft_version_range.0 <= level && level <= v.kraft_version_range.1 => {
                    voters.push(v);
                }
                Some(_) => {
                    return invalid(format!(
                        "voter {id} does not support kraft.version {level}: upgrade it first"
                    ));
                }
                None => {
                    return invalid(format!(
                        "voter {id} has not reported its directory id and endpoints: it is offline, or its release \
                         does not support this; try again when it is online. If it is, check its advertised.listeners"
                    ));
                }
            }
        }
        if let Some(why) = missing_listener(&voters, self.config.node_id) {
            return invalid(why);
        }
        if !validate_only {
            let set = VoterSet::new(voters);
            let level = i16::try_from(level).unwrap_or(i16::MAX);
            self.append_control(cx, &[ControlRecord::KRaftVersion(level), voters_record(&set)]);
        }
        Ok(())
    }
}

/// A static quorum calls the addresses in its configuration, whatever their listeners are named. After the upgrade, each voter looks
/// for the name of its own first listener. A Quorate follower reports that one first. Each report has the leader's.
fn missing_listener(voters: &[Voter], leader: NodeId) -> Option<String> {
    voters.iter().filter(|it| it.key.id != leader).find_map(|voter| {
        let (id, name) = (voter.key.id, &voter.listeners.first()?.name);
        let other = voters.iter().find(|it| it.endpoint(name).is_none())?.key.id;
        Some(format!(
            "voter {id} has the listener {}, and voter {other} does not, so they may be unable to call each other afterwards. \
             First give all voters the same names in controller.listener.names",
            name.escape_debug()
        ))
    })
}
