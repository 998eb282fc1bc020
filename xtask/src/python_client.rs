//! Installs Cruise Control's Python client into the cache, for the test of the balancer's REST API.
use crate::maven::cache_dir;
use crate::steps::run;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// The file of tests that needs the client.
pub const TESTS: &str = "balancer-server::api_python_client";
const VERSION: &str = "1.1.3";

/// The environment variables with which that test finds the client. It is installed only once.
pub fn environment() -> Result<[(&'static str, PathBuf); 2], String> {
    let dir = cache_dir().join(format!("cruise-control-client-{VERSION}"));
    let done = dir.join(".done");
    if !done.exists() {
        println!("installing Cruise Control's Python client {VERSION} through pip");
        let mut pip = Command::new("pip3");
        pip.args(["install", "--quiet", "--upgrade", "--target"]).arg(&dir);
        pip.arg(format!("cruise-control-client=={VERSION}"));
        run(pip)?;
        fs::write(&done, "")
            .map_err(|error| format!("cannot write {}: {error}", done.display()))?;
    }
    Ok([("CCCLI", dir.join("bin/cccli")), ("PYTHONPATH", dir)])
}
