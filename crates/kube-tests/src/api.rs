//! etcd, kube-apiserver and kube-controller-manager as processes of a test.

use quorate_interop::{DEADLINE, Failure, Process, TestResult, ensure, free_port, wait_for};
use rcgen::KeyPair;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A Kubernetes API server with an empty etcd and the definitions of Strimzi's resources. It ends when it is dropped.
#[derive(Debug)]
pub struct KubeApi {
    controllers: Option<Process>,
    server: Process,
    port: u16,
    _etcd: Process,
    kubeconfig: PathBuf,
}

impl KubeApi {
    /// Starts the server and waits until it serves Strimzi's resources. `folder` gets its files.
    pub fn start(folder: &Path) -> TestResult<KubeApi> {
        let programs = programs()?;
        let fault = |error| Failure(format!("cannot write to {}: {error}", folder.display()));
        let (etcd_port, peer_port, port) = (free_port(), free_port(), free_port());
        let etcd_url = format!("http://127.0.0.1:{etcd_port}");
        let peer_url = format!("http://127.0.0.1:{peer_port}");
        let mut etcd = Command::new(programs.join("etcd"));
        etcd.arg("--data-dir").arg(folder.join("etcd"));
        etcd.args(["--listen-client-urls", &etcd_url, "--advertise-client-urls", &etcd_url]);
        etcd.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
        etcd.args(["--initial-cluster", &format!("default={peer_url}")]);
        etcd.args(["--unsafe-no-fsync", "--log-level", "warn"]);
        let etcd = Process::spawn("etcd", &mut etcd, &folder.join("etcd.log"))?;

        let key = KeyPair::generate().map_err(|error| Failure(error.to_string()))?;
        let (key_file, tokens) = (folder.join("accounts.key"), folder.join("tokens.csv"));
        let public_key = folder.join("accounts.pub");
        fs::write(&key_file, key.serialize_pem()).map_err(fault)?;
        fs::write(&public_key, key.public_key_pem()).map_err(fault)?;
        fs::write(
            &tokens,
            format!("{TOKEN},admin,1,system:masters\n{OPERATOR_TOKEN},{OPERATOR},2\n"),
        )
        .map_err(fault)?;
        let certificates = folder.join("certificates");
        let mut server = Command::new(programs.join("kube-apiserver"));
        server.args(["--etcd-servers", &etcd_url, "--bind-address", "127.0.0.1"]);
        server.args(["--secure-port", &port.to_string(), "--authorization-mode", "RBAC"]);
        server.args(["--service-cluster-ip-range", "10.96.0.0/16"]);
        server.args(["--endpoint-reconciler-type", "none", "--allow-privileged"]);
        server.args(["--service-account-issuer", "https://kubernetes.default.svc"]);
        // Pods get the zone of their node. Before Kubernetes 1.35 that is off by default.
        server.args(["--feature-gates", "PodTopologyLabelsAdmission=true"]);
        // Most tests have no controller that creates service accounts.
        server.args(["--disable-admission-plugins", "ServiceAccount"]);
        server.arg("--cert-dir").arg(&certificates);
        server.arg("--token-auth-file").arg(&tokens);
        server.arg("--service-account-key-file").arg(&public_key);
        server.arg("--service-account-signing-key-file").arg(&key_file);
        let mut server = Process::spawn("kube-apiserver", &mut server, &folder.join("api.log"))?;

        let certificate = certificates.join("apiserver.crt");
        let kubeconfig = folder.join("kubeconfig");
        let mut text = serde_json::json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin", "namespace": "default"}}],
            "clusters": [{"name": "test", "cluster": {
                "server": format!("https://127.0.0.1:{port}"),
                "certificate-authority": certificate,
            }}],
            "users": [{"name": "admin", "user": {"token": TOKEN}}],
        });
        fs::write(&kubeconfig, text.to_string()).map_err(fault)?;
        text["users"][0]["user"]["token"] = OPERATOR_TOKEN.into();
        fs::write(kubeconfig.with_file_name(OPERATOR_TOKEN), text.to_string()).map_err(fault)?;
        wait_for("the Kubernetes API listens", DEADLINE, || {
            ensure!(server.is_running(), "it has ended:\n{}", server.log_tail());
            let is_open = std::net::TcpStream::connect(("127.0.0.1", port)).is_ok();
            ensure!(is_open && certificate.is_file(), "it starts");
            Ok(())
        })?;
        Ok(KubeApi { controllers: None, server, port, _etcd: etcd, kubeconfig })
    }

    /// Starts those of Kubernetes' controllers that work on the operator's objects. Most tests need none. The garbage collector
    /// notices a later definition of a resource only after half a minute.
    pub fn start_controllers(&mut self) -> TestResult<()> {
        let mut manager = Command::new(programs()?.join("kube-controller-manager"));
        manager.arg("--kubeconfig").arg(&self.kubeconfig);
        manager.args(["--secure-port", "0", "--leader-elect=false"]);
        manager
            .args(["--controllers", &CONTROLLERS.map(|it| format!("{it}-controller")).join(",")]);
        let log = self.kubeconfig.with_file_name("controllers.log");
        let manager = Process::spawn("kube-controller-manager", &mut manager, &log)?;
        let started = wait_for("Kubernetes' controllers work", DEADLINE, || {
            self.run("kubectl get serviceaccount default")
        });
        started.map_err(|it| Failure(format!("{it}\n{}", manager.log_tail())))?;
        self.controllers = Some(manager);
        Ok(())
    }

    /// The port on 127.0.0.1.
    pub(crate) fn port(&self) -> u16 {
        self.port
    }

    /// The file with the certificates that clients trust.
    pub(crate) fn certificate(&self) -> PathBuf {
        self.kubeconfig.with_file_name("certificates").join("apiserver.crt")
    }

    /// The file for `KUBECONFIG`.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// The same for the operator's service account, which has only the rights in `deploy/kubernetes/operator.yaml`.
    pub fn operator_kubeconfig(&self) -> PathBuf {
        self.kubeconfig.with_file_name(OPERATOR_TOKEN)
    }

    /// The last lines of the server's log.
    pub fn log(&self) -> String {
        self.server.log_tail()
    }
}

const CONTROLLERS: [&str; 6] = [
    "deployment",
    "disruption",
    "garbage-collector",
    "persistentvolumeclaim-protection",
    "replicaset",
    "serviceaccount",
];

/// The administrator's token. The server listens on loopback, and ends with the test.
const TOKEN: &str = "administrator";
const OPERATOR_TOKEN: &str = "operator";
const OPERATOR: &str = "system:serviceaccount:default:quorate-operator";

/// The folder that `cargo xtask kube` fills.
pub(crate) fn programs() -> TestResult<PathBuf> {
    let folder = std::env::var_os("QUORATE_KUBE").map(PathBuf::from);
    folder.filter(|it| it.join("kube-apiserver").is_file()).ok_or_else(|| {
        Failure("there is no Kubernetes API server: use `cargo xtask test-kube`".to_owned())
    })
}
