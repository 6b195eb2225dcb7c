//! Lets a controller whose store is damaged or missing start without it, and copy the metadata from the other voters.
//!
//! **Invariant:** it returns with a new directory id, so the votes and acknowledgements that it has forgotten stay those
//! of another voter. The store is set aside, and only while a majority of the voters runs with its own.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use protocol::config::address_of;
use protocol::ids::METADATA_TOPIC;
use protocol::messages::DescribeQuorumRequest;
use protocol::messages::describe_quorum_request::TopicData;
use protocol::{ClusterId, Uuid};

use crate::format::{self, Wanted};
use crate::peer::{Peer, PeerAccess};
use crate::raft::network::hello;
use crate::raft::types::RaftId;
use crate::{ControllerConfig, StartError, forced_quorum};

/// The other voters may be starting too.
const MAJORITY_WAIT: Duration = Duration::from_secs(10);
const RESPONSE_WAIT: Duration = Duration::from_secs(2);
const RETRY_WAIT: Duration = Duration::from_millis(250);

/// Returns `error` if the store must stay.
pub(crate) async fn replace(
    access: &PeerAccess,
    config: &ControllerConfig,
    wanted: Wanted,
    error: StartError,
) -> Result<(), StartError> {
    let disk = access.host.disk(&format::log_dir(&config.metadata_dir));
    let of_job = wanted.clone();
    let (cluster_id, directory) = disk.run_slow(move |fs| format::identity(fs, &of_job, true)).await??;
    let own = RaftId { node: config.node_id, directory };
    if !is_majority_intact(access, config, &cluster_id, own).await {
        return Err(error);
    }
    // This comes first: after a crash in between, the store is still unusable.
    disk.run_slow(move |fs| renew_directory_id(fs, &wanted, directory)).await?.map_err(StartError::Log)?;
    let former = forced_quorum::set_store_aside(&access.host, config).await?;
    let cause = std::error::Error::source(&error).map_or("it is missing".to_owned(), ToString::to_string);
    tracing::error!(
        cause,
        set_aside = former.map(|path| path.display().to_string()),
        "the metadata store is damaged; this controller copies the metadata from the others. Check its disk"
    );
    Ok(())
}

/// Waits for a majority of the voters to respond.
async fn is_majority_intact(
    access: &PeerAccess,
    config: &ControllerConfig,
    cluster_id: &ClusterId,
    own: RaftId,
) -> bool {
    let clock = access.host.clock();
    let deadline = clock.now() + MAJORITY_WAIT;
    while clock.now() < deadline {
        let voters = if config.voters.is_empty() {
            ask_for_voters(access, config).await
        } else {
            config.voters.clone()
        };
        let others = voters.iter().filter(|(node, _)| *node != own.node);
        let calls: Vec<_> = others.map(|(_, address)| hello(access, address, cluster_id, own)).collect();
        let intact = join_all(calls).await.into_iter().flatten().filter(|other| other.initialized).count();
        if 2 * intact > voters.len() {
            return true;
        }
        clock.sleep(RETRY_WAIT).await;
    }
    false
}

/// The voters of a dynamic quorum, which only its active controller lists. The others name further members to ask.
async fn ask_for_voters(access: &PeerAccess, config: &ControllerConfig) -> Vec<(i32, String)> {
    let topic = TopicData {
        topic_name: METADATA_TOPIC.into(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let request = DescribeQuorumRequest { topics: vec![topic], ..Default::default() };
    let mut candidates = BTreeSet::from_iter(config.joining.bootstrap_servers.iter().cloned());
    let mut tried = BTreeSet::new();
    while let Some(address) = candidates.pop_first() {
        tried.insert(address.clone());
        let Ok(response) = Peer::new(access, address).request(&request, RESPONSE_WAIT).await else {
            continue;
        };
        let members = response.nodes.iter().filter_map(|node| {
            node.listeners.first().map(|listener| (node.node_id, address_of(&listener.host, listener.port)))
        });
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let voters: Vec<i32> = partitions.flat_map(|it| &it.current_voters).map(|it| it.replica_id).collect();
        if !voters.is_empty() {
            return members.filter(|(id, _)| voters.contains(id)).collect();
        }
        candidates.extend(members.map(|(_, address)| address).filter(|address| !tried.contains(address)));
    }
    Vec::new()
}

fn renew_directory_id(fs: &host::Fs, wanted: &Wanted, former: Uuid) -> std::io::Result<()> {
    let (path, former) = (wanted.metadata_dir.join("meta.properties"), former.to_string());
    let text = String::from_utf8(fs.read_to_end(&path)?).ok().filter(|text| text.contains(&former));
    let text = text.ok_or_else(|| std::io::Error::other(format!("{} is not in UTF-8", path.display())))?;
    fs.atomic_write(&path, text.replace(&former, &wanted.new_directory_id.to_string()).as_bytes())
}
