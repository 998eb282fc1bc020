//! The log directories of brokers, and the other facts about replicas that only some plans need. All functions block.

use crate::kafka_reader::RunningKafka;
use crate::kafka_requests::CORDONED_DIRECTORIES;
use quorate_base::NodeId;
use quorate_client::{ClientError, Connection, Options, listings};
use quorate_metadata::{ConfigResource, ConfigResourceKind};
use quorate_protocol::messages::DescribeLogDirsRequest;
use quorate_reconciler::{Disk, Observed, Volume, disk_questions};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tracing::debug;

/// How long the brokers may take to describe their volumes. After that, the metadata from before is too old to restart a node.
pub const DISKS_PATIENCE: Duration = Duration::from_secs(5);

/// The id of the JBOD volume that has this log directory.
fn volume_of(path: &str, broker: NodeId) -> Option<u32> {
    let name = path.rsplit('/').nth(1)?;
    Volume::id_in(name).filter(|_| Volume::log_directory(name, broker) == path)
}

/// The value of `cordoned.log.dirs` for these volumes. `None`: the setting is deleted.
pub fn cordon_setting(broker: NodeId, volumes: &BTreeSet<u32>) -> Option<String> {
    let paths: Vec<String> =
        volumes.iter().map(|it| Volume::log_directory(&Volume::name_of(*it), broker)).collect();
    (!paths.is_empty()).then(|| paths.join(","))
}

fn describe(
    address: &str,
    broker: NodeId,
    options: &Options,
) -> Result<BTreeMap<u32, Disk>, ClientError> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let mut connection = Connection::connect_to_broker(address, broker, options.clone())?;
    let (sender, result) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        drop(sender.send(listings::in_turn(&mut connection, |it| it.call(request))))
    });
    let late = |_| {
        ClientError::Unexpected(format!("{address} has not listed its log directories in time"))
    };
    let response = result.recv_timeout(options.request_timeout).map_err(late)??;
    // A failed directory lists no replicas, although it may have some.
    let working = response.results.iter().filter(|it| it.error_code == 0);
    let disks = working.filter_map(|it| {
        let replicas = it.topics.iter().map(|it| it.partitions.len() as u64).sum();
        Some((volume_of(&it.log_dir, broker)?, Disk { replicas, is_cordoned: it.is_cordoned }))
    });
    Ok(disks.collect())
}

impl RunningKafka {
    /// Adds the disks, moves and stranded partitions to the observed metadata. `addresses` are those of the brokers.
    /// Returns why no node may stop, if brokers took longer than `patience`: one that hangs may have been fenced meanwhile.
    pub fn add_details(
        &self,
        seen: &mut Observed,
        addresses: &BTreeMap<NodeId, String>,
        patience: Duration,
    ) -> Option<String> {
        let metadata = seen.metadata.as_mut()?;
        let (began, mut slowest) = (Instant::now(), None);
        let topics = &self.image.topics;
        for id in disk_questions(&seen.queue) {
            let Some(broker) = metadata.brokers.get_mut(&id) else { continue };
            let settings = self
                .image
                .configs
                .get(&ConfigResource::new(ConfigResourceKind::Broker, id.to_string().as_str()));
            let cordon =
                settings.into_iter().flatten().find(|(name, _)| ***name == *CORDONED_DIRECTORIES);
            let paths = cordon.into_iter().flat_map(|(_, it)| it.split(','));
            broker.cordoned_volumes = paths.filter_map(|it| volume_of(it.trim(), id)).collect();
            // A broker that starts has not loaded all its logs yet.
            if let Some(address) = addresses.get(&id).filter(|_| !broker.is_fenced) {
                let asked = Instant::now();
                let disks = describe(address, id, &self.options)
                    .inspect_err(|why| debug!("no disks of broker {id}: {why}"));
                broker.disks = disks.unwrap_or_default();
                slowest = slowest.max(Some((asked.elapsed(), id)));
            } else if let Some(address) = addresses.get(&id) {
                listings::forget(address);
            }
        }
        let late = slowest.filter(|_| began.elapsed() > patience);
        for partition in
            topics.reassigning().filter_map(|(topic, index)| topics.partition(topic, index))
        {
            for id in partition.adding().iter().chain(partition.removing()) {
                metadata.brokers.entry(*id).and_modify(|it| it.has_moves = true);
            }
        }
        let leaving = seen.queue.leaving_brokers();
        if seen.spec.skips_check && !leaving.is_empty() {
            let partitions = topics.iter_by_name().flat_map(|it| topics.partitions(it.id));
            let stranded =
                partitions.filter(|(_, it)| it.isr().iter().all(|it| leaving.contains(it)));
            metadata.stranded_partitions = stranded.count() as u64;
        }
        late.map(|(_, id)| {
            format!("broker {id} is slow to describe its volumes, and may no longer be in sync")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_metadata::Image;
    use quorate_ops::ObservedQuorum;
    use quorate_reconciler::{Broker, Metadata};

    #[test]
    fn broker_that_hangs_makes_the_metadata_too_old() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let addresses = [(NodeId(4), silent.local_addr().unwrap().to_string())].into();
        let timeout = Duration::from_millis(50);
        let running = RunningKafka {
            controllers: Vec::new(),
            options: Options {
                connect_timeout: timeout,
                request_timeout: timeout,
                ..Options::default()
            },
            image: Image::default(),
            quorum: ObservedQuorum::new("", BTreeMap::new(), &Default::default(), 0),
        };
        let brokers = [(NodeId(4), Broker::default())].into();
        let mut seen = Observed {
            metadata: Some(Metadata { brokers, ..Metadata::default() }),
            ..Observed::default()
        };
        assert_eq!(running.add_details(&mut seen, &addresses, Duration::ZERO), None, "not asked");
        seen.queue.volumes.insert(NodeId(4), BTreeMap::new());
        assert_eq!(running.add_details(&mut seen, &addresses, Duration::MAX), None);
        let why = running.add_details(&mut seen, &addresses, timeout / 2).unwrap();
        assert!(why.starts_with("broker 4 is slow"), "{why}");
    }

    #[test]
    fn cordon_is_read_as_it_was_written() {
        let setting = cordon_setting(NodeId(4), &[1, 12].into()).unwrap();
        assert!(setting.split(',').map(|it| volume_of(it, NodeId(4))).eq([Some(1), Some(12)]));
        assert_eq!(
            ["*", "/other/data-1/kafka-log4", ""].map(|it| volume_of(it, NodeId(4))),
            [None; 3]
        );
        assert_eq!(cordon_setting(NodeId(4), &BTreeSet::new()), None);
    }
}
