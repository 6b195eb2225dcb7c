//! UnregisterBroker (64): removes a broker's registration.

use std::sync::Arc;

use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use wire::{Context, Operation};

use crate::authorization::check_cluster;
use crate::decide;
use crate::node::{Node, error_fields};

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let id = request.broker_id;
    let forgotten = match check_cluster(&cx, Operation::Alter) {
        Ok(()) => node.perform(move |context, _| decide::unregister_broker(context, id)).await,
        Err(error) => Err(error),
    };
    match forgotten {
        Ok(response) => {
            node.liveness.lock().forget(id);
            response
        }
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            UnregisterBrokerResponse { error_code, error_message, ..Default::default() }
        }
    }
}
