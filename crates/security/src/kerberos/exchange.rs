//! Both sides of a login (RFC 4752). The client shows a ticket. If it asks for that, the server proves that it could
//! read it. Then both sign that they use no security layer: as in Kafka, encryption is left to TLS.

use super::key::{Key, Usage};
use super::messages::{ApReply, ApRequest, Authenticator, Credential};
use super::tokens::{self, Context, Sender};
use super::{Acceptor, MESSAGE_MAX_BYTES, ReplayCache, random_number, unix_time};
use crate::sasl::{AuthenticationFailed, Identity, SaslStep};
use std::time::SystemTime;

/// The bit for "no security layer", then a buffer size of 0.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// The server's side of GSSAPI.
#[derive(Default)]
pub struct GssapiServer {
    state: ServerState,
    client: Option<String>,
}

#[derive(Default)]
enum ServerState {
    #[default]
    Start,
    /// The client acknowledges the server's proof with an empty token.
    Proved(Context, Identity),
    Offered(Context, Identity),
    Ended,
}

impl GssapiServer {
    /// Handles a token. It waits for neither a KDC nor a file.
    pub fn step(
        &mut self,
        token: &[u8],
        acceptor: &Acceptor,
        replays: &ReplayCache,
        now: SystemTime,
    ) -> Result<SaslStep, AuthenticationFailed> {
        let step = match std::mem::replace(&mut self.state, ServerState::Ended) {
            _ if token.len() > MESSAGE_MAX_BYTES => {
                Err(format!("the token has more than {MESSAGE_MAX_BYTES} bytes"))
            }
            ServerState::Start => self.accept(token, acceptor, replays, unix_time(now).0),
            ServerState::Proved(context, user) if token.is_empty() => Ok(self.offer(context, user)),
            ServerState::Offered(context, user) => {
                match context.verify(Sender::Client, token).as_deref() {
                    // An authorization id may follow. As in Kafka, only the ticket says who the client is.
                    Some([layer, _, _, _, ..]) if *layer == NO_LAYER[0] => {
                        Ok(SaslStep::Done(Vec::new(), user))
                    }
                    Some(_) => Err("the client wants a security layer; use SASL_SSL".to_owned()),
                    None => Err("the client's last token has no valid signature".to_owned()),
                }
            }
            ServerState::Proved(..) | ServerState::Ended => Err("unexpected token".to_owned()),
        };
        step.map_err(|why| AuthenticationFailed(format!("Kerberos login refused: {why}")))
    }

    /// The principal in the ticket, once that is decrypted. It is for the audit of failed logins.
    pub fn claimed_name(&self) -> Option<String> {
        self.client.clone()
    }

    fn accept(
        &mut self,
        token: &[u8],
        acceptor: &Acceptor,
        replays: &ReplayCache,
        now: i64,
    ) -> Result<SaslStep, String> {
        let request = tokens::unframe(tokens::REQUEST, token).and_then(ApRequest::decode);
        let request = request.ok_or("the first token is not a Kerberos 5 request")?;
        let ticket = acceptor.decrypt(&request)?;
        self.client = Some(ticket.client.to_string());
        let user = Identity::user(acceptor.user(&ticket.client)?);
        let (session_key, Authenticator { time, subkey, sequence, .. }) =
            acceptor.verify(&request, ticket, replays, now)?;
        let key = subkey.unwrap_or_else(|| session_key.clone());
        if !request.wants_reply {
            return Ok(self.offer(Context { key, is_servers_subkey: false, sequence }, user));
        }
        // With a new key, a recorded login fails even at a server that has not seen it before.
        let (key, sequence) = (key.subkey()?, random_number()?);
        let reply = ApReply { time, subkey: Some(key.clone()), sequence }.encrypt(&session_key)?;
        self.state = ServerState::Proved(Context { key, is_servers_subkey: true, sequence }, user);
        Ok(SaslStep::Challenge(tokens::frame(tokens::REPLY, &reply)))
    }

    fn offer(&mut self, context: Context, user: Identity) -> SaslStep {
        let offer = context.wrap(Sender::Server, &NO_LAYER);
        self.state = ServerState::Offered(context, user);
        SaslStep::Challenge(offer)
    }
}

/// The client's side of GSSAPI. It always requires the server's proof.
pub struct GssapiClient {
    state: ClientState,
    context: Context,
}

enum ClientState {
    TicketShown { session_key: Key, time: (i64, u32) },
    ServerProved,
    LastSent,
}

impl GssapiClient {
    /// Starts a login, and returns the first token to send.
    pub fn begin(
        credential: &Credential,
        now: SystemTime,
    ) -> Result<(GssapiClient, Vec<u8>), String> {
        let (time, key, sequence) = (unix_time(now), credential.key.subkey()?, random_number()?);
        let authenticator = Authenticator {
            client: credential.client.clone(),
            checksum: tokens::context_flags(),
            time,
            subkey: Some(key.clone()),
            sequence,
        };
        let authenticator = authenticator.encrypt(&credential.key, Usage::Authenticator)?;
        let request = ApRequest::encode(&credential.ticket, authenticator, true);
        let client = GssapiClient {
            state: ClientState::TicketShown { session_key: credential.key.clone(), time },
            context: Context { key, is_servers_subkey: false, sequence },
        };
        Ok((client, tokens::frame(tokens::REQUEST, &request)))
    }

    /// Handles the server's response to the last token. Returns the next one to send, or `None` at the end.
    pub fn answer(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationFailed> {
        let failed = |why: &str| AuthenticationFailed(why.to_owned());
        let unproved = || failed("the server did not prove that it has the key of its principal");
        match &self.state {
            ClientState::TicketShown { session_key, time } => {
                let reply = tokens::unframe(tokens::REPLY, response)
                    .and_then(|it| ApReply::decrypt(it, session_key))
                    .filter(|it| it.time == *time);
                if let Some(key) = reply.ok_or_else(unproved)?.subkey {
                    self.context.key = key;
                    self.context.is_servers_subkey = true;
                }
                self.state = ClientState::ServerProved;
                Ok(Some(Vec::new()))
            }
            ClientState::ServerProved => {
                let offer = self.context.verify(Sender::Server, response).ok_or_else(unproved)?;
                if !matches!(offer[..], [layers, _, _, _] if layers & NO_LAYER[0] != 0) {
                    return Err(failed("the server requires a security layer; use SASL_SSL"));
                }
                self.state = ClientState::LastSent;
                Ok(Some(self.context.wrap(Sender::Client, &NO_LAYER)))
            }
            ClientState::LastSent => Ok(None),
        }
    }
}
