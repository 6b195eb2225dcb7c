//! Compares the restored cluster with its backup, as `mirror verify` compares a copy with its source.

use std::collections::{BTreeMap, BTreeSet};

use admin::Remarks;
use admin::mirrors::comparison::{self, Scope, acl_table, offset_table, quota_table};
use futures_util::FutureExt;
use metadata::comparison::{Comparison, Description, Kind, Sides, Unreadable, table};
use protocol::Str;
use tiered::backup::{ClusterState, SavedGroup, SavedUser};

use super::topics::{Restored, Wanted};
use super::{Destination, access, groups, report};

/// What a restore has tried to bring back.
pub(super) struct Expected<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) topics: (&'a [Wanted], &'a [Result<Restored, String>]),
    pub(super) groups: &'a BTreeMap<String, SavedGroup>,
    pub(super) users: &'a [SavedUser],
    /// The topics that lack records because objects are missing.
    pub(super) incomplete: BTreeSet<&'a str>,
}

/// A difference is a failure if it puts something at risk, unless the user accepts that.
pub(super) async fn check(
    destination: &Destination,
    expected: &Expected<'_>,
    accepts_differences: bool,
    remarks: &mut Remarks,
) {
    let mut failures = Vec::new();
    match compare(destination, expected).boxed().await {
        Ok(found) => {
            remarks.notes.extend(found.notes(Sides::RESTORE));
            failures.extend(found.failures(Sides::RESTORE));
        }
        Err(why) => remarks.note(format!("the cluster was not compared with its backup: {why}")),
    }
    if !expected.incomplete.is_empty() {
        let names = report::some_of(&expected.incomplete);
        failures.push(format!("the bucket has lost records of these topics: {names}"));
    }
    for text in failures {
        match accepts_differences {
            true => remarks.note(text),
            false => remarks.failure(format!("{text}; correct this, or add --accept-differences")),
        }
    }
}

async fn compare(destination: &Destination, expected: &Expected<'_>) -> Result<Comparison, String> {
    let mut backup = expected.description()?;
    let topics: BTreeSet<Str> = expected.restored().map(|(topic, _)| topic.name.as_str().into()).collect();
    let has_group = |group: &str| expected.has_group(group);
    let scope = Scope { topics: &topics, has_contents: true, groups: Some(&has_group) };
    let here = comparison::describe(&destination.client, scope).await?;
    // A backup does not have the replicas of the internal topics, but the settings for them.
    backup.brokers = here.brokers;
    backup.insert_internal_topics(|_| None);
    Ok(Comparison::of(&backup, &here))
}

impl Expected<'_> {
    /// The other topics have their own failures.
    fn restored(&self) -> impl Iterator<Item = (&Wanted, &Restored)> {
        let (wanted, results) = self.topics;
        wanted.iter().zip(results).filter_map(|(topic, result)| Some((topic, result.as_ref().ok()?)))
    }

    /// A delivery continues at once.
    fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group) && !metadata::deliveries::is_group(group)
    }

    fn description(&self) -> Result<Description, String> {
        let mut backup = Description::default();
        for (topic, restored) in self.restored() {
            let name = &topic.name;
            backup.insert_topic(name, topic.partitions as usize, topic.replication_factor as usize);
            let effective = self.state.topic_defaults.iter().chain(&topic.configs);
            backup.insert(Kind::TopicSetting, name, Ok(table(effective)));
            let receipts = || restored.receipts.iter().enumerate();
            backup.insert(
                Kind::StartOffset,
                name,
                Ok(table(receipts().map(|(at, it)| (at, it.start_offset)))),
            );
            backup.insert(Kind::EndOffset, name, Ok(table(receipts().map(|(at, it)| (at, it.end_offset)))));
            // The retention applies again, and is compared itself.
            let expired = receipts().map(|(at, _)| ((name.as_str().into(), at.to_string().into()), i64::MAX));
            backup.expired_before.extend(expired);
        }
        for group in groups::wanted(self.groups, self.topics) {
            if self.has_group(&group.name) {
                backup.insert(Kind::GroupOffset, &group.name, Ok(offset_table(group.offsets.iter())));
            }
        }
        let of_brokers = match self.state.broker_settings.is_empty() {
            true => {
                Err(Unreadable("a backup has those of the config files only from weir.version 4 on".into()))
            }
            false => Ok(table(&self.state.broker_settings)),
        };
        backup.insert(Kind::BrokerSetting, "", of_brokers);
        let saved = self.state.access.clone().unwrap_or_default();
        backup.insert(Kind::User, "", Ok(table(self.users.iter().map(|it| (&it.name, "")))));
        backup.insert(Kind::Acl, "", Ok(acl_table(access::saved_acls(&saved).iter())));
        backup.insert(Kind::Quota, "", Ok(quota_table(&access::saved_quotas(&saved)?)));
        Ok(backup)
    }
}
