//! The hourly load of each topic and partition, and its forecast.

use quorate_balancer::{Forecast, ForecastErrors};
use std::collections::BTreeMap;

/// Limits the memory. Each topic takes 1.5 KB.
const TOPICS_MAX: usize = 10_000;
/// The same for partitions. If more have traffic, the others follow the forecast of their topic.
const PARTITIONS_MAX: usize = 20_000;
/// A topic's forecast is saved every so many hours, different topics at different hours.
const SAVE_EVERY_HOURS: u64 = 6;
/// The forecast of a deleted topic is kept for this time.
const KEEP_DELETED_HOURS: u64 = 24;
/// How far plans look ahead.
const PEAK_WITHIN_HOURS: u64 = 24;

/// The mean load of the present hour so far.
#[derive(Clone, Copy, Debug)]
struct Mean {
    hour: u64,
    sum: f64,
    count: f64,
}

#[derive(Clone, Debug, Default)]
struct History {
    forecast: Option<Forecast>,
    now: Option<Mean>,
}

/// The forecasts of all topics and partitions.
#[derive(Clone, Debug, Default)]
pub struct LoadHistory {
    topics: Series,
    /// Their names are like `orders/3`. No topic has a slash in its name.
    partitions: Series,
}

fn name_of(topic: &str, partition: i32) -> String {
    format!("{topic}/{partition}")
}

impl LoadHistory {
    /// Uses a forecast that another process has saved, unless a newer one is known.
    pub fn restore(&mut self, name: String, saved: Forecast) {
        let series = if name.contains('/') { &mut self.partitions } else { &mut self.topics };
        let known = series.0.entry(name).or_default();
        if known.forecast.as_ref().is_none_or(|it| it.hour() < saved.hour()) {
            known.forecast = Some(saved);
        }
    }

    /// Adds the present load of all topics, in bytes per second, in an hour that is counted from 1970. Returns the forecasts to
    /// save.
    pub fn add<'a>(
        &mut self,
        hour: u64,
        loads: impl Iterator<Item = (&'a str, f64)>,
    ) -> Vec<(String, Forecast)> {
        self.topics.add(hour, loads, TOPICS_MAX)
    }

    /// The same for partitions. A partition gets a forecast when it first has traffic, the busiest first.
    pub fn add_partitions<'a>(
        &mut self,
        hour: u64,
        loads: impl Iterator<Item = (&'a str, i32, f64)>,
    ) -> Vec<(String, Forecast)> {
        let (mut known, mut new) = (Vec::new(), Vec::new());
        for (topic, partition, load) in loads {
            let name = name_of(topic, partition);
            if self.partitions.0.contains_key(&name) {
                known.push((name, load));
            } else if load > 0.0 && self.partitions.0.len() < PARTITIONS_MAX {
                new.push((name, load));
            }
        }
        new.sort_by(|one, other| other.1.total_cmp(&one.1));
        let loads = known.iter().chain(&new).map(|(name, load)| (name.as_str(), *load));
        self.partitions.add(hour, loads, PARTITIONS_MAX)
    }

    /// Forgets topics that do not exist any more, and their partitions. Returns the saved forecasts to delete. A topic that is
    /// created again within a day keeps its forecasts.
    pub fn forget(&mut self, hour: u64, exists: impl Fn(&str) -> bool) -> Vec<String> {
        let mut deleted = Vec::new();
        for series in [&mut self.topics, &mut self.partitions] {
            series.0.retain(|name, known| {
                if exists(name.split('/').next().unwrap_or_default()) {
                    return true;
                }
                let last = known.forecast.as_ref().map(Forecast::hour);
                let stays = last.is_some_and(|last| hour < last + KEEP_DELETED_HOURS);
                if !stays && last.is_some() {
                    deleted.push(name.clone());
                }
                stays
            });
        }
        deleted
    }

    /// The highest load of a partition or a whole topic within the next day; `None` before a week is known.
    pub fn peak(&self, topic: &str, partition: Option<i32>) -> Option<f64> {
        let known = match partition {
            Some(partition) => self.partitions.0.get(&name_of(topic, partition)),
            None => self.topics.0.get(topic),
        };
        known?.forecast.as_ref()?.peak(PEAK_WITHIN_HOURS)
    }

    /// The summed errors of all partitions, or of all topics if no partition has any, in bytes per second. `None` in the first eight days.
    pub fn errors(&self) -> Option<ForecastErrors> {
        self.partitions.errors().or_else(|| self.topics.errors())
    }
}

/// Histories by name.
#[derive(Clone, Debug, Default)]
struct Series(BTreeMap<String, History>);

impl Series {
    /// Adds present loads. New names are ignored if there are already `max` histories. Returns the forecasts to save.
    fn add<'a>(
        &mut self,
        hour: u64,
        loads: impl Iterator<Item = (&'a str, f64)>,
        max: usize,
    ) -> Vec<(String, Forecast)> {
        let mut to_save = Vec::new();
        for (number, (name, load)) in (0..).zip(loads) {
            if !self.0.contains_key(name) && self.0.len() >= max {
                continue;
            }
            let known = self.0.entry(name.to_owned()).or_default();
            if let Some(ended) = known.now.filter(|it| it.hour != hour) {
                let mean = ended.sum / ended.count;
                match &mut known.forecast {
                    Some(forecast) => forecast.add(ended.hour, mean),
                    none => *none = Some(Forecast::new(ended.hour, mean)),
                }
                known.now = None;
                if (hour + number).is_multiple_of(SAVE_EVERY_HOURS) {
                    to_save.extend(known.forecast.clone().map(|it| (name.to_owned(), it)));
                }
            }
            let now = known.now.get_or_insert(Mean { hour, sum: 0.0, count: 0.0 });
            now.sum += load;
            now.count += 1.0;
        }
        to_save
    }

    fn errors(&self) -> Option<ForecastErrors> {
        let forecasts = self.0.values().filter_map(|it| it.forecast.as_ref()?.errors());
        forecasts.reduce(|a, b| ForecastErrors {
            own: a.own + b.own,
            last_week: a.last_week + b.last_week,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn means_of_hours_become_a_forecast() {
        let mut history = LoadHistory::default();
        let mut saved = 0;
        for hour in 0..400 {
            let busy = if hour % 24 == 12 { 1000.0 } else { 100.0 };
            for load in [busy - 50.0, busy + 50.0] {
                let loads = [("a", load), ("b", 0.0)];
                saved += history.add(hour, loads.into_iter()).len();
            }
        }
        let peak = history.peak("a", None).unwrap();
        assert!((900.0..1100.0).contains(&peak), "{peak}");
        assert_eq!(history.peak("b", None), Some(0.0));
        assert!(history.errors().unwrap().own < 50.0);
        assert!((100..160).contains(&saved), "each topic every six hours: {saved}");
        let forget = |history: &mut LoadHistory, hour| history.forget(hour, |it| it == "b");
        assert_eq!(forget(&mut history, 401), [""; 0]);
        assert!(history.peak("a", None).is_some(), "it may be created again");
        assert_eq!(forget(&mut history, 430), ["a"]);
        assert_eq!(history.peak("a", None), None);
        assert_eq!(forget(&mut history, 430), [""; 0]);
    }

    /// The topic's load is the same in each hour.
    #[test]
    fn each_partition_has_its_own_peak() {
        let (mut history, mut next) = (LoadHistory::default(), LoadHistory::default());
        for hour in 0..400 {
            let busy = if hour % 24 == 12 { 900.0 } else { 100.0 };
            let loads = [("a", 0, busy), ("a", 1, 1000.0 - busy), ("a", 2, 0.0)];
            for (name, saved) in history.add_partitions(hour, loads.into_iter()) {
                next.restore(name, saved);
            }
        }
        for history in [&history, &next] {
            let [first, second, idle] = [0, 1, 2].map(|it| history.peak("a", Some(it)));
            assert!(
                [first, second].iter().all(|it| (850.0..950.0).contains(&it.unwrap())),
                "{first:?} {second:?}"
            );
            assert_eq!((idle, history.errors().is_some()), (None, true));
        }
        assert_eq!(history.forget(500, |it| it == "a"), [""; 0]);
        assert_eq!(history.forget(500, |_| false), ["a/0", "a/1"]);
    }

    #[test]
    fn busiest_partitions_get_the_limited_places() {
        let mut history = LoadHistory::default();
        history.add_partitions(0, (1..30_000).map(|it| ("a", it, f64::from(it))));
        let known = &history.partitions.0;
        assert_eq!(known.len(), PARTITIONS_MAX);
        assert!(known.contains_key("a/10000") && !known.contains_key("a/9999"));
    }

    #[test]
    fn newer_forecast_stays() {
        let mut history = LoadHistory::default();
        let of = |hour: u64| {
            let mut forecast = Forecast::new(0, 5.0);
            (1..=hour).for_each(|it| forecast.add(it, hour as f64));
            forecast
        };
        for hour in [200, 300, 250] {
            history.restore("a".to_owned(), of(hour));
        }
        assert!(history.peak("a", None).is_some_and(|it| it > 290.0));
    }
}
