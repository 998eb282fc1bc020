//! `quorate completions` and `quorate man`: shell completions and manual pages.

use crate::args::{Parsed, words};
use crate::failure::Failure;
use clap::{Command, ValueEnum};
use clap_complete::Shell;
use std::io::{self, Write};

/// Describes `quorate completions`.
pub fn completions_command() -> Command {
    Command::new("completions")
        .about("Print the completions for a shell")
        .long_about(
            "Prints the completions for a shell. For bash, write them to /etc/bash_completion.d/quorate, or run: source \
             <(quorate completions bash)",
        )
        .arg(words("SHELL", "bash, elvish, fish, powershell or zsh").required(true).num_args(1))
}

/// Runs `quorate completions`.
pub fn completions(parsed: &Parsed) -> Result<(), Failure> {
    let name = parsed.words().remove(0);
    let shell = Shell::from_str(&name, true).map_err(|_| {
        Failure::usage(format!("{name} is not one of bash, elvish, fish, powershell and zsh"))
    })?;
    let mut out = Vec::new();
    clap_complete::generate(shell, &mut crate::command(), "quorate", &mut out);
    print(&out)
}

/// Describes `quorate man`.
pub fn command() -> Command {
    Command::new("man")
        .about("Print a manual page")
        .long_about(
            "Prints a manual page, of quorate or of one command. To read it: quorate man quorum safe-to-stop | man -l -",
        )
        .arg(words("COMMAND", "The command, such as `quorum safe-to-stop` [default: quorate itself]"))
}

/// Runs `quorate man`.
pub fn run(parsed: &Parsed) -> Result<(), Failure> {
    let mut page = crate::command();
    page.build();
    for name in parsed.words() {
        let found = page.find_subcommand(&name).cloned();
        page = found
            .ok_or_else(|| Failure::usage(format!("{} has no command {name}", page.get_name())))?;
    }
    let mut out = Vec::new();
    clap_mangen::Man::new(page).render(&mut out)?;
    print(&out)
}

/// The reader of the output may close the pipe early.
fn print(text: &[u8]) -> Result<(), Failure> {
    match io::stdout().write_all(text) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}
