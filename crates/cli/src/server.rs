//! `quorate server`: runs a controller.

use crate::args::{Parsed, repeated, words};
use crate::combined;
use crate::failure::Failure;
use clap::Command;
use quorate_config::combined::split;
use quorate_config::{Properties, ServerConfig, StorageConfig, ZK_MIGRATION_FLAG};
use quorate_inspect::{InspectOptions, inspect};
use quorate_server::logging;
use quorate_server::run::read_settings;
use quorate_storage::lock_log_folder;
use std::path::Path;

/// Describes the command line.
pub fn command() -> Command {
    Command::new("server")
        .about("Run a controller, or a combined node, in the foreground")
        .long_about(
            "Runs a controller in the foreground. FILE is Kafka's server.properties with process.roles=controller. SIGTERM and \
             SIGINT stop it with exit code 0; a leader resigns first. SIGHUP does the same with exit code 129, except under nohup.\n\nWith process.roles=broker,controller it also runs Kafka's \
             broker (quorate.broker.command), starts it again when it ends, and stops it first.",
        )
        .args([
            words("FILE", "The properties file").required(true).num_args(1),
            repeated("override", "KEY=VALUE", "A setting that replaces the one in FILE"),
        ])
        .after_help("Exit codes: 0 done, 1 failed, 2 wrong usage or configuration, 3 refused to protect data")
}

/// Runs `quorate server`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    check_and_run(parsed).map_err(|failure| {
        if !failure.message.is_empty() {
            logging::print(failure.to_string());
        }
        Failure { message: String::new(), ..failure }
    })
}

fn check_and_run(parsed: &Parsed) -> Result<(), Failure> {
    let mut overrides: Vec<String> = parsed.values("override").map(str::to_owned).collect();
    let name = &parsed.words()[0];
    let file = Path::new(name);
    let mut properties = read_settings(file, &overrides)?;
    if let Some(without) = without_leftover_flag(&properties) {
        logging::print(format!(
            "WARNING: {name} has {ZK_MIGRATION_FLAG}=true without usable settings for it. The metadata log shows no \
             migration from ZooKeeper, so this node ignores the setting. Remove it"
        ));
        properties = without;
        overrides.push(flag_off());
    }
    let broker_check = split(&properties)?.as_ref().map(combined::check_start).transpose()?;
    if broker_check.is_none() {
        combined::check_not_a_broker(&properties)?;
    }
    // The start reports a wrong configuration.
    let storage = StorageConfig::from_properties(&properties).ok();
    storage.iter().try_for_each(crate::log_dirs::check_paths)?;
    let _lock = storage.as_ref().map(|it| lock_log_folder(&it.metadata_dir)).transpose()?;
    storage.iter().for_each(crate::log_dirs::mark_other_directories);
    match quorate_server::run::run(file, &overrides, properties, broker_check) {
        0 => Ok(()),
        exit_code => Err(Failure { message: String::new(), exit_code }),
    }
}

/// Checks what a start checks of the settings alone, without the files and programs that they name.
pub fn check_settings(
    properties: &Properties,
) -> Result<ServerConfig, quorate_config::ConfigError> {
    let without_flag = without_leftover_flag(properties);
    let properties = without_flag.as_ref().unwrap_or(properties);
    let combined = split(properties)?;
    ServerConfig::from_properties(combined.as_ref().map_or(properties, |it| &it.controller))
}

fn flag_off() -> String {
    format!("{ZK_MIGRATION_FLAG}=false")
}

/// Returns the settings without the migration flag, if that flag would keep a node that does not migrate from starting.
/// Kafka 4 ignores the flag, so it can stay in a file for years.
fn without_leftover_flag(properties: &Properties) -> Option<Properties> {
    properties.get(ZK_MIGRATION_FLAG).filter(|it| it.value.trim().eq_ignore_ascii_case("true"))?;
    let migration = ServerConfig::from_properties(properties).ok().and_then(|it| it.zk_migration);
    if migration.is_some_and(|it| quorate_server::load_logins(&it).is_ok()) {
        return None;
    }
    let mut without = properties.clone();
    without.override_with(&flag_off()).ok()?;
    let dir = StorageConfig::from_properties(&without).ok()?.metadata_dir;
    let image = inspect(&InspectOptions::of(dir)).log.image?.image;
    (image.features.has_metadata_version() && !image.is_migrating()).then_some(without)
}
