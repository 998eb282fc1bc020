//! The chart, our images and the guide, with the real `helm` and `kubectl`.

use quorate_interop::{Failure, TestResult, WorkDir, ensure, http_get, quorate_binary};
use quorate_kube_tests::{
    Image, ImagePods, Kind, KubeApi, Kubelet, Objects, PodProcesses, operator_binary,
};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::rc::Rc;

/// The user of Strimzi's pods.
const USER: u32 = 1001;

/// The guide installs the chart in a namespace that admits only restricted pods, starts a cluster and removes a broker. Kubernetes
/// makes the operator's pod from its Deployment. The operator, the controllers and the balancer run in their images.
#[test]
fn guide_works_with_the_chart_and_our_images() -> TestResult<()> {
    let mut work = WorkDir::new("chart")?;
    if !work.path().metadata().is_ok_and(|it| it.uid() == 0) {
        println!("LEFT OUT: the chart with our images, because a chroot takes root");
        work.succeeded();
        return Ok(());
    }
    let mut server = KubeApi::start(work.path())?;
    let objects = Rc::new(Objects::connect(&server)?);
    server.start_controllers()?;
    let assemble = |name: &'static str, file: &str, program: PathBuf| -> TestResult<_> {
        let root = work.path().join(name);
        Ok((name, Image::assemble(&server, file, &program, &root)?))
    };
    let images = [
        assemble("quorate", "Containerfile", quorate_binary()?)?,
        assemble("quorate-operator", "Containerfile.operator", operator_binary()?)?,
    ];
    let others = PodProcesses::new(objects.clone(), work.path());
    let mut kubelet = Kubelet::new(ImagePods::new(&server, images.into(), others));

    let commands =
        server.follow_transcripts("docs/guide/kubernetes.md", || kubelet.sync(&objects))?;
    ensure!(commands > 10, "the guide has only {commands} commands");

    let Err(refusal) = server.run("kubectl run unrestricted --image=any") else {
        return Err(Failure::new("the namespace admits every pod"));
    };
    ensure!(refusal.0.contains("violates PodSecurity \"restricted"), "{refusal}");
    let pods = &mut kubelet.runner;
    ensure!(pods.running.len() == 5, "in their images run only {:?}", pods.running.keys());
    for (pod, process) in &mut pods.running {
        ensure!(process.is_running(), "{pod} has ended:\n{}", process.log_tail());
        let owner = std::fs::metadata(format!("/proc/{}", process.pid()));
        let owner = owner.map(|it| (it.uid(), it.gid())).ok();
        ensure!(owner == Some((USER, 0)), "{pod} runs as {owner:?}");
    }
    let operator = pods.running.keys().find(|it| it.starts_with("quorate-operator-")).cloned();
    let operator = operator.unwrap_or_default();
    let lease = objects.get(Kind::Lease, "quorate-operator")?;
    ensure!(lease["spec"]["holderIdentity"] == operator, "{lease}");
    let port = &objects.get(Kind::Pod, &operator)?["spec"]["containers"][0]["ports"][0];
    let address = format!("{}:{}", pods.address(&operator), port["containerPort"]);
    let metrics = http_get(&address, "/metrics")?;
    ensure!(metrics.contains("\nquorate_operator_leader 1\n"), "{metrics}");
    drop(kubelet);
    drop(server);
    work.succeeded();
    Ok(())
}
