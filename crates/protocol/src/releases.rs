//! Which releases of Kafka accept a feature level, and what a higher `metadata.version` adds. For messages to
//! operators: a level that is too high keeps brokers out, and can hardly ever be lowered.

use crate::features::{Feature, MetadataVersion};

impl MetadataVersion {
    /// The level that `storage format` chooses by default: the newest that every supported broker accepts. The oldest
    /// supported brokers are those of Kafka 3.9. Raising the level later is one command.
    pub const FORMAT_DEFAULT: MetadataVersion = MetadataVersion::IBP_3_9_IV0;

    /// The newest level of this release: what `--release-version` with the release alone chooses.
    pub fn newest_of_release(self) -> MetadataVersion {
        let newest = MetadataVersion::supported().rev().find(|it| it.release() == self.release());
        newest.unwrap_or(self)
    }

    /// What a cluster can do from this level on, in a few words; `None` if operators notice nothing.
    pub fn brings(self) -> Option<&'static str> {
        Some(match self.level() {
            11 => "SCRAM users in the metadata",
            14 => "delegation tokens in the metadata",
            17 => "brokers with several log directories",
            22 => "the new consumer group protocol (group.version 1)",
            24 => "stronger transactions (transaction.version 2)",
            25 => "lookups of offsets in tiered storage that do not block a broker",
            26 => "eligible leader replicas (eligible.leader.replicas.version 1)",
            27 => "earlier news of the high watermark for followers",
            28 => "share groups (share.version 1)",
            29 => "streams groups (streams.version 1)",
            30 => "log directories that take no new replicas (cordoned)",
            31 => "share.version 2",
            32 => "ACLs for address ranges",
            33 => "controllers can be unregistered",
            _ => return None,
        })
    }

    /// What raising `self` to `to` adds, the oldest level first.
    pub fn raise_brings(self, to: MetadataVersion) -> Vec<&'static str> {
        MetadataVersion::supported()
            .filter(|it| self < *it && *it <= to)
            .filter_map(MetadataVersion::brings)
            .collect()
    }
}

/// The oldest release whose brokers accept all these levels, for example `4.3`. Newer releases accept them too.
pub fn oldest_release(levels: impl IntoIterator<Item = (Feature, i16)>) -> &'static str {
    let first = |(feature, level): (Feature, i16)| match (feature, level) {
        (Feature::MetadataVersion, level) => MetadataVersion::from_level(level),
        (_, ..=0) => None,
        (Feature::KRaftVersion, _) => MetadataVersion::from_level(21),
        (
            Feature::TransactionVersion | Feature::GroupVersion | Feature::EligibleLeaderReplicas,
            _,
        ) => MetadataVersion::from_level(22),
        (Feature::ShareVersion, 1) => MetadataVersion::from_level(26),
        (Feature::StreamsVersion, _) => MetadataVersion::from_level(28),
        (Feature::ShareVersion, _) => MetadataVersion::from_level(31),
    };
    let oldest = levels.into_iter().filter_map(first).max();
    oldest.unwrap_or(MetadataVersion::MINIMUM).release()
}

/// The release that supports levels of `metadata.version` up to `newest`, for example `4.3`; `None` if that level
/// belongs to a release that is not known here.
pub fn release_of(newest: i16) -> Option<&'static str> {
    MetadataVersion::from_level(newest).map(MetadataVersion::release)
}

/// What [`raise_command`] also does to a static quorum.
pub const BECOMES_DYNAMIC: &str = "the quorum becomes dynamic for good (kraft.version 1): the log then has the voters, and \
     controller.quorum.voters no longer decides. To avoid that, name each feature with --feature instead of --release-version";

/// The command that raises the levels of a running cluster to those of a release. `controllers` are addresses for
/// `--bootstrap-controller`.
pub fn raise_command(controllers: &str, to: MetadataVersion) -> String {
    let release = to.release();
    format!(
        "kafka-features.sh --bootstrap-controller {controllers} upgrade --release-version {release}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::default_level;

    #[test]
    fn oldest_release_is_that_of_the_newest_feature() {
        let levels = |version: MetadataVersion| {
            Feature::ALL.map(|feature| (feature, default_level(feature, version)))
        };
        assert_eq!(oldest_release(levels(MetadataVersion::FORMAT_DEFAULT)), "3.9");
        for release in ["4.0", "4.1", "4.2", "4.3", "4.4"] {
            let version = MetadataVersion::from_name(release).unwrap();
            assert_eq!(oldest_release(levels(version)), release);
        }
        let mixed = [(Feature::MetadataVersion, 21), (Feature::GroupVersion, 1)];
        assert_eq!(oldest_release(mixed), "4.0");
        // Voters in the log: brokers of 3.8 do not know them.
        let old = [(Feature::MetadataVersion, 20), (Feature::KRaftVersion, 1)];
        assert_eq!(oldest_release(old), "3.9");
        assert_eq!(oldest_release([(Feature::MetadataVersion, 20)]), "3.8");
    }

    #[test]
    fn raising_names_what_each_level_adds() {
        let from = MetadataVersion::FORMAT_DEFAULT;
        let to = MetadataVersion::from_name("4.0").unwrap();
        let added = from.raise_brings(to);
        assert_eq!(added.len(), 3, "{added:?}");
        assert!(added[0].contains("group.version 1"), "{added:?}");
        assert!(to.raise_brings(from).is_empty());
        assert_eq!(MetadataVersion::from_level(28).unwrap().newest_of_release().level(), 29);
    }
}
