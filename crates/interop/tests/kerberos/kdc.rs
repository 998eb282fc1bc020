//! MIT's KDC on a loopback port, with all its files in a temporary folder.

use quorate_interop::{
    DEADLINE, Failure, Process, TestResult, WorkDir, ensure, free_port, wait_for,
};
use quorate_security::outgoing::{ClientSecurity, OutgoingSettings};
use quorate_security::settings::{KerberosSettings, Protocol};
use std::net::TcpStream;
use std::process::Command;

/// The default realm, with the principals `kafka/localhost` and `alice`. Their keytabs are `kafka` and `alice`.
pub const REALM: &str = "QUORATE.TEST";
/// A second realm, without principals.
pub const PEOPLE: &str = "PEOPLE.TEST";
pub const SERVICE: &str = "kafka/localhost";

pub struct Kdc {
    pub process: Process,
    pub address: String,
    work: WorkDir,
}

pub fn fault(error: impl ToString) -> Failure {
    Failure(error.to_string())
}

fn command(work: &WorkDir, program: &str) -> Command {
    let mut command = Command::new(program);
    command.current_dir(work.path());
    command.env("KRB5_CONFIG", "krb5.conf").env("KRB5_KDC_PROFILE", "kdc.conf");
    command
}

fn run(command: &mut Command) -> TestResult<()> {
    let output = command.output().map_err(|error| fault(format!("{command:?}: {error}")))?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

impl Kdc {
    pub fn start() -> TestResult<Kdc> {
        let work = WorkDir::new("kdc")?;
        let (dir, address) = (work.path().display(), format!("127.0.0.1:{}", free_port()));
        let mut clients =
            format!("[libdefaults]\ndefault_realm = {REALM}\nudp_preference_limit = 1\n[realms]\n");
        let mut own = format!(
            "[kdcdefaults]\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n\
             [logging]\nkdc = STDERR\n[realms]\n"
        );
        for realm in [REALM, PEOPLE] {
            clients += &format!("{realm} = {{\nkdc = {address}\n}}\n");
            own += &format!(
                "{realm} = {{\ndatabase_name = {dir}/{realm}\nkey_stash_file = {dir}/{realm}.key\n}}\n"
            );
        }
        std::fs::write(work.path().join("krb5.conf"), clients).map_err(fault)?;
        std::fs::write(work.path().join("kdc.conf"), own).map_err(fault)?;
        for realm in [REALM, PEOPLE] {
            run(command(&work, "kdb5_util").args(["-r", realm, "create", "-s", "-P", "master"]))?;
        }
        let mut server = command(&work, "krb5kdc");
        server.args(["-n", "-r", REALM, "-r", PEOPLE]);
        let process = Process::spawn("krb5kdc", &mut server, &work.path().join("kdc.log"))?;
        wait_for("the KDC listens", DEADLINE, || TcpStream::connect(&address).map_err(fault))?;
        let kdc = Kdc { process, address, work };
        kdc.add(SERVICE, "kafka")?;
        kdc.add("alice", "alice")?;
        kdc.admin("modprinc +requires_preauth alice")?;
        Ok(kdc)
    }

    /// Runs a command of `kadmin`.
    pub fn admin(&self, words: &str) -> TestResult<()> {
        run(command(&self.work, "kadmin.local").args(["-p", "test"]).args(words.split(' ')))
    }

    /// Adds a principal with key version 2.
    pub fn add(&self, principal: &str, keytab: &str) -> TestResult<()> {
        self.admin(&format!("addprinc -randkey {principal}"))?;
        self.admin(&format!("ktadd -k {keytab} {principal}"))
    }

    pub fn path(&self, file: &str) -> String {
        self.work.path().join(file).display().to_string()
    }

    pub fn jvm_option(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.path("krb5.conf"))
    }

    /// The value of `sasl.jaas.config`.
    pub fn jaas(&self, principal: &str, keytab: &str) -> String {
        format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             serviceName=kafka keyTab=\"{}\" principal=\"{principal}\" krb5Conf=\"{}\";",
            self.path(keytab),
            self.path("krb5.conf")
        )
    }

    /// Writes a client's settings, for Kafka and for Quorate. Returns the path.
    pub fn client_file(&self, principal: &str, keytab: &str, more: &str) -> TestResult<String> {
        let (path, jaas) =
            (self.path(&format!("{keytab}.properties")), self.jaas(principal, keytab));
        let text = format!("security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={jaas}\n{more}");
        std::fs::write(&path, text).map_err(fault)?;
        Ok(path)
    }

    fn outgoing(&self, principal: &str, keytab: &str) -> OutgoingSettings {
        let get = |key: &str| (key == "sasl.jaas.config").then(|| self.jaas(principal, keytab));
        let mut problems = Vec::new();
        let read =
            OutgoingSettings::read(Protocol::SaslPlaintext, "sasl.mechanism", &get, &mut problems);
        assert_eq!(problems, []);
        read
    }

    pub fn settings(&self, principal: &str, keytab: &str) -> KerberosSettings {
        self.outgoing(principal, keytab).sasl.and_then(|it| it.kerberos).expect("the default")
    }

    pub fn alice(&self) -> TestResult<ClientSecurity> {
        ClientSecurity::load(&self.outgoing("alice", "alice")).map_err(fault)
    }

    pub fn finish(mut self) -> TestResult<()> {
        self.work.succeeded();
        Ok(())
    }
}
