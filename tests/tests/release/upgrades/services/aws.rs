//! The state of the AWS listener in an archive: an access key, a resharded stream, a Firehose stream, an event source
//! mapping, a scaling target and the tags of the cluster. Every request is signed with that key.

use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use sigv4::Scope;
use tests::process::runtimes;
use tests::wait::WAIT;

use super::{Cluster, TIERED, USER};

const KEY_ID: &str = "FAKEKEYOFTHEARCHIVE0";
const SECRET: &str = "fake-secret-of-the-archive";
const STREAM_ARN: &str = "arn:aws:kinesis:us-east-1:000000000000:stream/clicks";
const MAPPINGS: &str = "/2015-03-31/event-source-mappings";
/// Two initial shards, two from a split, and one from a merge. A restore adds more.
const SHARDS: usize = 5;

/// `operation` is a path, or the value of `X-Amz-Target`. A request without a body is a GET.
fn try_call(
    cluster: &Cluster,
    secret: &str,
    service: &str,
    operation: &str,
    body: &Value,
) -> Result<Value, String> {
    let (method, body) = if body.is_null() { ("GET", String::new()) } else { ("POST", body.to_string()) };
    let time = sigv4::format_time(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as i64);
    let host = format!("127.0.0.1:{}", cluster.aws_port);
    let mut headers = format!("host:{host}\nx-amz-date:{time}\n");
    let (path, names) = if operation.starts_with('/') {
        (operation, "host;x-amz-date")
    } else {
        headers += &format!("x-amz-target:{operation}\n");
        ("/", "host;x-amz-date;x-amz-target")
    };
    let scope = Scope { key_id: KEY_ID, time: &time, region: "us-east-1", service };
    let (escaped, hash) = (path.replace('%', "%25"), sigv4::sha256(body.as_bytes()));
    let signature = scope.sign(secret, &format!("{method}\n{escaped}\n\n{headers}\n{names}\n{hash}"));
    let credential = format!("{} Credential={}", sigv4::ALGORITHM, scope.credential());
    headers += &format!("authorization:{credential}, SignedHeaders={names}, Signature={signature}\n");
    headers += "content-type:application/x-amz-json-1.1\n";
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--max-time", "60", "--noproxy", "*", "-H", "@-"]);
    curl.args(["-X", method, "--data-raw", &body, &format!("http://{host}{path}")]);
    let output = runtimes::output(curl, headers.as_bytes());
    match output.code {
        0 => Ok(serde_json::from_str(&output.out).unwrap_or_default()),
        _ => Err(output.out + &output.err),
    }
}

fn call(cluster: &Cluster, service: &str, operation: &str, body: &Value) -> Value {
    try_call(cluster, SECRET, service, operation, body).unwrap_or_else(|error| panic!("{operation}: {error}"))
}

fn kinesis(cluster: &Cluster, operation: &str, mut body: Value) -> Value {
    body["StreamARN"] = STREAM_ARN.into();
    call(cluster, "kinesis", &format!("Kinesis_20131202.{operation}"), &body)
}

fn firehose(cluster: &Cluster, operation: &str, mut body: Value) -> Value {
    body["DeliveryStreamName"] = "hose".into();
    call(cluster, "firehose", &format!("Firehose_20150804.{operation}"), &body)
}

fn scaling(cluster: &Cluster, operation: &str, mut body: Value) -> Value {
    body["ServiceNamespace"] = "kafka".into();
    call(cluster, "application-autoscaling", &format!("AnyScaleFrontendService.{operation}"), &body)
}

fn cluster_info(cluster: &Cluster) -> Value {
    call(cluster, "kafka", "/v1/clusters", &Value::Null)["clusterInfoList"][0].take()
}

fn shard_id(number: usize) -> String {
    format!("shardId-{number:012}")
}

fn await_active(cluster: &Cluster) {
    let summary = || kinesis(cluster, "DescribeStreamSummary", json!({}))["StreamDescriptionSummary"].take();
    WAIT.until_value("the stream is active", summary, |it| it["StreamStatus"] == "ACTIVE");
}

/// Puts a record into each open shard. `data` is Base64.
fn put(cluster: &Cluster, data: &str) -> [Value; 3] {
    await_active(cluster);
    [0, 1000, u128::MAX].map(|hash| {
        kinesis(
            cluster,
            "PutRecord",
            json!({"PartitionKey": "key", "ExplicitHashKey": hash.to_string(), "Data": data}),
        )
    })
}

fn read(cluster: &Cluster, shard_id: &Value) -> Value {
    let start = json!({"ShardId": shard_id, "ShardIteratorType": "TRIM_HORIZON"});
    let (mut request, mut records) = (kinesis(cluster, "GetShardIterator", start), Vec::new());
    WAIT.every_ms(0).until("the shard is read", || {
        let page = kinesis(cluster, "GetRecords", request.take());
        records.extend_from_slice(page["Records"].as_array().unwrap());
        request = json!({"ShardIterator": page["NextShardIterator"]});
        page["NextShardIterator"].is_null() || page["Records"] == json!([])
    });
    records.into()
}

pub(super) fn fill(cluster: &Cluster) {
    cluster.run_with_input(&format!("user key create {USER} --id {KEY_ID} --secret-file -"), SECRET);
    kinesis(
        cluster,
        "CreateStream",
        json!({"StreamName": "clicks", "ShardCount": 2, "Tags": {"of": "stream"}}),
    );
    cluster.run(&format!("config set topic clicks retention.ms=-1 {TIERED}"));
    put(cluster, "MQ==");
    kinesis(cluster, "SplitShard", json!({"ShardToSplit": shard_id(0), "NewStartingHashKey": "1000"}));
    put(cluster, "Mg==");
    kinesis(
        cluster,
        "MergeShards",
        json!({"ShardToMerge": shard_id(3), "AdjacentShardToMerge": shard_id(1)}),
    );
    put(cluster, "Mw==");
    kinesis(cluster, "RegisterStreamConsumer", json!({"ConsumerName": "reader"}));

    let destination =
        json!({"RoleARN": "arn:aws:iam::000000000000:role/any", "BucketARN": "arn:aws:s3:::lake"});
    let stream =
        json!({"ExtendedS3DestinationConfiguration": destination, "Tags": [{"Key": "of", "Value": "hose"}]});
    firehose(cluster, "CreateDeliveryStream", stream);
    let mapping = json!({"FunctionName": "handler", "EventSourceArn": STREAM_ARN, "Enabled": false,
        "StartingPosition": "TRIM_HORIZON", "BatchSize": 7});
    call(cluster, "lambda", MAPPINGS, &mapping);

    let arn = cluster_info(cluster)["clusterArn"].take();
    let tags = format!("/v1/tags/{}", sigv4::escape(arn.as_str().unwrap()));
    call(cluster, "kafka", &tags, &json!({"tags": {"of": "cluster"}}));
    let target = json!({"ResourceId": arn, "ScalableDimension": "kafka:broker-storage:VolumeSize",
        "MinCapacity": 1, "MaxCapacity": 4000});
    scaling(cluster, "RegisterScalableTarget", target);
}

pub(super) fn describe(cluster: &Cluster) -> Value {
    await_active(cluster);
    let mut shards =
        kinesis(cluster, "ListShards", json!({}))["Shards"].as_array().unwrap()[..SHARDS].to_vec();
    for shard in &mut shards {
        shard["Records"] = read(cluster, &shard["ShardId"]);
    }
    let mut mapping = call(cluster, "lambda", MAPPINGS, &Value::Null)["EventSourceMappings"][0].take();
    // A restore changes `LastModified`, and a start changes `LastProcessingResult`.
    mapping.as_object_mut().unwrap().retain(|name, _| !name.starts_with("Last"));
    json!({
        "shards": shards,
        "stream_tags": kinesis(cluster, "ListTagsForStream", json!({}))["Tags"],
        "consumers": kinesis(cluster, "ListStreamConsumers", json!({}))["Consumers"],
        "firehose": firehose(cluster, "DescribeDeliveryStream", json!({}))["DeliveryStreamDescription"],
        "firehose_tags": firehose(cluster, "ListTagsForDeliveryStream", json!({}))["Tags"],
        "mapping": mapping,
        "cluster_tags": cluster_info(cluster)["tags"],
        "scaling": scaling(cluster, "DescribeScalableTargets", json!({}))["ScalableTargets"],
    })
}

/// The stream accepts new records, and the listener verifies the secret.
pub(super) fn check_changes(cluster: &Cluster) {
    for stored in put(cluster, "NA==") {
        let records = read(cluster, &stored["ShardId"]);
        let record =
            records.as_array().unwrap().iter().find(|it| it["SequenceNumber"] == stored["SequenceNumber"]);
        assert!(record.is_some_and(|it| it["Data"] == "NA=="), "{stored} is not in {records}");
    }
    let error = try_call(cluster, "another-secret", "kafka", "/v1/clusters", &Value::Null).unwrap_err();
    assert!(error.contains("signature"), "{error}");
}
