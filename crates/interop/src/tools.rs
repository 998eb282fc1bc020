use crate::{Cluster, DEADLINE, Failure, KafkaVersion, Process, TestResult, Tool, wait_for};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The output and exit code of a tool.
#[derive(Clone, Debug)]
pub struct ToolOutput {
    /// The tool with its arguments, for error messages.
    pub line: String,
    /// The exit code, or -1 if a signal ended the tool.
    pub code: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl ToolOutput {
    /// Fails unless the exit code is 0.
    pub fn ok(self) -> TestResult<ToolOutput> {
        if self.code == 0 { Ok(self) } else { Err(self.fault("ended badly")) }
    }

    /// Fails unless the tool reported an error with this text. Some of Kafka's tools exit with 0 after an error, so
    /// their output counts too.
    pub fn refused_with(self, text: &str) -> TestResult<ToolOutput> {
        if self.out.contains(text) || self.err.contains(text) {
            Ok(self)
        } else {
            Err(self.fault(&format!("did not say {text:?}")))
        }
    }

    /// Fails unless standard output contains this text.
    pub fn says(self, text: &str) -> TestResult<ToolOutput> {
        if self.out.contains(text) {
            Ok(self)
        } else {
            Err(self.fault(&format!("did not print {text:?}")))
        }
    }

    /// Fails unless the tool has ended with this code, and has printed this text.
    pub fn ends_with(self, code: i32, text: &str) -> TestResult<ToolOutput> {
        if self.code == code && (self.out.contains(text) || self.err.contains(text)) {
            return Ok(self);
        }
        Err(self.fault(&format!("does not end with {code} and {text:?}")))
    }

    /// An error with the command, its exit code and all its output.
    pub fn fault(&self, why: &str) -> Failure {
        Failure(format!(
            "{} {why} (exit code {})\nstdout: {}\nstderr: {}",
            self.line,
            self.code,
            self.out.trim_end(),
            self.err.trim_end()
        ))
    }
}

/// A tool that runs in the background, such as a producer or consumer.
#[derive(Debug)]
pub struct RunningTool {
    process: Process,
    out: PathBuf,
    line: String,
}

impl RunningTool {
    /// The lines printed so far, including standard error.
    pub fn lines(&self) -> Vec<String> {
        let bytes = fs::read(&self.out).unwrap_or_default();
        String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect()
    }

    /// Waits until this many lines satisfy the check.
    pub fn await_lines(
        &mut self,
        count: usize,
        what: &str,
        check: impl Fn(&str) -> bool,
    ) -> TestResult<Vec<String>> {
        let line = self.line.clone();
        wait_for(&format!("{line}: {count} × {what}"), DEADLINE, || {
            let found: Vec<String> = self.lines().into_iter().filter(|l| check(l)).collect();
            if found.len() >= count { Ok(found) } else { Err(Failure(format!("{}", found.len()))) }
        })
    }

    /// Closes the tool's standard input and waits for the exit.
    pub fn close(mut self, deadline: Duration) -> TestResult<ToolOutput> {
        drop(self.process.take_stdin());
        self.wait(deadline)
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(mut self, deadline: Duration) -> TestResult<ToolOutput> {
        if self.process.is_running() {
            self.process.terminate()?;
        }
        self.wait(deadline)
    }

    /// Waits until the tool exits without a signal.
    pub fn wait(mut self, deadline: Duration) -> TestResult<ToolOutput> {
        let status = self.process.wait_exit(deadline)?;
        let out = self.lines().join("\n");
        Ok(ToolOutput {
            line: self.line.clone(),
            code: status.code().unwrap_or(-1),
            out,
            err: String::new(),
        })
    }
}

impl Cluster {
    /// Runs one of Kafka's tools against all brokers (`--bootstrap-server` is added).
    pub fn tool(&self, tool: Tool, args: &[&str]) -> TestResult<ToolOutput> {
        let bootstrap = self.bootstrap();
        let mut all = vec!["--bootstrap-server", bootstrap.as_str()];
        all.extend(args);
        self.tool_raw(tool, &all, "")
    }

    /// Runs one of Kafka's tools against the controller (`--bootstrap-controller` is added).
    pub fn tool_via_controller(&self, tool: Tool, args: &[&str]) -> TestResult<ToolOutput> {
        let address = self.controller.address();
        let mut all = vec!["--bootstrap-controller", address.as_str()];
        all.extend(args);
        self.tool_raw(tool, &all, "")
    }

    /// Runs one of Kafka's tools with exactly these arguments and this standard input.
    pub fn tool_raw(&self, tool: Tool, args: &[&str], input: &str) -> TestResult<ToolOutput> {
        self.toolbox().run(tool, args, input)
    }

    /// Starts one of Kafka's tools in the background, with a pipe as its standard input.
    pub fn start_tool(&self, tool: Tool, args: &[&str]) -> TestResult<RunningTool> {
        self.toolbox().start(tool, args)
    }

    /// Writes an input file for a tool.
    pub fn write_file(&self, name: &str, text: &str) -> TestResult<PathBuf> {
        let file = self.path().join(name);
        fs::write(&file, text).map_err(|e| Failure(format!("{}: {e}", file.display())))?;
        Ok(file)
    }

    fn toolbox(&self) -> Toolbox<'_> {
        Toolbox { version: self.kafka, dir: self.path() }
    }
}

/// The tools for clusters of one version, with their files in a folder.
pub(crate) struct Toolbox<'a> {
    pub(crate) version: KafkaVersion,
    pub(crate) dir: &'a Path,
}

impl Toolbox<'_> {
    pub(crate) fn run(&self, tool: Tool, args: &[&str], input: &str) -> TestResult<ToolOutput> {
        let (mut command, line) = self.command(tool, args)?;
        let input_file = self.fresh_file("in");
        fs::write(&input_file, input).map_err(|e| Failure(format!("{line}: {e}")))?;
        let input = fs::File::open(&input_file).map_err(|e| Failure(format!("{line}: {e}")))?;
        output(&line, command.stdin(input))
    }

    pub(crate) fn start(&self, tool: Tool, args: &[&str]) -> TestResult<RunningTool> {
        let (mut command, line) = self.command(tool, args)?;
        command.stdin(Stdio::piped());
        let out = self.fresh_file("out");
        let process = Process::spawn(&line, &mut command, &out)?;
        Ok(RunningTool { process, out, line })
    }

    fn command(&self, tool: Tool, args: &[&str]) -> TestResult<(Command, String)> {
        let version = self.version.tools();
        let mut command = version.java(128, "ERROR")?;
        command.arg(tool.class(version)).args(args);
        Ok((command, format!("{tool:?} {}", args.join(" "))))
    }

    fn fresh_file(&self, extension: &str) -> PathBuf {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("tool-{number}.{extension}"))
    }
}

/// Runs a command until it exits. `line` is its name in error messages. Its standard input is empty, unless the command
/// sets another one.
pub(crate) fn output(line: &str, command: &mut Command) -> TestResult<ToolOutput> {
    let output = command.output().map_err(|e| Failure(format!("cannot start {line}: {e}")))?;
    Ok(ToolOutput {
        line: line.to_owned(),
        code: output.status.code().unwrap_or(-1),
        out: String::from_utf8_lossy(&output.stdout).into_owned(),
        err: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

/// Runs `quorate` with exactly these arguments.
pub fn run_quorate(args: &[&str]) -> TestResult<ToolOutput> {
    output(
        &format!("quorate {}", args.join(" ")),
        Command::new(crate::quorate_binary()?).args(args),
    )
}
