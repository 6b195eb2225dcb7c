//! Binds the broker's listeners and applies the connection limits, some of which are dynamic.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use host::{Host, SocketOptions};
use metadata::Image;
use metadata::config_layers::ConfigLayers;
use metadata::quotas::IP;
use metrics::Watcher;
use protocol::config::{Configs, SecurityProtocol, Value};
use protocol::{Str, bounds};
use replica::cluster::metadata_cache::MetadataCache;
use security::NodeSecurity;
use settings::config::BrokerConfig;
use wire::{
    AddressRates, Bound, ConnectionLimits, ConnectionQuotas, FrameBudget, ListenerLimits, RequestTimeQuotas,
    Server, ServerConfig,
};

use crate::start_error::StartError;

/// State shared by all listeners.
pub struct Shared {
    pub quotas: Arc<ConnectionQuotas>,
    pub request_time_quotas: Arc<dyn RequestTimeQuotas>,
    pub watcher: Arc<Watcher>,
    pub metadata: Arc<MetadataCache>,
}

/// Binds all listeners without accepting connections yet.
pub async fn bind(
    host: &Host,
    config: &BrokerConfig,
    shared: &Shared,
    security: &mut NodeSecurity,
) -> Result<Vec<Bound>, StartError> {
    let authorizer = security.authorizer()?;
    let server = &config.server;
    let size = |name: &str| usize::try_from(server.long(name)).ok();
    let in_flight_max = size("queued.max.request.bytes").unwrap_or(bounds::REQUEST_BYTES_IN_FLIGHT_MAX);
    let budget = FrameBudget::new(in_flight_max);
    let (metadata, is_pending_at_start) = (Arc::clone(&shared.metadata), config.awaits_restore);
    let awaits_restore = Arc::new(move || metadata.restore_pending().unwrap_or(is_pending_at_start));
    let mut bound = Vec::new();
    for listener in &config.listeners {
        let of_listener = ServerConfig {
            protocol: listener.protocol,
            security: security.listener(&listener.name, listener.protocol)?,
            authorizer: Arc::clone(&authorizer),
            awaits_access: Some(awaits_restore.clone()),
            auditor: config.auditor.clone(),
            request_bytes_max: size("socket.request.max.bytes").unwrap_or(0),
            idle_time_max: Duration::from_millis(size("connections.max.idle.ms").unwrap_or(usize::MAX) as u64),
            quotas: Arc::clone(&shared.quotas),
            request_time_quotas: Some(Arc::clone(&shared.request_time_quotas)),
            is_protected: config.listeners.len() > 1 && listener.name == config.inter_broker_listener,
            socket: socket_options(server),
            budget: Arc::clone(&budget),
            observer: Arc::clone(&shared.watcher) as Arc<dyn wire::Observer>,
            ..ServerConfig::new(listener.name.clone(), listener.address.clone())
        };
        let taken = Server::bind(host, of_listener).await.map_err(|source| StartError::Listen {
            listener: listener.name.clone(),
            address: listener.address.clone(),
            source,
        });
        let taken = taken?;
        if is_open(listener.protocol, taken.local_addr()) {
            let name = &listener.name;
            let address = taken.local_addr();
            logging::warn!(%name, %address, "listener accepts clients without authentication");
        }
        bound.push(taken);
    }
    Ok(bound)
}

/// Whether the listener accepts remote clients without authentication.
pub fn is_open(protocol: SecurityProtocol, address: SocketAddr) -> bool {
    protocol == SecurityProtocol::Plaintext && !address.ip().is_loopback()
}

/// Weir does not use Kafka's defaults (100 KiB buffers, a backlog of 50), because the kernel's tuning is better.
fn socket_options(server: &Configs) -> SocketOptions {
    let set = |name: &str| u32::try_from(server.int(name)).ok().filter(|_| server.is_set(name));
    SocketOptions {
        backlog: set("socket.listen.backlog.size"),
        send_buffer_bytes: set("socket.send.buffer.bytes"),
        receive_buffer_bytes: set("socket.receive.buffer.bytes"),
    }
}

/// The connection limits in effect for an image.
pub fn limits(image: &Image, server: &Configs, node_id: i32) -> ConnectionLimits {
    let configs = ConfigLayers::new(image, server, node_id);
    let number = |name: &str| match configs.value(name) {
        Value::Int(value) => usize::try_from(value).unwrap_or(0),
        _ => usize::MAX,
    };
    let created = number("max.connection.creation.rate");
    ConnectionLimits {
        connections_max: number("max.connections").min(bounds::CONNECTIONS_MAX),
        per_ip_max: number("max.connections.per.ip"),
        overrides: overrides(&configs.value("max.connections.per.ip.overrides").to_string()),
        created_per_second_max: u32::try_from(created).ok().filter(|rate| *rate < i32::MAX as u32),
        created_by_address: address_rates(image),
        by_listener: listener_limits(&configs, server),
    }
}

/// The limits of the listeners that have their own, by their name in upper case.
fn listener_limits(configs: &ConfigLayers<'_>, server: &Configs) -> BTreeMap<Str, ListenerLimits> {
    let dynamic = [configs.cluster_default(), configs.own()].into_iter().flatten().flatten();
    let dynamic = dynamic.map(|(name, value)| (name.to_string(), value.to_string()));
    let of_file = server.of_listeners().map(|(name, value)| (name.to_string(), value.to_string()));
    let mut limits: BTreeMap<Str, ListenerLimits> = BTreeMap::new();
    // A later layer overrides an earlier one.
    for (name, value) in of_file.chain(dynamic) {
        let prefixed = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
        let (Some((listener, setting)), Ok(number)) = (prefixed, value.trim().parse::<u32>()) else {
            continue;
        };
        if listener != listener.to_ascii_lowercase() {
            continue;
        }
        let number = Some(number).filter(|number| *number < i32::MAX as u32);
        let own = limits.entry(Str::from(listener.to_ascii_uppercase())).or_default();
        match setting {
            "max.connections" => own.connections_max = number,
            "max.connection.creation.rate" => own.created_per_second_max = number,
            _ => {}
        }
    }
    limits
}

/// The quotas `connection_creation_rate`, by address.
fn address_rates(image: &Image) -> AddressRates {
    let mut rates = AddressRates::default();
    for (entity, limits) in image.client_quotas.iter() {
        let (Some(of), Some(rate)) = (entity.get(IP), limits.get("connection_creation_rate")) else {
            continue;
        };
        match of {
            None => rates.default = Some(*rate),
            // A host name was already resolved when the quota was set.
            Some(ip) => rates.named.extend(plain_address(ip).map(|ip| (ip, *rate))),
        }
    }
    rates
}

/// Parses an address into the form that connections report: an IPv4-mapped IPv6 address becomes IPv4.
fn plain_address(text: &str) -> Option<IpAddr> {
    text.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

/// Parses `10.0.0.1:5,localhost:100`. Host names other than localhost are logged and ignored.
fn overrides(text: &str) -> BTreeMap<IpAddr, usize> {
    let mut overrides = BTreeMap::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let (name, count) = item.rsplit_once(':').unwrap_or((item, ""));
        let name = name.trim().trim_matches(['[', ']']);
        let addresses: Vec<IpAddr> = match name {
            "localhost" => vec![[127, 0, 0, 1].into(), std::net::Ipv6Addr::LOCALHOST.into()],
            name => plain_address(name).into_iter().collect(),
        };
        match count.trim().parse() {
            Ok(count) if !addresses.is_empty() => {
                overrides.extend(addresses.into_iter().map(|ip| (ip, count)))
            }
            _ => logging::warn!(
                item,
                "ignoring an entry of max.connections.per.ip.overrides: expected ADDRESS:COUNT"
            ),
        }
    }
    overrides
}

#[cfg(test)]
mod tests {
    use metadata::Record;
    use protocol::Str;
    use protocol::messages::ClientQuotaRecord;
    use protocol::messages::client_quota_record::EntityData;

    use super::*;

    #[test]
    fn addresses_have_rates_of_their_own_or_the_default() {
        let quota = |ip: Option<&str>, value| {
            let entity = vec![EntityData {
                entity_type: Str::from_static(IP),
                entity_name: ip.map(Str::from),
                ..Default::default()
            }];
            let key = Str::from_static("connection_creation_rate");
            Record::from(ClientQuotaRecord { entity, key, value, ..Default::default() })
        };
        let image = Image::default().with(&[quota(None, 5.0), quota(Some("10.0.0.1"), 2.0)]);
        let expected = AddressRates { default: Some(5.0), named: [([10, 0, 0, 1].into(), 2.0)].into() };
        assert_eq!(address_rates(&image), expected);
    }

    #[test]
    fn overrides_name_addresses_and_numbers() {
        let read = overrides("10.0.0.1:5, [::1]:7,localhost:9,host.example.org:3,10.0.0.2,10.0.0.3:x");
        let expected = [("10.0.0.1", 5), ("127.0.0.1", 9), ("::1", 9)];
        let expected = expected.map(|(ip, count)| (ip.parse().expect("an address"), count));
        assert_eq!(read.into_iter().collect::<Vec<(IpAddr, usize)>>(), expected);
        assert_eq!(overrides(""), BTreeMap::new());
    }
}
