//! A renewed certificate or token may name another subject, which the other nodes may not allow anything.

use std::sync::OnceLock;

/// Says why the other nodes would deny this subject, if they would.
pub type SubjectCheck = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// The check for renewals, once there is one.
#[derive(Default)]
pub(crate) struct Subjects(OnceLock<SubjectCheck>);

impl Subjects {
    /// Only the first call counts.
    pub fn set_check(&self, check: SubjectCheck) {
        let _ = self.0.set(check);
    }

    /// Fails if a denied subject would replace an allowed one.
    pub fn check_change(&self, old: Option<&str>, new: Option<&str>) -> Result<(), String> {
        let (Some(check), Some(old)) = (self.0.get(), old) else { return Ok(()) };
        if Some(old) == new || check(old).is_err() {
            return Ok(());
        }
        let new = new.ok_or("it names no subject")?;
        check(new).map_err(|why| format!("its subject is {new} instead of {old}, and {why}"))
    }
}
