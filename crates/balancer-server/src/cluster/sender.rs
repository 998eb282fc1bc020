//! Sends requests that change the cluster.
//!
//! A request is written to its connection within the time limit, or never. Each broker has a separate connection, so
//! a broker that hangs delays only its own requests.

use super::requests::{KafkaCall, calls, response_to};
use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Options};
use quorate_operations::{Failure, KafkaRequest, KafkaResponse};
use quorate_protocol::AnyResponse;
use std::collections::BTreeMap;
use std::sync::mpsc::{Sender as Channel, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The timeout for responses. Kafka's controller normally responds within milliseconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// The addresses of the running brokers at the last observation.
#[derive(Clone, Debug, Default)]
pub struct Reachable {
    /// `host:port` by id.
    pub addresses: BTreeMap<NodeId, String>,
    /// The broker that responded last.
    pub preferred: Option<NodeId>,
}

/// The progress of a call. After a change to [`Stage::GivenUp`], the call will never be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Connecting,
    Writing,
    GivenUp,
}

#[derive(Clone, Debug)]
struct SharedStage(Arc<Mutex<Stage>>);

impl SharedStage {
    fn lock(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the stage. Returns false if the call was already written or given up.
    fn leave_connecting(&self, next: Stage) -> bool {
        let mut stage = self.lock();
        let may_change = *stage == Stage::Connecting;
        if may_change {
            *stage = next;
        }
        may_change
    }
}

enum Progress {
    /// The call was written to the connection, or will never be.
    Settled,
    Finished(usize, Box<Result<AnyResponse, CallError>>),
}

enum CallError {
    /// There was no connection in time.
    NotSent(ClientError),
    /// The broker does not know this request.
    Unsupported(ClientError),
    /// The request was sent, and may still take effect.
    NoResponse(ClientError),
}

/// Sends requests over its own connections.
#[derive(Debug)]
pub struct RequestSender {
    client: Options,
    idle: Arc<Mutex<BTreeMap<NodeId, (String, Connection)>>>,
}

impl RequestSender {
    /// Does not connect yet.
    pub fn new(client: Options) -> RequestSender {
        let client = Options { request_timeout: RESPONSE_TIMEOUT, ..client };
        RequestSender { client, idle: Arc::default() }
    }

    /// Sends the requests, and returns their responses in the same order. `on_written` is called once, as soon as
    /// each request has been written to its connection or given up. A request that is not written within `limit` is
    /// given up.
    pub fn send(
        &self,
        requests: &[KafkaRequest],
        reachable: &Reachable,
        limit: Duration,
        on_written: impl FnOnce(),
    ) -> Vec<KafkaResponse> {
        let start = Instant::now();
        let calls = calls(requests, reachable.preferred);
        let (progress, finished) = channel();
        let stages: Vec<SharedStage> =
            calls.iter().map(|_| SharedStage(Arc::new(Mutex::new(Stage::Connecting)))).collect();
        for (number, (call, stage)) in calls.iter().zip(&stages).enumerate() {
            self.start(number, call, stage.clone(), reachable, progress.clone());
        }
        drop(progress);
        let mut results: Vec<Option<Result<AnyResponse, CallError>>> =
            calls.iter().map(|_| None).collect();
        let (mut settled, mut on_written) = (0, Some(on_written));
        let mut gave_up = false;
        loop {
            if settled == calls.len()
                && let Some(on_written) = on_written.take()
            {
                on_written();
            }
            let is_open = |number: usize| results[number].is_none();
            if !(0..calls.len()).any(is_open) {
                break;
            }
            let left = limit.saturating_sub(start.elapsed());
            let next = match gave_up {
                true => finished.recv().ok(),
                false => finished.recv_timeout(left).ok(),
            };
            match next {
                Some(Progress::Settled) => settled += 1,
                Some(Progress::Finished(number, result)) if results[number].is_none() => {
                    results[number] = Some(*result);
                }
                Some(Progress::Finished(..)) => {}
                None if gave_up => break,
                None => {
                    gave_up = true;
                    for (number, stage) in stages.iter().enumerate() {
                        if stage.leave_connecting(Stage::GivenUp) {
                            let broker = calls[number].broker;
                            let why = format!("no connection to broker {broker} in time");
                            let error = CallError::NotSent(ClientError::Unexpected(why));
                            results[number] = Some(Err(error));
                            settled += 1;
                        }
                    }
                }
            }
        }
        let mut all: Vec<KafkaResponse> = requests
            .iter()
            .map(|_| KafkaResponse::NotSent(Failure { why: "no broker is reachable".to_owned() }))
            .collect();
        for (call, result) in calls.iter().zip(results) {
            let result = result.unwrap_or_else(|| {
                let why = "the request's thread ended".to_owned();
                Err(CallError::NoResponse(ClientError::Unexpected(why)))
            });
            for number in &call.requests {
                let request = &requests[*number];
                all[*number] = match &result {
                    Ok(response) => response_to(response, request),
                    Err(CallError::NotSent(error)) => {
                        KafkaResponse::NotSent(Failure { why: error.to_string() })
                    }
                    Err(CallError::Unsupported(error)) => {
                        KafkaResponse::Refused(Failure { why: error.to_string() })
                    }
                    Err(CallError::NoResponse(error)) => {
                        KafkaResponse::Missing(Failure { why: error.to_string() })
                    }
                };
            }
        }
        all
    }

    /// Starts a call on a separate thread.
    fn start(
        &self,
        number: usize,
        call: &KafkaCall,
        stage: SharedStage,
        reachable: &Reachable,
        progress: Channel<Progress>,
    ) {
        let (broker, request) = (call.broker, call.request.clone());
        let address = reachable.addresses.get(&broker).cloned();
        let (client, idle) = (self.client.clone(), self.idle.clone());
        let lock = move |idle: &Arc<Mutex<BTreeMap<NodeId, (String, Connection)>>>| {
            idle.lock().unwrap_or_else(PoisonError::into_inner).remove(&broker)
        };
        std::thread::spawn(move || {
            // This fails if the result is no longer needed.
            let tell = |it| drop(progress.send(it));
            let connected = match (address, lock(&idle)) {
                (None, _) => {
                    Err(ClientError::Unexpected(format!("broker {broker} is not running")))
                }
                // If the connection needs a login, it is not reused: it might have to log in again first, which would
                // delay the request.
                (Some(address), Some((of, connection)))
                    if of == address && client.security.mechanism().is_none() =>
                {
                    Ok((address, connection))
                }
                (Some(address), _) => Connection::connect_to_broker(&address, broker, client)
                    .map(|connection| (address, connection)),
            };
            if !stage.leave_connecting(Stage::Writing) {
                return;
            }
            let (address, mut connection) = match connected {
                Ok(connected) => connected,
                Err(error) => {
                    tell(Progress::Settled);
                    return tell(Progress::Finished(
                        number,
                        Box::new(Err(CallError::NotSent(error))),
                    ));
                }
            };
            let started = connection.start(&request);
            tell(Progress::Settled);
            let result = match started {
                Err(
                    error @ (ClientError::Unsupported { .. } | ClientError::NotInVersion { .. }),
                ) => Err(CallError::Unsupported(error)),
                Err(error) => Err(CallError::NoResponse(error)),
                Ok(()) => connection.finish().map_err(CallError::NoResponse),
            };
            if result.is_ok() {
                let mut idle = idle.lock().unwrap_or_else(PoisonError::into_inner);
                idle.insert(broker, (address, connection));
            } else {
                drop(connection);
            }
            tell(Progress::Finished(number, Box::new(result)));
        });
    }
}
