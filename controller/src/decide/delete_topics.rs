//! DeleteTopics, by name and by id.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::configs::Values;
use metadata::deletions::{self, KeptTopic};
use metadata::mirrors::{self, TOPIC_SOURCE_ID};
use metadata::{ConfigResource, Image, Mirror, Record};
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, RemoveTopicRecord};
use protocol::{ErrorCode, Str, Uuid};

use super::{Allowance, Context, Decision, Refusal, configs, ownership};

/// The metadata remembers this number of deletions. Brokers note them in the bucket within seconds.
const DELETIONS_MAX: usize = 10_000;

/// A request identifies a topic by name or by id, never by both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Named {
    Name(Str),
    Id(Uuid),
}

/// A requester's topic permissions. Without Describe, the requester must not learn whether a topic exists.
pub struct TopicAccess<'a> {
    pub may_describe: &'a dyn Fn(&str) -> bool,
    pub may_delete: &'a dyn Fn(&str) -> bool,
}

/// DeleteTopics: deletes or rejects each topic separately. The id of a kept topic ends its grace period.
pub fn delete_topics(
    context: &Context<'_>,
    request: &DeleteTopicsRequest,
    access: &TopicAccess<'_>,
    allowance: &mut Allowance,
) -> Result<Decision<DeleteTopicsResponse>, Refusal> {
    let mut records = Vec::new();
    let mut deleted = Vec::new();
    let mut responses = Vec::new();
    let mut times: BTreeMap<Named, usize> = BTreeMap::new();
    for named in names_of(request) {
        match named {
            Ok(named) => *times.entry(named).or_default() += 1,
            Err((name, topic_id, refusal)) => responses.push(result(name, topic_id, Err(refusal))),
        }
    }
    let by_name: Vec<Str> = times
        .keys()
        .filter_map(|named| if let Named::Name(name) = named { Some(name.clone()) } else { None })
        .collect();
    let by_id: Vec<Uuid> =
        times.keys().filter_map(|named| if let Named::Id(id) = named { Some(*id) } else { None }).collect();
    for (named, times) in times {
        if let Named::Id(id) = named
            && let Some(kept) = KeptTopic::find(context.image, id)
        {
            let outcome = check(&named, times, Some(&kept.name), false, access);
            if outcome.is_ok() {
                records.extend(configs::removal(context.image, &KeptTopic::resource(id)));
                deleted.push(id);
            }
            responses.push(result(None, id, outcome));
            continue;
        }
        let topic = match &named {
            Named::Name(name) => context.image.topics.by_name(name),
            Named::Id(id) => context.image.topics.by_id(*id),
        };
        let is_named_too = topic.is_some_and(|topic| by_name.contains(&topic.name));
        if times == 1 && matches!(named, Named::Id(_)) && is_named_too {
            // It is reported under its name.
            continue;
        }
        let (name, id) = match (&named, topic.filter(|_| times == 1)) {
            (Named::Name(name), _) if !(access.may_delete)(name) => (Some(name.clone()), Uuid::ZERO),
            (_, Some(topic)) if (access.may_describe)(&topic.name) => (Some(topic.name.clone()), topic.id),
            (Named::Name(name), _) => (Some(name.clone()), Uuid::ZERO),
            (Named::Id(id), _) => (None, *id),
        };
        let is_twice = topic.is_some_and(|topic| by_id.contains(&topic.id));
        let partitions = topic.map_or(0, |topic| topic.partitions.len());
        let protected = topic.filter(|_| !request.force);
        let outcome = check(&named, times, topic.map(|t| &*t.name), is_twice, access)
            .and_then(|()| protected.map_or(Ok(()), |it| ownership::check_deletion(context.image, &it.name)))
            .and_then(|()| allowance.take(partitions));
        if outcome.is_ok() {
            records.push(Record::from(RemoveTopicRecord { topic_id: id, ..Default::default() }));
            deleted.push(id);
        }
        responses.push(result(name, id, outcome));
    }
    // A broker must never see that a topic is gone before it sees the proof.
    records.splice(..0, proofs(context, &deleted));
    records.splice(..0, exclusions(context.image, &deleted));
    Ok(Decision { records, response: DeleteTopicsResponse { responses, ..Default::default() } })
}

/// The records that allow brokers to delete the stray logs of these topics and their objects in the bucket, and a standby
/// its copies.
fn proofs(context: &Context<'_>, deleted: &[Uuid]) -> Vec<Record> {
    if deleted.is_empty() || !context.image.features.has_weir_formats_2() {
        return Vec::new();
    }
    let resource = ConfigResource::deleted_topics();
    let known = context.image.configs.values(&resource).into_iter().flat_map(|values| values.iter());
    let mut known: Vec<_> = known.map(|(id, proof)| (deletions::offset_of_proof(proof), id)).collect();
    known.sort_unstable();
    known.truncate((known.len() + deleted.len()).saturating_sub(DELETIONS_MAX));
    let added = deleted.iter().map(|id| {
        configs::record(&resource, &Str::from(id.to_string()), Some(deletions::proof(context.image, *id)))
    });
    known.into_iter().map(|(_, id)| configs::record(&resource, id, None)).chain(added).collect()
}

/// Keeps mirrors from copying a topic again that was cut over and is now deleted.
fn exclusions(image: &Image, deleted: &[Uuid]) -> Vec<Record> {
    let exclude = Str::from_static("topics.exclude");
    let was_cut_over = |name: &&Str| {
        image.configs.value(&ConfigResource::topic(name), TOPIC_SOURCE_ID).is_some()
            && Mirror::of_topic(image, name).is_none()
    };
    let names = deleted.iter().filter_map(|id| Some(&image.topics.by_id(*id)?.name));
    let names: Vec<&Str> = names.filter(was_cut_over).collect();
    let ordinary = Mirror::all(image).into_iter().filter(|(name, _)| image.configs.pair_of(name).is_none());
    let exclusion = |(name, values): (Str, Arc<Values>)| {
        let mirror = Mirror::parse(&name, &values).ok()?;
        let mut added = names.iter().copied().filter(|topic| mirror.has_topic(topic)).peekable();
        added.peek()?;
        let value = Str::from(mirrors::excluding(values.get(&exclude).map(Str::as_str), added));
        configs::check_lengths([&value]).ok()?;
        Some(configs::record(&ConfigResource::mirror(&name), &exclude, Some(value)))
    };
    if names.is_empty() { Vec::new() } else { ordinary.filter_map(exclusion).collect() }
}

fn result(name: Option<Str>, topic_id: Uuid, outcome: Result<(), Refusal>) -> DeletableTopicResult {
    let (error_code, error_message) = super::code_and_message(&outcome);
    DeletableTopicResult { name, topic_id, error_code, error_message }
}

type Unnamed = (Option<Str>, Uuid, Refusal);

/// The topics of a request of any version.
fn names_of(request: &DeleteTopicsRequest) -> Vec<Result<Named, Unnamed>> {
    let invalid = |message| Refusal::new(ErrorCode::InvalidRequest, message);
    let old = request.topic_names.iter().map(|name| Ok(Named::Name(name.clone())));
    let new = request.topics.iter().map(|state| match (&state.name, state.topic_id) {
        (Some(name), Uuid::ZERO) => Ok(Named::Name(name.clone())),
        (Some(name), id) => {
            Err((Some(name.clone()), id, invalid("You may not specify both topic name and topic id.")))
        }
        (None, Uuid::ZERO) => Err((None, Uuid::ZERO, invalid("Neither topic name nor id were specified."))),
        (None, id) => Ok(Named::Id(id)),
    });
    old.chain(new).collect()
}

/// `topic` is the topic's name if it exists. `is_twice` means that the request also has its id.
fn check(
    named: &Named,
    times: usize,
    topic: Option<&str>,
    is_twice: bool,
    access: &TopicAccess<'_>,
) -> Result<(), Refusal> {
    let refuse = |code, message: &str| Err(Refusal::new(code, message));
    let invalid = |message| refuse(ErrorCode::InvalidRequest, message);
    let unknown = || match named {
        Named::Id(_) => refuse(ErrorCode::UnknownTopicId, "This server does not host this topic ID."),
        Named::Name(_) => {
            refuse(ErrorCode::UnknownTopicOrPartition, "This server does not host this topic-partition.")
        }
    };
    match (named, topic) {
        (Named::Name(_), _) if times > 1 => invalid("Duplicate topic name."),
        (Named::Id(_), _) if times > 1 => invalid("Duplicate topic id."),
        (Named::Id(_), Some(name)) if !(access.may_describe)(name) => {
            refuse(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.")
        }
        (Named::Name(name), None) if !(access.may_describe)(name) => {
            refuse(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.")
        }
        (_, None) => unknown(),
        (_, Some(name)) if !(access.may_delete)(name) => {
            refuse(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.")
        }
        (Named::Name(_), Some(_)) if is_twice => {
            invalid("The provided topic name maps to an ID that was already supplied.")
        }
        _ => Ok(()),
    }
}
