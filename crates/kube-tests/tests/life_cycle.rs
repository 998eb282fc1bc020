//! The life of a cluster that exists only as resources, under traffic and with an operator that is killed again and again.

use quorate_interop::{CommonLog, TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiProxy, BALLAST, Clients, Kind, OperatedCluster, conditions, small_moves,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

const DRAIN: &str = "my-auto-rebalancing-remove-brokers";

struct Life {
    test: OperatedCluster,
    proxy: ApiProxy,
    kafka: Clients,
    /// The metadata log of controller 3.
    log: PathBuf,
}

/// The cluster has two racks, and its topics have three replicas.
fn without_racks() -> Value {
    json!({ "goals": ["ReplicaDistributionGoal"], "skipHardGoalCheck": true })
}

impl Life {
    /// Runs a phase. Meanwhile the statuses of the `Kafka` resource must say each of these texts, and afterwards it must be ready.
    fn phase(&mut self, run: fn(&mut Life) -> TestResult<()>, texts: &[&str]) -> TestResult<()> {
        run(self)?;
        self.test.await_ready()?;
        let writes = self.proxy.take_writes();
        let said: String =
            writes.iter().filter_map(|it| it.status_of("my")).map(conditions).collect();
        println!("{said}");
        for text in texts {
            ensure!(said.contains(text), "no status has said {text:?}");
        }
        Ok(())
    }

    /// Each of these brokers restarts once during `cause`, rack by rack, and no partition has fewer than two replicas in sync at any moment.
    fn roll(
        &mut self,
        racks: &[&[i32]],
        cause: impl FnOnce(&mut OperatedCluster) -> TestResult<()>,
    ) -> TestResult<Vec<String>> {
        let Life { test, kafka, log, .. } = self;
        let committed = || Ok(kafka.admin()?.describe_quorum()?.high_watermark);
        let from = test.until("a controller is active", committed)?;
        test.take_stops();
        test.kills = Some(0);
        cause(test)?;
        let (kills, stops) = (test.kills.take(), test.take_stops());
        let brokers = racks.concat();
        ensure!(kills >= Some(brokers.len()), "the operator was killed too seldom: {kills:?}");
        let mut once = stops.clone();
        once.sort();
        once.dedup();
        let mut restarted: Vec<i32> =
            stops.iter().filter_map(|it| it.strip_prefix("my-brokers-")?.parse().ok()).collect();
        // Within a rack, the first broker that may stop is next.
        let rack = |id: &i32| racks.iter().position(|it| it.contains(id));
        restarted.chunk_by_mut(|a, b| rack(a) == rack(b)).for_each(<[i32]>::sort);
        ensure!(once.len() == stops.len() && restarted == brokers, "{stops:?}");
        let log = test.until("the log is read", || CommonLog::of_directory(log, committed()?))?;
        let sizes = log.isr_sizes(from)?;
        ensure!(sizes.iter().min() == Some(&2), "the ISRs had the sizes {sizes:?}");
        Ok(stops)
    }

    fn await_in_sync(&mut self) -> TestResult<()> {
        self.test.until("all replicas are in sync", || self.kafka.are_in_sync())
    }

    fn await_voters(&mut self, ids: &[i32]) -> TestResult<BTreeMap<i32, String>> {
        self.test.until(&format!("the voters are {ids:?}"), || {
            let (_, voters) = self.kafka.quorum()?;
            ensure!(voters.keys().eq(ids), "they are {voters:?}");
            Ok(voters)
        })
    }

    fn change_dynamic_setting(&mut self) -> TestResult<()> {
        let status = self.test.change(json!({ "config": { "log.retention.ms": 86_400_000 } }))?;
        ensure!(status["kafkaMetadataVersion"] == "4.3-IV0", "{status}");
        let bootstrap = &status["listeners"][0]["bootstrapServers"];
        ensure!(bootstrap == "my-kafka-bootstrap.default.svc:9092", "{status}");
        ensure!(self.test.take_stops().is_empty(), "a dynamic setting has restarted a node");
        let brokers = self.kafka.admin()?.metadata(None)?.brokers;
        let racks: BTreeMap<i32, String> = brokers
            .iter()
            .filter_map(|it| Some((it.node_id, it.rack.as_ref()?.to_string())))
            .collect();
        ensure!(racks.values().eq(["a", "a", "b"]), "{racks:?}");
        Ok(())
    }

    /// The throttle keeps the moves in flight for much longer than the test. Topics with writes are left out, because it would
    /// also keep their restarted replicas from catching up.
    fn grow(&mut self) -> TestResult<()> {
        self.test.scale("brokers", &[0, 1, 2, 6, 7])?;
        let mut spec = without_racks();
        (spec["mode"], spec["brokers"]) = (json!("add-brokers"), json!([6, 7]));
        (spec["replicationThrottle"], spec["excludedTopics"]) = (json!(1000), json!("orders|__.*"));
        self.test.objects.rebalance("fill", spec)?;
        self.test.until("replicas move", || self.kafka.is_moving(BALLAST))
    }

    /// An upgrade, a rebalance and a killed operator at once. The setting is one that controllers read only when they start.
    fn upgrade_while_replicas_move(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        let task = || {
            objects.get(Kind::KafkaRebalance, "fill").map(|mut it| it["status"]["sessionId"].take())
        };
        let running = self.test.until("the status has the task", || {
            let queue = objects.queue("my")?;
            let running = &queue["rebalances"][0]["phase"]["Running"];
            ensure!(running.is_string() && *running == task()?, "{queue}");
            task()
        })?;
        let (leader, _) = self.kafka.quorum()?;
        let stops = self.roll(&[&[0, 1], &[2, 6, 7]], |test| {
            let config = json!({ "controller.quorum.request.timeout.ms": 3000 });
            let status = test.change(json!({ "version": "4.4.0", "config": config }))?;
            let versions = [&status["kafkaVersion"], &status["kafkaMetadataVersion"]];
            ensure!(versions == ["4.4.0", "4.4-IV2"], "{status}");
            Ok(())
        })?;
        let is_ordered = stops.len() == 8
            && stops[..2].iter().all(|it| it.contains("controllers"))
            && stops[7] == format!("my-controllers-{leader}");
        ensure!(is_ordered, "controller {leader} was active, and the order was {stops:?}");
        self.test.until("replicas still move", || self.kafka.is_moving(BALLAST))?;
        ensure!(task()? == running, "the rebalance has not survived");
        Ok(())
    }

    fn finish_rebalance(&mut self) -> TestResult<()> {
        let spec = json!({ "replicationThrottle": null, "excludedTopics": null });
        self.test.objects.merge(Kind::KafkaRebalance, "fill", json!({ "spec": spec }))?;
        self.test.await_condition(Kind::KafkaRebalance, "fill", "Ready Completed")?;
        self.test.until("nothing is left", || self.kafka.is_clean())?;
        for broker in [6, 7] {
            ensure!(!self.kafka.partitions_on(broker)?.is_empty(), "broker {broker} is empty");
        }
        Ok(())
    }

    fn shrink(&mut self) -> TestResult<()> {
        let (objects, test, kafka) = (self.test.objects.clone(), &mut self.test, &self.kafka);
        test.scale("brokers", &[0, 1, 2])?;
        test.until("nothing is left", || {
            ensure!(objects.get(Kind::KafkaRebalance, DRAIN)?.is_null(), "{DRAIN} is still there");
            ensure!(kafka.registered()?.keys().eq(&[0, 1, 2]), "brokers are still registered");
            kafka.is_clean().and(kafka.are_in_sync())
        })?;
        let events = objects.list(Kind::Event)?;
        let has_event = |name: &str, reason: &str| {
            events.iter().any(|it| it["involvedObject"]["name"] == name && it["reason"] == reason)
        };
        ensure!(
            has_event("fill", "Completed") && has_event("my", "ComputingProposal"),
            "{events:?}"
        );
        Ok(())
    }

    /// The pause makes both renewals one change.
    fn renew_certificates(&mut self) -> TestResult<()> {
        let objects = self.test.objects.clone();
        let before = objects.secret("my-cluster-ca-cert")?;
        self.roll(&[&[0, 1], &[2]], |test| {
            let pause = "strimzi.io/pause-reconciliation";
            objects.annotate(Kind::Kafka, "my", pause, Some("true"))?;
            test.await_condition(Kind::Kafka, "my", "ReconciliationPaused")?;
            for secret in ["my-cluster-ca-cert", "my-clients-ca-cert"] {
                objects.annotate(Kind::Secret, secret, "strimzi.io/force-renew", Some("true"))?;
            }
            objects.annotate(Kind::Kafka, "my", pause, None)?;
            test.await_ready().map(drop)
        })?;
        ensure!(objects.secret("my-cluster-ca-cert")? != before, "the certificate is the same");
        self.await_in_sync()
    }

    fn roll_by_hand(&mut self) -> TestResult<()> {
        self.roll(&[&[1]], |test| {
            let command = "strimzi.io/manual-rolling-update";
            test.objects.annotate(Kind::Pod, "my-brokers-1", command, Some("true"))?;
            test.await_condition(Kind::Kafka, "my", "RollingRestart")?;
            test.await_ready().map(drop)
        })?;
        self.await_in_sync()
    }

    /// A machine with a broker and the active controller fails. Kubernetes evicts the pods, and no kubelet confirms that.
    fn lose_machine(&mut self) -> TestResult<()> {
        let (leader, _) = self.kafka.quorum()?;
        let (test, controller) = (&mut self.test, format!("my-controllers-{leader}"));
        for pod in ["my-brokers-2", &controller] {
            test.crash(pod)?;
            test.objects.delete(Kind::Pod, pod)?;
        }
        test.await_condition(Kind::Kafka, "my", "Brokers [2] do not work")?;
        test.kubelet.resume("my-brokers-2");
        test.await_condition(Kind::Kafka, "my", &format!("Controllers [{leader}] are down"))?;
        test.kubelet.resume(&controller);
        self.await_in_sync()
    }

    fn lose_volume(&mut self, pod: &str) -> TestResult<()> {
        self.test.crash(pod)?;
        self.test.kubelet.runner.lose_volume(&format!("data-{pod}"));
        self.test.objects.delete(Kind::Pod, pod)?;
        self.test.kubelet.resume(pod);
        Ok(())
    }

    fn lose_volume_of_broker(&mut self) -> TestResult<()> {
        self.lose_volume("my-brokers-0")?;
        self.test.await_condition(Kind::Kafka, "my", "Brokers [0] do not work")?;
        self.test.await_ready()?;
        self.await_in_sync()?;
        // The traffic's last check then reads from the new volume.
        let alone = [0, 1, 2].map(|it| (("orders".to_owned(), it), Some(vec![0])));
        self.test.until("broker 0 takes over", || {
            Ok(self.kafka.admin()?.reassign(&alone.clone().into())?)
        })?;
        self.test.until("it has", || self.kafka.is_clean())
    }

    fn lose_volume_of_controller(&mut self) -> TestResult<()> {
        let old = self.await_voters(&[3, 4, 5])?.remove(&4);
        self.test.kills = Some(0);
        self.lose_volume("my-controllers-4")?;
        self.test.until("controller 4 votes with another directory", || {
            let (_, mut voters) = self.kafka.quorum()?;
            ensure!(voters.len() == 3 && voters.remove(&4) != old, "{voters:?}");
            Ok(())
        })
    }

    fn scale_controllers(&mut self) -> TestResult<()> {
        self.test.scale("controllers", &[3, 4, 5, 6, 7])?;
        self.await_voters(&[3, 4, 5, 6, 7])?;
        let budget = self.test.objects.get(Kind::PodDisruptionBudget, "my-kafka")?;
        ensure!(budget["spec"]["minAvailable"] == 7, "{budget}");
        self.test.scale("controllers", &[3, 4, 5])?;
        self.await_voters(&[3, 4, 5])?;
        let kills = self.test.kills.take();
        ensure!(kills > Some(3), "the operator was killed too seldom: {kills:?}");
        Ok(())
    }

    fn ask_for_the_impossible(&mut self) -> TestResult<()> {
        self.test.take_stops();
        let smaller = json!({ "spec": { "storage": { "size": "1Mi" } } });
        self.test.objects.merge(Kind::KafkaNodePool, "brokers", smaller)?;
        self.test.objects.delete(Kind::KafkaNodePool, "brokers")?;
        self.test.change(json!({ "version": "4.3.0" }))?;
        ensure!(self.test.take_stops().is_empty(), "a node was stopped");
        Ok(())
    }
}

#[test]
fn cluster_keeps_all_records_through_its_life() -> TestResult<()> {
    let mut work = WorkDir::new("life")?;
    let listeners = [("plain", 9092, false), ("tls", 9093, true)].map(
        |(name, port, tls)| json!({ "name": name, "port": port, "type": "internal", "tls": tls }),
    );
    let rack = json!({ "topologyKey": "topology.kubernetes.io/zone" });
    let drain = json!({ "mode": "remove-brokers", "template": { "name": "drain" } });
    let spec = json!({
        "kafka": { "version": "4.3.0", "listeners": listeners, "rack": rack, "config": small_moves() },
        "cruiseControl": { "autoRebalance": [drain] },
    });
    let mut test = OperatedCluster::start_with(work.path(), spec, [3, 3], true)?;
    test.objects.template("drain", without_racks())?;
    let (proxy, kafka) = (test.proxy()?, test.clients(&[0, 1, 2]));
    let replicas: [&[i32]; 3] = [&[0, 1, 2], &[1, 2, 0], &[2, 0, 1]];
    kafka.create_filled(BALLAST, &replicas, 4)?;
    let traffic = kafka.start_traffic(&replicas)?;
    let log = work.path().join("pods/data-my-controllers-3/data-0/kafka-log3/__cluster_metadata-0");
    let mut life = Life { test, proxy, kafka, log };

    life.phase(Life::change_dynamic_setting, &["Reconfiguring"])?;
    life.phase(Life::grow, &["WaitingForBroker"])?;
    life.phase(Life::upgrade_while_replicas_move, &["Nodes [7] are being restarted"])?;
    life.phase(Life::finish_rebalance, &[])?;
    life.phase(Life::shrink, &["ScaleDownBlocked: Brokers [6,7] still have replicas"])?;
    life.phase(Life::renew_certificates, &["Nodes [2] are being restarted"])?;
    life.phase(Life::roll_by_hand, &["Nodes [1] are being restarted"])?;
    life.phase(Life::lose_machine, &["are being created"])?;
    life.phase(Life::lose_volume_of_broker, &["The pods of nodes [0] are being created"])?;
    life.phase(Life::lose_volume_of_controller, &["Controllers [4] become voters"])?;
    life.phase(Life::scale_controllers, &["become voters"])?;
    let refusals = ["ChangeRefused", "ScaleDownBlocked", "DowngradeRefused"];
    life.phase(Life::ask_for_the_impossible, &refusals)?;
    life.kafka.end_traffic(traffic)?;
    drop(life);
    work.succeeded();
    Ok(())
}
