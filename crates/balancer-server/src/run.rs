//! `quorate balancer FILE`: runs the balancer with a properties file.

use crate::api::{ApiServer, ApiSettings};
use crate::comparisons::Comparisons;
use crate::driver::{Driver, Input, Role};
use crate::healer::Healer;
use crate::load_thread::SharedLoad;
use crate::permissions;
use crate::supervisor::{self, EXIT_USAGE};
use crate::{Controls, Detections, Observations, PendingRequest, Requests, Settings};
use quorate_operations::{Action, Event};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};

/// Maximum number of client requests that wait for the loop.
const REQUESTS_MAX: usize = 256;
/// The time between two attempts to open the port, which a previous process may still be using.
const PORT_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the balancer until it receives SIGTERM or SIGINT. Without a file, it reads the configuration that Strimzi
/// provides in Cruise Control's container. `overrides` are settings as `key=value`. Returns the exit code: 0 success, 1 failure, 2 invalid configuration.
pub fn run(file: Option<&Path>, overrides: &[String]) -> i32 {
    // First, because the read of a file may hang, and the child must end with its parent.
    let is_child = supervisor::is_child();
    let settings = file.map_or_else(Settings::of_strimzi, |file| Settings::read(file, overrides));
    let settings = match settings {
        Ok(settings) => settings,
        Err(problems) => {
            eprintln!("{problems}");
            return EXIT_USAGE;
        }
    };
    if !is_child {
        if let Err(why) = settings.api.check_accounts() {
            eprintln!("webserver.auth.credentials.file: {why}");
            return EXIT_USAGE;
        }
        return supervisor::supervise().unwrap_or_else(|error| {
            eprintln!("the balancer's process cannot be started: {error}");
            1
        });
    }
    match serve(&settings, &mut |_| {}) {
        Ok(()) => 0,
        Err(why) => {
            tracing::error!("The balancer ends: {why}");
            1
        }
    }
}

/// Runs the balancer in this process, until it receives SIGTERM or SIGINT. Calls `before` with each action that it is about to
/// execute. Tests kill the process there.
pub fn serve(settings: &Settings, before: &mut dyn FnMut(&Action)) -> Result<(), String> {
    if !settings.ignored.is_empty() {
        tracing::warn!("These settings have no effect: {}.", settings.ignored.join(", "));
    }
    permissions::check(settings);
    let (inputs, received) = Driver::channel();
    let healing = settings.healing.clone();
    let (controls, changes) = watch::channel(Controls { healing, ..Controls::default() });
    let is_owner = Arc::new(AtomicBool::new(false));
    let comparisons =
        settings.comparisons.map(|it| Comparisons::start(settings, it, is_owner.clone()));
    let load = SharedLoad::start(settings, changes.clone(), true, comparisons);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| format!("no threads: {error}"))?;
    let api = Api { runtime: Arc::new(runtime), server: Arc::default() };
    stop_on_signals(api.clone(), inputs.clone()).map_err(|error| format!("no signals: {error}"))?;
    let (requests, observations) = (requests(inputs.clone()), load.observations());
    let (healer, detections) = Healer::new(settings, requests.clone(), changes);
    let api_settings = settings.api.clone();
    let on_ready = Box::new(move || {
        api.runtime.spawn(healer.run(observations.clone()));
        api.start(api_settings, requests, observations, detections, Arc::new(controls));
    });
    Driver::run(settings, &load, Role::Balancer(is_owner), (inputs, received), on_ready, before)
}

/// The REST API and its threads.
#[derive(Clone)]
struct Api {
    runtime: Arc<Runtime>,
    server: Arc<Mutex<Option<ApiServer>>>,
}

impl Api {
    /// Opens the port as soon as it is free.
    fn start(
        &self,
        settings: ApiSettings,
        requests: Requests,
        observations: Observations,
        detections: Detections,
        controls: Arc<watch::Sender<Controls>>,
    ) {
        let server = self.server.clone();
        self.runtime.spawn(async move {
            let mut problem = String::new();
            loop {
                let started = ApiServer::start(
                    settings.clone(),
                    requests.clone(),
                    observations.clone(),
                    detections.clone(),
                    controls.clone(),
                );
                match started.await {
                    Ok(started) => {
                        tracing::info!("The REST API listens on {}.", started.address());
                        *server.lock().unwrap_or_else(PoisonError::into_inner) = Some(started);
                        return;
                    }
                    Err(why) if why != problem => {
                        tracing::warn!("The REST API cannot start yet: {why}");
                        problem = why;
                    }
                    Err(_) => {}
                }
                tokio::time::sleep(PORT_INTERVAL).await;
            }
        });
    }

    /// Closes the port, after all accepted requests have their responses.
    fn stop(&self) {
        let server = self.server.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(server) = server {
            self.runtime.block_on(server.stop());
        }
    }
}

/// The first signal stops the API, with responses for its clients, and then the operations. A second signal stops the
/// operations at once.
fn stop_on_signals(api: Api, inputs: Sender<Input>) -> std::io::Result<()> {
    use signal_hook::consts::{SIGINT, SIGTERM};
    let mut signals = signal_hook::iterator::Signals::new([SIGTERM, SIGINT])?;
    std::thread::spawn(move || {
        for _ in signals.forever() {
            let (api, inputs) = (api.clone(), inputs.clone());
            std::thread::spawn(move || {
                api.stop();
                // This fails if the loop has already ended.
                let _ = inputs.send(Input::Event(Event::Stop));
            });
        }
    });
    Ok(())
}

/// Passes the requests of clients to the loop.
pub fn requests(inputs: Sender<Input>) -> Requests {
    let (requests, mut pending) = mpsc::channel::<PendingRequest>(REQUESTS_MAX);
    std::thread::spawn(move || {
        while let Some(request) = pending.blocking_recv() {
            if inputs.send(Input::Client(request)).is_err() {
                return;
            }
        }
    });
    requests
}
