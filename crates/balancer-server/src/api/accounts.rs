//! Users and their roles, from Cruise Control's credentials file, and HTTP basic authentication.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_config::Secret;
use std::path::Path;

/// A user's role. Each role includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Role {
    /// Can see the cluster, tasks and reviews.
    Viewer,
    /// Can see everything.
    User,
    /// Can change things.
    Admin,
}

impl Role {
    pub(crate) const ALL: [Role; 3] = [Role::Viewer, Role::User, Role::Admin];

    /// The name in Cruise Control's file.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Role::Viewer => "VIEWER",
            Role::User => "USER",
            Role::Admin => "ADMIN",
        }
    }
}

/// The users with their passwords.
#[derive(Debug)]
pub(crate) struct Accounts(Vec<Account>);

#[derive(Debug)]
struct Account {
    name: String,
    password: Secret,
    role: Role,
}

impl Accounts {
    /// Reads a file with lines in the format `name: password, ADMIN`.
    pub(crate) fn load(path: &Path) -> Result<Accounts, String> {
        let text = quorate_security::files::read_to_string(path)
            .map_err(|error| format!("cannot read {}: {error}", path.display()))?;
        Accounts::parse(&text).map_err(|why| format!("{}: {why}", path.display()))
    }

    fn parse(text: &str) -> Result<Accounts, String> {
        let mut accounts = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let text = text.trim();
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            let (name, rest) = text
                .split_once(':')
                .ok_or_else(|| format!("line {line}: expected NAME: PASSWORD, ROLE"))?;
            let mut parts = rest.split(',').map(str::trim);
            let password = parts.next().unwrap_or_default();
            if ["OBF:", "MD5:", "CRYPT:"].iter().any(|kind| password.starts_with(kind)) {
                return Err(format!(
                    "line {line}: the password of {name} is encoded; write it as plain text and protect the file"
                ));
            }
            let roles = parts.filter_map(|role| Role::ALL.into_iter().find(|it| it.name() == role));
            let role = roles.max().ok_or_else(|| {
                format!("line {line}: {name} has no role; expected VIEWER, USER or ADMIN")
            })?;
            if password.is_empty() {
                return Err(format!("line {line}: the password of {name} is empty"));
            }
            let (name, password) = (name.trim().to_owned(), Secret::new(password));
            accounts.push(Account { name, password, role });
        }
        Ok(Accounts(accounts))
    }

    /// The role of the user in an `Authorization` header; `None` if the name or the password is wrong.
    pub(crate) fn role(&self, authorization: &str) -> Option<Role> {
        let (scheme, encoded) = authorization.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let decoded = STANDARD.decode(encoded.trim()).ok()?;
        let colon = decoded.iter().position(|byte| *byte == b':')?;
        let (name, password) = (&decoded[..colon], &decoded[colon + 1..]);
        let account = self.0.iter().find(|it| it.name.as_bytes() == name)?;
        account.password.is(password).then_some(account.role)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str =
        "rebalance-operator: pass:word,ADMIN\nhealthcheck: h,USER\n# viewers\nv: x, VIEWER\n";

    fn header(user: &str) -> String {
        format!("Basic {}", STANDARD.encode(user))
    }

    #[test]
    fn users_get_the_role_of_their_line() {
        let accounts = Accounts::parse(FILE).expect("the file is right");
        assert_eq!(accounts.role(&header("rebalance-operator:pass:word")), Some(Role::Admin));
        assert_eq!(accounts.role(&header("healthcheck:h")), Some(Role::User));
        assert_eq!(accounts.role(&header("v:x")), Some(Role::Viewer));
    }

    #[test]
    fn wrong_credentials_get_no_role() {
        let accounts = Accounts::parse(FILE).expect("the file is right");
        for wrong in ["v:y", "v:", "nobody:x", "v"] {
            assert_eq!(accounts.role(&header(wrong)), None, "{wrong}");
        }
        for wrong in ["", "Basic", "Basic !", "Bearer x"] {
            assert_eq!(accounts.role(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn unusable_lines_are_reported_by_number() {
        for (text, expected) in [
            ("a: b, ADMIN\nc", "line 2: expected NAME: PASSWORD, ROLE"),
            ("a: b", "line 1: a has no role; expected VIEWER, USER or ADMIN"),
            ("a: , ADMIN", "line 1: the password of a is empty"),
        ] {
            assert_eq!(Accounts::parse(text).expect_err(text), expected);
        }
        assert!(Accounts::parse("a: MD5:1, ADMIN").expect_err("encoded").contains("plain text"));
    }
}
