//! Options of `weir delivery`.

use std::path::PathBuf;

use admin::deliveries::TRIAL_ROWS_MAX;
use clap::{Args, Subcommand};

use super::{DryRunByDefault, Target, dry_run, values};
use crate::commands::delivery::import;

#[derive(Debug, Args)]
pub struct DeliveryArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: DeliveryCommand,
}

#[derive(Debug, Subcommand)]
pub enum DeliveryCommand {
    /// Test a destination, and start delivering topics to it
    Create(DeliveryDefinitionArgs),
    /// List deliveries with their states, owners and problems
    List,
    /// Show the state, progress, errors, settings and tasks of a delivery
    Describe {
        /// Name of the delivery
        name: String,
    },
    /// Print the settings of a delivery as a file for `weir delivery apply --file`
    Export {
        /// Name of the delivery
        name: String,
    },
    /// Change some settings of a delivery. Changing the source or the destination needs its secrets again. If you are
    /// neither its owner nor an administrator, a change other than --interval, --batch-bytes or --tasks needs --owner
    Alter {
        #[command(flatten)]
        definition: DeliveryDefinitionArgs,
        /// Delete a setting or a secret; may be repeated
        #[arg(long, value_name = "NAME")]
        unset: Vec<String>,
        /// Also start again at --from. A change of --topic needs this
        #[arg(long, requires = "from")]
        reset: bool,
    },
    /// Create a delivery, or replace all its settings and secrets; safe to repeat. It never resets or resumes one
    Apply(DeliveryDefinitionArgs),
    /// Pause a delivery. It keeps its offsets
    #[command(arg = dry_run())]
    Pause {
        /// Name of the delivery
        name: String,
    },
    /// Resume a paused or restored delivery
    #[command(arg = dry_run())]
    Resume {
        /// Name of the delivery
        name: String,
    },
    /// Start a delivery again at another position, which repeats or skips records (a dry run without --execute)
    Reset {
        /// Name of the delivery
        name: String,
        /// New position: earliest, latest, an offset, last:10, an age (1h), a time (2026-11-24T10:00:00Z), or
        /// group:NAME
        #[arg(long, value_name = "POSITION")]
        from: String,
        /// Reset the delivery
        #[arg(long)]
        execute: bool,
        #[command(flatten)]
        preview: DryRunByDefault,
    },
    /// Deliver the dead letters that have not been sent again yet, and wait for the end
    #[command(arg = dry_run())]
    Resend {
        /// Name of the delivery
        name: String,
        /// Stop a resend that is in progress
        #[arg(long)]
        cancel: bool,
    },
    /// Mark the waiting dead letters as handled, without delivering them. They stay in their topic. This also ends
    /// the problem of values in the overflow column
    #[command(arg = dry_run())]
    Dismiss {
        /// Name of the delivery
        name: String,
    },
    /// Make dead letters of the rejected records at which a delivery has stopped, so that it continues
    #[command(arg = dry_run())]
    Skip {
        /// Name of the delivery
        name: String,
        /// Only this record; may be repeated
        #[arg(long = "record", value_name = "TOPIC:PARTITION:OFFSET")]
        records: Vec<String>,
    },
    /// Translate the JSON of a Kafka Connect sink connector to a definition
    Import(import::Args),
    /// Delete a delivery and its offsets. The delivered data and the dead-letter topic remain
    #[command(arg = dry_run())]
    Delete {
        /// Name of the delivery
        name: String,
    },
    /// Run the tasks of deliveries in this process, until a signal. It must connect to the inter-broker listener, as a
    /// user with ClusterAction on the cluster
    Worker(DeliveryWorkerArgs),
}

#[derive(Debug, Args)]
pub struct DeliveryWorkerArgs {
    /// Name in the status of tasks. Default: the host name and the process id
    #[arg(long)]
    pub name: Option<String>,
    /// Number of threads. Default: the number of cores
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub threads: Option<u16>,
    /// Memory for batches. Each task reserves 4 MiB, and takes more while records wait
    #[arg(long, value_name = "SIZE", value_parser = values::size, default_value = "2GiB")]
    pub memory_bytes: u64,
    /// Directory with the files of granted credentials
    #[arg(long, value_name = "DIR")]
    pub credentials_dir: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct DeliveryDefinitionArgs {
    /// Name of the delivery: letters, digits, - and _
    pub name: String,
    /// Topic to read
    #[arg(long)]
    pub topic: Option<String>,
    /// Read all topics whose whole name matches this regular expression, also future ones
    #[arg(long, value_name = "REGEX", conflicts_with = "topic")]
    pub topic_pattern: Option<String>,
    /// URL of the destination, e.g. s3://lake/clicks. docs/guides/deliveries.md lists the kinds
    #[arg(long, value_name = "URL")]
    pub to: Option<String>,
    /// Table to write. It may contain !{topic}, !{topic:N} for a group of the pattern, or !{field:PATH}
    #[arg(long, value_name = "NAME")]
    pub table: Option<String>,
    /// How records change a table or an index: append, upsert or debezium. Default: append
    #[arg(long)]
    pub mode: Option<String>,
    /// Types of columns, e.g. 'total:double, payload:json'
    #[arg(long, value_name = "NAME:TYPE,...")]
    pub column_types: Option<String>,
    /// Parts of a record that become columns, e.g. 'key, offset, timestamp:at'
    #[arg(long, value_name = "PART,...")]
    pub metadata_columns: Option<String>,
    /// What a rejected record causes: dead-letter or stop. Default: dead-letter for appends, otherwise stop
    #[arg(long, value_name = "POLICY")]
    pub on_reject: Option<String>,
    /// Format of objects: json, raw or parquet. Splunk and Firehose endpoints accept json or raw. Default: json, or raw
    /// with protocol=firehose
    #[arg(long = "format", value_name = "FORMAT")]
    pub data_format: Option<String>,
    /// How long a batch waits after its first record, from 1s to 1h. Default: 60s
    #[arg(long, value_name = "DURATION")]
    pub interval: Option<String>,
    /// Where a new or reset delivery starts: earliest, latest, an age (1h), a time (2026-11-24T10:00:00Z), an
    /// offset, last:10, or group:NAME for the offsets of a consumer group. Default: latest
    #[arg(long, value_name = "POSITION")]
    pub from: Option<String>,
    /// A jq expression that filters and reshapes the values, or @FILE
    #[arg(long, value_name = "EXPRESSION")]
    pub jq: Option<String>,
    /// A function that changes the values first, as in Firehose: lambda+URL or function+URL
    #[arg(long, value_name = "URL")]
    pub transform: Option<String>,
    /// Number of tasks, which share the partitions. Default: 1
    #[arg(long, value_name = "COUNT")]
    pub tasks: Option<u32>,
    /// Size at which a batch is written before its interval ends. Default: 32MiB
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    pub batch_bytes: Option<u64>,
    /// Topic for records that cannot be delivered. Default: NAME.dead-letters
    #[arg(long, value_name = "TOPIC")]
    pub dead_letter_topic: Option<String>,
    /// User whose permissions the delivery has, e.g. User:alice. Only administrators can name another user
    #[arg(long, value_name = "PRINCIPAL")]
    pub owner: Option<String>,
    /// Use the credentials that the operator has granted under this name
    #[arg(long, value_name = "NAME")]
    pub credentials: Option<String>,
    /// Any setting that is not a secret, e.g. compression=zstd; may be repeated
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub set: Vec<String>,
    /// The setting secret.NAME, from a file (password=@FILE), standard input (password=@-) or a variable
    /// (password=env:VARIABLE); may be repeated
    #[arg(long = "secret", value_name = "NAME=SOURCE")]
    pub secrets: Vec<String>,
    /// A properties file with settings and secrets, or `-` for standard input. Options override it
    #[arg(long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Store the settings even if the destination fails its test or the delivery cannot run yet
    #[arg(long)]
    pub force: bool,
    /// Only test the destination, and show the rows, columns and rejections that the first records would give
    #[arg(long)]
    pub dry_run: bool,
    /// With --dry-run: the number of records to read
    #[arg(long, value_name = "COUNT", default_value_t = 10, requires = "dry_run")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=TRIAL_ROWS_MAX as i64))]
    pub rows: u16,
}
