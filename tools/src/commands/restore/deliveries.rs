//! Restores deliveries: their definitions, which are paused, and the state in the metadata of their offsets.
//!
//! **Invariant:** a restored task has a new delivery id and no open plan. The restored topic uses offsets again for other
//! records, and under the former id a destination would skip them as already written.

use std::collections::BTreeMap;

use admin::Remarks;
use admin::client::Client;
use admin::deliveries::{self, Changes, Description};
use metadata::deliveries::{OWNER, PAUSED, PENDING, RESTORED, STATE, group_of};
use protocol::Uuid;
use protocol::calendar::in_utc;
use tiered::backup::{BackupKey, SavedGroup, SavedResource, Settings};
use tiered::restore::SavedGroups;

use super::report;
use super::topics::{Restored, Wanted};

/// A delivery to restore.
pub(super) struct Definition<'a> {
    saved: &'a SavedResource,
    /// Empty if they do not come back.
    secrets: Settings,
    /// The value of `restored`.
    notice: String,
}

impl Definition<'_> {
    /// Whether the backup was made during a reset, which the new cluster repeats.
    pub(super) fn awaits_reset(&self) -> bool {
        self.saved.settings.contains_key(PENDING)
    }

    fn changes(&self) -> Changes {
        let state = [(PAUSED.to_owned(), "true".to_owned()), (RESTORED.to_owned(), self.notice.clone())];
        let all = self.saved.settings.clone().into_iter().chain(self.secrets.clone()).chain(state);
        all.map(|(name, value)| (name, Some(value))).collect()
    }

    /// Whether an earlier run without the key has created `present`, and no user has changed it.
    fn completes(&self, present: &Description) -> bool {
        let is_defining = |(name, _): &(&String, &String)| *name != PAUSED && !STATE.contains(&name.as_str());
        !self.secrets.is_empty()
            && present.secrets.is_empty()
            && present.restored.is_some()
            && self.saved.settings.get(OWNER) == Some(&present.owner)
            && present.settings.iter().filter(is_defining).eq(self.saved.settings.iter().filter(is_defining))
    }
}

/// `time_ms` is the restored point in time, if there is one. Notes the secrets that do not come back.
pub(super) fn prepare<'a>(
    saved: &'a [SavedResource],
    key: Option<&BackupKey>,
    SavedGroups { groups, saved_ms, .. }: &SavedGroups,
    time_ms: Option<i64>,
    remarks: &mut Remarks,
) -> Result<Vec<Definition<'a>>, String> {
    let mut definitions = Vec::new();
    for saved in saved {
        let secrets = key.map_or(Some(Settings::new()), |key| saved.decrypt(key)).ok_or_else(|| {
            format!(
                "the key does not decrypt the secrets of delivery {}: --key-file must contain the value that \
                 weir.remote.backup.key had on the brokers of the source, and the backup must be unchanged",
                saved.name
            )
        })?;
        let group = group_of(&saved.name);
        let offsets_ms = time_ms.or(saved_ms.get(&group).copied()).filter(|_| groups.contains_key(&group));
        let notice = notice(saved, offsets_ms, !secrets.is_empty());
        if secrets.is_empty() && !saved.secret_names.is_empty() {
            let remedy = match saved.secrets {
                Some(_) => "run the command again with --key-file",
                None => "its brokers had no weir.remote.backup.key, so set them with `weir delivery alter`",
            };
            remarks.note(format!("the secrets of delivery {} do not come back; {remedy}", saved.name));
        }
        definitions.push(Definition { saved, secrets, notice });
    }
    if !saved.is_empty() {
        let names: Vec<&str> = saved.iter().map(|saved| saved.name.as_str()).collect();
        remarks.note(format!(
            "restored deliveries are paused; `weir delivery resume NAME` says what may repeat: {}",
            report::some_of(&names)
        ));
    }
    Ok(definitions)
}

fn notice(saved: &SavedResource, offsets_ms: Option<i64>, has_secrets: bool) -> String {
    let mut text = match offsets_ms {
        _ if saved.settings.contains_key(PENDING) => {
            "The backup was made during a reset, so the delivery starts at its setting `from` again. Records may \
             appear twice at the destination."
                .to_owned()
        }
        Some(ms) => format!(
            "The offsets are from the backup of {}. Records that were being written then, or were delivered later, may \
             appear twice at the destination, which also keeps records that the restored topic lacks.",
            in_utc(ms)
        ),
        None => "The backup has no offsets of this delivery, so it needs `weir delivery reset`.".to_owned(),
    };
    if !has_secrets && !saved.secret_names.is_empty() {
        text += &format!(" These secrets are missing: {}.", saved.secret_names.join(", "));
    }
    text
}

/// Creates those that do not exist. Returns the number of those that exist afterwards.
pub(super) async fn create(client: &Client, wanted: &[&Definition<'_>], remarks: &mut Remarks) -> usize {
    if wanted.is_empty() {
        return 0;
    }
    let present = match deliveries::list(client).await {
        Ok(present) => present,
        Err(why) => {
            remarks.failure(format!("deliveries were not restored: {}", why.full_message()));
            return 0;
        }
    };
    let (mut kept, mut count) = (Vec::new(), 0);
    for definition in wanted {
        let (name, mut changes) = (definition.saved.name.as_str(), definition.changes());
        let version = match present.iter().find(|present| present.name == name) {
            None => 0,
            Some(present) if definition.completes(present) => {
                changes.remove(PENDING);
                present.version
            }
            Some(present) => {
                if present.secrets.is_empty() && !definition.secrets.is_empty() {
                    remarks.note(format!(
                        "delivery {name} was resumed or changed, so it does not get its secrets; set them with \
                         `weir delivery alter`"
                    ));
                }
                kept.push(name);
                continue;
            }
        };
        match deliveries::store(client, name, version, &changes).await {
            Ok(()) => count += 1,
            Err(why) => remarks.failure(why),
        }
    }
    if !kept.is_empty() {
        remarks.note(format!("these deliveries exist already and are kept: {}", report::some_of(&kept)));
    }
    count + kept.len()
}

/// Prepares the saved offsets of the deliveries for the restored topics.
pub(super) fn renew_offsets(
    client: &Client,
    groups: &mut BTreeMap<String, SavedGroup>,
    definitions: &[Definition<'_>],
    wanted: &[Wanted],
    results: &[Result<Restored, String>],
) {
    let mut topics = BTreeMap::new();
    for (topic, result) in wanted.iter().zip(results) {
        if let Ok(Restored { id: Some(id), .. }) = result {
            topics.insert(topic.source.dir.id.to_string(), ((topic.source.dir.id, *id), topic.partitions));
        }
    }
    for definition in definitions {
        let id = group_of(&definition.saved.name);
        if definition.awaits_reset() {
            groups.remove(&id);
        }
        for id in [format!("{id}.resend"), id] {
            for (topic, offsets) in groups.get_mut(&id).into_iter().flat_map(|group| &mut group.offsets) {
                let Some((ids, partitions)) = topics.get(topic) else { continue };
                let delivery_id = Uuid::from_random(|| client.host.entropy().u128());
                for (_, metadata) in offsets.values_mut() {
                    *metadata = delivery::task::restored_metadata(metadata, delivery_id, *ids, *partitions);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved() -> SavedResource {
        let settings = [(OWNER, "User:a"), ("topic", "t"), ("to", "s3://a")];
        SavedResource {
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            secret_names: vec!["secret.password".to_owned()],
            ..SavedResource::default()
        }
    }

    #[test]
    fn a_second_run_gives_the_secrets_only_to_the_unchanged_delivery() {
        let (saved, secrets) = (saved(), [("secret.password".to_owned(), "p".to_owned())].into());
        let definition = Definition { saved: &saved, secrets, notice: String::new() };
        let (owner, restored) = ("User:a".to_owned(), Some(String::new()));
        let present = Description { owner, restored, settings: saved.settings.clone(), ..Default::default() };
        assert!(definition.completes(&present));
        let mut moved = present.clone();
        moved.settings.insert("to".to_owned(), "s3://b".to_owned());
        assert!(!definition.completes(&moved));
        assert!(!definition.completes(&Description { owner: "User:b".to_owned(), ..present.clone() }));
        assert!(!definition.completes(&Description { secrets: saved.secret_names.clone(), ..present }));
    }

    #[test]
    fn the_notice_names_what_the_backup_lacks() {
        let text = notice(&saved(), None, false);
        assert!(
            text.contains("weir delivery reset") && text.ends_with("missing: secret.password."),
            "{text}"
        );
        assert!(!notice(&saved(), Some(0), true).contains("secret"));
    }
}
