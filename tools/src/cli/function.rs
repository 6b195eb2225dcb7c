//! Options of `weir function`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{AFTER_OWN_OPTIONS, CONNECTION_OPTIONS, Target};
use crate::output::Format;

#[derive(Debug, Subcommand)]
pub enum FunctionCommand {
    /// Start a Lambda handler and call it with the records of a topic, until a signal. To let the cluster call a URL
    /// instead, use `weir delivery create --to lambda+URL`
    Run(Box<FunctionRunArgs>),
}

/// It has connection options of its own, because `--output` names a topic here.
#[derive(Debug, Args)]
pub struct FunctionRunArgs {
    /// Name of the function: letters, digits, - and _
    pub name: String,
    /// Topic to read
    #[arg(long)]
    pub topic: String,
    /// Group whose members share the records. Default: the name of the function
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub group: Option<String>,
    /// Where a group without offsets starts: earliest, latest, or a time (2026-11-24T10:00:00Z)
    #[arg(long, value_name = "POSITION", default_value = "latest")]
    pub from: String,
    /// Most records in a batch, up to 10000. Default: 100
    #[arg(long, value_name = "COUNT")]
    pub batch_size: Option<String>,
    /// How long a batch waits for more records, from 0 to 300s. Default: 500ms
    #[arg(long, value_name = "DURATION", conflicts_with = "share")]
    pub window: Option<String>,
    /// A filter pattern or FilterCriteria as JSON, or @FILE; may be repeated
    #[arg(long = "filter", value_name = "JSON")]
    pub filters: Vec<String>,
    /// How long a call may take before its process is replaced, from 1s to 15m. Default: 60s
    #[arg(long, value_name = "DURATION")]
    pub call_timeout: Option<String>,
    /// Calls after the first before a batch is given up. Default: no limit, or 10 with --on-failure unless
    /// --event-source is aws:kinesis
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    pub retries: Option<String>,
    /// Give up records that are older than this, from 60s to 7d
    #[arg(long, value_name = "DURATION", allow_negative_numbers = true)]
    pub max_record_age: Option<String>,
    /// Halve a failed batch until the failing records are alone
    #[arg(long)]
    pub bisect: bool,
    /// Repeat only the records that the handler lists in batchItemFailures
    #[arg(long)]
    pub partial_failures: bool,
    /// Where failure records go: `kafka://TOPIC`, or a bucket such as `s3://BUCKET/PREFIX`. Default: the records go to
    /// the topic NAME.dead-letters
    #[arg(long, value_name = "URL")]
    pub on_failure: Option<String>,
    /// Most handler processes; they start when needed. Default: 4, or --parallel if that is higher
    #[arg(long, value_name = "COUNT")]
    pub concurrency: Option<String>,
    /// Concurrent batches of one partition, in order per key, up to 10
    #[arg(long, value_name = "COUNT", default_value_t = 1, conflicts_with = "share")]
    pub parallel: u64,
    /// Use a share group: records have no order, and all processes can work on one partition
    #[arg(long)]
    pub share: bool,
    /// The form of events: aws:kafka, SelfManagedKafka or aws:kinesis. Default: aws:kafka
    #[arg(long, value_name = "NAME")]
    pub event_source: Option<String>,
    /// The eventSourceArn of events. Default: one with the id of the cluster
    #[arg(long, value_name = "ARN")]
    pub source_arn: Option<String>,
    /// Memory for the waiting records of all partitions
    #[arg(long, value_name = "BYTES", default_value_t = 12 << 20, conflicts_with = "share")]
    pub batch_bytes: u64,
    /// Client properties file of another cluster that has the topic of --output
    #[arg(long, value_name = "FILE", requires = "output")]
    pub output_config: Option<PathBuf>,
    /// Write the records that the handler returns to this topic. They appear exactly once, except with --share or
    /// --output-config
    #[arg(long, value_name = "TOPIC", display_order = AFTER_OWN_OPTIONS)]
    pub output: Option<String>,
    /// Comma-separated bootstrap brokers. Default: bootstrap.servers of --command-config, or 127.0.0.1:9092
    #[arg(short = 'b', long = "bootstrap-server", visible_alias = "bootstrap", env = "WEIR_BOOTSTRAP")]
    #[arg(value_name = "HOST:PORT", help_heading = CONNECTION_OPTIONS)]
    pub bootstrap: Option<String>,
    /// Client properties file, as for Kafka's tools
    #[arg(long, env = "WEIR_COMMAND_CONFIG", value_name = "FILE", help_heading = CONNECTION_OPTIONS)]
    pub command_config: Option<PathBuf>,
    /// Time-out of requests to the cluster in seconds. For the handler, see --call-timeout
    #[arg(long, value_name = "SECONDS", help_heading = CONNECTION_OPTIONS)]
    pub timeout: Option<u64>,
    /// The command that starts the handler's runtime, e.g. python -m awslambdaric app.handler
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

impl FunctionRunArgs {
    pub fn target(&self) -> Target {
        let (bootstrap, command_config) = (self.bootstrap.clone(), self.command_config.clone());
        Target { bootstrap, command_config, format: Format::Table, timeout: self.timeout }
    }
}
