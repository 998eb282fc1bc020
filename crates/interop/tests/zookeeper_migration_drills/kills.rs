//! The active controller is killed in every stage of its driver, while records flow. A proxy in front of ZooKeeper holds the
//! controller in that stage: ZooKeeper carries out the request, and the controller gets no response.

use super::{VOTERS, finish, zookeeper_pauses};
use crate::migrate_zk_quorum::{LEDGER, MANY_SNAPSHOTS, REPLICATED_OFFSETS};
use quorate_client::{Admin, NewTopic};
use quorate_interop::{
    CHROOT, Controller, DEADLINE, Failure, KafkaVersion, Signal, TestResult, ZooKeeperCluster,
    ZooKeeperMigration, ensure, free_port, http_get, wait_for,
};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex};

const STAGE: &str = "quorate_zookeeper_stage{stage=\"";
/// The copy waits while this znode has no JSON.
const OBSTACLE: &str = "/kafka/config/users/obstacle";

#[test]
fn leader_is_killed_in_every_stage_3_9_1() -> TestResult<()> {
    drill(KafkaVersion::V3_9_1)
}

#[test]
fn leader_is_killed_in_every_stage_3_9_2() -> TestResult<()> {
    drill(KafkaVersion::V3_9_2)
}

fn drill(kafka: KafkaVersion) -> TestResult<()> {
    let mut drill = Drill::start(kafka)?;
    let mut clients = drill.it.start_clients()?;
    drill.kill_before_the_copy()?;
    clients.await_more(20)?;
    drill.kill_after_the_copy()?;
    clients.await_more(20)?;
    let Drill { mut it, killed_in, http, .. } = drill;
    let page = http_get(&http[&it.leader()?], "/metrics")?;
    let stages = page.lines().filter_map(|it| Some(it.strip_prefix(STAGE)?.split_once('"')?.0));
    ensure!(stages.collect::<BTreeSet<_>>() == killed_in, "only {killed_in:?}");
    zookeeper_pauses(&mut it)?;
    finish(it, clients, "kills")
}

struct Drill {
    it: ZooKeeperMigration,
    trap: Arc<Trap>,
    /// Where each controller serves its metrics.
    http: BTreeMap<i32, String>,
    killed_in: BTreeSet<&'static str>,
}

impl Drill {
    /// Both brokers join. The copy waits, because one controller lacks the flag.
    fn start(kafka: KafkaVersion) -> TestResult<Drill> {
        let mut it = ZooKeeperMigration::new(ZooKeeperCluster::start_of(kafka, "zk-kills")?)?;
        let (trap, zookeeper) = (Arc::new(Trap::default()), it.cluster.connect(""));
        let http = BTreeMap::from(VOTERS.map(|id| (id, format!("127.0.0.1:{}", free_port()))));
        for id in VOTERS {
            let proxy = Proxy {
                id,
                http: http[&id].clone(),
                zookeeper: zookeeper.clone(),
                trap: trap.clone(),
            };
            let address = proxy.start().map_err(|why| Failure::new(format!("no proxy: {why}")))?;
            let settings = [
                MANY_SNAPSHOTS,
                ("zookeeper.connect", &format!("{address}{CHROOT}")),
                ("quorate.http.listener", &http[&id]),
                // The leader must not resign while its followers are paused.
                ("controller.quorum.fetch.timeout.ms", "10000"),
            ];
            it.format_controller(id, Controller::Quorate, &settings)?.start()?;
        }
        it.await_line("migration: does not take control")?;
        it.restart_controller(3003, false)?;
        for id in [1, 2] {
            it.add_prepared_broker(id, &[REPLICATED_OFFSETS])?;
        }
        it.cluster.await_brokers()?;
        Ok(Drill { it, trap, http, killed_in: BTreeSet::new() })
    }

    /// Ends with the copy in the log, and a leader that is held in its first write to ZooKeeper.
    fn kill_before_the_copy(&mut self) -> TestResult<()> {
        let zookeeper = self.it.cluster.client()?;
        zookeeper.write(OBSTACLE, b"?")?;
        self.it.restart_controller(3003, true)?;
        let leader = self.await_pause()?;
        self.kill(leader, "pause", Some("survey"))?;
        self.kill(self.trap.await_held()?, "survey", Some("rehearse"))?;
        let leader = self.trap.await_held()?;
        zookeeper.delete(OBSTACLE)?;
        self.kill(leader, "rehearse", Some("claim"))?;
        let leader = self.trap.await_held()?;
        zookeeper.write(OBSTACLE, b"?")?;
        self.kill(leader, "claim", Some("release"))?;
        self.kill(self.trap.await_held()?, "release", Some("read"))?;
        wait_for("a broker is the controller again", DEADLINE, || {
            let holder = zookeeper.read(&format!("{CHROOT}/controller"))?;
            ensure!(holder.contains("\"kraftControllerEpoch\":-1"), "{holder}");
            Ok(())
        })?;
        zookeeper.delete(OBSTACLE)?;
        self.kill(self.trap.await_held()?, "read", Some("read"))?;

        // Without followers, the copy is not committed.
        let leader = self.trap.await_held()?;
        let followers = VOTERS.into_iter().filter(|id| *id != leader);
        followers.clone().try_for_each(|id| self.it.controller(id).signal(Signal::STOP))?;
        self.trap.release(leader);
        wait_for("it copies", DEADLINE, || is_in(&self.http[&leader], "copy"))?;
        self.kill(leader, "copy", Some("compare"))?;
        followers.into_iter().try_for_each(|id| self.it.controller(id).signal(Signal::CONT))
    }

    /// Each leader commits a topic that it cannot write to ZooKeeper any more.
    fn kill_after_the_copy(&mut self) -> TestResult<()> {
        let stages = ["compare", "survey", "claim", "read", "compare", "mirror"];
        for (at, stage) in stages.into_iter().enumerate() {
            let leader = self.trap.await_held()?;
            let topic = NewTopic::new(format!("killed-{at}"), 1, 2);
            Admin::connect(&self.it.controller(leader).address())?.create_topic(topic)?;
            let page = http_get(&self.http[&leader], "/metrics")?;
            let lag = page.lines().find_map(|it| it.strip_prefix("quorate_zookeeper_lag_seconds "));
            ensure!(lag.is_some_and(|it| it != "0"), "the lag is {lag:?} in stage {stage}");
            self.kill(leader, stage, stages.get(at + 1).copied())?;
        }
        self.it.await_check("restart broker(s) 1, 2 in KRaft mode")?;
        for at in 0..stages.len() {
            self.it.await_topic(&format!("killed-{at}"), |it| it.isr_is(2))?;
        }
        self.it.await_topic(LEDGER, |it| it.isr_is(2))
    }

    /// A leader pauses after a rehearsal that fails. If the test misses the pause, the trap holds the leader in the next survey.
    fn await_pause(&mut self) -> TestResult<i32> {
        wait_for("the leader pauses", DEADLINE, || {
            self.trap.set(Some("rehearse"));
            VOTERS.into_iter().for_each(|id| self.trap.release(id));
            let leader = self.trap.await_held()?;
            self.trap.set(Some("survey"));
            self.trap.release(leader);
            wait_for("the rehearsal has ended", DEADLINE, || {
                ensure!(is_in(&self.http[&leader], "rehearse").is_err(), "it has not");
                Ok(())
            })?;
            is_in(&self.http[&leader], "pause").map(|()| leader)
        })
    }

    /// Kills the leader in this stage, and starts it again. The trap holds its successor in the `next` one.
    fn kill(&mut self, id: i32, stage: &'static str, next: Option<&'static str>) -> TestResult<()> {
        self.trap.set(next);
        is_in(&self.http[&id], stage)?;
        self.it.controller(id).kill();
        ensure!(stage != "pause" || !self.trap.holds(id), "its pause had ended");
        self.trap.release(id);
        self.killed_in.insert(stage);
        println!("killed controller {id} in stage {stage}");
        self.it.controller(id).start()
    }
}

fn is_in(http: &str, stage: &str) -> TestResult<()> {
    let page = http_get(http, "/metrics")?;
    let found = page.lines().find_map(|it| it.strip_prefix(STAGE)?.strip_suffix("\"} 1"));
    ensure!(found == Some(stage), "it is in stage {found:?}, not in {stage}");
    Ok(())
}

/// Holds the next controller that sends a request in the wanted stage.
#[derive(Default)]
struct Trap {
    wanted: Mutex<Option<&'static str>>,
    held: Mutex<BTreeSet<i32>>,
    released: Condvar,
}

impl Trap {
    fn set(&self, stage: Option<&'static str>) {
        *self.wanted.lock().unwrap() = stage;
    }

    /// Whether the trap catches the controller with these metrics. It catches only one.
    fn catches(&self, http: &str) -> bool {
        self.wanted.lock().unwrap().take_if(|stage| is_in(http, stage).is_ok()).is_some()
    }

    /// Returns after the release.
    fn hold(&self, id: i32) {
        let mut held = self.held.lock().unwrap();
        held.insert(id);
        drop(self.released.wait_while(held, |it| it.contains(&id)));
    }

    fn holds(&self, id: i32) -> bool {
        self.held.lock().unwrap().contains(&id)
    }

    fn await_held(&self) -> TestResult<i32> {
        wait_for("a controller is held", DEADLINE, || {
            let held = self.held.lock().unwrap().first().copied();
            held.ok_or_else(|| Failure::new(format!("none is in {:?}", self.wanted.lock())))
        })
    }

    fn release(&self, id: i32) {
        self.held.lock().unwrap().remove(&id);
        self.released.notify_all();
    }
}

/// The proxy between one controller and ZooKeeper. Its threads end with the test's process.
#[derive(Clone)]
struct Proxy {
    id: i32,
    http: String,
    zookeeper: String,
    trap: Arc<Trap>,
}

impl Proxy {
    /// Returns its address.
    fn start(self) -> io::Result<String> {
        let listener = TcpListener::bind(("127.0.0.1", free_port()))?;
        let address = listener.local_addr()?.to_string();
        // The controller sees a failure as a closed connection.
        std::thread::spawn(move || {
            listener.incoming().flatten().for_each(|it| drop(self.serve(it)))
        });
        Ok(address)
    }

    fn serve(&self, controller: TcpStream) -> io::Result<()> {
        let zookeeper = TcpStream::connect(&self.zookeeper)?;
        let (is_caught, proxy) = (Arc::new(AtomicBool::new(false)), self.clone());
        let (was_caught, id, trap) = (is_caught.clone(), self.id, self.trap.clone());
        forward(controller.try_clone()?, zookeeper.try_clone()?, move || {
            is_caught.fetch_or(proxy.trap.catches(&proxy.http), SeqCst);
        });
        forward(zookeeper, controller, move || {
            if was_caught.swap(false, SeqCst) {
                trap.hold(id);
            }
        });
        Ok(())
    }
}

/// Copies bytes on a new thread, and calls `before` before each write.
fn forward(mut from: TcpStream, mut to: TcpStream, before: impl Fn() + Send + 'static) {
    std::thread::spawn(move || {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            before();
            if to.write_all(&buffer[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
