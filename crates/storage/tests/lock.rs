//! Two processes with the same directory: the second one fails.

use quorate_storage::{Disk, FileDisk, StorageError};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};

const PATH_VARIABLE: &str = "QUORATE_TEST_LOCK_PATH";

/// Runs in the second process only: takes the lock and holds it until its input ends.
#[test]
fn second_process_holding_the_lock() {
    let Some(path) = std::env::var_os(PATH_VARIABLE).map(PathBuf::from) else { return };
    let response = match FileDisk.lock(&path) {
        Ok(lock) => {
            // A process with much memory needs some time to end.
            let _memory = std::hint::black_box(vec![1_u8; 64 << 20]);
            println!("\nheld");
            let mut line = String::new();
            std::io::stdin().read_line(&mut line).unwrap();
            drop(lock);
            return;
        }
        Err(error) => error,
    };
    println!("\nrefused: {response}");
}

fn second_process(path: &std::path::Path) -> std::process::Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "second_process_holding_the_lock", "--nocapture"])
        .env(PATH_VARIABLE, path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

/// The process's line about the lock. Its output stays open for later lines.
fn answer(child: &mut std::process::Child) -> String {
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let response = loop {
        let mut line = String::new();
        assert!(output.read_line(&mut line).unwrap() > 0, "the process ended without a line");
        if line.starts_with("held") || line.starts_with("refused") {
            break line.trim_end().to_owned();
        }
    };
    child.stdout = Some(output.into_inner());
    response
}

#[test]
fn second_process_gets_id_of_lock_holder() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join(".lock");
    let held = FileDisk.lock(&path).unwrap();

    let mut child = second_process(&path);
    let refused = answer(&mut child);
    child.wait().unwrap();
    let holder = format!("is locked by process {}", std::process::id());
    assert!(refused.contains(&holder), "{refused}");

    let error = FileDisk.lock(&path).unwrap_err();
    assert!(matches!(&error, StorageError::Locked { holder, .. } if holder == "this process"));
    drop(held);

    let mut child = second_process(&path);
    assert_eq!(answer(&mut child), "held");
    let error = FileDisk.lock(&path).unwrap_err();
    assert_eq!(error.exit_code(), 3);
    assert!(error.to_string().contains(&format!("process {}", child.id())), "{error}");
    child.stdin.take().unwrap().write_all(b"\n").unwrap();
    child.wait().unwrap();
    FileDisk.lock(&path).unwrap();
}

#[test]
fn killed_process_releases_lock() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join(".lock");
    let mut child = second_process(&path);
    assert_eq!(answer(&mut child), "held");
    child.kill().unwrap();
    child.wait().unwrap();
    FileDisk.lock(&path).unwrap();
}

/// The test does not choose the moment of each attempt, so it has several rounds.
#[test]
fn holder_that_is_ending_causes_no_refusal() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join(".lock");
    for _ in 0..10 {
        let mut child = second_process(&path);
        assert_eq!(answer(&mut child), "held");
        child.kill().unwrap();
        while let Err(error) = FileDisk.lock(&path) {
            assert_eq!(error.exit_code(), 1, "{error}");
            assert!(error.to_string().contains("is ending. Try again"), "{error}");
        }
        child.wait().unwrap();
    }
}

#[test]
fn deleted_lock_file_releases_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let path = temporary.path().join(".lock");
    let mut child = second_process(&path);
    assert_eq!(answer(&mut child), "held");
    std::fs::remove_file(&path).unwrap();
    let error = FileDisk.lock(&path).unwrap_err();
    assert!(error.to_string().contains(".lock was deleted"), "{error}");
    child.stdin.take().unwrap().write_all(b"\n").unwrap();
    child.wait().unwrap();
    FileDisk.lock(&path).unwrap();
}
