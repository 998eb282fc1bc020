//! Runs `kubectl` and `helm` as a user does, and the transcripts of the guide.

use crate::api::{KubeApi, programs};
use quorate_interop::{Process, TestResult, blocks, ensure, read_page, wait_for};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Longer than the timeouts in the guide.
const LONGEST: Duration = Duration::from_secs(660);
/// Stands for any words in the output of a transcript.
const ANY: &str = "…";

/// The project's folder.
pub(crate) fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

impl KubeApi {
    /// Runs a line of the shell as the administrator, in the project's folder. Returns what it has printed.
    pub fn run(&self, line: &str) -> TestResult<String> {
        self.run_while(line, || Ok(()))
    }

    /// The same, and calls `meanwhile` again and again until the command ends.
    fn run_while(
        &self,
        line: &str,
        mut meanwhile: impl FnMut() -> TestResult<()>,
    ) -> TestResult<String> {
        let home = self.kubeconfig().with_file_name("home");
        // `meanwhile` may run commands too, so each has its own file.
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let log = self.kubeconfig().with_file_name(format!("command-{number}.log"));
        let path =
            format!("{}:{}", programs()?.display(), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("bash");
        command.args(["-euo", "pipefail", "-c", line]).current_dir(sources()).stdin(Stdio::null());
        command.env("PATH", path).env("HOME", home).env("KUBECONFIG", self.kubeconfig());
        let mut process = Process::spawn(line, &mut command, &log)?;
        wait_for(&format!("`{line}` ends"), LONGEST, || {
            meanwhile()?;
            ensure!(!process.is_running(), "it runs:\n{}", process.log_tail());
            Ok(())
        })?;
        let status = process.wait_exit(LONGEST)?;
        let printed = std::fs::read_to_string(&log).unwrap_or_default();
        ensure!(status.success(), "`{line}` ended with {status}:\n{printed}");
        Ok(printed)
    }

    /// Runs each command in the `console` blocks of a page once, and compares its output with the page. Returns the number of commands.
    pub fn follow_transcripts(
        &self,
        page: &str,
        mut meanwhile: impl FnMut() -> TestResult<()>,
    ) -> TestResult<usize> {
        let blocks = blocks(&read_page(page)?).into_iter().filter(|it| it.is_transcript());
        let text: String = blocks.map(|it| format!("\n{}", it.text)).collect();
        let (mut count, mut differences) = (0, Vec::new());
        for part in text.split("\n$ ").skip(1) {
            let (line, shown) = part.split_once('\n').unwrap_or((part, ""));
            let printed = self.run_while(line, &mut meanwhile)?;
            println!("$ {line}\n{printed}");
            let [shown_words, words] =
                [shown, printed.as_str()].map(|it| Vec::from_iter(it.split_whitespace()));
            if !matches(&shown_words, &words) {
                differences.push(format!("$ {line}\n{printed}but {page} shows\n{shown}"));
            }
            count += 1;
        }
        ensure!(differences.is_empty(), "{}", differences.join("\n"));
        Ok(count)
    }
}

fn matches(shown: &[&str], words: &[&str]) -> bool {
    match shown.split_first() {
        None => words.is_empty(),
        Some((&ANY, rest)) => (0..=words.len()).any(|skipped| matches(rest, &words[skipped..])),
        Some((first, rest)) => words.first() == Some(first) && matches(rest, &words[1..]),
    }
}
