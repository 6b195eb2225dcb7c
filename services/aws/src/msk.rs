//! Routes the REST API of Amazon MSK. It describes and changes this one cluster.

mod cluster;
mod configurations;
mod operations;
mod topics;

use metadata::Image;
use serde_json::{Value, json};
use wire::Operation;

pub(crate) use self::operations::Progress;
use crate::error::{Kind, Result};
use crate::operation_log::OperationLog;
use crate::request::{Api, Request, resource_in};
use crate::{store, tags};

const PAGE: [&str; 3] = ["maxResults", "nextToken", "nextToken"];
/// The release of Kafka whose protocol Weir serves.
const KAFKA_VERSION: &str = "4.4.0";

/// `NAME/UUID`
fn cluster_path(request: &Request) -> String {
    let store = &request.user.store;
    format!(
        "{}/{}-1",
        store.server.string("weir.aws.cluster.name"),
        store::uuid(&sigv4::sha256(store.cluster_id.as_bytes()))
    )
}

pub(crate) fn cluster_arn(request: &Request) -> String {
    request.arn(Api::Msk, &format!("cluster/{}", cluster_path(request)))
}

pub(crate) fn check_cluster_arn(request: &Request, arn: &str) -> Result<()> {
    match resource_in(arn, Api::Msk.service()).and_then(|it| it.strip_prefix("cluster/")) {
        Some(path) if path == cluster_path(request) => Ok(()),
        _ => Kind::NotFound.fail("The ARN is not that of this cluster; see ListClusters"),
    }
}

pub(crate) async fn serve(request: &Request) -> Result<(u16, Value)> {
    let (method, segments) = (request.head.method.as_str(), request.segments());
    let segments: Vec<&str> = segments.iter().map(|it| &**it).collect();
    let (is_v2, path) = match &segments[..] {
        ["api", "v2", path @ ..] => (true, path),
        ["v1", path @ ..] => (false, path),
        path => return reject(method, path),
    };
    let value = match (method, path) {
        ("GET", ["clusters"]) => Box::pin(cluster::list(request, is_v2)).await?,
        (_, ["clusters", arn, rest @ ..]) => {
            check_cluster_arn(request, arn)?;
            Box::pin(serve_cluster(request, rest, is_v2)).await?
        }
        ("GET", ["operations", arn]) => Box::pin(operations::describe(request, arn)).await?,
        (_, ["configurations", rest @ ..]) => Box::pin(configurations::serve(request, rest)).await?,
        ("GET", ["kafka-versions"]) => {
            json!({"kafkaVersions": [{"version": KAFKA_VERSION, "status": "ACTIVE"}]})
        }
        (_, ["tags", arn]) => {
            request.user.check_cluster(if method == "GET" {
                Operation::Describe
            } else {
                Operation::AlterConfigs
            })?;
            check_cluster_arn(request, arn)?;
            return tags::serve_rest(request, "tags", "cluster", &|image: &Image| {
                Ok((OperationLog::read(image).0, tags::OWN.to_owned()))
            })
            .await;
        }
        _ => return reject(method, path),
    };
    Ok((200, value))
}

async fn serve_cluster(request: &Request, path: &[&str], is_v2: bool) -> Result<Value> {
    match (request.head.method.as_str(), path) {
        ("GET", []) => Ok(json!({"clusterInfo": Box::pin(cluster::describe(request, is_v2)).await?})),
        ("GET", ["bootstrap-brokers"]) => Ok(json!(cluster::bootstrap_brokers(request))),
        ("GET", ["nodes"]) => cluster::nodes(request),
        ("GET", ["operations"]) => {
            request.page("clusterOperationInfoList", &Box::pin(operations::list(request)).await?, PAGE)
        }
        (_, ["topics", rest @ ..]) => Box::pin(topics::serve(request, rest)).await,
        ("PUT", ["configuration"]) => {
            Ok(operations::receipt(request, &Box::pin(configurations::apply(request)).await?))
        }
        ("PUT", ["storage"] | ["nodes", "storage"]) => Box::pin(operations::grow(request)).await,
        ("PUT", ["rebalancing"]) => Box::pin(operations::update_rebalancing(request)).await,
        ("PUT", ["reboot-broker"]) => Box::pin(operations::reboot(request)).await,
        (method, path) => reject(method, path),
    }
}

/// `path` follows the version, or the ARN of the cluster.
fn reject<T>(method: &str, path: &[&str]) -> Result<T> {
    let upgrade = |values: &str| format!("`helm upgrade RELEASE CHART --reuse-values {values}`");
    let instead =
        match (method, path) {
            ("POST", ["clusters"]) => {
                "`helm install RELEASE CHART`; `weir cluster size -o helm` prints its values".to_owned()
            }
            ("DELETE", []) => "`helm uninstall RELEASE`".to_owned(),
            (_, ["nodes", "count"]) => upgrade("--set broker.replicas=COUNT"),
            (_, ["nodes", "type"]) => upgrade(
                "--set broker.resources.requests.cpu=CORES --set broker.resources.requests.memory=SIZE",
            ),
            (_, ["version" | "compatible-kafka-versions"]) => upgrade("--set image.tag=VERSION"),
            (_, ["security" | "connectivity" | "monitoring"]) => upgrade("--values FILE"),
            (_, ["scram-secrets"]) => "`weir user set`".to_owned(),
            (_, ["policy"]) => "`weir acl import`".to_owned(),
            (_, ["topic-reassignments", ..]) => "`weir cluster rebalance`".to_owned(),
            (_, ["replication", ..]) => "`weir mirror create`".to_owned(),
            _ => return Kind::Invalid.fail(
                "Weir does not support this operation; its manual lists the others under \"AWS operations\"",
            ),
        };
    Kind::Invalid.fail(format!("Weir does not support this operation; use {instead}"))
}
