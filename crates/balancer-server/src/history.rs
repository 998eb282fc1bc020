//! The hourly load of each topic, and its forecast.

use quorate_balancer::{Forecast, ForecastErrors};
use std::collections::BTreeMap;

/// Limits the memory. Each topic takes 1.5 KB.
const TOPICS_MAX: usize = 10_000;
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
struct TopicHistory {
    forecast: Option<Forecast>,
    now: Option<Mean>,
}

/// The forecasts of all topics.
#[derive(Clone, Debug, Default)]
pub struct LoadHistory {
    topics: BTreeMap<String, TopicHistory>,
}

impl LoadHistory {
    /// Uses a forecast that another process has saved, unless a newer one is known.
    pub fn restore(&mut self, topic: String, saved: Forecast) {
        let known = self.topics.entry(topic).or_default();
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
        let mut to_save = Vec::new();
        for (number, (topic, load)) in (0..).zip(loads) {
            if !self.topics.contains_key(topic) && self.topics.len() >= TOPICS_MAX {
                continue;
            }
            let known = self.topics.entry(topic.to_owned()).or_default();
            if let Some(ended) = known.now.filter(|it| it.hour != hour) {
                let mean = ended.sum / ended.count;
                match &mut known.forecast {
                    Some(forecast) => forecast.add(ended.hour, mean),
                    none => *none = Some(Forecast::new(ended.hour, mean)),
                }
                known.now = None;
                if (hour + number).is_multiple_of(SAVE_EVERY_HOURS) {
                    to_save.extend(known.forecast.clone().map(|it| (topic.to_owned(), it)));
                }
            }
            let now = known.now.get_or_insert(Mean { hour, sum: 0.0, count: 0.0 });
            now.sum += load;
            now.count += 1.0;
        }
        to_save
    }

    /// Forgets topics that do not exist any more. Returns those whose saved forecast is to be deleted. A topic that is created
    /// again within a day keeps its forecast.
    pub fn forget(&mut self, hour: u64, exists: impl Fn(&str) -> bool) -> Vec<String> {
        let mut deleted = Vec::new();
        self.topics.retain(|topic, known| {
            if exists(topic) {
                return true;
            }
            let last = known.forecast.as_ref().map(Forecast::hour);
            let stays = last.is_some_and(|last| hour < last + KEEP_DELETED_HOURS);
            if !stays && last.is_some() {
                deleted.push(topic.clone());
            }
            stays
        });
        deleted
    }

    /// The highest load of a topic within the next day; `None` before a week is known.
    pub fn peak(&self, topic: &str) -> Option<f64> {
        self.topics.get(topic)?.forecast.as_ref()?.peak(PEAK_WITHIN_HOURS)
    }

    /// The sums of all topics' errors, in bytes per second; `None` before eight days are known.
    pub fn errors(&self) -> Option<ForecastErrors> {
        let forecasts = self.topics.values().filter_map(|it| it.forecast.as_ref()?.errors());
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
        let peak = history.peak("a").unwrap();
        assert!((900.0..1100.0).contains(&peak), "{peak}");
        assert_eq!(history.peak("b"), Some(0.0));
        assert!(history.errors().unwrap().own < 50.0);
        assert!((100..160).contains(&saved), "each topic every six hours: {saved}");
        let forget = |history: &mut LoadHistory, hour| history.forget(hour, |it| it == "b");
        assert_eq!(forget(&mut history, 401), [""; 0]);
        assert!(history.peak("a").is_some(), "it may be created again");
        assert_eq!(forget(&mut history, 430), ["a"]);
        assert_eq!(history.peak("a"), None);
        assert_eq!(forget(&mut history, 430), [""; 0]);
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
        assert!(history.peak("a").is_some_and(|it| it > 290.0));
    }
}
