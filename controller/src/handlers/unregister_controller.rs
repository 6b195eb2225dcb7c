//! UnregisterController (94): removes a controller's registration.

use std::sync::Arc;

use protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};
use wire::{Context, Operation};

use crate::authorization::check_cluster;
use crate::decide;
use crate::node::{Node, error_fields};

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let id = request.controller_id;
    let result = match check_cluster(&cx, Operation::Alter) {
        Ok(()) => node.perform(move |context, _| decide::unregister_controller(context, id)).await,
        Err(error) => Err(error),
    };
    result.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(&error);
        UnregisterControllerResponse { error_code, error_message, ..Default::default() }
    })
}
