//! `quorate migrate-zk` with a ZooKeeper that has TLS, logins and ACLs, and a broker that has an authorizer. The test itself acts as
//! the KRaft controller, so it can roll back without starting one.

use crate::identities::Identities;
use crate::migrate_zk_check::{COPIED, create_topic, reports};
use quorate_config::Properties;
use quorate_interop::{
    CHROOT, DEADLINE, Failure, TestResult, ZooKeeperCluster, ensure, free_port, wait_for,
};
use quorate_zookeeper::{Found, Write, path};
use quorate_zookeeper_io::{Access, Error, Rejection, Session};
use std::net::TcpListener;
use std::path::Path;

const DIGEST: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

struct Secured {
    cluster: ZooKeeperCluster,
    identities: Identities,
    tls_port: u16,
    /// The brokers' JAAS file.
    jaas: String,
}

#[test]
fn secured_cluster_is_checked_and_rolled_back() -> TestResult<()> {
    let mut secured = Secured::start()?;
    secured.logins_at_zookeeper()?;
    secured.tls()?;
    secured.logins_at_the_broker()?;
    secured.rollback()?;
    secured.cluster.discard();
    secured.identities.0.succeeded();
    Ok(())
}

fn failed(error: impl ToString) -> Failure {
    Failure::new(error.to_string())
}

impl Secured {
    fn start() -> TestResult<Secured> {
        let identities = Identities::new("migrate-zk-identities")?;
        let jaas = identities.path("jaas.conf");
        let text = format!(
            "Server {{ {DIGEST} user_kafka=\"one\" user_other=\"two\"; }};\n\
             Client {{ {DIGEST} username=\"kafka\" password=\"one\"; }};\n"
        );
        std::fs::write(&jaas, text).map_err(failed)?;
        let (tls_port, internal) = (free_port(), free_port());
        let more = format!(
            "secureClientPort={tls_port}\nsecureClientPortAddress=127.0.0.1\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n\
             ssl.keyStore.location={}\nssl.trustStore.location={}\nssl.trustStore.type=PEM\n",
            identities.path("controller.pem"),
            identities.path("ca.crt")
        );
        let mut cluster =
            ZooKeeperCluster::start_with("migrate-zk-secured", &more, Some(Path::new(&jaas)))?;
        let users = format!("{PLAIN} user_admin=\"a\" user_nobody=\"b\";");
        let more = format!("INTERNAL://127.0.0.1:{internal}");
        cluster.add_broker_with_listener(
            1,
            Some(&more),
            &[
                ("zookeeper.set.acl", "true"),
                ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT"),
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("listener.name.internal.plain.sasl.jaas.config", &users),
                ("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer"),
                ("super.users", "User:ANONYMOUS;User:admin"),
            ],
        )?;
        cluster.await_brokers()?;
        create_topic(&cluster, "orders")?;
        let secured = Secured { cluster, identities, tls_port, jaas };
        wait_for("the topic is complete", DEADLINE, || {
            secured.check(&["--zk-jaas-file", &secured.jaas], &[])
        })?;
        Ok(secured)
    }

    fn file(&self, name: &str, text: &str) -> TestResult<String> {
        Ok(self.cluster.write_file(name, text)?.display().to_string())
    }

    fn check(&self, args: &[&str], expected: &[&str]) -> TestResult<()> {
        reports(&self.cluster.check(CHROOT, &[&["--json"], args].concat())?, expected)
    }

    fn logins_at_zookeeper(&self) -> TestResult<()> {
        let login = |user: &str, password: &str| {
            let text =
                format!("Client {{ {DIGEST} username=\"{user}\" password=\"{password}\"; }};");
            self.file("login.conf", &text)
        };
        let anonymous = self.cluster.check(CHROOT, &[])?.ok()?;
        anonymous.says("may not read /config/brokers")?.says("this command has not logged in")?;
        let own = self.cluster.check(CHROOT, &["--zk-jaas-file", &self.jaas])?.ok()?;
        ensure!(!own.out.contains("WARNING"), "{own:?}");
        let other = ["refused ZooKeeper: only sasl:kafka may change /"];
        self.check(&["--zk-jaas-file", &login("other", "two")?], &other)?;
        let wrong = self.cluster.check(CHROOT, &["--zk-jaas-file", &login("kafka", "hunter2")?])?;
        let wrong = wrong.refused_with("as kafka failed")?;
        ensure!(wrong.code == 1 && !wrong.err.contains("hunter2"), "{wrong:?}");
        Ok(())
    }

    fn tls(&self) -> TestResult<()> {
        let check = |trusted: &str, own: &str, login: &[&str]| {
            let text = format!(
                "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.type=PEM\n\
                 zookeeper.ssl.truststore.location={}\nzookeeper.ssl.keystore.location={}\n",
                self.identities.path(trusted),
                self.identities.path(own)
            );
            let args = ["--zk-tls-config-file", &self.file("tls.properties", &text)?];
            let connect = format!("127.0.0.1:{}{CHROOT}", self.tls_port);
            self.cluster.check_at(&connect, &[&args, login].concat())
        };
        let login = ["--zk-jaas-file", self.jaas.as_str()];
        // The server opens this port after the other one.
        wait_for("TLS works", DEADLINE, || check("ca.crt", "certificate.pem", &login)?.ok())?;
        check("ca.crt", "certificate.pem", &[])?.says("has logged in as x509:CN=certificate")?;
        check("other-ca.crt", "certificate.pem", &[])?
            .refused_with("zookeeper.ssl.truststore.location")?;
        check("ca.crt", "stranger.pem", &[])?.refused_with("zookeeper.ssl.keystore.location")?;
        let plain = self.cluster.check_at(&format!("127.0.0.1:{}{CHROOT}", self.tls_port), &[])?;
        plain.refused_with("zookeeper.ssl.client.enable").map(drop)
    }

    fn logins_at_the_broker(&self) -> TestResult<()> {
        for (listener, user, password, expected) in [
            ("INTERNAL", "admin", "a", None),
            (
                "INTERNAL",
                "admin",
                "wrong",
                Some("refused broker 1: the controllers cannot connect"),
            ),
            ("INTERNAL", "nobody", "b", Some("refused broker 1: Grant that user ClusterAction")),
            ("OTHER", "admin", "a", Some("refused broker 1: it has no listener OTHER")),
        ] {
            let text = format!(
                "controller.listener.names=CONTROLLER\ninter.broker.listener.name={listener}\n\
                 listener.security.protocol.map=CONTROLLER:PLAINTEXT,{listener}:SASL_PLAINTEXT\n\
                 sasl.mechanism.inter.broker.protocol=PLAIN\n\
                 authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                 sasl.jaas.config={PLAIN} username=\"{user}\" password=\"{password}\";\n"
            );
            let file = self.file("controller.properties", &text)?;
            self.check(
                &["--zk-jaas-file", &self.jaas, "--controllers", &file],
                expected.as_slice(),
            )?;
        }
        let file = self.file("open.properties", "controller.listener.names=CONTROLLER\n")?;
        let expected = ["refused the controllers: the brokers have an authorizer"];
        self.check(&["--zk-jaas-file", &self.jaas, "--controllers", &file], &expected)
    }

    /// Takes control like a KRaft controller in epoch 51.
    fn claim(&self) -> TestResult<Session> {
        let settings = Properties::parse(b"zookeeper.set.acl=true", "settings").map_err(failed)?;
        let access = Access::read(&settings, Some(Path::new(&self.jaas))).map_err(failed)?;
        let mut session =
            Session::open(&self.cluster.connect(CHROOT), &access, DEADLINE).map_err(failed)?;
        let create = |path: &str, data: &str| Write::Create {
            path: path.to_owned(),
            data: data.into(),
            is_sequential: false,
        };
        let mut writes = vec![
            Write::Delete { path: path::CONTROLLER.into(), version: None },
            create(path::CONTROLLER, r#"{"version":2,"brokerid":3000,"kraftControllerEpoch":51}"#),
            create(path::MIGRATION, COPIED),
            Write::Set {
                path: path::CONTROLLER_EPOCH.into(),
                data: b"2".into(),
                version: Some(77),
            },
        ];
        let stale = session.write(&writes);
        let is_rejected =
            matches!(stale, Err(Error::Rejected { index: 3, why: Rejection::BadVersion, .. }));
        ensure!(is_rejected && session.data(path::MIGRATION) == Ok(Found::Missing), "{stale:?}");
        writes[3] =
            Write::Set { path: path::CONTROLLER_EPOCH.into(), data: b"2".into(), version: None };
        session.write(&writes).map_err(failed)?;
        // The new znodes are protected like Kafka's.
        let (own, kafkas) = (session.acl(path::MIGRATION), session.acl(path::CONTROLLER_EPOCH));
        ensure!(own == kafkas, "{own:?}, {kafkas:?}");
        session.ping().map_err(failed)?;
        Ok(session)
    }

    fn rollback(&mut self) -> TestResult<()> {
        drop(self.claim()?);
        let client = self.cluster.client()?;
        let is_untouched = || client.read(&format!("{CHROOT}/migration")).map(drop);
        let port = free_port();
        let text = format!(
            "controller.listener.names=CONTROLLER\ncontroller.quorum.voters=3000@127.0.0.1:{port}\n"
        );
        let file = self.file("lost.properties", &text)?;
        let run = |more: &[&'static str]| {
            [&["--rollback", "--zk-jaas-file", &self.jaas, "--controllers", &file], more].concat()
        };

        let anonymous = ["--controllers", &file, "--execute", "--accept-loss"];
        let refused =
            self.cluster.rollback(CHROOT, &anonymous)?.says("only sasl:kafka may change")?;
        ensure!(refused.code == 3, "{refused:?}");
        let preview = self.cluster.rollback(CHROOT, &run(&["--accept-loss"])[1..])?.ok()?;
        preview.says("set /controller_epoch to 52, delete /migration, delete /controller.")?;
        let mut unproven = self.cluster.watch("unproven", &run(&["--execute"]))?;
        unproven.await_line("REFUSED ZooKeeper: it may lack changes", "")?;
        drop(unproven);
        is_untouched()?;

        // A controller that accepts connections, and does not serve them.
        let listener = TcpListener::bind(("127.0.0.1", port)).map_err(failed)?;
        let forced = run(&["--execute", "--accept-loss"]);
        listener.set_nonblocking(true).map_err(failed)?;
        let mut watch = self.cluster.watch("forced", &forced)?;
        wait_for("the controller is noticed", DEADLINE, || {
            drop(listener.accept());
            ensure!(
                watch.printed().contains("WAIT the controllers: some run"),
                "{}",
                watch.printed()
            );
            Ok(())
        })?;
        is_untouched()?;
        drop(listener);
        watch.await_line("CHANGED ZooKeeper", "")?;
        let printed = watch.await_success()?;
        let epoch = client.read(&format!("{CHROOT}/controller_epoch"))?;
        ensure!(epoch == "53" && is_untouched().is_err(), "{epoch}: {printed}");
        create_topic(&self.cluster, "after-the-rollback")?;
        let again = self.cluster.watch("again", &forced)?.await_success()?;
        ensure!(again.contains("DONE") && !again.contains("CHANGED"), "{again}");
        Ok(())
    }
}
