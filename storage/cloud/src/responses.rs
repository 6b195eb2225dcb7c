//! Distinguishes the responses of a working store from failures.
//!
//! The library takes every 404 for a missing object, and nearly every 200 for a success. A missing bucket, a web server
//! at the endpoint or an error within a 200 would then look like an empty store or a finished copy.

use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Method;
use hyper::header::{CONTENT_TYPE, RETRY_AFTER};
use hyper::http::response::Parts;
use jiff::fmt::rfc2822::DateTimeParser;
use object_store::client::HttpRequest;

use crate::failure::{Cause, Rejection};
use crate::location::is_name;
use crate::progress::Receiving;

/// For all responses except the content of an object. A page of a listing has a few megabytes.
const BODY_BYTES_MAX: usize = 32 << 20;
const ERROR_BODY_BYTES_MAX: usize = 64 << 10;
const CONDITIONS: [&str; 3] = ["if-match", "if-none-match", "x-goog-if-generation-match"];
const COPY_SOURCES: [&str; 3] = ["x-amz-copy-source", "x-goog-copy-source", "x-ms-copy-source"];

pub(crate) fn is_copy(request: &HttpRequest) -> bool {
    COPY_SOURCES.iter().any(|name| request.headers().contains_key(*name))
}

/// Whether the body of a successful response is the content of an object, which may be anything.
pub(crate) fn reads_object(request: &HttpRequest) -> bool {
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    request.method() == Method::GET && !parameters.any(|it| it == "comp=list" || it.starts_with("list-type="))
}

pub(crate) fn is_page(head: &Parts) -> bool {
    head.headers.get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"text/html"))
}

/// The status of an error is enough if its body is broken.
pub(crate) async fn read_body(head: &Parts, mut body: Receiving) -> Result<Bytes, Cause> {
    let is_error = !head.status.is_success();
    let mut bytes = BytesMut::new();
    while let Some(frame) = body.frame().await {
        match frame {
            Ok(frame) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Err(_) if is_error => break,
            Err(cause) => return Err(cause),
        }
        if bytes.len() > if is_error { ERROR_BODY_BYTES_MAX } else { BODY_BYTES_MAX } {
            return Err(Cause::Response(rejection(head, "")));
        }
    }
    Ok(bytes.freeze())
}

/// Accepts a success, a missing object and a failed condition.
pub(crate) fn check(request: &HttpRequest, head: &Parts, body: &str) -> Result<(), Cause> {
    let is_conditional = request.method() == Method::PUT
        && CONDITIONS.iter().any(|name| request.headers().contains_key(*name));
    let rejection = || Rejection { is_conditional, ..rejection(head, body) };
    let with_code = |code: &str| Err(Cause::Response(Rejection { code: code.to_owned(), ..rejection() }));
    if !head.status.is_success() {
        let rejection = rejection();
        return match (head.status.as_u16(), rejection.code.as_str()) {
            (404, "NoSuchKey" | "BlobNotFound" | "CannotVerifyCopySource") => Ok(()),
            (304 | 412, _) | (409, "ConditionalRequestConflict" | "BlobAlreadyExists") if is_conditional => {
                Ok(())
            }
            // An earlier attempt has started this copy.
            (409, "PendingCopyOperation") if is_copy(request) => Err(Cause::PendingCopy(String::new())),
            _ => Err(Cause::Response(rejection)),
        };
    }
    // Google labels its empty responses as HTML.
    if (is_page(head) && !body.is_empty()) || root_element(body) == "Error" {
        return Err(Cause::Response(rejection()));
    }
    // S3 sends the status before it copies, and the result at the end.
    if request.headers().contains_key(COPY_SOURCES[0]) && root_element(body).is_empty() {
        return with_code("EmptyCopyResult");
    }
    // HEAD is sent only to follow a copy.
    match header(head, "x-ms-copy-status").filter(|_| is_copy(request) || request.method() == Method::HEAD) {
        Some("pending") => {
            Err(Cause::PendingCopy(header(head, "x-ms-copy-progress").unwrap_or("").to_owned()))
        }
        Some("failed" | "aborted") => with_code("CopyFailed"),
        _ => Ok(()),
    }
}

/// Stores describe an error in XML or in headers, and token services in JSON.
pub(crate) fn rejection(head: &Parts, body: &str) -> Rejection {
    let json = serde_json::from_str::<serde_json::Value>(body).unwrap_or_default();
    let is_word = |text: &&str| text.len() <= 64 && is_name(text);
    let code = header(head, "x-ms-error-code").or_else(|| element(body, "Code")).or(json["error"].as_str());
    let region = header(head, "x-amz-bucket-region").or_else(|| element(body, "Region"));
    Rejection {
        status: head.status,
        code: code.filter(is_word).unwrap_or_default().to_owned(),
        region: region.filter(is_word).map(str::to_owned),
        is_conditional: false,
        mentions_date: body.contains("Request date header too"),
        retry_after: header(head, RETRY_AFTER.as_str()).and_then(|it| retry_after(it, SystemTime::now())),
    }
}

/// The header has seconds or a date.
fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    let parser = DateTimeParser::new().relaxed_weekday(true);
    let until = || SystemTime::try_from(parser.parse_timestamp(text).ok()?).ok()?.duration_since(now).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until)
}

fn header<'a>(head: &'a Parts, name: &str) -> Option<&'a str> {
    head.headers.get(name)?.to_str().ok()
}

pub(crate) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Empty if the text has no element.
fn root_element(xml: &str) -> &str {
    let tag = xml.split('<').skip(1).find(|tag| !tag.starts_with(['?', '!']));
    tag.and_then(|tag| tag.split(|c: char| !c.is_ascii_alphanumeric()).next()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let read = |text| retry_after(text, SystemTime::UNIX_EPOCH).map(|it| it.as_secs());
        assert_eq!([read("7"), read("Thu, 01 Jan 1970 00:00:09 GMT"), read("-1")], [Some(7), Some(9), None]);
    }
}
