//! Options of `weir produce` and `weir consume`.

use admin::position::Position;
use clap::{ArgGroup, Args, ValueEnum};

use super::{DecodeArgs, EncodeArgs, Target};
use crate::commands::consume::Template;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum InputFormat {
    /// Records with keys, headers, timestamps and partitions, as `weir consume -o json` prints them
    Json,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("keyed").args(["key", "key_separator", "tombstone", "input"]).multiple(true)))]
pub struct ProduceArgs {
    #[command(flatten)]
    pub target: Target,
    /// Topic to write to
    pub topic: String,
    /// Write to this partition. Default: by the hash of the key. Records without a key move to the next partition after
    /// about 256 KiB, or when the input pauses
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// Separator between key and value in each line, e.g. : or '\t'. A line without it is an error
    #[arg(short, long, value_name = "TEXT")]
    pub key_separator: Option<String>,
    /// Key of every record
    #[arg(long, value_name = "TEXT", conflicts_with = "key_separator")]
    pub key: Option<String>,
    /// Write a null value for --key. Without --key, each line is a key
    #[arg(long, alias = "null-value", conflicts_with_all = ["key_separator", "values"])]
    pub tombstone: bool,
    /// Write an empty value as a null value, which is a tombstone
    #[arg(short = 'Z', long)]
    pub empty_as_null: bool,
    /// Format of the input. Default: one value in each line
    #[arg(short, long, aliases = ["input-format", "format"], value_name = "FORMAT")]
    #[arg(conflicts_with_all = ["key", "key_separator", "tombstone", "empty_as_null"])]
    pub input: Option<InputFormat>,
    /// With --input: ignore the partitions of the records, and choose them by the keys
    #[arg(long, requires = "input", conflicts_with = "partition")]
    pub repartition: bool,
    /// Add this header to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    pub headers: Vec<String>,
    /// Compression type: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, default_value = "none")]
    pub compression: String,
    /// Required acknowledgements: all, 1 or 0
    #[arg(long, default_value = "all")]
    pub acks: String,
    /// Split at line feeds only; keep carriage returns and a byte-order mark in the record
    #[arg(long)]
    pub raw: bool,
    /// Produce this value instead of reading standard input; may be repeated
    #[arg(short, long = "value", value_name = "TEXT")]
    pub values: Vec<String>,
    #[command(flatten)]
    pub encoding: EncodeArgs,
}

#[derive(Debug, Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    pub target: Target,
    /// Topics to read
    #[arg(required = true, value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Read only this partition. Default: all
    #[arg(short, long)]
    pub partition: Option<i32>,
    /// Join this consumer group, continue at its committed offsets, and commit the printed records
    #[arg(short, long, value_name = "NAME", conflicts_with = "partition")]
    pub group: Option<String>,
    /// Join this share group, and accept the printed records
    #[arg(long, value_name = "NAME", conflicts_with_all = ["partition", "group", "read_committed"])]
    pub share: Option<String>,
    /// Start position: earliest, latest, an offset, last:10, an age (1h), a time (2026-11-24T10:00:00Z), or
    /// group:NAME. In a group, it applies only to partitions without an offset. A share group uses its
    /// share.auto.offset.reset instead if it already has members, or if the position is latest
    #[arg(short, long, value_name = "POSITION", default_value = "latest")]
    pub from: Position,
    /// Print each record in this form, e.g. '%k\t%v\n': %t topic, %p partition, %o offset, %k key, %v value, %K and %V
    /// their sizes (-1 for null), %h headers, %h{NAME} one header, %T timestamp in milliseconds, %d in UTC, %% percent
    #[arg(long = "format", value_name = "TEXT")]
    pub template: Option<Template>,
    /// Exit after this number of records; a KPL aggregate counts as one
    #[arg(short = 'n', long, value_name = "COUNT")]
    pub max: Option<u64>,
    /// Exit at the end offsets that the partitions had when the command started. In a group, exit when the whole group
    /// has reached them
    #[arg(short = 'e', long)]
    pub exit_at_end: bool,
    /// Do not show records of open and aborted transactions, like isolation.level=read_committed in --command-config
    #[arg(long)]
    pub read_committed: bool,
    /// Print the records inside each aggregate of the Kinesis Producer Library (KPL)
    #[arg(long)]
    pub unpack_kpl: bool,
    #[command(flatten)]
    pub decoding: DecodeArgs,
}
