//! How much memory a controller needs. The figures are straight lines through the measurements in `docs/guide/capacity.md`.

/// The memory of a controller whose partitions have three replicas each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Memory {
    /// What it uses when it is idle.
    pub idle_mib: u64,
    /// What it should have, for large changes and snapshots.
    pub planned_mib: u64,
}

/// Estimates the memory for a cluster with this many partitions.
pub fn memory(partitions: u32) -> Memory {
    let line = |fixed: u64, per_million: u64| {
        fixed + (per_million * u64::from(partitions)).div_ceil(1_000_000)
    };
    Memory { idle_mib: line(25, 200), planned_mib: line(192, 640) }
}
