//! Passwords in the dynamic settings of brokers are encrypted in ZooKeeper, and plain in the log.

use quorate_config::{Setting, table};

/// Converts passwords with `password.encoder.secret`. An error says why, and contains no password.
pub trait PasswordCipher {
    /// The password in a value from ZooKeeper.
    fn decrypt(&self, stored: &str) -> Result<String, String>;
    /// The value for ZooKeeper.
    fn encrypt(&self, password: &str) -> Result<String, String>;
}

/// Whether brokers encrypt the value of this setting.
pub(crate) fn is_password(setting: &str) -> bool {
    table::find_prefixed(setting).is_some_and(Setting::is_secret)
}
