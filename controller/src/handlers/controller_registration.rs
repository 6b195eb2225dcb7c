//! ControllerRegistration (70): a controller registers its listeners and supported features.

use std::sync::Arc;

use protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};
use wire::Context;

use crate::decide;
use crate::node::{Node, error_fields};

pub async fn handle(
    node: Arc<Node>,
    _cx: Context,
    request: ControllerRegistrationRequest,
) -> ControllerRegistrationResponse {
    match node.perform(move |context, _| decide::register_controller(context, &request)).await {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            ControllerRegistrationResponse { error_code, error_message, ..Default::default() }
        }
    }
}
