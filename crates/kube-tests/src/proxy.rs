//! A proxy between the operator and the Kubernetes API. It injects faults, holds the operator at a request, and lists its writes.

use crate::KubeApi;
use bytes::Bytes;
use futures::stream;
use http::{Method, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use quorate_base::Prng;
use quorate_interop::{Failure, TestResult};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// What can go wrong with a request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ApiFault {
    /// A write is executed, and the connection ends without a response.
    LostResponse,
    /// A write times out, and is executed after the next one.
    LateWrite,
    /// A write gets 409.
    Conflict,
    /// A request gets 429.
    TooManyRequests,
    /// A request gets 500.
    InternalError,
    /// A request gets no response, and its connection stays open.
    Hang,
    /// A watch ends in the middle of an event.
    BrokenWatch,
    /// A watch says that its version is too old.
    ExpiredWatch,
    /// A watch stays open, and never shows a change.
    SilentWatch,
}

impl ApiFault {
    fn can_hit(self, request: &ApiRequest) -> bool {
        use ApiFault::*;
        match self {
            LostResponse | LateWrite | Conflict => request.is_write(),
            TooManyRequests | InternalError => !request.is_watch(),
            // The lease has a time limit of its own.
            Hang => !request.is_watch() && !request.is_lease(),
            BrokenWatch | ExpiredWatch | SilentWatch => request.is_watch(),
        }
    }
}

/// A request of the operator.
#[derive(Clone, Debug)]
pub struct ApiRequest {
    /// Its method.
    pub method: Method,
    /// Its path, without the query.
    pub path: String,
    /// Its body; `null` if it has none.
    pub body: Value,
    original: Request<Bytes>,
}

impl ApiRequest {
    /// The queue that it stores.
    pub fn queue(&self) -> Option<Value> {
        serde_json::from_str(self.body["data"]["queue"].as_str()?).ok()
    }

    /// The status that it writes to the resource with this name.
    pub fn status_of(&self, name: &str) -> Option<&Value> {
        self.body.get("status").filter(|_| self.path.ends_with(&format!("/{name}/status")))
    }

    /// The name of the pod that it deletes.
    pub fn deleted_pod(&self) -> Option<&str> {
        let (_, name) = self.path.split_once("/pods/")?;
        (self.method == Method::DELETE).then_some(name)
    }

    fn is_write(&self) -> bool {
        self.method != Method::GET
    }

    fn is_watch(&self) -> bool {
        self.original.uri().query().is_some_and(|it| it.contains("watch=true"))
    }

    fn is_lease(&self) -> bool {
        self.path.contains("/leases")
    }
}

/// Where a request is held.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    /// Kubernetes has not seen it.
    Before,
    /// Kubernetes has executed it, and the operator does not know that.
    After,
}

type Pattern = Box<dyn Fn(&ApiRequest) -> bool + Send>;

#[derive(Default)]
struct State {
    /// The source of chance, and how rare faults are.
    chance: Option<(Prng, u64)>,
    /// The faults that are still to come.
    budget: Vec<ApiFault>,
    injected: BTreeMap<ApiFault, usize>,
    late: Vec<ApiRequest>,
    hold: Option<(Moment, Pattern)>,
    forbidden: Option<Pattern>,
    /// Whether a request has matched `hold`.
    is_held: bool,
    writes: Vec<ApiRequest>,
}

impl State {
    fn fault(&mut self, request: &ApiRequest) -> Option<ApiFault> {
        let (prng, one_in) = self.chance.as_mut()?;
        let possible = (0..self.budget.len()).filter(|at| self.budget[*at].can_hit(request));
        let possible: Vec<usize> = possible.collect();
        // Watches are rare.
        if possible.is_empty() || !(request.is_watch() || prng.chance(1, *one_in)) {
            return None;
        }
        let chosen = usize::try_from(prng.below(possible.len() as u64)).ok()?;
        let fault = self.budget.swap_remove(possible[chosen]);
        *self.injected.entry(fault).or_default() += 1;
        Some(fault)
    }

    fn holds(&mut self, request: &ApiRequest, moment: Moment) -> bool {
        let matches = self.hold.as_ref().is_some_and(|(at, it)| *at == moment && it(request));
        self.is_held |= matches;
        // A held operator gets no further when its request times out.
        matches || (self.is_held && moment == Moment::Before)
    }
}

struct Shared {
    client: Client,
    state: Mutex<State>,
    /// Changes with the hold. Each request that waits has a receiver.
    released: watch::Sender<()>,
}

/// The proxy. It ends when it is dropped.
pub struct ApiProxy {
    shared: Arc<Shared>,
    _runtime: Runtime,
}

impl ApiProxy {
    /// Starts the proxy. Operators that start afterwards use it, with their usual rights.
    pub fn start(server: &KubeApi) -> TestResult<ApiProxy> {
        let start = || -> Result<ApiProxy, Box<dyn std::error::Error>> {
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(1).enable_all().build()?;
            let file = Kubeconfig::read_from(server.operator_kubeconfig())?;
            let options = KubeConfigOptions::default();
            let config = runtime.block_on(Config::from_custom_kubeconfig(file, &options))?;
            let client = runtime.block_on(async { Client::try_from(config) })?;
            let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
            let url = format!("http://{}", listener.local_addr()?);
            let file = json!({
                "current-context": "proxy",
                "contexts": [{ "name": "proxy", "context": { "cluster": "proxy", "namespace": "default" } }],
                "clusters": [{ "name": "proxy", "cluster": { "server": url, "insecure-skip-tls-verify": true } }],
            });
            std::fs::write(server.operator_kubeconfig(), file.to_string())?;
            let (state, released) = (Mutex::default(), watch::Sender::new(()));
            let shared = Arc::new(Shared { client, state, released });
            runtime.spawn(serve(listener, shared.clone()));
            Ok(ApiProxy { shared, _runtime: runtime })
        };
        start().map_err(|error| Failure(format!("cannot start the proxy: {error}")))
    }

    /// Hits one in `one_in` requests, and each new watch, until each fault has happened as often as `faults` says. The seed fixes
    /// the choices. Which request a choice hits also depends on the order in which they arrive.
    pub fn inject(&self, seed: u64, one_in: u64, faults: &[(ApiFault, usize)]) {
        let mut state = self.shared.state();
        state.chance = Some((Prng::new(seed), one_in));
        state.budget = faults.iter().flat_map(|(it, count)| [*it].repeat(*count)).collect();
    }

    /// How often each fault has happened.
    pub fn injected(&self) -> BTreeMap<ApiFault, usize> {
        self.shared.state().injected.clone()
    }

    /// Lets the operator continue until it sends such a request. From then on only its lease and its watches work.
    pub fn hold(&self, moment: Moment, request: impl Fn(&ApiRequest) -> bool + Send + 'static) {
        self.replace_hold(Some((moment, Box::new(request))));
    }

    /// Answers all such requests with 403, as an admission policy or a missing right would.
    pub fn forbid(&self, request: impl Fn(&ApiRequest) -> bool + Send + 'static) {
        self.shared.state().forbidden = Some(Box::new(request));
    }

    /// Lets the operator continue.
    pub fn release(&self) {
        self.replace_hold(None);
    }

    fn replace_hold(&self, hold: Option<(Moment, Pattern)>) {
        let mut state = self.shared.state();
        (state.hold, state.is_held) = (hold, false);
        self.shared.released.send_replace(());
    }

    /// Whether the operator has sent the request of [`ApiProxy::hold`].
    pub fn is_held(&self) -> bool {
        self.shared.state().is_held
    }

    /// How many requests are held. A request is dropped when its connection ends.
    pub fn waiting(&self) -> usize {
        self.shared.released.receiver_count()
    }

    /// The writes that Kubernetes has accepted since the last call, in their order and without those of the lease.
    pub fn take_writes(&self) -> Vec<ApiRequest> {
        std::mem::take(&mut self.shared.state().writes)
    }
}

async fn serve(listener: TcpListener, shared: Arc<Shared>) {
    while let Ok((stream, _)) = listener.accept().await {
        // Without it, each response waits for a delayed acknowledgement.
        let _ = stream.set_nodelay(true);
        let shared = shared.clone();
        let service = service_fn(move |request| respond(shared.clone(), request));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

/// An error closes the connection.
async fn respond(shared: Arc<Shared>, request: Request<Incoming>) -> io::Result<Response<Body>> {
    let (mut head, body) = request.into_parts();
    head.headers.remove(http::header::HOST);
    let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let request = ApiRequest {
        method: head.method.clone(),
        path: head.uri.path().to_owned(),
        body: serde_json::from_slice(&bytes).unwrap_or_default(),
        original: Request::from_parts(head, bytes),
    };
    shared.wait(&request, Moment::Before).await;
    if shared.state().forbidden.as_ref().is_some_and(|it| it(&request)) {
        return Ok(refusal(403, "Forbidden"));
    }
    let fault = shared.state().fault(&request);
    match fault {
        Some(ApiFault::Conflict) => return Ok(refusal(409, "Conflict")),
        Some(ApiFault::TooManyRequests) => return Ok(refusal(429, "TooManyRequests")),
        Some(ApiFault::InternalError) => return Ok(refusal(500, "InternalError")),
        Some(ApiFault::LateWrite) => {
            shared.state().late.push(request);
            return Ok(refusal(504, "Timeout"));
        }
        Some(ApiFault::Hang) => return std::future::pending().await,
        Some(ApiFault::SilentWatch) => {
            return Ok(Response::new(StreamBody::new(stream::pending()).boxed_unsync()));
        }
        Some(ApiFault::BrokenWatch) => {
            let half = Frame::data(Bytes::from_static(br#"{"type":"MODIFIED","obj"#));
            let frames = stream::iter([Ok(half), Err(io::ErrorKind::ConnectionReset.into())]);
            return Ok(Response::new(StreamBody::new(frames).boxed_unsync()));
        }
        Some(ApiFault::ExpiredWatch) => {
            let event = json!({ "type": "ERROR", "object": status(410, "Expired") });
            return Ok(Response::new(whole(format!("{event}\n"))));
        }
        Some(ApiFault::LostResponse) | None => {}
    }
    // Kubernetes executes a request even if its sender is killed meanwhile.
    let response = tokio::spawn(shared.clone().execute(request.clone())).await??;
    if fault.is_some() {
        return Err(io::ErrorKind::ConnectionReset.into());
    }
    if response.status().is_success() {
        shared.wait(&request, Moment::After).await;
    }
    Ok(response)
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn wait(&self, request: &ApiRequest, moment: Moment) {
        if request.is_lease() || request.is_watch() {
            return;
        }
        let mut released = self.released.subscribe();
        while self.state().holds(request, moment) {
            // The sender lives as long as `self`.
            let _ = released.changed().await;
        }
    }

    /// Forwards a request, and after a write also the late ones.
    async fn execute(self: Arc<Shared>, request: ApiRequest) -> io::Result<Response<Body>> {
        let response = self.forward(&request).await?;
        if request.is_write() && !request.is_lease() {
            let late = std::mem::take(&mut self.state().late);
            for request in late {
                self.forward(&request).await?;
            }
        }
        Ok(response)
    }

    async fn forward(&self, request: &ApiRequest) -> io::Result<Response<Body>> {
        let sent = self.client.send(request.original.clone().map(Into::into)).await;
        let response = sent.map_err(io::Error::other)?;
        if request.is_write() && !request.is_lease() && response.status().is_success() {
            self.state().writes.push(request.clone());
        }
        Ok(response.map(|body| body.map_err(io::Error::other).boxed_unsync()))
    }
}

fn status(code: u16, reason: &str) -> Value {
    json!({ "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": "injected" })
}

fn refusal(code: u16, reason: &str) -> Response<Body> {
    let mut response = Response::new(whole(status(code, reason).to_string()));
    *response.status_mut() = http::StatusCode::from_u16(code).unwrap_or_default();
    response
}

fn whole(text: String) -> Body {
    Full::new(Bytes::from(text)).map_err(io::Error::other).boxed_unsync()
}
