//! The settings of the REST API, with the names from Cruise Control.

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

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl Default for ApiSettings {
    fn default() -> ApiSettings {
        ApiSettings {
            host: "127.0.0.1".into(),
            port: 9090,
            prefix: "/kafkacruisecontrol/".into(),
            tls: None,
            accounts_file: None,
            reviews: None,
            cors: None,
            metrics: None,
            hard_goals: Goal::DEFAULT.into_iter().filter(|it| it.is_hard()).collect(),
            // Strimzi's topic operator has a timeout of 60 s. Its cluster operator has none.
            wait_max: Duration::from_secs(50),
        }
    }
}

impl ApiSettings {
    /// Returns why the file with the users is not usable. Without it, the API cannot start.
    pub fn check_accounts(&self) -> Result<(), String> {
        self.accounts_file
            .as_deref()
            .map_or(Ok(()), |it| super::accounts::Accounts::load(it).map(drop))
    }

    /// Reads the settings. Adds errors to `problems`.
    pub fn read(get: Lookup<'_>, problems: &mut Vec<Unusable>) -> ApiSettings {
        let text = |key: &str| get(key).filter(|value| !value.is_empty());
        // A typing error must not switch a protection off.
        let [has_tls, has_accounts, has_reviews, has_cors] = [
            "webserver.ssl.enable",
            "webserver.security.enable",
            "two.step.verification.enabled",
            "webserver.http.cors.enabled",
        ]
        .map(|key| {
            let value = text(key).map_or(Ok(false), |it| it.to_lowercase().parse());
            value.unwrap_or_else(|_| {
                problems.push(Unusable::new(key, "expected true or false"));
                false
            })
        });
        let mut settings = ApiSettings::default();
        if let Some(host) = text("webserver.http.address") {
            settings.host = host;
        }
        if let Some(port) = number(get, "webserver.http.port", problems) {
            settings.port = port;
        }
        if let Some(listener) = text("quorate.http.listener") {
            let parsed = listener.rsplit_once(':').and_then(|(host, port)| {
                let host = host.trim_start_matches('[').trim_end_matches(']');
                Some((host.to_owned(), port.parse().ok()?))
            });
            if parsed.is_none() {
                let why = format!("expected HOST:PORT, got {listener}");
                problems.push(Unusable::new("quorate.http.listener", &why));
            }
            settings.metrics = parsed;
        }
        if let Some(ms) = number(get, "webserver.request.maxBlockTimeMs", problems) {
            settings.wait_max = Duration::from_millis(ms);
        }
        if let Some(goals) = text("hard.goals") {
            // Ignores goals that the balancer does not have, because requests cannot list them either.
            let names = goals.split(',').filter_map(|it| it.trim().rsplit('.').next());
            settings.hard_goals = names.filter_map(Goal::named).collect();
        }
        if let Some(prefix) = text("webserver.api.urlprefix") {
            settings.prefix = format!("/{}/", prefix.trim_end_matches('*').trim_matches('/'));
            if settings.prefix == "//" {
                settings.prefix = "/".into();
            }
        }
        if has_tls {
            let of_server = |key: &str| get(&format!("webserver.{key}"));
            let before = problems.len();
            let tls = TlsSettings::read(&of_server, problems);
            if tls.keys.is_none() && problems.len() == before {
                problems.push(Unusable::new(
                    "ssl.keystore.location",
                    "missing: TLS needs a certificate",
                ));
            }
            for problem in &mut problems[before..] {
                problem.key = format!("webserver.{}", problem.key);
            }
            settings.tls = Some(tls);
        }
        if has_accounts {
            let key = "webserver.auth.credentials.file";
            settings.accounts_file = text(key).map(PathBuf::from);
            if settings.accounts_file.is_none() {
                let why = "missing: webserver.security.enable needs a file with users, passwords and roles";
                problems.push(Unusable::new(key, why));
            }
        }
        if has_reviews {
            let retention = number(get, "two.step.purgatory.retention.time.ms", problems);
            let requests_max = number(get, "two.step.purgatory.max.requests", problems);
            settings.reviews = Some(ReviewSettings {
                retention: retention.map_or(14 * DAY, Duration::from_millis),
                requests_max: requests_max.unwrap_or(25),
            });
        }
        if has_cors {
            let or = |key: &str, default: &str| text(key).unwrap_or_else(|| default.to_owned());
            settings.cors = Some(CorsSettings {
                origin: or("webserver.http.cors.origin", "*"),
                methods: or("webserver.http.cors.allowmethods", "OPTIONS,GET,POST"),
                headers: or("webserver.http.cors.exposeheaders", "User-Task-ID"),
            });
        }
        settings
    }
}

fn number<T: std::str::FromStr>(
    get: Lookup<'_>,
    key: &str,
    problems: &mut Vec<Unusable>,
) -> Option<T> {
    let value = get(key).filter(|value| !value.is_empty())?;
    let parsed = value.trim().parse().ok();
    if parsed.is_none() {
        problems.push(Unusable::new(
            key,
            &format!("expected a number that is not too large, got {value}"),
        ));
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
