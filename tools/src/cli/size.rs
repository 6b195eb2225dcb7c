//! Options of `weir cluster size`. Quantities are parsed into bytes and seconds.

use admin::{pasted, units};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum, value_parser};

use super::AFTER_OWN_OPTIONS;
use crate::output::Format;

/// Keeps all products of the inputs finite.
const NUMBER_MAX: f64 = 1e18;

#[derive(Debug, Args)]
pub struct ClusterSizeArgs {
    /// Average produced traffic after compression, e.g. 50MiB/s, 400Mbit/s or 2TB/day
    #[arg(long = "in", value_name = "RATE", value_parser = rate, required_unless_present = "from_cluster")]
    pub average_in: Option<f64>,
    /// Peak produced traffic. Default: --in
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub peak_in: Option<f64>,
    /// Average traffic of all consumers. Default: --in
    #[arg(long = "out", value_name = "RATE", value_parser = rate)]
    pub average_out: Option<f64>,
    /// Peak traffic of all consumers. Default: --out, scaled like the peak of producers
    #[arg(long, value_name = "RATE", value_parser = rate)]
    pub peak_out: Option<f64>,
    /// How long records are retained, e.g. 36h. Default: 7d
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub retention: Option<f64>,
    /// Plan for tiered storage, with records on the brokers' disks for this long
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    pub local_retention: Option<f64>,
    /// Additional data on disk, such as compacted topics, without replicas, e.g. 200GiB
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    pub stored: Option<f64>,
    /// Partitions of all topics, without replicas. Default: 100
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..))]
    pub partitions: Option<u32>,
    /// Replicas of each partition. Default: 3
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..))]
    pub replication_factor: Option<u32>,
    /// Availability zones. Default: 3, or 1 without replication
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..))]
    pub zones: Option<u32>,
    /// Read the defaults of the options above from the cluster of --bootstrap-server, except --local-retention
    #[arg(long)]
    pub from_cluster: bool,
    /// With --from-cluster: the past period whose traffic is read
    #[arg(long, value_name = "DURATION", value_parser = seconds, default_value = "24h", requires = "from_cluster")]
    pub window: f64,
    /// With --from-cluster: the average stored size of a record. Default: computed from the log sizes that the brokers
    /// report
    #[arg(long, value_name = "SIZE", value_parser = bytes, requires = "from_cluster")]
    pub record_size: Option<f64>,
    /// Average size of a produce request
    #[arg(long, value_name = "SIZE", value_parser = bytes, default_value = "64KiB")]
    pub request_size: f64,
    /// Client connections to all brokers
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    pub connections: u32,
    /// Connections do not use TLS
    #[arg(long)]
    pub plaintext: bool,
    /// Consumers set client.rack, and read from a replica in their own zone
    #[arg(long)]
    pub fetch_from_follower: bool,
    /// The weir.replication.via of all topics. For auto, producers are assumed to keep their rate through the bucket
    #[arg(long, value_name = "MODE", value_parser = ["network", "bucket", "auto"], default_value = "network")]
    pub replication_via: String,
    /// With --local-retention: the weir.remote.copy.max.delay.ms of all topics, e.g. 60s
    #[arg(long, value_name = "DURATION", value_parser = seconds, requires = "local_retention")]
    pub copy_delay: Option<f64>,
    /// Highest use of CPU, memory and throughput at the peak, after the loss of a zone
    #[arg(long, value_name = "PERCENT", value_parser = fraction, default_value = "60")]
    pub utilization: f64,
    /// Planned use of disk space
    #[arg(long, value_name = "PERCENT", value_parser = fraction, default_value = "50")]
    pub disk_usage: f64,
    /// Most cores for one broker
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..), default_value_t = 8)]
    pub broker_cores: u32,
    /// Speed of a core, relative to a virtual Intel Xeon core at 2.0 GHz
    #[arg(long, value_name = "FACTOR", value_parser = number, default_value = "1")]
    pub core_speed: f64,
    /// Sustained disk throughput of one broker
    #[arg(long, value_name = "RATE", value_parser = rate, default_value = "250MiB/s")]
    pub disk_throughput: f64,
    /// Sustained network throughput of one broker, in each direction
    #[arg(long, value_name = "RATE", value_parser = rate, default_value = "5Gbit/s")]
    pub network_throughput: f64,
    /// Price of a core per hour
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_cpu: Option<f64>,
    /// Price of a GiB of memory per hour
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_memory: Option<f64>,
    /// Price of a GiB of disk per month
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_disk: Option<f64>,
    /// Price of a GiB in the bucket per month
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_bucket: Option<f64>,
    /// Price of a GiB between zones, for the sender and the receiver together
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_transfer: Option<f64>,
    /// Price of a million PUT requests to the bucket
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_put: Option<f64>,
    /// Price of a million GET requests to the bucket
    #[arg(long, value_name = "PRICE", value_parser = number)]
    pub price_get: Option<f64>,
    /// Output format; helm prints values for the chart
    // It has the id of the global option, so clap also passes its value to `Target`.
    #[arg(short = 'o', long = "output", value_parser = format(), default_value = "table")]
    #[arg(display_order = AFTER_OWN_OPTIONS)]
    pub format: Format,
}

fn format() -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(["table", "json", "helm"])
        .map(|name| Format::from_str(&name, false).unwrap_or(Format::Helm))
}

fn number(text: &str) -> Result<f64, String> {
    let number = pasted::name(text).parse().ok().filter(|number| (0.0..=NUMBER_MAX).contains(number));
    number.ok_or_else(|| format!("expected a number from 0 to {NUMBER_MAX:e} without commas, such as 1.5"))
}

fn fraction(text: &str) -> Result<f64, String> {
    let percent = number(text.trim_end_matches('%')).ok().filter(|percent| (1.0..=100.0).contains(percent));
    Ok(percent.ok_or("expected a percentage from 1 to 100")? / 100.0)
}

/// An estimate needs the unit, because a user who omits it rarely means bytes. Here `m` cannot mean minutes.
fn with_unit(text: &str) -> Result<String, &'static str> {
    let amount = text.split('/').next().unwrap_or_default().trim_end();
    if number(amount).is_ok_and(|it| it > 0.0) {
        return Err("the number needs a unit, such as B, MB or GiB");
    }
    Ok(text.replacen('m', "M", usize::from(amount.ends_with('m'))))
}

fn bytes(text: &str) -> Result<f64, String> {
    Ok(units::size(&with_unit(text)?)? as f64)
}

fn rate(text: &str) -> Result<f64, String> {
    Ok(units::rate(&with_unit(text)?)?)
}

fn seconds(text: &str) -> Result<f64, String> {
    Some(units::period(text)?.as_secs_f64())
        .filter(|seconds| (1.0..=100.0 * 365.0 * 86_400.0).contains(seconds))
        .ok_or_else(|| "expected a duration from 1s to 100y, such as 90m, 36h or 7d".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_units_are_accepted() {
        for text in ["1MB/s", " 1\u{a0}MB / s ", "1M", "8Mbit/s", "8Mbps", "1MBps", "3.6GB/h", "86400MB/day"]
        {
            assert_eq!(rate(text), Ok(1e6), "{text}");
        }
        for text in ["7d", "1 week", "168H", "P7D", "6d24h", "604800000ms"] {
            assert_eq!(seconds(text), Ok(604_800.0), "{text}");
        }
        assert_eq!([bytes("1.5Ki"), bytes("0"), fraction("50%")], [Ok(1536.0), Ok(0.0), Ok(0.5)]);
    }

    #[test]
    fn ambiguous_and_impossible_quantities_are_rejected() {
        assert!(seconds("6M").is_err() && rate("1Mib/s").is_err());
        for text in ["", "500", "-1MB", "-1d", "1,5MB", "5Mb/s", "NaN", "inf", "1é", "1MB/0s", "0s", "0.5"] {
            assert!(rate(text).is_err() && seconds(text).is_err() && fraction(text).is_err(), "{text}");
        }
    }
}
