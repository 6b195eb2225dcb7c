//! Finds the topics and partitions of a source that are not mirrored.
//!
//! Commands that compare the clusters start from the metadata of the source, because a topic that is missing entirely
//! does not appear in the local mirror state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::Mirror;
use metadata::mirrors::{TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::ownership::SCHEMAS_TOPIC;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::{CollectMap, ErrorCode, Str, Uuid};
use wire::client::NamedPartition;

use super::{Known, all_known};
use crate::AdminError;
use crate::client::Client;
use crate::configs::{self, EntityKind};
use crate::wait_limit::Deadline;

/// A mirror adds new topics and partitions within seconds.
const ADDED_WITHIN: Duration = Duration::from_secs(30);

/// Whether a mirror copies a topic of its source.
pub fn is_wanted(mirror: &Mirror, topic: &MetadataResponseTopic) -> bool {
    let is_there = topic.error_code == ErrorCode::None.code() && !topic.partitions.is_empty();
    is_there && !topic.is_internal && topic.name.as_ref().is_some_and(|name| mirror.has_topic(name))
}

/// One message for each source topic that is not fully mirrored.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NotCopied {
    /// The mirror is expected to copy these.
    pub missing: Vec<String>,
    /// Topics that the mirror skips because local topics have the same names, and what it skips of a schema registry.
    pub clashes: Vec<String>,
    /// The mirror has reported a reason, so waiting does not help.
    is_refused: bool,
}

/// The local topic with the name of a source topic that is not reported as mirrored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Counterpart {
    Missing,
    /// A mirrored topic whose leaders do not respond.
    Copy,
    /// A topic that was cut over.
    CutOver,
    Other,
}

impl NotCopied {
    /// `expected` is the partition count at the source; `copied` is the number of mirrored partitions.
    fn add(
        &mut self,
        topic: &Str,
        (expected, copied): (usize, usize),
        counterpart: Counterpart,
        reason: Option<&str>,
    ) {
        let because = reason.map(|why| format!(": {why}")).unwrap_or_default();
        match counterpart {
            _ if copied > 0 => self.missing.push(format!(
                "topic {topic} has {expected} partitions at the source, and {copied} are copied{because}"
            )),
            Counterpart::Missing => self.missing.push(format!("topic {topic} is not copied{because}")),
            Counterpart::Copy => {
                self.missing.push(format!("the leaders of topic {topic} do not report its mirror state"));
            }
            Counterpart::CutOver => return,
            Counterpart::Other => {
                self.clashes.push(format!(
                    "topic {topic} is not copied: a topic of this name exists in this cluster"
                ));
                return;
            }
        }
        self.is_refused |= reason.is_some();
    }
}

/// Returns the mirror state that the leaders report, and the source topics that are not fully mirrored. Waits while the
/// mirror may still add them.
pub async fn compare(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    requested: &[String],
    deadline: &Deadline,
) -> Result<(Known, NotCopied), AdminError> {
    let clock = client.host.clock();
    let added = deadline.at_most(ADDED_WITHIN, clock.now());
    loop {
        let begun = clock.now();
        let known = all_known(client, deadline).await?;
        let not_copied = not_copied(client, source, mirror, requested, &known).await?;
        let is_final = not_copied.missing.is_empty() || not_copied.is_refused || mirror.is_paused;
        if is_final || !added.pause(clock, clock.now() - begun).await {
            return Ok((known, not_copied));
        }
    }
}

async fn not_copied(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    requested: &[String],
    known: &Known,
) -> Result<NotCopied, AdminError> {
    let mut copied: BTreeMap<&Str, usize> = BTreeMap::new();
    for ((topic, _), _) in known.copies.iter().filter(|(_, copy)| copy.mirror == mirror.name) {
        *copied.entry(topic).or_default() += 1;
    }
    let statuses = known.statuses.get(&mirror.name).into_iter().flatten();
    let reasons: BTreeMap<&str, &str> = statuses
        .flat_map(|status| &status.refused)
        .map(|refused| (refused.topic.as_str(), refused.reason.as_str()))
        .collect_map();
    let mut here: Option<BTreeSet<Str>> = None;
    let mut found = NotCopied::default();
    let there = source.metadata(None).await?.topics;
    for topic in there.iter().filter(|topic| is_wanted(mirror, topic)) {
        let name = topic.name.clone().unwrap_or_default();
        let counts = (topic.partitions.len(), copied.get(&name).copied().unwrap_or(0));
        if counts.1 >= counts.0 || !requested.is_empty() && !requested.iter().any(|wanted| **wanted == *name)
        {
            continue;
        }
        if here.is_none() {
            let topics = client.metadata(None).await?.topics;
            here = Some(topics.into_iter().filter_map(|topic| topic.name).collect());
        }
        let counterpart = match here.as_ref().is_some_and(|here| here.contains(&name)) {
            true => counterpart(client, &name).await?,
            false => Counterpart::Missing,
        };
        found.add(&name, counts, counterpart, reasons.get(name.as_str()).copied());
    }
    found.clashes.extend(schemas_note(client, mirror, &there).await);
    Ok(found)
}

/// A note on what the mirror does not move of the source's schema registry. `there` are the topics of the source.
pub async fn schemas_note(
    client: &Client,
    mirror: &Mirror,
    there: &[MetadataResponseTopic],
) -> Option<String> {
    let is_schemas = |topic: &MetadataResponseTopic| topic.name.as_deref() == Some(SCHEMAS_TOPIC);
    if !there.iter().any(is_schemas) {
        return None;
    }
    // The note is omitted if the user lacks the permission to describe the local topic.
    let here = match client.metadata(None).await.ok()?.topics.iter().any(is_schemas) {
        true => counterpart(client, &Str::from_static(SCHEMAS_TOPIC)).await.ok()?,
        false => Counterpart::Missing,
    };
    match here {
        Counterpart::Missing if !mirror.has_topic(SCHEMAS_TOPIC) => Some(format!(
            "the schema registry of the source is not copied: add {SCHEMAS_TOPIC} to the topics of the mirror, or \
             keep that registry for the copied records"
        )),
        Counterpart::Other => Some(format!(
            "the schema registry of the source is not copied, because this cluster has its own {SCHEMAS_TOPIC}: the \
             schema ids in copied records may name other schemas here, unless you imported that registry"
        )),
        _ if mirror.has_topic(SCHEMAS_TOPIC) => Some(format!(
            "{SCHEMAS_TOPIC} does not contain the default compatibility level of the source's registry \
             (schema.compatibility.level): unless that is BACKWARD, the brokers of this cluster need it as \
             weir.registry.compatibility.level"
        )),
        _ => None,
    }
}

async fn counterpart(client: &Client, topic: &Str) -> Result<Counterpart, AdminError> {
    let set = configs::set_values(client, EntityKind::Topic, topic).await?;
    let has = |name: &str| set.get(name).is_some_and(|value| value.as_ref().is_some_and(|v| !v.is_empty()));
    Ok(match (has(TOPIC_MIRROR), has(TOPIC_SOURCE_ID)) {
        (true, _) => Counterpart::Copy,
        (false, true) => Counterpart::CutOver,
        (false, false) => Counterpart::Other,
    })
}

/// Removes the partitions that the source does not list. Returns their topics, each with the reason.
pub async fn remove_unknown(
    source: &Client,
    partitions: &mut Vec<NamedPartition>,
) -> Result<BTreeMap<Str, String>, AdminError> {
    let topics = source.metadata(None).await?.topics;
    let counts: BTreeMap<Str, usize> =
        topics.into_iter().filter_map(|it| Some((it.name?, it.partitions.len()))).collect();
    let is_unknown =
        |(topic, index): &mut NamedPartition| counts.get(topic).is_none_or(|count| *index as usize >= *count);
    let why = |topic: &Str| match counts.get(topic) {
        None | Some(0) => "the source has deleted it, or this user may not describe it".to_owned(),
        Some(count) => format!("it has only {count} partition(s) at the source"),
    };
    Ok(partitions.extract_if(.., is_unknown).map(|(topic, _)| (topic.clone(), why(&topic))).collect())
}

/// The topics of the source, `there`, that were deleted and created again since this cluster began to copy them.
pub async fn recreated(
    client: &Client,
    there: &[MetadataResponseTopic],
) -> Result<BTreeSet<Str>, AdminError> {
    let copied_ids = configs::of_all_topics(client, TOPIC_SOURCE_ID).await?;
    let with_other_id = |topic: &MetadataResponseTopic| {
        let name = topic.name.as_ref()?;
        let copied_id: Uuid = copied_ids.get(name)?.parse().ok()?;
        // Kafka before 2.8 has no topic ids.
        let are_known = !copied_id.is_zero() && !topic.topic_id.is_zero();
        (are_known && copied_id != topic.topic_id).then(|| name.clone())
    };
    Ok(there.iter().filter_map(with_other_id).collect())
}

/// Like `recreated`, for the `requested` topics or else all. Until `deadline`, it gives a standby the time to replace their
/// copies.
pub async fn await_recreated(
    client: &Client,
    source: &Client,
    requested: &[String],
    deadline: &Deadline,
) -> Result<BTreeSet<Str>, AdminError> {
    let clock = client.host.clock();
    let replaced = deadline.at_most(ADDED_WITHIN, clock.now());
    loop {
        let mut outdated = recreated(client, &source.metadata(None).await?.topics).await?;
        outdated.retain(|topic| requested.is_empty() || requested.iter().any(|name| **name == **topic));
        if outdated.is_empty() || !replaced.pause(clock, Duration::ZERO).await {
            return Ok(outdated);
        }
    }
}

pub async fn was_cut_over(client: &Client, topic: &Str) -> Result<bool, AdminError> {
    Ok(counterpart(client, topic).await? == Counterpart::CutOver)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_and_partitions_without_a_copy_are_missing_unless_they_were_cut_over() {
        let topic = Str::from("t");
        let added = |counts, counterpart, reason| {
            let mut found = NotCopied::default();
            found.add(&topic, counts, counterpart, reason);
            found
        };
        let grown = added((6, 3), Counterpart::Copy, None);
        assert_eq!(grown.missing, ["topic t has 6 partitions at the source, and 3 are copied"]);
        let refused = added((1, 0), Counterpart::Missing, Some("no room"));
        assert_eq!(refused.missing, ["topic t is not copied: no room"]);
        assert!(refused.is_refused && !grown.is_refused);
        assert_eq!(added((1, 0), Counterpart::CutOver, None), NotCopied::default());
        let clash = added((1, 0), Counterpart::Other, Some("a topic of this name is here"));
        assert!(clash.missing.is_empty() && clash.clashes.len() == 1);
    }
}
