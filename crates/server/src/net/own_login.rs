//! Logs in at one's own listener, in memory. That shows whether it accepts voters with the same settings.

use super::authentication::Authentication;
use super::security::Security;
use quorate_base::Time;
use quorate_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use quorate_security::sasl::Mechanism::{ScramSha256, ScramSha512};

/// `host` is the name by which the others call `listener`. Waits for a token or ticket. Passwords of SCRAM are not tried: they are in the
/// metadata, and no setting of a listener changes them.
pub(crate) fn try_own_login(security: &Security, listener: &str, host: &str) -> Result<(), String> {
    let Some(mechanism) = security.outgoing.mechanism() else { return Ok(()) };
    let mut server = Authentication::begin(security.gate(listener), None).map_err(|it| it.why)?;
    let handshake =
        SaslHandshakeRequest { mechanism: mechanism.name().into(), ..Default::default() };
    if server.handshake(&handshake, 1).map_err(|it| it.to_string())?.error_code != 0 {
        return Err(format!("sasl.enabled.mechanisms lacks {}", mechanism.name()));
    }
    if matches!(mechanism, ScramSha256 | ScramSha512) {
        return Ok(());
    }
    let Some((mut login, first)) = security.outgoing.begin_login(host)? else { return Ok(()) };
    let mut next = Some(first);
    while let Some(token) = next {
        let request = SaslAuthenticateRequest { auth_bytes: token.into(), ..Default::default() };
        let step = server.authenticate(&request, Time::ZERO);
        if let Some(failure) = server.take_failure() {
            return Err(failure.why);
        }
        next = login.answer(&step.response.auth_bytes).map_err(|it| it.0)?;
    }
    Ok(())
}
