//! Renders keys, values and headers. Labels such as "null" have a frame, so that no content can look like them.

use jiff::Timestamp;
use maud::{PreEscaped, Render};

use crate::messages::decode::json::{self, Kind, Token};
use crate::messages::decode::{Decoded, Format, Part, hex};
use crate::messages::source::Uncommitted;
use crate::prelude::*;

const FOLD_BUTTON: &str =
    r#"<button class="fold" type="button" aria-expanded="true" aria-label="Members"></button>"#;

/// The format and the size. The name of a registered type links to its schema.
pub(super) fn description(visit: &Visit, part: Part, decoded: &Decoded<'_>, is_long: bool) -> Markup {
    let subject = part.subject(visit.param("topic"));
    let name = decoded.type_name.as_deref().map(|name| match decoded.format {
        Format::Registered(schemas::Format::Json, _) => name,
        _ if is_long => name,
        _ => name.rsplit('.').next().unwrap_or(name),
    });
    html! {
        span.description {
            @if let Format::Registered(format, id) = decoded.format {
                a href=(visit.url("/schemas/ids").segment(id).with("context", &subject)) title={ (format) ", schema " (id) } {
                    @if let Some(name) = name { (widgets::name(name)) } @else { (format) }
                }
                @if is_long { " · " @if name.is_some() { (format) ", " } "schema " (id) }
            } @else if let Some(name) = name { (name) } @else { (decoded.format) }
            " · " (format::bytes(decoded.size_bytes))
        }
    }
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
            } @else if decoded.content.is_empty() {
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
                    (tree(json))
                } @else if decoded.format == Format::Binary {
                    (hex::dump(&decoded.content))
                } @else {
                    (text(&decoded.content))
                }
            }
        }
    }
}

/// Indented JSON in which each object and array has a button that folds it. The text may be truncated.
fn tree(json: &str) -> Markup {
    let mut out = String::new();
    let mut depth = 0;
    let mut tokens = json::indented(json).peekable();
    while let Some((space, token)) = tokens.next() {
        out.push_str(&space);
        match token.kind {
            Kind::Open => match tokens.next_if(|(_, next)| next.kind == Kind::Close) {
                Some((_, close)) => out.extend([token.text, close.text]),
                None => {
                    out.extend([FOLD_BUTTON, token.text, "<span class=\"members\">"]);
                    depth += 1;
                }
            },
            Kind::Close if depth > 0 => {
                out.extend(["</span>", token.text]);
                depth -= 1;
            }
            _ => highlighted(token).render_to(&mut out),
        }
    }
    PreEscaped(out + &"</span>".repeat(depth))
}

fn text(bytes: &[u8]) -> Markup {
    html! {
        @for chunk in bytes.utf8_chunks() {
            (widgets::text(chunk.valid()))
            @for byte in chunk.invalid() { span.control { (format!("0x{byte:02X}")) } }
        }
    }
}

/// JSON with its own layout and spelling. The text may be truncated.
pub(crate) fn coloured(mut json: &str) -> Markup {
    let pieces = json::tokens(json).map(move |token| {
        let (space, rest) = json.split_at(json.len() - json.trim_ascii_start().len());
        json = &rest[token.text.len()..];
        (space, token)
    });
    html! {
        span.content { @for (space, token) in pieces { (space) span class=[class(token)] { (widgets::text(token.text)) } } }
    }
}

fn class(token: Token<'_>) -> Option<&'static str> {
    match token.kind {
        Kind::Name => Some("name"),
        Kind::String => Some("string"),
        Kind::Literal => Some("literal"),
        _ => None,
    }
}

fn highlighted(token: Token<'_>) -> Markup {
    let Some(class) = class(token) else { return html! { (token.text) } };
    html! { span class=(class) { (widgets::text(&token.readable())) } }
}

/// Marks a message that consumers with `read_committed` do not receive.
pub(super) fn uncommitted(state: Uncommitted) -> Markup {
    match state {
        Uncommitted::Aborted => widgets::badge(Tone::Bad, "aborted"),
        Uncommitted::Open => widgets::badge(Tone::Warning, "open transaction"),
    }
}

/// Like `Visit::time`, with milliseconds.
pub(super) fn time(visit: &Visit, timestamp: i64) -> Markup {
    if timestamp == protocol::batch::NO_TIMESTAMP {
        return html! { "No timestamp" };
    }
    let Ok(time) = Timestamp::from_millisecond(timestamp) else { return visit.time(timestamp) };
    let local = time.to_zoned_datetime(visit.zone().clone()).strftime("%Y-%m-%d %H:%M:%S%.3f %Z").to_string();
    html! { time datetime=(time) title=(time) { (local) } }
}
