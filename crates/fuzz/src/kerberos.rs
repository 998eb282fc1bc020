//! The tokens that a Kerberos listener gets. The keytab and the valid token are of a realm that was made for this, as
//! in the guide. MIT's library made the token.

use quorate_security::kerberos::{Acceptor, GssapiServer, ReplayCache};
use quorate_security::settings::{Mechanism, MechanismSettings};
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

const TOKEN: &[u8] = include_bytes!("../../security/tests/fixtures/kerberos.token");
const MADE_AT: Duration = Duration::from_secs(1_798_165_151);

static ACCEPTOR: LazyLock<Acceptor> = LazyLock::new(|| {
    let jaas = concat!(
        "M required principal=kafka/localhost@EXAMPLE.COM krb5Conf=/dev/null useKeyTab=true keyTab='",
        env!("CARGO_MANIFEST_DIR"),
        "/../security/tests/fixtures/kerberos.keytab';"
    );
    let get = |key: &str| (key == "sasl.jaas.config").then(|| jaas.to_owned());
    let settings = MechanismSettings::read(Mechanism::Gssapi, &get, &mut Vec::new());
    Acceptor::open(&settings.kerberos.expect("set for GSSAPI")).expect("a valid keytab")
});

/// Sends the input as the last token of a valid login, and then as the first token of another one.
pub fn tokens(input: &[u8]) {
    let (replays, mut server) = (ReplayCache::default(), GssapiServer::default());
    let step = |server: &mut GssapiServer, token| {
        server.step(token, &ACCEPTOR, &replays, UNIX_EPOCH + MADE_AT)
    };
    step(&mut server, TOKEN).expect("the token is valid");
    step(&mut server, input).expect_err("only the client can sign");
    let refused = step(&mut GssapiServer::default(), input).expect_err("forged or replayed").0;
    assert!(refused.len() < 4096 && !refused.contains('\n'), "not for a log: {refused}");
}

/// The valid token, changes of its unencrypted start, signed data with wrong lengths, and deep nesting.
pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = vec![TOKEN.to_vec()];
    for at in 0..128 {
        for bytes in [&[0][..], b"\n", &[0x80], &[0x84, 0x7f], &[0x88], &[0xff; 12]] {
            seeds.push([&TOKEN[..at], bytes, &TOKEN[at + bytes.len()..]].concat());
        }
    }
    for lengths in [[0, 0, 0, 0], [0, 12, 0, 0], [0, 12, 0xff, 0xff], [0xff; 4]] {
        seeds.push([&[5, 4, 0, 0xff][..], &lengths, &[1; 24]].concat());
    }
    let within = |tag: u8, content: &[u8]| {
        [&[tag, 0x82][..], &(content.len() as u16).to_be_bytes(), content].concat()
    };
    let deep = (0..7000).fold(Vec::new(), |inner, _| within(0x30, &within(0xa0, &inner)));
    let without_lengths = [0x30, 0x80, 0xa0, 0x80].repeat(15_000);
    let wide = within(0x30, &[0xa9, 0].repeat(30_000));
    for request in [deep, without_lengths, wide] {
        let mechanism_and_id = &TOKEN[4..17];
        seeds.push(within(0x60, &[mechanism_and_id, &within(0x6e, &request)].concat()));
    }
    seeds
}
