//! Sends one request to all live brokers in parallel, so that a broker that hangs does not hide the others.

use std::time::Duration;

use futures_util::future::join_all;
use protocol::Request;

use crate::AdminError;
use crate::client::Client;

pub(crate) const LISTING_PAUSE: Duration = Duration::from_millis(100);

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

/// Repeats a listing of groups or transactions while it lacks those of a failed broker, which move to other brokers.
/// `list` returns what it has found, and an error for each part that is missing.
///
/// A broker that hangs can use up the time-out before it is fenced. If it is fenced by then, one more attempt follows.
pub async fn across_coordinators<T, F: Future<Output = Result<(T, Vec<AdminError>), AdminError>>>(
    client: &Client,
    list: impl Fn() -> F,
) -> Result<(T, Vec<AdminError>), AdminError> {
    let clock = client.host.clock();
    let deadline = clock.now() + client.timeout;
    loop {
        let (found, missing) = list().await?;
        if !missing.iter().any(AdminError::is_retriable) {
            return Ok((found, missing));
        }
        if clock.now() >= deadline && !has_lost_broker(client).await {
            let advice =
                "; if the broker has failed, others soon take its place: try again, or increase --timeout";
            return Ok((found, missing.into_iter().map(|error| error.with_advice(advice)).collect()));
        }
        clock.sleep(LISTING_PAUSE).await;
    }
}

/// Whether fewer brokers are live than the client has seen last.
async fn has_lost_broker(client: &Client) -> bool {
    let before = client.cluster.view().brokers.len();
    client.metadata(Some(&[])).await.is_ok_and(|metadata| metadata.brokers.len() < before)
}
