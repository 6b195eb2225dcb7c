//! Describes the cluster, its nodes and its listeners.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::balancer::Mode;
use metadata::{Endpoint, Image};
use protocol::calendar::in_utc;
use protocol::config::for_listener;
use serde_json::{Value, json};
use wire::{Operation, SecurityProtocol};

use super::operations::{self, Progress};
use super::{KAFKA_VERSION, PAGE, cluster_arn, cluster_path};
use crate::deliveries::merge;
use crate::error::Result;
use crate::operation_log::{OperationLog, Work};
use crate::request::{Api, Request};
use crate::store::{Document, set};
use crate::{configurations, tags};

const INSTANCE_TYPE: &str = "weir.broker";
const BOOTSTRAP: &str = "bootstrapBrokerString";
/// As in MSK.
const BOOTSTRAP_BROKERS_MAX: usize = 3;
/// The document with the creation time, and its field.
const CREATED: &str = "created";
const STORE_WAIT: Duration = Duration::from_secs(2);

/// The listeners of this broker. That for other brokers counts only if it is the only one.
fn client_listeners<'a>(request: &Request, image: &'a Image) -> Vec<&'a Endpoint> {
    let all = image.cluster.broker(request.user.store.node_id).map_or(&[][..], |broker| &broker.listeners);
    all.iter().filter(|it| all.len() == 1 || it.name != *request.streams.leaders.listener).collect()
}

/// How MSK names the authentication of a listener.
fn kinds_of(request: &Request, image: &Image, listener: &Endpoint) -> Vec<&'static str> {
    let (store, layers) = (&request.user.store, request.user.store.layers(image));
    let dynamic = [layers.cluster_default(), layers.own()]
        .into_iter()
        .flatten()
        .flatten()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let all =
        store.properties.iter().map(|(name, value)| (name.as_str(), value.as_str())).chain(dynamic).collect();
    let mechanisms = for_listener(&all, &listener.name).remove("sasl.enabled.mechanisms").unwrap_or_default();
    let is = |protocol: SecurityProtocol| listener.security_protocol == protocol.id();
    let has = |mechanism| is(SecurityProtocol::SaslSsl) && mechanisms.contains(mechanism);
    let kinds = [
        ("", is(SecurityProtocol::Plaintext)),
        ("Tls", is(SecurityProtocol::Ssl)),
        ("SaslScram", has("SCRAM")),
        ("SaslIam", has("AWS_MSK_IAM")),
    ];
    kinds.into_iter().filter_map(|(kind, applies)| applies.then_some(kind)).collect()
}

/// A second listener of one kind is the public one. Like Kafka's metadata, this needs no permission.
pub(super) fn bootstrap_brokers(request: &Request) -> BTreeMap<String, String> {
    let (image, mut all) = (request.image(), BTreeMap::new());
    let mut brokers: Vec<_> = image.cluster.brokers().collect();
    brokers.sort_by_key(|broker| broker.fenced);
    for listener in client_listeners(request, &image) {
        let addresses: Vec<_> = brokers
            .iter()
            .filter_map(|it| it.listener(&listener.name))
            .take(BOOTSTRAP_BROKERS_MAX)
            .map(|it| protocol::config::address_of(&it.host, it.port))
            .collect();
        for kind in kinds_of(request, &image, listener) {
            let free = ["", "Public"]
                .map(|place| format!("{BOOTSTRAP}{place}{kind}"))
                .into_iter()
                .find(|name| !all.contains_key(name));
            all.extend(free.map(|name| (name, addresses.join(","))));
        }
    }
    all
}

fn software(request: &Request, image: &Image) -> Value {
    let applied = configurations::applied(image);
    let arn = applied.as_ref().map(|id| {
        request.arn(Api::Msk, &configurations::resource_of(&configurations::read(image, &id.name)))
    });
    json!({"kafkaVersion": KAFKA_VERSION, "configurationArn": arn, "configurationRevision": applied.map(|id| id.number)})
}

fn provisioned(request: &Request, image: &Image, progress: &Progress) -> Value {
    let (store, bootstrap) = (&request.user.store, bootstrap_brokers(request));
    let enabled = |kind: &str| json!({"enabled": bootstrap.contains_key(&format!("{BOOTSTRAP}{kind}"))});
    let has_tls = |it: &Endpoint| {
        [SecurityProtocol::Ssl.id(), SecurityProtocol::SaslSsl.id()].contains(&it.security_protocol)
    };
    let listeners = client_listeners(request, image);
    let encryption = match listeners.iter().filter(|it| has_tls(it)).count() {
        0 => "PLAINTEXT",
        count => {
            if count == listeners.len() {
                "TLS"
            } else {
                "TLS_PLAINTEXT"
            }
        }
    };
    let between_brokers =
        image.cluster.broker(store.node_id).and_then(|it| it.listener(&request.streams.leaders.listener));
    json!({
        "brokerNodeGroupInfo": {
            "brokerAZDistribution": "DEFAULT",
            "clientSubnets": [],
            "securityGroups": [],
            "instanceType": INSTANCE_TYPE,
            "storageInfo": {"ebsStorageInfo": {"volumeSize": progress.volume_gib()}},
        },
        "clientAuthentication": {"sasl": {"scram": enabled("SaslScram"), "iam": enabled("SaslIam")}, "tls": enabled("Tls"), "unauthenticated": enabled("")},
        "encryptionInfo": {"encryptionInTransit": {"clientBroker": encryption, "inCluster": between_brokers.is_some_and(has_tls)}},
        "currentBrokerSoftwareInfo": software(request, image),
        "enhancedMonitoring": "DEFAULT",
        "numberOfBrokerNodes": image.cluster.brokers().count(),
        "rebalancing": {"status": if operations::balancer_mode(request, image) == Mode::Balance { "ACTIVE" } else { "PAUSED" }},
        "storageMode": if store.server.string("weir.remote.storage.url").is_empty() { "LOCAL" } else { "TIERED" },
    })
}

/// The metadata has no such time. The first request stores when its broker was formatted, so that all report the same.
async fn created_ms(request: &Request) -> i64 {
    let store = &request.user.store;
    let stored = |image: &Image| Document::other(image, CREATED).json::<Option<i64>>(CREATED);
    if let Some(time_ms) = stored(&store.image()) {
        return time_ms;
    }
    let own = store.broker.formatted_ms().await.unwrap_or(request.now_ms());
    let decide = &mut |image: &Image| {
        Ok(Document::other(image, CREATED).change([set(CREATED, stored(image).unwrap_or(own))].into()))
    };
    // The next request tries again.
    let _ = store.host.clock().timeout(STORE_WAIT, Box::pin(store.update(decide))).await;
    stored(&store.image()).unwrap_or(own)
}

pub(super) async fn describe(request: &Request, is_v2: bool) -> Result<Value> {
    let (progress, image) = (Progress::read(request).await?, request.image());
    let created_ms = Box::pin(created_ms(request)).await;
    let (log, active) =
        (OperationLog::read(&image), progress.entries.iter().rfind(|entry| entry.ended_ms.is_none()));
    let state = match active.map(|entry| &entry.work) {
        Some(Work::Reboot { .. }) => "REBOOTING_BROKER",
        Some(_) => "UPDATING",
        None => {
            if image.cluster.brokers().all(|broker| broker.is_active()) {
                "ACTIVE"
            } else {
                "HEALING"
            }
        }
    };
    let mut json = json!({
        "clusterArn": cluster_arn(request),
        "clusterName": request.user.store.server.string("weir.aws.cluster.name"),
        "creationTime": in_utc(created_ms),
        "currentVersion": log.version(),
        "state": state,
        "activeOperationArn": active.map(|entry| operations::arn_of(request, &entry.id)),
        "tags": tags::as_map(&log.0),
    });
    let details = provisioned(request, &image, &progress);
    merge(
        &mut json,
        &if is_v2 { json!({"clusterType": "PROVISIONED", "provisioned": details}) } else { details },
        1,
    );
    Ok(json)
}

pub(super) async fn list(request: &Request, is_v2: bool) -> Result<Value> {
    let cluster = describe(request, is_v2).await?;
    let has_name = cluster["clusterName"]
        .as_str()
        .is_some_and(|name| name.starts_with(&request.parameter("clusterNameFilter")));
    let is_wanted = has_name && !request.parameter("clusterTypeFilter").eq_ignore_ascii_case("SERVERLESS");
    Ok(json!({"clusterInfoList": is_wanted.then_some(cluster).as_slice()}))
}

pub(super) fn nodes(request: &Request) -> Result<Value> {
    request.user.check_cluster(Operation::Describe)?;
    let image = request.image();
    let (listeners, software) = (client_listeners(request, &image), software(request, &image));
    let nodes = image.cluster.brokers().map(|broker| {
        let mut hosts: Vec<&str> = listeners.iter().filter_map(|it| Some(broker.listener(&it.name)?.host.as_str())).collect();
        hosts.dedup();
        json!({
            "nodeType": "BROKER",
            "nodeARN": request.arn(Api::Msk, &format!("broker/{}/{}", cluster_path(request), broker.id)),
            "instanceType": INSTANCE_TYPE,
            "brokerNodeInfo": {"brokerId": broker.id, "endpoints": hosts, "currentBrokerSoftwareInfo": software},
        })
    });
    request.page("nodeInfoList", &nodes.collect::<Vec<_>>(), PAGE)
}
