//! `--cluster NAME`: a file for each cluster that an operator works with, `~/.config/quorate/NAME.properties`. It is a client's
//! properties file, as for Kafka's tools, with `bootstrap.servers`. `QUORATE_CLUSTER` names it for a whole session.

use crate::args::{Parsed, option};
use crate::failure::Failure;
use crate::peers;
use clap::Arg;
use quorate_ops::names::printable;
use quorate_storage::read_properties;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// The environment variable with the name of a cluster.
const VARIABLE: &str = "QUORATE_CLUSTER";

/// `--cluster`, which every command has.
pub fn argument() -> Arg {
    option(
        "cluster",
        "NAME",
        "The cluster: addresses and login are in ~/.config/quorate/NAME.properties, a client's properties file with \
         bootstrap.servers [default: $QUORATE_CLUSTER]",
    )
    .global(true)
}

/// The file of the cluster that the command line or the environment names.
pub fn file(args: &Parsed) -> Result<Option<PathBuf>, Failure> {
    let variable = std::env::var(VARIABLE).ok().filter(|name| !name.is_empty());
    let Some(name) = args.value("cluster").map(str::to_owned).or(variable) else { return Ok(None) };
    let directory = directory(|name| std::env::var_os(name).filter(|it| !it.is_empty()));
    let directory = directory.ok_or_else(|| {
        Failure::usage(format!("--cluster {name}: neither XDG_CONFIG_HOME nor HOME is set"))
    })?;
    find(&directory, &name).map(Some)
}

/// The file whose login may go to these addresses. `--cluster` is meant for this command line. The variable may have been set long
/// ago and for another cluster, so its login goes only to the addresses in its file.
pub fn login_for(args: &Parsed, addresses: &[String]) -> Result<Option<PathBuf>, Failure> {
    let Some(file) = file(args)? else { return Ok(None) };
    if args.has("cluster") {
        return Ok(Some(file));
    }
    let listed = address_list(&file)?;
    let is_listed = |address: &&String| listed.split(',').any(|it| it.trim() == address.trim());
    let Some(other) = addresses.iter().find(|it| !is_listed(it)) else { return Ok(Some(file)) };
    eprintln!(
        "note: the login of {VARIABLE} is not used, because {} does not list {}. If that address belongs to this cluster, \
         add --cluster NAME",
        file.display(),
        printable(other)
    );
    Ok(None)
}

/// Fails if a file on the command line names only other addresses than the environment. The command would act on a cluster
/// that was not meant, and send that file's login there.
pub fn check_other_files(args: &Parsed, addresses: &[String]) -> Result<(), Failure> {
    if args.has("cluster") {
        return Ok(());
    }
    for file in args.values("command-config").chain(args.values("config")).map(Path::new) {
        let listed = address_list(file)?;
        let mut named: Vec<String> = quorate_config::parts(&listed).map(str::to_owned).collect();
        named.extend(peers::configured(file)?.into_iter().map(|it| it.address));
        named.retain(|it| !it.is_empty());
        if !named.is_empty() && !named.iter().any(|it| addresses.contains(it)) {
            return Err(Failure::usage(format!(
                "the environment names {}, but {} names {}. Say which cluster is meant, with --cluster or --bootstrap",
                addresses.join(","),
                file.display(),
                named.join(",")
            )));
        }
    }
    Ok(())
}

/// The addresses in a cluster's file, with commas between them.
pub fn address_list(file: &Path) -> Result<String, Failure> {
    let properties = read_properties(file).map_err(|why| Failure::usage(why.to_string()))?;
    let given = properties.get("bootstrap.servers").or(properties.get("bootstrap.controllers"));
    Ok(given.map(|it| it.value.clone()).unwrap_or_default())
}

fn directory(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let config = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let config = config.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))?;
    Some(config.join("quorate"))
}

fn find(directory: &Path, name: &str) -> Result<PathBuf, Failure> {
    let file = directory.join(format!("{name}.properties"));
    if !name.contains('/') && file.is_file() {
        return Ok(file);
    }
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries
        .filter_map(|it| it.file_name().to_str()?.strip_suffix(".properties").map(str::to_owned));
    let mut names: Vec<String> = names.collect();
    names.sort_unstable();
    let known = match names.is_empty() {
        true => "There are no other clusters there".to_owned(),
        false => format!("These clusters are there: {}", names.join(", ")),
    };
    Err(Failure::usage(format!(
        "there is no cluster {name}: {} is missing. {known}. The file has bootstrap.servers=HOST:PORT,... and, for a secured \
         cluster, a client's settings",
        file.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_are_found_by_name() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("prod.properties");
        let missing = |name: &str| find(directory.path(), name).unwrap_err().message;
        assert!(missing("prod").contains("There are no other clusters there"));
        std::fs::write(&file, "bootstrap.servers=a:1\n").unwrap();
        assert_eq!(find(directory.path(), "prod").unwrap(), file);
        assert!(missing("test").contains("These clusters are there: prod"));
        assert!(missing("../prod").contains("there is no cluster"));
    }

    #[test]
    fn files_are_where_other_programs_have_theirs() {
        let with = |xdg: Option<&str>| {
            directory(|name| match name {
                "HOME" => Some("/home/ann".into()),
                _ => xdg.map(Into::into),
            })
        };
        assert_eq!(with(None), Some("/home/ann/.config/quorate".into()));
        assert_eq!(with(Some("/etc/xdg")), Some("/etc/xdg/quorate".into()));
        assert_eq!(directory(|_| None), None);
    }
}
