//! Key stores for tests with TLS.

use std::path::PathBuf;

/// Key stores from the tests of the TLS code. `openssl.p12` is valid for localhost and 127.0.0.1, and `openssl.crt`
/// trusts it. `keys.p12` is not trusted.
pub fn store(name: &str) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    path.join("../security/tests/fixtures").join(name).display().to_string()
}
