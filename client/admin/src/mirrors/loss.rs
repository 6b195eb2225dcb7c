//! What a mirror would lose if its source were lost now.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use metadata::mirrors::{STALE_AFTER_MS, excluding};
use protocol::Str;
use wire::client::NamedPartition;

use super::transactions::some_of;
use super::{Known, ends, known, left_out, settings_of};
use crate::AdminError;
use crate::client::Client;
use crate::configs::{self, EntityKind};

/// The offsets from the end of each copy to the end of its source.
pub(super) type Uncopied = BTreeMap<NamedPartition, Range<i64>>;

impl Known {
    /// The age of the newest moment at which every copy was complete. None if it is unknown, or if a topic is missing.
    pub fn possible_loss_ms(&self, name: &str) -> Option<i64> {
        let statuses = self.statuses.get(name)?;
        if self.is_partial(name) || statuses.iter().any(|status| !status.refused.is_empty()) {
            return None;
        }
        let ages = self.copies.values().filter(|copy| *copy.mirror == *name).map(|copy| copy.behind_ms);
        let is_reached = statuses.iter().all(|status| status.failure.is_empty());
        ages.clone().max().or(is_reached.then_some(0)).filter(|_| ages.clone().all(|ms| ms >= 0))
    }
}

impl super::Copied {
    /// Whether the source may have grown since it has reported its end.
    pub(super) fn is_stale(&self) -> bool {
        self.behind_ms > STALE_AFTER_MS || matches!(self.state.as_str(), "" | "waiting")
    }
}

/// Notes on everything that is known to be missing, and on the time in which more may be missing.
/// `current` comes from a source that still responds, and replaces what the last fetches have reported.
pub(super) async fn known_loss(
    client: &Client,
    name: &str,
    current: Uncopied,
) -> Result<Vec<String>, AdminError> {
    let known = known(client).await?;
    let own = known.copies.iter().filter(|(_, copy)| *copy.mirror == *name);
    let partitions: Vec<_> = own.map(|(key, _)| key.clone()).collect();
    let is_outdated =
        current.is_empty() && known.summary(name, &settings_of(client, name).await?).state == "paused";
    let mut notes = of_partitions(client, &known, name, &partitions, current).await;
    notes.extend(is_outdated.then(|| {
        format!("mirror {name} is paused: all records since the pause are lost too, and are not counted")
    }));
    Ok(notes)
}

/// Notes on the objects that a standby lacks.
pub async fn missing_objects(client: &Client, name: &str) -> Result<Vec<String>, AdminError> {
    Ok(left_out(&known(client).await?.statuses.remove(name).unwrap_or_default()))
}

pub(super) async fn of_partitions(
    client: &Client,
    known: &Known,
    name: &str,
    partitions: &[NamedPartition],
    mut uncopied: Uncopied,
) -> Vec<String> {
    let ends = ends(client, known, name).await;
    let mut notes = Vec::new();
    let mut total: i64 = 0;
    let mut age_ms = (!known.is_partial(name) && !partitions.is_empty()).then_some(0);
    for key in partitions {
        let Some(copy) = known.copies.get(key) else { continue };
        age_ms = age_ms.filter(|_| copy.behind_ms >= 0).map(|ms| copy.behind_ms.max(ms));
        if let Some(end) = ends.get(key)
            && let Some(lag @ 1..) = copy.lag(*end)
        {
            uncopied.entry(key.clone()).or_insert(*end..*end + lag);
        }
    }
    for ((topic, index), Range { start, end }) in uncopied.into_iter().filter(|(_, it)| !it.is_empty()) {
        let lag = end - start;
        total = total.saturating_add(lag);
        notes
            .push(format!("{topic}-{index}: at least {lag} record(s) from offset {start} on are not copied"));
    }
    let lacks_topics = known.statuses.get(name).into_iter().flatten().any(|it| !it.refused.is_empty());
    let more = match age_ms {
        Some(ms) if lacks_topics => {
            format!(
                "the topics that are not copied, and other records of the last {} s may be lost",
                ms / 1000 + 1
            )
        }
        Some(ms) => format!("records that the source accepted in the last {} s may be lost", ms / 1000 + 1),
        None => "more may be lost, because it is unknown when the copies were last complete".to_owned(),
    };
    notes.push(format!("known loss: {total} record(s) in {} partition(s); {more}", notes.len()));
    let has_diverged =
        |key: &&NamedPartition| known.copies.get(*key).is_some_and(|it| *it.state == *"diverged");
    let diverged: Vec<_> =
        partitions.iter().filter(has_diverged).map(|(topic, index)| format!("{topic}-{index}")).collect();
    if !diverged.is_empty() {
        notes.push(format!(
            "these partitions have diverged from the source, so their loss is unknown: {}. Check their groups, \
             whose offsets may count records that only the source has",
            some_of(diverged)
        ));
    }
    notes.extend(known.statuses.get(name).into_iter().flat_map(|statuses| left_out(statuses)));
    notes
}

/// Keeps a source that returns from restoring what is deleted after the cut-over of `topics`. Returns a note.
pub(super) async fn leave_source(
    client: &Client,
    name: &str,
    topics: &BTreeSet<Str>,
    is_all: bool,
) -> String {
    let changed = async {
        let settings = settings_of(client, name).await?;
        let excluded = excluding(settings.get("topics.exclude").and_then(Option::as_deref), topics);
        let stop =
            if is_all { ("paused", Some("true")) } else { ("topics.exclude", Some(excluded.as_str())) };
        let changes = [stop, ("sync.acls", Some("false")), ("sync.client.quotas", Some("false"))];
        configs::change(client, EntityKind::Mirror, name, &changes).await
    };
    match changed.await {
        Ok(()) if is_all => {
            format!("mirror {name} is paused, so that a source that returns restores no deleted topic or ACL")
        }
        Ok(()) => format!("mirror {name} no longer copies these topics, ACLs or quotas"),
        Err(why) => format!(
            "pause or delete mirror {name}, or else a source that returns restores deleted topics and ACLs: {}",
            why.full_message()
        ),
    }
}
