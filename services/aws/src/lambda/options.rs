//! The options of a mapping that name other services of AWS.

use super::source::KINESIS;
use crate::deliveries::{Settings, bucket_url};
use crate::error::{Kind, Result};
use crate::input::Input;
use crate::request::{Request, resource_in};

const DESTINATIONS: &str = "weir.aws.destinations";
/// In `DESTINATIONS`, it stands for the registry of this cluster.
const OWN_REGISTRY: &str = "built-in";
/// AWS's default for a Kafka source with a failure destination.
const KAFKA_RETRIES: &str = "10";
/// They do not change what the function gets.
const WITHOUT_EFFECT: [(&str, &str); 5] = [
    ("MetricsConfig", "the mapping has the metrics of a delivery"),
    ("LoggingConfig", "errors are in the log of the worker"),
    ("ProvisionedPollerConfig", "the setting tasks divides the work"),
    ("ScalingConfig", "the setting concurrency limits the calls"),
    ("KMSKeyArn", "the filter is stored without encryption"),
];

pub(super) fn add_notes(mapping: Input<'_>, settings: &mut Settings) {
    for (name, instead) in WITHOUT_EFFECT.into_iter().filter(|(name, _)| mapping.get(name).is_on()) {
        settings.note(format!("{name} has no effect: {instead}"));
    }
}

pub(super) fn add_failure_destination(
    request: &Request,
    config: Input<'_>,
    settings: &mut Settings,
) -> Result<()> {
    config.reject_others("OnFailure")?;
    let destination = config.get("OnFailure").get("Destination");
    let text = destination.optional_text(0..=350)?;
    let url = if text.is_empty() || text.starts_with("kafka://") {
        text.to_owned()
    } else if resource_in(text, "s3").is_some() {
        bucket_url(request, destination)?
    } else if let Some(name) = resource_in(text, "sqs").or(resource_in(text, "sns")) {
        let url = request.look_up(DESTINATIONS, name)?;
        if url.is_none() {
            settings.note(format!(
                "Failures become dead letters, because {DESTINATIONS} has no entry for {name}"
            ));
        }
        url.unwrap_or_default()
    } else {
        return Kind::Invalid
            .fail("The Destination of OnFailure must be kafka://TOPIC, or the ARN of a bucket, a queue or an SNS topic");
    };
    let has_no_limit =
        ["", "-1"].contains(&settings.get("retries")) && settings.get("event.source") != KINESIS;
    if has_no_limit && url.is_empty() && !text.is_empty() {
        settings.set("retries", KAFKA_RETRIES);
    }
    settings
        .set("on.failure.aws.region", if url.starts_with("s3://") { request.region.as_str() } else { "" });
    settings.set("on.failure", &url);
    Ok(())
}

pub(super) fn add_registry(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<()> {
    if !config.is_on() {
        return Ok(());
    }
    config.reject_others("SchemaRegistryURI EventRecordFormat AccessConfigs SchemaValidationConfigs")?;
    let uri = config.get("SchemaRegistryURI").text(1..=10_000)?;
    if resource_in(uri, "glue").is_some() {
        return Kind::Invalid
            .fail("Weir cannot decode the records of a Glue registry; SchemaRegistryURI must be a URL");
    }
    // The arguments are stored and shown.
    if uri.contains('@') {
        return Kind::Invalid.fail("SchemaRegistryURI must not contain a user or a password");
    }
    // Another registry may have other schemas under the same ids, so only the operator can replace it.
    let url = request.look_up(DESTINATIONS, uri)?.unwrap_or_else(|| uri.to_owned());
    settings.set("schema.registry.url", if url == OWN_REGISTRY { "" } else { url.as_str() });
    if config.get("AccessConfigs").is_on() {
        settings.note("AccessConfigs has no effect: weir.aws.roles names the credentials of the function");
    }
    let mut parts = Vec::new();
    for part in config.get("SchemaValidationConfigs").items(1..=2)? {
        parts.push(part.get("Attribute").choice(&["KEY", "VALUE"])?.to_ascii_lowercase());
    }
    parts.dedup();
    settings.set("decode", if let [only] = &parts[..] { only.as_str() } else { "all" });
    settings.set(
        "decode.format",
        &config.get("EventRecordFormat").choice(&["JSON", "SOURCE"])?.to_ascii_lowercase(),
    );
    Ok(())
}
