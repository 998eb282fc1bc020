//! A small system in a folder, in which packages are installed for real: dpkg runs their scripts in a chroot.
use super::{oci, write};
use crate::steps::output;
use std::fs;
use std::io::Read;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Programs that the packages' scripts use.
const PROGRAMS: [&str; 8] =
    ["sh", "cat", "chgrp", "getent", "groupadd", "install", "rmdir", "useradd"];

/// A folder that is the root of a system.
pub struct System {
    pub root: PathBuf,
}

impl System {
    /// An empty folder.
    pub fn new(root: &Path) -> Result<System, String> {
        let fault = |e: std::io::Error| format!("cannot make an empty {}: {e}", root.display());
        if root.exists() {
            fs::remove_dir_all(root).map_err(fault)?;
        }
        fs::create_dir_all(root).map_err(fault)?;
        Ok(System { root: root.to_owned() })
    }

    /// A system with an empty package database, root as its only user, and this machine's shell and tools. It has the
    /// libraries that `program` needs, but not the program.
    pub fn with_dpkg(root: &Path, program: &Path) -> Result<System, String> {
        let system = System::new(root)?;
        let fault = |e: std::io::Error| format!("cannot fill {}: {e}", root.display());
        for folder in ["dev", "etc", "tmp", "usr/bin", "usr/lib", "usr/lib64"] {
            fs::create_dir_all(root.join(folder)).map_err(fault)?;
        }
        for link in ["bin", "lib", "lib64"] {
            symlink(format!("usr/{link}"), root.join(link)).map_err(fault)?;
        }
        symlink("bin", root.join("usr/sbin")).map_err(fault)?;
        symlink("usr/bin", root.join("sbin")).map_err(fault)?;
        for folder in ["info", "updates"] {
            fs::create_dir_all(root.join("var/lib/dpkg").join(folder)).map_err(fault)?;
        }
        write(&root.join("var/lib/dpkg/status"), b"")?;
        write(&root.join("etc/passwd"), b"root:x:0:0:root:/root:/bin/sh\n")?;
        write(&root.join("etc/group"), b"root:x:0:\n")?;
        for name in PROGRAMS {
            let tool = find(name)?;
            system.copy_libraries(&tool)?;
            system.copy(&tool, &format!("/usr/bin/{name}"))?;
        }
        system.copy_libraries(program)?;
        // A device needs rights that a container may lack. A file with random bytes works as well.
        let random = fs::File::open("/dev/urandom").map_err(fault)?;
        let mut bytes = Vec::new();
        random.take(65_536).read_to_end(&mut bytes).map_err(fault)?;
        write(&root.join("dev/urandom"), &bytes)?;
        Ok(system)
    }

    fn copy_libraries(&self, of: &Path) -> Result<(), String> {
        let libraries = oci::libraries(of)?;
        libraries.iter().try_for_each(|it| self.copy(Path::new(&it.here), &it.in_image))
    }

    fn copy(&self, from: &Path, to: &str) -> Result<(), String> {
        let to = self.root.join(to.trim_start_matches('/'));
        let fault =
            |e: std::io::Error| format!("cannot copy {} to {}: {e}", from.display(), to.display());
        fs::create_dir_all(to.parent().unwrap_or(&self.root)).map_err(fault)?;
        fs::copy(from, &to).map(drop).map_err(fault)
    }

    /// Runs dpkg for this system. No question can be answered.
    pub fn dpkg(&self, args: &[&str]) -> Result<String, String> {
        let mut dpkg = Command::new("dpkg");
        dpkg.arg(format!("--root={}", self.root.display()));
        // The database does not know the copied libraries.
        dpkg.args(["--force-depends", "--force-unsafe-io"]).args(args).stdin(Stdio::null());
        output(dpkg)
    }

    /// Runs a program in this system as a user, given by name or as `uid:gid`.
    pub fn run(&self, user: &str, command: &[&str]) -> Result<String, String> {
        let mut chroot = Command::new("chroot");
        chroot.arg(format!("--userspec={user}")).arg(&self.root).args(command);
        chroot.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        output(chroot)
    }

    /// The ids of a user and of the group with the same name.
    pub fn ids(&self, name: &str) -> Result<(u32, u32), String> {
        let id = |file: &str| {
            let text = fs::read_to_string(self.root.join(file)).unwrap_or_default();
            let line = text.lines().find(|line| line.starts_with(&format!("{name}:")));
            let id = line.and_then(|line| line.split(':').nth(2)?.parse().ok());
            id.ok_or_else(|| format!("{name} is not in /{file} of {}", self.root.display()))
        };
        Ok((id("etc/passwd")?, id("etc/group")?))
    }

    /// Checks the mode and the owner of a file or folder.
    pub fn expect(&self, path: &str, mode: u32, owner: (u32, u32)) -> Result<(), String> {
        let found = fs::metadata(self.root.join(path));
        let found = found.map_err(|e| format!("/{path} is not installed: {e}"))?;
        let is = (found.mode() & 0o7777, (found.uid(), found.gid()));
        ensure(is == (mode, owner), || {
            format!("/{path} has mode {:o} and owner {:?}, not {mode:o} and {owner:?}", is.0, is.1)
        })
    }
}

fn find(name: &str) -> Result<PathBuf, String> {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    // A user's path may lack the folders with the administrator's programs.
    let folders = std::env::split_paths(&folders).chain(["/usr/sbin".into(), "/sbin".into()]);
    let mut files = folders.map(|folder| folder.join(name));
    files.find(|file| file.is_file()).ok_or_else(|| {
        format!("{name} is not installed, and the packages' scripts need it: install Debian's passwd and coreutils")
    })
}

/// Fails with this message if the condition is false.
pub fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}
