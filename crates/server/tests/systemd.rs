//! systemd accepts the shipped service, and the service does what its comments say.

use quorate_server::driver::core::exit;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::process::Command;

fn unit() -> String {
    let file =
        PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../deploy/systemd/quorate.service");
    fs::read_to_string(file).expect("the unit is there")
}

/// The settings that the guide adds for a combined node.
fn drop_in() -> &'static str {
    let guide = include_str!("../../../docs/guide/combined.md");
    let block = guide.split_once("```ini\n").and_then(|(_, rest)| rest.split_once("```"));
    block.expect("the guide has a drop-in").0
}

#[test]
fn systemd_understands_it() {
    verify("");
    verify(drop_in());
}

fn verify(drop_in: &str) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("quorate.service");
    // It does not matter whether the program is installed here.
    let there = std::env::current_exe().expect("this program").display().to_string();
    let text = unit().replace("/usr/local/bin/quorate", &there);
    assert!(text.contains(&there), "ExecStart names another program than the guide installs");
    fs::write(&file, text).expect("written");
    let more = folder.path().join("quorate.service.d");
    fs::create_dir(&more).expect("a folder");
    // The complaint about the last line shows that systemd has read the drop-in.
    fs::write(more.join("combined.conf"), format!("{drop_in}[Service]\nNoSuchKey=1\n"))
        .expect("written");
    let mut verify = Command::new("systemd-analyze");
    verify.args(["verify", "--man=no"]).arg(&file);
    let output = match verify.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // Written directly, because the test runner hides the output of successful tests.
            let _ = writeln!(std::io::stderr(), "\nLEFT OUT: systemd-analyze is not installed");
            return;
        }
        other => other.expect("systemd-analyze runs"),
    };
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    let about_us: Vec<&str> = said.lines().filter(|line| line.contains("quorate")).collect();
    assert!(matches!(about_us[..], [only] if only.contains("NoSuchKey")), "{about_us:#?}");
}

#[test]
fn it_is_not_started_again_where_that_helps_nobody() {
    let wanted = format!("RestartPreventExitStatus={} {}", exit::USAGE, exit::REFUSED);
    assert!(unit().lines().any(|line| line == wanted), "no line {wanted:?}");
}
