//! The load that a cluster is sized for.

use crate::cli::ClusterSizeArgs;

/// Traffic is in bytes per second. No value includes replicas.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub average_in: f64,
    pub peak_in: f64,
    pub average_out: f64,
    pub peak_out: f64,
    pub retention_seconds: f64,
    pub stored_bytes: f64,
    pub partitions: u32,
    pub replication_factor: u32,
    pub zones: u32,
}

impl Load {
    pub(super) const DEFAULT: Load = Load {
        average_in: 0.0,
        peak_in: 0.0,
        average_out: 0.0,
        peak_out: 0.0,
        retention_seconds: 7.0 * 86_400.0,
        stored_bytes: 0.0,
        partitions: 100,
        replication_factor: 3,
        zones: 3,
    };

    /// Overrides values with the options. Traffic without an option keeps its ratio to the produced traffic.
    pub(super) fn with_options(self, args: &ClusterSizeArgs) -> Result<Load, String> {
        let ratio = |value: f64, base: f64| if base > 0.0 { value / base } else { 1.0 };
        let average_in = args.average_in.unwrap_or(self.average_in);
        let peak_in = args.peak_in.unwrap_or(average_in * ratio(self.peak_in, self.average_in).max(1.0));
        let average_out = args.average_out.unwrap_or(average_in * ratio(self.average_out, self.average_in));
        let replication_factor = args.replication_factor.unwrap_or(self.replication_factor);
        let load = Load {
            average_in,
            peak_in,
            average_out,
            peak_out: args.peak_out.unwrap_or(average_out * ratio(peak_in, average_in)),
            retention_seconds: args.retention.unwrap_or(self.retention_seconds),
            stored_bytes: args.stored.unwrap_or(self.stored_bytes),
            partitions: args.partitions.unwrap_or(self.partitions),
            replication_factor,
            zones: args.zones.unwrap_or(if replication_factor == 1 { 1 } else { self.zones }),
        };
        let problems = [
            (peak_in < average_in, "--peak-in is below the average, --in"),
            (load.peak_out < average_out, "--peak-out is below the average, --out"),
            (
                args.local_retention > Some(load.retention_seconds),
                "--local-retention is longer than --retention",
            ),
            (
                replication_factor == 1 && load.zones > 1,
                "one replica cannot survive the loss of a zone; raise --replication-factor or use --zones 1",
            ),
            (args.request_size < 1.0, "--request-size must be at least one byte"),
            (args.record_size == Some(0.0), "--record-size must be above 0"),
            (args.copy_delay == Some(0.0), "--copy-delay must be above 0"),
            (args.core_speed < 0.1, "--core-speed must be at least 0.1"),
            (args.disk_throughput == 0.0, "--disk-throughput must be above 0"),
            (args.network_throughput == 0.0, "--network-throughput must be above 0"),
        ];
        problems
            .iter()
            .find(|(applies, _)| *applies)
            .map_or(Ok(load), |(_, reason)| Err((*reason).to_owned()))
    }
}
