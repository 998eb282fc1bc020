//! Generates the documentation page of all settings.

use super::setting::Allowed;
use super::table::{BALANCER, CHAPTERS};
use std::fmt::Write;

/// The whole page `docs/reference/configuration.md`.
pub fn markdown() -> String {
    let mut page = String::from(
        "# Configuration\n\nA Quorate controller reads Kafka's `server.properties`. This page is generated from the \
         table that the\nprogram uses; do not edit it by hand. Kafka's other settings are accepted and have no effect \
         on a controller.\nUnknown names are logged once at the start. An invalid value stops the start with exit code \
         2. The message\ncontains its place in the file and the allowed values.\n\nThe last chapters are for the file of the \
         [balancer](../guide/balance.md).\n",
    );
    for chapter in CHAPTERS.iter().chain(BALANCER) {
        let title = chapter.title;
        let _ = write!(
            page,
            "\n## {title}\n\n| setting | allowed | default | meaning |\n|---|---|---|---|\n"
        );
        for setting in chapter.settings {
            let default = match setting.default {
                _ if setting.is_required => "(required)".to_owned(),
                None => "(unset)".to_owned(),
                Some("") => "(empty)".to_owned(),
                Some(value) => format!("`{value}`"),
            };
            let (name, allowed) = (setting.name, Allowed(setting));
            let doc = setting.doc.unwrap_or_default();
            let _ = writeln!(page, "| `{name}` | {allowed} | {default} | {doc} |");
        }
    }
    page
}
