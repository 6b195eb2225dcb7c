//! Restores the state of services: access keys, the shards of streams, and configurations. Existing ones are kept.

use admin::service::{self, Restore};
use admin::streams::{ShardMap, is_of_map, values_of};
use admin::{AdminError, Client, Remarks};
use metadata::documents::DocumentKind;
use tiered::backup::{BackupKey, ClusterState, SavedResource, Settings};

use super::topics::{Restored, Wanted};

/// The keys with their secrets. Notes why the others do not come back.
pub(super) fn decrypt_keys(
    saved: &[SavedResource],
    key: Option<&BackupKey>,
    remarks: &mut Remarks,
) -> Result<Vec<SavedResource>, String> {
    let Some(first) = saved.first() else { return Ok(Vec::new()) };
    let remedy = match (key, &first.secrets) {
        (Some(key), Some(_)) => {
            let open = |it: &SavedResource| {
                Some(SavedResource {
                    settings: it.decrypt(key)?.into_iter().chain(it.settings.clone()).collect(),
                    ..it.clone()
                })
            };
            return Ok(saved
                .iter()
                .map(open)
                .collect::<Option<_>>()
                .ok_or("--key-file does not decrypt the access keys in the backup")?);
        }
        (None, Some(_)) => "run the command again with --key-file",
        (_, None) => "its brokers had no weir.remote.backup.key, so create them again",
    };
    remarks.note(format!("the access keys of the source ({}) do not come back; {remedy}", saved.len()));
    Ok(Vec::new())
}

pub(super) async fn restore(
    client: &Client,
    (state, keys): (&ClusterState, &[SavedResource]),
    (wanted, results): (&[Wanted], &[Result<Restored, String>]),
    remarks: &mut Remarks,
) {
    if !keys.is_empty() {
        remarks.note(format!("the access keys in the backup ({}) come back, also any that were deleted since; see `weir user key list`", keys.len()));
    }
    let mut all = Vec::new();
    for (topic, result) in wanted.iter().zip(results) {
        if let (Ok(at), Ok(restored)) =
            (state.streams.binary_search_by(|it| it.name.cmp(&topic.name)), result)
        {
            all.push((
                DocumentKind::Stream,
                &topic.name,
                fitted(&state.streams[at], restored, client.host.clock().wall_ms()),
            ));
        }
    }
    for (kind, saved) in [(DocumentKind::AccessKey, keys), (DocumentKind::Other, &state.service_state)] {
        all.extend(saved.iter().map(|it| (kind, &it.name, Ok(it.settings.clone()))));
    }
    for (kind, name, fields) in all {
        let sent =
            async { service::send(client, &Restore { kind, name: name.clone(), fields: fields? }).await };
        match sent.await {
            Ok(true) => {}
            Ok(false) => remarks
                .note(format!("this cluster keeps its own state of {name}, which differs from the backup")),
            Err(why) => remarks.failure(format!("the state of {name} was not restored: {why}")),
        }
    }
}

/// New records must not get offsets of closed shards.
fn fitted(stream: &SavedResource, restored: &Restored, now_ms: i64) -> Result<Settings, AdminError> {
    let (mut fields, values) = (stream.settings.clone(), values_of(&stream.settings));
    if fields.keys().any(|name| is_of_map(name)) {
        let ends: Vec<i64> = restored.receipts.iter().map(|receipt| receipt.end_offset).collect();
        let mut map = ShardMap::read(&stream.name, ends.len() as i32, 0, &values)?;
        map.continue_after_restore(&ends, now_ms);
        fields.extend(map.changes_to(&values).into_iter().filter_map(|(name, value)| Some((name, value?))));
    }
    Ok(fields)
}
