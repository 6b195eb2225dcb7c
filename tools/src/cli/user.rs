//! Options of `weir user`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use protocol::scram::ScramMechanism;

use super::{Target, dry_run};

#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(flatten)]
    pub target: Target,
    #[command(subcommand)]
    pub command: UserCommand,
}

/// A SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Mechanism {
    #[value(name = "SCRAM-SHA-256", alias = "scram-sha-256")]
    Sha256,
    #[value(name = "SCRAM-SHA-512", alias = "scram-sha-512")]
    Sha512,
}

impl From<Mechanism> for ScramMechanism {
    fn from(mechanism: Mechanism) -> ScramMechanism {
        match mechanism {
            Mechanism::Sha256 => ScramMechanism::Sha256,
            Mechanism::Sha512 => ScramMechanism::Sha512,
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List SCRAM users
    List,
    /// Show the SCRAM mechanisms and the access keys of a user
    Describe {
        /// User name
        name: String,
    },
    /// Create a user that does not exist yet
    #[command(arg = dry_run())]
    Create(PasswordArgs),
    /// Create a user or change a password
    #[command(alias = "alter", arg = dry_run())]
    Set(PasswordArgs),
    /// Manage access keys for the AWS listener and for IAM authentication
    #[command(subcommand)]
    Key(KeyCommand),
    /// Delete the passwords and access keys of a user, and name the deliveries and ACLs that remain
    #[command(arg = dry_run())]
    Delete {
        /// User name
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// List access keys
    #[command(visible_alias = "describe")]
    List {
        /// Only those of this user, or the key with this id
        user: Option<String>,
    },
    /// Create an access key and print its secret
    #[command(arg = dry_run())]
    Create {
        /// User name
        user: String,
        /// Store an existing key with this id
        #[arg(long, requires = "secret_file")]
        id: Option<String>,
        /// Read the secret of that key from this file, or `-` for standard input
        #[arg(long, value_name = "FILE", requires = "id")]
        secret_file: Option<PathBuf>,
    },
    /// Delete an access key
    #[command(arg = dry_run())]
    Delete {
        /// Id of the key
        id: String,
    },
}

#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// User name
    pub name: String,
    /// Read the password from this file, or `-` for standard input. Default: generate a password and print it
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// SCRAM mechanism; may be repeated. Default: both
    #[arg(long = "mechanism", value_enum)]
    pub mechanisms: Vec<Mechanism>,
    /// SCRAM iterations, 4096 to 16384
    #[arg(long, default_value_t = admin::users::DEFAULT_ITERATIONS.get())]
    pub iterations: u32,
}
