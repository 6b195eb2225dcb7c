//! Translates a destination of Firehose to the settings of a delivery.
//!
//! **Invariant:** each option that is switched on is translated, documented as having no effect, or rejected by name.

use metadata::deliveries::TO;
use serde_json::Value;

use super::description::BUCKET;
use super::objects;
use crate::deliveries::{Settings, bucket_url, function_name, function_url};
use crate::error::{Kind, Result};
use crate::input::Input;
use crate::request::Request;

const OF_ALL: &str =
    "RoleARN BufferingHints ProcessingConfiguration RetryOptions S3BackupMode S3Configuration";

/// Returns the options that it has read.
type Translation = fn(&Request, Input<'_>, &mut Settings) -> Result<&'static str>;

pub(super) fn translate(request: &Request, product: &str, config: Input<'_>) -> Result<Settings> {
    let (translation, backup_mode, error_type): (Translation, _, _) = match product {
        "ExtendedS3" => (objects::translate, "Disabled", ""),
        "HttpEndpoint" => (http, "FailedDataOnly", "http-endpoint-failed"),
        "Splunk" => (splunk, "FailedEventsOnly", "splunk-failed"),
        "Redshift" => (redshift, "Disabled", "errors"),
        "Iceberg" => (iceberg, "FailedDataOnly", "iceberg-failed"),
        "Elasticsearch" => (opensearch, "FailedDocumentsOnly", "elasticsearch-failed"),
        _ => (opensearch, "FailedDocumentsOnly", "AmazonOpenSearchService-failed"),
    };
    let (mut settings, is_bucket) = (Settings::default(), product == "ExtendedS3");
    let bucket = if is_bucket { config } else { config.get(BUCKET) };
    config.get("S3BackupMode").supported(&[backup_mode])?;
    add_processors(request, config.get("ProcessingConfiguration"), is_bucket, &mut settings)?;
    let known = translation(request, config, &mut settings)?;
    config.reject_others(&format!("{OF_ALL} {known}"))?;
    if !is_bucket {
        bucket.reject_others("RoleARN BucketARN Prefix ErrorOutputPrefix BufferingHints CompressionFormat EncryptionConfiguration")?;
    }
    objects::add_error_output(request, bucket, &mut settings)?;
    settings.set("error.type", error_type);
    let hints = if product == "Redshift" { bucket } else { config }.get("BufferingHints");
    settings.set("interval", &format!("{}s", hints.get("IntervalInSeconds").number(0..=900)?.max(1)));
    settings.set("batch.bytes", &(hints.get("SizeInMBs").number(1..=128)? << 20));
    let role = config.get("RoleARN").given().unwrap_or(bucket.get("RoleARN")).text(1..=512)?;
    settings.set("credentials", &request.look_up("weir.aws.roles", last_part(role))?.unwrap_or_default());
    Ok(settings)
}

fn last_part(arn: &str) -> &str {
    arn.rsplit(['/', ':']).next().unwrap_or_default()
}

fn url_of(request: &Request, arn: Input<'_>) -> Result<String> {
    let name = last_part(arn.text(1..=512)?);
    let missing = || {
        Kind::Invalid.error(format!(
            "{} has no URL; an operator must add {name}=URL to weir.aws.destinations",
            arn.name
        ))
    };
    request.look_up("weir.aws.destinations", name)?.ok_or_else(missing)
}

/// A list of names and values as an object.
fn pairs(list: Input<'_>, name: &str, value: &str) -> Result<Value> {
    list.items(0..=50)?
        .into_iter()
        .map(|it| Ok((it.get(name).text(1..=256)?, it.get(value).text(0..=5120)?)))
        .collect()
}

fn add_processors(
    request: &Request,
    processing: Input<'_>,
    is_bucket: bool,
    settings: &mut Settings,
) -> Result<()> {
    let kinds = &["Lambda", "MetadataExtraction", "AppendDelimiterToRecord"][..if is_bucket { 3 } else { 1 }];
    for processor in processing.get("Processors").items(0..=5)?.into_iter().filter(|_| processing.is_on()) {
        let json = &pairs(processor.get("Parameters"), "ParameterName", "ParameterValue")?;
        let parameters = Input { name: processor.get("Type").supported(kinds)?, json };
        let (setting, value) = match parameters.name {
            "Lambda" => {
                parameters.reject_others(
                    "LambdaArn NumberOfRetries RoleArn BufferSizeInMBs BufferIntervalInSeconds",
                )?;
                settings.set("transform.retries", parameters.get("NumberOfRetries").optional_text(1..=3)?);
                if let Some(size) = parameters.get("BufferSizeInMBs").given() {
                    let mib = size.any_text()?.parse::<f64>().ok().filter(|mib| (0.2..=3.0).contains(mib));
                    settings.set(
                        "transform.bytes",
                        &((mib.ok_or_else(|| size.violation("be from 0.2 to 3"))? * 1_048_576.0) as u64),
                    );
                }
                ("transform", function_url(request, function_name(parameters.get("LambdaArn").any_text()?))?)
            }
            "MetadataExtraction" => {
                parameters.reject_others("MetadataExtractionQuery JsonParsingEngine")?;
                ("prefix.jq", parameters.get("MetadataExtractionQuery").any_text()?.to_owned())
            }
            _ => (
                "delimiter",
                parameters
                    .get("Delimiter")
                    .supported(&["\\n", "\n", "Cg=="])
                    .map(|_| "newline".to_owned())?,
            ),
        };
        if settings.0.insert(setting.to_owned(), value).is_some() {
            return Kind::Invalid
                .fail(format!("Processors may have only one of the type {}", parameters.name));
        }
    }
    Ok(())
}

/// Another scheme would select another kind of destination.
fn http_url(url: Input<'_>) -> Result<&str> {
    Some(url.text(1..=2048)?)
        .filter(|it| it.starts_with("https://") || it.starts_with("http://"))
        .ok_or_else(|| url.violation("start with https://"))
}

fn http(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<&'static str> {
    let (endpoint, options) = (config.get("EndpointConfiguration"), config.get("RequestConfiguration"));
    settings.set(TO, http_url(endpoint.get("Url"))?);
    settings.set("protocol", "firehose");
    settings.set("schemas", "none");
    settings.set("secret.access.key", endpoint.get("AccessKey").optional_text(0..=4096)?);
    if endpoint.get("AccessKey").json == "" {
        settings.clear("secret.access.key");
    }
    settings.set("source.arn", &super::arn_of(request, super::name_in(request)?));
    settings.set(
        "compression",
        &options.get("ContentEncoding").optional_choice(&["NONE", "GZIP"])?.to_lowercase(),
    );
    settings.set("attributes", &pairs(options.get("CommonAttributes"), "AttributeName", "AttributeValue")?);
    settings.set(
        "request.bytes.max",
        &(config.get("BufferingHints").get("SizeInMBs").number(1..=64)?.max(2) << 20),
    );
    Ok("EndpointConfiguration RequestConfiguration")
}

fn splunk(_: &Request, config: Input<'_>, settings: &mut Settings) -> Result<&'static str> {
    config.get("HECEndpointType").supported(&["Raw"])?;
    settings.set(
        TO,
        &format!(
            "splunk+{}",
            http_url(config.get("HECEndpoint"))?.trim_end_matches("/services/collector/raw")
        ),
    );
    settings.set("format", "raw");
    settings.set("secret.token", config.get("HECToken").optional_text(0..=2048)?);
    settings
        .set("ack.timeout.ms", &(config.get("HECAcknowledgmentTimeoutInSeconds").number(180..=600)? * 1000));
    Ok("HECEndpoint HECEndpointType HECToken HECAcknowledgmentTimeoutInSeconds")
}

fn opensearch(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<&'static str> {
    let url = match config.get("ClusterEndpoint").given() {
        Some(endpoint) => http_url(endpoint)?.to_owned(),
        None => url_of(request, config.get("DomainARN"))?,
    };
    let rotation = match config.get("IndexRotationPeriod").choice(&[
        "NoRotation",
        "OneHour",
        "OneDay",
        "OneWeek",
        "OneMonth",
    ])? {
        "OneHour" => "-!{timestamp:yyyy-MM-dd-HH}",
        "OneDay" => "-!{timestamp:yyyy-MM-dd}",
        "OneWeek" => "-!{timestamp:YYYY-'w'ww}",
        "OneMonth" => "-!{timestamp:yyyy-MM}",
        _ => "",
    };
    config.get("DocumentIdOptions").get("DefaultDocumentIdFormat").supported(&["FIREHOSE_DEFAULT"])?;
    settings.set(
        TO,
        &format!("opensearch+{}", url.trim_start_matches("opensearch+").trim_start_matches("elasticsearch+")),
    );
    settings.set("index", &format!("{}{rotation}", config.get("IndexName").identifier(80)?));
    Ok("ClusterEndpoint DomainARN IndexName IndexRotationPeriod DocumentIdOptions")
}

fn redshift(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<&'static str> {
    let (url, copy, bucket) = (config.get("ClusterJDBCURL"), config.get("CopyCommand"), config.get(BUCKET));
    let address = url
        .text(1..=512)?
        .strip_prefix("jdbc:redshift://")
        .ok_or_else(|| url.violation("start with jdbc:redshift://"))?;
    copy.reject_others("DataTableName CopyOptions")?;
    let options = copy.get("CopyOptions").optional_text(0..=10_240)?.to_lowercase();
    if !options
        .split_whitespace()
        .filter(|word| !["format", "as", "gzip"].contains(word))
        .eq(["json", "'auto'"])
    {
        return Kind::Invalid.fail("Weir loads only JSON, so CopyOptions must be json 'auto'");
    }
    let name = copy.get("DataTableName").text(1..=512)?;
    let (schema, table) = name.split_once('.').unwrap_or(("", name));
    settings.set(TO, &format!("redshift://{address}"));
    settings.set("schema", schema);
    settings.set("schema.evolution", "ignore");
    settings.set("table", table);
    settings.set("user", config.get("Username").optional_text(1..=512)?);
    settings.set("secret.password", config.get("Password").optional_text(6..=512)?);
    settings.set("iam.role", config.get("RoleARN").text(1..=512)?);
    settings.set(
        "staging.url",
        &format!(
            "{}/{}",
            bucket_url(request, bucket.get("BucketARN"))?,
            bucket.get("Prefix").optional_text(0..=1024)?
        ),
    );
    Ok("ClusterJDBCURL CopyCommand Username Password")
}

fn iceberg(request: &Request, config: Input<'_>, settings: &mut Settings) -> Result<&'static str> {
    let ([table], catalog) = (
        &config.get("DestinationTableConfigurationList").items(0..=1000)?[..],
        config.get("CatalogConfiguration"),
    ) else {
        return Kind::Invalid.fail("In Weir, DestinationTableConfigurationList must have exactly one table");
    };
    // In Firehose, unique keys apply only to records that name an operation.
    table.reject_others("DestinationTableName DestinationDatabaseName PartitionSpec")?;
    let url = url_of(request, catalog.get("CatalogARN"))?;
    let [database, name] =
        ["DestinationDatabaseName", "DestinationTableName"].map(|field| table.get(field).identifier(255));
    let columns = table
        .get("PartitionSpec")
        .get("Identity")
        .items(0..=100)?
        .into_iter()
        .map(|it| it.get("SourceName").identifier(1024));
    settings.set(TO, &format!("iceberg+{}", url.trim_start_matches("iceberg+")));
    settings.set("table", &format!("{}.{}", database?, name?));
    settings.set("partition.by", &columns.collect::<Result<Vec<_>>>()?.join(","));
    settings.set("catalog.warehouse", catalog.get("WarehouseLocation").optional_text(1..=2048)?);
    settings.set("table.create", &config.get("TableCreationConfiguration").is_on());
    settings.set("schema.evolution", &config.get("SchemaEvolutionConfiguration").is_on());
    Ok(
        "DestinationTableConfigurationList CatalogConfiguration TableCreationConfiguration SchemaEvolutionConfiguration AppendOnly",
    )
}
