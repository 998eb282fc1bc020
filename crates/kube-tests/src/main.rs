//! Runs a Kubernetes API server with Strimzi's resources until Ctrl-C. `cargo xtask kube` starts it.
#![forbid(unsafe_code)]

use quorate_interop::{TestResult, WorkDir};
use quorate_kube_tests::{KubeApi, Objects};

fn main() -> TestResult<()> {
    let mut work = WorkDir::new("kube")?;
    let mut server = KubeApi::start(work.path())?;
    let objects = Objects::new(&server)?;
    server.start_controllers()?;
    let programs = std::env::var("QUORATE_KUBE").unwrap_or_default();
    println!("export PATH={programs}:$PATH");
    println!("export KUBECONFIG={}", server.kubeconfig().display());
    println!("Ctrl-C stops the API server.");
    objects.await_interrupt()?;
    drop(server);
    work.succeeded();
    Ok(())
}
