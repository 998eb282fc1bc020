//! The settings of the REST API, with the names from Cruise Control.

use crate::settings_reader::Reader;
use quorate_balancer::Goal;
use quorate_config::connection::{Lookup, TlsSettings, Unusable};
use std::path::PathBuf;
use std::time::Duration;

/// The addresses, security and limits of the REST API.
#[derive(Clone, Debug)]
pub struct ApiSettings {
    /// `webserver.http.address`.
    pub host: String,
    /// `webserver.http.port`. With 0, the operating system selects a free port.
    pub port: u16,
    /// `webserver.api.urlprefix` without its `*`: the path before the endpoint's name. Starts and ends with `/`.
    pub prefix: String,
    /// `webserver.ssl.*`. If `None`, connections are not encrypted.
    pub tls: Option<TlsSettings>,
    /// `webserver.auth.credentials.file`. If `None`, clients need no authentication, and can do everything.
    pub accounts_file: Option<PathBuf>,
    /// `two.step.verification.enabled`, and its limits.
    pub reviews: Option<ReviewSettings>,
    /// `webserver.http.cors.*`. If `None`, responses have no CORS headers.
    pub cors: Option<CorsSettings>,
    /// `quorate.http.listener`: the host and port of the `/metrics` page. If `None`, there is no such page.
    pub metrics: Option<(String, u16)>,
    /// `hard.goals`: if a request lists goals, it must include these, unless it has `skip_hard_goal_check=true`.
    pub hard_goals: Vec<Goal>,
    /// `webserver.request.maxBlockTimeMs`: how long a response waits for its plan.
    pub wait_max: Duration,
}

/// `two.step.purgatory.*`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReviewSettings {
    /// Requests are deleted after this time.
    pub retention: Duration,
    /// Maximum number of parked requests.
    pub requests_max: usize,
}

/// `webserver.http.cors.*`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CorsSettings {
    /// `origin`.
    pub origin: String,
    /// `allowmethods`.
    pub methods: String,
    /// `exposeheaders`.
    pub headers: String,
}

impl Default for ApiSettings {
    fn default() -> ApiSettings {
        ApiSettings::read(&|_| None, &mut Vec::new())
    }
}

impl ApiSettings {
    /// Returns why the file with the users is not usable. Without it, the API cannot start.
    pub fn check_accounts(&self) -> Result<(), String> {
        self.accounts_file
            .as_deref()
            .map_or(Ok(()), |it| super::accounts::Accounts::load(it).map(drop))
    }

    /// Returns why the API could not start on this machine. It does not try the port, which a running balancer may have.
    pub fn check_start(&self) -> Result<(), String> {
        if let Some(tls) = &self.tls {
            quorate_security::tls::server(tls).map_err(|why| format!("webserver.ssl: {why}"))?;
        }
        if let Ok(address) = self.host.parse::<std::net::IpAddr>() {
            std::net::TcpListener::bind((address, 0))
                .map_err(|why| format!("webserver.http.address={address}: {why}"))?;
        }
        self.check_accounts()
    }

    /// Reads the settings. Adds errors to `problems`.
    pub fn read(get: Lookup<'_>, problems: &mut Vec<Unusable>) -> ApiSettings {
        let read = &mut Reader { get: &|key| get(key).filter(|it| !it.is_empty()), problems };
        let prefix: String = read.value("webserver.api.urlprefix");
        let prefix = prefix.trim_end_matches('*').trim_matches('/');
        let hard_goals = Goal::DEFAULT.into_iter().filter(|it| it.is_hard());
        ApiSettings {
            host: read.value("webserver.http.address"),
            port: read.value("webserver.http.port"),
            prefix: if prefix.is_empty() { "/".into() } else { format!("/{prefix}/") },
            tls: read.value::<bool>("webserver.ssl.enable").then(|| tls(get, read.problems)),
            accounts_file: accounts_file(read),
            reviews: read.value::<bool>("two.step.verification.enabled").then(|| ReviewSettings {
                retention: read.millis("two.step.purgatory.retention.time.ms"),
                requests_max: read.value("two.step.purgatory.max.requests"),
            }),
            cors: read.value::<bool>("webserver.http.cors.enabled").then(|| CorsSettings {
                origin: read.value("webserver.http.cors.origin"),
                methods: read.value("webserver.http.cors.allowmethods"),
                headers: read.value("webserver.http.cors.exposeheaders"),
            }),
            metrics: metrics(read),
            hard_goals: read.goals("hard.goals").unwrap_or_else(|| hard_goals.collect()),
            wait_max: read.millis("webserver.request.maxBlockTimeMs"),
        }
    }
}

fn tls(get: Lookup<'_>, problems: &mut Vec<Unusable>) -> TlsSettings {
    let mut found = Vec::new();
    let tls = TlsSettings::read(&|key| get(&format!("webserver.{key}")), &mut found);
    if tls.keys.is_none() && found.is_empty() {
        found.push(Unusable::new("ssl.keystore.location", "missing: TLS needs a certificate"));
    }
    problems
        .extend(found.iter().map(|it| Unusable::new(&format!("webserver.{}", it.key), &it.why)));
    tls
}

fn accounts_file(read: &mut Reader<'_>) -> Option<PathBuf> {
    let key = "webserver.auth.credentials.file";
    let file = read.value::<bool>("webserver.security.enable").then(|| read.optional(key))?;
    if file.is_none() {
        let why = "missing: webserver.security.enable needs a file with users, passwords and roles";
        read.problems.push(Unusable::new(key, why));
    }
    file
}

fn metrics(read: &mut Reader<'_>) -> Option<(String, u16)> {
    let key = "quorate.http.listener";
    let listener: String = read.optional(key)?;
    let parsed = listener.rsplit_once(':').and_then(|(host, port)| {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Some((host.to_owned(), port.parse().ok()?))
    });
    if parsed.is_none() {
        read.problems.push(Unusable::new(key, &format!("expected HOST:PORT, got {listener}")));
    }
    parsed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> (ApiSettings, Vec<Unusable>) {
        let get = |key: &str| {
            pairs.iter().find(|(name, _)| *name == key).map(|(_, value)| (*value).to_owned())
        };
        let mut problems = Vec::new();
        (ApiSettings::read(&get, &mut problems), problems)
    }

    #[test]
    fn cruise_control_names_are_read() {
        let (settings, problems) = read(&[
            ("webserver.http.address", "0.0.0.0"),
            ("webserver.http.port", "19090"),
            ("webserver.api.urlprefix", "/balancer/*"),
            ("webserver.request.maxBlockTimeMs", "1500"),
            ("webserver.security.enable", "true"),
            ("webserver.auth.credentials.file", "/etc/users"),
            ("two.step.verification.enabled", "true"),
            ("two.step.purgatory.max.requests", "3"),
            ("quorate.http.listener", "[::]:9404"),
            ("hard.goals", "com.linkedin.RackAwareGoal, x.y.Unknown,DiskCapacityGoal"),
        ]);
        assert_eq!(problems, []);
        assert_eq!((settings.host.as_str(), settings.port), ("0.0.0.0", 19090));
        assert_eq!(settings.prefix, "/balancer/");
        assert_eq!(settings.wait_max, Duration::from_millis(1500));
        assert_eq!(settings.accounts_file, Some("/etc/users".into()));
        assert_eq!(settings.metrics, Some(("::".into(), 9404)));
        assert_eq!(settings.hard_goals, [Goal::RackAware, Goal::DiskCapacity]);
        assert_eq!(settings.reviews.map(|it| it.requests_max), Some(3));
    }

    #[test]
    fn missing_files_are_reported_by_their_setting() {
        let (_, problems) =
            read(&[("webserver.security.enable", "true"), ("webserver.ssl.enable", "true")]);
        let keys: Vec<&str> = problems.iter().map(|it| it.key.as_str()).collect();
        assert_eq!(keys, ["webserver.ssl.keystore.location", "webserver.auth.credentials.file"]);
        let (_, problems) = read(&[("webserver.http.port", "99999")]);
        assert_eq!(problems.len(), 1);
    }
}
