//! A real Kubernetes API without containers: kube-apiserver and etcd are built from their published Go modules.
use crate::steps::{cargo, run, target_directory};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Has to be the version in `xtask/kube/go.mod`.
const KUBERNETES: &str = "1.36.3";

/// The programs with their Go packages.
const PROGRAMS: [(&str, &str); 2] = [
    ("etcd", "go.etcd.io/etcd/server/v3"),
    ("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
];

/// `cargo xtask kube`: starts a Kubernetes API server with the definitions of Strimzi's resources. It runs until Ctrl-C.
pub fn kube() -> Result<(), String> {
    let programs = prepare()?;
    let mut start = cargo(&["run", "--quiet", "--package", "quorate-kube-tests"]);
    start.env("QUORATE_KUBE", programs);
    run(start)
}

/// `cargo xtask test-kube [FILTER]...`: the operator's tests with a real Kubernetes API, real brokers and a real balancer.
pub fn test(filters: &[&str]) -> Result<(), String> {
    let programs = prepare()?;
    crate::tools::check(crate::tools::Purpose::Kafka, false)?;
    crate::real_kafka::fetch_kafka(&["4.3.0", "4.4.0"])?;
    run(cargo(&["build", "--package", "quorate-cli", "--package", "quorate-operator"]))?;
    let built = target_directory()?.join("debug");
    let mut tests = cargo(&["test", "--package", "quorate-kube-tests", "--no-fail-fast", "--"]);
    tests
        .args(["--nocapture", "--test-threads=1"])
        .args(filters)
        .env("QUORATE_KUBE", programs)
        .env("QUORATE_BIN", built.join("quorate"))
        .env("QUORATE_OPERATOR_BIN", built.join("quorate-operator"))
        .env("QUORATE_CACHE", crate::maven::cache_dir());
    run(tests)
}

/// The folder with the programs and `crds/`. Everything is built once, which takes about ten minutes, and kept outside the checkout.
fn prepare() -> Result<PathBuf, String> {
    let folder = cache()?.join(KUBERNETES);
    let fault = |path: &Path, error| format!("cannot write {}: {error}", path.display());
    fs::create_dir_all(&folder).map_err(|error| fault(&folder, error))?;
    let source = crate::workspace_root().join("xtask").join("kube");
    let module = folder.join("module");
    fs::create_dir_all(&module).map_err(|error| fault(&module, error))?;
    for name in ["go.mod", "go.sum"] {
        fs::copy(source.join(name), module.join(name)).map_err(|error| fault(&module, error))?;
    }
    for (name, package) in PROGRAMS {
        let program = folder.join(name);
        if program.is_file() {
            continue;
        }
        println!("building {name} of Kubernetes {KUBERNETES}, once");
        let version = format!(
            "-s -w -X k8s.io/component-base/version.gitVersion=v{KUBERNETES} \
             -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=36"
        );
        let part = folder.join(format!("{name}.part"));
        let mut build = Command::new("go");
        build.args(["build", "-trimpath", "-ldflags", &version, "-o"]).arg(&part).arg(package);
        run(build_in(build, &module))
            .map_err(|why| format!("{why}\nGo 1.26 is needed to build Kubernetes"))?;
        fs::rename(&part, &program).map_err(|error| fault(&program, error))?;
    }
    let definitions = folder.join("crds");
    // A cache of an earlier version lacks the newest definition.
    if !definitions.join("kafkauser.yaml").is_file() {
        let part = folder.join("crds.part");
        let mut generate = Command::new(source.join("crds.sh"));
        generate.arg(&part);
        run(generate)?;
        if definitions.is_dir() {
            fs::remove_dir_all(&definitions).map_err(|error| fault(&definitions, error))?;
        }
        fs::rename(&part, &definitions).map_err(|error| fault(&definitions, error))?;
    }
    Ok(folder)
}

fn build_in(mut build: Command, module: &Path) -> Command {
    build.current_dir(module).env("CGO_ENABLED", "0");
    build
}

/// `$QUORATE_KUBE_CACHE`, or a folder in the user's cache.
fn cache() -> Result<PathBuf, String> {
    let variable = |name: &str| std::env::var_os(name).filter(|it| !it.is_empty());
    let user = || {
        let home = || variable("HOME").map(|it| PathBuf::from(it).join(".cache"));
        Some(variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(home)?.join("quorate/kube"))
    };
    variable("QUORATE_KUBE_CACHE")
        .map(PathBuf::from)
        .or_else(user)
        .ok_or_else(|| "set QUORATE_KUBE_CACHE: there is no home directory".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_has_the_version() {
        let module = crate::workspace_root().join("xtask/kube/go.mod");
        let text = fs::read_to_string(module).unwrap();
        assert!(text.contains(&format!("\tk8s.io/kubernetes v{KUBERNETES}\n")));
    }
}
