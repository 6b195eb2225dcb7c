//! Finds the registry of a cluster, for a user who has named none.

use admin::client::ClientConfig;
use admin::service::{self, FindRegistry, RegistryPort};
use admin::{AdminError, Client};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use host::Host;
use protocol::config::address_of;
use protocol::messages::metadata_response::MetadataResponseBroker;

use crate::client_config::BOOTSTRAP;

/// That of `weir server --dev`, and of other registries on a developer's machine.
pub(super) const DEFAULT_URL: &str = "http://127.0.0.1:8081";

#[derive(Default)]
pub(super) struct Found {
    /// None if no broker reports a registry.
    pub(super) url: Option<String>,
    /// The id that the registry must report: behind a mapped port or a tunnel, the URL may lead to another cluster.
    /// None for the default cluster if that is not running.
    pub(super) cluster_id: Option<String>,
}

pub(super) fn is_default_cluster(config: &ClientConfig) -> bool {
    config.bootstrap.iter().all(|address| address.replace("localhost", "127.0.0.1") == BOOTSTRAP)
}

pub(super) async fn find(host: &Host, config: &ClientConfig) -> Result<Found, AdminError> {
    let client = Client::new(host.clone(), config, false);
    let metadata = match client.metadata(Some(&[])).await {
        Err(_) if is_default_cluster(config) => return Ok(Found::default()),
        metadata => metadata?,
    };
    let mut reports = FuturesUnordered::new();
    for broker in &metadata.brokers {
        reports.push(url_of(&client, broker));
    }
    // A broker that hangs must not delay the command.
    let mut url = None;
    while url.is_none() && !reports.is_empty() {
        url = reports.next().await.flatten();
    }
    Ok(Found { url, cluster_id: Some(metadata.cluster_id.as_deref().unwrap_or_default().to_owned()) })
}

async fn url_of(client: &Client, broker: &MetadataResponseBroker) -> Option<String> {
    let response = client.call_broker(broker.node_id, &service::request(&FindRegistry)).await.ok()?;
    Some(url(&broker.host, service::reply_in(&FindRegistry, &response).ok()??))
}

/// The advertised host is the name in the certificate, and the only name of a port on all interfaces.
fn url(advertised_host: &str, RegistryPort { address, is_tls }: RegistryPort) -> String {
    let advertised = address_of(advertised_host, address.port());
    match is_tls {
        true => format!("https://{advertised}"),
        false if address.ip().is_unspecified() => format!("http://{advertised}"),
        false => format!("http://{address}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_on_all_interfaces_or_with_tls_has_the_advertised_host() {
        for (host, bound, is_tls, expected) in [
            ("b1", "0.0.0.0:81", false, "http://b1:81"),
            ("::1", "[::]:81", false, "http://[::1]:81"),
            ("b1", "127.0.0.1:81", false, "http://127.0.0.1:81"),
            ("b1", "10.0.0.1:81", true, "https://b1:81"),
        ] {
            assert_eq!(url(host, RegistryPort { address: bound.parse().unwrap(), is_tls }), expected);
        }
    }
}
