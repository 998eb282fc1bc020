//! Compares plans for small clusters with an exhaustive search for the minimum of moved data.

use crate::common::{Small, check_steps};
use quorate_balancer::{
    BrokerIndex, Cluster, Exclusions, Figure, Limits, Load, Request, Settings, Usage, plan,
};
use quorate_base::Prng;

/// Tries all ways to place two replicas of each partition on four brokers. Skips a branch as soon as a broker is too
/// full, or more data has moved than in the best placement so far.
struct Exact<'a> {
    cluster: &'a Cluster,
    low: Vec<[f64; 3]>,
    high: Vec<[f64; 3]>,
    used: Vec<[f64; 3]>,
    best_mb: f64,
}

const FIGURES: [Figure; 3] = [Figure::Disk, Figure::NetworkIn, Figure::Replicas];

impl Exact<'_> {
    fn search(&mut self, partition: u32, moved_mb: f64) {
        if moved_mb >= self.best_mb {
            return;
        }
        if partition as usize == self.cluster.partitions() {
            let all_filled = self
                .used
                .iter()
                .zip(&self.low)
                .all(|(used, low)| used.iter().zip(low).all(|(used, low)| used >= low));
            if all_filled {
                self.best_mb = moved_mb;
            }
            return;
        }
        let load = self.cluster.loads[partition as usize];
        let figures = [load.size_mb, load.in_kb, 1.0].map(f64::from);
        let home = self.cluster.placement.partition(partition).replicas;
        let brokers = BrokerIndex::try_from(self.used.len()).unwrap();
        for first in 0..brokers {
            for second in first + 1..brokers {
                let pair = [first, second].map(usize::from);
                for broker in pair {
                    for (sum, more) in self.used[broker].iter_mut().zip(figures) {
                        *sum += more;
                    }
                }
                let fits = pair.iter().all(|it| {
                    self.used[*it].iter().zip(&self.high[*it]).all(|(used, high)| used <= high)
                });
                if fits {
                    let new = [first, second].iter().filter(|it| !home.contains(it)).count();
                    self.search(partition + 1, moved_mb + figures[0] * new as f64);
                }
                for broker in pair {
                    for (sum, more) in self.used[broker].iter_mut().zip(figures) {
                        *sum -= more;
                    }
                }
            }
        }
    }
}

/// Ten partitions with two replicas on four brokers, most of them on the first two.
fn cluster(random: &mut Prng) -> Cluster {
    let mut small = Small::equal(4, 1e6);
    for _ in 0..10 {
        let size_mb = 100.0 + random.below(100) as f32;
        let in_kb = 100.0 + random.below(100) as f32;
        let (first, second) =
            if random.chance(1, 2) { (0, 1) } else { (1, 2 + random.below(2) as i32) };
        small.add("t", Load { size_mb, in_kb, ..Load::default() }, &[first, second]);
    }
    small.build()
}

#[test]
fn plans_are_close_to_the_cheapest_and_never_below_the_bound() {
    let settings = Settings { band: 0.3, ..Settings::default() };
    let mut random = Prng::new(17);
    let (mut compared, mut found, mut ours_mb, mut exact_mb) = (0, 0, 0.0, 0.0);
    for case in 0..60 {
        let cluster = cluster(&mut random);
        let usage = Usage::of(&cluster, &cluster.placement);
        let limits = Limits::new(&cluster, &settings, &usage, &[true; 4]);
        let range = |broker| FIGURES.map(|it| limits.around(broker, it, settings.inner_band()));
        let ranges: Vec<_> = (0..4).map(range).collect();
        let made = plan(&cluster, &Request::Rebalance, &Exclusions::default(), &settings).unwrap();
        check_steps(&cluster, &made, &settings);
        let is_inside =
            made.outside(&cluster, &settings).iter().all(|it| !FIGURES.contains(&it.figure));
        let moved_mb = made.summary(&cluster).moved_mb;
        let mut exact = Exact {
            cluster: &cluster,
            low: ranges.iter().map(|it| it.map(|(low, _)| low)).collect(),
            high: ranges.iter().map(|it| it.map(|(_, high)| high)).collect(),
            used: vec![[0.0; 3]; 4],
            // Only a better placement matters.
            best_mb: if is_inside { moved_mb } else { f64::INFINITY },
        };
        exact.search(0, 0.0);
        if exact.best_mb.is_infinite() {
            continue;
        }
        compared += 1;
        assert!(
            made.lower_bound_mb <= exact.best_mb * 1.000_001,
            "case {case}: the bound is {}, but {} is enough",
            made.lower_bound_mb,
            exact.best_mb
        );
        let is_inside =
            made.outside(&cluster, &settings).iter().all(|it| !FIGURES.contains(&it.figure));
        if is_inside {
            found += 1;
            ours_mb += moved_mb;
            exact_mb += exact.best_mb;
        }
    }
    assert!(compared >= 30, "only {compared} cases have a solution");
    assert!(found * 10 >= compared * 9, "{found} of {compared} cases solved");
    assert!(ours_mb <= exact_mb * 1.2, "{ours_mb} MB moved instead of {exact_mb}");
}
