//! A quorum that works only through the connections that are already open.

use crate::support::running::{Running, spawn, start};
use crate::support::{Answer, Node, free_ports, quorate, wait_for, wait_until};
use tempfile::TempDir;

/// Three voters and an administrator (0), each with a certificate that it has signed itself.
struct Pinned {
    voters: Vec<Running>,
    /// The address of the first leader.
    bootstrap: String,
    certificates: Vec<String>,
    dir: TempDir,
}

fn directory(id: usize) -> String {
    quorate_base::Uuid::from_u128((id as u128) << 100).to_string()
}

impl Pinned {
    fn start() -> Pinned {
        let mut it = Pinned {
            voters: Vec::new(),
            bootstrap: String::new(),
            certificates: Vec::new(),
            dir: tempfile::tempdir().unwrap(),
        };
        for id in 0..4 {
            let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
            params.distinguished_name.push(rcgen::DnType::CommonName, format!("node {id}"));
            let key = rcgen::KeyPair::generate().unwrap();
            let certificate = params.self_signed(&key).unwrap().pem();
            std::fs::write(it.path("keys", id), key.serialize_pem() + &certificate).unwrap();
            it.certificates.push(certificate);
        }
        (0..4).for_each(|id| it.trust(id, &[0, 1, 2, 3]));
        std::fs::write(it.path("client", 0), it.stores(0) + "\nsecurity.protocol=SSL").unwrap();
        let ports = free_ports(3);
        let list = [1, 2, 3]
            .map(|id| format!("{id}@127.0.0.1:{}:{}", ports[id - 1], directory(id)))
            .join(",");
        for id in 1..4 {
            let settings = [
                "listener.security.protocol.map=CONTROLLER:SSL\nssl.client.auth=required",
                &it.stores(id),
            ];
            it.voters.push(start(
                Node::dynamic(id as i32),
                &["--initial-controllers", &list],
                ports[id - 1],
                &settings,
            ));
        }
        it.voters.iter().for_each(Running::await_ready);
        it.bootstrap = it.voters[0].address.clone();
        it.bootstrap = it.voters[it.leader_and_follower().0 - 1].address.clone();
        it
    }

    fn path(&self, name: &str, id: usize) -> String {
        format!("{}/{name}{id}", self.dir.path().display())
    }

    fn stores(&self, id: usize) -> String {
        let (keys, trust) = (self.path("keys", id), self.path("trust", id));
        format!(
            "ssl.keystore.type=PEM\nssl.truststore.type=PEM\nssl.keystore.location={keys}\nssl.truststore.location={trust}"
        )
    }

    fn trust(&self, id: usize, trusted: &[usize]) {
        let text: String = trusted.iter().map(|it| self.certificates[*it].as_str()).collect();
        std::fs::write(self.path("trust", id), text).unwrap();
    }

    fn ask(&self, line: &[&str]) -> Answer {
        quorate(
            &[line, &["-b", &self.bootstrap, "--command-config", &self.path("client", 0)]].concat(),
        )
    }

    fn leader_and_follower(&self) -> (usize, usize) {
        let status =
            || serde_json::from_str::<serde_json::Value>(&self.ask(&["status", "--json"]).out).ok();
        let leader = wait_for("a leader", || status()?["leaderId"].as_u64()) as usize;
        (leader, leader % 3 + 1)
    }
}

#[test]
fn follower_stays_while_the_leader_takes_no_new_connections() {
    let it = Pinned::start();
    let (leader, follower) = it.leader_and_follower();
    let line = ["quorum", "safe-to-stop", &follower.to_string()];
    wait_until("yes", || it.ask(&line), |it| it.exit_code == 0);
    it.trust(leader, &[0, leader]);
    wait_until("no", || it.ask(&line), |it| it.out.contains("would not come back"));
    it.ask(&[&line[..], &["-c", &it.voters[follower - 1].node.file()]].concat())
        .assert_out(3, &format!("cannot call voter {leader}"));
    it.ask(&["status"]).assert_out(0, &format!("cannot call controller {leader}"));
}

#[test]
fn leadership_stays_while_the_successor_takes_no_new_connections() {
    let it = Pinned::start();
    let (_, follower) = it.leader_and_follower();
    let line = ["quorum", "transfer-leader", &follower.to_string(), "--dry-run"];
    wait_until("it would work", || it.ask(&line), |it| it.exit_code == 0);
    it.trust(follower, &[0, follower]);
    wait_until("it is refused", || it.ask(&line), |it| it.err.contains("cannot call controller"))
        .assert_err(3, "the election may fail");
    it.ask(&[&line[..], &["--accept-outage"]].concat()).assert_out(0, "DRY RUN");
}

#[test]
fn next_file_must_map_the_certificate_to_a_user() {
    let it = Pinned::start();
    let file = it.voters[0].node.file();
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text + "\nssl.principal.mapping.rules=RULE:^CN=admin$/admin/").unwrap();
    let ask = || it.ask(&["quorum", "safe-to-stop", "1", "-c", &file]);
    wait_until("no", ask, |it| it.out.contains("no rule for its own certificate"));
}

#[test]
fn follower_stays_while_only_the_leader_cannot_call_it() {
    let it = Pinned::start();
    let (leader, follower) = it.leader_and_follower();
    it.trust(follower, &[0, follower, 6 - leader - follower]);
    let ask = || it.ask(&["quorum", "safe-to-stop", &follower.to_string()]);
    wait_until("no", ask, |it| it.out.contains("would not count it"));
    it.ask(&["status"])
        .assert_out(0, &format!("Controller {leader} cannot call controller {follower}"));
}

#[test]
fn voter_that_the_leader_has_lost_helps_to_elect_its_successor() {
    let mut it = Pinned::start();
    let (leader, follower) = it.leader_and_follower();
    let successor = 6 - leader - follower;
    it.trust(leader, &[0, leader]);
    wait_until("no new connections", || it.ask(&["status"]), |it| it.out.contains("cannot call"));
    let lost = it.voters.remove(follower - 1);
    let address = lost.address.clone();
    let _restarted = spawn(lost.stop().0, address);
    let ask = || it.ask(&["quorum", "safe-to-stop", &successor.to_string()]);
    wait_until("the leader misses it", ask, |it| it.exit_code == 3 && !it.out.contains("call"));
    let ask = || it.ask(&["quorum", "transfer-leader", &successor.to_string(), "--dry-run"]);
    wait_until("the transfer is allowed", ask, |it| it.exit_code == 0);
}

#[test]
fn no_command_causes_an_election_that_needs_an_unreachable_voter() {
    let it = Pinned::start();
    let (leader, follower) = it.leader_and_follower();
    let (from, to, directory) = (leader.to_string(), follower.to_string(), directory(leader));
    let lines = [
        &["quorum", "safe-to-stop", &from][..],
        &["what-if", "--stop", &from],
        &["quorum", "transfer-leader", &to, "--dry-run"],
        &["quorum", "remove-controller", "--id", &from, "--directory-id", &directory, "--dry-run"],
    ];
    for line in lines {
        wait_until("it is allowed", || it.ask(line), |it| it.exit_code == 0);
    }
    it.trust(follower, &[follower]);
    for line in lines {
        wait_until("it is refused", || it.ask(line), |it| it.exit_code != 0);
    }
}
