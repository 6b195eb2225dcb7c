//! Lambda's event source mappings. A mapping is the delivery `mapping-UUID` to a function.

mod options;
mod source;

use admin::deliveries::operations::FROM;
use admin::deliveries::{Description, State};
use metadata::Image;
use metadata::deliveries::{PAUSED, PENDING, RESET, TO, TOPIC, TOPIC_PATTERN};
use serde_json::{Value, json};
use wire::{Operation, Resource};

use self::source::{KINESIS, Source};
use crate::deliveries::{Managed, Settings, function_name, function_url, merge, restart, states};
use crate::error::{Kind, Result};
use crate::input::{Input, seconds};
use crate::request::{Api, Request};
use crate::tags::{self, TagChange};

const PREFIX: &str = "mapping-";
const FUNCTION_ARN: &str = "function.arn";
const ARN_PREFIX: &str = "event-source-mapping:";
/// A mapping reaches the cluster as its owner, so SourceAccessConfigurations has no effect.
const CHANGEABLE: &str = "FunctionName Enabled BatchSize FilterCriteria MaximumBatchingWindowInSeconds ParallelizationFactor \
    DestinationConfig MaximumRecordAgeInSeconds BisectBatchOnFunctionError MaximumRetryAttempts FunctionResponseTypes \
    SourceAccessConfigurations AmazonManagedKafkaEventSourceConfig SelfManagedKafkaEventSourceConfig \
    MetricsConfig LoggingConfig ProvisionedPollerConfig ScalingConfig KMSKeyArn";
const FIXED: &str =
    "EventSourceArn SelfManagedEventSource Topics StartingPosition StartingPositionTimestamp Tags";
const KAFKA_CONFIGS: [&str; 2] = ["AmazonManagedKafkaEventSourceConfig", "SelfManagedKafkaEventSourceConfig"];

pub(crate) async fn serve(request: &Request) -> Result<(u16, Value)> {
    let method = request.head.method.as_str();
    let segments = request.segments();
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
            if request.get("Enabled").flag_or(false)? {
                Box::pin(restart::if_needed(request, &find(uuid)?.delivery)).await?;
            }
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
    let mut json = mapping.arguments();
    let delivery = &mapping.delivery;
    let uuid = delivery.name.trim_start_matches(PREFIX);
    let found = states.iter().find(|it| delivery.name == *it.name);
    let is_changing = found.is_some_and(|it| it.state == State::Starting);
    let state = if delivery.is_paused() { ["Disabled", "Disabling"] } else { ["Enabled", "Updating"] }
        [usize::from(is_changing)];
    // Terraform takes an empty one for a difference.
    for name in
        ["FilterCriteria", "DestinationConfig", "MetricsConfig", "ProvisionedPollerConfig", "ScalingConfig"]
    {
        if !Input::of(&json[name]).is_on() {
            json[name].take();
        }
    }
    let result = found.map(|it| match &it.error {
        Some(error) => format!("PROBLEM: {error}"),
        None if delivery.value(TOPIC).is_empty() && it.topics.is_empty() && it.state == State::Running => {
            "PROBLEM: no topic of the mapping exists yet".to_owned()
        }
        None => if it.counts.records > 0 { "OK" } else { "No records processed" }.to_owned(),
    });
    let function = json["FunctionName"].take();
    let own = json!({
        "UUID": uuid,
        "EventSourceMappingArn": request.arn(Api::Lambda, &format!("{ARN_PREFIX}{uuid}")),
        "FunctionArn": function_arn(request, &function),
        "State": if delivery.value(PENDING) == RESET { "Creating" } else { state },
        "StateTransitionReason": "User action",
        "LastModified": seconds(delivery.version() as i64),
        "LastProcessingResult": result,
    });
    merge(&mut json, &own, 1);
    if let Some(problem) = restart::problem(&request.image(), delivery, found, "enable the mapping") {
        json["State"] = "Disabled".into();
        json["StateTransitionReason"] = "Lambda action".into();
        json["LastProcessingResult"] = format!("PROBLEM: {problem}").into();
    }
    json
}

fn function_arn(request: &Request, function: &Value) -> String {
    match function.as_str().unwrap_or_default() {
        arn if arn.starts_with("arn:") => arn.to_owned(),
        name => request.arn(Api::Lambda, &format!("function:{}", function_name(name))),
    }
}

fn function_of(arguments: &Value) -> &str {
    function_name(arguments["FunctionName"].as_str().unwrap_or_default())
}

fn list(request: &Request, states: &[Description]) -> Result<Value> {
    let source = request.parameter("EventSourceArn");
    let function = request.parameter("FunctionName");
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

/// `has_pattern` cannot change after the creation.
fn translate(request: &Request, arguments: &Value, has_pattern: bool) -> Result<Settings> {
    let mapping = Input::of(arguments);
    let mut settings = Settings::default();
    let function = function_name(mapping.get("FunctionName").text(1..=256)?);
    let source = Source::read(mapping)?;
    match has_pattern {
        true => settings.set(TOPIC_PATTERN, &source.pattern()),
        false => settings.set(TOPIC, source.topics[0]),
    }
    settings.set(TO, &function_url(request, function)?);
    settings.set(
        "credentials",
        &request
            .look_up("weir.aws.roles", function.split(':').next().unwrap_or_default())?
            .unwrap_or_default(),
    );
    settings.set("event.source", source.events);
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
        config.reject_others("ConsumerGroupId ConsumptionMode SchemaRegistryConfig")?;
        options::add_registry(request, config.get("SchemaRegistryConfig"), &mut settings)?;
        config.get("ConsumptionMode").supported(&["Stream"])?;
    }
    options::add_notes(mapping, &mut settings);
    options::add_failure_destination(request, mapping.get("DestinationConfig"), &mut settings)
        .map(|()| settings)
}

/// The committed offsets of a group take precedence.
async fn start_of(request: &Request, topics: &[&str]) -> Result<String> {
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
    Ok(if offsets.keys().any(|(own, _)| topics.contains(&own.as_str())) {
        format!("group:{group}")
    } else {
        start
    })
}

/// Returns the UUID.
async fn create(request: &Request) -> Result<String> {
    let given = Input::of(&request.arguments.json);
    let tags = TagChange::adding(request.get("Tags"))?;
    given.reject_others(&format!("{CHANGEABLE} {FIXED}"))?;
    let source = Source::read(given)?;
    let mut arguments = json!({"BatchSize": 100, "FunctionResponseTypes": []});
    if source.events == KINESIS {
        let defaults = json!({
            "MaximumBatchingWindowInSeconds": 0, "ParallelizationFactor": 1, "MaximumRecordAgeInSeconds": -1,
            "MaximumRetryAttempts": -1, "BisectBatchOnFunctionError": false, "TumblingWindowInSeconds": 0,
        });
        merge(&mut arguments, &defaults, 1);
    }
    merge(&mut arguments, given.json, 1);
    arguments["Tags"].take();
    let mut settings = translate(request, &arguments, source.needs_pattern(request)?)?;
    if request.image().features.has_weir_formats_3() {
        settings.set(FUNCTION_ARN, &function_arn(request, &arguments["FunctionName"]));
    }
    check_unique(request, "", &arguments)?;
    let uuid = request.user.store.new_uuid();
    let name = format!("{PREFIX}{uuid}");
    request.user.check(Operation::AlterConfigs, Resource::group(&metadata::deliveries::group_of(&name)))?;
    settings.set(FROM, &start_of(request, &source.topics).await?);
    Managed::create(request, (Api::Lambda, &name), settings, &arguments, tags.fields(tags::OWN))
        .await
        .map(|()| uuid)
}

async fn update(request: &Request, mapping: &Managed) -> Result<()> {
    let given = Input::of(&request.arguments.json);
    let mut arguments = mapping.arguments();
    given.reject_others(CHANGEABLE)?;
    if let [enabled @ Input { name: "Enabled", .. }] = given.members()?[..] {
        return mapping.set_enabled(request, enabled.flag_or(true)?).await;
    }
    let group =
        |json: &Value| KAFKA_CONFIGS.iter().find_map(|name| json[name].get("ConsumerGroupId").cloned());
    if group(given.json).is_some_and(|new| Some(new) != group(&arguments)) {
        return Kind::Invalid.fail("ConsumerGroupId cannot be changed");
    }
    let groups = KAFKA_CONFIGS.map(|name| (name, arguments[name].get("ConsumerGroupId").cloned()));
    merge(&mut arguments, given.json, 1);
    for (name, group) in groups {
        if let Some((config, group)) = arguments.get_mut(name).and_then(Value::as_object_mut).zip(group) {
            config.insert("ConsumerGroupId".to_owned(), group);
        }
    }
    check_unique(request, &mapping.delivery.name, &arguments)?;
    let mut settings = translate(request, &arguments, mapping.delivery.value(TOPIC).is_empty())?;
    // A new setting would make the user the owner, also if the update only disables the mapping.
    if !mapping.delivery.value(FUNCTION_ARN).is_empty() {
        settings.set(FUNCTION_ARN, &function_arn(request, &arguments["FunctionName"]));
    }
    mapping.update(request, settings, &arguments).await
}

/// No delivery other than `own` may have this source and function.
fn check_unique(request: &Request, own: &str, arguments: &Value) -> Result<()> {
    let topics = Source::read(Input::of(arguments))?.topics;
    let is_same = |it: &Managed| {
        it.delivery.selection().is_ok_and(|other| topics.iter().any(|topic| other.matches(topic)))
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
