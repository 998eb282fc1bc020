//! A real Kubernetes API without containers. Its programs are built from their published Go modules, or installed from conda-forge.
use crate::steps::{cargo, run, target_directory};
use crate::test_programs::{self, ALL_FILES, Job};
use crate::test_task::Size;
use crate::tools::{self, Purpose};
use crate::{maven, real_kafka, slow_machine};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Has to be the version in `xtask/kube/go.mod`.
const KUBERNETES: &str = "1.37.2";

/// The programs with their Go packages.
const PROGRAMS: [(&str, &str); 5] = [
    ("etcd", "go.etcd.io/etcd/server/v3"),
    ("kube-apiserver", "k8s.io/kubernetes/cmd/kube-apiserver"),
    ("kube-controller-manager", "k8s.io/kubernetes/cmd/kube-controller-manager"),
    ("kubectl", "k8s.io/kubernetes/cmd/kubectl"),
    ("helm", "helm.sh/helm/v4/cmd/helm"),
];

/// The packages of conda-forge that have the same programs. They are older.
const CONDA_PACKAGES: [&str; 4] = [
    "kubernetes-server=1.34.3",
    "kubernetes-client=1.34.3",
    "kubernetes-helm=4.2.0",
    "etcd=3.4.16",
];

/// With this variable, the programs are built even if `micromamba` is installed.
const BUILD: &str = "QUORATE_KUBE_BUILD";

/// The tests that CI runs, the longest first.
const IN_CI: [&str; 6] = [
    "chart::",
    "strimzi_10631::",
    "api_faults::",
    "api_only::",
    "kubernetes_controllers::",
    "packaging::",
];
/// They mostly wait, but starting a JVM or an API server uses a core for some seconds.
const AT_ONCE_IN_CI: usize = 2;

/// `cargo xtask kube`: starts a Kubernetes API server with the definitions of Strimzi's resources. It runs until Ctrl-C.
pub fn kube() -> Result<(), String> {
    check_tools(false)?;
    let programs = prepare()?;
    let mut start = cargo(&["run", "--quiet", "--package", "quorate-kube-tests"]);
    start.env("QUORATE_KUBE", programs);
    run(start)
}

/// `cargo xtask test-kube [FILTER]...`: the operator's tests with a real Kubernetes API, real brokers and a real balancer.
pub fn test(filters: &[&str]) -> Result<(), String> {
    check_tools(false)?;
    let debug = target_directory()?.join("debug/quorate");
    let mut jobs = jobs(&std::env::var_os("QUORATE_BIN").map_or(debug, PathBuf::from))?;
    jobs.retain(|job| filters.is_empty() || filters.iter().any(|it| job.name.contains(it)));
    test_programs::run(jobs, 1, "kube")
}

/// Runs this step of `cargo xtask test --all`.
pub fn ci(size: Size) -> Result<(), String> {
    let place = |job: &Job| IN_CI.iter().position(|it| job.name.starts_with(it));
    let mut jobs = jobs(&real_kafka::binary_under_test()?)?;
    let exists = |name: &str| jobs.iter().any(|it| it.name.starts_with(name));
    test_programs::check_list(&IN_CI, file!(), exists)?;
    let all = jobs.len();
    jobs.retain(|it| place(it).is_some());
    jobs.sort_by_key(place);
    println!("left to `cargo xtask test-kube`: {} tests", all - jobs.len());
    test_programs::run(
        slow_machine::shorten(size, jobs, &slow_machine::KUBE)?,
        AT_ONCE_IN_CI,
        "kube",
    )
}

/// A job for each test. Names have the form `file::function`.
fn jobs(quorate: &Path) -> Result<Vec<Job>, String> {
    let programs = prepare()?;
    real_kafka::fetch_kafka(&["4.3.0", "4.4.0"])?;
    // Cargo builds both debug programs with the tests of their crates.
    let operator = target_directory()?.join("debug/quorate-operator");
    let mut jobs = Vec::new();
    for program in test_programs::build()?.into_iter().filter(|it| it.is_in("kube-tests")) {
        for test in program.tests()? {
            let mut command = program.command();
            command
                .args(["--exact", &test, "--nocapture"])
                .env("QUORATE_KUBE", &programs)
                .env("QUORATE_BIN", quorate)
                .env("QUORATE_OPERATOR_BIN", &operator)
                .env("QUORATE_CACHE", maven::cache_dir());
            let name = match program.name == ALL_FILES {
                true => test,
                false => format!("{}::{test}", program.name),
            };
            jobs.push(Job { name, command });
        }
    }
    Ok(jobs)
}

fn uses_conda() -> bool {
    tools::is_found("micromamba") && std::env::var_os(BUILD).is_none()
}

/// Checks that [`prepare`] has the tools that it needs. With `install`, installs the missing ones.
pub fn check_tools(install: bool) -> Result<(), String> {
    tools::check(Purpose::Kafka, install)?;
    if uses_conda() || missing(&cache()?.join(KUBERNETES)).is_empty() {
        return Ok(());
    }
    tools::check(Purpose::Kubernetes, install)
}

/// The folder with the programs and `crds/`. It is filled once, and kept outside the checkout.
pub fn prepare() -> Result<PathBuf, String> {
    let name =
        if uses_conda() { CONDA_PACKAGES.join("-").replace('=', "-") } else { KUBERNETES.into() };
    let folder = cache()?.join(name);
    fs::create_dir_all(&folder).map_err(|error| fault(&folder, &error))?;
    let source = crate::workspace_root().join("xtask").join("kube");
    if uses_conda() {
        install(&folder)?;
    } else {
        build(&source, &folder)?;
    }
    let definitions = folder.join("crds");
    // A cache of an earlier version lacks the newest definition.
    if !definitions.join("kafkauser.yaml").is_file() {
        let part = folder.join("crds.part");
        let mut generate = Command::new(source.join("crds.sh"));
        generate.arg(&part);
        run(generate)?;
        if definitions.is_dir() {
            fs::remove_dir_all(&definitions).map_err(|error| fault(&definitions, &error))?;
        }
        fs::rename(&part, &definitions).map_err(|error| fault(&definitions, &error))?;
    }
    Ok(folder)
}

/// The programs that are not in the folder.
fn missing(folder: &Path) -> Vec<(&'static str, &'static str)> {
    PROGRAMS.into_iter().filter(|(name, _)| !folder.join(name).is_file()).collect()
}

/// Takes seconds. The links are made last, so an interrupted installation begins again.
fn install(folder: &Path) -> Result<(), String> {
    let missing = missing(folder);
    if missing.is_empty() {
        return Ok(());
    }
    println!("installing {} from conda-forge, once", CONDA_PACKAGES.join(", "));
    let prefix = folder.join("conda");
    if prefix.exists() {
        fs::remove_dir_all(&prefix).map_err(|error| fault(&prefix, &error))?;
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]);
    create.arg("--prefix").arg(&prefix).args(CONDA_PACKAGES);
    run(create).map_err(|why| format!("{why}\nset {BUILD}=1 to build the programs with Go"))?;
    for (name, _) in missing {
        let link = folder.join(name);
        if !link.is_symlink() {
            std::os::unix::fs::symlink(Path::new("conda/bin").join(name), &link)
                .map_err(|error| fault(&link, &error))?;
        }
    }
    Ok(())
}

/// Takes ten minutes or more.
fn build(source: &Path, folder: &Path) -> Result<(), String> {
    let module = folder.join("module");
    fs::create_dir_all(&module).map_err(|error| fault(&module, &error))?;
    for name in ["go.mod", "go.sum"] {
        fs::copy(source.join(name), module.join(name)).map_err(|error| fault(&module, &error))?;
    }
    let minor = KUBERNETES.split('.').nth(1).unwrap_or_default();
    for (name, package) in missing(folder) {
        println!("building {name} for Kubernetes {KUBERNETES}, once");
        let version = format!(
            "-s -w -X k8s.io/component-base/version.gitVersion=v{KUBERNETES} \
             -X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor={minor}"
        );
        let (part, program) = (folder.join(format!("{name}.part")), folder.join(name));
        let mut build = Command::new("go");
        build.args(["build", "-trimpath", "-ldflags", &version, "-o"]).arg(&part).arg(package);
        build.current_dir(&module).env("CGO_ENABLED", "0");
        run(build).map_err(|why| {
            format!(
                "{why}\nGo 1.27 is needed to build Kubernetes. With micromamba, nothing is built"
            )
        })?;
        fs::rename(&part, &program).map_err(|error| fault(&program, &error))?;
    }
    Ok(())
}

fn fault(path: &Path, error: &std::io::Error) -> String {
    format!("cannot write {}: {error}", path.display())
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
    fn module_has_the_version_and_the_programs() {
        let module = crate::workspace_root().join("xtask/kube/go.mod");
        let text = fs::read_to_string(module).unwrap();
        assert!(text.contains(&format!("\tk8s.io/kubernetes v{KUBERNETES} ")));
        assert!(PROGRAMS.iter().all(|(_, package)| text.contains(&format!("\t{package}\n"))));
    }
}
