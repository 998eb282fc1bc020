//! Converts command-line options to a balancer request.

use crate::args::Parsed;
use crate::failure::Failure;
use quorate_balancer::{Exclusions, LeaderInRule, Request, Settings};
use quorate_base::NodeId;
use std::str::FromStr;

/// Options that say what to plan. At most one is given.
const REQUESTS: [&str; 9] = [
    "add",
    "remove",
    "demote",
    "remove-disks",
    "fix-offline",
    "replication",
    "preferred-leaders",
    "balance-disks",
    "relieve",
];

/// A request with its options.
pub struct Wanted {
    pub request: Request,
    pub exclusions: Exclusions,
    pub settings: Settings,
    /// Bytes per second that moves may use on each broker.
    pub throttle: Option<u64>,
}

impl Wanted {
    pub fn read(parsed: &Parsed) -> Result<Wanted, Failure> {
        let mut settings = Settings::default();
        if let Some(seed) = parsed.value("seed") {
            settings.seed = number("seed", seed)?;
        }
        if let Some(percent) = parsed.value("band") {
            settings.band = number::<f64>("band", percent)? / 100.0;
            if !(0.0..=1.0).contains(&settings.band) {
                return Err(Failure::usage(format!("--band {percent} is not from 0 to 100")));
            }
        }
        if parsed.has("leader-in-evenly") {
            settings.leader_in = LeaderInRule::Evenly;
        }
        let mut exclusions = Exclusions::default();
        if let Some(topics) = parsed.value("exclude") {
            exclusions.topics = topics.split(',').map(str::to_owned).collect();
        }
        if let Some(gb) = parsed.value("max-data") {
            let mb = number::<f64>("max-data", gb)? * 1024.0;
            if !(0.0..f64::INFINITY).contains(&mb) {
                return Err(Failure::usage(format!("--max-data {gb}: expected a size in GB")));
            }
            exclusions.data_max_mb = Some(mb);
        }
        let throttle = parsed.value("throttle").map(throttle).transpose()?;
        let request = request(parsed)?;
        let empties = matches!(request, Request::RemoveBrokers(_) | Request::RemoveDisks(_));
        if empties && exclusions.data_max_mb.is_some() {
            let why =
                "--max-data cannot limit a removal, because everything must move: use --relieve";
            return Err(Failure::usage(why.to_owned()));
        }
        Ok(Wanted { request, exclusions, settings, throttle })
    }

    /// Fails if a plan does not exclude all topics of `--exclude`. After a typing error, the real topic would move.
    pub fn check_excluded(&self, is_excluded: impl Fn(&String) -> bool) -> Result<(), Failure> {
        match self.exclusions.topics.iter().find(|it| !is_excluded(it)) {
            Some(topic) => {
                Err(Failure::failed(format!("--exclude: the cluster has no topic {topic}")))
            }
            None => Ok(()),
        }
    }
}

/// With a rate of 0, an operation would never end.
fn throttle(mb: &str) -> Result<u64, Failure> {
    match number::<f64>("throttle", mb)? * 1024.0 * 1024.0 {
        bytes if (1.0..1e18).contains(&bytes) => Ok(bytes as u64),
        _ => Err(Failure::usage(format!("--throttle {mb}: expected more than 0 MB per second"))),
    }
}

fn request(parsed: &Parsed) -> Result<Request, Failure> {
    let given: Vec<&str> = REQUESTS.into_iter().filter(|it| parsed.has(it)).collect();
    let name = match given.as_slice() {
        [] => return Ok(Request::Rebalance),
        [one] => *one,
        [one, other, ..] => {
            return Err(Failure::usage(format!(
                "--{one} and --{other} cannot be planned together"
            )));
        }
    };
    let value = parsed.value(name).unwrap_or_default();
    let ids = || value.split(',').map(|id| number(name, id)).collect::<Result<Vec<NodeId>, _>>();
    Ok(match name {
        "add" => Request::AddBrokers(ids()?),
        "remove" => Request::RemoveBrokers(ids()?),
        "demote" => Request::DemoteBrokers(ids()?),
        "fix-offline" => Request::FixOffline,
        "preferred-leaders" => Request::PreferredLeaders,
        "balance-disks" => Request::BalanceDisks,
        "remove-disks" => {
            let disks = value.split(',').map(|it| -> Result<(NodeId, String), Failure> {
                let (id, path) = it.split_once(':').ok_or_else(|| {
                    Failure::usage(format!("--remove-disks {it}: expected ID:PATH"))
                })?;
                Ok((number(name, id)?, path.to_owned()))
            });
            Request::RemoveDisks(disks.collect::<Result<_, Failure>>()?)
        }
        "replication" => {
            let mut named = std::collections::BTreeSet::new();
            let topics = value.split(',').map(|it| -> Result<(String, u8), Failure> {
                let (topic, replicas) = it.rsplit_once('=').ok_or_else(|| {
                    Failure::usage(format!("--replication {it}: expected TOPIC=N"))
                })?;
                if !named.insert(topic) {
                    return Err(Failure::usage(format!("--replication names {topic} twice")));
                }
                Ok((topic.to_owned(), number(name, replicas)?))
            });
            Request::ChangeReplication(topics.collect::<Result<_, Failure>>()?)
        }
        _ => match value.split_once(':') {
            Some((id, path)) => Request::RelieveDisk(number(name, id)?, path.to_owned()),
            None => Request::RelieveBroker(number(name, value)?),
        },
    })
}

pub fn number<T: FromStr>(option: &str, text: &str) -> Result<T, Failure> {
    let wrong = |_| Failure::usage(format!("--{option}: {text:?} is not a number that fits here"));
    text.trim().parse().map_err(wrong)
}
