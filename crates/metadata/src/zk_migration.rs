use quorate_base::NodeId;
use quorate_protocol::MetadataRecord;
use quorate_protocol::records::ZkMigrationStateRecord;
use std::fmt;

/// How far a quorum has migrated a cluster from ZooKeeper (KIP-866).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ZkMigration {
    /// The quorum was formed without a migration, and can never start one.
    Never,
    /// The quorum waits for the brokers, or copies the metadata.
    BeforeCopy,
    /// The metadata was copied. Changes are written to the log and to ZooKeeper.
    DualWrite,
    /// The migration is over, and ZooKeeper is no longer written.
    Finished,
}

impl ZkMigration {
    /// From Kafka's number; `None` if Kafka has no such state.
    pub fn from_i8(number: i8) -> Option<ZkMigration> {
        match number {
            0 => Some(ZkMigration::Never),
            1 => Some(ZkMigration::DualWrite),
            2 => Some(ZkMigration::BeforeCopy),
            3 => Some(ZkMigration::Finished),
            _ => None,
        }
    }

    /// The record that sets this state.
    pub fn to_record(self) -> MetadataRecord {
        let zk_migration_state = match self {
            ZkMigration::Never => 0,
            ZkMigration::DualWrite => 1,
            ZkMigration::BeforeCopy => 2,
            ZkMigration::Finished => 3,
        };
        MetadataRecord::ZkMigrationState(ZkMigrationStateRecord {
            zk_migration_state,
            ..Default::default()
        })
    }
}

/// All metadata of a cluster in ZooKeeper, for the log of its new quorum.
pub struct ZooKeeperCopy {
    /// The records, without the markers of their transaction.
    pub records: Vec<MetadataRecord>,
    /// The brokers that hold the partitions, with their epochs. The copy is outdated if one has stopped or restarted.
    pub brokers: Vec<(NodeId, i64)>,
}

/// Prints counts only: the records contain passwords.
impl fmt::Debug for ZooKeeperCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ZooKeeperCopy({} records)", self.records.len())
    }
}
