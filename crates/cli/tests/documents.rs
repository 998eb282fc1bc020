//! Commands that documents and messages name within a sentence: there are such commands, with such options. Those in
//! blocks are run by `interop/tests/guide.rs`.

use crate::support::quorate;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

fn files(folder: &Path, extension: &str, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files(&path, extension, found);
        } else if path.extension().is_some_and(|it| it == extension) {
            found.push(path);
        }
    }
}

/// The texts between backquotes that begin with the program's name.
fn commands(page: &str) -> Vec<String> {
    let quoted = page.split('`').skip(1).step_by(2).filter(|it| it.starts_with("quorate "));
    quoted.map(|it| it.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

/// Fails unless there is such a command, with such options.
fn assert_exists(command: &str, at: &Path) {
    let words: Vec<&str> = command.split(' ').collect();
    // Some commands have commands of their own, which may come after options.
    let told = words[2..].iter().filter(|it| it.starts_with(|c: char| c.is_ascii_lowercase()));
    let told = told.map(|it| quorate(&[words[1], it, "--help"])).find(|it| it.exit_code == 0);
    let told = told.unwrap_or_else(|| quorate(&[words[1], "--help"]));
    let at = format!("{}: {command}", at.display());
    assert_eq!(told.exit_code, 0, "{at}: there is no such command");
    for option in words.iter().filter(|it| it.starts_with("--")) {
        let option = option.split(['=', ']', '.']).next().unwrap_or(option);
        assert!(told.out.contains(option), "{at}: there is no {option}");
    }
}

#[test]
fn named_commands_and_options_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut found = vec![root.join("README.md")];
    files(&root.join("docs"), "md", &mut found);
    let mut count = 0;
    for page in found {
        let text = fs::read_to_string(&page).expect("a page").replace("```", "\n");
        for command in commands(&text) {
            assert_exists(&command, &page);
            count += 1;
        }
    }
    assert!(count > 30, "only {count} commands found");
}

/// The commands in the texts of a source file: after the program's name, up to the end of the phrase.
fn advice(source: &str) -> Vec<String> {
    let code = source.lines().filter(|it| !it.trim_start().starts_with("//"));
    let mut text = String::new();
    for line in code {
        // A backslash continues a text in the next line.
        text += line.trim_start().strip_suffix('\\').unwrap_or(line.trim_start());
        text.extend((!line.ends_with('\\')).then_some('\n'));
    }
    let ends = ['"', '`', ';', '(', ')', ',', '|', '#', '\\', '\n'];
    let phrase = |after: &str| {
        let phrase = after.split(ends).next().unwrap_or_default();
        let phrase = phrase.split(". ").next().unwrap_or_default();
        format!("quorate {}", phrase.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    text.split("quorate ").skip(1).map(phrase).collect()
}

/// Somebody follows this advice at 3 a.m.
#[test]
fn commands_in_messages_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let (mut found, mut named) = (Vec::new(), BTreeMap::new());
    files(&root, "rs", &mut found);
    let top = quorate(&["--help"]).out;
    let is_command =
        |word: &str| top.lines().any(|it| it.trim_start().starts_with(&format!("{word} ")));
    for file in found.iter().filter(|it| it.iter().any(|part| part == "src")) {
        for command in advice(&fs::read_to_string(file).expect("a source file")) {
            if command.split(' ').nth(1).is_some_and(is_command) {
                named.insert(command, file);
            }
        }
    }
    assert!(named.len() > 30, "only {} commands found", named.len());
    named.iter().for_each(|(command, file)| assert_exists(command, file));
}

#[test]
fn every_command_has_completions_and_a_manual_page() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let printed = quorate(&["completions", shell]);
        assert_eq!(printed.exit_code, 0, "{printed:?}");
        assert!(printed.out.contains("safe-to-stop"), "{shell}");
    }
    assert_eq!(quorate(&["completions", "cmd"]).exit_code, 2);
    let page = quorate(&["man", "quorum", "safe-to-stop"]);
    assert!(page.exit_code == 0 && page.out.contains(".SH OPTIONS"), "{page:?}");
    assert!(quorate(&["man"]).out.contains("KRaft controller"));
    assert_eq!(quorate(&["man", "nothing"]).exit_code, 2);
}

#[test]
fn mistyped_commands_and_options_are_corrected() {
    for (line, hint) in [
        (&["qourum", "status"][..], "'quorum'"),
        (&["quorum", "status", "--bootstrap-servers", "h:1"], "'--bootstrap-server'"),
        (&["restore", "--form", "d"], "'--from'"),
    ] {
        let wrong = quorate(line);
        assert_eq!(wrong.exit_code, 2, "{wrong:?}");
        assert!(wrong.err.contains("similar") && wrong.err.contains(hint), "{wrong:?}");
    }
}

#[test]
fn help_names_a_command_for_each_question() {
    let help = quorate(&["--help"]).out;
    let answers = help.lines().filter_map(|it| it.rsplit_once("?  "));
    let commands: Vec<&str> = answers.map(|(_, command)| command.trim()).collect();
    assert!(commands.len() >= 20, "{help}");
    commands.iter().for_each(|it| assert_exists(it, Path::new("--help")));
}
