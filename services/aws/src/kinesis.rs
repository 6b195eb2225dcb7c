//! Routes the operations of Kinesis Data Streams, and finds the stream that a request names.

mod consumers;
mod iterator;
mod properties;
mod record_list;
mod records;
mod shards;
mod streams;
mod subscription;
pub(crate) mod usual_put;

use serde_json::Value;
use wire::{Operation, Resource};

pub(crate) use self::streams::{create_topic, summaries};
pub(crate) use self::subscription::{SUBSCRIPTION_LIFETIME, Subscriptions};
use crate::error::{Kind, Result, unknown_operation};
use crate::input::Input;
use crate::request::{Api, Reply, Request, resource_in};
use crate::streams::{Stream, is_hidden, not_found};
use crate::tags::{self, TagChange};

/// AWS allows 128 characters, and so does CreateStream. An existing topic may have a longer name.
const NAME_CHARS_MAX: usize = 249;

pub(crate) async fn move_records(request: Request) -> Result<Reply> {
    match request.user.operation.as_str() {
        "PutRecord" | "PutRecords" => Box::pin(records::put(request)).await,
        "GetShardIterator" => Ok(Reply::Value(200, Box::pin(records::get_iterator(&request)).await?)),
        "GetRecords" => Box::pin(records::get(&request)).await,
        "SubscribeToShard" => Box::pin(subscription::start(&request)).await,
        other => Err(unknown_operation(other)),
    }
}

pub(crate) async fn serve(request: &Request) -> Result<Value> {
    match request.user.operation.as_str() {
        "CreateStream" => Box::pin(streams::create(request)).await,
        "DeleteStream" => Box::pin(streams::delete(request)).await,
        "DescribeStream" | "DescribeStreamSummary" => streams::describe(request).await,
        "ListStreams" => streams::list(request),
        "DescribeLimits" => Ok(streams::limits(request)),
        "ListShards" => shards::list(request).await,
        "SplitShard" | "MergeShards" | "UpdateShardCount" => shards::reshard(request).await,
        "RegisterStreamConsumer" => consumers::register(request).await,
        "DeregisterStreamConsumer" => consumers::deregister(request).await,
        "DescribeStreamConsumer" => consumers::describe(request).await,
        "ListStreamConsumers" => consumers::list(request).await,
        "IncreaseStreamRetentionPeriod" | "DecreaseStreamRetentionPeriod" | "UpdateMaxRecordSize" => {
            Box::pin(properties::change_config(request)).await
        }
        "UpdateStreamMode"
        | "UpdateStreamWarmThroughput"
        | "UpdateStreamRecordDistributionStrategy"
        | "EnableEnhancedMonitoring"
        | "DisableEnhancedMonitoring" => properties::change(request).await,
        "AddTagsToStream" | "TagResource" => {
            let tags = request.get("Tags");
            tags.check_length(tags.members()?.len(), &(1..=200))?;
            change_tags(request, TagChange::adding(tags)?).await
        }
        "RemoveTagsFromStream" | "UntagResource" => {
            change_tags(request, TagChange::removing(request.get("TagKeys"))?).await
        }
        "ListTagsForStream" | "ListTagsForResource" => {
            let stream = stream_of(request, Operation::Describe).await?;
            tags::as_page(request, &stream.document, &consumers::tag_prefix(request, &stream)?)
        }
        other => reject(other),
    }
}

fn reject(operation: &str) -> Result<Value> {
    let reasons = [
        ("StreamEncryption", "Weir does not encrypt records with KMS; encrypt the volumes and the bucket"),
        ("ResourcePolicy", "Weir has no resource policies; use `weir acl add`"),
        ("AccountSettings", "Weir has no billing"),
        ("Channel", "Weir has no channels; use a Firehose stream or `weir delivery create`"),
        ("Queue", "Weir has queues only as share groups, through the Kafka protocol"),
    ];
    let (_, reason) = reasons
        .iter()
        .find(|(part, _)| operation.contains(part))
        .ok_or_else(|| unknown_operation(operation))?;
    Kind::Invalid.fail(format!("{operation} is not supported: {reason}"))
}

async fn change_tags(request: &Request, change: TagChange) -> Result<Value> {
    let stream = stream_of(request, Operation::AlterConfigs).await?;
    let find = &|image: &metadata::Image| {
        let stream = stream.read_again(image)?;
        consumers::tag_prefix(request, &stream).map(|prefix| (stream.document, prefix))
    };
    change.store(request, stream.name(), find).await.map(|()| Value::Null)
}

/// The stream in an ARN, and `NAME:SECONDS` if it is that of a consumer.
pub(crate) fn read_arn(arn: Input<'_>) -> Result<(&str, Option<&str>)> {
    let path = resource_in(arn.text(1..=2048)?, Api::Kinesis.service()).unwrap_or_default();
    match path.split('/').collect::<Vec<_>>()[..] {
        ["stream", name] => Ok((name, None)),
        ["stream", name, "consumer", consumer] => Ok((name, Some(consumer))),
        _ => {
            Err(arn.violation(r"satisfy regular expression pattern: arn:aws.*:kinesis:.*:\d{12}:stream/\S+"))
        }
    }
}

fn stream_arn(request: &Request, name: &str) -> String {
    request.arn(Api::Kinesis, &format!("stream/{name}"))
}

/// All arguments that name a stream must agree with each other, and with `known`.
fn name_in<'a>(request: &'a Request, known: Option<&'a str>) -> Result<&'a str> {
    let arns = ["StreamARN", "ConsumerARN", "ResourceARN"]
        .into_iter()
        .filter_map(|field| request.get(field).given());
    let given = request.get("StreamName").given().map(|name| name.identifier(NAME_CHARS_MAX));
    let mut names =
        arns.map(|arn| Ok(read_arn(arn)?.0)).chain(given).chain(known.map(Ok)).collect::<Result<Vec<_>>>()?;
    names.dedup();
    match names[..] {
        [name] => Ok(name),
        [] => Kind::Invalid.fail("StreamName or StreamARN is required"),
        _ => Kind::Invalid.fail("The arguments name different streams"),
    }
}

async fn stream_of(request: &Request, permission: Operation) -> Result<Stream> {
    find(request, name_in(request, None)?, permission, None).await
}

fn known(request: &Request, name: &str) -> Result<Stream> {
    if is_hidden(&request.image(), name) { Err(not_found(name)) } else { request.streams.known(name) }
}

/// With `shard`, the stream has that shard.
async fn find(request: &Request, name: &str, permission: Operation, shard: Option<i32>) -> Result<Stream> {
    request.user.check(permission, Resource::topic(name))?;
    let look = || {
        let stream = known(request, name)?;
        shard.map(|number| stream.shard(number)).transpose()?;
        Ok(stream)
    };
    request.streams.find(&look).await
}

/// AWS reads only the number after the hyphen.
fn shard_number(id: Input<'_>) -> Result<i32> {
    let text = id.identifier(128)?;
    let number = text.rsplit('-').next().and_then(|digits| digits.parse().ok());
    number.ok_or_else(|| Kind::NotFound.error(format!("Shard {text} does not exist")))
}

fn hash_key(key: Input<'_>) -> Result<u128> {
    key.digits(39)?.parse().map_err(|_| Kind::Invalid.error(format!("{} must be below 2^128", key.name)))
}

fn stop_dry_run(request: &Request) -> Result<()> {
    match request.get("DryRun").flag_or(false)? {
        true => Kind::Named(400, "DryRunOperationException")
            .fail("The request would have succeeded, but DryRun is set"),
        false => Ok(()),
    }
}
