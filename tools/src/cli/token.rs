//! Options of `weir token`.

use clap::{Args, Subcommand};

use super::{Target, dry_run, values};

#[derive(Debug, Args)]
pub struct TokenArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: TokenCommand,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// List your own tokens and those that you have permission to describe
    #[command(visible_alias = "describe")]
    List {
        /// Only tokens of this owner; may be repeated
        #[arg(long = "owner", value_name = "PRINCIPAL")]
        owners: Vec<String>,
    },
    /// Create a token that lets a client authenticate as the token's owner
    #[command(arg = dry_run())]
    Create {
        /// Owner of the token. Default: the authenticated user
        #[arg(long, value_name = "PRINCIPAL")]
        owner: Option<String>,
        /// Another principal that may renew the token; may be repeated
        #[arg(long = "renewer", value_name = "PRINCIPAL")]
        renewers: Vec<String>,
        /// Maximum lifetime including renewals, e.g. 7d or PT12H. Default: the cluster's setting
        #[arg(long, value_name = "DURATION", value_parser = values::duration_ms)]
        lifetime: Option<i64>,
    },
    /// Renew a token
    #[command(arg = dry_run())]
    Renew {
        /// HMAC of the token, as shown by `weir token create`
        hmac: String,
        /// Time from now until the token expires, e.g. 12h. Default: the cluster's setting
        #[arg(long = "for", value_name = "DURATION", value_parser = values::duration_ms)]
        period: Option<i64>,
    },
    /// Expire a token immediately
    #[command(name = "delete", alias = "expire", arg = dry_run())]
    Expire {
        /// HMAC of the token, as shown by `weir token create`
        hmac: String,
    },
}
