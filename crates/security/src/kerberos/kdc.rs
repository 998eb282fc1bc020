//! Asks a KDC for tickets, over TCP (RFC 4120, 3.1, 3.3 and 5.4). Everything here blocks.

use super::conf::Krb5Conf;
use super::der::{self, Der};
use super::key::{Encrypted, Key, SUPPORTED, Usage, supported_types};
use super::messages::{ApRequest, Authenticator, Credential, VERSION};
use super::name::Name;
use super::own_keys::LoginKey;
use super::refusals::Refusals;
use super::{MESSAGE_MAX_BYTES, random_number, unix_time};
use crate::names::{BlockingResolver, Fallback};
use picky_krb::constants::error_codes as codes;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::PoisonError;
use std::time::{Duration, Instant, SystemTime};

/// After this time without a whole response, the next KDC is asked.
const TIMEOUT: Duration = Duration::from_secs(4);
/// The same for the first lookup of its name. The C library asks the second name server after five seconds.
pub(super) const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(6);
/// The lifetime that is asked for. The KDC shortens it to what it allows.
const LIFETIME_SECONDS: i64 = 24 * 3600;
const AS_REQUEST: u32 = 10;
const AS_REPLY: u32 = 11;
const TGS_REQUEST: u32 = 12;
const TGS_REPLY: u32 = 13;
/// KDCs use either number for the encrypted part of either reply.
const REPLY_CONTENTS: [u32; 2] = [25, 26];
const ERROR: u32 = 30;
/// Types of pre-authentication data.
const PROOF_BY_TICKET: u32 = 1;
const PROOF_BY_TIMESTAMP: u32 = 2;
const KEY_TYPE_HINTS: u32 = 19;

/// The KDCs of one realm. The one that responded last is asked first.
pub(super) struct Kdc {
    realm: String,
    addresses: Vec<String>,
    names: BlockingResolver,
    /// Where the last response came from. One name may have several addresses.
    responded: Option<SocketAddr>,
}

/// A request for a ticket, without the proof of who asks.
struct Request<'a> {
    kind: u32,
    client: &'a Name,
    service: &'a Name,
    nonce: u32,
    body: Vec<u8>,
}

impl Kdc {
    pub fn of(conf: &Krb5Conf, realm: &str) -> Result<Kdc, String> {
        let names = BlockingResolver::of_process().clone();
        Ok(Kdc { realm: realm.to_owned(), addresses: conf.kdcs(realm)?, names, responded: None })
    }

    /// Gets a ticket-granting ticket with the newest key in a keytab. `None` if the KDC has another key.
    pub fn log_in(
        &mut self,
        client: &Name,
        LoginKey { keytab, refused }: &LoginKey,
    ) -> Result<Option<Credential>, String> {
        let version = keytab.newest_version();
        let keys: Vec<&Key> = keytab.keys_of(version).collect();
        let types: Vec<u32> = keys.iter().map(|it| it.key_type()).collect();
        let service = Name::ticket_granting(&self.realm, &self.realm);
        let request = Request::new(AS_REQUEST, client, &service, &types)?;
        let open = |response: &[u8]| {
            let (ticket, content) = request.reply(AS_REPLY, response)?;
            let plain = keytab.decrypt(Usage::AsReply, &content);
            plain.map(|it| request.credential(ticket, &it)).transpose()
        };
        let (_, response) = self.send(&request.encode(None))?;
        if error_code(&response) != Some(codes::KDC_ERR_PREAUTH_REQUIRED) {
            // A request without a proof is no failed login, so all KDCs may be asked.
            let elsewhere = || {
                self.all_addresses().into_iter().find_map(|(at, host)| {
                    let ticket = open(&call(at, &request.encode(None)).ok()?).ok()??;
                    self.prefer(at, &host);
                    Some(ticket)
                })
            };
            return Ok(open(&response)?.or_else(elsewhere));
        }
        let key = hinted_key(&response, &keys).unwrap_or(keys[0]);
        let (seconds, micros) = unix_time(SystemTime::now());
        let now = der::fields([(0, der::time(seconds)), (1, der::number(micros))]);
        let proof = (PROOF_BY_TIMESTAMP, key.encrypt(Usage::Timestamp, &now)?);
        // The threads of all hosts take turns, so that only one of them fails.
        let mut refused = refused.lock().unwrap_or_else(PoisonError::into_inner);
        let response = self.prove(&request.encode(Some(proof)), &mut refused)?;
        response.map_or(Ok(None), |it| open(&it))
    }

    /// Sends a request with a proof of the key. `None` if the KDCs refuse the key, or have refused it a short time ago.
    fn prove(&mut self, message: &[u8], refused: &mut Refusals) -> Result<Option<Vec<u8>>, String> {
        if refused.is_empty() {
            let (at, response) = self.send(message)?;
            if !record_verdict(refused, at, &response) {
                return Ok(Some(response));
            }
        }
        let (mut all, mut silent, mut other_error) = (self.all_addresses(), None, None);
        all.sort_by_key(|(at, _)| refused.order(*at));
        for (at, host) in all {
            if !refused.may_ask(at, Instant::now()) {
                continue;
            }
            match ask(at, message) {
                Ok(response) if record_verdict(refused, at, &response) => {}
                Ok(response) if is_final(&response) => {
                    self.prefer(at, &host);
                    return Ok(Some(response));
                }
                Ok(response) => other_error = other_error.or(Some(response)),
                Err(error) if refused.has_accepted(at) => silent = Some(format!("{host}: {error}")),
                Err(_) => {}
            }
        }
        silent.map_or(Ok(other_error), |why| {
            Err(format!(
                "the KDC that has the key does not respond ({why}), and another one has refused it; check their replication"
            ))
        })
    }

    /// Gets a ticket for a service of this realm.
    pub fn ticket(&mut self, granting: &Credential, service: &Name) -> Result<Credential, String> {
        let Credential { client, key, .. } = granting;
        let request = Request::new(TGS_REQUEST, client, service, &supported_types())?;
        let authenticator = Authenticator {
            client: client.clone(),
            checksum: key.checksum(Usage::TgsChecksum, &request.body),
            time: unix_time(SystemTime::now()),
            subkey: None,
            sequence: random_number()?,
        };
        let authenticator = authenticator.encrypt(key, Usage::TgsAuthenticator)?;
        let proof = (PROOF_BY_TICKET, ApRequest::encode(&granting.ticket, authenticator, false));
        let (_, response) = self.send(&request.encode(Some(proof)))?;
        let (ticket, content) = request.reply(TGS_REPLY, &response)?;
        let plain = key.decrypt(Usage::TgsReply, &content).ok_or_else(|| request.unusable())?;
        Ok(Credential { client_ends: granting.client_ends, ..request.credential(ticket, &plain)? })
    }

    /// The first final response, or else the first error of a KDC, and who sent it.
    fn send(&mut self, message: &[u8]) -> Result<(SocketAddr, Vec<u8>), String> {
        let (mut failures, mut refusal) = (Vec::new(), None);
        for _ in 0..self.addresses.len() {
            let host = &self.addresses[0];
            let all = self.look_up(host).inspect_err(|it| failures.push(format!("{host}: {it}")));
            for at in all.unwrap_or_default() {
                match ask(at, message) {
                    Ok(response) if is_final(&response) => {
                        self.responded = Some(at);
                        return Ok((at, response));
                    }
                    Ok(response) => refusal = refusal.or(Some((at, response))),
                    Err(error) => failures.push(format!("{host}: {error}")),
                }
            }
            self.addresses.rotate_left(1);
        }
        refusal.ok_or_else(|| {
            format!("no KDC of {} responds over TCP ({})", self.realm, failures.join("; "))
        })
    }

    /// The address of each KDC, with its `host:port`.
    fn all_addresses(&self) -> Vec<(SocketAddr, String)> {
        let mut all = Vec::new();
        for host in &self.addresses {
            all.extend(self.look_up(host).into_iter().flatten().map(|at| (at, host.clone())));
        }
        all
    }

    /// Later requests go to this KDC first. One that lacks the client's new key may also lack that of the service.
    fn prefer(&mut self, at: SocketAddr, host: &str) {
        self.responded = Some(at);
        self.addresses.sort_by_key(|it| it != host);
    }

    fn look_up(&self, host: &str) -> io::Result<Vec<SocketAddr>> {
        let mut all = self.names.addresses(host, LOOK_UP_TIMEOUT, Fallback::LastKnown)?;
        all.sort_by_key(|it| Some(*it) != self.responded);
        Ok(all)
    }
}

impl<'a> Request<'a> {
    fn new(
        kind: u32,
        client: &'a Name,
        service: &'a Name,
        key_types: &[u32],
    ) -> Result<Request<'a>, String> {
        let nonce = random_number()?;
        let body = der::fields([
            (0, der::flags(0)),
            (1, if kind == AS_REQUEST { client.encode() } else { Vec::new() }),
            (2, der::text(&service.realm)),
            (3, service.encode()),
            (5, der::time(unix_time(SystemTime::now()).0 + LIFETIME_SECONDS)),
            (7, der::number(nonce)),
            (8, der::sequence(key_types.iter().copied().map(der::number))),
        ]);
        Ok(Request { kind, client, service, nonce, body })
    }

    fn encode(&self, proof: Option<(u32, Vec<u8>)>) -> Vec<u8> {
        let proof = proof.map(|(kind, value)| {
            der::sequence([der::fields([(1, der::number(kind)), (2, der::bytes(&value))])])
        });
        let fields = der::fields([
            (1, der::number(VERSION)),
            (2, der::number(self.kind)),
            (3, proof.unwrap_or_default()),
            (4, self.body.clone()),
        ]);
        der::application(self.kind, &fields)
    }

    /// The ticket in a response, and the part for its owner.
    fn reply<'r>(
        &self,
        kind: u32,
        response: &'r [u8],
    ) -> Result<(&'r [u8], Encrypted<'r>), String> {
        if let Some(code) = error_code(response) {
            return Err(format!("{} (Kerberos error {code})", self.explain(code)));
        }
        let parts = |reply: Der<'r>| Some((reply.field(5)?.0, Encrypted::decode(reply.field(6)?)?));
        Der(response).application(kind).and_then(parts).ok_or_else(|| self.unusable())
    }

    /// Checks that the decrypted part of a reply belongs to this request.
    fn credential(&self, ticket: &[u8], plain: &[u8]) -> Result<Credential, String> {
        let decode = || {
            let content = REPLY_CONTENTS.into_iter().find_map(|it| Der(plain).application(it))?;
            let credential = Credential {
                client: self.client.clone(),
                service: Name::decode(content, 9)?,
                ticket: ticket.to_vec(),
                key: Key::decode(content.field(0)?)?,
                ends: content.field(7)?.time()?,
                // Some KDCs send the first day of 1970 for "never".
                client_ends: content.field(3).and_then(Der::time).filter(|it| *it > 0),
            };
            (content.field(2)?.number()? == self.nonce).then_some(credential)
        };
        let credential = decode().ok_or_else(|| self.unusable())?;
        if !credential.service.is_same_service(self.service) {
            return Err(format!(
                "the KDC sent a ticket for {} instead of {}; referrals are not followed, so check \
                 [domain_realm] in krb5.conf",
                credential.service, self.service
            ));
        }
        Ok(credential)
    }

    fn unusable(&self) -> String {
        format!("the KDC's response is not a valid reply to the request for {}", self.service)
    }

    fn explain(&self, code: u32) -> String {
        let Request { client, service, .. } = self;
        match code {
            codes::KDC_ERR_C_PRINCIPAL_UNKNOWN => {
                format!("the KDC does not know {client}; check principal in sasl.jaas.config")
            }
            codes::KDC_ERR_S_PRINCIPAL_UNKNOWN => format!(
                "the KDC does not know {service}; check sasl.kerberos.service.name, and connect to \
                 the host name in the server's principal, not to an address or an alias"
            ),
            codes::KDC_ERR_ETYPE_NOSUPP => {
                format!("{client} and {service} need keys of {SUPPORTED}")
            }
            codes::KDC_ERR_NAME_EXP
            | codes::KDC_ERR_CLIENT_REVOKED
            | codes::KDC_ERR_KEY_EXPIRED => {
                format!("{client} is locked or has expired; ask the KDC's administrator")
            }
            codes::KRB_AP_ERR_TKT_EXPIRED => {
                format!("the ticket of {client} has expired; run kinit")
            }
            codes::KRB_AP_ERR_SKEW | codes::KRB_AP_ERR_TKT_NYV | codes::KDC_ERR_NEVER_VALID => {
                "this machine's clock differs too much from the KDC's; synchronize them".to_owned()
            }
            _ => format!("the KDC refuses {client} a ticket for {service}; its log says why"),
        }
    }
}

fn error_code(response: &[u8]) -> Option<u32> {
    Der(response).application(ERROR)?.field(6)?.number()
}

/// Records what a KDC has said about a proof. True if it has refused the key.
fn record_verdict(refused: &mut Refusals, kdc: SocketAddr, response: &[u8]) -> bool {
    match error_code(response) {
        Some(codes::KDC_ERR_PREAUTH_FAILED | codes::KRB_AP_ERR_BAD_INTEGRITY) => {
            refused.refuse(kdc, Instant::now());
            return true;
        }
        Some(_) => {}
        None => refused.accept(kdc),
    }
    false
}

/// False if another KDC may do better. One without its database, with an old one or with a wrong clock responds with an error too.
/// A wrong key and a locked account are final, because each further try may count as a failed login. An expired key is not: another KDC
/// may already have the new one.
fn is_final(response: &[u8]) -> bool {
    const ABOUT_THE_LOGIN: [u32; 4] = [
        codes::KDC_ERR_PREAUTH_REQUIRED,
        codes::KDC_ERR_PREAUTH_FAILED,
        codes::KRB_AP_ERR_BAD_INTEGRITY,
        codes::KDC_ERR_CLIENT_REVOKED,
    ];
    let is_reply =
        [AS_REPLY, TGS_REPLY].into_iter().any(|it| Der(response).application(it).is_some());
    is_reply || error_code(response).is_some_and(|it| ABOUT_THE_LOGIN.contains(&it))
}

/// The key whose type the KDC prefers in its demand for pre-authentication.
fn hinted_key<'k>(response: &[u8], keys: &[&'k Key]) -> Option<&'k Key> {
    let mut methods = Der(Der(response).application(ERROR)?.field(12)?.bytes()?).elements()?;
    let hints = methods.find(|it| it.field(1).and_then(Der::number) == Some(KEY_TYPE_HINTS))?;
    let mut types =
        Der(hints.field(2)?.bytes()?).elements()?.filter_map(|it| it.field(0)?.number());
    types.find_map(|wanted| keys.iter().copied().find(|key| key.key_type() == wanted))
}

/// A reply, or an error with which a working KDC refuses the request.
fn ask(address: SocketAddr, message: &[u8]) -> io::Result<Vec<u8>> {
    let response = call(address, message)?;
    let is_refusal = error_code(&response).is_some_and(|it| it != codes::KDC_ERR_SVC_UNAVAILABLE);
    if is_refusal || is_final(&response) {
        return Ok(response);
    }
    Err(io::Error::other("it is unavailable, or its response is not a valid reply"))
}

fn call(address: SocketAddr, message: &[u8]) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + TIMEOUT;
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let length = u32::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], message].concat())?;
    let (mut received, mut chunk) = (Vec::new(), [0; 4096]);
    loop {
        if let Some((length, body)) = received.split_first_chunk::<4>() {
            let length = u32::from_be_bytes(*length) as usize;
            if length > MESSAGE_MAX_BYTES {
                return Err(io::Error::other(format!("its response has {length} bytes")));
            }
            if let Some(response) = body.get(..length) {
                return Ok(response.to_vec());
            }
        }
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;
        match stream.read(&mut chunk) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => received.extend_from_slice(&chunk[..count]),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(error) => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::tests::{LONG, name_server, resolving_to};

    /// The address of a KDC that gives this response to every request.
    fn kdc_that_responds(response: &[u8]) -> String {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let frame = [&u32::try_from(response.len()).unwrap().to_be_bytes()[..], response].concat();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let _ =
                    stream.write_all(&frame).and_then(|()| io::copy(&mut stream, &mut io::sink()));
            }
        });
        address
    }

    #[test]
    fn only_errors_about_the_login_hide_the_next_kdc() {
        const GENERIC: u32 = 60;
        let error = |code: u32| der::application(ERROR, &der::fields([(6, der::number(code))]));
        let reply = der::application(AS_REPLY, &der::fields([(0, der::number(VERSION))]));
        let unknown = error(codes::KDC_ERR_C_PRINCIPAL_UNKNOWN);
        for (responses, expected) in [
            ([&error(GENERIC), &reply], 1),
            ([&unknown, &reply], 1),
            ([&unknown, &error(GENERIC)], 0),
            ([&error(codes::KDC_ERR_PREAUTH_FAILED), &reply], 0),
        ] {
            let addresses = responses.iter().map(|it| kdc_that_responds(it)).collect();
            let names = BlockingResolver::of_process().clone();
            let mut kdc = Kdc { realm: "TEST".to_owned(), addresses, names, responded: None };
            assert_eq!(&kdc.send(b"request").unwrap().1, responses[expected]);
        }
    }

    #[test]
    fn kdc_is_reached_while_the_lookup_of_its_name_hangs() {
        let reply = der::application(AS_REPLY, &der::fields([(0, der::number(VERSION))]));
        let host = kdc_that_responds(&reply).replace("127.0.0.1", "kdc.test");
        let (server, names) = name_server(2);
        names.addresses(&host, LONG, Fallback::None).unwrap();
        let _silence = server.silence.write();
        let mut kdc =
            Kdc { realm: "TEST".to_owned(), addresses: vec![host], names, responded: None };
        assert_eq!(kdc.send(b"request").map(|it| it.1), Ok(reply));

        // The address that has responded is tried first from now on.
        let [hanging, working] = [2, 1].map(|last| [127, 0, 0, last].into());
        kdc.names = resolving_to(vec![hanging, working]);
        assert_eq!(kdc.all_addresses()[0].0.ip(), working);
    }
}
