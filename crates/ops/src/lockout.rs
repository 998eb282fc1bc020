//! Decides whether controllers could still log in to each other with older metadata.

use quorate_config::connection::OutgoingSettings;
use quorate_controller::OwnLogin;
use quorate_metadata::{Image, ScramCredential, ScramMechanism};

/// If `image` refuses a controller's login: the user, and the reason. `is_password` checks a password against a credential.
pub fn refused_login(
    login: &OwnLogin,
    outgoing: &OutgoingSettings,
    image: &Image,
    is_password: fn(ScramMechanism, &str, &ScramCredential) -> bool,
) -> Option<String> {
    let jaas = outgoing.sasl.as_ref()?.jaas.as_ref()?;
    let (user, mechanism) = (&login.user.name, login.scram?);
    if jaas.option("tokenauth").is_some_and(|it| it.reveal().eq_ignore_ascii_case("true")) {
        let is_gone = image.delegation_tokens.get(user).is_none();
        return is_gone.then(|| format!("the token {user:?}, which this metadata does not have"));
    }
    let why = match image.scram.get(mechanism, user) {
        Some(it) if is_password(mechanism, jaas.option("password")?.reveal(), it) => return None,
        Some(_) => "another password",
        None => "no credential",
    };
    Some(format!("{user:?} with {}, and this metadata has {why} for that user", mechanism.name()))
}
