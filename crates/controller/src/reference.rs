//! Generates `docs/reference/apis.md`: the APIs of the controller listener, and their KIPs.

use crate::apis::{PURPOSES, is_forwardable};
use quorate_protocol::controller_listener_apis;
use quorate_protocol::features::{Feature, MetadataVersion, default_level};
use std::fmt::Write;

/// The whole page.
pub fn apis_page() -> String {
    let mut page = String::from(
        "# APIs and feature levels\n\nThe APIs of a Quorate controller's listeners, in the versions of Apache Kafka's \
         own controller. This page is\ngenerated from the program's tables; do not edit it by hand. *Forwarded*: \
         brokers forward it for their clients,\ninside an Envelope.\n\n| key | API | versions | forwarded | purpose | \
         KIPs |\n|---|---|---|---|---|---|\n",
    );
    for (api, min, max) in controller_listener_apis() {
        let row = PURPOSES.iter().find(|(key, ..)| key == api);
        let (_, what, kips) = row.expect("the table has every request of a controller");
        let kips: Vec<String> = kips.iter().map(u16::to_string).collect();
        let forwarded = if is_forwardable(*api) { "yes" } else { "" };
        let (key, kips) = (api.id(), kips.join(", "));
        let _ = writeln!(page, "| {key} | {api} | {min}–{max} | {forwarded} | {what} | {kips} |");
    }
    page.push_str(
        "\n## Features\n\nThe output of `kafka-features describe` for a controller. A cluster that was formatted for a \
         release has the levels of its column; a static quorum has `kraft.version` 0.\n\n| feature | levels | 3.9 | 4.1 \
         | 4.3 | 4.4 |\n|---|---|---|---|---|---|\n",
    );
    for feature in Feature::ALL {
        let (name, levels) = (feature.name(), feature.supported_levels());
        let _ = write!(page, "| `{name}` | {}–{} |", levels.start(), levels.end());
        for release in ["3.9", "4.1", "4.3", "4.4"] {
            let version = MetadataVersion::from_name(release).expect("it is a release");
            let _ = write!(page, " {} |", default_level(feature, version));
        }
        page.push('\n');
    }
    page.push_str(
        "\n## Levels of `metadata.version`\n\n*Records change*: a downgrade past this level would lose metadata, and \
         is rejected.\n\n| level | name | records change |\n|---|---|---|\n",
    );
    for it in MetadataVersion::supported() {
        let changes = if it.did_metadata_change() { "yes" } else { "" };
        let _ = writeln!(page, "| {} | {} | {changes} |", it.level(), it.name());
    }
    page
}
