//! Runs the balancer instead of Cruise Control in Strimzi's pod. Converts Strimzi's files and environment variables
//! to settings of the balancer.

use quorate_config::properties::Properties;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const SETTINGS: &str = "opt/cruise-control/custom-config/cruisecontrol.properties";
const CAPACITIES: &str = "opt/cruise-control/custom-config/capacity.json";
const ACCOUNTS: &str = "opt/cruise-control/api-auth-config/cruise-control.authFile";
const CERTIFICATE: &str = "etc/cruise-control/cc-certs/cruise-control.crt";
const KEY: &str = "etc/cruise-control/cc-certs/cruise-control.key";
const AUTHORITIES: &str = "etc/cruise-control/cluster-ca-certs";
/// The port that Strimzi opens for Prometheus.
const METRICS: &str = "0.0.0.0:9404";

/// The settings of the balancer by name, as in a properties file. `root` is `/` in a pod. The settings in
/// `spec.cruiseControl.config` of the `Kafka` resource override those in Strimzi's variables. Errors name the missing
/// file or variable.
pub fn settings(
    root: &Path,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let is_on = |name: &str| env(name).is_some_and(|value| value == "true");
    let needed = |name: &str| {
        let value = env(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("the environment variable {name} is missing"))
    };
    let mut settings = BTreeMap::new();
    let mut set = |name: &str, value: &str| settings.insert(name.to_owned(), value.to_owned());
    set("bootstrap.servers", &needed("STRIMZI_KAFKA_BOOTSTRAP_SERVERS")?);
    set("webserver.http.address", "0.0.0.0");
    set("webserver.http.port", &env("API_PORT").unwrap_or_else(|| "9090".into()));
    set("capacity.config.file", &root.join(CAPACITIES).display().to_string());
    if is_on("CRUISE_CONTROL_JMX_EXPORTER_ENABLED") {
        set("quorate.http.listener", METRICS);
    }
    if is_on("STRIMZI_CC_API_AUTH_ENABLED") {
        set("webserver.security.enable", "true");
        set("webserver.auth.credentials.file", &root.join(ACCOUNTS).display().to_string());
    }
    if is_on("STRIMZI_CC_TLS_ENABLED") {
        let (certificate, key) = (read(&root.join(CERTIFICATE))?, read(&root.join(KEY))?);
        set("webserver.ssl.enable", "true");
        set("webserver.ssl.keystore.type", "PEM");
        set("webserver.ssl.keystore.certificate.chain", &certificate);
        set("webserver.ssl.keystore.key", &key);
        set("security.protocol", "SSL");
        set("ssl.truststore.type", "PEM");
        set("ssl.truststore.certificates", &authorities(&root.join(AUTHORITIES))?);
        if is_on("STRIMZI_CC_MTLS_ENABLED") {
            set("ssl.keystore.type", "PEM");
            set("ssl.keystore.certificate.chain", &certificate);
            set("ssl.keystore.key", &key);
        }
    }
    let file = root.join(SETTINGS);
    let text = read(&file)?;
    let properties = Properties::parse(text.as_bytes(), &file.display().to_string())
        .map_err(|error| error.to_string())?;
    for property in properties.iter() {
        settings.insert(property.key.clone(), property.value.clone());
    }
    Ok(settings)
}

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path)
        .map_err(|error| format!("cannot read {}, which Strimzi mounts: {error}", path.display()))
}

/// All certificates in a directory. There are two of them while an authority is being renewed.
fn authorities(folder: &Path) -> Result<String, String> {
    let cannot_list = |error| format!("cannot list {}: {error}", folder.display());
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(cannot_list)? {
        files.push(entry.map_err(cannot_list)?.path());
    }
    files.retain(|path| path.extension().is_some_and(|it| it == "crt"));
    files.sort();
    if files.is_empty() {
        return Err(format!("{} has no certificate (*.crt)", folder.display()));
    }
    let texts = files.iter().map(|path| read(path));
    Ok(texts.collect::<Result<Vec<String>, String>>()?.join("\n"))
}
