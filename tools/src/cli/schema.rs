//! Options of `weir schema`, and those of `weir produce` and `weir consume` that use a schema registry.

use std::path::PathBuf;

use admin::registry::{Version, VersionName};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand};
use schemas::compatibility::Level;
use schemas::framing::SchemaId;
use schemas::{Format, Guid};

use super::{Target, dry_run};

#[derive(Debug, Args)]
pub struct SchemaArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(flatten)]
    pub registry: RegistryOption,
    #[command(subcommand)]
    pub command: SchemaCommand,
}

#[derive(Debug, Args)]
pub struct RegistryOption {
    /// URL of the schema registry. Default: schema.registry.url of --command-config, or the registry of the cluster
    #[arg(long = "registry", global = true, env = "WEIR_SCHEMA_REGISTRY", hide_env_values = true)]
    #[arg(id = "registry", value_name = "URL", display_order = super::AFTER_OWN_OPTIONS - 1)]
    pub url: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List subjects
    List {
        /// Only subjects that start with this text
        #[arg(long, value_name = "TEXT")]
        prefix: Option<String>,
        /// Include soft-deleted subjects
        #[arg(long)]
        deleted: bool,
    },
    /// List the versions of a subject
    Versions {
        /// Subject name
        subject: String,
        /// Include soft-deleted versions
        #[arg(long)]
        deleted: bool,
    },
    /// Print a schema
    #[command(group(ArgGroup::new("selection").args(["subject", "id"]).multiple(true).required(true)))]
    #[command(name = "describe", alias = "show")]
    Show {
        /// Subject name, or SUBJECT@VERSION. With --id, it only selects the context
        subject: Option<String>,
        /// Version number, also of a soft-deleted version
        #[arg(long, default_value = "latest")]
        version: Version,
        /// Schema id or GUID
        #[arg(long, value_parser = schema_id, conflicts_with = "version")]
        id: Option<SchemaId>,
    },
    /// Register a schema as the next version of a subject
    #[command(name = "create", alias = "register", arg = dry_run())]
    Register(SchemaFileArgs),
    /// Check whether a schema is compatible with a subject, and fail if it is not
    Check {
        #[command(flatten)]
        schema: SchemaFileArgs,
        /// Compare with this version only. Default: the versions that the compatibility level selects
        #[arg(long)]
        version: Option<Version>,
    },
    /// Show the differences between two versions, or between a version and a file
    Diff {
        /// Subject name
        subject: String,
        /// Old version. Default: the one before the latest, or with --file the latest
        old: Option<Version>,
        /// New version
        #[arg(default_value = "latest", conflicts_with = "file")]
        new: Version,
        /// Compare with this schema file, or `-` for standard input
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Delete a subject or one of its versions. Its records can still be decoded
    #[command(arg = dry_run())]
    Delete {
        /// Subject name, or SUBJECT@VERSION
        subject: String,
        /// Delete only this version
        #[arg(long)]
        version: Option<Version>,
        /// Delete permanently. Records with these schemas may become unreadable
        #[arg(long)]
        permanent: bool,
    },
    /// Show or change the compatibility level
    #[command(arg = dry_run())]
    Compatibility {
        /// Subject name. Default: the global level
        subject: Option<String>,
        /// New level
        #[arg(long, value_name = "LEVEL", value_parser = level(), ignore_case = true)]
        set: Option<Level>,
        /// Delete the subject's own config, so that the global one applies
        #[arg(long, requires = "subject", conflicts_with = "set")]
        reset: bool,
    },
    /// Show or change the mode, which decides whether the registry accepts changes
    #[command(arg = dry_run())]
    Mode {
        /// Subject name. Default: the global mode
        subject: Option<String>,
        /// New mode
        #[arg(long, value_name = "MODE", ignore_case = true)]
        #[arg(value_parser = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"])]
        set: Option<String>,
        /// Allow the mode IMPORT although schemas exist
        #[arg(long, requires = "set")]
        force: bool,
        /// Delete the subject's own mode, so that the global one applies
        #[arg(long, requires = "subject", conflicts_with = "set")]
        reset: bool,
    },
    /// Copy another registry, with all ids and version numbers
    Import(SchemaImportArgs),
}

#[derive(Debug, Args)]
pub struct SchemaFileArgs {
    /// Subject name, such as orders-value for the values of the topic orders
    pub subject: String,
    /// Schema file, or `-` for standard input
    pub file: PathBuf,
    /// Schema format. Default: by the extension .avsc, .proto or .json. A .json file with an Avro record, enum or fixed
    /// type is read as Avro
    #[arg(long = "format", value_name = "FORMAT", value_parser = format(), ignore_case = true)]
    pub schema_format: Option<Format>,
    /// A schema that this one uses under the type name, import path or $ref NAME; may be repeated. The default version
    /// is the latest
    #[arg(long = "reference", value_name = "NAME=SUBJECT[@VERSION]", value_parser = VersionName::parse_reference)]
    pub references: Vec<(String, VersionName)>,
    /// Ignore differences in order and spelling that do not change the meaning
    #[arg(long)]
    pub normalize: bool,
}

#[derive(Debug, Args)]
pub struct SchemaImportArgs {
    /// URL of the registry to copy
    #[arg(value_name = "URL")]
    pub source: String,
    /// Properties file for the source: basic.auth.user.info, bearer.auth.token, ssl.* or schema.registry.ssl.*
    #[arg(long, value_name = "FILE")]
    pub source_config: Option<PathBuf>,
    /// Only show what would be copied, and any conflicts
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("encoded").multiple(true)))]
#[command(group(ArgGroup::new("encoded_values").args(["encode", "value_schema"]).multiple(true)))]
#[command(group(ArgGroup::new("encoded_keys").args(["encode_keys", "key_schema"]).multiple(true)))]
#[command(group(ArgGroup::new("with_schemas").multiple(true)
    .args(["encode", "encode_keys", "value_schema", "key_schema", "input"])))]
pub struct EncodeArgs {
    /// Read values as JSON, and encode them with the latest schema of the subject TOPIC-value
    #[arg(long, group = "encoded")]
    pub encode: bool,
    /// Read keys as JSON, and encode them with the latest schema of the subject TOPIC-key
    #[arg(long, group = "encoded", requires = "keyed")]
    pub encode_keys: bool,
    /// Like --encode, with another subject or version
    #[arg(long, group = "encoded", value_name = "SUBJECT[@VERSION]", value_parser = VersionName::parse)]
    pub value_schema: Option<VersionName>,
    /// Like --encode-keys, with another subject or version
    #[arg(long, group = "encoded", value_name = "SUBJECT[@VERSION]", value_parser = VersionName::parse)]
    #[arg(requires = "keyed")]
    pub key_schema: Option<VersionName>,
    /// Protobuf message of the values. Default: the first of the schema
    #[arg(long, value_name = "NAME", requires = "encoded_values")]
    pub value_message: Option<String>,
    /// Protobuf message of the keys. Default: the first of the schema
    #[arg(long, value_name = "NAME", requires = "encoded_keys")]
    pub key_message: Option<String>,
    /// Put the schema's GUID into a record header, instead of its id in front of the data
    #[arg(long, requires = "encoded")]
    pub schema_header: bool,
    /// Read strings for Avro bytes as in Avro's JSON encoding, even if they start with 0x
    #[arg(long, requires = "with_schemas")]
    pub exact: bool,
    #[command(flatten)]
    pub registry: RegistryOption,
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("decoded").multiple(true)))]
pub struct DecodeArgs {
    /// Decode values with their schemas from the registry, and print them as JSON
    #[arg(long, group = "decoded")]
    pub decode: bool,
    /// Decode keys too, or only keys. Needs `--output json` or --format, which print them
    #[arg(long, group = "decoded")]
    pub decode_keys: bool,
    /// Print the standard JSON encoding of Avro and Protobuf, instead of readable dates, decimals and unions
    #[arg(long, requires = "decoded")]
    pub exact: bool,
    /// Print data that cannot be decoded as it is. Default: stop with an error
    #[arg(long, requires = "decoded")]
    pub allow_undecodable: bool,
    #[command(flatten)]
    pub registry: RegistryOption,
}

pub(crate) fn schema_id(text: &str) -> Result<SchemaId, &'static str> {
    let number = text.parse().ok().map(SchemaId::Number);
    number.or(Guid::parse(text).map(SchemaId::Guid)).ok_or("expected a number or a GUID")
}

fn level() -> impl TypedValueParser<Value = Level> {
    PossibleValuesParser::new(Level::ALL.map(Level::name))
        .map(|name| Level::from_name(&name).expect("clap has checked the name"))
}

fn format() -> impl TypedValueParser<Value = Format> {
    PossibleValuesParser::new(["avro", "protobuf", "json"])
        .map(|name| Format::from_name(&name).expect("clap has checked the name"))
}
