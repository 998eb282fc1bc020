//! Checks whether controllers with this file would refuse each other if they started on older metadata. Credentials and
//! ACLs go back with the metadata, but the file does not.

use quorate_base::Incident;
use quorate_config::ServerConfig;
use quorate_config::combined::split;
use quorate_metadata::Image;
use quorate_ops::lockout::refused_login;
use quorate_server::driver::clock::wall_ms;
use quorate_server::risks::Risks;
use quorate_server::{is_password, own_login};
use quorate_storage::read_properties;
use std::path::Path;

/// The reason, and what to do. `remedy` is the advice for a missing credential. A file that only Kafka can run is not
/// checked.
pub fn find(file: &Path, image: &Image, remedy: &str) -> Option<String> {
    let properties = read_properties(file).ok()?;
    let properties = split(&properties).ok()?.map_or(properties, |it| it.controller);
    let config = ServerConfig::from_properties(&properties).ok()?;
    let outgoing = &config.security.outgoing;
    let refused =
        own_login(outgoing).and_then(|it| refused_login(&it, outgoing, image, is_password));
    if let Some(why) = refused {
        return Some(format!("{} logs in to other controllers as {why}. {remedy}", file.display()));
    }
    config.authorizer.as_ref()?;
    let risks = Risks::of_file(&config).find(image, None, wall_ms());
    risks.into_iter().find(|(kind, _)| *kind == Incident::ControllersDenied).map(|(_, why)| why)
}
