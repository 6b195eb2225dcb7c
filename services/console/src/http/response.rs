//! Builds responses, and adds the headers that restrict what a browser does with them.

use std::hash::{DefaultHasher, Hasher};

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use maud::Markup;

const TEXT: &str = "text/plain; charset=utf-8";

const PROTECTIONS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would send `Origin: null` with forms.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub(crate) fn of(status: StatusCode, media_type: &str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, media_type)
}

pub(crate) fn html(status: StatusCode, markup: Markup) -> Response {
    of(status, "text/html; charset=utf-8", markup.into_string())
}

pub(crate) fn text(status: StatusCode, text: &'static str) -> Response {
    of(status, TEXT, text)
}

pub(crate) fn redirect(location: &str) -> Response {
    with_header(text(StatusCode::SEE_OTHER, ""), header::LOCATION, location)
}

/// Browsers keep an asset and check whether it has changed, so an upgrade takes effect immediately.
pub(crate) fn asset(request: &HeaderMap, media_type: &str, text: &'static str) -> Response {
    let mut hasher = DefaultHasher::new();
    hasher.write(text.as_bytes());
    let tag = format!("W/\"{:x}\"", hasher.finish());
    let response = match request.get(header::IF_NONE_MATCH).is_some_and(|known| *known == tag) {
        true => of(StatusCode::NOT_MODIFIED, media_type, ""),
        false => of(StatusCode::OK, media_type, text),
    };
    with_header(with_header(response, header::ETAG, &tag), header::CACHE_CONTROL, "no-cache")
}

/// Leaves out a value that is not valid in a header.
pub(crate) fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().append(name, value);
    }
    response
}

pub(crate) fn protected(mut response: Response) -> Response {
    for (name, value) in PROTECTIONS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
