//! Certificates: renewed or damaged while the server runs, expired, or from the wrong authority.

use crate::support;
use crate::support::{DEADLINE, NoUsers, TestEdge, limits};
use quorate_node::RpcFailure;
use quorate_server::net::security::Security;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A certificate authority, and the files that it wrote.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let issuer = CertifiedIssuer::self_signed(params, key).expect("an authority");
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("ca.crt"), issuer.pem()).expect("a file");
        Authority { issuer, dir }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a key and its certificate, which expires on the first day of that year.
    fn write(&self, name: &str, ends: i32) {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(ends, 1, 1);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate");
        replace(&self.file(name), &format!("{}{}", key.serialize_pem(), certificate.pem()));
    }

    fn security(&self, name: &str) -> Result<Security, String> {
        let (keys, trust) = (self.file(name), self.file("ca.crt"));
        let text = format!(
            "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:9093\n\
             controller.listener.names=CONTROLLER\nlog.dirs=/data/c1\n\
             controller.quorum.bootstrap.servers=127.0.0.1:9093\n\
             listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}\n",
            keys.display(),
            trust.display()
        );
        support::security(&text, NoUsers)
    }
}

/// Replaces the file atomically, as a careful administrator does.
fn replace(path: &Path, text: &str) {
    let new = path.with_extension("new");
    std::fs::write(&new, text).expect("a file");
    std::fs::rename(new, path).expect("a file");
}

fn vote(context: &TestEdge, client: &Security) -> Result<(), RpcFailure> {
    support::vote(context, "localhost", client).map(drop)
}

/// The first day of a year, in seconds since 1970.
fn seconds_of(year: i32) -> i64 {
    date_time_ymd(year, 1, 1).unix_timestamp()
}

/// Waits until the first certificate in use expires in that year.
fn await_end(security: &Security, year: i32) {
    let deadline = Instant::now() + DEADLINE;
    while security.first_certificate_ends() != Some(seconds_of(year)) {
        assert!(Instant::now() < deadline, "{:?}", security.first_certificate_ends());
        std::thread::sleep(Duration::from_millis(50));
        security.reload_stores();
    }
}

#[test]
fn a_renewed_certificate_is_in_use_without_a_restart_and_a_broken_one_is_not() {
    let authority = Authority::new();
    authority.write("server.pem", 2090);
    authority.write("client.pem", 2095);
    let client = authority.security("client.pem").unwrap();
    let context = TestEdge::start_guarded(limits(), authority.security("server.pem").unwrap());
    vote(&context, &client).unwrap();
    assert_eq!(context.security().first_certificate_ends(), Some(seconds_of(2090)));
    authority.write("server.pem", 2091);
    await_end(context.security(), 2091);
    vote(&context, &client).unwrap();

    // The previous certificate stays in use while the file is invalid. After the file is fixed, it is loaded.
    replace(&authority.file("server.pem"), "-----BEGIN CERTIFICATE-----\nrubbish\n");
    // Two stores: the listener and outgoing connections use the same file.
    context.wait_until("the broken store is seen", || {
        context.security().reload_stores();
        context.security().unusable_stores() == 2
    });
    assert_eq!(context.security().first_certificate_ends(), Some(seconds_of(2091)));
    vote(&context, &client).unwrap();
    authority.write("server.pem", 2092);
    await_end(context.security(), 2092);

    // The repair changes neither the time nor the length of the file, like a `chmod`.
    let path = authority.file("server.pem");
    authority.write("new.pem", 2093);
    let text = std::fs::read_to_string(authority.file("new.pem")).unwrap();
    replace(&path, &text.replace("BEGIN", "BEGUN"));
    let modified = std::fs::metadata(&path).unwrap().modified().unwrap();
    context.wait_until("the broken store is seen", || {
        context.security().reload_stores();
        context.security().unusable_stores() == 2
    });
    let new = std::fs::File::options().write(true).open(authority.file("new.pem")).unwrap();
    new.set_modified(modified).unwrap();
    std::fs::rename(authority.file("new.pem"), &path).unwrap();
    await_end(context.security(), 2093);
    assert_eq!(context.security().unusable_stores(), 0);
    vote(&context, &client).unwrap();
}

#[test]
fn a_certificate_that_has_ended_is_refused_on_either_side() {
    let authority = Authority::new();
    authority.write("good.pem", 2090);
    authority.write("ended.pem", 2020);
    let (good, ended) =
        (authority.security("good.pem").unwrap(), authority.security("ended.pem").unwrap());
    assert_eq!(ended.first_certificate_ends(), Some(seconds_of(2020)));
    let context = TestEdge::start_guarded(limits(), authority.security("good.pem").unwrap());
    vote(&context, &good).unwrap();
    assert!(vote(&context, &ended).is_err());
    context.wait_until("the refusal is counted", || context.ended("tls") == 1);
    let context = TestEdge::start_guarded(limits(), ended);
    assert_eq!(vote(&context, &good), Err(RpcFailure::Authentication));
    assert_eq!(context.principals(), [""; 0]);
}

#[test]
fn a_certificate_of_another_authority_is_refused_and_counted() {
    let (ours, theirs) = (Authority::new(), Authority::new());
    ours.write("server.pem", 2090);
    theirs.write("client.pem", 2090);
    // It trusts this node's authority, but this node does not trust its authority.
    std::fs::copy(ours.file("ca.crt"), theirs.file("ca.crt")).unwrap();
    let context = TestEdge::start_guarded(limits(), ours.security("server.pem").unwrap());
    assert!(vote(&context, &theirs.security("client.pem").unwrap()).is_err());
    context.wait_until("the refusal is counted", || context.ended("tls") == 1);
    assert_eq!(context.principals(), [""; 0]);
}

#[test]
fn proxy_of_a_stopped_node_refuses_no_login() {
    let authority = Authority::new();
    authority.write("client.pem", 2090);
    let proxy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = proxy.local_addr().unwrap().port();
    std::thread::spawn(move || drop(proxy.accept()));
    let outcome = support::vote_at("127.0.0.1", port, &authority.security("client.pem").unwrap());
    assert_eq!(outcome.map(drop), Err(RpcFailure::Disconnected));
}
