//! Keeps a new cluster closed until its settings, topics, offsets and ACLs are back. A consumer that finds no offset
//! resets its position and commits that, so it would skip the restored backlog.

use admin::Remarks;
use admin::configs::{self, EntityKind};

use super::{Destination, PENDING};

async fn set(destination: &Destination, value: &str) -> Result<(), String> {
    Ok(configs::change(&destination.client, EntityKind::Broker, "default", &[(PENDING, Some(value))]).await?)
}

/// Returns whether the cluster is closed. One that has topics may be in use, so only its operator decides that.
pub(super) async fn close(destination: &Destination, remarks: &mut Remarks) -> bool {
    match destination.settings.get(PENDING).map(String::as_str) {
        Some("true") => true,
        Some(_) if destination.topics.keys().all(|name| name.starts_with("__")) => {
            let result = set(destination, "true").await;
            result
                .map_err(|why| {
                    remarks.note(format!("applications were not kept out during the restore: {why}"))
                })
                .is_ok()
        }
        // Only some config files may have it.
        Some(_) => configs::is_on_at_some_broker(&destination.client, PENDING).await,
        // Brokers of earlier releases lack the setting.
        None => false,
    }
}

/// Opens a closed cluster, if all topics are back and `required` has no failure.
pub(super) async fn finish(
    destination: &Destination,
    is_closed: bool,
    (required, has_topics): (Remarks, bool),
    remarks: &mut Remarks,
) {
    let is_complete = has_topics && required.failures.is_empty();
    remarks.notes.extend(required.notes);
    remarks.failures.extend(required.failures);
    if !is_closed {
        return;
    }
    if !is_complete {
        remarks.failure(format!(
            "the cluster keeps consumers and producers out, because the restore is incomplete: run the command again, or let them in \
             with `weir config set broker default {PENDING}=false`"
        ));
    } else if let Err(why) = set(destination, "false").await {
        remarks.failure(format!(
            "the cluster keeps consumers and producers out until {PENDING} is false: {why}"
        ));
    }
}
