//! The keys that verify OAUTHBEARER tokens, and this node's own token, from files or over HTTP. Separate threads fetch
//! both, so that no login waits for an endpoint.

use crate::issuer::{self, HTTP_TIMEOUT, NameCheck, request_token};
use crate::jwt;
use crate::refreshed::{Fetched, FileCheck, Refreshed};
use crate::settings::{OauthSettings, TlsSettings};
use crate::subjects::{SubjectCheck, Subjects};
use crate::{KeySet, Secret};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// At startup, the node waits this long for the first keys and the first token. After that, a separate thread fetches
/// both.
const START_PATIENCE: Duration = Duration::from_secs(1);
/// Tokens with unknown key ids cause at most one fetch of the keys in this time.
/// Anybody can send one, and the other controllers' new tokens are refused meanwhile.
const UNKNOWN_KEY_PAUSE: Duration = Duration::from_secs(5);
/// The keys are fetched at least this often from an endpoint. So a node knows whether it could get them after a restart.
const KEYS_REFRESH_MAX: Duration = Duration::from_secs(60);
/// A token that another node rejected is replaced after this time at the earliest.
const REJECTED_TOKEN_PAUSE: Duration = Duration::from_secs(5);
/// A host that has rejected the newest token gets the previous one for this long. Then the newest one is tried again.
const PREVIOUS_TOKEN_TIME: Duration = Duration::from_secs(30);
/// At most this many tokens are kept besides the newest one.
const OLDER_TOKENS_MAX: usize = 4;
/// A token without a known expiry is fetched again after this time. So are a token and keys from a file, because the file
/// may be replaced.
const TOKEN_REFRESH: Duration = Duration::from_secs(10);
/// Kafka's default limit for a login. A listener closes the connection instead of rejecting a larger token, so nothing would replace it.
const TOKEN_BYTES_MAX: usize = 512 * 1024;

/// `file:` or `http(s):`.
#[derive(Clone, Debug)]
enum TokenUrl {
    File(PathBuf),
    Http(String),
}

impl TokenUrl {
    fn parse(url: &str) -> Result<TokenUrl, String> {
        if let Some(path) = url.strip_prefix("file:") {
            // `file:///path` and `file:/path` mean the same.
            let path = path.strip_prefix("//").unwrap_or(path);
            return Ok(TokenUrl::File(PathBuf::from(path)));
        }
        if url.starts_with("http://") || url.starts_with("https://") {
            return Ok(TokenUrl::Http(url.to_owned()));
        }
        Err(format!("{url} is neither a file: nor an http(s): URL"))
    }

    fn read(&self, settings: &OauthSettings) -> Result<Vec<u8>, String> {
        match self {
            TokenUrl::File(path) => {
                crate::files::read(path).map_err(|error| format!("{}: {error}", path.display()))
            }
            TokenUrl::Http(url) => {
                issuer::get(url, settings).map_err(|why| format!("{}: {why}", shown(url)))
            }
        }
    }
}

/// A URL for messages, without the parts that may hold a secret. Incidents are shown over HTTP without a login.
fn shown(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or(url);
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let user_ends = rest.split('/').next().and_then(|it| it.rfind('@')).map_or(0, |at| at + 1);
    format!("{scheme}://{}", &rest[user_ends..])
}

/// The keys that verify tokens, from an endpoint or a file.
pub struct KeySource {
    url: String,
    keys: Refreshed<KeySet>,
    name_check: NameCheck,
}

impl KeySource {
    /// A file must be readable now. An endpoint that does not respond is called again in the background. Until it
    /// responds, no token is accepted.
    pub fn open(url: &str, settings: &OauthSettings) -> Result<KeySource, String> {
        let (place, settings) = (TokenUrl::parse(url)?, settings.clone());
        let refresh = settings.jwks_refresh.min(match place {
            TokenUrl::File(_) => fetch_keys(&place, &settings).map(|_| TOKEN_REFRESH)?,
            TokenUrl::Http(_) => KEYS_REFRESH_MAX,
        });
        let fetch = move || Ok((fetch_keys(&place, &settings)?, refresh));
        let keys = Refreshed::start("the keys of OAUTHBEARER", UNKNOWN_KEY_PAUSE, fetch)?;
        // A failure is logged, and the next fetch follows soon.
        let _ = keys.wait(START_PATIENCE);
        Ok(KeySource { url: shown(url), keys, name_check: NameCheck::of(url) })
    }

    /// The newest keys, without waiting for the endpoint. The error names the endpoint, and says why there are no
    /// keys.
    pub fn current(&self) -> Result<Arc<KeySet>, String> {
        let url = &self.url;
        self.keys.current().map_err(|why| format!("there are no keys from {url} yet: {why}"))
    }

    /// Waits at most this long until the first fetch has ended. [`KeySource::failure`] then says whether it has failed.
    pub fn await_first(&self, patience: Duration) {
        let _ = self.keys.wait(patience);
    }

    /// Why the last attempt to get the keys failed, if it did. The previous ones are still used.
    pub fn failure(&self) -> Option<String> {
        let url = &self.url;
        self.keys
            .failure()
            .map(|why| format!("it cannot get the keys of OAUTHBEARER from {url}: {why}"))
    }

    /// Why a new process would get no keys.
    pub fn failure_after_restart(&self) -> Option<String> {
        let unresolved = |why| format!("it would not find the keys of OAUTHBEARER: {why}");
        self.name_check.failure().map(unresolved).or_else(|| self.failure())
    }

    /// No known key has signed a token, so the issuer may have new keys. They are fetched at most once in five seconds, however
    /// often this is called.
    pub fn key_is_unknown(&self) {
        self.keys.refresh_soon();
    }
}

fn fetch_keys(place: &TokenUrl, settings: &OauthSettings) -> Result<KeySet, String> {
    KeySet::parse(&place.read(settings)?).map_err(|error| error.to_string())
}

/// The token with which this process logs in to other nodes.
pub struct TokenSource {
    url: String,
    is_file: bool,
    token: Refreshed<Token>,
    renewals: Arc<Mutex<Renewals>>,
    subjects: Arc<Subjects>,
    /// The stores for the token endpoint.
    issuer_tls: Option<TlsSettings>,
    store_check: FileCheck,
    name_check: NameCheck,
}

#[derive(Clone)]
struct Token {
    text: Secret,
    /// When the token expires, if known.
    ends: Option<Instant>,
}

impl Token {
    fn is_valid(&self) -> bool {
        self.ends.is_none_or(|ends| ends > Instant::now())
    }
}

/// A token, and what other nodes have said about it.
struct KeptToken {
    token: Token,
    /// Whether any node has ever accepted it.
    is_accepted: bool,
    /// The hosts that rejected it at their last login with it.
    rejected_by: BTreeSet<String>,
}

impl KeptToken {
    fn is(&self, text: &Secret) -> bool {
        self.token.text.reveal() == text.reveal()
    }

    /// A token that had expired when it arrived has no `ends`. Other nodes may accept it for a moment, but it is not kept.
    fn is_valid(&self) -> bool {
        let has_expired =
            || jwt::expires(self.token.text.reveal()).is_some_and(|it| it <= since_epoch());
        self.token.is_valid() && (self.token.ends.is_some() || !has_expired())
    }

    /// A rejection alone proves little: the other node may have had no keys yet.
    fn may_be_damaged(&self) -> bool {
        !self.is_accepted && !self.rejected_by.is_empty()
    }
}

/// What is known about the last tokens.
#[derive(Default)]
struct Renewals {
    newest: Option<KeptToken>,
    /// Valid tokens before it, the oldest first. The others may not have the key of the newest one yet.
    older: Vec<KeptToken>,
    /// The hosts that get a previous token, and since when.
    get_previous: BTreeMap<String, Instant>,
}

impl Renewals {
    fn renew(&mut self, token: &Token) {
        if let Some(same) = self.newest.as_mut().filter(|it| it.is(&token.text)) {
            same.token.ends = token.ends;
            return;
        }
        let returned = self.older.iter().position(|it| it.is(&token.text));
        let (is_accepted, rejected_by) = returned
            .map(|at| self.older.remove(at))
            .map_or_else(Default::default, |it| (it.is_accepted, it.rejected_by));
        let new = KeptToken { token: token.clone(), is_accepted, rejected_by };
        self.older.extend(self.newest.replace(new));
        self.older.retain(KeptToken::is_valid);
        // Open connections try no token, so any number of bad ones may follow an accepted one.
        let worth = |it: &KeptToken| (it.is_accepted, it.rejected_by.is_empty());
        if self.older.len() > OLDER_TOKENS_MAX
            && let Some((at, _)) = self.older.iter().enumerate().min_by_key(|(_, it)| worth(it))
        {
            self.older.remove(at);
        }
        self.get_previous.clear();
    }

    /// The older token that this host most likely accepts. Of equal ones, it is the last.
    fn previous(&self, host: &str) -> Option<&Secret> {
        let chance = |it: &&KeptToken| {
            (!it.rejected_by.contains(host), it.is_accepted, it.rejected_by.is_empty())
        };
        self.older.iter().max_by_key(chance).map(|it| &it.token.text)
    }

    fn find(&mut self, text: &Secret) -> Option<&mut KeptToken> {
        self.newest.iter_mut().chain(&mut self.older).find(|it| it.is(text))
    }

    fn accept(&mut self, host: &str, text: &Secret) {
        if let Some(kept) = self.find(text) {
            kept.is_accepted = true;
            kept.rejected_by.remove(host);
        }
    }

    /// A host that rejects the newest token gets a previous one next, and the other way round.
    fn reject(&mut self, host: &str, text: &Secret, now: Instant) {
        if let Some(kept) = self.find(text) {
            kept.rejected_by.insert(host.to_owned());
        }
        if self.newest.as_ref().is_some_and(|it| it.is(text)) {
            self.get_previous.insert(host.to_owned(), now);
        } else {
            self.get_previous.remove(host);
        }
        self.forget_old(now);
    }

    fn forget_old(&mut self, now: Instant) {
        self.older.retain(KeptToken::is_valid);
        let has_previous = !self.older.is_empty();
        self.get_previous.retain(|_, since| has_previous && now < *since + PREVIOUS_TOKEN_TIME);
    }
}

fn lock(renewals: &Mutex<Renewals>) -> MutexGuard<'_, Renewals> {
    renewals.lock().unwrap_or_else(PoisonError::into_inner)
}

impl TokenSource {
    /// Starts to fetch the token, and waits a moment for it. `None` without a `token_url`. An endpoint needs the
    /// client's id and secret.
    pub fn open(settings: &OauthSettings) -> Result<Option<TokenSource>, String> {
        let Some(url) = settings.token_url.clone() else { return Ok(None) };
        let place = TokenUrl::parse(&url)?;
        let settings = settings.clone();
        let is_file = matches!(place, TokenUrl::File(_));
        let issuer_tls = settings.issuer_tls.clone().filter(|_| !is_file);
        let (renewals, subjects) = (Arc::<Mutex<Renewals>>::default(), Arc::<Subjects>::default());
        let (known, allowed) = (renewals.clone(), subjects.clone());
        let fetch = move || {
            let (token, refresh) = fetch_token(&place, &settings)?;
            let mut known = lock(&known);
            if let Some(kept) = known.newest.as_ref().filter(|it| it.token.is_valid()) {
                let (old, new) = (kept.token.text.reveal(), token.text.reveal());
                // Only a file can be half-written. An issuer may have a shorter key with the same id.
                check_successor(old, kept.may_be_damaged() || !is_file, new, since_epoch())?;
                let [old, new] = [old, new].map(|it| jwt::claimed(it, &settings.subject_claim));
                let change = allowed.check_change(old.as_deref(), new.as_deref());
                change.map_err(|why| format!("the new token is not used: {why}"))?;
            }
            known.renew(&token);
            Ok((token, refresh))
        };
        let token = Refreshed::start("the token of OAUTHBEARER", REJECTED_TOKEN_PAUSE, fetch)?;
        let _ = token.wait(START_PATIENCE);
        let (url, store_check, name_check) =
            (shown(&url), FileCheck::default(), NameCheck::of(&url));
        Ok(Some(TokenSource {
            url,
            is_file,
            token,
            renewals,
            subjects,
            issuer_tls,
            store_check,
            name_check,
        }))
    }

    /// From now on, no token whose subject fails the check replaces a valid one whose subject passes it.
    pub fn expect_subjects(&self, check: SubjectCheck) {
        self.subjects.set_check(check);
    }

    /// Why a new process would have no working token. A failed endpoint is no reason, because it may work again at any moment.
    pub fn unusable_file(&self) -> Option<String> {
        let why = self.failure().filter(|_| self.is_file);
        why.map(|why| format!("it cannot use its token file: {why}"))
            .or_else(|| self.unusable_store())
            .or_else(|| self.unresolved_name())
    }

    fn unresolved_name(&self) -> Option<String> {
        let why = self.name_check.failure()?;
        Some(format!("it would not find the token endpoint: {why}"))
    }

    /// Does not wait. The first call starts to watch the stores, because the next fetch of a token may be hours away.
    fn unusable_store(&self) -> Option<String> {
        let settings = self.issuer_tls.as_ref()?;
        let what = "the stores for the issuer of tokens";
        let why = self.store_check.failure(what, settings, issuer::check_stores)?;
        Some(format!("it cannot use a store in sasl.jaas.config for the issuer of tokens: {why}"))
    }

    /// Says which host has just rejected the newest token. A restart would forget the previous one, but new settings may be the repair.
    pub fn rejection(&self) -> Option<String> {
        let mut renewals = lock(&self.renewals);
        renewals.forget_old(Instant::now());
        let (host, _) = renewals.get_previous.first_key_value()?;
        Some(format!(
            "{host} has rejected its newest token, so it uses the previous one there. Check that all controllers have the key of the \
             new token"
        ))
    }

    /// Whether this host has just rejected the newest token.
    pub fn is_rejected_by(&self, host: &str) -> bool {
        let mut renewals = lock(&self.renewals);
        renewals.forget_old(Instant::now());
        renewals.get_previous.contains_key(host)
    }

    /// A previous token, if this host has just rejected the newest one.
    pub fn previous_for(&self, host: &str) -> Option<Secret> {
        let mut renewals = lock(&self.renewals);
        renewals.forget_old(Instant::now());
        renewals.previous(host).filter(|_| renewals.get_previous.contains_key(host)).cloned()
    }

    /// Why the last attempt to get a token failed, if it did.
    pub fn failure(&self) -> Option<String> {
        self.token.failure()
    }

    /// The newest token, without waiting for the endpoint. The error names the endpoint, and says why there is no
    /// token.
    pub fn current(&self) -> Result<Secret, String> {
        self.usable(self.token.current())
    }

    /// The token. Blocks until the endpoint has responded once. For command-line tools, which can wait.
    pub fn wait(&self) -> Result<Secret, String> {
        self.usable(self.token.wait(HTTP_TIMEOUT))
    }

    /// The value of a claim in the newest token, even if that has expired.
    pub fn claim(&self, name: &str) -> Option<String> {
        jwt::claimed(self.token.current().ok()?.text.reveal(), name)
    }

    /// When the newest token expires, in seconds since 1970, if it should have been replaced by `now_seconds`. Issuers and their
    /// agents replace a token before the last tenth of its life.
    pub fn overdue(&self, now_seconds: i64) -> Option<i64> {
        let token = self.token.current().ok()?;
        let time =
            |claim| i64::try_from(jwt::claimed_time(token.text.reveal(), claim)?.as_secs()).ok();
        let ends = time("exp")?;
        let life = (ends - time("iat").unwrap_or(ends)).max(0);
        (now_seconds >= ends - life / 10).then_some(ends)
    }

    /// Call this when a host has accepted a token. That token is then kept until it expires, in case its successors do not work.
    pub fn is_accepted(&self, host: &str, token: &Secret) {
        lock(&self.renewals).accept(host, token);
    }

    /// Call this when a host has rejected a token. A new one is then fetched soon.
    pub fn is_rejected(&self, host: &str, token: &Secret) {
        lock(&self.renewals).reject(host, token, Instant::now());
        self.token.refresh_soon();
    }

    /// Call this when a host has accepted the login, but denies its user. The issuer may name the right one by now.
    pub fn is_denied(&self) {
        self.token.refresh_soon();
    }

    fn usable(&self, token: Result<Arc<Token>, String>) -> Result<Secret, String> {
        let url = &self.url;
        let token = token.map_err(|why| format!("there is no token from {url} yet: {why}"))?;
        if !token.is_valid() {
            return Err(format!("the token from {url} has expired, and there is no newer one"));
        }
        Ok(token.text.clone())
    }
}

fn fetch_token(place: &TokenUrl, settings: &OauthSettings) -> Fetched<Token> {
    let (text, stated) = match place {
        TokenUrl::File(path) => {
            let text = String::from_utf8(place.read(settings)?);
            let text = text.map_err(|_| format!("{} is not text", path.display()))?;
            (text.trim().to_owned(), None)
        }
        TokenUrl::Http(url) => {
            request_token(url, settings).map_err(|why| format!("{}: {why}", shown(url)))?
        }
    };
    if text.is_empty() {
        return Err("the token is empty".to_owned());
    }
    if text.len() > TOKEN_BYTES_MAX {
        return Err(format!("the token has {} bytes, so it does not fit into a login", text.len()));
    }
    // Other nodes see only the token. A cache in front of the issuer repeats `expires_in` unchanged.
    let expires = jwt::expires(&text);
    let lifetime = match expires {
        Some(ends) => ends.checked_sub(since_epoch()),
        None => stated,
    };
    let refresh = match place {
        // The successor may arrive at the last moment, or late.
        TokenUrl::File(_) if expires.is_some() => {
            TOKEN_REFRESH.min(lifetime.unwrap_or_default() / 2)
        }
        TokenUrl::File(_) => TOKEN_REFRESH,
        // Kafka's clients refresh at the same point (sasl.login.refresh.window.factor).
        TokenUrl::Http(_) => lifetime.map_or(TOKEN_REFRESH, |it| it / 10 * 8),
    };
    let ends = lifetime.and_then(|it| Instant::now().checked_add(it));
    Ok((Token { text: Secret::new(text), ends }, refresh))
}

fn since_epoch() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// A JWT that is still valid is replaced only by another one. A file may be half-written, or an old copy.
/// With `any_length`, the length of the previous token proves nothing.
fn check_successor(
    previous: &str,
    any_length: bool,
    new: &str,
    now: Duration,
) -> Result<(), String> {
    let is_jwt =
        |token: &str| token.split('.').count() == 3 && !token.contains(char::is_whitespace);
    if !is_jwt(previous) || jwt::expires(previous).is_none_or(|ends| ends <= now) {
        return Ok(());
    }
    let part = |token: &str, at| token.split('.').nth(at).unwrap_or_default().to_owned();
    // The header names the key, and all signatures of one key have the same length.
    let is_cut = part(previous, 0) == part(new, 0) && part(new, 2).len() < part(previous, 2).len();
    match jwt::expires(new) {
        Some(ends) if ends <= now => Err("the new token has expired".to_owned()),
        Some(_) if is_jwt(new) && (any_length || !is_cut) => Ok(()),
        _ => Err("the new token is not exactly one complete JWT".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

    const NOW: Duration = Duration::from_secs(100);

    fn token(ends: u64) -> String {
        format!("header.{}.signature", BASE64_URL_SAFE_NO_PAD.encode(format!("{{\"exp\":{ends}}}")))
    }

    #[test]
    fn valid_token_is_not_replaced_by_a_cut_or_expired_one() {
        let (valid, next) = (token(200), token(300));
        assert_eq!(check_successor(&valid, false, &next, NOW), Ok(()));
        assert!(check_successor(&valid, false, &token(99), NOW).is_err());
        for length in 0..next.len() {
            assert!(check_successor(&valid, false, &next[..length], NOW).is_err(), "{length}");
        }
        assert_eq!(check_successor(&token(99), false, "opaque", NOW), Ok(()));
    }

    #[test]
    fn damaged_token_does_not_keep_its_repair_out() {
        let (valid, next) = (token(200), token(300));
        for appended in [format!("{valid}\n{next}"), format!("{valid}{next}")] {
            assert!(check_successor(&valid, false, &appended, NOW).is_err());
            assert_eq!(check_successor(&appended, false, &next, NOW), Ok(()));
        }
        assert_eq!(check_successor(&format!("{valid}junk"), true, &next, NOW), Ok(()));
    }

    fn renew(renewals: &mut Renewals, text: &str) -> Secret {
        renewals.renew(&Token { text: Secret::new(text), ends: None });
        Secret::new(text)
    }

    #[test]
    fn host_that_rejects_the_newest_token_gets_the_previous_one() {
        let (mut renewals, now) = (Renewals::default(), Instant::now());
        let hosts = |it: &Renewals| it.get_previous.keys().cloned().collect::<Vec<_>>();
        let works = renew(&mut renewals, "works");
        let unknown = renew(&mut renewals, "unknown key");
        renewals.reject("c2", &unknown, now);
        renew(&mut renewals, "unknown key");
        assert_eq!(hosts(&renewals), ["c2"]);
        // Another rejected token does not push the working one out.
        let again = renew(&mut renewals, "unknown key again");
        for host in ["c2", "c3"] {
            assert_eq!(renewals.previous(host).map(Secret::reveal), Some("works"));
        }
        for (host, token) in [("c2", &again), ("c3", &again), ("c3", &works)] {
            renewals.reject(host, token, now);
        }
        assert_eq!(hosts(&renewals), ["c2"]);
        renewals.forget_old(now + PREVIOUS_TOKEN_TIME);
        assert!(hosts(&renewals).is_empty());
    }

    #[test]
    fn untried_tokens_do_not_push_an_accepted_one_out() {
        let mut renewals = Renewals::default();
        let works = renew(&mut renewals, "works");
        renewals.accept("c2", &works);
        for number in 0..20 {
            renew(&mut renewals, &format!("other audience {number}"));
        }
        assert_eq!(renewals.previous("c3").map(Secret::reveal), Some("works"));
        assert_eq!(renewals.older.len(), OLDER_TOKENS_MAX);
        // After its end, an untried token is better than none.
        renewals.older[0].token.ends = Some(Instant::now());
        renewals.forget_old(Instant::now());
        assert_eq!(renewals.previous("c3").map(Secret::reveal), Some("other audience 18"));
    }

    #[test]
    fn token_that_arrived_after_its_end_is_not_kept() {
        let mut renewals = Renewals::default();
        let late = renew(&mut renewals, &token(99));
        renewals.accept("c2", &late);
        renew(&mut renewals, "next");
        assert!(renewals.previous("c2").is_none());
    }

    #[test]
    fn passing_rejection_does_not_count_against_a_token() {
        let (mut renewals, now) = (Renewals::default(), Instant::now());
        let may_be_damaged = |it: &Renewals| it.newest.as_ref().unwrap().may_be_damaged();
        let works = renew(&mut renewals, "works");
        renewals.reject("c2", &works, now);
        assert!(may_be_damaged(&renewals));
        renewals.accept("c2", &works);
        renewals.reject("c3", &works, now);
        assert!(!may_be_damaged(&renewals));
        renew(&mut renewals, "unknown key");
        assert_eq!(renewals.previous("c2").map(Secret::reveal), Some("works"));
    }

    #[test]
    fn messages_have_no_secrets_of_a_url() {
        assert_eq!(shown("https://me:pw@idp/a@b?key=secret"), "https://idp/a@b");
        assert_eq!(shown("file:/token"), "file:/token");
    }

    #[test]
    fn token_file_is_read_more_often_near_the_end_of_its_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let pause = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            let place = TokenUrl::File(file.path().to_owned());
            fetch_token(&place, &OauthSettings::default()).unwrap().1
        };
        let now = since_epoch().as_secs();
        assert!(pause(&token(now + 6)) <= Duration::from_secs(3));
        assert_eq!(pause(&token(now - 1)), Duration::ZERO);
        assert_eq!([pause(&token(now + 3600)), pause("opaque")], [TOKEN_REFRESH; 2]);
    }

    #[test]
    fn token_that_fits_into_no_login_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "x".repeat(600_000)).unwrap();
        let place = TokenUrl::File(file.path().to_owned());
        assert!(fetch_token(&place, &OauthSettings::default()).is_err());
    }
}
