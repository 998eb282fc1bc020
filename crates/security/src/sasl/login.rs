use super::{
    AuthenticationFailed, Credentials, Hash, Mechanism, OauthClient, PlainClient, ScramClient,
};
use crate::Secret;
use crate::kerberos::{Credential, GssapiClient};
use crate::settings::MechanismSettings;
use std::time::SystemTime;

/// The client's side of an authentication with any mechanism. It returns tokens until there is none left to send.
pub struct Login {
    state: State,
    /// The OAUTHBEARER token that it shows.
    token: Option<Secret>,
}

enum State {
    /// The next response ends the login.
    LastSent,
    /// The server's challenge needs a proof.
    Challenged(ScramClient),
    /// The server still has to prove that it knows the password.
    Proved(ScramClient),
    /// A response that is not empty means that the token was rejected.
    TokenShown,
    /// The rejection was acknowledged, and is followed by an error.
    TokenRefused,
    /// GSSAPI has its own states.
    Kerberos(GssapiClient),
}

impl Login {
    /// Starts the login as the user of the login module, and returns the first token to send. `token` is for
    /// OAUTHBEARER, and `ticket` for GSSAPI; `random` must be fresh: at least 16 bytes from a secure source.
    pub fn begin(
        settings: &MechanismSettings,
        token: Option<Secret>,
        ticket: Option<&Credential>,
        random: &[u8],
    ) -> Result<(Login, Vec<u8>), String> {
        let option = |name: &str| {
            let found = settings.jaas.as_ref().and_then(|jaas| jaas.option(name));
            found.cloned().unwrap_or_else(|| Secret::new(""))
        };
        let (user, password) = (option("username"), option("password"));
        let hash = match settings.mechanism {
            Mechanism::Plain => {
                let first = PlainClient::new(user.reveal(), password).first();
                return Ok((Login::new(State::LastSent), first));
            }
            Mechanism::OauthBearer => {
                let shown = token.clone().unwrap_or_else(|| Secret::new(""));
                return Ok((
                    Login { state: State::TokenShown, token },
                    OauthClient::new(shown).first(),
                ));
            }
            Mechanism::Gssapi => {
                let ticket = ticket.ok_or("there is no Kerberos ticket")?;
                let (client, first) = GssapiClient::begin(ticket, SystemTime::now())?;
                return Ok((Login::new(State::Kerberos(client)), first));
            }
            Mechanism::ScramSha256 => Hash::Sha256,
            Mechanism::ScramSha512 => Hash::Sha512,
        };
        let by_token = option("tokenauth").is(b"true");
        let client = ScramClient::new(hash, user.reveal(), password, random, by_token);
        let first = client.first();
        Ok((Login::new(State::Challenged(client)), first))
    }

    fn new(state: State) -> Login {
        Login { state, token: None }
    }

    /// Limits the work that the server can request to what a controller with the `known` credentials needs.
    pub(crate) fn expect_controller(
        &mut self,
        settings: &MechanismSettings,
        known: &dyn Credentials,
    ) {
        if let State::Challenged(client) = &mut self.state {
            let user = settings.jaas.as_ref().and_then(|jaas| jaas.option("username"));
            client.expect_controller(user.map_or("", |it| it.reveal()), known);
        }
    }

    pub(crate) fn token(&self) -> Option<&Secret> {
        self.token.as_ref()
    }

    /// Handles the server's response to the last token. Returns the next one to send, or `None` at the end.
    pub fn answer(&mut self, response: &[u8]) -> Result<Option<Vec<u8>>, AuthenticationFailed> {
        match std::mem::replace(&mut self.state, State::LastSent) {
            State::Challenged(mut client) => {
                let proof = client.prove(response)?;
                self.state = State::Proved(client);
                Ok(Some(proof))
            }
            State::Kerberos(mut client) => {
                let next = client.answer(response);
                self.state = State::Kerberos(client);
                next
            }
            State::Proved(client) => client.verify(response).map(|()| None),
            State::TokenShown if !response.is_empty() => {
                self.state = State::TokenRefused;
                Ok(Some(OauthClient::acknowledge_refusal()))
            }
            State::TokenRefused => Err(AuthenticationFailed("the token is rejected".to_owned())),
            State::LastSent | State::TokenShown => Ok(None),
        }
    }
}
