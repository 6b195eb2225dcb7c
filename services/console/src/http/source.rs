//! Determines where a request comes from, and whether the console may serve it.
//!
//! A connection from loopback proves little. It can come from a reverse proxy on this machine, or from a browser that
//! runs a foreign page, even under a host name that resolves to loopback (DNS rebinding).

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, Version};
use security::console::HttpPeer;

use crate::config::{ConsoleConfig, RemoteAccess};

/// The browser's end of a request.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) address: IpAddr,
    /// The host and port in the browser's address bar.
    pub(crate) authority: Authority,
    pub(crate) is_https: bool,
    /// Whether the browser connects directly from this machine.
    pub(crate) is_local: bool,
    /// Empty behind a proxy, whose certificate must not identify its users.
    pub(crate) certificates: Vec<Vec<u8>>,
}

/// Why the console does not serve a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Other machines may not use the console, or not without TLS.
    Remote,
    /// The request must be repeated with TLS, at this origin.
    NeedsTls(String),
    UnknownHost,
    /// A trusted proxy has named the client by something other than an IP address.
    UnknownClient,
    ForeignPage,
}

impl Source {
    pub(crate) fn of(config: &ConsoleConfig, peer: HttpPeer, request: &Parts) -> Result<Source, Refusal> {
        let headers = &request.headers;
        let is_trusted = config.is_trusted_proxy(peer.address);
        let is_proxied = is_trusted || has_passed_a_proxy(request);
        let forwarded = |name| items(headers, name).next_back().filter(|_| is_trusted);
        let authority = forwarded("x-forwarded-host").or(header(headers, "host")).unwrap_or_default();
        let authority =
            authority.to_lowercase().parse::<Authority>().ok().filter(|_| !authority.contains('@'));
        let authority = authority.ok_or(Refusal::UnknownHost)?;
        let host = authority.host().trim_matches(['[', ']']);
        let literal = host.parse::<IpAddr>().ok();
        let names_loopback = host == "localhost" || literal.is_some_and(|address| address.is_loopback());
        let is_known = names_loopback
            || literal.is_some()
            || config.hosts.iter().any(|known| known == host)
            || peer.tls.as_ref().is_some_and(|tls| tls.current().has_host_name(host));
        let source = Source {
            address: client_address(config, peer.address, headers)?,
            is_https: forwarded("x-forwarded-proto")
                .map_or(peer.tls.is_some(), |scheme| scheme.eq_ignore_ascii_case("https")),
            is_local: !is_proxied && peer.is_loopback() && names_loopback,
            certificates: if is_proxied { Vec::new() } else { peer.certificates },
            authority,
        };
        match config.remote_access {
            _ if source.is_local => Ok(source),
            RemoteAccess::None => Err(Refusal::Remote),
            _ if !is_known => Err(Refusal::UnknownHost),
            RemoteAccess::Anonymous => Ok(source),
            RemoteAccess::Authenticated if source.is_https => Ok(source),
            RemoteAccess::Authenticated if !is_proxied && config.server.bool("weir.console.tls.enable") => {
                Err(Refusal::NeedsTls(format!("https://{}", source.authority)))
            }
            RemoteAccess::Authenticated => Err(Refusal::Remote),
        }
    }

    pub(crate) fn origin(&self) -> String {
        let (scheme, default_port) = if self.is_https { ("https", ":443") } else { ("http", ":80") };
        format!("{scheme}://{}", self.authority.as_str().trim_end_matches(default_port))
    }

    /// Whether passwords and session cookies are safe on their way.
    pub(crate) fn is_confidential(&self) -> bool {
        self.is_https || self.is_local
    }

    /// Other sites may only link to the console. Browsers set these headers, and pages cannot change them.
    pub(crate) fn check_initiator(&self, method: &Method, headers: &HeaderMap) -> Result<(), Refusal> {
        let is_own_origin = headers.get("origin").is_none_or(|origin| *origin == self.origin());
        let is_own_site = matches!(header(headers, "sec-fetch-site"), None | Some("same-origin" | "none"));
        let is_link = method == Method::GET && header(headers, "sec-fetch-dest") == Some("document");
        if is_link || is_own_origin && is_own_site { Ok(()) } else { Err(Refusal::ForeignPage) }
    }
}

pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The items of a comma-separated header, which may repeat. Each proxy appends its item.
fn items<'a>(headers: &'a HeaderMap, name: &'static str) -> impl DoubleEndedIterator<Item = &'a str> {
    let items =
        headers.get_all(name).into_iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    items.map(|item| std::str::from_utf8(item).unwrap_or_default().trim())
}

/// Without configuration, nginx adds no header. It uses HTTP/1.0 though, which no browser does.
fn has_passed_a_proxy(request: &Parts) -> bool {
    let is_of_proxy =
        |name: &str| name.starts_with("x-forwarded-") || ["forwarded", "via", "x-real-ip"].contains(&name);
    request.version < Version::HTTP_11 || request.headers.keys().any(|name| is_of_proxy(name.as_str()))
}

/// Follows the forwarded addresses backwards while trusted proxies wrote them. The client can have invented the rest.
///
/// An unreadable address is refused. With the proxy's address instead, an ACL for the client's host would not apply.
fn client_address(config: &ConsoleConfig, peer: IpAddr, headers: &HeaderMap) -> Result<IpAddr, Refusal> {
    let (mut earlier, mut address) = (forwarded_addresses(headers), peer);
    while config.is_trusted_proxy(address)
        && let Some(previous) = earlier.pop()
    {
        address = parse_address(previous).ok_or(Refusal::UnknownClient)?.to_canonical();
    }
    Ok(address)
}

/// The items of `X-Forwarded-For`. Without that header, those of `X-Real-IP` or `Forwarded` (RFC 7239).
fn forwarded_addresses(headers: &HeaderMap) -> Vec<&str> {
    if let Some(name) = ["x-forwarded-for", "x-real-ip"].into_iter().find(|name| headers.contains_key(*name))
    {
        return items(headers, name).collect();
    }
    let clients = items(headers, "forwarded").map(|item| {
        let mut pairs = item.split(';').filter_map(|pair| pair.trim().split_once('='));
        pairs.find(|(name, _)| name.eq_ignore_ascii_case("for")).map_or("", |(_, value)| value)
    });
    clients.collect()
}

/// Accepts an address with or without quotes, brackets, an IPv6 zone and a port.
fn parse_address(text: &str) -> Option<IpAddr> {
    let text = text.trim_matches('"');
    let plain = |text: &str| text.split('%').next()?.parse::<IpAddr>().ok();
    match text.strip_prefix('[') {
        Some(rest) => plain(rest.split_once(']')?.0),
        None => plain(text).or_else(|| plain(text.rsplit_once(':')?.0)),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::Request;

    use super::*;
    use crate::config::tests::config;

    fn source(settings: &[(&str, &str)], peer: &str, headers: &[(&str, &str)]) -> Result<Source, Refusal> {
        let request =
            headers.iter().fold(Request::builder(), |request, (name, value)| request.header(*name, *value));
        let peer = HttpPeer { address: peer.parse().unwrap(), tls: None, certificates: vec![vec![1]] };
        Source::of(&config(settings).unwrap(), peer, &request.body(()).unwrap().into_parts().0)
    }

    #[test]
    fn a_request_is_local_only_from_loopback_to_loopback() {
        assert!(source(&[], "::1", &[("host", "[::1]:9644")]).unwrap().is_local);
        for (peer, host) in
            [("127.0.0.6", "localhost"), ("192.0.2.1", "localhost"), ("127.0.0.1", "192.0.2.1")]
        {
            assert_eq!(source(&[], peer, &[("host", host)]).unwrap_err(), Refusal::Remote, "{peer} {host}");
        }
        for host in ["", "localhost.example", "a@localhost", "127.0.0.1.example"] {
            assert_eq!(
                source(&[], "127.0.0.1", &[("host", host)]).unwrap_err(),
                Refusal::UnknownHost,
                "{host}"
            );
        }
    }

    #[test]
    fn a_forwarded_address_is_read_in_any_form_or_refused() {
        let settings = [("trusted.proxies", "192.0.2.0/24"), ("remote.access", "anonymous")];
        let address = |name, value| {
            source(&settings, "192.0.2.1", &[("host", "localhost"), (name, value)])
                .map(|it| it.address.to_string())
        };
        for (name, value, expected) in [
            ("x-forwarded-for", "invented, 198.51.100.7:51234, 192.0.2.9:80", "198.51.100.7"),
            ("x-forwarded-for", "[2001:db8::7]:51234", "2001:db8::7"),
            ("x-forwarded-for", "[2001:db8::7]", "2001:db8::7"),
            ("x-forwarded-for", "2001:db8::7:51234", "2001:db8::7"),
            ("x-forwarded-for", "fe80::7%12", "fe80::7"),
            ("x-forwarded-for", "[::ffff:198.51.100.7]:1", "198.51.100.7"),
            ("x-real-ip", "198.51.100.7", "198.51.100.7"),
            ("forwarded", "for=127.0.0.1, proto=https;For=\"[2001:db8::7]:4711\"", "2001:db8::7"),
        ] {
            assert_eq!(address(name, value).as_deref(), Ok(expected), "{value}");
        }
        for value in ["unknown", "198.51.100.7, client.example:80", "198.51.100.7,"] {
            assert_eq!(address("x-forwarded-for", value), Err(Refusal::UnknownClient), "{value}");
        }
    }

    #[test]
    fn only_trusted_proxies_report_address_scheme_and_host() {
        let settings =
            [("trusted.proxies", "192.0.2.0/24"), ("hosts", "A.example"), ("remote.access", "anonymous")];
        let headers = [
            ("host", "localhost"),
            ("x-forwarded-for", "127.0.0.1, 198.51.100.7"),
            ("x-forwarded-for", "192.0.2.9"),
            ("x-forwarded-host", "a.example:443"),
            ("x-forwarded-proto", "https"),
        ];
        for (peer, expected) in
            [("192.0.2.1", "198.51.100.7 https://a.example"), ("::1", "::1 http://localhost")]
        {
            let source = source(&settings, peer, &headers).unwrap();
            assert_eq!(format!("{} {}", source.address, source.origin()), expected);
            assert!(!source.is_local && source.certificates.is_empty());
        }
    }
}
