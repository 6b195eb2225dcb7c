//! Options of `weir config`.

use admin::configs::EntityKind;
use clap::{Args, Subcommand, ValueEnum};

use super::Target;

#[derive(Debug, Args)]
pub struct ConfigArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: ConfigCommand,
}

/// The types of entities that have configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EntityArg {
    #[value(alias = "topics")]
    Topic,
    /// A broker id, or `default` for the cluster-wide defaults
    #[value(alias = "brokers")]
    Broker,
    /// A broker id; its log levels last until it restarts
    #[value(alias = "broker-loggers")]
    BrokerLogger,
    #[value(alias = "groups")]
    Group,
    ClientMetrics,
    #[value(alias = "mirrors")]
    Mirror,
}

impl From<EntityArg> for EntityKind {
    fn from(arg: EntityArg) -> EntityKind {
        match arg {
            EntityArg::Topic => EntityKind::Topic,
            EntityArg::Broker => EntityKind::Broker,
            EntityArg::BrokerLogger => EntityKind::BrokerLogger,
            EntityArg::Group => EntityKind::Group,
            EntityArg::ClientMetrics => EntityKind::ClientMetrics,
            EntityArg::Mirror => EntityKind::Mirror,
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Show the configs that are set, and their sources
    #[command(visible_alias = "list")]
    Describe {
        /// Type of the entity
        kind: EntityArg,
        /// Name of the entity; for a broker, its id or `default`. Default: all entities of the type
        name: Option<String>,
        /// Include configs that have their default value
        #[arg(short, long)]
        all: bool,
        /// Only this config; may be repeated
        #[arg(short, long = "config", value_name = "NAME")]
        configs: Vec<String>,
    },
    /// Set configs; `name+=item` and `name-=item` change a list
    #[command(visible_alias = "create", alias = "alter")]
    Set {
        /// Type of the entity
        kind: EntityArg,
        /// Name of the entity; for a broker, its id or `default`
        name: String,
        /// Configs to set. Times and sizes may have a unit: retention.ms=7d
        #[arg(required = true, value_name = "NAME=VALUE")]
        configs: Vec<String>,
        /// Also change a topic that a service of Weir owns
        #[arg(long)]
        force: bool,
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// Delete configs, restoring their defaults
    Delete {
        /// Type of the entity
        kind: EntityArg,
        /// Name of the entity; for a broker, its id or `default`
        name: String,
        /// Configs to delete
        #[arg(required = true, value_name = "CONFIG")]
        configs: Vec<String>,
        /// Also change a topic that a service of Weir owns
        #[arg(long)]
        force: bool,
        /// Validate the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
}
