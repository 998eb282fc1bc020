//! `kill -9` of the operator, the balancer and the active controller after each step of a scale-down, under traffic.
//!
//! One cluster loses broker 6 three times, once for each victim. The proxy holds the operator at each step, and the test checks in
//! Kubernetes and Kafka that the scale-down is exactly there before it kills.

use quorate_interop::{TestResult, WorkDir, ensure};
use quorate_kube_tests::{
    ApiProxy, ApiRequest, BALANCER, BALLAST, Clients, Kind, Moment, ORDERS, OperatedCluster,
    conditions, small_moves, start_operator,
};
use serde_json::{Value, json};

const LEAVING: i32 = 6;
const POD: &str = "my-brokers-6";

#[derive(Clone, Copy, Debug)]
enum Victim {
    Operator,
    Balancer,
    ActiveController,
}

struct ScaleDown<'a> {
    test: &'a mut OperatedCluster,
    proxy: &'a ApiProxy,
    kafka: &'a Clients,
    victim: Victim,
    /// The name of the rebalance that empties the broker.
    drain: String,
    /// The steps after which the victim was killed.
    hit: Vec<u8>,
}

fn stores_phase(phase: Value) -> impl Fn(&ApiRequest) -> bool {
    move |it| it.queue().is_some_and(|queue| queue["removal"]["phase"] == phase)
}

impl ScaleDown<'_> {
    fn await_held(&mut self) -> TestResult<()> {
        let (proxy, what) = (self.proxy, format!("the operator reaches S{}", self.hit.len() + 1));
        self.test.until(&what, || {
            ensure!(proxy.is_held(), "it has not sent the request");
            Ok(())
        })
    }

    /// Kills the victim, and starts it again as Kubernetes would. `phase` is that of the scale-down in the stored queue.
    fn kill(&mut self, step: u8, phase: Option<&str>) -> TestResult<()> {
        let (test, proxy, kafka) = (&mut *self.test, self.proxy, self.kafka);
        let queue = test.objects.queue("my")?;
        ensure!(queue["removal"]["phase"].as_str() == phase, "this is not S{step}: {queue}");
        let pod = match self.victim {
            Victim::Operator => {
                ensure!(test.operator.is_running(), "it has ended:\n{}", test.operator.log_tail());
                test.operator.kill();
                test.until("its requests are dropped", || {
                    ensure!(proxy.waiting() == 0, "one waits");
                    Ok(())
                })?;
                test.operator = start_operator(&test.server, "operator")?;
                None
            }
            Victim::Balancer => Some(BALANCER.to_owned()),
            Victim::ActiveController => {
                let (leader, _) = test.until("a controller is active", || kafka.quorum())?;
                Some(format!("my-controllers-{leader}"))
            }
        };
        if let Some(pod) = pod {
            test.crash(&pod)?;
            test.kubelet.resume(&pod);
        }
        println!("S{step}: killed {:?}", self.victim);
        self.hit.push(step);
        Ok(())
    }

    fn await_cordon(&mut self, wanted: bool) -> TestResult<()> {
        let kafka = self.kafka;
        self.test.until(&format!("cordoned is {wanted}"), || {
            ensure!(kafka.is_cordoned(LEAVING)? == wanted, "it is not");
            Ok(())
        })
    }

    fn await_registered(&mut self, wanted: bool) -> TestResult<()> {
        let kafka = self.kafka;
        self.test.until(&format!("registered is {wanted}"), || {
            ensure!(kafka.registered()?.contains_key(&LEAVING) == wanted, "it is not");
            Ok(())
        })
    }

    fn drain_is_ready(&self) -> TestResult<()> {
        let status =
            conditions(&self.test.objects.get(Kind::KafkaRebalance, &self.drain)?["status"]);
        ensure!(status.starts_with("Ready Completed"), "the drain is {status}");
        Ok(())
    }

    /// S1 to S5.
    fn empty(&mut self) -> TestResult<()> {
        let (proxy, kafka, objects) = (self.proxy, self.kafka, self.test.objects.clone());
        proxy.hold(Moment::After, stores_phase(json!("Emptying")));
        objects.set_replicas("brokers", 3)?;
        self.await_held()?;
        self.await_cordon(false)?;
        self.kill(1, Some("Emptying"))?;

        let approved = json!({ "Running": null });
        proxy.hold(Moment::After, move |it| {
            let entries = it.queue().unwrap_or_default()["rebalances"].take();
            entries.as_array().into_iter().flatten().any(|it| it["phase"] == approved)
        });
        self.await_cordon(true)?;
        self.test.await_condition(
            Kind::KafkaNodePool,
            "brokers",
            "ScaleDownBlocked: Brokers [6]",
        )?;
        self.kill(2, Some("Emptying"))?;

        let spec = json!({ "mode": "remove-brokers", "brokers": [LEAVING], "replicationThrottle": 150_000 });
        objects.rebalance(&self.drain, spec)?;
        self.await_held()?;
        let moving = self.test.until("a controller is active", || kafka.moving())?;
        ensure!(moving.is_empty(), "{moving:?} move before the request");
        self.kill(3, Some("Emptying"))?;

        proxy.hold(Moment::Before, stores_phase(json!("Deleting")));
        self.test.until("replicas move", || kafka.is_moving(BALLAST))?;
        self.kill(4, Some("Emptying"))?;

        // While the operator is held, only moves that are under way could still empty the broker.
        self.await_held()?;
        let moving = self.test.until("a controller is active", || kafka.moving())?;
        ensure!(moving.is_empty(), "the operator wants to delete the broker while {moving:?} move");
        self.test.until("clients see an empty broker", || {
            let left = kafka.partitions_on(LEAVING)?;
            ensure!(left.is_empty(), "it has {left:?}");
            Ok(())
        })?;
        self.kill(5, Some("Emptying"))
    }

    /// S6 to S9.
    fn remove(&mut self) -> TestResult<()> {
        let (proxy, objects) = (self.proxy, self.test.objects.clone());
        proxy.hold(Moment::Before, |it| it.deleted_pod().is_some());
        self.await_held()?;
        self.drain_is_ready()?;
        objects.has_pod(POD)?;
        let left = self.kafka.partitions_on(LEAVING)?;
        ensure!(left.is_empty(), "the operator deletes a broker with {left:?}");
        self.kill(6, Some("Deleting"))?;

        proxy.hold(Moment::After, |it| it.deleted_pod().is_some());
        self.await_held()?;
        ensure!(objects.has_pod(POD).is_err(), "the pod is not deleted");
        self.await_registered(true)?;
        self.kill(7, Some("Deleting"))?;

        proxy.hold(Moment::Before, |it| {
            it.status_of("brokers").is_some_and(|it| it["nodeIds"] == json!([0, 1, 2]))
        });
        self.await_held()?;
        self.await_registered(false)?;
        ensure!(objects.get(Kind::Pod, POD)?.is_null(), "it is unregistered, and has a pod");
        self.kill(8, Some("Deleting"))?;

        proxy.hold(Moment::After, stores_phase(Value::Null));
        self.await_held()?;
        self.kill(9, None)?;
        proxy.release();
        Ok(())
    }

    /// The outcome is that of a scale-down without kills.
    fn check(&mut self) -> TestResult<()> {
        ensure!(self.hit == [1, 2, 3, 4, 5, 6, 7, 8, 9], "only {:?} were hit", self.hit);
        self.test.scale("brokers", &[0, 1, 2])?;
        let kafka = self.kafka;
        self.test.until("nothing is left", || kafka.is_clean().and(kafka.are_in_sync()))?;
        self.drain_is_ready()?;
        let writes = self.proxy.take_writes();
        let deleted: Vec<&str> = writes.iter().filter_map(ApiRequest::deleted_pod).collect();
        ensure!(deleted == [POD], "the operator has deleted {deleted:?}");
        let statuses = writes.iter().filter_map(|it| it.status_of(&self.drain)).map(conditions);
        let mut states: Vec<String> =
            statuses.filter_map(|it| Some(it.split_once(' ')?.0.to_owned())).collect();
        states.dedup();
        states.retain(|it| !it.contains("Proposal"));
        ensure!(states == ["Rebalancing", "Ready"], "the drain was {states:?}");
        Ok(())
    }
}

#[test]
fn scale_down_survives_each_kill_at_each_step() -> TestResult<()> {
    let mut work = WorkDir::new("kills")?;
    let spec = json!({ "kafka": { "config": small_moves() }, "cruiseControl": {} });
    let mut test = OperatedCluster::start(work.path(), spec, true)?;
    let (proxy, kafka) = (test.proxy()?, test.clients(&[0, 1, 2]));
    kafka.create_filled(BALLAST, &[&[0, 1, 2]], 3)?;
    let traffic = kafka.start_traffic(&[&[0, 1, 2], &[1, 2, 0]])?;
    for victim in [Victim::Operator, Victim::ActiveController, Victim::Balancer] {
        // Kafka remembers the cordon of the last broker with this id.
        test.scale("brokers", &[0, 1, 2, LEAVING])?;
        test.until("the new broker has no cordon", || kafka.is_clean())?;
        let moves = [(BALLAST, vec![0, 1, LEAVING]), (ORDERS, vec![LEAVING, 1, 2])];
        let moves = moves.map(|(topic, to)| ((topic.to_owned(), 0), Some(to))).into();
        test.until("it takes replicas", || Ok(kafka.admin()?.reassign(&moves)?))?;
        test.until("it has them", || kafka.is_clean().and(kafka.are_in_sync()))?;

        let drain = format!("{victim:?}").to_lowercase();
        let (test, proxy, kafka) = (&mut test, &proxy, &kafka);
        let mut scale_down = ScaleDown { test, proxy, kafka, victim, drain, hit: Vec::new() };
        scale_down.empty()?;
        scale_down.remove()?;
        scale_down.check()?;
    }
    kafka.end_traffic(traffic)?;
    drop(test);
    work.succeeded();
    Ok(())
}
