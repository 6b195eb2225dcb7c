//! Keeps web pages from using an API through a user's browser.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method};

use crate::UrlParts;

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// An API serves no page, so a request that a page has sent is foreign. Pages may link to it.
pub fn is_from_foreign_page(head: &Parts) -> bool {
    let get = |name| header(&head.headers, name);
    let is_own_origin = get("origin")
        .is_none_or(|origin| UrlParts::of(origin).is_some_and(|url| Some(url.rest) == get("host")));
    let is_own_site = matches!(get("sec-fetch-site"), None | Some("same-origin" | "none"));
    let is_link = head.method == Method::GET && get("sec-fetch-dest") == Some("document");
    !(is_link || is_own_origin && is_own_site)
}

/// A foreign page can reach loopback under its own host name (DNS rebinding). IP addresses and `localhost` are known.
pub fn has_known_host(headers: &HeaderMap, known: &[String]) -> bool {
    let authority =
        header(headers, "host").filter(|it| !it.contains('@')).and_then(|it| it.parse::<Authority>().ok());
    let host = authority.as_ref().map_or("", |authority| authority.host().trim_matches(['[', ']']));
    let mut names = known.iter().map(String::as_str).chain(["localhost"]);
    host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
}
