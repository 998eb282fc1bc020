//! A broker that has loaded metadata from beyond the end of the log stays fenced.

use quorate_base::Offset;
use quorate_protocol::AnyResponse;
use quorate_protocol::messages::{BrokerHeartbeatRequest, FetchRequest};
use quorate_testkit::driver::{Driver, config, create_topic, fetch, heartbeat, registration};
use std::time::Duration;

const BROKER: i32 = 11;

struct Test {
    driver: Driver,
    broker_epoch: i64,
}

impl Test {
    fn start() -> Test {
        let mut driver = Driver::start(config());
        driver.broker(12);
        let response = driver.ask(4, registration(BROKER, 1));
        let AnyResponse::BrokerRegistration(response) = response else { panic!("{response:?}") };
        Test { driver, broker_epoch: response.broker_epoch }
    }

    fn end(&self) -> Offset {
        self.driver.node.status().log_end
    }

    fn fetch(&mut self) {
        self.fetch_from(self.end(), Offset::MAX);
    }

    fn fetch_from(&mut self, offset: Offset, high_watermark: Offset) {
        let epoch = self.driver.node.status().epoch;
        let request = fetch(BROKER, offset, epoch, epoch, high_watermark);
        self.driver.send(18, FetchRequest { max_wait_ms: 0, ..request });
    }

    /// Whether the broker may go on with its start after a heartbeat with that offset.
    fn may_start(&mut self, current_metadata_offset: Offset) -> bool {
        let request = heartbeat(BROKER, self.broker_epoch);
        let response =
            self.driver.ask(2, BrokerHeartbeatRequest { current_metadata_offset, ..request });
        let AnyResponse::BrokerHeartbeat(response) = response else { panic!("{response:?}") };
        assert_eq!((response.error_code, response.is_fenced), (0, !response.is_caught_up));
        response.is_caught_up
    }
}

#[test]
fn broker_beyond_the_end_of_the_log_stays_fenced() {
    let mut it = Test::start();
    it.fetch();
    let lost = it.end() + 5;
    assert!(!it.may_start(lost));
    assert_eq!(it.driver.incidents, [""; 0], "a deposed leader may see the same");

    it.driver.ask(7, create_topic("t", 20, 1));
    it.driver.pass(Duration::from_secs(10));
    assert!(it.end() > lost + 1);
    assert!(!it.may_start(it.end() - 1), "it has applied new records to the lost ones");
    assert!(!it.may_start(it.end() - 1));
    let [line] = &it.driver.incidents[..] else { panic!("{:?}", it.driver.incidents) };
    assert!(line.contains("broker 11 stays fenced") && line.contains(&format!("offset {lost} ")));
}

#[test]
fn broker_starts_after_it_has_replaced_the_lost_metadata() {
    let mut it = Test::start();
    it.fetch();
    assert!(!it.may_start(it.end() + 5));
    assert!(it.may_start(it.end() - 1));
}

#[test]
fn client_without_a_log_may_name_any_offset() {
    assert!(Test::start().may_start(Offset::MAX));
}

/// An old copy leads the same epoch again. The broker exits before its first heartbeat, until the log has reached its snapshot.
#[test]
fn broker_of_a_repeated_epoch_stays_fenced_until_its_log_is_empty() {
    let mut it = Test::start();
    it.fetch_from(it.end() + 5, -1);
    it.driver.ask(7, create_topic("t", 20, 1));
    it.driver.pass(Duration::from_secs(10));
    it.fetch();
    assert_eq!(it.driver.incidents.len(), 1, "it needs no heartbeat");
    assert!(!it.may_start(it.end() - 1));
    it.fetch_from(0, -1);
    assert!(it.may_start(it.end() - 1));
}

#[test]
fn uncommitted_records_of_a_repeated_epoch_do_no_harm() {
    let mut it = Test::start();
    it.fetch_from(it.end() + 5, it.end());
    assert!(it.may_start(it.end() - 1));
}

#[test]
fn forged_fetches_leave_room_for_a_registered_broker() {
    let mut it = Test::start();
    let (epoch, lost) = (it.driver.node.status().epoch, it.end() + 5);
    it.fetch();
    for id in 100..1_200 {
        it.driver.send(18, FetchRequest { max_wait_ms: 0, ..fetch(id, lost, epoch, epoch, -1) });
    }
    it.fetch_from(lost, -1);
    assert!(!it.may_start(it.end() - 1));
}
