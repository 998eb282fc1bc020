//! Passwords in the dynamic settings of brokers are encrypted in ZooKeeper, and plain in the log.

use quorate_config::{Setting, table};

/// Converts passwords with `password.encoder.secret`. An error says why, and contains no password.
pub trait PasswordCipher {
    /// The password in a value from ZooKeeper.
    fn decrypt(&self, stored: &str) -> Result<String, String>;
    /// The value for ZooKeeper.
    fn encrypt(&self, password: &str) -> Result<String, String>;
}

/// Whether brokers encrypt the value of this setting. They look only at the end of its name, so plugins' passwords count too.
pub(crate) fn is_password(setting: &str) -> bool {
    table::find_prefixed(setting).is_some_and(Setting::is_secret)
        || table::nodes().any(|it| it.is_secret() && it.is_dynamic && setting.ends_with(it.name))
}

#[cfg(test)]
#[test]
fn any_prefix_keeps_a_setting_a_password() {
    let names = [
        "reporter.ssl.truststore.password",
        "rsm.config.sasl.jaas.config",
        "rsm.config.password",
        "a.ssl.keystore.location",
    ];
    assert_eq!(names.map(is_password), [true, true, false, false]);
}
