//! The advice to add or remove brokers.

use crate::common::{Small, load};
use quorate_balancer::{Figure, Settings, Sizing};

/// Brokers with a capacity of 1,000 each. Their limit is 800, and 700 for the CPU.
fn sizing(brokers: usize, partitions: i32, amount: f32) -> Sizing {
    let mut small = Small::equal(brokers, 1000.0);
    for number in 0..partitions {
        let broker = number % i32::try_from(brokers).unwrap();
        small.add("t", load(amount), &[broker]);
    }
    Sizing::of(&small.build(), &Settings::default())
}

#[test]
fn full_cluster_needs_more_brokers() {
    // The CPU limit is 4,200.
    assert_eq!(sizing(6, 42, 100.0), Sizing::Right);
    assert_eq!(sizing(6, 43, 100.0), Sizing::TooSmall { missing: 1, figure: Figure::Cpu });
    let large = sizing(6, 60, 100.0);
    assert_eq!(large, Sizing::TooSmall { missing: 3, figure: Figure::Cpu });
    assert_eq!(large.to_string(), "Add 3 brokers: the cluster exceeds the limit for CPU.");
}

#[test]
fn idle_cluster_needs_fewer_brokers() {
    // Five brokers can take 2,450 and keep 30 % free.
    assert_eq!(sizing(6, 24, 100.0), Sizing::TooLarge { spare: 1 });
    assert_eq!(sizing(6, 25, 100.0), Sizing::Right);
    assert_eq!(sizing(10, 1, 1.0), Sizing::TooLarge { spare: 6 });
    assert_eq!(sizing(4, 1, 1.0), Sizing::Right, "four brokers are never too many");
}
