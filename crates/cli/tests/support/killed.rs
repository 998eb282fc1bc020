//! The directories of three voters, as Kafka left them when it was killed. They grow older, so `recover` needs `--trust-clock`.

use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A copy of one of them, formatted by hand. Takes its id, and the last letter of its directory's id.
pub fn voter(temp: &TempDir, name: &str, (id, letter): (i32, char)) -> PathBuf {
    let root = temp.path().join(name);
    let dir = root.join("__cluster_metadata-0");
    fs::create_dir_all(&dir).expect("can be made");
    let meta = format!(
        "version=1\ncluster.id=AAAAAAAAQACAAAAAAAAAAA\nnode.id={id}\n\
         directory.id=wAAAAAAAQACAAAAAAAAAA{letter}\n"
    );
    fs::write(root.join("meta.properties"), meta).expect("can be written");
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let logs = here.join(format!("../metadata/tests/fixtures/4.3.0-3controllers-killed9/c{id}"));
    for entry in fs::read_dir(logs).expect("fixtures are there") {
        let from = entry.expect("readable").path();
        let name = from.file_name().expect("has a name");
        let to = if name == "bootstrap.checkpoint" { &root } else { &dir };
        fs::write(to.join(name), fs::read(&from).expect("readable")).expect("can be written");
    }
    let vote = format!("../inspect/tests/fixtures/4.3.0-3controllers-killed9/c{id}/quorum-state");
    fs::copy(here.join(vote), dir.join("quorum-state")).expect("can be copied");
    root
}
