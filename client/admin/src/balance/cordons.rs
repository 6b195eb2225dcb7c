//! Cordons a broker for a drain, and ends that without losing the cordons that an operator has set.

use crate::AdminError;
use crate::client::Client;
use crate::configs::{self, EntityKind};
use crate::log_dirs::log_dirs_of;

const SETTING: &str = "cordoned.log.dirs";
const ALL: &str = "*";
/// The suffix of the entries that a drain adds to an operator's list. The path names the same directory with it.
const OF_DRAIN: &str = "/.";

/// Keeps new replicas away from a broker. The error is only a warning, because a broker that is down can be drained.
pub async fn cordon(client: &Client, id: i32) -> Result<(), AdminError> {
    let cordoned = cordon_all(client, id).await;
    cordoned.map_err(|error| {
        error.context(|why| format!("new topics may still get replicas on broker {id}: {why}"))
    })
}

async fn cordon_all(client: &Client, id: i32) -> Result<(), AdminError> {
    let mut entries = read(client, id).await?;
    if entries.iter().any(|entry| is_of_drain(entry)) {
        return Ok(());
    }
    if entries.is_empty() {
        entries.push(ALL.to_owned());
    } else {
        entries.extend(log_dirs_of(client, id).await?.iter().map(|dir| format!("{}{OF_DRAIN}", dir.log_dir)));
    }
    write(client, id, &entries).await
}

/// Removes only what `cordon` has added. Returns whether there was anything.
pub async fn revert_cordon(client: &Client, id: i32) -> Result<bool, AdminError> {
    let mut entries = read(client, id).await?;
    let is_draining = entries.iter().any(|entry| is_of_drain(entry));
    if is_draining {
        entries.retain(|entry| !is_of_drain(entry));
        write(client, id, &entries).await?;
    }
    Ok(is_draining)
}

/// Removes the cordon of a drain, or all cordons if there is no drain.
pub async fn uncordon(client: &Client, id: i32) -> Result<(), AdminError> {
    if revert_cordon(client, id).await? { Ok(()) } else { write(client, id, &[]).await }
}

fn is_of_drain(entry: &str) -> bool {
    entry == ALL || entry.ends_with(OF_DRAIN)
}

/// The dynamic value of the broker itself. Any other value applies again when this one is deleted.
async fn read(client: &Client, id: i32) -> Result<Vec<String>, AdminError> {
    client.metadata(Some(&[])).await?; // Loads the broker's address.
    let own = configs::own(client, EntityKind::Broker, &id.to_string(), &[SETTING]).await?;
    let value = own.first().and_then(|config| config.value.as_deref()).unwrap_or_default();
    Ok(value.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(str::to_owned).collect())
}

async fn write(client: &Client, id: i32, entries: &[String]) -> Result<(), AdminError> {
    let value = (!entries.is_empty()).then(|| entries.join(","));
    configs::change(client, EntityKind::Broker, &id.to_string(), &[(SETTING, value.as_deref())]).await
}
