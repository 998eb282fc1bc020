//! Reads single settings of the balancer. Their types, limits and defaults are in the table of `quorate_config`.

use quorate_balancer::Goal;
use quorate_config::connection::{Lookup, Unusable};
use quorate_config::table;
use std::str::FromStr;
use std::time::Duration;

/// Reads settings, and collects their problems. Panics if the table lacks a name.
pub(crate) struct Reader<'a> {
    pub get: Lookup<'a>,
    pub problems: &'a mut Vec<Unusable>,
}

impl Reader<'_> {
    /// The given value, or else the default. `None` if there is neither, or if the value is invalid.
    pub fn optional<T: FromStr>(&mut self, key: &str) -> Option<T> {
        table::row(key).parse((self.get)(key).as_deref()).unwrap_or_else(|why| {
            self.problems.push(Unusable::new(key, &why));
            None
        })
    }

    /// A setting with a default.
    pub fn value<T: FromStr + Default>(&mut self, key: &str) -> T {
        self.optional(key).unwrap_or_default()
    }

    /// A time in milliseconds with a default.
    pub fn millis(&mut self, key: &str) -> Duration {
        Duration::from_millis(self.value(key))
    }

    /// A list of Cruise Control's classes of goals. Goals that the balancer does not have are ignored.
    pub fn goals(&mut self, key: &str) -> Option<Vec<Goal>> {
        let classes: String = self.optional(key)?;
        Some(class_names(&classes).filter_map(Goal::named).collect())
    }
}

/// The goals in the file that the balancer does not have, each with its setting. One may be a typing error.
pub(crate) fn unknown_goals(get: Lookup<'_>) -> Vec<String> {
    let of_setting = |key| {
        let classes = get(key).unwrap_or_default();
        let unknown =
            class_names(&classes).filter(|it| !it.is_empty() && Goal::named(it).is_none());
        Vec::from_iter(unknown.map(|name| format!("{name} in {key}")))
    };
    ["hard.goals", "anomaly.detection.goals"].into_iter().flat_map(of_setting).collect()
}

fn class_names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter_map(|it| it.trim().rsplit('.').next())
}
