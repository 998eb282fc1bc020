//! Gives a process its data volumes under their real paths, in a mount namespace of its own. The operator and the balancer name a
//! broker's log directories by these paths.

use serde_json::Value;
use std::process::Command;

/// The annotation of the pods that need this. It needs `unshare`, so other pods get paths that are rewritten.
pub const REAL_PATHS: &str = "tests/real-paths";

fn is_real(pod: &Value, path: &str) -> bool {
    pod["metadata"]["annotations"][REAL_PATHS] == "true" && path.starts_with("/var/lib/kafka/")
}

/// The mounts whose paths have to be rewritten.
pub(crate) fn others(pod: &Value, mounts: &[(String, String)]) -> Vec<(String, String)> {
    mounts.iter().filter(|(path, _)| !is_real(pod, path)).cloned().collect()
}

/// Mounts the volumes before the command. The process keeps its id.
pub(crate) fn wrap(command: Command, pod: &Value, mounts: &[(String, String)]) -> Command {
    let real = mounts.iter().filter(|(path, _)| is_real(pod, path));
    let binds: Vec<String> = real
        .map(|(path, folder)| format!("mkdir -p '{path}'; mount --bind '{folder}' '{path}';"))
        .collect();
    if binds.is_empty() {
        return command;
    }
    let script = format!("set -e; mount -t tmpfs volumes /var/lib; {} exec \"$@\"", binds.concat());
    let mut wrapped = Command::new("unshare");
    wrapped.args(["--map-root-user", "--mount", "sh", "-c", &script, "sh"]);
    wrapped.arg(command.get_program()).args(command.get_args());
    wrapped.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    wrapped
}
