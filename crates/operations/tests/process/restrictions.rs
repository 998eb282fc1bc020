//! Removals and demotions outlive the time for which tasks are kept.

use super::*;

/// What the next plan must respect, after all tasks have become old.
fn much_later(driver: &mut Driver) -> quorate_operations::Restrictions {
    driver.pass(MINUTE);
    driver.now.wall_ms += 7 * 24 * 3_600_000;
    driver.pass(10 * MINUTE);
    driver.task(ClientRequest::Propose(call(Request::Rebalance)));
    driver.restrictions.clone()
}

#[test]
fn added_broker_stays_free_while_the_demotion_of_another_is_kept() {
    let mut driver = cluster_to_drain();
    driver.plan.clear();
    let ids = NodeId::list;
    for request in [
        Request::DemoteBrokers(ids(&[2, 3])),
        Request::DemoteBrokers(ids(&[2])),
        Request::AddBrokers(ids(&[2])),
    ] {
        driver.task(ClientRequest::Run(call(request)));
        driver.pass(MINUTE);
    }
    assert_eq!(much_later(&mut driver).demoted, [NodeId(3)]);
}

#[test]
fn removal_is_kept_if_the_broker_may_only_be_fenced() {
    for lacks_fenced in [false, true] {
        let mut driver = cluster_to_drain();
        driver.task(ClientRequest::Run(removal()));
        driver.pass(MINUTE);
        driver.plan.clear();
        driver.cluster.lacks_fenced = lacks_fenced;
        driver.cluster.brokers.remove(&NodeId(3));
        assert_eq!(much_later(&mut driver).removed.contains(&NodeId(3)), lacks_fenced);
    }
}
