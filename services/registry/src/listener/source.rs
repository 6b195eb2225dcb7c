//! Reads the credentials of a request, and keeps web pages from using the registry through a user's browser.

use std::net::IpAddr;

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use security::console::Secret;

use crate::RegistryError;

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// The password or token in `Authorization`.
pub(super) fn secret(headers: &HeaderMap) -> Option<Secret> {
    let (scheme, value) = header(headers, "authorization")?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Secret::Token(value.trim().to_owned()));
    }
    let decoded = STANDARD_PAD_INDIFFERENT
        .decode(value.trim())
        .ok()
        .filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some(Secret::Password { user: user.to_owned(), password: password.to_owned() })
}

/// The registry serves no page, so a request that a page has sent is foreign. Pages may link to it. This also applies
/// with authentication, because browsers repeat a password that the user has entered.
pub(super) fn check_origin(head: &Parts) -> Result<(), RegistryError> {
    let get = |name| header(&head.headers, name);
    let is_own_origin = get("origin")
        .is_none_or(|origin| origin.split_once("://").is_some_and(|(_, rest)| Some(rest) == get("host")));
    let is_own_site = matches!(get("sec-fetch-site"), None | Some("same-origin" | "none"));
    let is_link = head.method == Method::GET && get("sec-fetch-dest") == Some("document");
    if is_link || is_own_origin && is_own_site {
        return Ok(());
    }
    Err(RegistryError::denied("The schema registry does not accept requests from web pages"))
}

/// A foreign page can reach loopback under its own host name (DNS rebinding).
pub(super) fn check_host(headers: &HeaderMap, known: &[String]) -> Result<(), RegistryError> {
    let authority =
        header(headers, "host").filter(|it| !it.contains('@')).and_then(|it| it.parse::<Authority>().ok());
    let host = authority.as_ref().map_or("", |authority| authority.host().trim_matches(['[', ']']));
    let mut names = known.iter().map(String::as_str).chain(["localhost"]);
    if host.parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    Err(RegistryError::denied(
        "The schema registry does not know this host name; add it to weir.registry.hosts",
    ))
}
