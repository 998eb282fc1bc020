//! `krb5.conf`: the default realm, the KDCs, the realms of hosts, and how far clocks may differ.

use crate::settings::KerberosSettings;
use std::path::{Path, PathBuf};

const DEFAULT_FILE: &str = "/etc/krb5.conf";
const DEFAULT_SKEW_SECONDS: i64 = 300;
const KDC_PORT: u16 = 88;
/// Limits the depth, because files may include each other.
const INCLUDE_DEPTH_MAX: usize = 8;

/// The values of the file and of those that it includes, in order.
#[derive(Default)]
pub(super) struct Krb5Conf {
    file: String,
    /// Section, groups and name; then the value.
    values: Vec<(Vec<String>, String)>,
}

impl Krb5Conf {
    /// Reads the file that the login module or the environment names, or else the system's if it exists.
    pub fn load(settings: &KerberosSettings) -> Result<Krb5Conf, String> {
        let of_kafka = || {
            let options = std::env::var("KAFKA_OPTS").ok()?;
            let mut words = options.split_whitespace().rev();
            words.find_map(|it| it.strip_prefix("-Djava.security.krb5.conf=")).map(PathBuf::from)
        };
        let of_mit = std::env::var_os("KRB5_CONFIG").filter(|it| !it.is_empty());
        let files = match (settings.krb5_conf.clone().or_else(of_kafka), of_mit) {
            (Some(file), _) => vec![file],
            (None, Some(list)) => std::env::split_paths(&list).collect(),
            (None, None) => {
                Vec::from_iter(Some(PathBuf::from(DEFAULT_FILE)).filter(|it| it.exists()))
            }
        };
        let file = files.first().map_or(DEFAULT_FILE.to_owned(), |it| it.display().to_string());
        let mut conf = Krb5Conf { file, values: Vec::new() };
        files.iter().try_for_each(|file| conf.include(file, 0))?;
        Ok(conf)
    }

    fn include(&mut self, path: &Path, depth: usize) -> Result<(), String> {
        let file = path.display();
        if depth > INCLUDE_DEPTH_MAX {
            return Err(format!("{file} includes itself"));
        }
        let bytes =
            crate::files::read(path).map_err(|error| format!("cannot read {file}: {error}"))?;
        self.add(&String::from_utf8_lossy(&bytes), depth)
    }

    fn add(&mut self, text: &str, depth: usize) -> Result<(), String> {
        let mut place: Vec<String> = Vec::new();
        for line in text.lines().map(str::trim).filter(|it| !it.starts_with(['#', ';'])) {
            if let Some(file) = line.strip_prefix("include ") {
                self.include(Path::new(file.trim()), depth + 1)?;
            } else if let Some(folder) = line.strip_prefix("includedir ") {
                files_in(folder.trim())?.iter().try_for_each(|it| self.include(it, depth + 1))?;
            } else if let Some((section, _)) =
                line.strip_prefix('[').and_then(|it| it.split_once(']'))
            {
                place = vec![section.to_owned()];
            } else if line.starts_with('}') {
                place.pop();
            } else if line == "{" {
                // The name of the group was on the line before.
                place = self.values.pop().map_or(place, |(path, _)| path);
            } else if let Some((name, value)) = line.split_once('=') {
                place.push(name.trim().to_owned());
                if value.trim() != "{" {
                    self.values.push((place.clone(), value.trim().trim_matches('"').to_owned()));
                    place.pop();
                }
            }
        }
        Ok(())
    }

    fn all(&self, path: &[&str]) -> Vec<&str> {
        self.values.iter().filter(|it| it.0 == path).map(|(_, value)| value.as_str()).collect()
    }

    fn first(&self, path: &[&str]) -> Option<&str> {
        self.all(path).first().copied()
    }

    pub fn default_realm(&self) -> Option<&str> {
        self.first(&["libdefaults", "default_realm"])
    }

    pub fn skew_seconds(&self) -> Result<i64, String> {
        let Some(text) = self.first(&["libdefaults", "clockskew"]) else {
            return Ok(DEFAULT_SKEW_SECONDS);
        };
        let (number, unit) = [('s', 1), ('m', 60), ('h', 3600)]
            .into_iter()
            .find_map(|(letter, unit)| Some((text.strip_suffix(letter)?, unit)))
            .unwrap_or((text, 1));
        let seconds = number.parse::<u32>().map(|it| i64::from(it) * unit);
        seconds.map_err(|_| format!("{}: clockskew = {text}: expected seconds", self.file))
    }

    /// The realm of a host: that of its longest match in `[domain_realm]`, or else the default.
    pub fn realm_of(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        let mut names = std::iter::once(host).chain(domains);
        names.find_map(|name| self.first(&["domain_realm", name])).or(self.default_realm())
    }

    /// `host:port` of each KDC of a realm; at least one.
    pub fn kdcs(&self, realm: &str) -> Result<Vec<String>, String> {
        let with_port = |kdc: &str| match kdc.contains(':') && !kdc.ends_with(']') {
            true => kdc.to_owned(),
            false => format!("{kdc}:{KDC_PORT}"),
        };
        let lines = self.all(&["realms", realm, "kdc"]).into_iter();
        let kdcs: Vec<String> = lines.flat_map(str::split_whitespace).map(with_port).collect();
        if kdcs.is_empty() {
            return Err(format!(
                "{} names no KDC of {realm}; add `kdc = HOST` for it under [realms], because KDCs \
                 are not looked up in DNS",
                self.file
            ));
        }
        Ok(kdcs)
    }
}

/// The files of an `includedir`, without the backups of editors and package managers.
fn files_in(folder: &str) -> Result<Vec<PathBuf>, String> {
    let mut files =
        crate::files::list(Path::new(folder)).map_err(|e| format!("cannot read {folder}: {e}"))?;
    let counts = |name: &str| {
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        is_plain || (name.ends_with(".conf") && !name.starts_with('.'))
    };
    files.retain(|it| it.file_name().and_then(|name| name.to_str()).is_some_and(counts));
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn realms_and_kdcs_are_found() {
        let text = "[libdefaults]\n# default_realm = NO\n default_realm = A\n clockskew = 2m\n\
                    [realms]\n A = {\n kdc = one\n names = {\n kdc = no\n }\n kdc = two:750\n }\n\
                    B =\n {\n kdc = [::1]\n }\n[domain_realm]\n .b.org = B\n c.b.org = C\n";
        let mut conf = Krb5Conf::default();
        conf.add(text, 0).unwrap();
        assert_eq!(conf.kdcs("A").unwrap(), ["one:88", "two:750"]);
        assert_eq!(conf.kdcs("B").unwrap(), ["[::1]:88"]);
        assert!(conf.kdcs("C").unwrap_err().contains("no KDC of C"));
        assert_eq!(conf.skew_seconds(), Ok(120));
        for (host, realm) in [("x.b.org", "B"), ("x.c.b.org", "C"), ("b.org", "A")] {
            assert_eq!(conf.realm_of(host), Some(realm), "{host}");
        }
    }
}
