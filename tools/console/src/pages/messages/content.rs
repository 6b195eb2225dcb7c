//! Renders keys, values and headers. Labels such as "null" have a frame, so that no content can look like them.

use crate::messages::decode::json::{self, Kind, Token};
use crate::messages::decode::{Decoded, Format, hex};
use crate::messages::source::Uncommitted;
use crate::prelude::*;

pub(super) fn description(decoded: &Decoded<'_>) -> String {
    format!("{} · {}", decoded.format, format::bytes(decoded.size_bytes))
}

/// For a table cell.
pub(crate) fn inline(decoded: &Decoded<'_>) -> Markup {
    html! {
        code.content dir="ltr" {
            @if let Some(json) = decoded.json() {
                @for token in json::tokens(json) {
                    (highlighted(token))
                    @if matches!(token.kind, Kind::Colon | Kind::Comma) { " " }
                }
            } @else if decoded.format == Format::Binary {
                span.control { "hex" } (format!(" {:#}", hex::Digits(&decoded.content)))
            } @else if decoded.size_bytes == 0 {
                span.control { (decoded.format.to_string()) }
            } @else {
                (text(&decoded.content))
            }
            @if decoded.is_truncated { span.muted { "…" } }
        }
    }
}

/// Indented JSON, a hex dump, or text.
pub(super) fn block(label: &str, decoded: &Decoded<'_>) -> Markup {
    html! {
        pre.content.dump[decoded.format == Format::Binary] tabindex="0" role="group" aria-label=(label) {
            // Without an element, browsers would drop a leading line break.
            code {
                @if let Some(json) = decoded.json() {
                    @for (space, token) in json::indented(json) { (space) (highlighted(token)) }
                } @else if decoded.format == Format::Binary {
                    (hex::dump(&decoded.content))
                } @else {
                    (text(&decoded.content))
                }
            }
        }
    }
}

fn text(bytes: &[u8]) -> Markup {
    html! {
        @for chunk in bytes.utf8_chunks() {
            (widgets::text(chunk.valid()))
            @for byte in chunk.invalid() { span.control { (format!("0x{byte:02X}")) } }
        }
    }
}

fn highlighted(token: Token<'_>) -> Markup {
    let class = match token.kind {
        Kind::Name => "name",
        Kind::String => "string",
        Kind::Literal => "literal",
        _ => return html! { (token.text) },
    };
    html! { span class=(class) { (widgets::text(&token.readable())) } }
}

/// Marks a message that consumers with `read_committed` do not receive.
pub(super) fn uncommitted(state: Uncommitted) -> Markup {
    match state {
        Uncommitted::Aborted => widgets::badge(Tone::Bad, "aborted"),
        Uncommitted::Open => widgets::badge(Tone::Warning, "open transaction"),
    }
}

pub(super) fn time(visit: &Visit, timestamp: i64) -> Markup {
    if timestamp == protocol::batch::NO_TIMESTAMP {
        html! { "No timestamp" }
    } else {
        visit.time(timestamp)
    }
}
