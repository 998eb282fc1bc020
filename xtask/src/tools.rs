//! Checks that the programs for the tests and the demo are installed, before anything is built.
use std::process::Command;

struct Tool {
    name: &'static str,
    /// The package in Debian, and in Homebrew if there is one.
    apt: &'static str,
    brew: Option<&'static str>,
    /// If an optional tool is missing, a few tests are left out and report that.
    is_optional: bool,
}

const fn needed(name: &'static str, apt: &'static str, brew: Option<&'static str>) -> Tool {
    Tool { name, apt, brew, is_optional: false }
}

/// Tools for everything that starts real Kafka.
const KAFKA: [Tool; 2] = [
    needed("java", "openjdk-25-jdk-headless", Some("openjdk@25")),
    needed("mvn", "maven", Some("maven")),
];

/// The oldest releases that the tests are written for.
const VERSIONS: [(&str, [u32; 2]); 2] = [("java", [25, 0]), ("mvn", [3, 10])];

/// Additional tools for the tests.
const TESTS: [Tool; 12] = [
    needed("javac", "openjdk-25-jdk-headless", Some("openjdk@25")),
    needed("ip", "iproute2", None),
    needed("iptables", "iptables", None),
    needed("curl", "curl", Some("curl")),
    needed("openssl", "openssl", Some("openssl")),
    needed("krb5kdc", "krb5-kdc", Some("krb5")),
    needed("kadmin.local", "krb5-admin-server", Some("krb5")),
    needed("kinit", "krb5-user", Some("krb5")),
    needed("unshare", "util-linux", None),
    Tool { name: "promtool", apt: "prometheus", brew: Some("prometheus"), is_optional: true },
    Tool { name: "pip3", apt: "python3-pip", brew: Some("python"), is_optional: true },
    Tool { name: "chromium", apt: "chromium", brew: None, is_optional: true },
];

/// Builds Kubernetes. Since version 1.21, Go fetches a newer version of itself if a module needs one.
const KUBERNETES: [Tool; 1] = [needed("go", "golang-go", Some("go"))];

/// What will run: something with real Kafka, all tests, or the build of Kubernetes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    Kafka,
    Tests,
    Kubernetes,
}

/// Succeeds if all needed tools are installed. With `install`, installs the missing ones. Otherwise the error contains
/// the command to install them.
pub fn check(purpose: Purpose, install: bool) -> Result<(), String> {
    let all = KAFKA.iter().chain(match purpose {
        Purpose::Kafka => &[][..],
        Purpose::Tests => &TESTS,
        Purpose::Kubernetes => &KUBERNETES,
    });
    let missing: Vec<&Tool> = all.filter(|tool| !is_found(tool.name)).collect();
    if install && !missing.is_empty() {
        install_packages(&missing);
    }
    let missing: Vec<&Tool> =
        missing.into_iter().filter(|tool| !tool.is_optional && !is_found(tool.name)).collect();
    if missing.is_empty() {
        return VERSIONS.into_iter().try_for_each(|(program, oldest)| {
            let mut ask = Command::new(program);
            ask.arg("--version");
            check_version(program, &crate::steps::output(ask)?, oldest)
        });
    }
    let names: Vec<&str> = missing.iter().map(|tool| tool.name).collect();
    Err(format!(
        "not found on this machine: {}. Install with:\n  {}",
        names.join(", "),
        command(&missing)
    ))
}

/// `printed` is the output of `--version`. Its first two numbers count.
fn check_version(program: &str, printed: &str, oldest: [u32; 2]) -> Result<(), String> {
    let line = printed.lines().next().unwrap_or_default();
    let word = line.split(' ').find(|it| it.starts_with(|first: char| first.is_ascii_digit()));
    let mut numbers = word.unwrap_or_default().split(['.', '-']).map(|it| it.parse().unwrap_or(0));
    if [numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)] >= oldest {
        return Ok(());
    }
    let [major, minor] = oldest;
    Err(format!(
        "{program} is too old ({line}). Put version {major}.{minor} or later first on the PATH"
    ))
}

/// Whether a program is on the `PATH`.
pub fn is_found(program: &str) -> bool {
    std::env::var_os("PATH")
        .is_some_and(|path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file()))
}

fn packages<'a>(tools: &[&'a Tool], of: fn(&'a Tool) -> Option<&'a str>) -> Vec<&'a str> {
    let mut packages: Vec<&str> = tools.iter().filter_map(|tool| of(tool)).collect();
    packages.sort_unstable();
    packages.dedup();
    packages
}

fn command(missing: &[&Tool]) -> String {
    if cfg!(target_os = "macos") {
        return format!("brew install {}", packages(missing, |it| it.brew).join(" "));
    }
    format!("sudo apt-get install -y {}", packages(missing, |it| Some(it.apt)).join(" "))
}

/// Installs packages. After a failure it tries them one at a time, because this distribution may lack one of them.
fn install_packages(missing: &[&Tool]) {
    let packages = packages(missing, |it| Some(it.apt));
    println!("installing {}", packages.join(" "));
    let apt = |args: &[&str]| {
        let mut apt = Command::new("apt-get");
        apt.env("DEBIAN_FRONTEND", "noninteractive").args(args);
        apt.status().is_ok_and(|status| status.success())
    };
    let install = |packages: &[&str]| {
        apt(&[&["install", "-y", "-q", "--no-install-recommends"], packages].concat())
    };
    // Ignore errors, because the existing package lists may be enough.
    apt(&["update", "-q"]);
    if !install(&packages) {
        for package in packages {
            if !install(&[package]) {
                println!("could not install {package}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        for (printed, oldest, fits) in [
            ("openjdk 25.0.3 2026-04-21 LTS\nOpenJDK", [25, 0], true),
            ("openjdk 26-ea 2026-03-17", [25, 0], true),
            ("openjdk 17.0.19 2026-04-21", [25, 0], false),
            ("Apache Maven 3.10.3 (4234abd)", [3, 10], true),
            ("Apache Maven 3.8.7", [3, 10], false),
            ("", [3, 10], false),
        ] {
            assert_eq!(check_version("it", printed, oldest).is_ok(), fits, "{printed}");
        }
    }
}
