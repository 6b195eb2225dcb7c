//! UpdateFeatures (57): finalizes feature levels.

use std::sync::Arc;

use protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};
use wire::{Context, Operation};

use crate::authorization::check_cluster;
use crate::decide;
use crate::node::{Node, error_fields};

pub async fn handle(node: Arc<Node>, cx: Context, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let version = cx.version;
    let level = decide::kraft_version_update(&request);
    let members: Vec<i32> = node.metrics().membership_config.nodes().map(|(id, _)| id.node).collect();
    let updated = match check_cluster(&cx, Operation::Alter) {
        Ok(()) => {
            node.perform(move |context, _| decide::update_features(context, &request, version, &members))
                .await
        }
        Err(error) => Err(error),
    };
    let updated = match (updated, level) {
        (Ok(response), Some(level)) => node.raise_kraft_version(level).await.map(|()| response),
        (updated, _) => updated,
    };
    updated.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(&error);
        UpdateFeaturesResponse { error_code, error_message, ..Default::default() }
    })
}
