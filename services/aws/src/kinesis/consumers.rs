//! The consumers that are registered for enhanced fan-out. They have no position; clients keep their own.

use metadata::Image;
use serde_json::{Value, json};
use wire::{Operation, Resource};

use super::{iterator, name_in, read_arn, stream_arn, stream_of};
use crate::error::{Kind, Result};
use crate::input::seconds;
use crate::request::Request;
use crate::store::set;
use crate::streams::Stream;
use crate::tags::{self, TagChange};

const CONSUMERS_MAX: usize = 50;
const PREFIX: &str = "consumer.";
const OWNER: &str = "owner.";

#[derive(PartialEq, Eq)]
pub(super) struct Consumer {
    pub(super) name: String,
    pub(super) created_seconds: i64,
}

pub(super) fn all(stream: &Stream) -> Vec<Consumer> {
    let read = |(name, time): (&str, &str)| Consumer {
        name: name.to_owned(),
        created_seconds: time.parse().unwrap_or(0),
    };
    stream.document.with_prefix(PREFIX).into_iter().map(read).collect()
}

/// Reads `NAME` or `NAME:SECONDS`.
fn named(stream: &Stream, id: &str) -> Result<Consumer> {
    let name = id.split(':').next().unwrap_or_default();
    let found = stream
        .document
        .json::<Option<i64>>(&format!("{PREFIX}{name}"))
        .map(|created_seconds| Consumer { name: name.to_owned(), created_seconds });
    let missing = || Kind::NotFound.error(format!("Consumer {id} of stream {} not found", stream.name()));
    found.filter(|it| id == name || id == it.id()).ok_or_else(missing)
}

impl Consumer {
    fn id(&self) -> String {
        format!("{}:{}", self.name, self.created_seconds)
    }

    fn tag_prefix(&self) -> String {
        format!("tag:{}:", self.name)
    }

    /// Fails if it was deregistered.
    pub(super) fn check(&self, stream: &Stream) -> Result<()> {
        named(stream, &self.id()).map(drop)
    }

    fn json(&self, request: &Request, stream: &Stream) -> Value {
        let arn = stream_arn(request, stream.name());
        json!({
            "ConsumerName": self.name,
            "ConsumerARN": format!("{arn}/consumer/{}", self.id()),
            "ConsumerStatus": "ACTIVE",
            "ConsumerCreationTimestamp": seconds(self.created_seconds * 1000),
            "StreamARN": arn,
        })
    }
}

/// `ResourceARN` may name a consumer instead of the stream.
pub(super) fn tag_prefix(request: &Request, stream: &Stream) -> Result<String> {
    match request.get("ResourceARN").given().map(read_arn).transpose()? {
        Some((_, Some(id))) => Ok(named(stream, id)?.tag_prefix()),
        _ => Ok(tags::OWN.to_owned()),
    }
}

pub(super) async fn find(request: &Request, permission: Operation) -> Result<(Stream, Consumer)> {
    let given = request.get("ConsumerName").given().map(|name| name.identifier(128)).transpose()?;
    let id = match (request.get("ConsumerARN").given().map(read_arn).transpose()?, given) {
        (Some((_, Some(id))), _) if given.is_none() || given == id.split(':').next() => id,
        (None, Some(name)) => name,
        _ => {
            return Kind::Invalid
                .fail("Name one consumer, with ConsumerARN or with StreamARN and ConsumerName");
        }
    };
    let name = name_in(request, None)?;
    request.user.check(permission, Resource::topic(name))?;
    let stream = request
        .streams
        .find(&|| super::known(request, name).and_then(|it| named(&it, id).map(|_| it)))
        .await?;
    named(&stream, id).map(|consumer| (stream, consumer))
}

pub(super) async fn register(request: &Request) -> Result<Value> {
    let (name, tags) =
        (request.get("ConsumerName").identifier(128)?, TagChange::adding(request.get("Tags"))?);
    let stream = stream_of(request, Operation::Read).await?;
    let consumer = Consumer { name: name.to_owned(), created_seconds: request.now_ms() / 1000 };
    let mut fields = tags.fields(&consumer.tag_prefix());
    fields.extend([
        set(format!("{PREFIX}{name}"), consumer.created_seconds),
        set(format!("{OWNER}{name}"), &request.user.principal),
    ]);
    let decide = &mut |image: &Image| match stream.read_again(image)? {
        stream if named(&stream, name).is_ok() => {
            Kind::InUse.fail(format!("Consumer {name} of stream {} already exists", stream.name()))
        }
        stream if all(&stream).len() >= CONSUMERS_MAX => {
            Kind::Limit.fail(format!("A stream can have at most {CONSUMERS_MAX} consumers"))
        }
        stream => Ok(stream.document.change(fields.clone())),
    };
    request.user.update(json!({"stream": stream.name(), "consumer": name}), decide).await?;
    Ok(json!({"Consumer": consumer.json(request, &stream)}))
}

pub(super) async fn deregister(request: &Request) -> Result<Value> {
    let (stream, consumer) = find(request, Operation::Read).await?;
    let owner = format!("{OWNER}{}", consumer.name);
    if !request.user.principal.is(stream.document.text(&owner).unwrap_or_default()) {
        request.user.check(Operation::AlterConfigs, Resource::topic(stream.name()))?;
    }
    let (field, tags) = (format!("{PREFIX}{}", consumer.name), consumer.tag_prefix());
    let decide = &mut |image: &Image| {
        let stream = stream.read_again(image)?;
        let own = stream
            .document
            .values
            .keys()
            .filter(|name| name.as_str() == field || name.as_str() == owner || name.starts_with(&tags));
        consumer
            .check(&stream)
            .map(|()| stream.document.change(own.map(|name| (name.to_string(), None)).collect()))
    };
    request
        .user
        .update(json!({"stream": stream.name(), "consumer": consumer.name}), decide)
        .await
        .map(|()| Value::Null)
}

pub(super) async fn describe(request: &Request) -> Result<Value> {
    let (stream, consumer) = find(request, Operation::Describe).await?;
    Ok(json!({"ConsumerDescription": consumer.json(request, &stream)}))
}

pub(super) async fn list(request: &Request) -> Result<Value> {
    let (limit, token) =
        (request.get("MaxResults").number_or(100, 1..=10_000)? as usize, iterator::next_token(request)?);
    let stream =
        super::find(request, name_in(request, token[0].as_str())?, Operation::Describe, None).await?;
    let later: Vec<_> =
        all(&stream).into_iter().filter(|it| Some(it.name.as_str()) > token[1].as_str()).collect();
    let next = (later.len() > limit)
        .then(|| iterator::token(request, "NextToken", &json!([stream.name(), later[limit - 1].name])));
    Ok(
        json!({"Consumers": later.iter().take(limit).map(|it| it.json(request, &stream)).collect::<Value>(), "NextToken": next}),
    )
}
