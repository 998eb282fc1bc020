//! The files in `deploy/` and the program fit together.
//!
//! Cargo builds the program because this file exists. CI runs that build in its tests with Kubernetes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn chart(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/helm/quorate-operator").join(path)
}

#[test]
fn chart_has_the_definitions_of_the_table() {
    let head =
        "# Made from crates/operator/src/fields.rs with `UPDATE=1 cargo test -p quorate-operator`.";
    for definition in quorate_operator::definitions() {
        let name = definition["spec"]["names"]["singular"].as_str().unwrap();
        let path = chart(&format!("definitions/{name}.yaml"));
        let text = format!("{head}\n{}", serde_saphyr::to_string(&definition).unwrap());
        if std::env::var_os("UPDATE").is_some() {
            fs::write(&path, &text).unwrap();
        }
        let is_current = fs::read_to_string(&path).is_ok_and(|it| it == text);
        assert!(is_current, "{} is out of date: run this test with UPDATE=1", path.display());
    }
}

#[test]
fn help_explains_each_variable_of_the_chart() {
    let help = Command::new(env!("CARGO_BIN_EXE_quorate-operator")).arg("--help").output().unwrap();
    let help = String::from_utf8(help.stdout).unwrap();
    let template = fs::read_to_string(chart("templates/operator.yaml")).unwrap();
    let names = template.lines().filter_map(|it| it.trim().strip_prefix("- name: "));
    let variables = Vec::from_iter(names.filter(|it| it.starts_with(char::is_uppercase)));
    assert!(variables.len() >= 4, "{variables:?}");
    for name in variables {
        assert!(help.contains(&format!(" {name} ")), "the program does not know {name}");
    }
}
