//! Finds and aborts hanging transactions: those that are open in a partition, but that no coordinator will end.
//!
//!     read the partition -> query the coordinators -> read the partition again
//!
//! A coordinator records a partition before the first write and keeps it until the marker is written. A transaction
//! is therefore hanging if it is open at both reads and no coordinator has its partition in between. Its age is
//! irrelevant, and unreliable because producers set the timestamps.

use std::collections::BTreeSet;

use metadata::mirrors::TOPIC_MIRROR;
use protocol::Str;
use protocol::messages::describe_producers_response::ProducerState;
use protocol::transaction_ending::Ending;
use wire::client::NamedPartition;

use super::coordinators;
use super::open::{self, OpenTransactions};
use crate::client::{Client, no_such_partition, topic_and_partitions};
use crate::configs::{EntityKind, describe_request};
use crate::error::check_about;
use crate::{AdminError, ErrorKind};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// A coordinator will end it.
    Active,
    /// The topic is a copy, and the marker will come from the source cluster.
    Mirrored,
    Hanging,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::Active => "active",
            Status::Mirrored => "mirrored",
            Status::Hanging => "hanging",
        }
    }
}

/// An open transaction of one partition.
pub struct Finding {
    pub partition: NamedPartition,
    pub producer: ProducerState,
    pub status: Status,
    /// The transactional id that uses the producer id, with its current epoch.
    pub owner: Option<(Str, i16)>,
}

/// The open transactions of the topics (`orders` or `orders:0,2`). Unreadable partitions are added to `failures`.
pub async fn find(
    client: &Client,
    topics: &[String],
    failures: &mut Vec<AdminError>,
) -> Result<Vec<Finding>, AdminError> {
    let open = open::read(client, selected(client, topics).await?, failures).await;
    examine(client, open, failures).await
}

/// The partitions of the topics. Without topics, all partitions including those of internal topics.
async fn selected(client: &Client, topics: &[String]) -> Result<Vec<NamedPartition>, AdminError> {
    let mut partitions = BTreeSet::new();
    if topics.is_empty() {
        for topic in client.metadata(None).await?.topics {
            let name = topic.name.unwrap_or_default();
            partitions.extend(topic.partitions.iter().map(|p| (name.clone(), p.partition_index)));
        }
    }
    for text in topics {
        let (name, indexes) = topic_and_partitions(text)?;
        partitions.extend(existing(client, &name, indexes).await?);
    }
    Ok(partitions.into_iter().collect())
}

/// These partitions of a topic, or all. Fails if one does not exist.
async fn existing(
    client: &Client,
    name: &str,
    indexes: Option<Vec<i32>>,
) -> Result<Vec<NamedPartition>, AdminError> {
    let topics = client.topics(&[name.to_owned()]).await?;
    let all: Vec<i32> = topics.iter().flat_map(|t| &t.partitions).map(|p| p.partition_index).collect();
    if let Some(index) = indexes.iter().flatten().find(|index| !all.contains(index)) {
        return Err(no_such_partition(name, *index));
    }
    Ok(indexes.unwrap_or(all).into_iter().map(|index| (Str::from(name), index)).collect())
}

/// Determines the status of each transaction, and omits those that end meanwhile.
async fn examine(
    client: &Client,
    open: OpenTransactions,
    failures: &mut Vec<AdminError>,
) -> Result<Vec<Finding>, AdminError> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let undecided = |error: AdminError| {
        error.context(|why| format!("cannot determine whether a transaction is hanging: {why}"))
    };
    let partitions: BTreeSet<_> = open.keys().map(|(partition, _)| partition.clone()).collect();
    let producer_ids = open.values().map(|producer| producer.producer_id).collect();
    let states = coordinators::of_producers(client, producer_ids).await.map_err(undecided)?;
    let topics = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    let copies = copies(client, topics).await.map_err(undecided)?;
    let still_open = open::read(client, partitions.into_iter().collect(), failures).await;
    let mut findings = Vec::new();
    for (key, producer) in open {
        if still_open.get(&key).is_none_or(|now| now.producer_id != producer.producer_id) {
            continue;
        }
        let (partition, _) = key;
        let (status, state) = match states.get(&producer.producer_id) {
            _ if copies.contains(&partition.0) => (Status::Mirrored, None),
            Some(state) if Ending::of(state, &partition).is_some() => (Status::Active, Some(state)),
            state => (Status::Hanging, state),
        };
        let owner = state.map(|state| (state.transactional_id.clone(), state.producer_epoch));
        findings.push(Finding { partition, producer, status, owner });
    }
    Ok(findings)
}

/// Those of the topics that a mirror writes.
async fn copies(client: &Client, topics: BTreeSet<Str>) -> Result<BTreeSet<Str>, AdminError> {
    let request = describe_request(EntityKind::Topic, topics, &[TOPIC_MIRROR]);
    let mut copies = BTreeSet::new();
    for result in client.cluster.call_any(&request, true).await?.results {
        let topic = format!("topic {}", result.resource_name);
        check_about(&topic, &format!("the configs of {topic}"), result.error_code, None)?;
        let mirror = result.configs.iter().find(|config| config.name == *TOPIC_MIRROR);
        if mirror.and_then(|config| config.value.as_deref()).is_some_and(|name| !name.is_empty()) {
            copies.insert(result.resource_name);
        }
    }
    Ok(copies)
}

/// Aborts a hanging transaction in one partition, and returns its producer id.
pub async fn abort(
    client: &Client,
    (topic, index): NamedPartition,
    start_offset: i64,
) -> Result<i64, AdminError> {
    let mut failures = Vec::new();
    let mut open =
        open::read(client, existing(client, &topic, Some(vec![index])).await?, &mut failures).await;
    open.retain(|(_, start), _| *start == start_offset);
    let Some(finding) = examine(client, open, &mut failures).await?.pop() else {
        return Err(failures.pop().unwrap_or_else(|| {
            let message = format!("no open transaction starts at offset {start_offset} of {topic}-{index}");
            AdminError::new(ErrorKind::NotFound, message)
                .about(format!("{topic}-{index}"))
                .with_advice("; `weir transaction find-hanging --all` shows the open transactions")
        }));
    };
    if let Some(error) = objection(&finding) {
        let error = error.context(|why| format!("the transaction was not aborted: {why}"));
        return Err(error.about(format!("{topic}-{index}")));
    }
    if !client.is_dry_run {
        open::write_marker(client, &finding.partition, &finding.producer, false).await?;
    }
    Ok(finding.producer.producer_id)
}

/// The reason why a marker could abort one part of a transaction that commits elsewhere.
fn objection(finding: &Finding) -> Option<AdminError> {
    match (finding.status, &finding.owner) {
        (Status::Mirrored, _) => {
            let message = "a mirror writes this topic; end the transaction in the source cluster";
            Some(AdminError::new(ErrorKind::Conflict, message))
        }
        (Status::Active, Some((id, _))) => {
            let id = id.as_str();
            let message =
                format!("it is not hanging, because the coordinator of transactional id {id:?} will end it");
            let advice = "; `weir transaction abort ID` aborts it in all of its partitions";
            Some(AdminError::new(ErrorKind::Conflict, message).with_advice(advice))
        }
        // After a write with a newer epoch, the leader rejects the marker. With the same epoch it cannot.
        (_, Some((id, epoch))) if i32::from(*epoch) <= finding.producer.producer_epoch => {
            let id = id.as_str();
            let message = format!("the producer of transactional id {id:?} can still add records to it");
            let advice = "; restart that producer or fence it with `weir transaction abort ID`, then repeat this command";
            Some(AdminError::new(ErrorKind::Conflict, message).with_advice(advice))
        }
        _ => None,
    }
}
