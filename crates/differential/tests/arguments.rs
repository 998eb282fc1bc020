//! A mistyped argument must not look like a comparison without differences.

use std::process::Command;

#[test]
fn wrong_arguments_start_nothing() {
    for (args, hint) in [
        (&["--seeds"][..], "--seeds needs a value"),
        (&["--seeds", "many"], "no number"),
        (&["--sedes", "5"], "unknown: --sedes"),
    ] {
        let program = env!("CARGO_BIN_EXE_quorate-differential");
        let output = Command::new(program).args(args).output().expect("it runs");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && error.contains(hint), "{args:?}: {error}");
    }
}
