//! Selects the proxy for a request from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.
//!
//! **Invariant:** requests to this machine and to the metadata services of the clouds never use a proxy. It would
//! reach its own machine, and would see the credentials.

use std::net::{IpAddr, Ipv6Addr};

use base64::Engine;
use hyper::Uri;
use hyper::header::HeaderValue;

use super::is_tls;
use crate::{UrlParts, split_user};

/// Their addresses are link-local, except for Amazon's in IPv6.
const LOCAL_NAMES: [&str; 3] = ["localhost", "metadata", "metadata.google.internal"];
const AMAZON_METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0);

#[derive(Clone, Debug)]
pub struct Proxy {
    /// It has no credentials.
    pub uri: Uri,
    /// It is marked as sensitive, which hides it from `Debug`.
    pub(super) authorization: Option<HeaderValue>,
    variable: &'static str,
}

#[derive(Clone, Debug, Default)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    /// The entries of `NO_PROXY`, in lower case.
    exceptions: Vec<String>,
    ignored: Vec<&'static str>,
}

impl Proxy {
    fn parse(text: &str, variable: &'static str) -> Option<Proxy> {
        let rest = match UrlParts::of(text) {
            Some(url) => url.scheme.eq_ignore_ascii_case("http").then_some(url.rest)?,
            None => text,
        };
        let (user, address) = split_user(rest);
        let uri = parse_address(address)?;
        let authorization = user.and_then(|user| {
            let pair = if user.contains(':') { user.to_owned() } else { format!("{user}:") };
            let pair: Vec<u8> = percent_encoding::percent_decode_str(&pair).collect();
            let encoded = base64::engine::general_purpose::STANDARD.encode(pair);
            let mut value = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
            value.set_sensitive(true);
            Some(value)
        });
        Some(Proxy { uri, authorization, variable })
    }
}

/// Accepts `HOST[:PORT]`, and ignores a path.
fn parse_address(address: &str) -> Option<Uri> {
    let uri: Uri = format!("http://{}", address.trim_end()).parse().ok()?;
    let host = uri.host()?;
    let is_name = host.starts_with(|c: char| c.is_ascii_alphanumeric())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    let has_valid_port = uri.port_u16().is_some() || uri.authority()?.as_str() == host;
    let is_valid = (is_name || host.starts_with('[')) && has_valid_port && !address.contains(['?', '#']);
    is_valid.then_some(uri)
}

impl std::fmt::Display for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} in {}", self.uri.authority().map_or("", |it| it.as_str()), self.variable)
    }
}

impl Proxies {
    /// `variable` returns the value of an environment variable, or None if it is missing or empty.
    pub fn new<'a>(variable: impl Fn(&str) -> Option<&'a str>) -> Proxies {
        let mut ignored = Vec::new();
        let mut proxy = |names: [&'static str; 2]| {
            let (name, text) = names.into_iter().find_map(|name| Some((name, variable(name)?)))?;
            let proxy = Proxy::parse(text, name);
            if proxy.is_none() {
                ignored.push(name);
            }
            proxy
        };
        let exceptions =
            variable("no_proxy").or_else(|| variable("NO_PROXY")).unwrap_or_default().to_lowercase();
        Proxies {
            http: proxy(["http_proxy", "HTTP_PROXY"]),
            https: proxy(["https_proxy", "HTTPS_PROXY"]),
            exceptions: exceptions.split([',', ' ']).filter(|it| !it.is_empty()).map(str::to_owned).collect(),
            ignored,
        }
    }

    /// The variables whose values are unusable. They are no error, because other programs may share them.
    pub fn ignored(&self) -> &[&'static str] {
        &self.ignored
    }

    pub(super) fn select(&self, target: &Uri) -> Option<&Proxy> {
        let (proxy, port) = if is_tls(target) { (&self.https, 443) } else { (&self.http, 80) };
        let proxy = proxy.as_ref()?;
        let host = target.host()?.trim_matches(['[', ']', '.']).to_lowercase();
        let port = target.port_u16().unwrap_or(port);
        let is_direct = is_local(&host) || self.exceptions.iter().any(|entry| covers(entry, &host, port));
        (!is_direct).then_some(proxy)
    }
}

fn is_local(host: &str) -> bool {
    match host.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(IpAddr::V4(it)) => it.is_loopback() || it.is_unspecified() || it.is_link_local(),
        Ok(address @ IpAddr::V6(it)) => {
            it.is_loopback()
                || it.is_unspecified()
                || it.is_unicast_link_local()
                || is_in_network(address, AMAZON_METADATA.into(), 32)
        }
        Err(_) => LOCAL_NAMES.contains(&host) || host.ends_with(".localhost"),
    }
}

/// An entry is `*`, a network, or an address or a domain with an optional port. A domain covers its subdomains.
fn covers(entry: &str, host: &str, port: u16) -> bool {
    if let Some((network, bits)) = entry.split_once('/') {
        let (Ok(address), Ok(network), Ok(bits)) = (host.parse(), network.parse(), bits.parse()) else {
            return false;
        };
        return is_in_network(address, network, bits);
    }
    let name = match entry.rsplit_once(':').filter(|(name, _)| !name.contains(':') || name.ends_with(']')) {
        Some((name, only)) if only.parse() == Ok(port) => name,
        Some(_) => return false,
        None => entry,
    };
    let domain = name.trim_start_matches('*').trim_matches(['[', ']', '.']);
    match host.parse::<IpAddr>() {
        _ if name == "*" => true,
        Ok(address) => domain.parse() == Ok(address),
        Err(_) => host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
    }
}

fn is_in_network(address: IpAddr, network: IpAddr, bits: u32) -> bool {
    match (address, network) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    //! These tests only compare texts. They open no connection.

    use super::*;

    fn selected(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let variable =
            |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| *value);
        Proxies::new(variable).select(&url.parse().unwrap()).map(ToString::to_string)
    }

    #[test]
    fn each_scheme_has_its_proxy() {
        let both = [("HTTP_PROXY", "a:1"), ("HTTPS_PROXY", "b:2"), ("https_proxy", "http://user:p@ss@c:3/")];
        assert_eq!(selected(&both, "http://s3.invalid").unwrap(), "a:1 in HTTP_PROXY");
        assert_eq!(selected(&both, "https://s3.invalid").unwrap(), "c:3 in https_proxy");
        assert_eq!(selected(&both[..1], "https://s3.invalid"), None);
        assert_eq!(selected(&[("HTTP_PROXY", "socks5://a:1")], "http://s3.invalid"), None);
    }

    #[test]
    fn this_machine_and_metadata_services_get_no_proxy() {
        let hosts = "localhost LocalHost. a.localhost 127.0.0.2 [::1] [::ffff:127.0.0.1] 169.254.169.254 \
                     169.254.170.23 [fd00:ec2::23] metadata.google.internal";
        for host in hosts.split(' ') {
            assert_eq!(selected(&[("HTTP_PROXY", "a:1")], &format!("http://{host}:9000")), None, "{host}");
        }
    }

    #[test]
    fn no_proxy_lists_domains_addresses_and_networks() {
        for (list, host, is_direct) in [
            ("*", "s3.invalid", true),
            ("x, Corp.Invalid", "s3.corp.invalid", true),
            (".corp.invalid", "corp.invalid", true),
            ("*.corp.invalid", "a.b.corp.invalid", true),
            ("corp.invalid", "megacorp.invalid", false),
            ("s3.invalid:80", "s3.invalid", true),
            ("s3.invalid:9000", "s3.invalid", false),
            ("192.0.2.0/25", "192.0.2.127", true),
            ("192.0.2.0/25", "192.0.2.128", false),
            ("2.1", "192.0.2.1", false),
            ("2001:db8::1", "[2001:db8:0::1]", true),
            ("[2001:db8::1]:9000", "[2001:db8::1]:9000", true),
            (",.,/", "s3.invalid", false),
        ] {
            let proxy = selected(&[("HTTP_PROXY", "a:1"), ("NO_PROXY", list)], &format!("http://{host}"));
            assert_eq!(proxy.is_none(), is_direct, "{list} {host}");
        }
    }
}
