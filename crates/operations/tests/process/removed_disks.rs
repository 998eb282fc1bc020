//! An operator takes a disk out as soon as its removal is completed. So that must not happen while a replica is on it, or will be.

use crate::MINUTE;
use crate::driver::{Driver, call, partition};
use crate::obstacles::{reason, remove_disk};
use quorate_balancer::Request;
use quorate_base::NodeId;
use quorate_operations::{ClientRequest, ObservedPartition, TaskStatus};

const BROKER: NodeId = NodeId(3);

fn first(driver: &mut Driver) -> &mut ObservedPartition {
    driver.cluster.partitions.get_mut(&partition(0)).unwrap()
}

fn put_all_on(driver: &mut Driver, path: &str) {
    let directories =
        driver.cluster.partitions.values_mut().flat_map(|it| it.directories.values_mut());
    directories.for_each(|it| *it = path.to_owned());
}

#[test]
fn removal_waits_for_a_copy_that_arrives_on_the_disk() {
    let (mut driver, task) = remove_disk(&["/a", "/b"], |it| {
        put_all_on(it, "/b");
        first(it).next_directories.insert(BROKER, "/a".to_owned());
    });
    for bytes_to_copy in (1..40).rev() {
        first(&mut driver).bytes_to_copy = bytes_to_copy;
        driver.pass(5 * MINUTE);
        assert_eq!(driver.status(task).status, TaskStatus::Executing, "the copy advances");
    }
    let copied = first(&mut driver);
    copied.directories = std::mem::take(&mut copied.next_directories);
    driver.pass(MINUTE);
    assert_eq!(driver.status(task).status, TaskStatus::Completed);
    assert_eq!(first(&mut driver).directories[&BROKER], "/b");
}

#[test]
fn removal_of_a_failed_disk_fails_while_it_may_have_a_replica() {
    type Change = fn(&mut ObservedPartition);
    let leaves: Change = |it| it.target = Some(vec![NodeId(0)]);
    let is_complete: Change = |it| (it.target, it.adding) = (Some(vec![BROKER]), vec![BROKER]);
    let is_new: Change = |it| {
        (it.target, it.adding, it.in_sync) = (Some(vec![BROKER]), vec![BROKER], vec![NodeId(0)]);
    };
    let cases: [(&str, Change, bool); 6] = [
        ("/a", |_| {}, true),
        ("/a", leaves, true),
        ("/a", is_complete, true),
        ("/a", is_new, false),
        ("/z", |_| {}, false),
        ("/z", leaves, false),
    ];
    for (number, (failed, change, fails)) in cases.into_iter().enumerate() {
        let (mut driver, task) = remove_disk(&["/b"], |it| {
            put_all_on(it, "/b");
            it.fail_disk(BROKER.0, failed);
            first(it).directories.clear();
            change(first(it));
        });
        match fails {
            true => {
                assert!(reason(&mut driver, task).contains("may have the last copy of"), "{number}")
            }
            false => assert_eq!(driver.status(task).status, TaskStatus::Completed, "{number}"),
        }
    }
}

/// Kafka puts a new partition on the emptiest disk.
#[test]
fn completed_removal_is_no_response_after_the_disk_has_failed_with_a_replica() {
    let (mut driver, task) = remove_disk(&["/a", "/b"], |_| {});
    assert_eq!(driver.status(task).status, TaskStatus::Completed);
    driver.fail_disk(BROKER.0, "/a");
    first(&mut driver).directories.clear();
    let request = Request::RemoveDisks(vec![(BROKER, "/a".to_owned())]);
    let again = driver.task(ClientRequest::Run(call(request))).id;
    driver.pass(MINUTE);
    assert!(reason(&mut driver, again).contains("may have the last copy of"));
}
