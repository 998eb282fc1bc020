//! Refuses values that a voter with an older Kafka does not know. No metadata.version guards them. Such a voter leaves them out of
//! its snapshots, or writes 0 in their place, so the voters would disagree.

use crate::Env;
use crate::decide::refusal::ApiError;
use quorate_metadata::Image;
use quorate_protocol::ErrorCode;

/// A value that a release of Kafka has added.
pub(super) struct Addition {
    what: &'static str,
    release: &'static str,
    /// The first metadata.version of that release.
    level: i16,
}

pub(super) const GROUP_SETTINGS: Addition =
    Addition { what: "settings of groups", release: "4.0", level: 22 };
pub(super) const TWO_PHASE_COMMIT: Addition =
    Addition { what: "ACLs for TWO_PHASE_COMMIT", release: "4.1", level: 26 };
pub(super) const SETTINGS_OF_4_4: Addition = Addition {
    what: "the settings of topics and groups that 4.4 has added",
    release: "4.4",
    level: 31,
};

impl Addition {
    /// Errors: UNSUPPORTED_VERSION if another voter has registered with an older release.
    pub(super) fn check(&self, env: &Env<'_>, image: &Image) -> Result<(), ApiError> {
        let Addition { what, release, level } = self;
        let others = env.raft.voters.iter().filter(|id| **id != env.config.node_id);
        let mut registered = others.filter_map(|id| image.cluster.controller(*id));
        let old = registered
            .find(|it| it.features.get("metadata.version").is_some_and(|(_, max)| max < level));
        let Some(id) = old.map(|it| it.id) else { return Ok(()) };
        let why = format!(
            "Controller {id} is older than Kafka {release}, and would lose {what}. Upgrade or replace it first."
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, why))
    }
}
