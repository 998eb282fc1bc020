//! Checks whether controllers with this file would refuse each other if they started on older metadata. Credentials and
//! ACLs go back with the metadata, but the file does not.

use crate::storage_tool::scram::is_password;
use quorate_base::Incident;
use quorate_config::ServerConfig;
use quorate_config::combined::split;
use quorate_metadata::Image;
use quorate_server::driver::clock::wall_ms;
use quorate_server::own_login;
use quorate_server::risks::Risks;
use quorate_storage::read_properties;
use std::path::Path;

/// The reason, and what to do. `remedy` is the advice for a missing credential. A file that only Kafka can run is not
/// checked.
pub fn find(file: &Path, image: &Image, remedy: &str) -> Option<String> {
    let properties = read_properties(file).ok()?;
    let properties = split(&properties).ok()?.map_or(properties, |it| it.controller);
    let config = ServerConfig::from_properties(&properties).ok()?;
    if let Some(why) = refused_login(&config, image) {
        return Some(format!("{} logs in to other controllers as {why}. {remedy}", file.display()));
    }
    config.authorizer.as_ref()?;
    let risks = Risks::of_file(&config).find(image, None, wall_ms());
    risks.into_iter().find(|(kind, _)| *kind == Incident::ControllersDenied).map(|(_, why)| why)
}

fn refused_login(config: &ServerConfig, image: &Image) -> Option<String> {
    let outgoing = &config.security.outgoing;
    let (login, jaas) = (own_login(outgoing)?, outgoing.sasl.as_ref()?.jaas.as_ref()?);
    let (user, mechanism) = (&login.user.name, login.scram?);
    if jaas.option("tokenauth").is_some_and(|it| it.reveal().eq_ignore_ascii_case("true")) {
        let is_gone = image.delegation_tokens.get(user).is_none();
        return is_gone.then(|| format!("the token {user:?}, which this metadata does not have"));
    }
    let why = match image.scram.get(mechanism, user) {
        Some(it) if is_password(mechanism, jaas.option("password")?.reveal(), it) => return None,
        Some(_) => "another password",
        None => "no credential",
    };
    Some(format!("{user:?} with {}, and this metadata has {why} for that user", mechanism.name()))
}
