//! Clusters and plans as files.

use crate::failure::Failure;
use flate2::read::GzDecoder;
use quorate_balancer::file::{ClusterReader, write_plan as write_steps};
use quorate_balancer::{Cluster, Plan};
use std::fmt;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

/// A longer line is not a row.
const LINE_MAX: u64 = 1 << 20;

/// Reads a cluster, line by line: the text is never in memory as a whole.
pub fn read_cluster(path: &Path) -> Result<Cluster, Failure> {
    let failed = |why: &dyn fmt::Display| Failure::failed(format!("{}: {why}", path.display()));
    let file = File::open(path).map_err(|it| failed(&it))?;
    let source: Box<dyn Read> = match path.extension().is_some_and(|it| it == "gz") {
        true => Box::new(GzDecoder::new(file)),
        false => Box::new(file),
    };
    let mut source = BufReader::with_capacity(1 << 16, source);
    let mut reader = ClusterReader::default();
    let mut line = String::new();
    loop {
        line.clear();
        let read = source.by_ref().take(LINE_MAX).read_line(&mut line).map_err(|it| failed(&it))?;
        if read == 0 {
            return reader.finish().map_err(|it| failed(&it));
        }
        reader.read(line.trim_end_matches(['\n', '\r'])).map_err(|it| failed(&it))?;
    }
}

/// Writes a plan's steps.
pub fn write_plan(path: &Path, cluster: &Cluster, plan: &Plan) -> Result<(), Failure> {
    let failed = |it: io::Error| Failure::failed(format!("cannot write {}: {it}", path.display()));
    let file = File::create(path).map_err(failed)?;
    let mut out = Utf8 { out: BufWriter::new(file), error: None };
    let written = write_steps(cluster, plan, &mut out);
    match (out.error, written) {
        (Some(error), _) => Err(failed(error)),
        (None, _) => out.out.flush().map_err(failed),
    }
}

/// Writes text to a file while it is formatted. Keeps the I/O error, which `fmt::Error` cannot carry.
struct Utf8<W> {
    out: W,
    error: Option<io::Error>,
}

impl<W: Write> fmt::Write for Utf8<W> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.out.write_all(text.as_bytes()).map_err(|error| {
            self.error = Some(error);
            fmt::Error
        })
    }
}
