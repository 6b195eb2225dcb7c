//! The number of brokers that a load needs. `weir cluster size` shows these formulas, and the balancer applies them to
//! the measured load.

use std::collections::BTreeSet;

use super::plan::{Layout, Part};

const MIB: f64 = 1024.0 * 1024.0;
const GIB: f64 = 1024.0 * MIB;

pub const CPU_US_PER_REQUEST: f64 = 220.0;
pub const CPU_SECONDS_PER_GIB_WRITTEN: f64 = 4.3;
pub const CPU_SECONDS_PER_GIB_READ: f64 = 0.7;
pub const TLS_FACTOR: f64 = 1.35;
/// The limits of one broker.
pub const REPLICAS_MAX: f64 = 10_000.0;
pub const DISK_GIB_MAX: f64 = 16_384.0;
/// The number of brokers falls only as far as they could carry this multiple of the load.
const SHRINK_RESERVE: f64 = 1.25;

/// What one broker can do. Sizes are in bytes, and throughput in bytes per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Capacity {
    pub cores: f64,
    /// The CPU time of a request, relative to plaintext on the reference core.
    pub cpu_factor: f64,
    pub request_bytes: f64,
    pub disk_throughput: f64,
    pub network_throughput: f64,
    /// The highest fraction of cores and throughput in use, after the loss of a zone.
    pub utilization: f64,
    /// The size that its disks have or can grow to.
    pub disk_bytes: f64,
    /// The planned fraction of `disk_bytes` in use.
    pub disk_usage: f64,
}

impl Capacity {
    /// The defaults of `weir cluster size`.
    pub const DEFAULT: Capacity = Capacity {
        cores: 8.0,
        cpu_factor: TLS_FACTOR,
        request_bytes: 65_536.0,
        disk_throughput: 250.0 * MIB,
        network_throughput: 625e6,
        utilization: 0.6,
        disk_bytes: DISK_GIB_MAX * GIB,
        disk_usage: 0.5,
    };
}

/// The load of a whole cluster. Traffic is in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Demand {
    pub produced: f64,
    /// `produced` with its replicas.
    pub writes: f64,
    pub consumed: f64,
    pub uploaded: f64,
    /// On the disks of all brokers.
    pub stored_bytes: f64,
    pub replicas: f64,
    pub replication_factor: f64,
    pub zones: f64,
}

impl Demand {
    fn of(layout: &Layout) -> Demand {
        let staying = layout.brokers.iter().filter(|broker| broker.part != Part::Leaves);
        let racks: BTreeSet<&String> = staying.filter_map(|broker| broker.rack.as_ref()).collect();
        let mut demand =
            Demand { zones: racks.len().max(1) as f64, replication_factor: 1.0, ..Demand::default() };
        for partition in &layout.partitions {
            let factor = partition.replicas.len() as f64;
            let traffic = partition.traffic;
            demand.produced += traffic.written as f64;
            demand.writes += traffic.written as f64 * factor;
            demand.consumed += traffic.leader_read as f64 + traffic.follower_read as f64 * (factor - 1.0);
            demand.stored_bytes += partition.bytes as f64 * factor;
            demand.replicas += factor;
            demand.replication_factor = demand.replication_factor.max(factor);
        }
        demand
    }

    fn times(self, factor: f64) -> Demand {
        Demand {
            produced: self.produced * factor,
            writes: self.writes * factor,
            consumed: self.consumed * factor,
            uploaded: self.uploaded * factor,
            stored_bytes: self.stored_bytes * factor,
            replicas: self.replicas * factor,
            ..self
        }
    }

    pub fn reads(&self) -> f64 {
        self.consumed + self.uploaded
    }

    /// The reserve for reads that miss the page cache: one lagging consumer of all topics, and the rebuilding of one
    /// replica of each partition.
    pub fn disk_reads(&self) -> f64 {
        self.consumed.min(self.produced) + (self.writes - self.produced).min(self.produced)
    }

    /// In the busier direction.
    pub fn network(&self) -> f64 {
        self.writes.max(self.writes - self.produced + self.reads())
    }

    pub fn requests(&self, capacity: &Capacity) -> f64 {
        (self.writes + self.consumed) / capacity.request_bytes
    }

    pub fn cores(&self, capacity: &Capacity) -> f64 {
        let for_bytes = self.writes * CPU_SECONDS_PER_GIB_WRITTEN + self.reads() * CPU_SECONDS_PER_GIB_READ;
        (self.requests(capacity) * CPU_US_PER_REQUEST / 1e6 + for_bytes / GIB) * capacity.cpu_factor
    }

    pub fn brokers_for_traffic(&self, capacity: &Capacity) -> f64 {
        let for_disks = (self.writes + self.disk_reads()) / capacity.disk_throughput;
        let for_network = self.network() / capacity.network_throughput;
        for_disks.max(for_network).max(self.cores(capacity) / capacity.cores) / capacity.utilization
    }

    pub fn brokers_for_storage(&self, capacity: &Capacity) -> f64 {
        let for_bytes = self.stored_bytes / capacity.disk_usage / capacity.disk_bytes;
        for_bytes.max(self.replicas / REPLICAS_MAX).max(self.replication_factor)
    }

    /// The brokers that may fail in a cluster with one zone.
    pub fn spare_brokers(&self) -> f64 {
        (self.replication_factor - 1.0).min(1.0)
    }

    /// A multiple of the zones.
    pub fn brokers(&self, capacity: &Capacity) -> f64 {
        let for_traffic = self.brokers_for_traffic(capacity);
        let for_storage = self.brokers_for_storage(capacity);
        match self.zones > 1.0 {
            true => (for_traffic / (self.zones - 1.0)).max(for_storage / self.zones).ceil() * self.zones,
            false => (for_traffic + self.spare_brokers()).max(for_storage).ceil(),
        }
    }
}

/// The wanted number of brokers, given the `current` one. It does not fall while statistics are missing, nor to a
/// number that a slightly higher load would raise again.
pub fn wanted_brokers(layout: &Layout, capacity: &Capacity, current: usize) -> usize {
    let demand = Demand::of(layout);
    let needed = demand.brokers(capacity) as usize;
    if layout.partitions.iter().any(|partition| partition.lacks_statistics) {
        return needed.max(current);
    }
    needed.max(current.min(demand.times(SHRINK_RESERVE).brokers(capacity) as usize))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::plan::{Partition, Replica, Traffic};

    fn wanted(written_mib: u64, lacks_statistics: bool, current: usize) -> usize {
        let partition = Partition {
            replicas: [1, 2, 3].map(Replica::on).to_vec(),
            traffic: Traffic { written: written_mib << 20, ..Traffic::default() },
            lacks_statistics,
            ..Partition::default()
        };
        wanted_brokers(
            &Layout { brokers: Vec::new(), partitions: vec![partition] },
            &Capacity::DEFAULT,
            current,
        )
    }

    #[test]
    fn the_number_rises_with_the_load_and_falls_only_well_below_it() {
        assert_eq!([0, 74, 76].map(|load| wanted(load, false, 3)), [3, 3, 4]);
        assert_eq!([76, 74, 61, 59].map(|load| wanted(load, false, 4)), [4, 4, 4, 3]);
    }

    #[test]
    fn missing_statistics_do_not_lower_the_number() {
        assert_eq!(wanted(0, true, 5), 5);
    }
}
