//! Shard iterators and the tokens of lists. They have no state, so they are valid on every node.
//!
//! The checksum detects a damaged or foreign token. A token is no credential: each call is authorized.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::error::{Kind, Result};
use crate::request::Request;
use crate::streams::{Cursor, Stream};

const LIFETIME_MS: i64 = 300_000;
const CHECKSUM_BYTES: usize = 8;

fn checksum(request: &Request, field: &str, content: &str) -> String {
    let text = [request.user.store.cluster_id.as_str(), field, content].concat();
    sigv4::sha256(text.as_bytes())[..CHECKSUM_BYTES].to_owned()
}

/// `field` is the argument in which the token comes back. No two tokens are the same.
pub(super) fn token(request: &Request, field: &str, content: &Value) -> String {
    let text = json!([request.now_ms(), request.streams.host.entropy().below(1 << 30), content]).to_string();
    STANDARD.encode(checksum(request, field, &text) + &text)
}

/// AWS accepts a token with the quotes that its command prints.
fn content_of(request: &Request, field: &str, chars_max: usize, expired: &'static str) -> Result<Value> {
    let text = STANDARD
        .decode(request.get(field).text(1..=chars_max)?.trim().trim_matches('"'))
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok());
    let parts = text.as_ref().and_then(|text| text.split_at_checked(CHECKSUM_BYTES));
    let intact = parts.filter(|(sum, content)| *sum == checksum(request, field, content));
    match intact.and_then(|(_, content)| serde_json::from_str::<(i64, u64, Value)>(content).ok()) {
        Some((time_ms, _, content)) if request.now_ms() - LIFETIME_MS <= time_ms => Ok(content),
        Some(_) => Kind::Named(400, expired)
            .fail(format!("The {field} has expired, because it is older than 5 minutes")),
        None => Kind::Invalid.fail(format!("Invalid {field}")),
    }
}

/// Null without a token.
pub(super) fn next_token(request: &Request) -> Result<Value> {
    request
        .get("NextToken")
        .given()
        .map_or(Ok(Value::Null), |it| content_of(request, it.name, 4096, "ExpiredNextTokenException"))
}

pub(super) fn write(request: &Request, stream: &Stream, cursor: Cursor) -> String {
    token(
        request,
        "ShardIterator",
        &json!([stream.name(), stream.topic.id.to_string(), cursor.shard, cursor.offset]),
    )
}

/// Returns the name and the id of the topic.
pub(super) fn read(request: &Request) -> Result<(String, String, Cursor)> {
    let content = content_of(request, "ShardIterator", 512, "ExpiredIteratorException")?;
    let (name, id, shard, offset) =
        serde_json::from_value(content).map_err(|_| Kind::Invalid.error("Invalid ShardIterator"))?;
    Ok((name, id, Cursor { shard, offset }))
}
