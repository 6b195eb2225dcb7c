//! Formats the directories of a node, for `weir storage format` and at the first start of a container.
//!
//! ```text
//! <dir>/meta.properties                              version, cluster.id, node.id, directory.id
//! <dir>/__cluster_metadata-0/0...0-0...0.checkpoint  the initial voters, if this controller is one of them
//! ```
//!
//! A node that is the only voter needs no formatting: it creates its directories and a cluster id at start-up.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use controller::raft::types::{RaftId, Voter};
use host::{Fs, Host};
use metadata::Record;
use protocol::config::parse_directory_voters;
use protocol::{ClusterId, Uuid};
use storage::{LogDir, MetaProperties};

pub use self::error::FormatError;
use crate::Plan;
use crate::settings::FirstStart;

mod error;
mod first_users;

/// Which controllers are the initial voters.
#[derive(PartialEq, Eq)]
pub enum FirstVoters {
    /// The settings determine them.
    Configured,
    /// `--standalone`
    Standalone,
    /// `--initial-controllers`
    Listed(String),
    /// `--no-initial-controllers`
    Others,
}

/// Formats a new controller in a container, if its variables define initial voters or users.
pub(crate) async fn at_first_start(
    host: &Host,
    plan: &Plan,
    cluster_id: Option<ClusterId>,
    FirstStart { initial_controllers, scram_users, .. }: FirstStart,
) -> Result<(), FormatError> {
    if plan.controller().is_none() || initial_controllers.is_none() && scram_users.is_empty() {
        return Ok(());
    }
    let own = format!("{}@", plan.node_id());
    let initial_controllers =
        initial_controllers.filter(|all| all.split(',').any(|it| it.trim().starts_with(&own)));
    let quorum = match initial_controllers {
        Some(text) => FirstQuorum::new(host, plan, &FirstVoters::Listed(text))?,
        None => None,
    };
    let users = scram_users.iter();
    let records = users
        .filter_map(|(mechanism, name, password)| first_users::of_password(host, mechanism, name, password));
    let first = First { quorum, records: records.collect() };
    let is_alone =
        plan.controller().is_some_and(|it| it.voters.len() <= 1 && it.joining.bootstrap_servers.is_empty());
    let random = || is_alone.then(|| ClusterId::from(random_id(host).to_string().as_str()));
    let cluster_id = cluster_id.or_else(random).ok_or(FormatError::NoClusterId)?;
    directories(host, plan, cluster_id, true, first).await.map(drop)
}

/// A random id without a leading dash, which would be parsed as a command-line option.
pub fn random_id(host: &Host) -> Uuid {
    loop {
        let id = Uuid::from_random(|| host.entropy().u128());
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

/// None if the directory is not formatted.
pub async fn read(host: &Host, dir: &Path) -> Result<Option<MetaProperties>, FormatError> {
    let path = dir.to_owned();
    let read = host.disk(dir).run_slow(move |fs| MetaProperties::read(fs, &path)).await;
    read?.map_err(FormatError::from)
}

/// The initial voters and the id of this node's metadata directory.
struct FirstQuorum {
    metadata_dir: PathBuf,
    directory_id: Uuid,
    voters: BTreeMap<RaftId, Voter>,
}

impl FirstQuorum {
    fn new(host: &Host, plan: &Plan, first: &FirstVoters) -> Result<Option<FirstQuorum>, FormatError> {
        let has_quorum_option = *first != FirstVoters::Configured;
        let Some(controller) = plan.controller() else {
            let is_founder = matches!(first, FirstVoters::Standalone | FirstVoters::Listed(_));
            let refused = FormatError::NotController;
            return if is_founder { Err(refused) } else { Ok(None) };
        };
        if !controller.voters.is_empty() && has_quorum_option {
            return Err(FormatError::StaticVoters);
        }
        let is_alone = controller.joining.bootstrap_servers.is_empty();
        if *first == FirstVoters::Others && is_alone {
            return Err(FormatError::NoBootstrapServers);
        }
        if controller.voters.is_empty() && !has_quorum_option && !is_alone {
            return Err(FormatError::NoQuorumOption);
        }
        let voter = |node, address, directory| (RaftId { node, directory }, Voter { address });
        let voters: BTreeMap<RaftId, Voter> = match first {
            FirstVoters::Listed(text) => {
                let voters = parse_directory_voters("--initial-controllers", text)?;
                voters.into_iter().map(|(node, address, directory)| voter(node, address, directory)).collect()
            }
            FirstVoters::Standalone => {
                let address = controller.joining.advertised_address.clone();
                let address = address.ok_or(FormatError::NoListener)?;
                BTreeMap::from([voter(plan.node_id(), address, random_id(host))])
            }
            FirstVoters::Configured | FirstVoters::Others => return Ok(None),
        };
        let own: Vec<Uuid> =
            voters.keys().filter(|id| id.node == plan.node_id()).map(|id| id.directory).collect();
        let nodes: BTreeSet<i32> = voters.keys().map(|id| id.node).collect();
        let metadata_dir = controller.metadata_dir.clone();
        match own[..] {
            _ if nodes.len() < voters.len() => Err(FormatError::RepeatedVoter),
            [directory_id] => Ok(Some(FirstQuorum { metadata_dir, directory_id, voters })),
            _ => Err(FormatError::NotListed(plan.node_id())),
        }
    }
}

/// The initial voters and metadata records of a cluster.
pub struct First {
    quorum: Option<FirstQuorum>,
    records: Vec<Record>,
}

impl First {
    /// `scram_users` has the values of `--add-scram`.
    pub fn new(
        host: &Host,
        plan: &Plan,
        voters: &FirstVoters,
        scram_users: &[String],
    ) -> Result<First, FormatError> {
        let quorum = FirstQuorum::new(host, plan, voters)?;
        Ok(First { quorum, records: scram_records(host, scram_users)? })
    }
}

/// The records for the values of `--add-scram`.
pub(crate) fn scram_records(host: &Host, scram_users: &[String]) -> Result<Vec<Record>, FormatError> {
    scram_users.iter().map(|text| first_users::record(host, text)).collect()
}

/// Checks all directories before it formats any. Returns those that it has formatted, with their ids.
pub async fn directories(
    host: &Host,
    plan: &Plan,
    cluster_id: ClusterId,
    ignore_formatted: bool,
    first: First,
) -> Result<Vec<(PathBuf, Uuid)>, FormatError> {
    let node_id = plan.node_id();
    let cluster_id = cluster_id.to_string();
    for dir in plan.directories() {
        // Containers format at each start.
        let path = dir.clone();
        let repair = move |fs: &Fs| {
            MetaProperties::repair(fs, &path, node_id);
            if fs.exists(&controller::format::store_dir(&path)) {
                MetaProperties::restore(fs, &path, node_id);
            }
        };
        host.disk(&dir).run_slow(repair).await?;
    }
    let mut formatted = Vec::new();
    for dir in unformatted(host, plan, &cluster_id, ignore_formatted).await? {
        let founder = first.quorum.as_ref().filter(|quorum| quorum.metadata_dir == dir);
        let directory_id = founder.map_or_else(|| random_id(host), |founder| founder.directory_id);
        let (path, cluster_id) = (dir.clone(), cluster_id.clone());
        let (voters, now_ms) = (founder.map(|founder| founder.voters.clone()), host.clock().wall_ms());
        let has_log = plan.controller().is_some_and(|controller| controller.metadata_dir == dir);
        let records = if has_log { first.records.clone() } else { Vec::new() };
        let made = move |fs: &Fs| -> Result<(), FormatError> {
            // Write these before meta.properties, so that the directory never appears to be formatted as an observer.
            if let Some(voters) = voters {
                let written = controller::format::write_first_voters(fs, &path, &voters, now_ms);
                written.map_err(|error| FormatError::Write { path: path.clone(), error })?;
            }
            if !records.is_empty() {
                let written = controller::format::write_first_records(fs, &path, &records, now_ms);
                written.map_err(|error| FormatError::Write { path: path.clone(), error })?;
            }
            LogDir::open(fs, &path, &cluster_id, node_id, directory_id).map(drop).map_err(FormatError::from)
        };
        host.disk(&dir).run_slow(made).await??;
        formatted.push((dir, directory_id));
    }
    Ok(formatted)
}

/// The directories that `directories` would format. It checks the others, and changes nothing.
pub async fn unformatted(
    host: &Host,
    plan: &Plan,
    cluster_id: &str,
    ignore_formatted: bool,
) -> Result<Vec<PathBuf>, FormatError> {
    let mut new = Vec::new();
    for dir in plan.directories() {
        let Some(found) = read(host, &dir).await? else {
            new.push(dir);
            continue;
        };
        found.check(&dir, cluster_id, plan.node_id())?;
        if !ignore_formatted {
            return Err(FormatError::Formatted(dir));
        }
    }
    Ok(new)
}
