//! ApiVersions (key 18): the supported APIs and the features of the cluster.

use std::sync::Arc;

use metadata::features::{Feature, supported};
use protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, ErrorCode, Str};
use replica::replication::follower_checks;
use wire::{Context, Reply, api_versions_response};

use super::standby;
use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: ApiVersionsRequest,
) -> Reply<ApiVersionsResponse> {
    let mut response = api_versions_response(&broker.apis.table, &cx, &request);
    if response.error_code != ErrorCode::None.code() {
        return Reply::Now(response);
    }
    let image = broker.metadata.current();
    // A client can be referred to its coordinator before it has the metadata of this cluster. Java would keep the
    // refused connection, and never join its group.
    let is_of_pair = |id: &Str| image.configs.pair().is_some_and(|pair| pair.partner == id.as_str());
    let is_expected = |id: &Str| *id == broker.cluster_id || is_of_pair(id);
    // KIP-1242: the address now belongs to another broker than the client's metadata says.
    if let Some(cluster_id) = &request.cluster_id
        && (!is_expected(cluster_id) || request.node_id != broker.config.node_id)
    {
        let error_code = ErrorCode::RebootstrapRequired.code();
        return Reply::Now(ApiVersionsResponse { error_code, ..Default::default() });
    }
    if !broker.telemetry.is_wanted(&image.configs) {
        const TELEMETRY: [ApiKey; 2] = [ApiKey::GetTelemetrySubscriptions, ApiKey::PushTelemetry];
        response.api_keys.retain(|entry| TELEMETRY.iter().all(|key| key.code() != entry.api_key));
    }
    // Versions below 4 cannot express a minimum level of 0, so Kafka omits those features.
    let is_tellable = |feature: &Feature| cx.version >= 4 || *feature.supported.start() > 0;
    let range = |feature: Feature| SupportedFeatureKey {
        name: Str::from_static(feature.name),
        min_version: *feature.supported.start(),
        max_version: *feature.supported.end(),
        ..Default::default()
    };
    let finalized = |(name, level): (&Str, i16)| FinalizedFeatureKey {
        name: name.clone(),
        max_version_level: level,
        min_version_level: level,
        ..Default::default()
    };
    Reply::Now(ApiVersionsResponse {
        supported_features: supported().into_iter().filter(is_tellable).map(range).collect(),
        finalized_features_epoch: image.end_offset - 1,
        finalized_features: image.features.iter().filter(|(_, level)| *level > 0).map(finalized).collect(),
        lacks_controller: standby::is_weir(&cx)
            && !follower_checks::has_controller(&broker.logs, &broker.link),
        ..response
    })
}
