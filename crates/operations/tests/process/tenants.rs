//! The owner of a topic changes its lists of throttled replicas.

use crate::obstacles::{reason, throttled_removal};
use crate::{MINUTE, cluster_to_drain};
use quorate_operations::*;

#[test]
fn list_that_is_changed_back_holds_nothing_up() {
    for list in ["", "0:1,1:2,5:5"] {
        let mut driver = cluster_to_drain();
        let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
        driver.forced.extend(list.is_empty().then(|| (key.clone(), String::new())));
        driver.holds_moves = true;
        let task = driver.task(throttled_removal());
        driver.pass(MINUTE);
        assert!(driver.sent.iter().any(|it| matches!(it, KafkaRequest::Move(_))), "{list:?}");
        driver.forced.insert(key, list.to_owned());
        driver.end_moves();
        driver.pass(MINUTE);
        assert_eq!(driver.status(task.id).status, TaskStatus::Completed, "{list:?}");
    }
}

/// One list stands for those of many topics. Kafka would refuse the owner's record for ever.
#[test]
fn lists_that_cannot_be_remembered_fail_the_task() {
    for is_edited in [false, true] {
        let mut driver = cluster_to_drain();
        let key = ConfigKey::Topic("orders".to_owned(), FOLLOWER_REPLICAS.to_owned());
        let long = "7:1,".repeat(100_000) + "0:1";
        driver.cluster.configs.extend((!is_edited).then(|| (key.clone(), long.clone())));
        driver.holds_moves = true;
        let task = driver.task(throttled_removal());
        driver.pass(MINUTE);
        driver.cluster.configs.insert(key.clone(), long.clone());
        driver.pass(MINUTE);
        driver.end_moves();
        driver.pass(MINUTE);
        let reason = reason(&mut driver, task.id);
        assert!(reason.contains("The longest list is") && reason.contains("orders"), "{reason}");
        assert!(driver.cluster.configs == [(key, long)].into(), "the list has changed");
    }
}
