//! `cargo xtask demo [--once]`: starts three Quorate controllers and three Apache Kafka brokers on this machine, with
//! clients that write and read records. Then it kills the active controller, and after that a broker.
mod cluster;
mod records;

use crate::maven;
use crate::steps::{cargo, run, target_directory};
use cluster::{Cluster, DEADLINE, wait_for};
use records::Records;
use std::path::PathBuf;
use std::time::Instant;

pub(crate) const TOPIC: &str = "demo";

/// Builds only `quorate`, without optimization, and fetches the jars at the same time. Then runs the demo.
pub fn demo(args: &[&str]) -> Result<(), String> {
    if !matches!(args, [] | ["--once"]) {
        return Err(format!("usage: cargo xtask demo [--once] [--install], not {args:?}"));
    }
    println!("building Quorate and fetching Kafka's jars; the first time takes a few minutes");
    let jars = std::thread::spawn(|| {
        maven::kafka_classpath("4.4.0")?;
        maven::kafka_classpath(maven::tools_version("4.4.0"))
    });
    run(cargo(&["build", "--workspace", "--bin", "quorate"]))?;
    jars.join().map_err(|_| "the thread that fetches the jars panicked".to_owned())??;
    play(target_directory()?.join("debug").join("quorate"), args == ["--once"])
}

/// Runs this step of `cargo xtask test`, with the program that the other steps test.
pub fn ci() -> Result<(), String> {
    play(crate::real_kafka::binary_under_test()?, true)
}

fn play(quorate: PathBuf, once: bool) -> Result<(), String> {
    let mut cluster = Cluster::start(quorate)?;
    let result = show(&mut cluster);
    if let Err(why) = &result {
        cluster.keep_files();
        return Err(format!("{why}\nlogs and data are kept in {}", cluster.path().display()));
    }
    if !once {
        println!("\nThe cluster runs until you press Ctrl-C:");
        println!("  console       http://{}/console", cluster.http_address());
        println!("  brokers       {}", cluster.brokers());
        println!("  controllers   {}", cluster.controllers());
        println!("  logs and data {}", cluster.path().display());
        loop {
            // Ctrl-C ends this process. Then the cleaner stops the cluster and removes its files.
            std::thread::park();
        }
    }
    Ok(())
}

fn show(cluster: &mut Cluster) -> Result<(), String> {
    let start = Instant::now();
    let say = |text: &str| println!("[{:5.1} s] {text}", start.elapsed().as_secs_f64());
    let first = cluster.await_leader(0)?;
    say(&format!("three Quorate controllers run, and controller {} leads", first.node));
    cluster.start_brokers()?;
    let records = Records::start(cluster)?;
    records.await_more(20)?;
    say("three Apache Kafka 4.4 brokers run, and records flow through topic demo");

    println!();
    let killed_at = cluster.kill(first.node)?;
    let next = cluster.await_leader(first.epoch)?;
    let gap = next.since(killed_at);
    say(&format!("kill -9 of controller {}, the leader", first.node));
    say(&format!(
        "controller {} leads after {} ms. Apache Kafka's controllers take about two seconds",
        next.node,
        gap.as_millis()
    ));
    cluster.start_controller(first.node)?;
    // Three seconds. Each broker sends a heartbeat every two seconds, and the new leader has to know a broker to notice
    // its end.
    records.await_more(60)?;

    println!();
    let victim = cluster.leader_of_partition_0()?;
    cluster.kill(victim)?;
    say(&format!("kill -9 of broker {victim}, which leads partition 0"));
    let killed = Instant::now();
    wait_for("partition 0 has another leader", DEADLINE, || {
        cluster.leader_of_partition_0().ok().filter(|leader| *leader != victim)
    })?;
    say(&format!(
        "partition 0 has a new leader after {:.1} s. Without quorate.fast.fencing=on, and with Apache Kafka's controllers, it \
         takes nine seconds",
        killed.elapsed().as_secs_f64()
    ));
    records.await_more(20)?;

    println!("\n$ quorate explain topic {TOPIC} partition 0");
    println!("{}", cluster.quorate(&["explain", "topic", TOPIC, "partition", "0"])?.trim_end());
    println!("\n$ quorate status");
    println!("{}", cluster.quorate(&["status"])?.trim_end());
    cluster.start_broker(victim)?;
    println!();
    let (written, longest) = records.finish()?;
    say(&format!(
        "{written} records were written, and all of them were read. The longest pause was {:.1} s",
        longest.as_secs_f64()
    ));
    Ok(())
}
