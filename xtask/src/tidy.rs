//! Checks house rules that the compiler does not know: which crate may depend on which, what pure crates must not use,
//! and what no source file may contain. It also runs as a normal test.
use crate::steps::metadata;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Every crate of the workspace, with the crates that it depends on. A crate may use only those and their own
/// dependencies.
const LAYERS: &[(&str, &[&str])] = &[
    ("allocator", &[]),
    ("base", &[]),
    ("config", &["base"]),
    ("placement", &["base"]),
    ("protocol", &["base"]),
    ("metadata", &["protocol"]),
    ("raft", &["protocol"]),
    ("controller", &["metadata", "config", "placement"]),
    ("zookeeper", &["metadata", "config"]),
    ("zk-migration", &["zookeeper", "config"]),
    ("ops", &["controller", "zookeeper"]),
    ("node", &["raft", "controller"]),
    ("storage", &["protocol", "config"]),
    ("node-io", &["node", "storage"]),
    ("linearizability", &["protocol"]),
    ("verify", &["protocol"]),
    ("balancer", &["base"]),
    ("sim", &["node-io", "linearizability", "allocator"]),
    ("security", &["config"]),
    ("client", &["metadata", "security"]),
    ("verify-io", &["verify", "client"]),
    ("zookeeper-io", &["zookeeper", "client"]),
    ("questions", &["ops", "client"]),
    ("server", &["node-io", "zookeeper-io", "zk-migration", "questions", "allocator"]),
    ("inspect", &["metadata", "storage", "client"]),
    ("shadow", &["controller", "storage", "client"]),
    ("operations", &["balancer", "placement"]),
    ("reconciler", &["ops"]),
    ("balancer-server", &["operations", "verify-io"]),
    ("operator", &["reconciler", "questions"]),
    ("kube-tests", &["interop", "operator"]),
    ("cli", &["server", "storage", "client", "inspect", "shadow", "balancer-server"]),
    ("interop", &["balancer-server", "zookeeper-io", "ops", "linearizability", "testkit"]),
    ("differential", &["interop", "metadata"]),
    ("testkit", &["node", "client"]),
    ("fuzz", &["server", "inspect", "testkit"]),
    ("xtask", &[]),
];

/// Further dependencies of tests. Those of `raft` compare the rules for stopping a voter with real elections.
const TESTS_MAY_USE: &[(&str, &str)] = &[("raft", "ops"), ("server", "verify")];

/// Crates that make decisions. They must not use clocks, files, sockets, threads, async code, or maps without a fixed
/// order.
const PURE: &[&str] = &[
    "base",
    "config",
    "placement",
    "protocol",
    "metadata",
    "raft",
    "controller",
    "ops",
    "node",
    "linearizability",
    "verify",
    "balancer",
    "operations",
    "reconciler",
    "zookeeper",
    "zk-migration",
];

/// Files of pure crates that may start threads, because their result does not depend on them.
const MAY_USE_THREADS: &[&str] = &["crates/balancer/src/search/halves.rs"];

/// External crates that pure crates may use. None of them does IO or reads a clock.
const PURE_MAY_USE: &[&str] = &[
    "base64",
    "bytes",
    "crc32c",
    "hmac",
    "regex-lite",
    "serde",
    "serde_json",
    "sha2",
    "strsim",
    "subtle",
    "thiserror",
    "zeroize",
];

/// Words that must not be in a pure crate's code, each with an alternative.
const IMPURE: &[(&str, &str)] = &[
    ("Instant", "time is handed in as quorate_base::Now"),
    ("SystemTime", "time is handed in as quorate_base::Now"),
    ("HashMap", "its order is not deterministic: BTreeMap or the image's PMap"),
    ("HashSet", "its order is not deterministic: BTreeSet"),
    ("TcpStream", "sockets belong to server and client"),
    ("TcpListener", "sockets belong to server and client"),
    ("UdpSocket", "sockets belong to server and client"),
    ("tokio", "async belongs to server"),
    ("async", "async belongs to server"),
    ("println", "output belongs to cli and server"),
    ("eprintln", "output belongs to cli and server"),
];

/// Modules of the standard library that a pure crate must not use, each with the place where they belong.
const IMPURE_STD: &[(&str, &str)] = &[
    ("env", "configuration is handed in"),
    ("fs", "files belong to storage, behind its Disk trait"),
    ("process", "processes belong to server"),
    ("thread", "threads belong to server"),
];

/// The only crate with `unsafe` code.
const MAY_BE_UNSAFE: &str = "allocator";

/// The longest allowed file. A longer one has more than one subject.
const LINES_MAX: usize = 800;

/// Checks all rules. The error lists every violation.
pub fn tidy() -> Result<(), String> {
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().ok_or("cargo metadata lists no packages")?;
    let mut breaches = Vec::new();
    for package in packages {
        check_edges(package, &mut breaches);
        check_tests_are_built(package, &mut breaches)?;
    }
    let root = crate::workspace_root();
    for (name, _) in LAYERS {
        let dir = crate_dir(&root, name);
        if dir.is_dir() {
            check_sources(&root, name, &dir, &mut breaches)?;
        }
    }
    if breaches.is_empty() {
        return Ok(());
    }
    Err(format!("{} breaches of the house rules:\n{}", breaches.len(), breaches.join("\n")))
}

fn crate_dir(root: &Path, name: &str) -> PathBuf {
    if name == "xtask" { root.join(name) } else { root.join("crates").join(name) }
}

/// The name of a package in these tables, without the common prefix.
fn short(package: &str) -> &str {
    package.strip_prefix("quorate-").unwrap_or(package)
}

/// All direct and indirect dependencies of `name` in the table.
fn reach(name: &str) -> BTreeSet<&'static str> {
    let table: BTreeMap<&str, &[&str]> = LAYERS.iter().copied().collect();
    let mut found = BTreeSet::new();
    let mut open: Vec<&'static str> = table.get(name).map_or(vec![], |next| next.to_vec());
    while let Some(next) = open.pop() {
        if found.insert(next) {
            open.extend(table.get(next).copied().unwrap_or_default());
        }
    }
    found
}

fn check_edges(package: &Value, breaches: &mut Vec<String>) {
    let name = short(package["name"].as_str().unwrap_or_default()).to_owned();
    if LAYERS.iter().all(|(known, _)| *known != name) {
        breaches.push(format!("crate {name}: has no place in the table of xtask/src/tidy.rs"));
        return;
    }
    let allowed = reach(&name);
    for dependency in package["dependencies"].as_array().into_iter().flatten() {
        let other = short(dependency["name"].as_str().unwrap_or_default());
        let ours = LAYERS.iter().any(|(known, _)| *known == other);
        // Tests may also use the shared test code, the allocator, and the crate itself with its test features.
        let for_tests = dependency["kind"].as_str() == Some("dev");
        let tests_may = [name.as_str(), "testkit", "allocator"].contains(&other)
            || TESTS_MAY_USE.contains(&(name.as_str(), other));
        if ours && !allowed.contains(other) && !(for_tests && tests_may) {
            breaches.push(format!(
                "crate {name}: must not depend on {other}; it may only depend on {allowed:?}"
            ));
        }
        let pure = PURE.contains(&name.as_str());
        if pure && !ours && !for_tests && !PURE_MAY_USE.contains(&other) {
            breaches.push(format!(
                "crate {name}: is pure and must not depend on {other}; it may use {PURE_MAY_USE:?}"
            ));
        }
    }
}

/// A file in `tests/` that is neither a program nor a module of `tests/main.rs` would never run.
fn check_tests_are_built(package: &Value, breaches: &mut Vec<String>) -> Result<(), String> {
    let targets = package["targets"].as_array().into_iter().flatten();
    let programs: Vec<&Path> =
        targets.filter_map(|it| it["src_path"].as_str()).map(Path::new).collect();
    let Some(main) = programs.iter().find(|it| it.ends_with("tests/main.rs")) else {
        return Ok(());
    };
    let (modules, folder) = (read(main)?, main.with_file_name(""));
    let mut files = Vec::new();
    rust_files(&folder, &mut files)?;
    for file in files.iter().filter(|it| it.parent() == Some(&folder)) {
        let line = format!("mod {};", file.file_stem().unwrap_or_default().display());
        if !programs.contains(&file.as_path()) && !modules.lines().any(|it| it == line) {
            breaches.push(format!("{}: never runs; add `{line}` to tests/main.rs", file.display()));
        }
    }
    Ok(())
}

fn check_sources(
    root: &Path,
    name: &str,
    dir: &Path,
    breaches: &mut Vec<String>,
) -> Result<(), String> {
    let mut files = Vec::new();
    for part in ["src", "tests", "examples", "benches"] {
        rust_files(&dir.join(part), &mut files)?;
    }
    for file in files {
        let text = read(&file)?;
        let shown = file.strip_prefix(root).unwrap_or(&file).display().to_string();
        let generated = shown.contains("/generated/");
        let is_root = file.ends_with("src/lib.rs") || file.ends_with("src/main.rs");
        if is_root && name != MAY_BE_UNSAFE && !text.contains("#![forbid(unsafe_code)]") {
            breaches.push(format!("{shown}: lacks #![forbid(unsafe_code)]"));
        }
        let lines = text.lines().count();
        if !generated && lines > LINES_MAX {
            breaches.push(format!("{shown}: {lines} lines, more than {LINES_MAX}: split it"));
        }
        let in_src = file.starts_with(dir.join("src"));
        if !generated && in_src && PURE.contains(&name) {
            check_purity(&shown, &text, breaches);
        }
        if in_src {
            check_borrows(&shown, &text, breaches);
        }
        // Split the words, so that this line does not violate the rule itself.
        for word in [
            concat!("#[ign", "ore"),
            concat!("#[pa", "th"),
            concat!("FIX", "ME"),
            concat!("XX", "X:"),
        ] {
            if text.contains(word) {
                breaches.push(format!("{shown}: contains {word}"));
            }
        }
    }
    Ok(())
}

fn check_purity(shown: &str, text: &str, breaches: &mut Vec<String>) {
    // Unit tests are at the end of a file, and may read fixtures.
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    for (number, line) in code.lines().enumerate() {
        let line = line.split("//").next().unwrap_or_default();
        let line = without_strings(line);
        let number = number + 1;
        for (banned, instead) in IMPURE {
            if words(&line).any(|word| word == *banned) {
                breaches.push(format!("{shown}:{number}: {banned} in a pure crate; {instead}"));
            }
        }
        for (banned, instead) in IMPURE_STD {
            if *banned == "thread" && MAY_USE_THREADS.contains(&shown) {
                continue;
            }
            let path = format!("std::{banned}");
            let named = line.contains(&path) && words(&line).any(|word| word == *banned);
            let grouped = line
                .split_once("std::{")
                .is_some_and(|(_, group)| words(group).any(|word| word == *banned));
            if named || grouped {
                breaches.push(format!("{shown}:{number}: {path} in a pure crate; {instead}"));
            }
        }
    }
}

/// The borrow of a `watch` channel is a read lock until the end of its statement. A second one waits behind a writer that waits for the
/// first. That has stopped a controller twice.
fn check_borrows(shown: &str, text: &str, breaches: &mut Vec<String>) {
    let code = text.split("#[cfg(test)]").next().unwrap_or_default();
    let mut borrowed = BTreeSet::new();
    for (number, line) in code.lines().enumerate() {
        let line = without_strings(line.split("//").next().unwrap_or_default());
        if words(&line).any(|word| word == "fn") {
            borrowed.clear();
        }
        for (at, _) in line.match_indices(".borrow()") {
            let name = words(&line[..at]).last().unwrap_or_default().to_owned();
            if !name.is_empty() && !borrowed.insert(name.clone()) {
                let number = number + 1;
                breaches.push(format!("{shown}:{number}: borrows {name} again in one statement"));
            }
        }
        if line.ends_with(';') {
            borrowed.clear();
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}

/// Removes the text between double quotes, so that messages are not checked. Escaped quotes count as quotes, which is
/// good enough here.
fn without_strings(line: &str) -> String {
    line.split('"').step_by(2).collect::<Vec<_>>().join(" ")
}

fn rust_files(dir: &Path, files: &mut Vec<PathBuf>) -> Result<(), String> {
    if !dir.is_dir() {
        return Ok(());
    }
    let entries = fs::read_dir(dir).map_err(|e| format!("cannot read {}: {e}", dir.display()))?;
    let mut paths: Vec<PathBuf> = entries.filter_map(|e| e.ok().map(|e| e.path())).collect();
    paths.sort();
    for path in paths {
        if path.is_dir() {
            rust_files(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|e| format!("cannot read {}: {e}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_workspace_is_tidy() {
        tidy().unwrap();
    }

    #[test]
    fn an_upward_edge_and_an_impure_dependency_are_found() {
        let package = json!({ "name": "quorate-raft", "dependencies": [
            { "name": "quorate-protocol", "kind": null },
            { "name": "quorate-storage", "kind": null },
            { "name": "tokio", "kind": null },
            { "name": "proptest", "kind": "dev" },
        ]});
        let mut breaches = Vec::new();
        check_edges(&package, &mut breaches);
        assert_eq!(breaches.len(), 2, "{breaches:?}");
        assert!(breaches[0].contains("must not depend on storage"), "{breaches:?}");
        assert!(breaches[1].contains("must not depend on tokio"), "{breaches:?}");
    }

    #[test]
    fn clocks_in_code_are_found_and_in_comments_strings_and_tests_are_not() {
        let text = "use std::time::Instant;\nuse std::{fmt, fs};\nlet env = \"HashMap\"; // tokio\n\
                    #[cfg(test)]\nstd::fs";
        let mut breaches = Vec::new();
        check_purity("a.rs", text, &mut breaches);
        assert_eq!(breaches.len(), 2, "{breaches:?}");
        assert!(breaches[0].starts_with("a.rs:1: Instant"), "{breaches:?}");
        assert!(breaches[1].starts_with("a.rs:2: std::fs"), "{breaches:?}");
    }

    #[test]
    fn second_borrow_in_a_statement_is_found() {
        let text = "let a = it.files.borrow().a;\nlet b = Report {\n b: it.files.borrow().b,\n c: it.times.borrow().c,\n\
                    d: it.files.borrow().d,\n};";
        let mut breaches = Vec::new();
        check_borrows("a.rs", text, &mut breaches);
        assert_eq!(breaches, ["a.rs:5: borrows files again in one statement"]);
    }
}
