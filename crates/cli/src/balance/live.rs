//! A running cluster for a single plan.

use super::wanted::{Wanted, number};
use crate::args::Parsed;
use crate::command_config::client_options;
use crate::failure::Failure;
use quorate_balancer::Cluster;
use quorate_balancer_server::Capacities;
use quorate_balancer_server::cluster::{Confidence, LiveCluster, differences_of_model};
use quorate_base::Time;
use quorate_client::{Brokers, Options};
use std::time::{Duration, Instant};

const MEASURE_SECONDS: u32 = 10;

/// Reads the cluster of these brokers twice, and measures its load in between. Adds the exclusions that the cluster needs to `wanted`.
pub fn read_cluster(
    parsed: &Parsed,
    bootstrap: &str,
    wanted: Option<&mut Wanted>,
) -> Result<(Cluster, Confidence), Failure> {
    let client = client_for(parsed, bootstrap)?;
    let seconds = parsed.value("measure").map(|text| number("measure", text));
    let seconds: u32 = seconds.transpose()?.unwrap_or(MEASURE_SECONDS);
    let mut cluster = LiveCluster::new(
        &responding_brokers(bootstrap, &client)?,
        client,
        capacities(parsed)?,
        None,
    );
    let start = Instant::now();
    let now = || Time::from_millis(u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX));
    cluster.measure(now())?;
    if seconds > 0 {
        std::thread::sleep(Duration::from_secs(seconds.into()));
        cluster.measure(now())?;
    }
    for (id, _) in
        cluster.state().brokers.iter().filter(|(_, it)| it.is_alive && it.disks.is_none())
    {
        eprintln!(
            "WARNING: broker {id} has not listed its log directories, so its sizes and its capacity are guesses. Run this again when it responds"
        );
    }
    for difference in differences_of_model(cluster.state()) {
        eprintln!("WARNING: {difference}");
    }
    let model = match wanted {
        Some(wanted) => {
            cluster
                .check_nothing_hidden(&wanted.request)
                .map_err(|why| Failure::failed(format!("no plan: {why}")))?;
            cluster.model_for(&wanted.request, &mut wanted.exclusions)
        }
        None => cluster.model(),
    };
    model.map_err(|error| Failure::failed(format!("the cluster cannot be planned: {error}")))
}

/// The addresses in a list, after one of them has responded as a broker. Everything after this retries without end.
pub fn responding_brokers(list: &str, client: &Options) -> Result<Vec<String>, Failure> {
    let brokers = addresses(list);
    match Brokers::connect(brokers.clone(), client.clone()) {
        Ok(_) => Ok(brokers),
        Err(error) => Err(Failure::failed(format!(
            "no broker responds: {error}. --bootstrap-server needs brokers here, not controllers"
        ))),
    }
}

/// How to connect to the brokers in this list.
pub fn client_for(parsed: &Parsed, list: &str) -> Result<Options, Failure> {
    let client = Options { reuses_lookups: true, ..Options::for_brokers("quorate-balance") };
    client_options(parsed, &addresses(list), client)
}

fn addresses(list: &str) -> Vec<String> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect()
}

/// The brokers' capacities, if a file has them.
pub fn capacities(parsed: &Parsed) -> Result<Capacities, Failure> {
    let Some(file) = parsed.value("capacity") else { return Ok(Capacities::default()) };
    let text = std::fs::read_to_string(file).map_err(|error| error.to_string());
    let read = text.and_then(|text| Capacities::parse(&text));
    read.map_err(|why| Failure::usage(format!("--capacity {file}: {why}")))
}
