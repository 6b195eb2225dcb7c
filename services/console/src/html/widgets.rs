//! Small elements that look the same on all pages.

use std::borrow::Cow;

use maud::{Markup, Render, html};

use crate::url::Url;

/// Names and messages can repeat a form field, and the markup for one byte can have 35 bytes.
const SHOWN_BYTES_MAX: usize = 4096;

/// The colour of a badge or note. The text must convey the same meaning without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl Tone {
    pub(crate) fn class(self) -> &'static str {
        match self {
            Tone::Neutral => "neutral",
            Tone::Good => "good",
            Tone::Warning => "warning",
            Tone::Bad => "bad",
        }
    }
}

/// Whether a character has no glyph, or changes the direction of the text around it. Joiners are not included, because
/// emoji and several scripts need them.
pub(crate) fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}')
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

fn shortened(text: &str) -> Cow<'_, str> {
    match text.len() > SHOWN_BYTES_MAX {
        true => format!("{}…", &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)]).into(),
        false => text.into(),
    }
}

/// A name that a client chose. Invisible characters appear as their code, so a name cannot imitate another.
pub(crate) fn name(name: &str) -> Markup {
    let name: &str = &shortened(name);
    match name.trim_matches(' ').is_empty() {
        true => html! { span.control { "\"" (name) "\"" } },
        false => html! { bdi { (with_codes(name, is_invisible)) } },
    }
}

/// Like `name`, but keeps line breaks and tabs.
pub(crate) fn text(text: &str) -> Markup {
    with_codes(text, |c| is_invisible(c) && !matches!(c, '\n' | '\t'))
}

fn with_codes(text: &str, is_replaced: fn(char) -> bool) -> Markup {
    html! {
        @for piece in text.split_inclusive(is_replaced) {
            (piece.strip_suffix(is_replaced).unwrap_or(piece))
            @if let Some(last) = piece.chars().next_back().filter(|last| is_replaced(*last)) {
                span.control { (format!("U+{:04X}", u32::from(last))) }
            }
        }
    }
}

/// A message in which backticks enclose commands.
pub(crate) fn sentence(sentence: &str) -> Markup {
    let sentence = shortened(sentence);
    html! {
        @for (at, piece) in sentence.split('`').enumerate() {
            @if at % 2 == 1 { code { (text(piece)) } } @else { (text(piece)) }
        }
    }
}

/// An error, which screen readers announce.
pub(crate) fn alert(message: &str) -> Markup {
    html! { div.note.bad role="alert" { (sentence(message)) } }
}

pub(crate) fn link(url: Url, label: &str) -> Markup {
    html! { a href=(url) { (name(label)) } }
}

/// A link that looks like a button.
pub(crate) fn button(url: Url, label: impl Render) -> Markup {
    html! { a.button href=(url) { (label) } }
}

pub(crate) fn badge(tone: Tone, label: impl Render) -> Markup {
    html! { span class={ "badge " (tone.class()) } { (label) } }
}

/// The state of a row. Only one that needs attention has a colour.
pub(crate) fn state(tone: Tone, label: impl Render) -> Markup {
    if tone > Tone::Good {
        badge(tone, label)
    } else {
        html! { span.muted.nowrap { (label) } }
    }
}

pub(crate) fn note(tone: Tone, content: impl Render) -> Markup {
    html! { div class={ "note " (tone.class()) } { (content) } }
}

/// A shell command. One click selects all of it.
pub(crate) fn command(command: impl AsRef<str>) -> Markup {
    html! { code.command { (text(command.as_ref())) } }
}

/// Labelled values.
pub(crate) fn facts<'a>(facts: impl IntoIterator<Item = (&'a str, Markup)>) -> Markup {
    html! { dl.facts { @for (label, value) in facts { div { dt { (label) } dd { (value) } } } } }
}

/// A prominent figure. Several of them go into a `div.stats`.
pub(crate) fn stat(label: &str, value: impl Render, hint: impl Render) -> Markup {
    html! { dl.stat { dt { (label) } dd.figure { (value) } dd.muted { (hint) } } }
}

/// Replaces a list without entries.
pub(crate) fn empty(content: impl Render) -> Markup {
    html! { p.empty { (content) } }
}

pub(crate) fn section(title: impl Render, content: Markup) -> Markup {
    html! { section.stack { h2 { (title) } (content) } }
}

/// Replaces a value that is not known.
pub(crate) fn unknown() -> Markup {
    html! { span.muted aria-hidden="true" { "–" } span.visually-hidden { "unknown" } }
}

/// A bar that shows a share.
pub(crate) fn meter(label: &str, used: impl Render, total: impl Render) -> Markup {
    html! { meter aria-label=(label) value=(used) max=(total) {} }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_and_messages_are_shortened() {
        let long = "\u{1}é".repeat(100_000);
        for shown in [name(&long), sentence(&long)].map(Markup::into_string) {
            assert!(shown.len() < 100_000 && shown.contains('…'));
        }
    }

    #[test]
    fn names_are_escaped_and_show_invisible_characters() {
        let shown = name("<img>\u{202e}é").into_string();
        assert_eq!(shown, "<bdi>&lt;img&gt;<span class=\"control\">U+202E</span>é</bdi>");
        assert!(name("a\n").into_string().contains("U+000A"));
        assert_eq!(text("a\n").into_string(), "a\n");
    }
}
