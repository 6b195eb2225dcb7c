//! The settings of the console: `weir.console.*`.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use admin::registry::RegistryUrl;
use protocol::config::{Configs, parse_listeners};

pub(crate) const WEAK_CERTIFICATES: &str = "weir.ssl.weak.certificates.enable";
pub(crate) const REGISTRY_URL: &str = "weir.console.schema.registry.url";

/// `weir.console.remote.access`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RemoteAccess {
    None,
    Authenticated,
    Anonymous,
}

pub struct ConsoleConfig {
    pub server: Configs,
    /// All of `server.properties`, including settings with a prefix.
    pub properties: BTreeMap<String, String>,
    /// Empty, or a path that starts with a slash and does not end with one.
    pub base_path: String,
    /// In lower case.
    pub(crate) hosts: Vec<String>,
    pub(crate) cookie_domain: String,
    pub(crate) remote_access: RemoteAccess,
    trusted_proxies: Vec<AddressRange>,
    pub(crate) wait: Duration,
    /// The servers of an external schema registry. Empty for the built-in one.
    pub(crate) registry_urls: Vec<RegistryUrl>,
}

impl ConsoleConfig {
    /// None if the console is disabled.
    ///
    /// # Errors
    /// A message that names the invalid setting.
    pub fn of(server: &Configs, properties: &BTreeMap<String, String>) -> Result<Option<Self>, String> {
        if !server.bool("weir.console.enable") {
            return Ok(None);
        }
        let is_word = |text: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let path = server.string("weir.console.base.path");
        let segments: Vec<&str> = path.split('/').filter(|segment| !segment.is_empty()).collect();
        if !segments.iter().all(|segment| is_word(segment) && !segment.starts_with('.')) {
            return Err(format!("weir.console.base.path: {path:?} is not a path such as /weir"));
        }
        let cookie_domain = server.string("weir.console.cookie.domain").trim_matches('.').to_lowercase();
        if !is_word(&cookie_domain) {
            return Err(format!("weir.console.cookie.domain: {cookie_domain:?} is not a domain"));
        }
        let mut hosts = server.list("weir.console.hosts");
        if let Some(host) = hosts.iter().find(|host| !is_word(host)) {
            return Err(format!("weir.console.hosts: {host:?} is not a host name without scheme and port"));
        }
        hosts.extend(own_host_names(properties));
        let proxies = server.list("weir.console.trusted.proxies").into_iter().map(|text| {
            AddressRange::parse(&text)
                .ok_or(format!("weir.console.trusted.proxies: {text:?} is not an IP address or CIDR range"))
        });
        let urls = server.string(REGISTRY_URL);
        let urls: Result<_, _> =
            urls.split(',').filter(|url| !url.trim().is_empty()).map(RegistryUrl::parse).collect();
        Ok(Some(ConsoleConfig {
            registry_urls: urls.map_err(|why| format!("{REGISTRY_URL}: {why}"))?,
            server: server.clone(),
            properties: properties.clone(),
            base_path: segments.iter().flat_map(|segment| ["/", segment]).collect(),
            hosts: hosts.iter().map(|host| host.to_lowercase()).collect(),
            cookie_domain,
            remote_access: match server.string("weir.console.remote.access").to_lowercase().as_str() {
                "anonymous" => RemoteAccess::Anonymous,
                "authenticated" => RemoteAccess::Authenticated,
                _ => RemoteAccess::None,
            },
            trusted_proxies: proxies.collect::<Result<_, _>>()?,
            wait: Duration::from_millis(server.long("weir.console.wait.ms").unsigned_abs()),
        }))
    }

    pub(crate) fn is_trusted_proxy(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|range| range.contains(address))
    }
}

/// The hosts in the addresses of this node.
fn own_host_names(properties: &BTreeMap<String, String>) -> impl Iterator<Item = String> {
    let listeners = |setting: &'static str| parse_listeners(setting, properties.get(setting)?).ok();
    let endpoints = ["listeners", "advertised.listeners"].into_iter().filter_map(listeners).flatten();
    let addresses =
        endpoints.map(|it| it.local_address()).chain(properties.get("weir.http.address").cloned());
    addresses.filter_map(|address| Some(address.rsplit_once(':')?.0.to_owned()))
}

/// A CIDR range. IPv4 addresses are mapped to IPv6.
struct AddressRange {
    network: u128,
    host_bits: u32,
}

impl AddressRange {
    fn parse(text: &str) -> Option<AddressRange> {
        let (address, prefix) = text.split_once('/').map_or((text, None), |(a, prefix)| (a, Some(prefix)));
        let address: IpAddr = address.parse().ok()?;
        let width: u32 = if address.is_ipv4() { 32 } else { 128 };
        let prefix = prefix.map_or(Ok(width), str::parse).ok()?;
        Some(AddressRange { network: bits(address), host_bits: width.checked_sub(prefix)? })
    }

    fn contains(&self, address: IpAddr) -> bool {
        (bits(address) ^ self.network).unbounded_shr(self.host_bits) == 0
    }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The names lack the prefix `weir.console.`.
    pub(crate) fn config(settings: &[(&str, &str)]) -> Result<ConsoleConfig, String> {
        let properties: BTreeMap<String, String> = settings
            .iter()
            .map(|(name, value)| (format!("weir.console.{name}"), (*value).to_owned()))
            .collect();
        let server = Configs::parse(protocol::config::server(), &properties).unwrap();
        ConsoleConfig::of(&server, &properties).map(Option::unwrap)
    }

    #[test]
    fn an_invalid_setting_is_named() {
        for (name, value) in [
            ("base.path", "https://a.example/weir"),
            ("base.path", "/a/.."),
            ("cookie.domain", "a; Secure"),
            ("hosts", "a.example:443"),
            ("schema.registry.url", "http://a.example,b.example:8081"),
            ("trusted.proxies", "proxy.example"),
            ("trusted.proxies", "192.0.2.0/33"),
        ] {
            assert!(config(&[(name, value)]).is_err_and(|why| why.contains(name)), "{name}={value}");
        }
        assert_eq!(config(&[("base.path", "a/b/")]).unwrap().base_path, "/a/b");
    }

    #[test]
    fn proxies_are_addresses_or_ranges() {
        let config = config(&[("trusted.proxies", "192.0.2.0/25,::1")]).unwrap();
        let trusted = ["192.0.2.127", "192.0.2.128", "::1", "::2"]
            .map(|it| config.is_trusted_proxy(it.parse().unwrap()));
        assert_eq!(trusted, [true, false, true, false]);
    }
}
