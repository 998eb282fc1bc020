//! Refuses values that a voter with an older Kafka does not know. No metadata.version guards them. Such a voter leaves them out of
//! its snapshots, or writes 0 in their place, so the voters would disagree.

use crate::Env;
use crate::decide::refusal::ApiError;
use quorate_base::NodeId;
use quorate_config::table::is_new_in_4_4;
use quorate_metadata::{ConfigResourceKind, Image};
use quorate_protocol::ErrorCode;

/// A value that a release of Kafka has added.
pub(super) struct Addition {
    what: &'static str,
    release: &'static str,
    /// The first metadata.version that only that release and later ones register.
    level: i16,
    is_in: fn(&Image) -> bool,
}

pub(super) const GROUP_SETTINGS: Addition = Addition {
    what: "settings of groups",
    release: "4.0",
    level: 22,
    is_in: |image| image.configs.iter().any(|(it, _)| it.kind == ConfigResourceKind::Group),
};
pub(super) const TWO_PHASE_COMMIT: Addition = Addition {
    what: "ACLs for TWO_PHASE_COMMIT",
    release: "4.1",
    level: 26,
    is_in: |image| image.acls.iter().any(|it| it.operation == super::acls::TWO_PHASE_COMMIT),
};
pub(super) const SETTINGS_OF_4_4: Addition = Addition {
    what: "the settings of topics and groups that 4.4 has added",
    release: "4.4",
    // With unstable versions, Kafka 4.3 knows 31.
    level: 32,
    is_in: |image| settings_of_4_4(image).next().is_some(),
};

/// The names of the settings that Kafka 4.3 does not know, once for each topic or group that has them.
pub fn settings_of_4_4(image: &Image) -> impl Iterator<Item = &str> {
    let resources = image.configs.iter().filter(|(it, _)| it.kind != ConfigResourceKind::Broker);
    resources.flat_map(|(_, all)| all.keys()).map(|it| it.as_str()).filter(|it| is_new_in_4_4(it))
}

impl Addition {
    /// Errors: UNSUPPORTED_VERSION if another voter has registered with an older release, or no voter can register.
    pub(super) fn check(&self, env: &Env<'_>, image: &Image) -> Result<(), ApiError> {
        let others = env.raft.voters.iter().copied().filter(|id| *id != env.config.node_id);
        let are_unknown = others.clone().next().is_some()
            && !image.features.metadata_version().supports_controller_registration();
        let why = match self.lost_by(image, others) {
            Some(why) => why,
            None if are_unknown => format!(
                "A controller that is older than Kafka {} would lose {}. Below metadata.version 3.7, controllers do not report \
                 their releases. Raise it first.",
                self.release, self.what
            ),
            None => return Ok(()),
        };
        Err(ApiError::new(ErrorCode::UnsupportedVersion, why))
    }

    /// Names the first of these voters that has registered with an older release.
    fn lost_by(&self, image: &Image, voters: impl Iterator<Item = NodeId>) -> Option<String> {
        let Addition { what, release, level, .. } = self;
        let mut registered = voters.filter_map(|id| image.cluster.controller(id));
        let old = registered
            .find(|it| it.features.get("metadata.version").is_some_and(|(_, max)| max < level))?;
        Some(format!(
            "Controller {} is older than Kafka {release}, and would lose {what}. Upgrade or replace it.",
            old.id
        ))
    }
}

/// A warning if the metadata already has such a value: the older voter was added later, or went back to Kafka.
pub fn values_at_risk(image: &Image, voters: &[NodeId]) -> Option<String> {
    [GROUP_SETTINGS, TWO_PHASE_COMMIT, SETTINGS_OF_4_4].iter().find_map(|it| {
        let why = it.lost_by(image, voters.iter().copied()).filter(|_| (it.is_in)(image))?;
        Some(format!("{why} The metadata has such values, so set them again afterwards"))
    })
}
