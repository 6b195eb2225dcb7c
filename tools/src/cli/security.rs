//! Options of `weir security`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub struct SecurityArgs {
    #[command(subcommand)]
    pub command: SecurityCommand,
}

#[derive(Debug, Subcommand)]
pub enum SecurityCommand {
    /// Generate a certificate authority, and a certificate and configuration for each node and an administrator
    #[command(visible_alias = "create")]
    Init {
        /// Output directory. The nodes keep their data beside it in weir-data, or in /var/lib/weir if it is in /etc
        dir: PathBuf,
        /// Id, advertised host name and client port of a node; may be repeated. The controller and inter-broker
        /// listeners use the next two ports
        #[arg(long = "node", value_name = "ID@HOST[:PORT]", default_value = "1@localhost")]
        nodes: Vec<String>,
        /// Also serve the schema registry, with HTTPS on port 8081
        #[arg(long)]
        schema_registry: bool,
        /// Also serve the APIs of Kinesis, Firehose and MSK, with HTTPS on port 4567
        #[arg(long)]
        aws: bool,
        /// Also accept Kafka clients that use MSK's IAM authentication, with keys from `weir user key create`
        #[arg(long)]
        iam: bool,
        /// Only show the files that would be written
        #[arg(long)]
        dry_run: bool,
    },
    /// Issue or renew a certificate. A running node reloads its certificate without a restart
    Certificate {
        /// Directory that `weir security init` created
        dir: PathBuf,
        /// User name, or `node` for a node certificate
        name: String,
        /// Host name or IP address of the node; may be repeated
        #[arg(long = "host", value_name = "HOST")]
        hosts: Vec<String>,
        /// Output file. Default: DIR/NAME.pem
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
        /// Only show the files that would be written
        #[arg(long)]
        dry_run: bool,
    },
}
