//! The commands of a pair of clusters.
//!
//! A command connects to one cluster, whose brokers relay calls to the other. It keeps no state: each step is a
//! conditional change in one cluster, and a repeated command continues from the stored phases.

mod creation;
mod failing_over;
mod progress;
mod rejoining;
mod side;
mod switching;

use metadata::pair::Pair;
use metadata::pair::calls::{Failure, Report};

use self::side::Side;
use crate::{AdminError, Client, ErrorKind};

pub use creation::{Link, create, dissolve};
pub(super) use failing_over::cut_copies;
pub use failing_over::failover;
pub use rejoining::rejoin;
pub use switching::switchover;

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The name of the mirror.
    pub name: String,
    /// Without it, the command only checks and reports.
    pub executes: bool,
    /// Fails over despite objections.
    pub force: bool,
    /// Refuses a switchover unless the drill finds the settings of both clusters equal.
    pub compares_settings: bool,
    /// Fails over to a point at which every transaction is whole.
    pub whole_transactions: bool,
    /// A deliberate bug for the simulation: a switchover does not wait for the last records.
    pub skips_catching_up: bool,
}

/// The result of a command, or the expected one of a preview.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The id of the cluster.
    pub primary: String,
    pub promotion: u32,
    /// False if there was nothing to do.
    pub is_changed: bool,
    /// How long a switchover kept producers waiting.
    pub rejected_ms: u64,
    pub notes: Vec<String>,
}

impl Outcome {
    fn changed(primary: &Pair, notes: Vec<String>) -> Outcome {
        let promotion = primary.promotion;
        Outcome { primary: primary.cluster.clone(), promotion, is_changed: true, rejected_ms: 0, notes }
    }

    fn unchanged(primary: &Pair, note: &str) -> Outcome {
        Outcome { is_changed: false, ..Outcome::changed(primary, vec![note.to_owned()]) }
    }
}

impl From<Failure> for AdminError {
    fn from(failure: Failure) -> AdminError {
        let kind = match failure {
            Failure::Denied(_) => ErrorKind::Forbidden,
            Failure::Refused(_) | Failure::Outdated => ErrorKind::Conflict,
            Failure::Unavailable(_) => ErrorKind::Unavailable,
            Failure::WrongCluster { .. } => ErrorKind::NotFound,
            Failure::Unsupported => ErrorKind::Unsupported,
        };
        AdminError::new(kind, failure.to_string())
    }
}

fn conflict(message: impl Into<String>) -> AdminError {
    AdminError::new(ErrorKind::Conflict, message)
}

/// The state of this cluster, as one of its brokers knows it.
pub async fn status(client: &Client) -> Result<Report, AdminError> {
    Side::own(client).status().await
}

pub async fn partner_status(client: &Client) -> Result<Report, AdminError> {
    Side::partner(client).status().await
}

/// The pair, if this is its mirror. Ordinary mirrors also work with earlier releases, and without DESCRIBE.
pub async fn of_mirror(client: &Client, name: &str) -> Result<Option<Pair>, AdminError> {
    match status(client).await {
        Ok(report) => Ok(report.pair.filter(|pair| pair.mirror == name)),
        Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Forbidden) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Rejects the commands of a migration for the mirror of a pair.
pub async fn check_ordinary(client: &Client, name: &str) -> Result<(), AdminError> {
    match of_mirror(client, name).await? {
        Some(_) => Err(conflict(format!("mirror {name} belongs to a pair"))
            .with_advice("; use `weir mirror switchover` or `weir mirror failover`")),
        None => Ok(()),
    }
}
