//! Reads single settings as typed values, checks them against the table, and collects all problems.

use super::properties::{Properties, Property};
use super::setting::{Allowed, Setting};
use super::table::{self, row};
use std::fmt;
use std::time::Duration;

/// A problem in the configuration: what is wrong, where, and what is expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem(pub String);

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Reads settings and collects their problems.
pub struct Values<'a> {
    properties: &'a Properties,
    problems: Vec<Problem>,
}

impl<'a> Values<'a> {
    /// Checks the settings that are in the table, except those that are checked on use.
    pub fn new(properties: &'a Properties) -> Values<'a> {
        let mut values = Values { properties, problems: Vec::new() };
        for setting in table::read_by_controllers().filter(|it| !it.is_checked_on_use) {
            if let Some(property) = properties.get(setting.name)
                && setting.check(&property.value).is_err()
            {
                values.wrong(property, &format!("expected {}", Allowed(setting)));
            }
        }
        values
    }

    /// Number of problems so far.
    pub fn problem_count(&self) -> usize {
        self.problems.len()
    }

    /// The problems so far.
    pub fn into_problems(mut self) -> Vec<Problem> {
        // A typing error is not a problem by itself, but it often explains one.
        if !self.problems.is_empty() {
            self.problems.extend(self.properties.iter().filter_map(|it| {
                let meant = table::meant(&it.key)?;
                Some(Problem(format!(
                    "{}: {} is unknown; did you mean {meant}?",
                    it.source, it.key
                )))
            }));
        }
        self.problems
    }

    /// Adds a problem of a setting in the file.
    pub fn wrong(&mut self, property: &Property, why: &str) {
        let is_secret = table::find(&property.key).is_some_and(Setting::is_secret);
        let shown = if is_secret { "(hidden)" } else { &property.value };
        self.problems
            .push(Problem(format!("{}: {}={shown}: {why}", property.source, property.key)));
    }

    /// Adds a problem that belongs to no single line, once.
    pub fn wrong_overall(&mut self, why: &str) {
        let problem = Problem(format!("{}: {why}", self.properties.file()));
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Adds a problem of a setting that may be missing.
    pub fn wrong_named(&mut self, name: &str, why: &str) {
        match self.properties.get(name) {
            Some(property) => self.wrong(property, why),
            None => self.wrong_overall(&format!("{name}: {why}")),
        }
    }

    /// The setting, if it exists and is not empty.
    pub fn present(&self, name: &str) -> Option<&'a Property> {
        self.present_by_any_name(row(name).name)
    }

    /// The same for a name that need not be in the table.
    pub fn present_by_any_name(&self, name: &str) -> Option<&'a Property> {
        self.properties.get(name).filter(|property| !property.value.is_empty())
    }

    /// The effective value as text. If a required one is missing, that is a problem.
    fn effective_value(&mut self, name: &str) -> Option<&'a str> {
        let setting = row(name);
        let properties = self.properties;
        if let Some(property) = properties.get(name) {
            // `new` has already reported invalid values.
            let usable = setting.check(&property.value).is_ok();
            if usable && !(property.value.is_empty() && setting.is_required) {
                return Some(&property.value);
            }
        }
        if !setting.is_required {
            return setting.default;
        }
        if properties.get(name).is_none_or(|property| property.value.is_empty()) {
            let doc = setting.doc.unwrap_or_default();
            self.wrong_overall(&format!("{name} is missing. {doc}"));
        }
        None
    }

    /// A text, if it is set.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.effective_value(name).map(str::to_owned)
    }

    /// The entries of a list; none if it is not set.
    pub fn list(&mut self, name: &str) -> Vec<String> {
        let text = self.effective_value(name).unwrap_or_default();
        text.split(',')
            .map(str::trim)
            .filter(|entry| !entry.is_empty())
            .map(str::to_owned)
            .collect()
    }

    /// A boolean. The table has a default for each.
    pub fn boolean(&mut self, name: &str) -> bool {
        self.effective_value(name).is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// A whole number. `None` only if it is not set, or missing although it is required.
    pub fn integer(&mut self, name: &str) -> Option<i64> {
        let value = self.effective_value(name)?;
        Some(value.trim().parse().expect("defaults and checked values are numbers"))
    }

    /// A whole number with a default in the table that fits the caller's type.
    pub fn number<T: TryFrom<i64>>(&mut self, name: &str) -> T {
        let value = self.integer(name).unwrap_or_else(|| panic!("{name} has a default"));
        T::try_from(value).unwrap_or_else(|_| panic!("{name} is limited by the table"))
    }

    /// A time in milliseconds with a default in the table.
    pub fn millis(&mut self, name: &str) -> Duration {
        Duration::from_millis(self.number::<u64>(name))
    }
}
