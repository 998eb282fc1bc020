//! What kube-proxy and load balancers do: passes connections from an address to the pod behind a Service.

use crate::{Kind, OperatedCluster};
use quorate_interop::{Failure, TestResult};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

/// It ends with all its connections when it is dropped.
pub struct Forwarder {
    _runtime: Runtime,
    connections: Arc<AtomicUsize>,
}

impl Forwarder {
    /// Listens on `address`, for the first pod that the Service selects now.
    pub fn start(
        test: &mut OperatedCluster,
        service: &str,
        address: &str,
    ) -> TestResult<Forwarder> {
        let spec = test.objects.get(Kind::Service, service)?["spec"].take();
        let is_selected = |pod: &&Value| {
            let selector = spec["selector"].as_object();
            selector.is_some_and(|it| {
                it.iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value)
            })
        };
        let pods = test.objects.list(Kind::Pod)?;
        let pod = pods.iter().find(is_selected).and_then(|it| it["metadata"]["name"].as_str());
        let pod = pod.ok_or_else(|| Failure(format!("{service} selects no pod: {spec}")))?;
        let target =
            format!("{}:{}", test.kubelet.runner.address(pod), spec["ports"][0]["targetPort"]);
        let fault = |error| Failure(format!("cannot listen on {address}: {error}"));
        let runtime =
            Builder::new_multi_thread().worker_threads(1).enable_io().build().map_err(fault)?;
        let listener = runtime.block_on(TcpListener::bind(address)).map_err(fault)?;
        let connections = Arc::new(AtomicUsize::new(0));
        let count = connections.clone();
        runtime.spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                count.fetch_add(1, Ordering::SeqCst);
                let target = target.clone();
                tokio::spawn(async move {
                    copy_bidirectional(&mut client, &mut TcpStream::connect(target).await?).await
                });
            }
        });
        Ok(Forwarder { _runtime: runtime, connections })
    }

    /// How many connections it has accepted.
    pub fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}
