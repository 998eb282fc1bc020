//! Real tickets at both sides of the mechanism, without a controller. So the tests can set each side's clock.

use super::kdc::{Kdc, PEOPLE, REALM, SERVICE, fault};
use quorate_interop::{DEADLINE, TestResult, ensure, wait_for};
use quorate_security::kerberos::{
    Acceptor, Credential, GssapiClient, GssapiServer, ReplayCache, TicketSource,
};
use quorate_security::sasl::SaslStep;
use quorate_security::settings::{KerberosRules, KerberosSettings};
use std::io::Write;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const MINUTE: Duration = Duration::from_secs(60);

pub fn ticket(settings: &KerberosSettings) -> TestResult<Arc<Credential>> {
    let source = TicketSource::open(settings).map_err(fault)?;
    wait_for("a ticket", DEADLINE, || source.wait("localhost").map_err(fault))
}

fn gets_no_ticket(settings: &KerberosSettings, why: &str) -> TestResult<()> {
    let source = TicketSource::open(settings).map_err(fault)?;
    wait_for("the reason is given", DEADLINE, || refused(source.wait("localhost"), why))
}

pub fn refused<T>(outcome: Result<T, impl ToString>, why: &str) -> TestResult<()> {
    let said = outcome.map_or_else(|error| error.to_string(), |_| "success".to_owned());
    ensure!(said.contains(why), "expected {why:?}, got: {said}");
    Ok(())
}

struct Listener(Acceptor, ReplayCache);

impl Listener {
    fn open(settings: &KerberosSettings) -> TestResult<Listener> {
        Ok(Listener(Acceptor::open(settings).map_err(fault)?, ReplayCache::default()))
    }

    /// Returns the name of the user.
    fn log_in(&self, ticket: &Credential) -> TestResult<String> {
        self.exchange(ticket, [SystemTime::now(); 2], |_| {})
    }

    /// A login with the clocks of client and server. `network` gets the tokens of both.
    fn exchange(
        &self,
        ticket: &Credential,
        [client_time, now]: [SystemTime; 2],
        mut network: impl FnMut(&mut Vec<u8>),
    ) -> TestResult<String> {
        let (mut client, mut token) = GssapiClient::begin(ticket, client_time).map_err(fault)?;
        let mut server = GssapiServer::default();
        loop {
            network(&mut token);
            match server.step(&token, &self.0, &self.1, now).map_err(fault)? {
                SaslStep::Done(_, user) => return Ok(user.name),
                SaslStep::Challenge(mut challenge) => {
                    network(&mut challenge);
                    token = client.answer(&challenge).map_err(fault)?.expect("a token");
                }
            }
        }
    }

    fn replay(&self, tokens: &[Vec<u8>], now: SystemTime) -> TestResult<()> {
        let mut server = GssapiServer::default();
        let mut of_client = tokens.iter().step_by(2);
        of_client.try_for_each(|it| server.step(it, &self.0, &self.1, now).map(drop)).map_err(fault)
    }
}

#[test]
fn replays_old_tickets_and_wrong_clocks_are_refused() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let settings = kdc.settings(SERVICE, "kafka");
    let listener = Listener::open(&settings)?;
    let ticket = ticket(&kdc.settings("alice", "alice"))?;
    let (now, mut tokens) = (SystemTime::now(), Vec::new());
    assert_eq!(listener.exchange(&ticket, [now; 2], |it| tokens.push(it.clone()))?, "alice");
    refused(listener.replay(&tokens, now), "a replay of an earlier login of alice")?;
    refused(listener.replay(&tokens, now + 5 * MINUTE), "a replay")?;
    refused(Listener::open(&settings)?.replay(&tokens, now), "no valid signature")?;
    // Parts of the first token are not signed. Changing them does not make it a new one.
    for at in 0..tokens[0].len() {
        let mut changed = tokens[0].clone();
        changed[at] ^= 0x20;
        refused(listener.replay(&[changed], now), "refused")?;
    }
    for (nth, why) in [(1, "did not prove"), (3, "did not prove"), (4, "no valid signature")] {
        let mut numbers = 0..;
        let forge = |token: &mut Vec<u8>| {
            if numbers.next() == Some(nth) {
                *token.last_mut().expect("not empty") ^= 1;
            }
        };
        refused(listener.exchange(&ticket, [now; 2], forge), why)?;
    }

    let at = |clocks| listener.exchange(&ticket, clocks, |_| {});
    at([now + 5 * MINUTE, now])?;
    refused(at([now + 6 * MINUTE, now]), "is 360 s ahead of the server's")?;
    refused(at([now - 6 * MINUTE, now]), "is 360 s behind the server's")?;
    refused(at([now - 60 * MINUTE; 2]), "not valid yet")?;
    let ends = UNIX_EPOCH + Duration::from_secs(ticket.ends.unsigned_abs());
    at([ends; 2])?;
    refused(at([ends + 6 * MINUTE; 2]), "expired 360 s ago")?;
    kdc.finish()
}

#[test]
fn wrong_keytab_of_a_listener_is_explained() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let open = |principal, keytab| Listener::open(&kdc.settings(principal, keytab));
    let fresh = || ticket(&kdc.settings("alice", "alice"));
    refused(open(SERVICE, "absent"), "cannot read the keytab")?;
    refused(open(SERVICE, "krb5.conf"), "is not a keytab")?;
    refused(open(SERVICE, "alice"), "no key of kafka/localhost@QUORATE.TEST, only of [alice@")?;
    let old = fresh()?;
    refused(open("alice", "alice")?.log_in(&old), "but this listener's principal is alice@")?;

    let listener = open(SERVICE, "kafka")?;
    kdc.admin(&format!("delprinc {SERVICE}"))?;
    kdc.add(SERVICE, "same-version")?;
    refused(listener.log_in(&*fresh()?), "the KDC has a different key")?;

    kdc.admin(&format!("ktadd -k newer -e aes128-cts:normal {SERVICE}"))?;
    let new = fresh()?;
    let why = "version 3 of kafka/localhost@QUORATE.TEST, but the server's keytab has version 2";
    refused(listener.log_in(&new), why)?;
    refused(open(SERVICE, "newer")?.log_in(&old), "the client needs a new ticket")?;
    kdc.admin(&format!("ktadd -k kafka -norandkey {SERVICE}"))?;
    wait_for("the keytab is reloaded", DEADLINE, || listener.log_in(&new))?;
    listener.log_in(&old)?;
    // This leaves holes in the file.
    kdc.admin(&format!("ktremove -k kafka {SERVICE} old"))?;
    open(SERVICE, "kafka")?.log_in(&new)?;

    kdc.admin(&format!("ktadd -k both -e aes256-sha2:normal,aes256-cts:normal {SERVICE}"))?;
    refused(open(SERVICE, "both")?.log_in(&*fresh()?), "type 20, which is not supported")?;
    kdc.finish()
}

#[test]
fn wrong_keytab_of_a_client_is_explained() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let alice = kdc.settings("alice", "alice");
    refused(TicketSource::open(&kdc.settings("bob", "alice")), "no key of bob@")?;
    let elsewhere = KerberosSettings { service_name: Some("other".into()), ..alice.clone() };
    gets_no_ticket(&elsewhere, "does not know other/localhost@")?;
    kdc.admin("cpw -randkey alice")?;
    gets_no_ticket(&alice, "is not the key that the KDC has")?;
    kdc.admin("modprinc -requires_preauth alice")?;
    gets_no_ticket(&alice, "is not the key that the KDC has")?;
    kdc.admin("delprinc alice")?;
    gets_no_ticket(&alice, "does not know alice@")?;
    kdc.finish()
}

#[test]
fn users_of_a_trusted_realm_need_a_rule() -> TestResult<()> {
    let kdc = Kdc::start()?;
    for realm in [REALM, PEOPLE] {
        kdc.admin(&format!("-r {realm} addprinc -pw trust krbtgt/{REALM}@{PEOPLE}"))?;
    }
    let user = format!("Jörg@{PEOPLE}");
    kdc.admin(&format!("-r {PEOPLE} addprinc -randkey {user}"))?;
    kdc.admin(&format!("-r {PEOPLE} ktadd -k user {user}"))?;
    let ticket = ticket(&kdc.settings(&user, "user"))?;
    let mut settings = kdc.settings(SERVICE, "kafka");
    refused(Listener::open(&settings)?.log_in(&ticket), "no rule matches")?;
    settings.rules =
        KerberosRules::parse("RULE:[1:$1@$0](.*@PEOPLE.TEST)s/@.*///L").map_err(fault)?;
    assert_eq!(Listener::open(&settings)?.log_in(&ticket)?, "jörg");
    kdc.finish()
}

#[test]
fn silent_and_lying_kdcs_are_skipped() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let [silent, lying] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port"));
    let [first, second] = [&silent, &lying].map(|it| it.local_addr().expect("bound"));
    let text = format!(
        "[realms]\n{REALM} = {{\nkdc = {first}\nkdc = {second}\n}}\ninclude {}\n",
        kdc.path("krb5.conf")
    );
    std::fs::write(kdc.path("more.conf"), text).map_err(fault)?;
    let liar = std::thread::spawn(move || {
        let (mut stream, _) = lying.accept()?;
        stream.write_all(&[0x7f; 4]).map(|()| stream)
    });
    let krb5_conf = Some(kdc.path("more.conf").into());
    ticket(&KerberosSettings { krb5_conf, ..kdc.settings("alice", "alice") })?;
    liar.join().expect("no panic").map_err(fault)?;
    kdc.finish()
}

#[test]
fn stale_keytab_does_not_lock_the_principal() -> TestResult<()> {
    let kdc = Kdc::start()?;
    for command in
        ["addpol -maxfailure 2 strict", "modprinc -policy strict alice", "ktadd -k new alice"]
    {
        kdc.admin(command)?;
    }
    let stale = TicketSource::open(&kdc.settings("alice", "alice")).map_err(fault)?;
    for host in ["localhost", "second", "third", "fourth"] {
        wait_for("the key is refused", DEADLINE, || refused(stale.wait(host), "out of date"))?;
    }
    std::fs::rename(kdc.path("new"), kdc.path("alice")).map_err(fault)?;
    wait_for("the new key works", DEADLINE, || stale.wait("localhost").map_err(fault))?;
    kdc.finish()
}

#[test]
fn broken_kdc_is_passed_over() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let broken = TcpListener::bind("127.0.0.1:0").map_err(fault)?;
    let first = format!("kdc = {}\nkdc = ", broken.local_addr().map_err(fault)?);
    let conf = std::fs::read_to_string(kdc.path("krb5.conf")).map_err(fault)?;
    std::fs::write(kdc.path("krb5.conf"), conf.replace("kdc = ", &first)).map_err(fault)?;
    std::thread::spawn(move || {
        for mut stream in broken.incoming().flatten() {
            let _ = stream.write_all(&[0; 4]);
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    ticket(&kdc.settings("alice", "alice"))?;
    kdc.finish()
}

#[test]
fn kdc_that_lacks_the_new_key_is_passed_over() -> TestResult<()> {
    let (kdc, lagging) = (Kdc::start()?, Kdc::start()?);
    let first = format!("kdc = {}\nkdc = ", lagging.address);
    let conf = std::fs::read_to_string(kdc.path("krb5.conf")).map_err(fault)?;
    std::fs::write(kdc.path("krb5.conf"), conf.replace("kdc = ", &first)).map_err(fault)?;
    ticket(&kdc.settings("alice", "alice"))?;
    // This principal needs no pre-authentication.
    ticket(&kdc.settings(SERVICE, "kafka"))?;
    lagging.finish()?;
    kdc.finish()
}

#[test]
fn older_keytab_replaces_the_keys_only_if_the_kdc_uses_it() -> TestResult<()> {
    let kdc = Kdc::start()?;
    let fresh = || ticket(&kdc.settings("alice", "alice"));
    let install = |name| std::fs::rename(kdc.path(name), kdc.path("used")).map_err(fault);
    kdc.admin(&format!("ktadd -k used {SERVICE}"))?;
    let (listener, before) = (Listener::open(&kdc.settings(SERVICE, "used"))?, fresh()?);
    let state = || listener.0.failure().map_or(Ok(()), Err);
    install("kafka")?;
    wait_for("it is reported", DEADLINE, || refused(state(), "from key version 3 to 2"))?;
    listener.log_in(&before)?;

    kdc.admin(&format!("delprinc {SERVICE}"))?;
    kdc.add(SERVICE, "again")?;
    install("again")?;
    wait_for("the new principal is used", DEADLINE, || {
        listener.log_in(&*fresh()?)?;
        state().map_err(fault)
    })?;
    refused(listener.log_in(&before), "needs key version 3")?;
    kdc.finish()
}

#[test]
fn key_that_the_kdc_lacks_is_reported_and_replaces_nothing() -> TestResult<()> {
    let (kdc, other) = (Kdc::start()?, Kdc::start()?);
    other.admin(&format!("ktadd -k newer {SERVICE}"))?;
    let install = |from: String| {
        std::fs::copy(from, kdc.path("next"))
            .and_then(|_| std::fs::rename(kdc.path("next"), kdc.path("used")))
            .map_err(fault)
    };
    install(kdc.path("kafka"))?;
    let settings = kdc.settings(SERVICE, "used");
    let (listener, source) =
        (Listener::open(&settings)?, TicketSource::open(&settings).map_err(fault)?);
    let state = || listener.0.failure().or(source.unusable_file()).map_or(Ok(()), Err);
    let (before, foreign) = (ticket(&settings)?, ticket(&other.settings("alice", "alice"))?);

    install(other.path("newer"))?;
    wait_for("the listener has read it", DEADLINE, || listener.log_in(&foreign))?;
    wait_for("it is reported", DEADLINE, || refused(state(), "The former key is in use"))?;
    listener.log_in(&*ticket(&settings)?)?;

    install(kdc.path("kafka"))?;
    wait_for("the wrong key is forgotten", DEADLINE, || {
        refused(listener.log_in(&foreign), "needs key version 3")
    })?;
    wait_for("the report ends", DEADLINE, || state().map_err(fault))?;

    kdc.admin(&format!("ktadd -k rotated {SERVICE}"))?;
    install(kdc.path("rotated"))?;
    wait_for("the old key is revoked", DEADLINE, || {
        refused(listener.log_in(&before), "needs key version 2")
    })?;
    other.finish().and(kdc.finish())
}

#[test]
fn early_keytab_works_as_soon_as_the_kdc_has_its_key() -> TestResult<()> {
    let (kdc, other) = (Kdc::start()?, Kdc::start()?);
    let change = format!("cpw -pw next-password {SERVICE}");
    kdc.admin(&format!("modprinc +requires_preauth {SERVICE}"))?;
    other.admin(&change)?;
    other.admin(&format!("ktadd -k next -norandkey {SERVICE}"))?;
    let settings = kdc.settings(SERVICE, "kafka");
    ticket(&settings)?;
    std::fs::rename(other.path("next"), kdc.path("kafka")).map_err(fault)?;
    ticket(&settings)?;
    kdc.admin(&change)?;
    // Only the first attempt: the pause after a refusal would end later anyway.
    TicketSource::open(&settings).and_then(|it| it.wait("localhost")).map_err(fault)?;
    other.finish().and(kdc.finish())
}

#[test]
fn former_key_outlasts_the_kdc() -> TestResult<()> {
    let (kdc, other) = (Kdc::start()?, Kdc::start()?);
    let settings = kdc.settings(SERVICE, "kafka");
    ticket(&settings)?;
    std::fs::rename(other.path("kafka"), kdc.path("kafka")).map_err(fault)?;
    let (listener, valid) = (Listener::open(&settings)?, ticket(&settings)?);
    let conf = format!(
        "[realms]\n{REALM} = {{\nkdc = 127.0.0.1:1\n}}\n[libdefaults]\ndefault_realm = {REALM}\n"
    );
    std::fs::write(kdc.path("krb5.conf"), conf).map_err(fault)?;
    gets_no_ticket(&settings, "no KDC")?;
    listener.log_in(&valid)?;
    other.finish().and(kdc.finish())
}

#[test]
fn former_key_is_kept_if_the_kdc_has_stopped_first() -> TestResult<()> {
    let (kdc, other) = (Kdc::start()?, Kdc::start()?);
    let settings = kdc.settings(SERVICE, "kafka");
    let valid = ticket(&settings)?;
    let conf = format!(
        "[realms]\n{REALM} = {{\nkdc = 127.0.0.1:1\n}}\n[libdefaults]\ndefault_realm = {REALM}\n"
    );
    std::fs::write(kdc.path("krb5.conf"), conf).map_err(fault)?;
    std::fs::rename(other.path("kafka"), kdc.path("kafka")).map_err(fault)?;
    gets_no_ticket(&settings, "no KDC")?;
    Listener::open(&settings)?.log_in(&valid)?;
    other.finish().and(kdc.finish())
}

#[test]
fn keytab_without_the_strongest_key_replaces_nothing() -> TestResult<()> {
    let kdc = Kdc::start()?;
    kdc.admin(&format!("ktadd -k both -e aes256-cts:normal,aes128-cts:normal {SERVICE}"))?;
    let settings = kdc.settings(SERVICE, "both");
    ticket(&settings)?;
    // The file begins with two bytes, and each entry with its size.
    let mut keytab = std::fs::read(kdc.path("both")).map_err(fault)?;
    keytab.drain(2..6 + usize::from(u16::from_be_bytes([keytab[4], keytab[5]])));
    std::fs::write(kdc.path("both"), keytab).map_err(fault)?;
    let valid = ticket(&settings)?;
    Listener::open(&settings)?.log_in(&valid)?;
    let source = TicketSource::open(&settings).map_err(fault)?;
    wait_for("it is reported", DEADLINE, || {
        refused(source.unusable_file().map_or(Ok(()), Err), "lacks the strongest")
    })?;
    kdc.finish()
}
