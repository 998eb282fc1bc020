//! `cargo xtask dist`: the files of a release, in `target/dist`. The same commit and program give the
//! same bytes.
mod archive;
mod deb;
mod layout;
mod oci;
mod program;
mod rpm;
mod sbom;
mod sums;
mod system;
pub mod trial;

use crate::steps::{output, target_directory};
use program::{OLDEST_GLIBC, Program};
use sbom::Parts;
use sha2::{Digest, Sha256};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const MAINTAINER: &str = "The Quorate authors";

/// The names of one processor architecture.
struct Machine {
    /// In Rust and in rpms.
    rust: &'static str,
    /// In debs and in images.
    deb: &'static str,
}

const MACHINES: [Machine; 2] =
    [Machine { rust: "x86_64", deb: "amd64" }, Machine { rust: "aarch64", deb: "arm64" }];

impl Machine {
    /// The machine that runs this program. A release is built on the architecture that it is for.
    fn this() -> Result<&'static Machine, String> {
        let (system, name) = (std::env::consts::OS, std::env::consts::ARCH);
        let known = MACHINES.iter().find(|it| it.rust == name && system == "linux");
        known.ok_or_else(|| {
            format!(
                "there are no packages for {system} on {name}: they contain a program for this machine; run this on \
                 Linux on x86_64 or aarch64"
            )
        })
    }

    fn target(&self) -> String {
        format!("{}-unknown-linux-gnu", self.rust)
    }
}

/// What all files of a release have in common.
struct Release {
    version: String,
    /// The commit, and its time: in seconds since 1970 and as text. Archives have no other time.
    commit: String,
    time: u64,
    created: String,
    machine: &'static Machine,
    program: Program,
    /// The licenses of all libraries in the program.
    licenses: String,
}

impl Release {
    /// Describes a built program. `folder` gets a copy of it without debug information.
    fn new(built: &Path, folder: &Path) -> Result<(Release, Parts), String> {
        let machine = Machine::this()?;
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let mut git = Command::new("git");
        let format = ["--format=%H %ct %cd", "--date=format-local:%Y-%m-%dT%H:%M:%SZ"];
        git.args(["log", "-1"]).args(format).env("TZ", "UTC").current_dir(crate::workspace_root());
        let said = output(git)?;
        let words: Vec<&str> = said.split_whitespace().collect();
        let [commit, time, created] = words[..] else {
            return Err(format!("git printed no commit with its time, but {said:?}"));
        };
        let time = time.parse().map_err(|e| format!("git printed the time {time:?}: {e}"))?;
        let name = format!("quorate-{version}-linux-{}", machine.deb);
        let program = program::strip(built, &folder.join(name))?;
        let parts = Parts::of_the_binary(&machine.target())?;
        let (commit, created) = (commit.to_owned(), created.to_owned());
        let licenses = parts.licenses()?;
        Ok((Release { version, commit, time, created, machine, program, licenses }, parts))
    }

    /// All files of the release besides the program, by name.
    fn files(&self, parts: &Parts) -> Result<Vec<(String, Vec<u8>)>, String> {
        let (version, machine) = (&self.version, self.machine);
        let tree = layout::files(self)?;
        Ok(vec![
            (format!("quorate_{version}_{}.deb", machine.deb), deb::package(self, &tree)?),
            (format!("quorate-{version}-1.{}.rpm", machine.rust), rpm::package(self, &tree)?),
            (format!("quorate-{version}-oci-{}.tar", machine.deb), oci::image(self)?),
            (format!("quorate-{version}-{}.cdx.json", machine.deb), parts.bill(self).into_bytes()),
            (format!("quorate-{version}-licenses.txt"), self.licenses.clone().into_bytes()),
        ])
    }
}

/// Runs `cargo xtask dist [--binary FILE]`.
pub fn dist(args: &[&str]) -> Result<(), String> {
    let machine = Machine::this()?;
    let built = match args {
        [] => program::build(&machine.target())?,
        ["--binary", file] => PathBuf::from(file),
        _ => return Err("usage: cargo xtask dist [--binary FILE]".to_owned()),
    };
    has_this_version(&built)?;
    let folder = target_directory()?.join("dist");
    let release = make(&built, &folder)?;
    match std::env::var_os(sums::KEY) {
        Some(key) => sums::sign(&folder, Path::new(&key))?,
        None => println!("not signed: {} names no private key", sums::KEY),
    }
    let glibc = release.program.glibc;
    println!("{}: Quorate {} for {}", folder.display(), release.version, machine.target());
    println!("it needs glibc {glibc} or newer: {}", program::distributions(glibc).join(", "));
    if glibc > OLDEST_GLIBC {
        println!(
            "do not publish it: releases also run with glibc {OLDEST_GLIBC}. Install cargo-zigbuild and start again"
        );
    }
    Ok(())
}

/// Fails if the program was built from another version of the source.
fn has_this_version(built: &Path) -> Result<(), String> {
    let mut quorate = Command::new(built);
    quorate.arg("--version");
    let (said, version) = (output(quorate)?, env!("CARGO_PKG_VERSION"));
    if said.trim() == format!("quorate {version}") {
        return Ok(());
    }
    Err(format!(
        "{} is {}, but this source is version {version}: build it again, or leave out --binary",
        built.display(),
        said.trim()
    ))
}

/// Writes a release with this program into an empty folder.
fn make(built: &Path, folder: &Path) -> Result<Release, String> {
    let fault = |e: std::io::Error| format!("cannot empty {}: {e}", folder.display());
    if folder.exists() {
        fs::remove_dir_all(folder).map_err(fault)?;
    }
    fs::create_dir_all(folder).map_err(fault)?;
    let (release, parts) = Release::new(built, folder)?;
    let mut files = release.files(&parts)?;
    for (name, bytes) in &files {
        write(&folder.join(name), bytes)?;
    }
    let name = release.program.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    files.push((name, release.program.bytes.clone()));
    sums::write_sums(folder, &files)?;
    Ok(release)
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|e| format!("cannot read {}: {e}", path.display()))
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), String> {
    fs::write(path, bytes).map_err(|e| format!("cannot write {}: {e}", path.display()))
}

/// The SHA-256 digest in lower-case hexadecimal digits.
fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}
