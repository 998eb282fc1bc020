//! The container image, as an archive in the OCI layout. No container engine is needed to make it.
use super::archive::{Owner, Tree, gzip};
use super::{Release, layout, read, sha256};
use crate::steps::output;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// The user in the image. Its group is 0, so that platforms that choose another user id can also write to the data.
const USER: Owner = Owner { name: "quorate", id: 1001, group_id: 0 };

const PASSWD: &str = "\
root:x:0:0:root:/root:/sbin/nologin
quorate:x:1001:0:Quorate controller:/var/lib/quorate:/sbin/nologin
";

/// The bytes of the archive.
pub fn image(release: &Release) -> Result<Vec<u8>, String> {
    let layer = layer(release)?.tar(release.time)?;
    let packed = gzip(&layer)?;
    let config = json!({
        "architecture": release.machine.deb,
        "os": "linux",
        "created": release.created,
        "config": {
            "User": format!("{}:{}", USER.id, USER.group_id),
            "Entrypoint": ["/usr/bin/quorate"],
            "Cmd": ["server", "/etc/quorate/server.properties"],
            "Env": ["PATH=/usr/bin"],
            "WorkingDir": "/var/lib/quorate",
            "Volumes": { "/var/lib/quorate": {} },
            "StopSignal": "SIGTERM",
            "Labels": labels(release),
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))] },
        "history": [{ "created": release.created, "created_by": "cargo xtask dist" }],
    });
    let mut archive = Tree::default();
    let config = blob(&mut archive, "config.v1+json", config.to_string().into_bytes());
    let layer = blob(&mut archive, "layer.v1.tar+gzip", packed);
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config,
        "layers": [layer],
        "annotations": labels(release),
    });
    let mut manifest = blob(&mut archive, "manifest.v1+json", manifest.to_string().into_bytes());
    manifest["platform"] = json!({ "architecture": release.machine.deb, "os": "linux" });
    // Engines take the image's name from these: Podman from the first one, containerd from the second.
    let name = format!("quorate:{}", release.version);
    manifest["annotations"] = json!({
        "org.opencontainers.image.ref.name": name,
        "io.containerd.image.name": format!("localhost/{name}"),
    });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [manifest],
    });
    archive.file("index.json", 0o644, index.to_string());
    archive.file("oci-layout", 0o644, r#"{"imageLayoutVersion":"1.0.0"}"#);
    archive.tar(release.time)
}

/// Adds a blob under the name of its digest. Returns its descriptor.
fn blob(archive: &mut Tree, kind: &str, bytes: Vec<u8>) -> Value {
    let digest = sha256(&bytes);
    let descriptor = json!({
        "mediaType": format!("application/vnd.oci.image.{kind}"),
        "digest": format!("sha256:{digest}"),
        "size": bytes.len(),
    });
    archive.file(&format!("blobs/sha256/{digest}"), 0o644, bytes);
    descriptor
}

fn labels(release: &Release) -> Value {
    json!({
        "org.opencontainers.image.title": "quorate",
        "org.opencontainers.image.description": layout::SUMMARY,
        "org.opencontainers.image.version": release.version,
        "org.opencontainers.image.revision": release.commit,
        "org.opencontainers.image.licenses": "Apache-2.0",
    })
}

/// The files of the image: the program, the libraries that it needs, and its user.
pub fn layer(release: &Release) -> Result<Tree, String> {
    let mut tree = Tree::default();
    tree.file("usr/bin/quorate", 0o755, release.program.bytes.clone());
    if !release.program.libraries.is_empty() {
        for Library { here, in_image } in libraries(&release.program.path)? {
            tree.file(in_image.trim_start_matches('/'), 0o755, read(Path::new(&here))?);
        }
    }
    tree.file("etc/passwd", 0o644, PASSWD);
    tree.file("etc/group", 0o644, "root:x:0:\n");
    tree.file("etc/nsswitch.conf", 0o644, "hosts: files dns\n");
    tree.file("usr/share/doc/quorate/licenses.gz", 0o644, gzip(release.licenses.as_bytes())?);
    // Distributions keep the terms of the copied libraries here.
    for package in ["libc6", "libgcc-s1"] {
        let terms = format!("usr/share/doc/{package}/copyright");
        if let Ok(text) = std::fs::read(Path::new("/").join(&terms)) {
            tree.file(&terms, 0o644, text);
        }
    }
    tree.directory("etc/quorate", 0o755, super::archive::ROOT);
    tree.directory(layout::DATA, 0o775, USER);
    tree.directory("tmp", 0o1777, super::archive::ROOT);
    Ok(tree)
}

/// A shared library or the loader, by its absolute paths.
pub struct Library {
    /// Where this machine has it.
    pub here: String,
    /// Where a system without `ld.so.cache` finds it.
    pub in_image: String,
}

/// The shared libraries of a program that is not static, with their loader.
pub fn libraries(program: &Path) -> Result<Vec<Library>, String> {
    let mut ldd = Command::new("ldd");
    ldd.arg(program);
    Ok(place(&output(ldd)?))
}

/// All libraries go next to the C library. This machine may find one only through its cache, such as that of a newer compiler.
fn place(listed: &str) -> Vec<Library> {
    let mut words = listed.split_whitespace();
    let folder = words.find_map(|it| it.strip_suffix("/libc.so.6")).unwrap_or("/lib");
    let library = |line: &str| {
        // `libc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x...)`, and the loader by its path.
        let name = line.split_whitespace().next()?;
        let here = line.split_whitespace().find(|word| word.starts_with('/'))?.to_owned();
        let in_image = if name == here { here.clone() } else { format!("{folder}/{name}") };
        Some(Library { here, in_image })
    };
    listed.lines().filter_map(library).collect()
}

#[cfg(test)]
#[test]
fn libraries_go_next_to_the_c_library() {
    let listed = "\tlinux-vdso.so.1 (0x1)\n\tlibgcc_s.so.1 => /opt/new/libgcc_s.so.1 (0x2)\n\
                  \tlibc.so.6 => /lib/x/libc.so.6 (0x3)\n\t/lib64/ld-linux.so.2 (0x4)\n";
    let placed = place(listed);
    assert_eq!(placed[0].here, "/opt/new/libgcc_s.so.1");
    let paths = Vec::from_iter(placed.iter().map(|it| it.in_image.as_str()));
    assert_eq!(paths, ["/lib/x/libgcc_s.so.1", "/lib/x/libc.so.6", "/lib64/ld-linux.so.2"]);
}
