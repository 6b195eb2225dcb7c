//! Plans and applies an offset reset for a group without members.
//!
//! New offsets are clamped to the range between the earliest and the latest offset.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;
use wire::client::NamedPartition;

use super::describe::Described;
use super::positions::{self, Positions};
use super::{GroupType, offsets, share_offsets};

use crate::client::{Client, no_such_partition, topic_and_partitions};
use crate::offsets::{EARLIEST, LATEST, Offsets, at};
use crate::{AdminError, ErrorKind};

/// The target of a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    Earliest,
    Latest,
    Current,
    Offset(i64),
    Shift(i64),
    /// Milliseconds since 1970.
    Time(i64),
}

/// The change in one partition.
#[derive(Clone, Copy, Debug)]
pub struct Move {
    pub current: Option<i64>,
    pub new: i64,
    pub begin: i64,
    pub end: i64,
}

pub type Moves = BTreeMap<NamedPartition, Move>;

impl Move {
    /// The number of offsets that the group has passed and will read again.
    pub fn repeated(&self) -> i64 {
        self.current.map_or(0, |current| (current.min(self.end) - self.new).max(0))
    }

    /// The number of offsets in the log that the group will never read.
    pub fn skipped(&self) -> i64 {
        (self.new - self.current.unwrap_or(0).max(self.begin)).max(0)
    }
}

/// `topics` are `orders` or `orders:0,2`. Without topics, the plan covers all partitions that have an offset, except
/// those of repartition topics. It also returns the names of these topics.
pub async fn plan(
    client: &Client,
    group: &Described,
    topics: &[String],
    place: Place,
) -> Result<(Moves, BTreeSet<Str>), AdminError> {
    refuse_members(group)?;
    let mut failures = Vec::new();
    let positions = positions::read_with_failures(client, group, &mut failures).await?;
    if let Some(error) = failures.pop() {
        return Err(error);
    }
    let (omitted, wanted): (Vec<NamedPartition>, Vec<NamedPartition>) = if topics.is_empty() {
        positions.keys().cloned().partition(|(topic, _)| is_repartition_topic(group, topic))
    } else {
        (Vec::new(), partitions(client, topics).await?)
    };
    let moves = moves(client, place, &wanted, &positions).await?;
    Ok((moves, omitted.into_iter().map(|(topic, _)| topic).collect()))
}

/// Kafka Streams fills these topics again from its sources, so their old records would count twice. The group of an
/// application with the classic protocol has no topology, and only the names show them.
fn is_repartition_topic(group: &Described, topic: &Str) -> bool {
    let mut parts = group.topology.iter().flat_map(|topology| &topology.subtopologies);
    if let Some(reader) = parts.find(|part| part.input_topics.contains(topic)) {
        return reader.repartition_topics.contains(topic);
    }
    let rest =
        topic.strip_prefix(group.name.as_str()).and_then(|rest| rest.strip_prefix('-')).unwrap_or_default();
    group.kind != GroupType::Share && metadata::mirrors::has_repartition_name(rest)
}

pub async fn apply(client: &Client, group: &Described, new: Offsets) -> Result<(), AdminError> {
    refuse_members(group)?;
    if new.is_empty() {
        return Ok(());
    }
    if group.kind == GroupType::Share {
        return share_offsets::alter(client, &group.name, &new).await;
    }
    let mut names: Vec<String> = new.keys().map(|(topic, _)| topic.to_string()).collect();
    names.dedup();
    let topics = client.topics(&names).await?;
    let topic_names = topics.into_iter().filter_map(|topic| Some((topic.topic_id, topic.name?))).collect();
    offsets::commit(client, &group.name, &offsets::plain(new), &topic_names).await
}

fn refuse_members(group: &Described) -> Result<(), AdminError> {
    if !group.members.is_empty() {
        let (name, members, state) = (&group.name, group.members.len(), &group.state);
        let message = format!(
            "cannot reset the offsets of group {name} while it has members ({members}, state {state}): stop them first"
        );
        return Err(AdminError::new(ErrorKind::Conflict, message)
            .about(format!("group {name}"))
            .with_advice(&format!("; `weir group describe {name} --members` shows them")));
    }
    Ok(())
}

async fn partitions(client: &Client, topics: &[String]) -> Result<Vec<NamedPartition>, AdminError> {
    let mut wanted = BTreeSet::new();
    for text in topics {
        let (topic, partitions) = topic_and_partitions(text)?;
        let there = client.topic(&topic).await?.partitions;
        let there: BTreeSet<i32> = there.iter().map(|p| p.partition_index).collect();
        let partitions = partitions.unwrap_or_else(|| there.iter().copied().collect());
        if let Some(absent) = partitions.iter().find(|p| !there.contains(p)) {
            return Err(no_such_partition(&topic, *absent));
        }
        wanted.extend(partitions.into_iter().map(|p| (Str::from(topic.as_str()), p)));
    }
    Ok(wanted.into_iter().collect())
}

async fn moves(
    client: &Client,
    place: Place,
    wanted: &[NamedPartition],
    positions: &Positions<'_>,
) -> Result<Moves, AdminError> {
    let begins = at(client, wanted, EARLIEST).await?;
    let ends = at(client, wanted, LATEST).await?;
    let by_time = match place {
        Place::Time(ms) => at(client, wanted, ms.max(0)).await?,
        _ => BTreeMap::new(),
    };
    let mut moved = BTreeMap::new();
    for key in wanted {
        let (begin, end) = (begins[key], ends[key]);
        let current = positions.get(key).and_then(|position| position.current);
        let new = match place {
            Place::Earliest => begin,
            Place::Latest => end,
            Place::Current => current.unwrap_or(end),
            Place::Offset(offset) => offset,
            Place::Shift(count) => current.ok_or_else(|| nothing_to_shift(key))?.saturating_add(count),
            // All records are older than the requested time.
            Place::Time(_) => by_time.get(key).copied().filter(|offset| *offset >= 0).unwrap_or(end),
        };
        moved.insert(key.clone(), Move { current, new: new.clamp(begin, end.max(begin)), begin, end });
    }
    Ok(moved)
}

fn nothing_to_shift((topic, index): &NamedPartition) -> AdminError {
    AdminError::new(ErrorKind::Conflict, format!("{topic}-{index} has no committed offset to shift"))
        .about(format!("{topic}-{index}"))
        .with_advice("; --to-offset sets one")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_show_the_repartition_topics_of_a_classic_group() {
        let group = Described { name: "app".to_owned(), ..Described::default() };
        for (topic, expected) in [
            ("app-counts-repartition", true),
            ("app-join-subscription-response-topic", true),
            ("app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic", true),
            ("app-orders", false),
            ("apple-counts-repartition", false),
        ] {
            assert_eq!(is_repartition_topic(&group, &topic.into()), expected, "{topic}");
        }
    }

    #[test]
    fn only_offsets_in_the_log_count_as_repeated_or_skipped() {
        let counts = |current, new| {
            let moved = Move { current, new, begin: 100, end: 200 };
            (moved.repeated(), moved.skipped())
        };
        assert_eq!((counts(Some(150), 100), counts(Some(150), 200)), ((50, 0), (0, 50)));
        assert_eq!((counts(Some(10), 120), counts(Some(900), 120)), ((0, 20), (80, 0)));
        assert_eq!(counts(None, 130), (0, 30));
    }
}
