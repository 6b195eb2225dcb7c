//! Lambda's event source mappings. A mapping is the delivery `mapping-UUID` to a function.

use admin::deliveries::operations::FROM;
use admin::deliveries::{Description, State};
use metadata::Image;
use metadata::deliveries::{PAUSED, PENDING, RESET, TO, TOPIC};
use serde_json::{Value, json};
use wire::{Operation, Resource};

use crate::deliveries::{Managed, Settings, bucket_url, function_name, function_url, merge, states};
use crate::error::{Kind, Result};
use crate::input::{Input, seconds};
use crate::kinesis;
use crate::request::{Api, Request, resource_in};
use crate::tags::{self, TagChange};

const PREFIX: &str = "mapping-";
const ARN_PREFIX: &str = "event-source-mapping:";
/// A mapping reaches the cluster as its owner, so SourceAccessConfigurations has no effect.
const CHANGEABLE: &str = "FunctionName Enabled BatchSize FilterCriteria MaximumBatchingWindowInSeconds ParallelizationFactor \
    DestinationConfig MaximumRecordAgeInSeconds BisectBatchOnFunctionError MaximumRetryAttempts FunctionResponseTypes \
    SourceAccessConfigurations AmazonManagedKafkaEventSourceConfig SelfManagedKafkaEventSourceConfig";
const FIXED: &str =
    "EventSourceArn SelfManagedEventSource Topics StartingPosition StartingPositionTimestamp Tags";
const KAFKA_CONFIGS: [&str; 2] = ["AmazonManagedKafkaEventSourceConfig", "SelfManagedKafkaEventSourceConfig"];

pub(crate) async fn serve(request: &Request) -> Result<(u16, Value)> {
    let (method, segments) = (request.head.method.as_str(), request.segments());
    let permission = if method == "GET" { Operation::DescribeConfigs } else { Operation::AlterConfigs };
    let find = |uuid: &str| Managed::find(request, Api::Lambda, &format!("{PREFIX}{uuid}"), permission);
    Ok(match (method, &segments.iter().skip(1).map(|it| &**it).collect::<Vec<_>>()[..]) {
        ("POST", ["event-source-mappings"]) => {
            (202, describe(request, &find(&Box::pin(create(request)).await?)?, &[]))
        }
        ("GET", ["event-source-mappings"]) => (200, list(request, &states(request).await)?),
        ("GET", ["event-source-mappings", uuid]) => {
            (200, describe(request, &find(uuid)?, &states(request).await))
        }
        ("PUT", ["event-source-mappings", uuid]) => {
            Box::pin(update(request, &find(uuid)?)).await?;
            (202, describe(request, &find(uuid)?, &states(request).await))
        }
        ("DELETE", ["event-source-mappings", uuid]) => {
            let mapping = find(uuid)?;
            let mut json = mapping.delete(request).await.map(|()| describe(request, &mapping, &[]))?;
            json["State"] = "Deleting".into();
            (202, json)
        }
        (_, ["tags", arn]) if arn.contains(ARN_PREFIX) => {
            let name = find(arn.rsplit(':').next().unwrap_or_default())?.delivery.name;
            let find = &|image: &Image| {
                Ok((Managed::read(image, Api::Lambda, &name)?.document, tags::OWN.to_owned()))
            };
            tags::serve_rest(request, "Tags", &name, find).await?
        }
        _ => {
            return Kind::Invalid
                .fail("Of Lambda, Weir has only event source mappings; `weir function run` runs a handler");
        }
    })
}

fn describe(request: &Request, mapping: &Managed, states: &[Description]) -> Value {
    let (mut json, delivery) = (mapping.arguments(), &mapping.delivery);
    let uuid = delivery.name.trim_start_matches(PREFIX);
    let found = states.iter().find(|it| delivery.name == *it.name);
    let is_changing = found.is_some_and(|it| it.state == State::Starting);
    let state = if delivery.is_paused() { ["Disabled", "Disabling"] } else { ["Enabled", "Updating"] }
        [usize::from(is_changing)];
    // Terraform takes an empty one for a difference.
    for name in ["FilterCriteria", "DestinationConfig"] {
        if !Input::of(&json[name]).is_on() {
            json[name].take();
        }
    }
    let result = found.map(|it| match &it.error {
        Some(error) => format!("PROBLEM: {error}"),
        None => if it.counts.records > 0 { "OK" } else { "No records processed" }.to_owned(),
    });
    let function = json["FunctionName"].take();
    let own = json!({
        "UUID": uuid,
        "EventSourceMappingArn": request.arn(Api::Lambda, &format!("{ARN_PREFIX}{uuid}")),
        "FunctionArn": match function.as_str().unwrap_or_default() {
            arn if arn.starts_with("arn:") => arn.to_owned(),
            name => request.arn(Api::Lambda, &format!("function:{}", function_name(name))),
        },
        "State": if delivery.value(PENDING) == RESET { "Creating" } else { state },
        "StateTransitionReason": "User action",
        "LastModified": seconds(delivery.version() as i64),
        "LastProcessingResult": result,
    });
    merge(&mut json, &own, 1);
    json
}

fn function_of(arguments: &Value) -> &str {
    function_name(arguments["FunctionName"].as_str().unwrap_or_default())
}

fn list(request: &Request, states: &[Description]) -> Result<Value> {
    let (source, function) = (request.parameter("EventSourceArn"), request.parameter("FunctionName"));
    let is_wanted = |it: Value| {
        (source.is_empty() || it["EventSourceArn"] == source)
            && (function.is_empty() || function_of(&it) == function_name(&function))
    };
    let wanted = Managed::all(request, Api::Lambda).into_iter().filter(|it| is_wanted(it.arguments()));
    request.page(
        "EventSourceMappings",
        &wanted.map(|it| describe(request, &it, states)).collect::<Vec<_>>(),
        ["MaxItems", "Marker", "NextMarker"],
    )
}

/// Returns the form of the events, and the topic.
fn read_source(mapping: Input<'_>) -> Result<(&'static str, &str)> {
    let (arn, topic) =
        (mapping.get("EventSourceArn"), || mapping.get("Topics").items(1..=1)?[0].identifier(249));
    match (arn.optional_text(0..=1024)?, mapping.get("SelfManagedEventSource").is_on()) {
        ("", true) => Ok(("SelfManagedKafka", topic()?)),
        (text, false) if resource_in(text, "kafka").is_some() => Ok(("aws:kafka", topic()?)),
        (text, false) if resource_in(text, "kinesis").is_some() && !mapping.get("Topics").is_on() => Ok(("aws:kinesis", kinesis::read_arn(arn)?.0)),
        _ => Kind::Invalid.fail("EventSourceArn must be a Kinesis stream, or an MSK cluster with Topics; SelfManagedEventSource is the alternative"),
    }
}

fn translate(request: &Request, arguments: &Value) -> Result<Settings> {
    let (mapping, mut settings) = (Input::of(arguments), Settings::default());
    let (function, (source, topic)) =
        (function_name(mapping.get("FunctionName").text(1..=256)?), read_source(mapping)?);
    settings.set(TOPIC, topic);
    settings.set(TO, &function_url(request, function)?);
    settings.set(
        "credentials",
        &request
            .look_up("weir.aws.roles", function.split(':').next().unwrap_or_default())?
            .unwrap_or_default(),
    );
    settings.set("event.source", source);
    settings.set("source.arn", mapping.get("EventSourceArn").optional_text(0..=1024)?);
    for (field, setting, range) in [
        ("BatchSize", "batch.size", 1..=10_000),
        ("MaximumBatchingWindowInSeconds", "window", 0..=300),
        ("ParallelizationFactor", "parallel", 1..=10),
        ("MaximumRecordAgeInSeconds", "record.age.max", -1..=604_800),
        ("MaximumRetryAttempts", "retries", -1..=10_000),
    ] {
        mapping
            .get(field)
            .given()
            .map(|it| it.number(range))
            .transpose()?
            .iter()
            .for_each(|number| settings.set(setting, number));
    }
    settings.set("bisect", &mapping.get("BisectBatchOnFunctionError").flag_or(false)?);
    for kind in mapping.get("FunctionResponseTypes").items(0..=1)? {
        settings.set("partial.failures", &kind.choice(&["ReportBatchItemFailures"]).map(|_| true)?);
    }
    if mapping.get("FilterCriteria").is_on() {
        settings.set("filter", mapping.get("FilterCriteria").json);
    }
    if let Some(enabled) = request.get("Enabled").given() {
        settings.set(PAUSED, &!enabled.flag_or(true)?);
    }
    for config in KAFKA_CONFIGS.map(|name| mapping.get(name)) {
        config.reject_others("ConsumerGroupId ConsumptionMode")?;
        config.get("ConsumptionMode").supported(&["Stream"])?;
    }
    add_failure_destination(request, mapping.get("DestinationConfig"), &mut settings).map(|()| settings)
}

fn add_failure_destination(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<()> {
    config.reject_others("OnFailure")?;
    let destination = config.get("OnFailure").get("Destination");
    let url = match destination.optional_text(0..=350)? {
        text if text.is_empty() || text.starts_with("kafka://") => text.to_owned(),
        text if resource_in(text, "s3").is_some() => bucket_url(request, destination)?,
        _ => {
            return Kind::Invalid.fail(
                "The Destination of OnFailure must be kafka://TOPIC or a bucket; Weir has no SQS or SNS",
            );
        }
    };
    settings
        .set("on.failure.aws.region", if url.starts_with("s3://") { request.region.as_str() } else { "" });
    settings.set("on.failure", &url);
    Ok(())
}

/// The committed offsets of a group take precedence.
async fn start_of(request: &Request, topic: &str) -> Result<String> {
    let position = request
        .get("StartingPosition")
        .given()
        .ok_or_else(|| Kind::Invalid.error("StartingPosition is required"))?;
    let start = match position.choice(&["TRIM_HORIZON", "LATEST", "AT_TIMESTAMP"])? {
        "AT_TIMESTAMP" => format!("@{}", request.get("StartingPositionTimestamp").time_ms()?),
        other => if other == "LATEST" { "latest" } else { "earliest" }.to_owned(),
    };
    let Some(group) = KAFKA_CONFIGS.iter().find_map(|name| request.get(name).get("ConsumerGroupId").given())
    else {
        return Ok(start);
    };
    let group = group.text(1..=200)?;
    let offsets = request.client()?.cluster.committed_offsets(&group.into()).await?;
    Ok(if offsets.keys().any(|(own, _)| *own == *topic) { format!("group:{group}") } else { start })
}

/// Returns the UUID.
async fn create(request: &Request) -> Result<String> {
    let (given, tags) = (Input::of(&request.arguments.json), TagChange::adding(request.get("Tags"))?);
    given.reject_others(&format!("{CHANGEABLE} {FIXED}"))?;
    let (source, topic) = read_source(given)?;
    let mut arguments = json!({"BatchSize": 100, "FunctionResponseTypes": []});
    if source == "aws:kinesis" {
        let defaults = json!({
            "MaximumBatchingWindowInSeconds": 0, "ParallelizationFactor": 1, "MaximumRecordAgeInSeconds": -1,
            "MaximumRetryAttempts": -1, "BisectBatchOnFunctionError": false, "TumblingWindowInSeconds": 0,
        });
        merge(&mut arguments, &defaults, 1);
    }
    merge(&mut arguments, given.json, 1);
    arguments["Tags"].take();
    let mut settings = translate(request, &arguments)?;
    check_unique(request, "", &arguments)?;
    let uuid = request.user.store.new_uuid();
    let name = format!("{PREFIX}{uuid}");
    request.user.check(Operation::AlterConfigs, Resource::group(&metadata::deliveries::group_of(&name)))?;
    settings.set(FROM, &start_of(request, topic).await?);
    Managed::create(request, (Api::Lambda, &name), settings, &arguments, tags.fields(tags::OWN))
        .await
        .map(|()| uuid)
}

async fn update(request: &Request, mapping: &Managed) -> Result<()> {
    let (given, mut arguments) = (Input::of(&request.arguments.json), mapping.arguments());
    given.reject_others(CHANGEABLE)?;
    if let [enabled @ Input { name: "Enabled", .. }] = given.members()?[..] {
        return mapping.set_enabled(request, enabled.flag_or(true)?).await;
    }
    let group =
        |json: &Value| KAFKA_CONFIGS.iter().find_map(|name| json[name].get("ConsumerGroupId").cloned());
    if group(given.json).is_some_and(|new| Some(new) != group(&arguments)) {
        return Kind::Invalid.fail("ConsumerGroupId cannot be changed");
    }
    merge(&mut arguments, given.json, 1);
    check_unique(request, &mapping.delivery.name, &arguments)?;
    mapping.update(request, translate(request, &arguments)?, &arguments).await
}

/// No delivery other than `own` may have this source and function.
fn check_unique(request: &Request, own: &str, arguments: &Value) -> Result<()> {
    let (_, topic) = read_source(Input::of(arguments))?;
    let is_same = |it: &Managed| {
        it.delivery.value(TOPIC) == topic
            && function_of(&it.arguments()) == function_of(arguments)
            && it.delivery.name != *own
    };
    if let Some(other) = Managed::all(request, Api::Lambda).into_iter().find(is_same) {
        return Kind::InUse.fail(format!(
            "The mapping {} has this source and function",
            other.delivery.name.trim_start_matches(PREFIX)
        ));
    }
    Ok(())
}
