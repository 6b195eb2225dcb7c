//! The traffic between zones, and the requests to the bucket. `make bench WORKLOADS=zones` measures both.

use super::{Estimate, HOURS_PER_MONTH, MIB};
use crate::cli::ClusterSizeArgs;

const SECONDS_PER_MONTH: f64 = 3600.0 * HOURS_PER_MONTH;

// The defaults of `weir.replication.bucket.*`.
const WINDOW_SECONDS: f64 = 0.25;
const OBJECT_MIB: f64 = 4.0;
const BREAK_EVEN_BYTES: f64 = 145_000.0;

/// The calls, fetches and references that order one batch and commit it.
const CONTROL_BYTES_PER_BATCH: f64 = 600.0;
/// Segments are uploaded in parts of this size.
const PART_MIB: f64 = 8.0;
/// The start and the end of its upload, its indexes and the manifest.
const PUTS_PER_SEGMENT: f64 = 4.0;
/// A bundle, a summary of offsets, and the progress twice.
const PUTS_PER_PERIOD: f64 = 4.0;
const BUNDLE_MIB: f64 = 16.0;
/// The default of `weir.remote.backup.interval.ms`.
const PERIOD_SECONDS_MAX: f64 = 60.0;
/// The part of the time in which `auto` measures a producer's rate on the network.
const COMPARED_SHARE: f64 = 0.025;

impl Estimate {
    pub(super) fn add_zone_traffic(&mut self, args: &ClusterSizeArgs) {
        let [produced, consumed, zones, factor] =
            ["in", "out", "zones", "replication_factor"].map(|name| self.get(name));
        let is_steered = args.replication_via != "network";
        let writable = if is_steered { factor.min(zones) } else { 1.0 };
        let readable = if args.fetch_from_follower { factor.min(zones) } else { writable };
        let compared = if args.replication_via == "auto" { COMPARED_SHARE } else { 0.0 };
        let on_network = if self.uses_bucket(args) { compared } else { 1.0 };
        let followers = (on_network * (factor - (factor / zones).floor().max(1.0)) * 1000.0).round() / 1000.0;
        let mut rate = produced * (1.0 - writable / zones + followers) + consumed * (1.0 - readable / zones);
        let mut formula =
            format!("in x (1 - {writable} / zones + {followers} followers) + out x (1 - {readable} / zones)");
        if is_steered && zones > 1.0 {
            rate += self.add_batches(args) * CONTROL_BYTES_PER_BATCH / MIB;
            formula += &format!(" + batches x {CONTROL_BYTES_PER_BATCH} B");
        }
        let formula = format!("({formula}) x {HOURS_PER_MONTH} h");
        self.add("zone_traffic", rate * 3600.0 * HOURS_PER_MONTH / 1024.0, "GiB/month", formula);
    }

    /// With many partitions, a request has a small batch for each of them.
    fn add_batches(&mut self, args: &ClusterSizeArgs) -> f64 {
        let spread =
            (self.get("partitions") * self.get("zones") / WINDOW_SECONDS).min(self.get("in") * 1024.0);
        let formula =
            format!("max(in / request_size, min(partitions x zones / {WINDOW_SECONDS} s, in / 1 KiB))");
        self.add("batches", spread.max(self.get("in") * MIB / args.request_size), "1/s", formula)
    }

    fn uses_bucket(&self, args: &ClusterSizeArgs) -> bool {
        let pays = self.get("in") * MIB / self.get("brokers") * WINDOW_SECONDS >= BREAK_EVEN_BYTES;
        let via = args.replication_via.as_str();
        self.get("zones") > 1.0 && (via == "bucket" || (via == "auto" && pays))
    }

    pub(super) fn add_bucket_requests(&mut self, args: &ClusterSizeArgs) {
        let [produced, brokers, zones] = ["in", "brokers", "zones"].map(|name| self.get(name));
        let (mut puts, mut gets) = (Vec::new(), Vec::new());
        if self.uses_bucket(args) {
            let timed = (brokers / WINDOW_SECONDS).min(self.get("batches"));
            let formula = format!("max(min(brokers / {WINDOW_SECONDS} s, batches), in / {OBJECT_MIB} MiB)");
            let objects = self.add("objects", timed.max(produced / OBJECT_MIB), "1/s", formula);
            puts.push((objects, "objects".to_owned()));
            gets.push((
                objects * (brokers - brokers / zones),
                "objects x (brokers - brokers / zones)".to_owned(),
            ));
        }
        if args.local_retention.is_some() {
            let segments = (produced / 1024.0).max(self.get("partitions") / (168.0 * 3600.0));
            let formula =
                format!("in / {PART_MIB} MiB + {PUTS_PER_SEGMENT} x max(in / 1 GiB, partitions / 168 h)");
            puts.push((produced / PART_MIB + PUTS_PER_SEGMENT * segments, formula));
        }
        if let Some(delay) = args.copy_delay {
            let period = (delay / 2.0).clamp(0.1, PERIOD_SECONDS_MAX);
            let formula = format!("brokers x {PUTS_PER_PERIOD} / {period} s + in / {BUNDLE_MIB} MiB");
            puts.push((brokers * PUTS_PER_PERIOD / period + produced / BUNDLE_MIB, formula));
            // A partition with that much in bundles gets objects of its own.
            let copies = (produced / PART_MIB).min(self.get("partitions") / period);
            puts.push((3.0 * copies, format!("3 x min(in / {PART_MIB} MiB, partitions / {period} s)")));
        }
        self.add_monthly("bucket_puts", puts);
        self.add_monthly("bucket_gets", gets);
    }

    /// Each term is a number of requests per second, with its formula.
    fn add_monthly(&mut self, name: &'static str, terms: Vec<(f64, String)>) {
        let rate = terms.iter().fold(0.0, |sum, (rate, _)| sum + rate);
        let terms: Vec<String> = terms.into_iter().map(|(_, formula)| formula).collect();
        let formula = match terms.is_empty() {
            true => "none with these options".to_owned(),
            false => format!("({}) x {HOURS_PER_MONTH} h", terms.join(" + ")),
        };
        self.add(name, rate * SECONDS_PER_MONTH / 1e6, "million/month", formula);
    }
}
