//! Measures the load of the cluster on a background thread.

use crate::clock::wall_ms;
use crate::cluster::{LiveCluster, LoadMeter};
use crate::comparisons::Comparisons;
use crate::history::LoadHistory;
use crate::own_replicas::{adapt_min_in_sync, keep_compacted};
use crate::topic::HistoryTopic;
use crate::{Controls, Observation, Observations, Settings};
use quorate_balancer::{Forecast, Settings as PlanSettings};
use quorate_base::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The second measurement follows soon, because the first plan needs rates.
const FIRST_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two attempts to read the saved forecasts.
const READ_INTERVAL: Duration = Duration::from_secs(30);
const HOUR_MS: i64 = 3_600_000;

/// The last measured load. The measurement stops when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct SharedLoad {
    meter: Arc<Mutex<Arc<LoadMeter>>>,
    observations: Observations,
    /// Closed when the last clone is dropped.
    _running: Sender<()>,
}

impl SharedLoad {
    /// Starts measuring. `keeps_history`: this process also saves the load for forecasts. The results of `comparisons` are
    /// added to each observation.
    pub fn start(
        settings: &Settings,
        controls: watch::Receiver<Controls>,
        keeps_history: bool,
        comparisons: Option<Comparisons>,
    ) -> SharedLoad {
        let meter: Arc<Mutex<Arc<LoadMeter>>> = Arc::default();
        let (_running, ended) = channel::<()>();
        let (observed, observations) = watch::channel(None);
        let (bootstrap, client) = (settings.bootstrap.clone(), settings.client.clone());
        let mut cluster =
            LiveCluster::new(&bootstrap, client, settings.capacities.clone(), settings.cpu_port);
        let (shared, plans) = (meter.clone(), settings.plans.clone());
        let (is_predictive, later) = (settings.is_predictive, settings.measure_interval);
        let store = (keeps_history || is_predictive).then(|| HistoryStore::start(settings));
        std::thread::spawn(move || {
            let _exits = ExitOnPanic;
            let start = Instant::now();
            let mut history = LoadHistory::default();
            for interval in
                std::iter::once(later.min(FIRST_INTERVAL)).chain(std::iter::repeat(later))
            {
                let is_paused = controls.borrow().measuring_paused.is_some();
                let now = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
                let now = Time::from_millis(now);
                let read = if is_paused { cluster.observe(now) } else { cluster.measure(now) };
                let read = read.map_err(|error| error.to_string());
                match read.and_then(|()| observation(&mut cluster, &plans, keeps_history)) {
                    Ok(mut observation) => {
                        if let Some(store) = store.as_ref().filter(|_| !is_paused) {
                            let topics = observation.cluster.topics.iter();
                            let exist = topics.map(|it| it.name.as_str()).collect();
                            store.keep(&mut history, cluster.load(), &exist, keeps_history);
                        }
                        observation.forecast_errors = history.errors();
                        observation.compared = comparisons.as_ref().map(Comparisons::get);
                        let measured = match is_predictive {
                            true => cluster.load().at_peak(|topic, it| history.peak(topic, it)),
                            false => cluster.load().clone(),
                        };
                        let measured = Arc::new(measured);
                        *shared.lock().unwrap_or_else(PoisonError::into_inner) = measured;
                        observed.send_replace(Some(Arc::new(observation)));
                    }
                    Err(why) => {
                        tracing::warn!("The load was not measured: {why}");
                        cluster.forget_stopped();
                        Arc::make_mut(&mut shared.lock().unwrap_or_else(PoisonError::into_inner))
                            .forget_stopped();
                    }
                }
                if ended.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        });
        SharedLoad { meter, observations, _running }
    }

    /// The last measured load.
    pub fn get(&self) -> Arc<LoadMeter> {
        self.meter.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The cluster and its load, for the REST API.
    pub fn observations(&self) -> Observations {
        self.observations.clone()
    }
}

/// A balancer that no longer measures would look healthy, and notice no failed broker. Its parent starts another one.
struct ExitOnPanic;

impl Drop for ExitOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::exit(1);
        }
    }
}

/// Forecasts to save, by topic. `None` deletes a topic's forecast.
type Changes = Vec<(String, Option<Forecast>)>;

/// The thread that reads and writes the saved forecasts.
struct HistoryStore {
    restored: Receiver<BTreeMap<String, Forecast>>,
    to_save: Sender<Changes>,
}

impl HistoryStore {
    fn start(settings: &Settings) -> HistoryStore {
        let mut topic = HistoryTopic::new(settings.bootstrap.clone(), settings.client.clone());
        let (found, restored) = channel();
        let (to_save, jobs) = channel::<Changes>();
        std::thread::spawn(move || {
            // This fails if the balancer has just ended.
            let _ = read_first(|| topic.read(), &jobs, READ_INTERVAL).map(|it| found.send(it));
            for forecasts in jobs {
                if let Err(why) = topic.write(&forecasts) {
                    tracing::warn!(
                        "The load history was not saved. The next attempt is in a few hours: {why}"
                    );
                }
            }
        });
        HistoryStore { restored, to_save }
    }

    /// `exist` are the topics of the cluster. Loads are known only after the second measurement.
    fn keep(
        &self,
        history: &mut LoadHistory,
        load: &LoadMeter,
        exist: &BTreeSet<&str>,
        saves: bool,
    ) {
        for (topic, forecast) in self.restored.try_iter().flatten() {
            history.restore(topic, forecast);
        }
        let hour = u64::try_from(wall_ms() / HOUR_MS).unwrap_or(0);
        // Each load is the sum of a topic's partitions.
        let loads: BTreeMap<&str, f64> = load.topics().collect();
        let mut changed = history.add(hour, loads.iter().map(|(topic, load)| (*topic, *load)));
        changed.extend(history.add_partitions(hour, load.partitions()));
        let deleted = history.forget(hour, |topic| exist.contains(topic));
        let changes = changed.into_iter().map(|(topic, forecast)| (topic, Some(forecast)));
        let changes: Changes = changes.chain(deleted.into_iter().map(|it| (it, None))).collect();
        if saves && !changes.is_empty() {
            // This fails only if the thread has panicked.
            let _ = self.to_save.send(changes);
        }
    }
}

/// Reads until it succeeds, or the balancer ends. Drops all changes until then: they would replace weeks of history.
fn read_first<T, E: std::fmt::Display>(
    mut read: impl FnMut() -> Result<T, E>,
    jobs: &Receiver<Changes>,
    interval: Duration,
) -> Option<T> {
    loop {
        let result = read();
        jobs.try_iter().for_each(drop);
        match result {
            Ok(found) => return Some(found),
            Err(why) => {
                tracing::warn!("The load history was not read. The balancer tries again: {why}")
            }
        }
        if matches!(jobs.recv_timeout(interval), Err(RecvTimeoutError::Disconnected)) {
            return None;
        }
    }
}

/// What the REST API and self-healing need of a cluster that was just read.
fn observation(
    cluster: &mut LiveCluster,
    plans: &PlanSettings,
    keeps_own_topics: bool,
) -> Result<Observation, String> {
    let min_in_sync = cluster.min_in_sync();
    if keeps_own_topics {
        adapt_min_in_sync(cluster, &min_in_sync);
        keep_compacted(cluster);
    }
    let (state, meter, capacities) = (cluster.state(), cluster.load(), cluster.capacities());
    Observation::of(state, meter, capacities, &min_in_sync, plans).map_err(|it| it.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_saved_before_the_history_is_read() {
        let (to_save, jobs) = channel();
        let mut results = vec![Ok(7), Err("no broker"), Err("no broker")];
        let read = || {
            to_save.send(vec![("a".to_owned(), None)]).unwrap();
            results.pop().unwrap()
        };
        assert_eq!(read_first(read, &jobs, Duration::ZERO), Some(7));
        assert!(jobs.try_recv().is_err());
    }

    #[test]
    fn saved_forecasts_survive_the_first_measurement() {
        let hour = u64::try_from(wall_ms() / HOUR_MS).unwrap();
        let mut forecast = Forecast::new(hour - 400, 5.0);
        (hour - 399..hour).for_each(|it| forecast.add(it, 5.0));
        let (found, restored) = channel();
        let (to_save, saved) = channel();
        let store = HistoryStore { restored, to_save };
        found.send([("a".to_owned(), forecast)].into()).unwrap();

        let mut history = LoadHistory::default();
        store.keep(&mut history, &LoadMeter::default(), &["a"].into(), true);
        assert!(history.peak("a", None).is_some(), "no load is known yet, but the topic exists");
        assert!(saved.try_recv().is_err());
    }
}
