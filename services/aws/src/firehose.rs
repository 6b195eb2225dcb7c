//! The operations of Amazon Data Firehose. A stream is the delivery of the same name, with `_` for each dot.

mod arguments;
mod conversion;
mod description;
mod destinations;
mod member;
mod objects;
mod processors;
mod translation;

use admin::deliveries::Description;
use admin::deliveries::operations::FROM;
use metadata::Image;
use metadata::deliveries::{Delivery, PENDING, RESET, TOPIC, group_of};
use metadata::ownership::{delivery_of_firehose, is_created_stream};
use serde_json::{Value, json};
use wire::{Operation, Resource};

use self::description::Definition;
use self::translation::translate;
use crate::deliveries::{Managed, NOTES, restart, states};
use crate::error::{Kind, Result, unknown_operation};
use crate::input::{Input, seconds};
use crate::kinesis;
use crate::request::{Api, Request};
use crate::store::set;
use crate::streams::NewRecord;
use crate::tags::{self, TagChange};

const DIRECT: &str = "DirectPut";
const MSK: &str = "MSKAsSource";
const TYPES: [&str; 3] = [DIRECT, "KinesisStreamAsSource", MSK];
/// The field of the document with the name of the stream, if its delivery has another.
const NAME: &str = "name";
const DESTINATION_ID: &str = "destinationId-000000000001";
const RECORD_BYTES_MAX: usize = 1_024_000;
const BATCH_BYTES_MAX: usize = 4 << 20;

fn name_in(request: &Request) -> Result<&str> {
    request.get("DeliveryStreamName").identifier(64)
}

fn name_of(stream: &Managed) -> &str {
    stream.document.text(NAME).unwrap_or(stream.delivery.name.as_str())
}

fn read_stream(image: &Image, name: &str) -> Result<Managed> {
    let stream = Managed::read(image, Api::Firehose, &delivery_of_firehose(name)).ok();
    stream.filter(|it| name_of(it) == name).ok_or_else(|| Kind::NotFound.error(format!("{name} not found")))
}

fn find_stream(request: &Request, permission: Operation) -> Result<Managed> {
    let name = name_in(request)?;
    request.user.check(permission, Resource::group(&group_of(&delivery_of_firehose(name))))?;
    read_stream(&request.image(), name)
}

fn direct_topic(name: &str) -> String {
    format!("{}{name}", metadata::ownership::BUFFER_PREFIX)
}

fn arn_of(request: &Request, name: &str) -> String {
    request.arn(Api::Firehose, &format!("deliverystream/{name}"))
}

pub(crate) async fn serve(request: &Request) -> Result<Value> {
    let find = |permission| find_stream(request, permission);
    let tags = match request.user.operation.as_str() {
        "CreateDeliveryStream" => return Box::pin(create(request)).await,
        "DescribeDeliveryStream" => {
            return Ok(describe(request, &find(Operation::DescribeConfigs)?, &states(request).await));
        }
        "ListDeliveryStreams" => return list(request),
        "UpdateDestination" => return Box::pin(update(request, &find(Operation::AlterConfigs)?)).await,
        "DeleteDeliveryStream" => return Box::pin(delete(request, &find(Operation::AlterConfigs)?)).await,
        "ListTagsForDeliveryStream" => {
            return tags::as_page(request, &find(Operation::DescribeConfigs)?.document, tags::OWN);
        }
        "TagDeliveryStream" => {
            request.get("Tags").items(1..=50).and(TagChange::adding(request.get("Tags")))?
        }
        "UntagDeliveryStream" => TagChange::removing(request.get("TagKeys"))?,
        "StartDeliveryStreamEncryption" | "StopDeliveryStreamEncryption" => {
            return Box::pin(change_encryption(request, &find(Operation::AlterConfigs)?)).await;
        }
        other => return Err(unknown_operation(other)),
    };
    let name = find(Operation::AlterConfigs)?.delivery.name;
    let find =
        &|image: &Image| Ok((Managed::read(image, Api::Firehose, &name)?.document, tags::OWN.to_owned()));
    tags.store(request, &name, find).await.map(|()| json!({}))
}

/// Weir encrypts nothing itself, so it must not confirm the option unless the operator does.
fn take_encryption(request: &Request, definition: &mut Definition) -> Result<()> {
    if !request.user.store.server.bool("weir.aws.volumes.encrypted") {
        return Kind::Invalid.fail(
            "Weir has no equivalent of DeliveryStreamEncryption; an operator must encrypt the volumes and the bucket, and \
             set weir.aws.volumes.encrypted=true",
);
    }
    let encryption = &mut definition.encryption;
    encryption.edit().key_type.set("AWS_OWNED_CMK");
    encryption.update(request.get(encryption.name))
}

async fn change_encryption(request: &Request, stream: &Managed) -> Result<Value> {
    let mut definition = Definition::of(stream);
    definition.encryption.clear();
    if request.user.operation == "StartDeliveryStreamEncryption" {
        take_encryption(request, &mut definition)?;
    }
    stream.store_arguments(request, &definition.without_secrets()).await.map(|()| json!({}))
}

/// Returns the topic and the start position.
fn read_source(name: &str, definition: &Definition) -> Result<(String, String)> {
    let source = &definition.source;
    let topic = match definition.kind.as_str() {
        DIRECT => direct_topic(name),
        MSK => source.topic.identifier(255)?.to_owned(),
        _ => source.stream_arn.check(|arn| kinesis::read_arn(arn).map(|(name, _)| name.to_owned()))?,
    };
    let start_ms = source.start.check(|it| it.given().map(Input::time_ms).transpose())?;
    Ok((topic, start_ms.map_or_else(|| "latest".to_owned(), |ms| format!("@{ms}"))))
}

fn read_definition(request: &Request, kind: &str) -> Result<Definition> {
    let mut definition = Definition::new(kind, request.now_ms());
    definition.source.update(request.get(definition.source.name))?;
    if request.get(definition.encryption.name).is_on() {
        take_encryption(request, &mut definition)?;
    }
    let others = [
        "DeliveryStreamName",
        "DeliveryStreamType",
        "Tags",
        definition.source.name,
        definition.encryption.name,
    ];
    definition.take_destination(request, &others)?;
    Ok(definition)
}

fn check_new_name(image: &Image, name: &str, kind: &str) -> Result<()> {
    let delivery = delivery_of_firehose(name);
    if delivery != name && !image.features.has_weir_formats_3() {
        return Kind::Invalid
            .fail("A dot in DeliveryStreamName needs `weir cluster features set weir.version=3`");
    }
    if Delivery::named(image, &delivery).is_some() {
        return Kind::InUse.fail(format!("The delivery {delivery} already exists"));
    }
    let topic = direct_topic(name);
    if kind == DIRECT && is_created_stream(image, &topic) {
        return Kind::InUse.fail(format!("{name} needs the topic {topic}, which is a Kinesis stream"));
    }
    Ok(())
}

async fn create(request: &Request) -> Result<Value> {
    let name = name_in(request)?;
    let kind = request.get("DeliveryStreamType").supported(&TYPES)?;
    let delivery = delivery_of_firehose(name);
    request.user.check(Operation::AlterConfigs, Resource::group(&group_of(&delivery)))?;
    check_new_name(&request.image(), name, kind)?;
    let mut fields = TagChange::adding(request.get("Tags"))?.fields(tags::OWN);
    fields.extend((delivery != name).then(|| set(NAME, name)));
    let definition = read_definition(request, kind)?;
    let (topic, from) = read_source(name, &definition)?;
    let mut settings = translate(request, &definition, None)?;
    let notes = settings.get(NOTES).to_owned();
    settings.set(TOPIC, &topic);
    // A mirror, or a stream that was not deleted through this API, may have left the topic.
    let creates_topic = kind == DIRECT && request.image().topics.by_name(&topic).is_none();
    settings.set(FROM, if creates_topic { "earliest" } else { from.as_str() });
    if creates_topic {
        kinesis::create_topic(request, &topic, -1, 1024).await?;
    }
    let created = Managed::create(
        request,
        (Api::Firehose, delivery.as_str()),
        settings,
        &definition.without_secrets(),
        fields,
    )
    .await;
    if created.is_err() && creates_topic && Delivery::named(&request.image(), &delivery).is_none() {
        let _ = request.delete_own_topic(&topic).await;
    }
    match created {
        Ok(()) => Ok(
            json!({"DeliveryStreamARN": arn_of(request, name), "Notes": (!notes.is_empty()).then_some(notes)}),
        ),
        Err(error) => error.kind.fail(error.message.replace("tasks or batch.bytes", "SizeInMBs")),
    }
}

fn describe(request: &Request, stream: &Managed, states: &[Description]) -> Value {
    let definition = Definition::of(stream);
    let name = name_of(stream);
    let state = states.iter().find(|it| it.name == stream.delivery.name.as_str());
    let loss = restart::problem(&request.image(), &stream.delivery, state, "call UpdateDestination");
    let error = loss.as_deref().or(state.and_then(|it| it.error.as_deref()));
    let problem = error.or(stream.delivery.is_paused().then_some("It is paused; see `weir delivery resume`"));
    let is_listed = request.get("ExclusiveStartDestinationId").json != DESTINATION_ID;
    json!({"DeliveryStreamDescription": {
        "DeliveryStreamName": name,
        "DeliveryStreamARN": arn_of(request, name),
        "DeliveryStreamStatus": if stream.delivery.value(PENDING) == RESET { "CREATING" } else { "ACTIVE" },
        "FailureDescription": problem.map(|why| json!({"Type": "UNKNOWN_ERROR", "Details": why})),
        "DeliveryStreamType": definition.kind,
        "DeliveryStreamEncryptionConfiguration": definition.describe_encryption(),
        "VersionId": definition.version.to_string(),
        "CreateTimestamp": seconds(definition.created_ms),
        "LastUpdateTimestamp": definition.updated_ms.map(seconds),
        "Source": definition.describe_source(),
        "Destinations": is_listed.then(|| definition.describe_destination()).as_slice(),
        "HasMoreDestinations": false,
    }})
}

fn list(request: &Request) -> Result<Value> {
    let after = request.get("ExclusiveStartDeliveryStreamName").optional_text(1..=64)?;
    let kind = request.get("DeliveryStreamType").optional_text(1..=64)?;
    let mut all = Managed::all(request, Api::Firehose);
    all.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    let of_kind = all.iter().filter(|it| kind.is_empty() || Definition::of(it).kind == kind);
    let mut later = of_kind.map(name_of).filter(|name| *name > after);
    let names: Value =
        later.by_ref().take(request.get("Limit").number_or(10, 1..=10_000)? as usize).collect();
    Ok(json!({"DeliveryStreamNames": names, "HasMoreDeliveryStreams": later.next().is_some()}))
}

async fn update(request: &Request, stream: &Managed) -> Result<Value> {
    let mut definition = Definition::of(stream);
    let product = definition.destination.name.clone();
    let outdated = Kind::Named(400, "ConcurrentModificationException");
    if request.get("CurrentDeliveryStreamVersionId").text(1..=50)? != definition.version.to_string() {
        return outdated.fail(format!("The current VersionId is {}", definition.version));
    }
    if request.get("DestinationId").text(1..=100)? != DESTINATION_ID {
        return Kind::Invalid.fail(format!("DestinationId must be {DESTINATION_ID}"));
    }
    definition.take_destination(
        request,
        &["DeliveryStreamName", "CurrentDeliveryStreamVersionId", "DestinationId"],
    )?;
    definition.version += 1;
    definition.updated_ms = Some(request.now_ms());
    let mut settings = translate(request, &definition, Some(stream))?;
    if definition.destination.name != product {
        ["secret.access.key", "secret.token", "secret.password"].iter().for_each(|name| settings.clear(name));
    }
    match stream.update(request, settings, &definition.without_secrets()).await {
        Err(error) if error.kind == Kind::InUse => return outdated.fail(error.message),
        result => result?,
    }
    let updated = read_stream(&request.image(), name_of(stream))?;
    Box::pin(restart::if_needed(request, &updated.delivery)).await.map(|()| json!({}))
}

async fn delete(request: &Request, stream: &Managed) -> Result<Value> {
    let topic = direct_topic(name_of(stream));
    let is_buffer = Definition::of(stream).kind == DIRECT && !is_created_stream(&request.image(), &topic);
    if is_buffer && request.image().topics.by_name(&topic).is_some() {
        request.delete_own_topic(&topic).await?;
    }
    stream.delete(request).await.map(|()| json!({}))
}

/// The records of a request stay in order, because they go to one partition.
pub(crate) async fn put(mut request: Request) -> Result<Value> {
    let name = name_in(&request)?;
    let hash = request.streams.host.entropy().u128();
    let entries = match request.user.operation.as_str() {
        "PutRecord" => vec![request.get("Record")],
        "PutRecordBatch" => request.get("Records").items(1..=500)?,
        other => return Err(unknown_operation(other)),
    };
    let read = |entry: &Input<'_>| {
        let data = request.arguments.blob(entry.get("Data"))?;
        entry.get("Data").check_length(data.len(), &(0..=RECORD_BYTES_MAX)).map(|()| NewRecord {
            hash,
            key: None,
            data,
        })
    };
    let records = entries.iter().map(read).collect::<Result<Vec<_>>>()?;
    let topic = direct_topic(name);
    if records.iter().map(|record| record.data.len()).sum::<usize>() > BATCH_BYTES_MAX {
        return Kind::Invalid.fail("The records exceed the limit of 4 MiB for a request");
    }
    request.user.check(Operation::Write, Resource::topic(&topic))?;
    let look = || match read_stream(&request.image(), name)?.delivery.value(TOPIC) == topic {
        true => request.streams.known(&topic),
        false => Kind::Invalid.fail(format!("Only a stream of the type {DIRECT} accepts puts")),
    };
    let stream = request.streams.find(&look).await?;
    request.arguments = Default::default();
    let mut receipts = Box::pin(request.streams.put(&request.user, stream, &records)).await?;
    if request.user.operation == "PutRecord" {
        return Ok(json!({"RecordId": receipts.remove(0)?.1, "Encrypted": false}));
    }
    let entry = |receipt: &Result<(i32, String)>| match receipt {
        Ok((_, number)) => json!({"RecordId": number}),
        Err(error) => {
            json!({"ErrorCode": error.kind.status_and_type(Api::Firehose).1, "ErrorMessage": error.message})
        }
    };
    let mut response =
        json!({"FailedPutCount": receipts.iter().filter(|it| it.is_err()).count(), "Encrypted": false});
    response["RequestResponses"] = receipts.iter().map(entry).collect();
    Ok(response)
}
