//! Sends one request to all live brokers in parallel, so that a broker that hangs does not hide the others.

use futures_util::future::join_all;
use protocol::Request;

use crate::AdminError;
use crate::client::Client;

pub struct Responses<T> {
    /// With the id of the broker.
    pub received: Vec<(i32, T)>,
    /// An error for each broker that did not respond.
    pub silent: Vec<AdminError>,
}

pub async fn each_broker<R: Request>(
    client: &Client,
    request: &R,
) -> Result<Responses<R::Response>, AdminError> {
    let ids: Vec<i32> = client.metadata(Some(&[])).await?.brokers.iter().map(|b| b.node_id).collect();
    let results = join_all(ids.iter().map(|id| client.call_broker(*id, request))).await;
    let mut responses = Responses { received: Vec::new(), silent: Vec::new() };
    for (id, result) in ids.into_iter().zip(results) {
        match result {
            Ok(response) => responses.received.push((id, response)),
            Err(error) => {
                let broker = format!("broker {id}");
                responses.silent.push(error.context(|why| format!("{broker}: {why}")).about(broker));
            }
        }
    }
    Ok(responses)
}
