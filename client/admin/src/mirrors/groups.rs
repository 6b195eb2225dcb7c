//! Compares the offsets of groups in both clusters before a cut-over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::Mirror;
use protocol::Str;
use wire::client::{CommittedOffset, NamedPartition};

use crate::client::Client;
use crate::groups::{self, Listed};
use crate::wait_limit::{Deadline, retried};
use crate::{AdminError, ErrorKind};

/// Group offsets are copied every few seconds, so a longer wait does not help.
const GROUPS_WITHIN: Duration = Duration::from_secs(30);
/// The assignment epoch of a share group that has never had a member.
const UNASSIGNED_EPOCH: i32 = 1;

#[derive(Default)]
pub(super) struct ComparedGroups {
    /// On groups that have moved here already or are ahead here, and on group settings that are missing here.
    pub(super) notes: Vec<String>,
    /// One for each group that is still behind here.
    pub(super) obstacles: Vec<AdminError>,
}

impl ComparedGroups {
    /// Fails with the first obstacle.
    pub(super) fn into_notes(self) -> Result<Vec<String>, AdminError> {
        self.obstacles.into_iter().next().map_or(Ok(self.notes), Err)
    }
}

/// Waits until groups have the same offsets here as at the source, or until the deadline.
///
/// A group that is ahead here may have been reset at the source. The mirror gets `reset_wait` to copy that.
pub(super) async fn await_copied(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    topics: &BTreeSet<Str>,
    deadline: &Deadline,
    reset_wait: Duration,
) -> Result<ComparedGroups, AdminError> {
    let mut open = all_groups(source).await?;
    open.retain(|group| group.has_positions() && mirror.has_group(&group.name));
    let clock = client.host.clock();
    let deadline = deadline.at_most(GROUPS_WITHIN, clock.now());
    let reset_deadline = deadline.at_most(reset_wait, clock.now());
    let mut notes = groups::settings::missing_here(client, source, &open).await;
    notes.extend(note_deleted(client, &open, mirror, topics).await?);
    loop {
        let begun = clock.now();
        let mut there = groups::positions_of(source, &open).await;
        let mut local = all_groups(client).await?;
        local.retain(|group| group.has_positions() && there.contains_key(group.name.as_str()));
        let mut here = groups::positions_of(client, &local).await;
        let (mut behind, mut ahead) = (Vec::new(), Vec::new());
        for listed in std::mem::take(&mut open) {
            let group = Str::from(listed.name.as_str());
            let mut there = match listed.is_share() {
                true => groups::offsets::plain(source.cluster.share_starts(&group).await?),
                false => there.remove(&group).transpose()?.unwrap_or_default(),
            };
            there.retain(|(topic, _), _| topics.contains(topic));
            let here = here.remove(&group).filter(|_| !there.is_empty()).transpose()?.unwrap_or_default();
            let Some(difference) = GroupDifference::of(&there, &here) else { continue };
            let has_moved = match local.binary_search_by(|local| local.name.cmp(&listed.name)) {
                Ok(index) => has_had_members(client, &local[index]).await?,
                Err(_) => false,
            };
            if has_moved {
                notes.extend(difference.note(&group));
                continue;
            }
            // A client that assigns its partitions itself commits without being a member.
            match difference.here < difference.there {
                true => behind.push(difference.obstacle(&group)),
                false => ahead.push(difference.warning(&group)),
            }
            open.push(listed);
        }
        let deadline = if behind.is_empty() { reset_deadline } else { deadline };
        if open.is_empty() || !deadline.pause(clock, clock.now() - begun).await {
            notes.extend(ahead);
            return Ok(ComparedGroups { notes, obstacles: behind });
        }
    }
}

/// Names the groups that have offsets here and never had members, if the source has no such group. A mirror deletes none.
async fn note_deleted(
    client: &Client,
    at_source: &[Listed],
    mirror: &Mirror,
    topics: &BTreeSet<Str>,
) -> Result<Option<String>, AdminError> {
    let there: BTreeSet<_> = at_source.iter().map(|group| (&group.name, group.is_share())).collect();
    let mut own = all_groups(client).await?;
    own.retain(|it| {
        it.has_positions() && mirror.has_group(&it.name) && !there.contains(&(&it.name, it.is_share()))
    });
    let positions = groups::positions_of(client, &own).await;
    let mut names = Vec::new();
    for group in &own {
        let offsets = positions.get(group.name.as_str()).and_then(|read| read.as_ref().ok());
        let reads_copies = offsets.is_some_and(|it| it.keys().any(|(topic, _)| topics.contains(topic)));
        if reads_copies && !has_had_members(client, group).await? {
            names.push(group.name.clone());
        }
    }
    Ok((!names.is_empty()).then(|| {
        format!(
            "these groups have offsets here, but no longer at the source; delete them here if they are to start again: {}",
            super::transactions::some_of(names)
        )
    }))
}

/// Waits while a broker does not respond or a coordinator is loading.
pub(super) async fn all_groups(client: &Client) -> Result<Vec<Listed>, AdminError> {
    retried(client, || groups::listed(client, &[], &[]), Result::is_err).await
}

pub async fn has_had_members(client: &Client, group: &Listed) -> Result<bool, AdminError> {
    if !group.is_share() {
        // Only members set a protocol.
        return Ok(!group.protocol().is_empty());
    }
    let described = groups::describe::describe(client, &group.name).await?;
    Ok(described.and_then(|group| group.assignment_epoch) > Some(UNASSIGNED_EPOCH))
}

/// A partition whose committed offset differs between the clusters, preferably one where the source is ahead.
#[derive(Clone, Debug, PartialEq, Eq)]
struct GroupDifference {
    partition: NamedPartition,
    there: i64,
    /// The local committed offset, or -1 if there is none.
    here: i64,
}

impl GroupDifference {
    fn of(
        there: &BTreeMap<NamedPartition, CommittedOffset>,
        here: &BTreeMap<NamedPartition, CommittedOffset>,
    ) -> Option<GroupDifference> {
        let all = there.iter().map(|(partition, committed)| GroupDifference {
            partition: partition.clone(),
            there: committed.offset,
            here: here.get(partition).map_or(-1, |here| here.offset),
        });
        all.filter(|one| one.here != one.there).min_by_key(|one| one.here > one.there)
    }

    /// A note if a group that already runs in this cluster is behind its offset at the source.
    fn note(&self, group: &Str) -> Option<String> {
        let ((topic, partition), there, here) = (&self.partition, self.there, self.here);
        (here < there).then(|| match here {
            -1 => format!(
                "group {group} already runs in this cluster and has no committed offset for {topic}-{partition}; its offset at the source is {there}"
            ),
            _ => format!(
                "group {group} already runs in this cluster and continues at offset {here} of \
                 {topic}-{partition}; its offset at the source is {there}"
            ),
        })
    }

    /// A note on a group that is ahead here and never had members here.
    fn warning(&self, group: &Str) -> String {
        let ((topic, partition), there, here) = (&self.partition, self.there, self.here);
        format!(
            "group {group} has offset {here} of {topic}-{partition} here, but {there} at the source; unless its consumers \
             have read these records here, use `weir group reset-offsets` so that they do not skip them"
        )
    }

    fn obstacle(&self, group: &Str) -> AdminError {
        let ((topic, partition), there, here) = (&self.partition, self.there, self.here);
        let here = if here < 0 { "none".to_owned() } else { here.to_string() };
        let message = format!(
            "group {group} has committed offset {there} of {topic}-{partition} at the source, but the copy \
             has {here}: unless a client has committed that here or the log ends there, check the broker logs of \
             this cluster"
        );
        AdminError::new(ErrorKind::TimedOut, message).about(format!("group {group}")).with_advice(
            "; make them equal with `weir group reset-offsets`, or use --without-groups to cut over without \
             waiting for groups",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(all: &[(i32, i64)]) -> BTreeMap<NamedPartition, CommittedOffset> {
        let committed = |offset| CommittedOffset { offset, leader_epoch: -1, metadata: Str::default() };
        all.iter().map(|(partition, offset)| ((Str::from("t"), *partition), committed(*offset))).collect()
    }

    #[test]
    fn only_a_group_that_is_behind_the_source_gets_a_note() {
        let found = |there: &[_], here: &[_]| GroupDifference::of(&offsets(there), &offsets(here));
        assert_eq!(found(&[(0, 5)], &[(0, 5), (1, 7)]), None);
        let further = found(&[(0, 5)], &[(0, 9)]).expect("they differ");
        assert_eq!((further.here, further.note(&Str::from("g"))), (9, None));
        let behind = found(&[(0, 5), (1, 8)], &[(0, 9), (1, 2)]).expect("they differ");
        assert_eq!((behind.partition.1, behind.there, behind.here), (1, 8, 2), "the one that matters");
        assert!(
            behind.note(&Str::from("g")).is_some_and(|note| note.contains("continues at offset 2 of t-1"))
        );
        let lacking = found(&[(0, 5)], &[]).expect("they differ");
        assert!(lacking.obstacle(&Str::from("g")).full_message().contains("the copy has none"));
    }
}
