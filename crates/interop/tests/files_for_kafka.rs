//! `migrate plan --to-kafka` says whether Kafka can run a controller's file. Here Kafka tries the same files.

use quorate_config::{Properties, table};
use quorate_interop::{Failure, KafkaVersion, TestResult, WorkDir, ensure};
use quorate_ops::Severity;
use quorate_ops::migration::{NodeFile, check_for_kafka};
use std::fs;

const KAFKA: KafkaVersion = KafkaVersion::V4_4_0;

const BASE: &str = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\ncontroller.listener.names=CONTROLLER\n\
                    controller.quorum.bootstrap.servers=127.0.0.1:1\nlog.dirs=DIR\n";

const VALUES: [&str; 13] = [
    "",
    "-2",
    "-1",
    "0",
    "1",
    "100",
    "100000",
    "2147483647",
    "2147483648",
    "true",
    "a",
    "a,",
    "a,a",
];

/// Lines that people add to a file.
const EDITS: &str = include_str!("files_for_kafka.txt");

const SASL: &str = "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT|sasl.enabled.mechanisms=PLAIN|\
                    sasl.mechanism.controller.protocol=PLAIN|listener.name.controller.plain.sasl.jaas.config=\
                    org.apache.kafka.common.security.plain.PlainLoginModule required username=\"c\" password=\"p\" user_c=\"p\";";

#[test]
fn plan_objects_to_each_value_that_kafka_refuses() -> TestResult<()> {
    let edits = table::nodes().flat_map(|it| VALUES.map(|value| format!("{}={value}", it.name)));
    // Kafka reads that as the working directory, and fails only at the start.
    compare("read", &Vec::from_iter(edits.filter(|it| it != "metadata.log.dir=")))
}

#[test]
fn plan_objects_to_each_file_with_which_kafka_does_not_start() -> TestResult<()> {
    let edits = EDITS.lines().filter(|it| !it.is_empty() && !it.starts_with('#'));
    compare("start", &Vec::from_iter(edits.map(|it| it.replace("@SASL", SASL))))
}

/// If Kafka fails, the plan must refuse, warn, or leave that setting to Kafka. If Kafka works, the plan must not say that it would fail.
fn compare(mode: &str, edits: &[String]) -> TestResult<()> {
    let mut work = WorkDir::new(&format!("files-{mode}"))?;
    let text = |(at, edit): (usize, &String)| {
        let dir = work.path().join(at.to_string());
        format!("{BASE}{}", edit.replace('|', "\n")).replace("DIR", &dir.to_string_lossy())
    };
    let texts = Vec::from_iter(edits.iter().enumerate().map(text));
    let answers = ask_kafka(&work, mode, &texts)?;
    let mut differences = Vec::new();
    for ((edit, text), kafka) in edits.iter().zip(&texts).zip(&answers) {
        let properties = Properties::parse(text.as_bytes(), "f").expect("the syntax is right");
        let Some(file) = NodeFile::new("f".as_ref(), properties) else { continue };
        let findings = check_for_kafka(&file.for_kafka());
        let keys = || edit.split('|').filter_map(|it| it.split('=').next());
        let is_named =
            |note: &str| note.contains("only Kafka") && keys().any(|it| note.contains(it));
        let objects =
            findings.0.iter().any(|it| it.severity != Severity::Note || is_named(&it.text));
        let says_no =
            findings.of(Severity::Refusal).any(|it| it.text.contains("Kafka would not start"));
        if if kafka == "ok" { says_no } else { !objects } {
            differences
                .push(format!("{edit}\n  Kafka: {kafka}\n  plan: {}", findings.text().trim()));
        }
    }
    let accepted = answers.iter().filter(|it| *it == "ok").count();
    ensure!(
        accepted > edits.len() / 10 && accepted < edits.len(),
        "{accepted} were accepted: {}",
        answers[0]
    );
    ensure!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences.join("\n")
    );
    work.succeeded();
    Ok(())
}

fn ask_kafka(work: &WorkDir, mode: &str, texts: &[String]) -> TestResult<Vec<String>> {
    let fault = |error: std::io::Error| Failure(format!("cannot ask Kafka: {error}"));
    let (source, files) = (work.path().join("FileOracle.java"), work.path().join("files"));
    fs::write(&source, include_str!("../java/FileOracle.java")).map_err(fault)?;
    fs::write(&files, texts.join("\n--\n")).map_err(fault)?;
    let mut java = KAFKA.java(384, "OFF")?;
    let output =
        java.arg(source).arg(mode).arg(files).current_dir(work.path()).output().map_err(fault)?;
    let answers =
        Vec::from_iter(String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned));
    let (count, errors) = (answers.len(), String::from_utf8_lossy(&output.stderr));
    ensure!(count == texts.len(), "Kafka has ended at {:?}: {errors}", texts.get(count));
    Ok(answers)
}
