//! Fuzz targets for all code that reads bytes from outside. Each target is a plain function that takes bytes. `cargo
//! xtask fuzz` runs them with mutated input for hours, and `tests/replay.rs` runs the seeds and all old findings.
//!
//! A target never fails because its input is invalid. It panics if the code under test panics, or if what that code has
//! read is inconsistent.
#![forbid(unsafe_code)]

pub mod boundaries;
pub mod bulk;
mod client_handshake;
mod files;
mod kerberos;
#[allow(dead_code, reason = "the node's own tests use the rest")]
mod node;
mod peers;
mod samples;
mod security;
mod seeds;
mod text;
mod wire;

pub use seeds::golden;

use peak_alloc::PeakAlloc;
use std::fs;
use std::path::PathBuf;

/// A fuzz target.
pub struct Target {
    /// Its name on the command line, and the name of its folder below `corpus/`.
    pub name: &'static str,
    /// A description of its input.
    pub what: &'static str,
    /// Runs it. Any bytes are allowed.
    pub run: fn(&[u8]),
    /// Valid input to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The memory that it may use for any input.
    base_bytes: usize,
    /// The additional memory that it may use per byte of input.
    bytes_per_byte: usize,
}

/// The maximum memory that a decoded element may use per encoded byte, roughly.
const DECODED: usize = 512;
const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// All targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "message",
        what: "every message of the protocol, in every version",
        run: wire::message,
        seeds: seeds::messages,
        base_bytes: 64 * KIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "frame",
        what: "a request with its header, as it comes from a socket",
        run: wire::frame,
        seeds: seeds::frames,
        base_bytes: 64 * KIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "fetched",
        what: "record batches from the leader",
        run: wire::fetched,
        seeds: seeds::batches,
        base_bytes: 64 * KIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "node",
        what: "requests, one after the other, to a controller that leads",
        run: node::requests,
        seeds: seeds::conversations,
        base_bytes: 64 * MIB,
        bytes_per_byte: 16 * KIB,
    },
    Target {
        name: "peers",
        what: "invalid requests and responses from peers, in a quorum of three",
        run: peers::answers,
        seeds: seeds::peers,
        base_bytes: 64 * MIB,
        bytes_per_byte: 16 * KIB,
    },
    Target {
        name: "greeting",
        what: "answers to a controller that connects to another and logs in",
        run: client_handshake::responses,
        seeds: client_handshake::seeds,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "log",
        what: "a segment of the metadata log, opened, read and replayed",
        run: files::log,
        seeds: seeds::logs,
        base_bytes: 4 * MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "snapshot",
        what: "a checkpoint, loaded and written again",
        run: files::snapshot,
        seeds: seeds::snapshots,
        base_bytes: 4 * MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "small-files",
        what: "quorum-state, quorate.vote, meta.properties and their like",
        run: files::small,
        seeds: seeds::small_files,
        base_bytes: 4 * MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "fsck",
        what: "a damaged directory that somebody wants to understand",
        run: files::fsck,
        seeds: seeds::directories,
        base_bytes: 16 * MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "stores",
        what: "key and trust stores: JKS, PKCS#12, PEM",
        run: security::stores,
        seeds: seeds::stores,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "sasl",
        what: "tokens of PLAIN, SCRAM and OAUTHBEARER, as a server takes them; SCRAM's also as a client does",
        run: security::sasl,
        seeds: seeds::sasl,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "kerberos",
        what: "tokens of GSSAPI, as a server takes them",
        run: kerberos::tokens,
        seeds: kerberos::seeds,
        base_bytes: 256 * KIB,
        bytes_per_byte: 8,
    },
    Target {
        name: "key-set",
        what: "the keys that sign tokens, from a web server",
        run: security::key_set,
        seeds: seeds::key_sets,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "certificate",
        what: "the certificate that a client shows",
        run: security::certificate,
        seeds: seeds::certificates,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
    Target {
        name: "properties",
        what: "server.properties",
        run: text::properties,
        seeds: seeds::properties,
        base_bytes: MIB,
        bytes_per_byte: DECODED,
    },
];

impl Target {
    /// Finds a target by its name.
    pub fn find(name: &str) -> Option<&'static Target> {
        TARGETS.iter().find(|target| target.name == name)
    }

    /// Runs the target with one input. Panics if it used more memory than the limit for this input. `memory` must be
    /// the program's allocator, and nothing else may run at the same time.
    pub fn check(&self, memory: &PeakAlloc, input: &[u8]) {
        memory.reset_peak_usage();
        let before = memory.current_usage();
        (self.run)(input);
        let taken = memory.peak_usage().saturating_sub(before);
        let allowed = self.base_bytes + input.len() * self.bytes_per_byte;
        let (name, length) = (self.name, input.len());
        assert!(taken <= allowed, "{name} took {taken} bytes of memory for {length} of input");
    }

    /// Inputs that caused findings in the past, by file name.
    pub fn old_findings(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("corpus").join(self.name);
        let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
        let read = |entry: std::io::Result<fs::DirEntry>| {
            let path = entry.expect("a readable folder").path();
            let input = fs::read(&path).expect("a readable file");
            (path, input)
        };
        entries.map(read).collect()
    }
}
