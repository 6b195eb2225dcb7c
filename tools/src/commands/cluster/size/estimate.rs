//! The sizing model. Each row has a formula that refers to options and earlier rows. `make bench WORKLOADS=size` checks the
//! costs of CPU and memory.

mod zones;

use admin::balance::sizing::{
    CPU_SECONDS_PER_GIB_READ, CPU_SECONDS_PER_GIB_WRITTEN, CPU_US_PER_REQUEST, Capacity, DISK_GIB_MAX,
    Demand, REPLICAS_MAX, TLS_FACTOR,
};

use super::load::Load;
use crate::cli::ClusterSizeArgs;

const MIB: f64 = 1024.0 * 1024.0;
const GIB: f64 = 1024.0 * MIB;
const HOURS_PER_MONTH: f64 = 730.0;

const CORES_PER_REPLICA: f64 = 0.000_01;
const CORES_PER_BROKER: f64 = 0.015;

const MIB_PER_NODE: f64 = 48.0;
const KIB_PER_REPLICA: f64 = 12.0;
const KIB_PER_CONNECTION: f64 = 64.0;
const BUFFER_SECONDS: f64 = 0.25;
/// The default of `weir.remote.upload.memory.bytes`.
const UPLOAD_MIB: f64 = 64.0;
/// The default of `weir.replication.bucket.memory.bytes`.
const PARCELS_MIB: f64 = 256.0;
/// Consumers that lag by less than this do not read from the disk.
const PAGE_CACHE_SECONDS: f64 = 30.0;

/// How far the balancer fills a disk with its default settings.
const HEALED_USAGE_MAX: f64 = 0.75;

/// A larger result is most likely due to a wrong unit.
const BROKERS_MAX: f64 = 1000.0;
pub(super) const CONTROLLERS: f64 = 3.0;
pub(super) const CONTROLLER_DISK_GIB: f64 = 10.0;

pub(super) struct Row {
    pub name: &'static str,
    pub value: f64,
    pub unit: &'static str,
    pub formula: String,
}

pub(super) struct Estimate {
    pub rows: Vec<Row>,
}

fn tls_factor(args: &ClusterSizeArgs) -> f64 {
    if args.plaintext { 1.0 } else { TLS_FACTOR }
}

fn capacity(args: &ClusterSizeArgs) -> Capacity {
    Capacity {
        cores: args.broker_cores.into(),
        cpu_factor: tls_factor(args) / args.core_speed,
        request_bytes: args.request_size,
        disk_throughput: args.disk_throughput,
        network_throughput: args.network_throughput,
        utilization: args.utilization,
        disk_usage: args.disk_usage,
        ..Capacity::DEFAULT
    }
}

impl Estimate {
    pub(super) fn new(load: Load, args: &ClusterSizeArgs) -> Result<Estimate, String> {
        let mut estimate = Estimate { rows: Vec::new() };
        estimate.add_inputs(load, args);
        estimate.add_storage(load, args);
        let demand = estimate.demand(load, args);
        estimate.add_traffic(&demand, args);
        estimate.add_brokers(&demand, &capacity(args))?;
        estimate.add_resources(args);
        estimate.add_zone_traffic(args);
        estimate.add_bucket_requests(args);
        estimate.add_costs(args);
        Ok(estimate)
    }

    pub(super) fn get(&self, name: &str) -> f64 {
        self.rows.iter().find(|row| row.name == name).expect("an earlier step added the row").value
    }

    fn add(&mut self, name: &'static str, value: f64, unit: &'static str, formula: impl Into<String>) -> f64 {
        self.rows.push(Row { name, value, unit, formula: formula.into() });
        value
    }

    fn add_inputs(&mut self, load: Load, args: &ClusterSizeArgs) {
        for (name, value, unit) in [
            ("in", load.average_in / MIB, "MiB/s"),
            ("peak_in", load.peak_in / MIB, "MiB/s"),
            ("out", load.average_out / MIB, "MiB/s"),
            ("peak_out", load.peak_out / MIB, "MiB/s"),
            ("retention", load.retention_seconds / 3600.0, "h"),
            ("local_retention", args.local_retention.unwrap_or(load.retention_seconds) / 3600.0, "h"),
            ("stored", load.stored_bytes / GIB, "GiB"),
            ("partitions", load.partitions.into(), ""),
            ("replication_factor", load.replication_factor.into(), ""),
            ("zones", load.zones.into(), ""),
            ("request_size", args.request_size / 1024.0, "KiB"),
            ("connections", args.connections.into(), ""),
            ("utilization", args.utilization * 100.0, "%"),
        ] {
            self.add(name, value, unit, "input");
        }
    }

    fn add_storage(&mut self, load: Load, args: &ClusterSizeArgs) {
        let (partitions, factor) = (self.get("partitions"), self.get("replication_factor"));
        let hourly = load.average_in * 3600.0 / GIB;
        self.add("replicas", partitions * factor, "", "partitions x replication_factor");
        // Retention deletes whole segments, which by default roll at 1 GiB or after 7 days.
        let segments = partitions.min(hourly * 168.0);
        self.add("segments", segments, "GiB", "min(partitions x 1 GiB, in x 168 h)");
        let data = hourly * self.get("local_retention") + segments + self.get("stored");
        let formula =
            format!("(in x local_retention + segments + stored) x replication_factor / {}", args.disk_usage);
        self.add("disk", data * factor / args.disk_usage, "GiB", formula);
        match args.local_retention {
            Some(_) => self.add("bucket", hourly * self.get("retention"), "GiB", "in x retention"),
            None => self.add("bucket", 0.0, "GiB", "no tiered storage without --local-retention"),
        };
    }

    fn demand(&self, load: Load, args: &ClusterSizeArgs) -> Demand {
        Demand {
            produced: load.peak_in,
            writes: load.peak_in * self.get("replication_factor"),
            consumed: load.peak_out,
            uploaded: args.local_retention.map_or(0.0, |_| load.peak_in),
            stored_bytes: self.get("disk") * GIB * args.disk_usage,
            replicas: self.get("replicas"),
            replication_factor: self.get("replication_factor"),
            zones: self.get("zones"),
        }
    }

    fn add_traffic(&mut self, demand: &Demand, args: &ClusterSizeArgs) {
        let capacity = capacity(args);
        let reads = args.local_retention.map_or("peak_out", |_| "peak_out + peak_in for uploads");
        let disk_reads = "min(peak_out, peak_in) for lag + min(writes - peak_in, peak_in) for rebuilding";
        for (name, bytes, formula) in [
            ("writes", demand.writes, "peak_in x replication_factor"),
            ("reads", demand.reads(), reads),
            ("disk_reads", demand.disk_reads(), disk_reads),
            ("network", demand.network(), "max(writes, writes - peak_in + reads)"),
        ] {
            self.add(name, bytes / MIB, "MiB/s", formula);
        }
        self.add("requests", demand.requests(&capacity), "1/s", "(writes + peak_out) / request_size");
        let formula = format!("{} for TLS / {} for core speed", tls_factor(args), args.core_speed);
        self.add("cpu_factor", capacity.cpu_factor, "", formula);
        let formula = format!(
            "(requests x {CPU_US_PER_REQUEST} us + writes x {CPU_SECONDS_PER_GIB_WRITTEN} s/GiB \
             + reads x {CPU_SECONDS_PER_GIB_READ} s/GiB) x cpu_factor"
        );
        self.add("cpu_traffic", demand.cores(&capacity), "cores", formula);
    }

    fn add_brokers(&mut self, demand: &Demand, capacity: &Capacity) -> Result<(), String> {
        let network = capacity.network_throughput / MIB;
        let formula = format!(
            "max((writes + disk_reads) / {:.0} MiB/s, network / {network:.0} MiB/s, cpu_traffic / {}) / utilization",
            capacity.disk_throughput / MIB,
            capacity.cores
        );
        let busy = self.add("for_traffic", demand.brokers_for_traffic(capacity), "brokers", formula);
        let formula =
            format!("max(disk / {DISK_GIB_MAX} GiB, replicas / {REPLICAS_MAX}, replication_factor)");
        let full = self.add("for_storage", demand.brokers_for_storage(capacity), "brokers", formula);
        let brokers = demand.brokers(capacity);
        if demand.zones > 1.0 {
            let formula = "zones x ceil(max(for_traffic / (zones - 1), for_storage / zones))";
            self.add("brokers", brokers, "brokers", formula);
            self.add("remaining", brokers - brokers / demand.zones, "brokers", "brokers - brokers / zones");
        } else {
            let spare = demand.spare_brokers();
            self.add("brokers", brokers, "brokers", format!("ceil(max(for_traffic + {spare}, for_storage))"));
            self.add("remaining", brokers - spare, "brokers", format!("brokers - {spare}"));
        }
        if self.get("brokers") > BROKERS_MAX {
            return Err(format!(
                "the load needs more than {BROKERS_MAX} brokers ({busy:.0} for traffic, {full:.0} for storage); \
                 check the units, or use --local-retention or larger brokers"
            ));
        }
        let needed = (busy.max(full) / demand.replication_factor).max(self.get("network") / network).ceil();
        if needed > self.get("partitions") {
            return Err(format!(
                "the load of a partition exceeds a broker; raise --partitions to {needed} or more"
            ));
        }
        Ok(())
    }

    fn add_resources(&mut self, args: &ClusterSizeArgs) {
        let [brokers, remaining, replicas, partitions, writes] =
            ["brokers", "remaining", "replicas", "partitions", "writes"].map(|name| self.get(name));
        let cpu = self.get("cpu_traffic") + brokers * CORES_PER_BROKER + replicas * CORES_PER_REPLICA;
        let formula = format!("cpu_traffic + brokers x {CORES_PER_BROKER} + replicas x {CORES_PER_REPLICA}");
        self.add("cpu_used", cpu, "cores", formula);
        let formula = format!("{MIB_PER_NODE} MiB + partitions x 1 KiB");
        let node = self.add("node_memory", MIB_PER_NODE + partitions / 1024.0, "MiB", formula);
        let parcels = if args.replication_via == "network" { 0.0 } else { PARCELS_MIB };
        let uploads = args.local_retention.map_or(0.0, |_| UPLOAD_MIB) + parcels;
        let buffers = (writes + self.get("reads")) * BUFFER_SECONDS
            + self.get("connections") * KIB_PER_CONNECTION / 1024.0
            + brokers * uploads;
        let formula = format!(
            "(writes + reads) x {BUFFER_SECONDS} s + connections x {KIB_PER_CONNECTION} KiB \
             + brokers x {uploads} MiB for uploads"
        );
        self.add("buffers", buffers, "MiB", formula);
        let memory = brokers * node + replicas * KIB_PER_REPLICA / 1024.0 + buffers;
        let formula = format!("brokers x node_memory + replicas x {KIB_PER_REPLICA} KiB + buffers");
        self.add("memory_used", memory, "MiB", formula);
        let cache = writes * PAGE_CACHE_SECONDS;
        self.add("page_cache", cache, "MiB", format!("writes x {PAGE_CACHE_SECONDS} s"));
        let disk = self.add_broker_data(args);
        let (cpu, memory) = (cpu / args.utilization, memory / args.utilization + cache);
        for (name, value, step, unit, formula) in [
            ("broker_cpu", cpu / remaining, 0.25, "cores", "cpu_used / utilization / remaining"),
            (
                "broker_memory",
                memory / remaining,
                512.0,
                "MiB",
                "(memory_used / utilization + page_cache) / remaining",
            ),
            ("broker_disk", disk, 8.0, "GiB", "max(disk / brokers, min(healed_data / 0.75, 16 TiB))"),
            ("controller_cpu", partitions / 100_000.0, 0.1, "cores", "partitions / 100000"),
            ("controller_memory", node / args.utilization, 128.0, "MiB", "node_memory / utilization"),
        ] {
            self.add(
                name,
                (value / step).ceil().max(1.0) * step,
                unit,
                format!("{formula}, in steps of {step}"),
            );
        }
    }

    /// Returns the size of a disk. Healing needs room for the replicas of a lost broker, in the same zone if possible.
    fn add_broker_data(&mut self, args: &ClusterSizeArgs) -> f64 {
        let [disk, brokers, zones] = ["disk", "brokers", "zones"].map(|name| self.get(name));
        let (holders, formula) = match brokers > zones {
            _ if brokers <= self.get("replication_factor") => (brokers, "brokers"),
            true if zones >= self.get("replication_factor") => (brokers - zones, "(brokers - zones)"),
            _ => (brokers - 1.0, "(brokers - 1)"),
        };
        let formula = format!("disk x {} / {formula}, after the loss of a broker", args.disk_usage);
        let healed = self.add("healed_data", disk * args.disk_usage / holders, "GiB", formula);
        let needed = if holders < brokers { healed / HEALED_USAGE_MAX } else { 0.0 };
        needed.min(DISK_GIB_MAX).max(disk / brokers)
    }

    fn add_costs(&mut self, args: &ClusterSizeArgs) {
        let brokers = self.get("brokers");
        let hours = |name: &str, scale: f64, unit: &str| {
            let (broker, controller) = (format!("broker_{name}"), format!("controller_{name}"));
            let total = brokers * self.get(&broker) + CONTROLLERS * self.get(&controller);
            let formula =
                format!("(brokers x {broker} + {CONTROLLERS} x {controller}){unit} x {HOURS_PER_MONTH} h");
            (total / scale * HOURS_PER_MONTH, formula)
        };
        let disk = (
            brokers * self.get("broker_disk") + CONTROLLERS * CONTROLLER_DISK_GIB,
            format!("(brokers x broker_disk + {CONTROLLERS} x {CONTROLLER_DISK_GIB} GiB)"),
        );
        let items = [
            ("cost_cpu", args.price_cpu, hours("cpu", 1.0, "")),
            ("cost_memory", args.price_memory, hours("memory", 1024.0, " / GiB")),
            ("cost_disk", args.price_disk, disk),
            ("cost_bucket", args.price_bucket, (self.get("bucket"), "bucket".to_owned())),
            ("cost_transfer", args.price_transfer, (self.get("zone_traffic"), "zone_traffic".to_owned())),
            ("cost_put", args.price_put, (self.get("bucket_puts"), "bucket_puts".to_owned())),
            ("cost_get", args.price_get, (self.get("bucket_gets"), "bucket_gets".to_owned())),
        ];
        let (mut total, mut priced, mut missing) = (0.0, Vec::new(), String::new());
        for (name, price, (amount, formula)) in items {
            if let Some(price) = price {
                let cost = (amount * price * 100.0).round() / 100.0;
                total += self.add(name, cost, "per month", format!("{formula} x {price}"));
                priced.push(name);
            } else if amount > 0.0 {
                missing += &name.replace("cost_", ", without --price-");
            }
        }
        if !priced.is_empty() {
            self.add("cost", total, "per month", priced.join(" + ") + &missing);
        }
    }
}
