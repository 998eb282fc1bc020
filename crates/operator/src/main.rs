//! `quorate-operator [--namespace NAME] [--dry-run CLUSTER]`: runs the Kafka clusters of one namespace.
#![forbid(unsafe_code)]

use std::process::ExitCode;

const USAGE: &str = "\
usage: quorate-operator [--namespace NAME] [--dry-run CLUSTER]

Runs the Kafka clusters of a namespace from Strimzi's resources. Without NAME it is the namespace of the pod or of
the current context in KUBECONFIG.

--dry-run changes nothing. It prints what the adoption of a cluster from Strimzi would do, or the hand-back of an adopted
one. The exit code is 3 if something blocks that.

environment: QUORATE_IMAGE        the image of controllers and the balancer (default: quorate)
             QUORATE_KAFKA_IMAGE  the image of brokers, without a tag (default: docker.io/apache/kafka)
             POD_NAME             this process's name in the lease quorate-operator (default: HOSTNAME)
             QUORATE_METRICS      host:port on which it serves its metrics (default: none)";

#[tokio::main]
async fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let (words, dry_run) = match words.as_slice() {
        [rest @ .., "--dry-run", cluster] => (rest, Some(*cluster)),
        all => (all, None),
    };
    let namespace = match words {
        [] => None,
        ["--namespace", name] => Some((*name).to_owned()),
        ["--help" | "-h"] => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let client = match quorate_operator::connect().await {
        Ok(client) => client,
        Err(error) => {
            eprintln!("no access to Kubernetes: {error}; run in a pod, or set KUBECONFIG");
            return ExitCode::from(2);
        }
    };
    let namespace = namespace.unwrap_or_else(|| client.default_namespace().to_owned());
    let image =
        |name: &str, default: &str| std::env::var(name).unwrap_or_else(|_| default.to_owned());
    let images = quorate_operator::Images {
        quorate: image("QUORATE_IMAGE", "quorate"),
        kafka: image("QUORATE_KAFKA_IMAGE", "docker.io/apache/kafka"),
    };
    if let Some(cluster) = dry_run {
        return match quorate_operator::dry_run(client, &namespace, images, cluster).await {
            Ok((report, is_possible)) => {
                println!("{report}");
                ExitCode::from(if is_possible { 0 } else { 3 })
            }
            Err(why) => {
                eprintln!("cannot look at cluster {cluster}: {why}");
                ExitCode::FAILURE
            }
        };
    }
    let identity = std::env::var("POD_NAME").or_else(|_| std::env::var("HOSTNAME"));
    let identity = identity.unwrap_or_else(|_| format!("process-{}", std::process::id()));
    let mut listener = None;
    if let Ok(address) = std::env::var("QUORATE_METRICS") {
        match tokio::net::TcpListener::bind(&address).await {
            Ok(bound) => listener = Some(bound),
            Err(error) => {
                eprintln!("cannot serve metrics on {address}: {error}; change QUORATE_METRICS");
                return ExitCode::from(2);
            }
        }
    }
    if let Some(address) = listener.as_ref().and_then(|it| it.local_addr().ok()) {
        tracing::info!("metrics are served on {address}");
    }
    tokio::select! {
        () = quorate_operator::run(client, &namespace, &images, identity, listener) => ExitCode::FAILURE,
        () = stopped() => ExitCode::SUCCESS,
    }
}

/// Waits for SIGTERM or Ctrl-C. Every plan can be interrupted, so nothing has to be finished.
async fn stopped() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}
