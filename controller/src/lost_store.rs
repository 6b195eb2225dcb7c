//! Lets a controller whose store is damaged or missing start without it, and copy the metadata from the other voters.
//!
//! **Invariant:** it returns with a new directory id, so the votes and acknowledgements that it has forgotten stay those
//! of another voter. The store is set aside, and only while a majority of the voters runs with its own.

use std::time::Duration;

use futures_util::future::join_all;
use protocol::{ClusterId, Uuid};

use crate::format::{self, Wanted};
use crate::peer::PeerAccess;
use crate::raft::network::hello;
use crate::raft::types::RaftId;
use crate::{ControllerConfig, StartError, forced_quorum};

/// The other voters may be starting too.
const MAJORITY_WAIT: Duration = Duration::from_secs(10);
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
    if !others_are_majority(access, config, &cluster_id, RaftId { node: config.node_id, directory }).await {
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

async fn others_are_majority(
    access: &PeerAccess,
    config: &ControllerConfig,
    cluster_id: &ClusterId,
    own: RaftId,
) -> bool {
    let clock = access.host.clock();
    let deadline = clock.now() + MAJORITY_WAIT;
    while clock.now() < deadline {
        let others = config.voters.iter().filter(|(node, _)| *node != own.node);
        let calls: Vec<_> = others.map(|(_, address)| hello(access, address, cluster_id, own)).collect();
        let intact = join_all(calls).await.into_iter().flatten().filter(|other| other.initialized).count();
        if 2 * intact > config.voters.len() {
            return true;
        }
        clock.sleep(RETRY_WAIT).await;
    }
    false
}

fn renew_directory_id(fs: &host::Fs, wanted: &Wanted, former: Uuid) -> std::io::Result<()> {
    let (path, former) = (wanted.metadata_dir.join("meta.properties"), former.to_string());
    let text = String::from_utf8(fs.read_to_end(&path)?).ok().filter(|text| text.contains(&former));
    let text = text.ok_or_else(|| std::io::Error::other(format!("{} is not in UTF-8", path.display())))?;
    fs.atomic_write(&path, text.replace(&former, &wanted.new_directory_id.to_string()).as_bytes())
}
