//! Reads the lists of mutants. Their format is in `xtask/mutants/README.md`.
use super::read;
use std::fs;

/// The folder of the lists, relative to the workspace.
pub const LISTS: &str = "xtask/mutants";

/// A fixed fault, and the edits that put it back.
#[derive(Debug, Default)]
pub struct Mutant {
    /// Its row in `docs/conformance/faults.md`.
    pub fault: String,
    /// The test that must fail, as that row names it.
    pub test: String,
    /// Empty if the list explains why no edit can put the fault back.
    pub edits: Vec<Edit>,
}

/// A change within one line of a function's body.
#[derive(Debug)]
pub struct Edit {
    /// Relative to `crates`.
    pub file: String,
    pub fixed: String,
    pub faulty: String,
}

/// The entries of all lists.
pub fn all() -> Result<Vec<Mutant>, String> {
    let entries = fs::read_dir(crate::workspace_root().join(LISTS));
    let entries = entries.map_err(|e| format!("cannot read {LISTS}: {e}"))?;
    let mut mutants = Vec::new();
    for file in entries.flatten().map(|it| it.path()) {
        if file.extension().is_some_and(|it| it == "txt") {
            mutants.extend(parse(&read(&file)?).map_err(|e| format!("{}: {e}", file.display()))?);
        }
    }
    // The order is part of the built sources, so it must not depend on the file system.
    mutants.sort_by(|a, b| a.fault.cmp(&b.fault));
    Ok(mutants)
}

/// The entries of one list.
pub fn parse(list: &str) -> Result<Vec<Mutant>, String> {
    let entries = list.split("\n\n").map(str::trim).filter(|it| !it.is_empty());
    entries.map(|it| entry(it).ok_or_else(|| format!("cannot read this entry:\n{it}"))).collect()
}

fn entry(text: &str) -> Option<Mutant> {
    let lines = text.lines().filter(|it| !it.starts_with('#'));
    let mut lines = lines.map(|it| it.split_once(' ').unwrap_or((it, "")));
    let ("fault", fault) = lines.next()? else { return None };
    let mut mutant = Mutant { fault: fault.to_owned(), ..Mutant::default() };
    match lines.next()? {
        ("test", test) => mutant.test = test.to_owned(),
        ("none", why) if !why.is_empty() && lines.next().is_none() => return Some(mutant),
        _ => return None,
    }
    let mut file = None;
    while let Some(line) = lines.next() {
        match line {
            ("file", name) => file = Some(name),
            ("-", fixed) => {
                let ("+", faulty) = lines.next().filter(|it| it.1 != fixed)? else { return None };
                let [file, fixed, faulty] = [file?, fixed, faulty].map(str::to_owned);
                mutant.edits.push(Edit { file, fixed, faulty });
            }
            _ => return None,
        }
    }
    (!mutant.edits.is_empty()).then_some(mutant)
}

#[test]
fn incomplete_entries_are_errors() {
    let head = "fault a\ntest t\nfile f\n";
    let mutants = parse(&format!("{head}- 1\n+ 2\n- 3\n+\n\nfault b\nnone A guide.\n")).unwrap();
    assert_eq!(Vec::from_iter(mutants.iter().map(|it| it.edits.len())), [2, 0]);
    for rest in ["", "- 1", "+ 1", "- 1\n- 2", "- 1\n+ 1"] {
        assert!(parse(&format!("{head}{rest}")).is_err(), "{rest}");
    }
    assert!(parse("- yes").is_err() && parse("fault a\nnone").is_err());
}
