//! The first Kerberos ticket for another controller. A login fails without it, and does not wait for the KDC.

use quorate_raft::ReplicaStatus;
use quorate_security::outgoing::ClientSecurity;
use std::time::Duration;

/// The pause between two looks at the thread that fetches a ticket.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// Starts to fetch the tickets for the voters' listeners with this name. The file lists no voter that was added later. Followers
/// first call each other in an election, which must not depend on a KDC.
pub(crate) fn prepare(login: &ClientSecurity, voters: &[ReplicaStatus], listener: &str) {
    let all = voters.iter().flat_map(|it| &it.listeners);
    for called in all.filter(|it| it.name.eq_ignore_ascii_case(listener)) {
        login.prepare_login(&called.host);
    }
}

/// Waits until the first fetch for a host has ended, at most for `patience`. A leader calls a new voter only once.
pub(super) async fn wait(login: &ClientSecurity, host: &str, patience: Duration) {
    let Some(tickets) = login.tickets() else { return };
    let ended = async {
        while tickets.is_first_fetch(host) {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    };
    let _ = tokio::time::timeout(patience, ended).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_base::{NodeId, ReplicaKey};
    use quorate_config::{Properties, ServerConfig};
    use quorate_raft::Endpoint;
    use quorate_testkit::wait_for;

    /// Each fetch fails, so a failure shows that it was tried.
    fn without_kdc(home: &tempfile::TempDir) -> ClientSecurity {
        let conf = home.path().join("krb5.conf");
        std::fs::write(&conf, "[realms]\nEXAMPLE.COM = {\nkdc = 127.0.0.1:1\n}\n").unwrap();
        let file = format!(
            "process.roles=controller\nnode.id=1\nlisteners=C://a:1\ncontroller.listener.names=C\ncontroller.quorum.voters=1@a:1\n\
             log.dirs=/d\nlistener.security.protocol.map=C:SASL_PLAINTEXT\nlistener.name.c.gssapi.sasl.jaas.config=M required \
             principal=\"kafka/localhost@EXAMPLE.COM\" serviceName=kafka krb5Conf='{}' useKeyTab=true \
             keyTab='{}/../security/tests/fixtures/kerberos.keytab';",
            conf.display(),
            env!("CARGO_MANIFEST_DIR")
        );
        let properties = Properties::parse(file.as_bytes(), "file").unwrap();
        let config = ServerConfig::from_properties(&properties).unwrap();
        ClientSecurity::load(&config.security.outgoing).unwrap()
    }

    #[test]
    fn ticket_for_a_later_voter_is_fetched_before_an_election() {
        let home = tempfile::tempdir().unwrap();
        let login = without_kdc(&home);
        let at =
            |(name, host): (&str, &str)| Endpoint { name: name.into(), host: host.into(), port: 1 };
        let voter = ReplicaStatus {
            key: ReplicaKey { id: NodeId(4), directory_id: None },
            listeners: [("OTHER", "public"), ("C", "later")].map(at).into(),
            log_end: None,
            last_fetch: None,
            last_caught_up: None,
        };
        prepare(&login, &[voter], "C");
        wait_for("the KDC is asked", || login.renewal_failure("later"));
        assert_eq!(login.renewal_failure("public"), None);
    }

    #[tokio::test]
    async fn first_call_waits_for_its_ticket() {
        let home = tempfile::tempdir().unwrap();
        let login = without_kdc(&home);
        wait(&login, "new", Duration::from_secs(60)).await;
        assert!(login.renewal_failure("new").is_some());
    }
}
