//! BrokerRegistration (62): registers a broker.
//!
//! The controller rejects a new incarnation while the previous one has a live session, because that indicates a
//! configuration error. Once the old connection has closed, it accepts the new incarnation immediately.

use std::sync::Arc;

use protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use wire::Context;

use crate::node::Node;
use crate::{decide, takeover};

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let id = request.broker_id;
    takeover::report(&node, id, request.controller_silence_ms);
    let contact = node.liveness.lock().last_contact(id, node.host.clock().now());
    match node.perform(move |context, _| decide::register_broker(context, &request, contact)).await {
        Ok(response) => {
            node.record_contact(id, response.broker_epoch, -1, &cx);
            response
        }
        Err(error) => BrokerRegistrationResponse {
            error_code: node.code_for_broker(&error).code(),
            ..Default::default()
        },
    }
}
