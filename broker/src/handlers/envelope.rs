//! Envelope (key 58): the private requests of the web console and of `parcels`. ApiVersions does not list this key.
//!
//! **Invariant:** only a node can name a user: the request must arrive on the inter-broker listener, from a principal
//! with the ClusterAction permission. Every other connection is closed, as Kafka's brokers do for this key.

use std::sync::Arc;

use protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use security::console::{self, Call};
use wire::{Context, EnvelopeSender, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(broker: Arc<Broker>, cx: Context, request: EnvelopeRequest) -> Reply<EnvelopeResponse> {
    let is_from_node = cx.relayed_by().is_none()
        && broker.config.is_for_nodes(&cx.listener().name)
        && cx.allowed(Operation::ClusterAction, Resource::CLUSTER);
    if !is_from_node {
        return Reply::Close("only nodes may send this request, on the inter-broker listener");
    }
    if request.entry_id >= 0 {
        return super::produce::serve_entry(&broker, &cx, request);
    }
    let sender = EnvelopeSender::of(&request).ok().filter(|sender| sender.principal.is_of_client());
    let Some(EnvelopeSender { principal, address: Some(address), .. }) = sender else {
        return Reply::Close("the envelope does not name a user and an address");
    };
    let users = &broker.console_users;
    let response = match console::decode(&request.request_data) {
        Some(Call::ActForUser) => {
            cx.act_for(principal, address);
            console::encode(&Ok::<(), String>(()))
        }
        Some(Call::Identify { session, certificates }) => {
            console::encode(&Ok::<_, String>(users.identify(session.as_ref(), &certificates)))
        }
        Some(Call::LogIn(request)) => {
            console::encode(&users.log_in(&request, address).await.map_err(|why| why.to_string()))
        }
        Some(Call::LogOut(token)) => {
            console::encode(&users.log_out(&token).await.map_err(|why| why.to_string()))
        }
        None => return Reply::Close("the envelope does not contain a request of the console"),
    };
    Reply::Now(EnvelopeResponse { response_data: Some(response), ..Default::default() })
}
