//! Network failures between running controllers. A leader without a majority must stop acknowledging, the majority must
//! continue with a new leader, and everything must recover without help when the network works again. Every node has
//! its own network namespace, and clients run on a separate host.
use quorate_client::{Admin, ClientError, Connection, NewTopic, Options};
use quorate_interop::{
    Controller, DEADLINE, EpochWatch, Failure, HeartbeatingBrokers, KafkaVersion, Net, Node,
    NodeLocation, Quorum, TestResult, TopicCreator, each_exactly_once, ensure, wait_for,
};
use quorate_protocol::ErrorCode;
use std::time::{Duration, Instant};

/// `controller.quorum.fetch.timeout.ms` in these tests. It is Kafka's default.
const FETCH_TIMEOUT: Duration = Duration::from_millis(2_000);
/// When a leader without fetching followers must have resigned: after 1.5 fetch timeouts, plus a second for a busy
/// machine.
const SILENT_WITHIN: Duration = Duration::from_millis(3_000 + 1_000);
/// The host on which the test runs.
const CLIENT: &str = "client";
const BROKER: &str = "broker";

#[test]
fn a_leader_that_is_alone_stops_and_the_others_go_on() -> TestResult<()> {
    cluster_of("cut-alone", 3, |bed| {
        for _ in 0..rounds() {
            let leader = bed.leader()?;
            let others = bed.all_but(&[leader]);
            bed.lose_the_leader(leader, &others, |net, one, other| net.cut(one, other))?;
        }
        Ok(())
    })
}

#[test]
fn a_leader_with_a_minority_stops_and_the_majority_goes_on() -> TestResult<()> {
    cluster_of("cut-minority", 5, |bed| {
        for _ in 0..rounds() {
            let leader = bed.leader()?;
            let friend = bed.all_but(&[leader])[0];
            let majority = bed.all_but(&[leader, friend]);
            for id in &majority {
                bed.net.cut(&host(friend), &host(*id))?;
            }
            bed.lose_the_leader(leader, &majority, |net, one, other| net.cut(one, other))?;
        }
        Ok(())
    })
}

#[test]
fn a_leader_that_hears_but_is_not_heard_stops_and_the_others_go_on() -> TestResult<()> {
    cluster_of("cut-mute", 3, |bed| {
        for _ in 0..rounds() {
            let leader = bed.leader()?;
            let others = bed.all_but(&[leader]);
            bed.lose_the_leader(leader, &others, Net::cut_one_way)?;
        }
        Ok(())
    })
}

#[test]
fn a_leader_that_is_heard_but_hears_nobody_stops_and_the_others_go_on() -> TestResult<()> {
    cluster_of("cut-deaf", 3, |bed| {
        for _ in 0..rounds() {
            let leader = bed.leader()?;
            let others = bed.all_but(&[leader]);
            bed.lose_the_leader(leader, &others, |net, l, other| net.cut_one_way(other, l))?;
        }
        Ok(())
    })
}

/// The others still have a leader, and therefore reject its pre-vote requests (KIP-996).
#[test]
fn a_follower_that_lost_the_leader_alone_disturbs_nobody() -> TestResult<()> {
    cluster_of("cut-follower", 3, |bed| {
        for round in 0..rounds() {
            let (leader, before) = bed.quorum.await_leader()?;
            let lonely = bed.all_but(&[leader])[round % 2];
            // Alternate between the two directions.
            let way = [leader, lonely];
            let (from, to) = (way[round % 2], way[(round + 1) % 2]);
            bed.net.cut_one_way(&host(from), &host(to))?;
            let since = Instant::now();
            // Long enough for the follower to lose its leader and to send several rounds of pre-vote requests.
            wait_for("four fetch timeouts pass under load", DEADLINE, || {
                bed.creates.await_more(1)?;
                ensure!(since.elapsed() > 4 * FETCH_TIMEOUT, "{:?}", since.elapsed());
                Ok(())
            })?;
            bed.net.heal_all()?;
            let all = bed.all_but(&[]);
            bed.quorum.await_caught_up(&all)?;
            let (after, now) = bed.quorum.await_leader()?;
            ensure!(
                (leader, before.leader_epoch) == (after, now.leader_epoch),
                "{leader} led epoch {}, now {after} leads {}",
                before.leader_epoch,
                now.leader_epoch
            );
        }
        Ok(())
    })
}

#[test]
fn a_flapping_link_of_the_leader_costs_nothing_that_was_acknowledged() -> TestResult<()> {
    cluster_of("cut-flapping", 3, |bed| {
        for _ in 0..rounds() {
            let leader = bed.leader()?;
            // From interruptions that are too short to matter, to ones after which the leader must resign.
            for down_ms in [50, 400, 100, 1_500, 30, 800, 200, 3_500, 60] {
                bed.net.unplug(&host(leader))?;
                std::thread::sleep(Duration::from_millis(down_ms));
                bed.net.plug(&host(leader))?;
                std::thread::sleep(Duration::from_millis(150));
            }
            bed.creates.await_more(20)?;
            let all = bed.all_but(&[]);
            bed.quorum.await_caught_up(&all)?;
        }
        Ok(())
    })
}

/// At first the broker reaches only the old leader, which has lost the majority. Then the old leader follows the new
/// one, but the broker still reaches only the old one.
#[test]
fn a_broker_that_sees_only_the_old_leader_finds_the_new_one_when_it_can() -> TestResult<()> {
    let Some(mut net) = Net::new()? else { return Ok(()) };
    net.add_host(CLIENT)?;
    let broker_place = net.add_host(BROKER)?;
    let places = places(&mut net, 3)?;
    net.inside(CLIENT, || {
        let mut quorum = voters("cut-broker", places)
            .broker(KafkaVersion::V4_3_0)
            .broker_place(broker_place)
            .start()?;
        let servers: Vec<String> = quorum.brokers.values().map(Node::address).collect();
        let creates = TopicCreator::start("broker", servers.clone(), Duration::from_secs(2));
        for _ in 0..rounds() {
            creates.await_more(5)?;
            let (leader, _) = quorum.await_leader()?;
            let all: Vec<i32> = quorum.controllers.keys().copied().collect();
            let others: Vec<i32> = all.iter().copied().filter(|id| *id != leader).collect();
            for id in &others {
                net.cut(BROKER, &host(*id))?;
                net.cut(&host(leader), &host(*id))?;
            }
            let before = creates.count();
            quorum.await_leader_where("another leads", |id, _| id != leader)?;
            for id in &others {
                net.heal(&host(leader), &host(*id))?;
            }
            quorum.await_caught_up(&all)?;
            // A request that was in flight may have been acknowledged.
            let meanwhile = creates.count() - before;
            ensure!(meanwhile <= 1, "{meanwhile} creates through a broker without a leader");
            net.heal_all()?;
            let healed = Instant::now();
            creates.await_more(5)?;
            println!("the broker creates again {} ms after", healed.elapsed().as_millis());
        }
        let acked = creates.stop();
        each_exactly_once(&acked, &quorum.compare_logs()?)?;
        quorum.finish()
    })
}

/// The others elect a leader within a second. The old one keeps the broker for 12 s, which is more than a session. Then it must send the
/// broker away: one of Kafka 4.3 does not leave by itself.
#[test]
fn a_leader_that_is_cut_off_from_the_voters_gets_no_broker_fenced() -> TestResult<()> {
    let Some(mut net) = Net::new()? else { return Ok(()) };
    net.add_host(CLIENT)?;
    let broker_place = net.add_host(BROKER)?;
    let places = places(&mut net, 3)?;
    net.inside(CLIENT, || {
        let mut quorum = voters("cut-kept-broker", places)
            .property("controller.quorum.fetch.timeout.ms", "8000")
            .broker(KafkaVersion::V4_3_0)
            .broker_place(broker_place)
            .start()?;
        let servers: Vec<String> = quorum.brokers.values().map(Node::address).collect();
        let creates = TopicCreator::start("kept", servers, Duration::from_secs(2));
        creates.await_more(5)?;
        let (leader, _) = quorum.await_leader()?;
        let others = Vec::from_iter(quorum.controllers.keys().copied().filter(|id| *id != leader));
        others.iter().try_for_each(|id| net.cut(&host(leader), &host(*id)))?;
        quorum.await_leader_where("another leads", |id, _| id != leader)?;
        creates.await_more(5)?;
        creates.stop();
        let fenced = quorum.compare_logs_of(&others)?.fenced()?;
        ensure!(fenced.is_empty(), "the new leader has fenced {fenced:?}");
        net.heal_all()?;
        quorum.finish()
    })
}

/// Controllers resolve the names of other controllers again at each connection attempt. All three change their
/// addresses, one after the other, without restarts.
#[test]
fn a_controller_whose_name_gets_another_address_is_found_again() -> TestResult<()> {
    let Some(mut net) = Net::new()? else { return Ok(()) };
    net.add_host(CLIENT)?;
    let mut places = places(&mut net, 3)?;
    for (place, id) in places.iter_mut().zip(FIRST_ID..) {
        place.name = Some(host(id));
    }
    net.write_names()?;
    // Do not stay in the namespace, because the network is changed from outside.
    let mut quorum = net.inside(CLIENT, || voters("cut-moved", places).start())?;
    for _ in 0..rounds() {
        for id in FIRST_ID..FIRST_ID + 3 {
            let address = net.change_address(&host(id))?;
            net.write_names()?;
            quorum.controller(id).has_moved(&address);
            net.inside(CLIENT, || {
                // Wait for new records that take longer than a fetch timeout, so that a controller which the others
                // cannot find falls behind.
                let target = quorum.await_leader()?.1.high_watermark + 6;
                quorum.await_leader_where("all three have what is new", |_, seen| {
                    let voters = &seen.current_voters;
                    voters.iter().filter(|voter| voter.log_end_offset >= target).count() == 3
                })?;
                Ok(())
            })?;
        }
    }
    net.inside(CLIENT, || quorum.compare_logs().and_then(|_| quorum.finish()))
}

const FIRST_ID: i32 = 3001;

fn host(id: i32) -> String {
    format!("c{id}")
}

/// How many rounds each test runs. The default is one; `QUORATE_DRILL_ROUNDS` changes it.
fn rounds() -> usize {
    std::env::var("QUORATE_DRILL_ROUNDS").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

fn places(net: &mut Net, voters: i32) -> TestResult<Vec<NodeLocation>> {
    (FIRST_ID..FIRST_ID + voters).map(|id| net.add_host(&host(id))).collect()
}

fn voters(name: &str, places: Vec<NodeLocation>) -> quorate_interop::QuorumBuilder {
    let fetch_timeout_ms = FETCH_TIMEOUT.as_millis().to_string();
    let builder = Quorum::builder(name)
        .dynamic()
        .property("controller.quorum.fetch.timeout.ms", &fetch_timeout_ms);
    places.iter().fold(builder, |all, _| all.voter(Controller::Quorate)).places(places)
}

/// A quorum under load, in a network that tests can cut.
struct Bed<'a> {
    net: &'a Net,
    quorum: Quorum,
    creates: TopicCreator,
    /// Topics acknowledged to other clients than [`Bed::creates`].
    acked: Vec<String>,
    rounds_done: usize,
}

/// Runs the test on this many voters, with three brokers without data and a client that creates topics all the time.
/// Compares all logs at the end.
fn cluster_of(
    name: &str,
    count: i32,
    test: impl FnOnce(&mut Bed) -> TestResult<()> + Send,
) -> TestResult<()> {
    let Some(mut net) = Net::new()? else { return Ok(()) };
    net.add_host(CLIENT)?;
    let places = places(&mut net, count)?;
    net.inside(CLIENT, || {
        let mut quorum = voters(name, places).start()?;
        let (leader, _) = quorum.await_leader()?;
        let at = quorum.addresses();
        let servers: Vec<String> = at.values().cloned().collect();
        let brokers = HeartbeatingBrokers::start(&at[&leader], &servers, quorum.cluster_id, 3)?;
        let creates = TopicCreator::start(name, servers, Duration::from_secs(2));
        creates.await_more(5)?;
        let mut bed = Bed { net: &net, quorum, creates, acked: Vec::new(), rounds_done: 0 };
        test(&mut bed)?;
        let Bed { mut quorum, creates, mut acked, .. } = bed;
        acked.append(&mut creates.stop());
        drop(brokers);
        each_exactly_once(&acked, &quorum.compare_logs()?)?;
        println!("{name}: {} topics, {} epochs", acked.len(), quorum.epochs.epochs_seen());
        quorum.finish()
    })
}

impl Bed<'_> {
    fn leader(&mut self) -> TestResult<i32> {
        Ok(self.quorum.await_leader()?.0)
    }

    fn all_but(&self, some: &[i32]) -> Vec<i32> {
        self.quorum.controllers.keys().copied().filter(|id| !some.contains(id)).collect()
    }

    /// Cuts the leader off from these voters, who are a majority. `cut` gets the leader's host first. The old leader
    /// must acknowledge nothing and report that it is no longer the controller, and another one must take over. After
    /// the network is repaired, all must catch up.
    fn lose_the_leader(
        &mut self,
        leader: i32,
        majority: &[i32],
        cut: impl Fn(&Net, &str, &str) -> TestResult<()>,
    ) -> TestResult<()> {
        let address = self.quorum.addresses()[&leader].clone();
        let topic = format!("late-{}", self.rounds_done);
        self.rounds_done += 1;
        let mut to_old = Admin::over(Connection::connect(&address, patient())?);
        self.creates.await_more(20)?;
        // The load goes to the other controllers. A separate request tests the old leader.
        self.creates.avoid(Some(address.clone()));
        let since = Instant::now();
        for id in majority {
            cut(self.net, &host(leader), &host(*id))?;
        }
        let since_cut = Instant::now();
        let late = std::thread::spawn(move || {
            let topic = NewTopic::new(topic, 1, 1);
            (to_old.create_topic(topic), Instant::now())
        });
        let silent = await_silence(leader, &address, &mut self.quorum.epochs)?;
        self.quorum.await_leader_where("another leads", |id, _| id != leader)?;
        self.creates.await_more(5)?;
        let gap = self.creates.longest_gap_since(since);
        let (answer, answered) =
            late.join().map_err(|_| Failure::new("the late create panicked"))?;
        match answer {
            Err(ClientError::Refused { error_code, .. })
                if error_code == ErrorCode::NotController.code() => {}
            other => return Err(Failure(format!("{leader} without a majority said {other:?}"))),
        }
        for (what, when) in [("led", silent), ("kept a client waiting", answered)] {
            let took = when - since_cut;
            ensure!(took <= SILENT_WITHIN, "{leader} {what} for {took:?} without a majority");
        }
        self.net.heal_all()?;
        self.creates.avoid(None);
        let healed = Instant::now();
        let all = self.all_but(&[]);
        self.quorum.await_caught_up(&all)?;
        self.creates.await_more(5)?;
        println!(
            "{leader} led for {} ms and answered a create after {} ms; the others took over within \
             {} ms; all had everything {} ms after the healing",
            (silent - since_cut).as_millis(),
            (answered - since_cut).as_millis(),
            gap.as_millis(),
            healed.elapsed().as_millis()
        );
        Ok(())
    }
}

/// Waits until this controller no longer claims to be the leader.
fn await_silence(id: i32, address: &str, epochs: &mut EpochWatch) -> TestResult<Instant> {
    wait_for(&format!("{id} steps down"), DEADLINE, || match epochs.ask(id, address) {
        Ok(quorum) => Err(Failure(format!("it leads epoch {}", quorum.leader_epoch))),
        Err(_) => Ok(Instant::now()),
    })
}

/// A timeout longer than any response takes here.
fn patient() -> Options {
    Options {
        client_id: "interop".to_owned(),
        connect_timeout: Duration::from_secs(5),
        request_timeout: 10 * FETCH_TIMEOUT,
        ..Options::default()
    }
}
