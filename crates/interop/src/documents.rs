//! Finds the commands in the project's documents, and checks that a test runs each of them.

use crate::binary::workspace_root;
use crate::{Failure, TestResult};
use std::fs;

/// A code block of a page, fenced or indented.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Block {
    /// The number of its first line.
    pub line: usize,
    /// The language after the fence. `None` for an indented block.
    pub language: Option<String>,
    /// The code without its indentation.
    pub text: String,
}

impl Block {
    /// Whether the block can be run exactly as written. `run_guide` runs these blocks.
    pub fn is_script(&self) -> bool {
        self.language.as_deref() == Some("sh")
    }

    /// Whether the block has commands after `$`, each with its output. `kube-tests` runs these blocks.
    pub fn is_transcript(&self) -> bool {
        self.language.as_deref() == Some("console") && self.text.starts_with("$ ")
    }
}

/// Reads a page. The path is relative to the project's folder.
pub fn read_page(page: &str) -> TestResult<String> {
    let path = workspace_root().join(page);
    fs::read_to_string(&path).map_err(|e| Failure(format!("cannot read {}: {e}", path.display())))
}

/// All code blocks of a page, in order.
pub fn blocks(page: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut fenced = false;
    let mut after_blank = true;
    let mut indented = false;
    for (index, line) in page.lines().enumerate() {
        let fence = line.trim_start().strip_prefix("```");
        if let Some(language) = fence {
            fenced = !fenced;
            if fenced {
                let language = Some(language.to_owned());
                blocks.push(Block { line: index + 2, language, text: String::new() });
            }
            (after_blank, indented) = (true, false);
            continue;
        }
        let inner = if fenced { Some(line) } else { line.strip_prefix("    ") };
        let begins = !fenced && !indented && after_blank && inner.is_some();
        if begins {
            blocks.push(Block { line: index + 1, language: None, text: String::new() });
        }
        indented = !fenced && inner.is_some() && (indented || begins);
        if let (Some(text), true) = (inner, fenced || indented)
            && let Some(block) = blocks.last_mut()
        {
            block.text.push_str(text);
            block.text.push('\n');
        }
        after_blank = line.trim().is_empty();
    }
    blocks
}

/// Whether a line of a block starts with a program that the documents use.
fn is_command(line: &str) -> bool {
    let mut words =
        line.split_whitespace().skip_while(|word| ["$", "#", "!", "sudo"].contains(word));
    let program = words.next().unwrap_or_default().rsplit('/').next().unwrap_or_default();
    PROGRAMS.contains(&program) || (program.starts_with("kafka-") && program.ends_with(".sh"))
}

const PROGRAMS: [&str; 17] = [
    "apt-get",
    "cargo",
    "curl",
    "docker",
    "export",
    "install",
    "journalctl",
    "kubectl",
    "mkdir",
    "openssl",
    "podman",
    "promtool",
    "quorate",
    "rustup",
    "systemctl",
    "useradd",
    "wget",
];

/// The commands of all blocks that are neither scripts nor transcripts. Continued lines are joined; empty lines and
/// comments are skipped.
pub fn other_commands(page: &str) -> Vec<String> {
    let blocks = blocks(page).into_iter().filter(|it| !it.is_script() && !it.is_transcript());
    let joined = blocks.map(|block| block.text.replace("\\\n", " ")).collect::<String>();
    let commands = joined.lines().filter(|line| is_command(line)).map(|line| {
        let line = line.split("  #").next().unwrap_or(line);
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    });
    commands.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::path::Path;

    /// Commands that no test runs from their page, each with the reason.
    const NOT_RUN: [(&str, &str); 17] = [
        (
            "quorate migrate-zk watch --rollback --execute --zookeeper 127.0.0.1:2181/kafka --bootstrap \
             $BROKERS --controllers controller-1.properties",
            "the guide's cluster goes forward: tests/migrate_zk_drill.rs rolls one back so",
        ),
        (
            "openssl pkeyutl -verify -pubin -inkey quorate.pub -rawin -in SHA256SUMS -sigfile \
             SHA256SUMS.sig",
            "`cargo xtask test packages` runs it",
        ),
        ("cargo build --release", "`cargo xtask test` builds the program by it that all tests run"),
        ("cargo xtask demo", "`cargo xtask test --all` runs it with --once"),
        ("cargo xtask test", "runs all tests, this one too"),
        ("systemctl daemon-reload", SYSTEMD),
        ("systemctl enable --now quorate", SYSTEMD),
        ("podman build -f deploy/container/Containerfile -t quorate .", ENGINE),
        (
            "podman run -v ./controller.properties:/opt/kafka/custom-config/server.config:ro -v \
             data:/var/lib/kafka quorate",
            ENGINE,
        ),
        ("rustup target add x86_64-unknown-linux-musl", MUSL),
        ("cargo build --release --target x86_64-unknown-linux-musl", MUSL),
        (
            "kafka-reassign-partitions.sh --bootstrap-server 127.0.0.1:19092 --reassignment-json-file \
             moves.json --cancel",
            "needs a second broker that hangs: tests/tool_transcripts.rs has one, and cancels so",
        ),
        (
            "kafka-features.sh --bootstrap-controller HOST:PORT upgrade --feature kraft.version=1",
            "the guide's quorum has kraft.version 1: tests/static_to_dynamic.rs raises a static one",
        ),
        ("quorate verify --topic orders --repair --bootstrap-server ...", DAMAGE),
        ("quorate verify --topic orders --repair --execute --bootstrap-server ...", DAMAGE),
        ("promtool check config prometheus.yml", "taken from the page by server/tests/deploy.rs"),
        ("promtool test rules alerts_test.yml", "taken from the page by server/tests/deploy.rs"),
    ];
    const DAMAGE: &str =
        "needs a damaged replica: tests/verify_repair.rs has some, and repairs them so";
    const SYSTEMD: &str =
        "systemd runs in no container; tests/guide.rs runs what the unit does, as its user";
    const ENGINE: &str = "needs an engine for containers; cli/tests/container.rs tests its scripts";
    const MUSL: &str = "builds everything again; needs a target that the toolchain may lack";

    /// Its commands contain placeholders. `migration.rs` fills them in, and reports each command that it does not run.
    const RUNBOOK: &str = "docs/guide/migrate.md";

    /// Pages whose commands readers type.
    fn pages() -> TestResult<Vec<String>> {
        let mut pages = vec!["README.md".to_owned()];
        for folder in ["docs/guide", "deploy"] {
            find_pages(&workspace_root(), folder, &mut pages)?;
        }
        pages.sort();
        Ok(pages)
    }

    fn find_pages(root: &Path, folder: &str, pages: &mut Vec<String>) -> TestResult<()> {
        let fault = |e: std::io::Error| Failure(format!("cannot list {folder}: {e}"));
        for entry in fs::read_dir(root.join(folder)).map_err(fault)? {
            let entry = entry.map_err(fault)?;
            let path = format!("{folder}/{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                find_pages(root, &path, pages)?;
            } else if path.ends_with(".md") {
                pages.push(path);
            }
        }
        Ok(())
    }

    #[test]
    fn every_command_is_run_by_a_test_or_has_a_reason() {
        let tests = workspace_root().join("crates/interop/tests");
        let tests: String = fs::read_dir(tests)
            .unwrap()
            .filter_map(|it| fs::read_to_string(it.unwrap().path()).ok())
            .filter(|text| text.contains("run_guide"))
            .collect();
        let mut problems = Vec::new();
        let mut excused = BTreeSet::new();
        for page in pages().unwrap() {
            let text = read_page(&page).unwrap();
            for block in blocks(&text) {
                let at = format!("{page}, line {}", block.line);
                match block.language.as_deref() {
                    Some("sh") if !tests.contains(&format!("\"{page}\"")) => {
                        problems.push(format!("{at}: no test gives {page} to run_guide"));
                    }
                    _ if block.is_transcript() && page != "docs/guide/kubernetes.md" => {
                        problems.push(format!("{at}: no test follows the transcripts of {page}"));
                    }
                    Some("bash" | "shell" | "zsh") => {
                        problems.push(format!("{at}: scripts are marked `sh`"));
                    }
                    _ => {}
                }
            }
            for command in other_commands(&text).into_iter().filter(|_| page != RUNBOOK) {
                match NOT_RUN.iter().find(|(excuse, _)| *excuse == command) {
                    Some((excuse, _)) => drop(excused.insert(*excuse)),
                    None => problems.push(format!("{page}: in no block marked `sh`: {command}")),
                }
            }
        }
        for (command, _) in NOT_RUN.iter().filter(|(command, _)| !excused.contains(command)) {
            problems.push(format!("needs no excuse any more: {command}"));
        }
        assert!(problems.is_empty(), "{}", problems.join("\n"));
    }

    #[test]
    fn blocks_are_cut_out_as_they_stand() {
        let text = "# A\n```sh\na \\\n  b\n```\n```\nnot this\n```\n\n    quorate x \\\n      y  # z\n    so\n\
                    - a\n    b\n```sh\nc\n```\n";
        let found: Vec<(usize, bool, String)> =
            blocks(text).into_iter().map(|it| (it.line, it.is_script(), it.text)).collect();
        let expected = [
            (3, true, "a \\\n  b\n"),
            (7, false, "not this\n"),
            (10, false, "quorate x \\\n  y  # z\nso\n"),
            (16, true, "c\n"),
        ];
        assert_eq!(found, expected.map(|(line, is, text)| (line, is, text.to_owned())));
        assert_eq!(other_commands(text), ["quorate x y"]);
    }
}
