//! Options of `weir quota`.

use clap::{Args, Subcommand};

use super::{Target, dry_run};

#[derive(Debug, Args)]
pub struct QuotaArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: QuotaCommand,
}

/// The entity that a quota applies to: a user, a client id, both, an IP address or a topic.
#[derive(Clone, Debug, Args)]
pub struct QuotaEntity {
    /// User that the quota applies to
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// The default for users without their own quota
    #[arg(long, conflicts_with = "user")]
    pub user_default: bool,
    /// Client id that the quota applies to
    #[arg(long, value_name = "ID")]
    pub client_id: Option<String>,
    /// The default for client ids without their own quota
    #[arg(long, conflicts_with = "client_id")]
    pub client_id_default: bool,
    /// IP address that the quota applies to
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["user", "user_default", "client_id", "client_id_default"])]
    pub ip: Option<String>,
    /// The default for IP addresses without their own quota
    #[arg(long, conflicts_with_all = ["ip", "user", "user_default", "client_id", "client_id_default"])]
    pub ip_default: bool,
    /// Topic that the quota applies to, for all its producers or consumers
    #[arg(long, value_name = "TOPIC", conflicts_with_all = ["ip", "ip_default", "user", "user_default", "client_id", "client_id_default"])]
    pub topic: Option<String>,
    /// The default for topics without their own quota
    #[arg(long, conflicts_with_all = ["topic", "ip", "ip_default", "user", "user_default", "client_id", "client_id_default"])]
    pub topic_default: bool,
}

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Show all quotas
    List,
    /// Show the quotas of a user, a client id, an IP address or a topic
    Describe(QuotaEntity),
    /// Set quotas
    #[command(visible_alias = "create", alias = "alter", arg = dry_run())]
    Set {
        #[command(flatten)]
        entity: QuotaEntity,
        /// Quotas to set, e.g. producer_byte_rate or consumer_byte_rate. These two apply to each broker; with the
        /// prefix cluster_ they apply to the whole cluster
        #[arg(required = true, value_name = "NAME=VALUE")]
        quotas: Vec<String>,
    },
    /// Delete quotas
    #[command(arg = dry_run())]
    Delete {
        #[command(flatten)]
        entity: QuotaEntity,
        /// Quotas to delete
        #[arg(required = true, value_name = "NAME")]
        quotas: Vec<String>,
    },
}
