//! Keys and tokens from an issuer's web server that is available, offline, or has changed.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use quorate_security::sasl::{OauthServer, SaslStep};
use quorate_security::settings::{
    ClientAuth, Mechanism, MechanismSettings, OauthSettings, TlsSettings,
};
use quorate_security::{JwtRules, KeySource, Secret, TokenSource};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The issuer's response to any request, and the last request.
#[derive(Clone, Default)]
struct Issuer {
    answer: Arc<Mutex<(u16, String)>>,
    asked: Arc<Mutex<String>>,
    count: Arc<AtomicUsize>,
    address: Arc<Mutex<String>>,
}

impl Issuer {
    /// Serves until the test ends. Returns its address.
    fn start(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = format!("http://{}/", listener.local_addr().expect("bound"));
        *self.address.lock().unwrap() = address.clone();
        let this = self.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut reader = BufReader::new(stream.expect("a connection"));
                let (mut line, mut length, mut login) = (String::new(), 0, String::new());
                while line != "\r\n" {
                    line.clear();
                    reader.read_line(&mut line).expect("a header");
                    let lower = line.to_lowercase();
                    if lower.starts_with("authorization:") {
                        login = line["authorization:".len()..].trim().to_owned();
                    }
                    if let Some(value) = lower.strip_prefix("content-length:") {
                        length = value.trim().parse().expect("a number");
                    }
                }
                let mut body = vec![0; length];
                reader.read_exact(&mut body).expect("a body");
                this.count.fetch_add(1, Ordering::SeqCst);
                *this.asked.lock().unwrap() =
                    format!("{login} {}", String::from_utf8(body).expect("text"));
                let (status, text) = this.answer.lock().unwrap().clone();
                let length = text.len();
                let head = format!("HTTP/1.1 {status} It\r\nContent-Length: {length}\r\n");
                let response = format!("{head}Connection: close\r\n\r\n{text}");
                // A dropped source does not read the response.
                let _ = reader.get_mut().write_all(response.as_bytes());
            }
        });
        address
    }

    fn at(&self) -> String {
        self.address.lock().unwrap().clone()
    }

    fn count(&self) -> usize {
        self.count.load(Ordering::SeqCst)
    }

    fn answers(&self, status: u16, text: &str) {
        *self.answer.lock().unwrap() = (status, text.to_owned());
    }
}

/// The key of RFC 7515, appendix A.3, and a token signed with it: `{"iss":"joe","exp":1300819380,...}`.
const KEYS: &str = r#"{"keys":[{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"}]}"#;
const TOKEN: &str = "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q";

fn open_keys(url: &str, jwks_refresh: Duration) -> Result<KeySource, String> {
    KeySource::open(url, &OauthSettings { jwks_refresh, ..OauthSettings::default() })
}

/// Whether the current keys accept the RFC's token.
fn lets_in(keys: &KeySource) -> bool {
    logs_in(&mut OauthServer::default(), keys)
}

fn logs_in(server: &mut OauthServer, keys: &KeySource) -> bool {
    let rules = JwtRules {
        subject_claim: "iss".to_owned(),
        audiences: vec![],
        allows_any_audience: true,
        issuer: None,
        clock_skew_seconds: 0,
    };
    let message = format!("n,,\u{1}auth=Bearer {TOKEN}\u{1}\u{1}");
    let Ok(keys) = keys.current() else { return false };
    let verdict = server.step(message.as_bytes(), &keys, &rules, 1_300_819_000_000);
    matches!(verdict, Ok(SaslStep::Done(..)))
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn keys_are_required_and_outlive_their_issuer() {
    let issuer = Issuer::default();
    let at = issuer.start();
    for (status, response) in [(500, KEYS), (200, "{}"), (200, "<html>")] {
        issuer.answers(status, response);
        let keys = open_keys(&at, Duration::ZERO).expect("it may come later");
        let why = keys.current().expect_err("no keys were sent");
        assert!(why.contains(&at), "the endpoint is named: {why}");
    }
    issuer.answers(200, KEYS);
    let keys = open_keys(&at, Duration::ZERO).expect("it is there");
    wait_until("the keys are there", || lets_in(&keys));
    issuer.answers(503, "");
    let before = issuer.count();
    wait_until("the keys are fetched again", || issuer.count() > before + 1);
    assert!(lets_in(&keys));
    // After a restart, this node would accept no login.
    assert!(keys.failure().is_some_and(|why| why.contains(&at)));
}

#[test]
fn replaced_keys_accept_no_tokens() {
    let issuer = Issuer::default();
    issuer.answers(200, KEYS);
    let keys = open_keys(&issuer.start(), Duration::ZERO).expect("it is there");
    wait_until("the keys are there", || lets_in(&keys));
    // Another point of the curve: twice the base.
    let other = KEYS
        .replace(
            "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
            "fPJ7GI0DT36KUjgDBLUaw8CJaeJ38hs1pgtI_EdmmXg",
        )
        .replace(
            "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
            "B3dVENuO0EApPZrGn3Qw27p9reY86YIpngS3nSJ4c9E",
        );
    issuer.answers(200, &other);
    wait_until("the new keys are used", || !lets_in(&keys));
    let mut server = OauthServer::default();
    assert!(!logs_in(&mut server, &keys) && server.key_is_unknown(), "it asks for newer keys");
}

#[test]
fn many_tokens_with_unknown_keys_cause_one_fetch() {
    let issuer = Issuer::default();
    issuer.answers(200, KEYS);
    let began = Instant::now();
    let keys = open_keys(&issuer.start(), Duration::from_secs(3600)).expect("it is there");
    wait_until("the keys are there", || lets_in(&keys));
    for _ in 0..10_000 {
        keys.key_is_unknown();
    }
    // A second source of the same issuer already has its response. If the many tokens had caused a request, it would
    // have arrived before that one.
    let second = open_keys(&issuer.at(), Duration::from_secs(3600)).expect("it is there");
    wait_until("the second source has keys", || lets_in(&second));
    let early = issuer.count() - 2;
    assert!(early == 0 || early == 1 && began.elapsed().as_secs() >= 5, "one request per source");
    // The issuer may have new keys, and the other controllers' tokens may need them.
    wait_until("the keys are fetched again", || issuer.count() == 3);
    assert!(began.elapsed() < Duration::from_secs(50), "took {:?}", began.elapsed());
}

/// An endpoint that accepts connections and never responds.
fn silent() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("http://{}/", listener.local_addr().expect("bound"));
    (listener, address)
}

#[test]
fn silent_endpoint_delays_no_start_or_login() {
    let (_listener, at) = silent();
    let began = Instant::now();
    let keys = open_keys(&at, Duration::from_secs(3600)).expect("it may come later");
    for _ in 0..1000 {
        let why = keys.current().expect_err("it never responds");
        assert!(why.contains(&at), "the endpoint is named: {why}");
        keys.key_is_unknown();
    }
    let settings = client_settings(&at);
    let token = TokenSource::open(&settings).expect("usable").expect("it has a place");
    for _ in 0..1000 {
        let why = token.current().expect_err("it never responds");
        assert!(why.contains(&at), "the endpoint is named: {why}");
    }
    // A single request to the endpoint takes 10 s until it times out.
    assert!(began.elapsed() < Duration::from_secs(9), "took {:?}", began.elapsed());
}

fn client_settings(url: &str) -> OauthSettings {
    OauthSettings {
        token_url: Some(url.to_owned()),
        client_id: Some("controller".to_owned()),
        client_secret: Some(Secret::new("s&cret")),
        scope: Some("kafka".to_owned()),
        ..OauthSettings::default()
    }
}

#[test]
fn node_gets_token_for_id_and_secret() {
    let issuer = Issuer::default();
    let settings = client_settings(&issuer.start());
    let open = || TokenSource::open(&settings).expect("usable").expect("it has a place");
    issuer.answers(200, r#"{"access_token":"a.b.c","token_type":"Bearer"}"#);
    assert_eq!(open().wait().expect("given").reveal(), "a.b.c");
    let requested = || issuer.asked.lock().unwrap().clone();
    assert_eq!(
        requested(),
        "Basic Y29udHJvbGxlcjpzJmNyZXQ= grant_type=client_credentials&scope=kafka"
    );
    // An issuer that refuses HTTP Basic gets the secret in the form.
    issuer.answers(401, "");
    let _refused = open();
    wait_until("the form is sent", || {
        requested()
            == " grant_type=client_credentials&scope=kafka&client_id=controller&client_secret=s%26cret"
    });
    for (status, response) in [(401, r#"{"error":"invalid_client"}"#), (200, "{}")] {
        issuer.answers(status, response);
        let why = open().wait().expect_err("it gave none");
        assert!(!why.contains("s&cret") && !why.contains("s%26cret"), "{why}");
    }
}

#[test]
fn token_is_reused_until_it_expires() {
    let issuer = Issuer::default();
    let settings = client_settings(&issuer.start());
    issuer.answers(200, r#"{"access_token":"a.b.c","expires_in":3600}"#);
    let source = TokenSource::open(&settings).expect("usable").expect("it has a place");
    assert_eq!(source.wait().expect("given").reveal(), "a.b.c");
    // The issuer is offline, and logins keep working.
    issuer.answers(503, "");
    for _ in 0..10 {
        assert_eq!(source.current().expect("still valid").reveal(), "a.b.c");
    }
    assert_eq!(issuer.count(), 1);
    issuer.answers(200, r#"{"access_token":"a.b.c","expires_in":0}"#);
    let source = TokenSource::open(&settings).expect("usable").expect("it has a place");
    assert!(source.wait().expect_err("it has expired").contains("expired"));
}

#[test]
fn token_is_renewed_by_its_own_end() {
    let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
    let answer = |ends: u64, stated: u64| {
        let claims = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"exp":{ends}}}"#));
        format!(r#"{{"access_token":"a.{claims}.c","expires_in":{stated}}}"#)
    };
    let open = |answer: String| {
        let issuer = Issuer::default();
        issuer.answers(200, &answer);
        let source = TokenSource::open(&client_settings(&issuer.start()));
        (issuer, source.expect("usable").expect("it has a place"))
    };
    let (_, source) = open(answer(now + 3600, 0));
    source.wait().expect("it is valid for an hour");
    let (cache, _source) = open(answer(now + 2, 3600));
    wait_until("the next token is requested", || cache.count() > 1);
}

#[test]
fn only_a_token_file_counts_as_unusable() {
    let open = |url: &str| {
        let source =
            TokenSource::open(&client_settings(url)).expect("usable").expect("has a place");
        assert!(source.wait().is_err());
        source.unusable_file()
    };
    assert!(open("file:/no/such/token").expect("it is missing").contains("token file"));
    let issuer = Issuer::default();
    issuer.answers(503, "");
    assert_eq!(open(&issuer.start()), None);
}

#[test]
fn token_of_a_denied_user_does_not_replace_a_working_one() {
    let token = |user: &str| {
        let claims =
            BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"sub":"{user}","exp":9000000000}}"#));
        format!("header.{claims}.signature")
    };
    let issuer = Issuer::default();
    let issue = |user| issuer.answers(200, &format!(r#"{{"access_token":"{}"}}"#, token(user)));
    let settings =
        OauthSettings { subject_claim: "sub".into(), ..client_settings(&issuer.start()) };
    issue("controller");
    let source = TokenSource::open(&settings).expect("usable").expect("it has a place");
    source.wait().expect("given");
    source.expect_subjects(Box::new(|it| if it == "guest" { Err("no".into()) } else { Ok(()) }));
    issue("guest");
    source.is_rejected("c2", &Secret::new(token("controller")));
    wait_until("it is refused", || source.failure().is_some_and(|it| it.contains("guest")));
    assert_eq!(source.claim("sub").as_deref(), Some("controller"));
    issue("successor");
    wait_until("it is used", || source.claim("sub").as_deref() == Some("successor"));
}

#[test]
fn issuer_may_take_a_shorter_key_with_the_same_id() {
    let claims = BASE64_URL_SAFE_NO_PAD.encode(r#"{"exp":9000000000}"#);
    let [long, short] = ["signature", "short"].map(|it| format!("header.{claims}.{it}"));
    let issuer = Issuer::default();
    let settings = client_settings(&issuer.start());
    let issue = |token| issuer.answers(200, &format!(r#"{{"access_token":"{token}"}}"#));
    issue(&long);
    let source = TokenSource::open(&settings).expect("usable").expect("it has a place");
    let first = source.wait().expect("given");
    source.is_accepted("c2", &first);
    issue(&short);
    source.is_rejected("c2", &first);
    wait_until("it is used", || source.current().is_ok_and(|it| it.reveal() == short));
}

/// Responds over TLS, and only to a client with a certificate. Returns its URL. The path `/to/URL` redirects.
fn serve_keys_privately(settings: &TlsSettings) -> String {
    let config = quorate_security::tls::server(settings).expect("usable stores").config;
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("https://{}/", listener.local_addr().expect("bound"));
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let connection = rustls::ServerConnection::new(config.clone()).expect("a connection");
            let mut reader = BufReader::new(rustls::StreamOwned::new(connection, stream));
            let lines =
                reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty());
            if let Some(path) = String::from_iter(lines).split(' ').nth(1) {
                let status = path
                    .strip_prefix("/to/")
                    .map_or("200 OK".to_owned(), |it| format!("302 Found\r\nLocation: {it}"));
                let head = format!(
                    "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
                    KEYS.len()
                );
                let _ = reader.get_mut().write_all((head + KEYS).as_bytes());
            }
        }
    });
    url
}

/// An issuer that requires a certificate of its private authority: its URL, the settings that trust it, and the folder of their stores.
fn private_issuer() -> (String, OauthSettings, tempfile::TempDir) {
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let new_key = || rcgen::KeyPair::generate().expect("a key");
    let authority = rcgen::CertifiedIssuer::self_signed(params, new_key()).expect("an authority");
    let (key, params) = (new_key(), rcgen::CertificateParams::new(["127.0.0.1".into()]).unwrap());
    let certificate = params.signed_by(&key, &authority).expect("a certificate");
    let home = tempfile::tempdir().expect("a directory");
    let (keys, trust) = (home.path().join("keys.pem"), home.path().join("trust.pem"));
    std::fs::write(&keys, key.serialize_pem() + &certificate.pem()).expect("a file");
    std::fs::write(&trust, authority.pem()).expect("a file");
    let jaas = format!(
        "M required ssl.truststore.type=PEM ssl.truststore.location='{}' ssl.keystore.type=PEM ssl.keystore.location='{}';",
        trust.display(),
        keys.display()
    );
    let get = |key: &str| (key == "sasl.jaas.config").then(|| jaas.clone());
    let settings = MechanismSettings::read(Mechanism::OauthBearer, &get, &mut Vec::new()).oauth;
    let tls = settings.issuer_tls.clone().expect("it has such options");
    let url = serve_keys_privately(&TlsSettings { client_auth: ClientAuth::Required, ..tls });
    (url, settings, home)
}

#[test]
fn key_of_another_certificate_is_a_failure_until_it_is_repaired() {
    let (url, settings, home) = private_issuer();
    let store = home.path().join("keys.pem");
    let right = std::fs::read_to_string(&store).expect("a file");
    let certificate = &right[right.find("-----BEGIN CERTIFICATE").expect("it has one")..];
    let other_key = rcgen::KeyPair::generate().expect("a key").serialize_pem();
    std::fs::write(&store, other_key + certificate).expect("a file");
    let keys = KeySource::open(&url, &settings).expect("usable");
    wait_until("it fails", || keys.failure().is_some());
    assert!(keys.failure().is_some_and(|it| it.contains("cannot be used together")));
    std::fs::write(&store, &right).expect("a file");
    wait_until("the keys arrive", || lets_in(&keys));
}

#[test]
fn issuer_with_a_private_authority_is_trusted_by_options_of_the_login_module() {
    let (url, settings, _home) = private_issuer();
    let trusting = KeySource::open(&url, &settings).expect("usable");
    wait_until("the keys arrive", || lets_in(&trusting));
    let other = open_keys(&url, Duration::ZERO).expect("usable");
    wait_until("the option is named", || {
        other.failure().is_some_and(|it| it.contains("ssl.truststore.location"))
    });
}

#[test]
fn redirect_must_keep_tls() {
    let ((url, settings, _home), plain) = (private_issuer(), Issuer::default());
    plain.answers(200, KEYS);
    for (target, is_followed) in [(url.clone(), true), (plain.start(), false)] {
        let keys = KeySource::open(&format!("{url}to/{target}"), &settings).expect("usable");
        wait_until("it has an answer", || lets_in(&keys) || keys.failure().is_some());
        assert_eq!(lets_in(&keys), is_followed, "{:?}", keys.failure());
    }
}

#[test]
fn lost_store_for_the_issuer_counts_as_unusable() {
    let (url, OauthSettings { issuer_tls, .. }, home) = private_issuer();
    let settings = OauthSettings { issuer_tls, ..client_settings(&url) };
    let source = TokenSource::open(&settings).expect("usable").expect("it has a place");
    std::fs::remove_file(home.path().join("trust.pem")).expect("it was there");
    wait_until("it is named", || source.unusable_file().is_some_and(|it| it.contains("trust.pem")));
}

#[test]
fn endpoint_without_an_address_forbids_a_restart() {
    let token = TokenSource::open(&client_settings("http://issuer.invalid/")).unwrap().unwrap();
    wait_until("it is noticed", || {
        token.unusable_file().is_some_and(|it| it.contains("issuer.invalid:80 cannot be resolved"))
    });
}

#[test]
fn keys_without_an_address_forbid_a_restart() {
    let url = "http://issuer.invalid/";
    let keys = KeySource::open(url, &client_settings(url)).unwrap();
    wait_until("it is noticed", || {
        keys.failure_after_restart().is_some_and(|it| it.contains("would not find the keys"))
    });
}
