//! Options of `weir function`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{RegistryOption, Target, values};

#[derive(Debug, Args)]
pub struct FunctionArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: FunctionCommand,
}

#[derive(Debug, Subcommand)]
pub enum FunctionCommand {
    /// List the functions of `weir function run` and the mappings of the cluster, with their calls and errors
    List,
    /// Show the state, the calls and the last error of a function
    Describe {
        /// Name or group of the function
        name: String,
    },
    /// Start a Lambda handler and call it with the records of topics, until a signal. To let the cluster call a URL
    /// instead, use `weir delivery create --to lambda+URL`
    #[command(visible_alias = "create")]
    Run(Box<FunctionRunArgs>),
}

#[derive(Debug, Args)]
pub struct FunctionRunArgs {
    /// Name of the function: letters, digits, - and _
    pub name: String,
    /// Topic to read; may be repeated
    #[arg(long = "topic", value_name = "TOPIC", required = true, value_delimiter = ',')]
    pub topics: Vec<String>,
    /// Group whose members share the records. Default: the name of the function
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub group: Option<String>,
    /// Where a group without offsets starts: earliest, latest, an offset, last:10, an age (1h), or a time
    /// (2026-11-24T10:00:00Z)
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
    /// Decode these parts of each record with the schema registry, for the filter and the handler
    #[arg(long, value_name = "PART", value_parser = ["value", "key", "all"], num_args = 0..=1)]
    #[arg(default_missing_value = "value")]
    pub decode: Option<String>,
    /// Pass the decoded parts as JSON, or as their bytes without the schema id. Default: json
    #[arg(long, value_name = "FORMAT", value_parser = ["json", "source"], requires = "decode")]
    pub decode_format: Option<String>,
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
    /// The ARN that the handler sees. It also sets the region. Default: one with the region of your AWS settings
    #[arg(long, value_name = "ARN")]
    pub function_arn: Option<String>,
    /// A variable for the handler, such as TZ=Europe/Paris; may be repeated
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = variable)]
    pub variables: Vec<(String, String)>,
    /// Let all processes use the /tmp of this machine. Default: each has its own
    #[arg(long)]
    pub shared_tmp: bool,
    /// Memory for the waiting records of all partitions
    #[arg(long, value_name = "SIZE", default_value = "12MiB", value_parser = values::size, conflicts_with = "share")]
    pub batch_bytes: u64,
    /// Client properties file of another cluster that has the topic of --output-topic
    #[arg(long, value_name = "FILE", requires = "output_topic")]
    pub output_config: Option<PathBuf>,
    /// Write the records that the handler returns to this topic. They appear exactly once, except with --share or
    /// --output-config
    #[arg(long, value_name = "TOPIC")]
    pub output_topic: Option<String>,
    /// Check the options and the topics, without starting the handler or joining the group
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub registry: RegistryOption,
    /// The command that starts the handler's runtime, e.g. python -m awslambdaric app.handler
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
}

impl FunctionRunArgs {
    pub fn group_name(&self) -> &str {
        self.group.as_deref().unwrap_or(&self.name)
    }
}

fn variable(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) =
        text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
