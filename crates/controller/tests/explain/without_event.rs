//! Changes whose cause has no record of its own. An earlier event of a broker must not be blamed for them.

use super::*;

fn leaders_cause(told: &mut Told) -> Cause {
    told.explained().past.leader.expect("the leader has changed").cause
}

#[test]
fn forced_election_is_not_blamed_on_a_broker() {
    for starts_another in [false, true] {
        let mut told = Told::new(plain(), Scope::Topic(Str::from("foo")));
        told.report(&[NodeId(1)]);
        told.fence(3);
        let shutdown = BrokerRegistrationChangeRecord {
            broker_id: 1,
            broker_epoch: 101,
            in_controlled_shutdown: 1,
            ..Default::default()
        };
        told.apply(shutdown);
        told.fence(1);
        if starts_another {
            told.unfence(3);
        }
        told.elect(1);
        assert_eq!(leaders_cause(&mut told), Cause::Elected, "{starts_another}");
    }
}

#[test]
fn lost_replica_has_not_fallen_behind() {
    let mut told = Told::new(plain(), Scope::Topic(Str::from("foo")));
    let topic_id = told.desk.image.topics.by_name("foo").expect("it exists").id;
    let change = PartitionChangeRecord { topic_id, partition_id: 0, ..Default::default() };
    let directories = vec![Uuid::DIR_LOST, directory(NodeId(2), 0), directory(NodeId(3), 0)];
    told.apply(PartitionChangeRecord { directories: Some(directories), ..change.clone() });
    told.apply(PartitionChangeRecord { leader: 2, isr: Some(vec![2, 3]), ..change });
    assert_eq!(leaders_cause(&mut told), Cause::DirectoryFailed(NodeId(1)));
}
