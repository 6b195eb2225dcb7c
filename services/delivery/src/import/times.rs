//! Translates Java's time patterns, and the transforms that use them.

use super::fields;
use super::flow::{Flow, quoted};
use super::transforms::{Parameters, TransformError};

pub(super) enum Token<'a> {
    /// Such as `yyyy`.
    Letters(&'a str),
    Text(&'a str),
}

/// None if a quote is not closed.
pub(super) fn tokens(mut pattern: &str) -> Option<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    while let Some(first) = pattern.chars().next() {
        if let Some(rest) = pattern.strip_prefix('\'') {
            let (text, after) = rest.split_once('\'')?;
            tokens.push(Token::Text(if text.is_empty() { "'" } else { text }));
            pattern = after;
        } else {
            let (run, after) = pattern.split_at(pattern.len() - pattern.trim_start_matches(first).len());
            tokens.push(if first.is_ascii_alphabetic() { Token::Letters(run) } else { Token::Text(run) });
            pattern = after;
        }
    }
    Some(tokens)
}

/// The format of `strftime` and `fromdate`. Connect writes all times in UTC.
pub(super) fn jq_format(pattern: &str, is_for_parsing: bool) -> Option<String> {
    let mut format = String::new();
    for token in tokens(pattern)? {
        match token {
            Token::Text(text) => format += &text.replace('%', "%%"),
            Token::Letters(letters) => {
                format += match (letters, is_for_parsing) {
                    ("yyyy", _) => "%Y",
                    ("MM", _) | ("M", true) => "%m",
                    ("MMM", true) => "%b",
                    ("EEE", true) => "%a",
                    ("dd", _) | ("d", true) => "%d",
                    ("HH", _) | ("H", true) => "%H",
                    ("mm", _) => "%M",
                    ("ss", _) => "%S",
                    ("SSS", true) => "%f",
                    ("SSS", false) => "%3f",
                    ("Z" | "X" | "XX", true) => "%z",
                    ("XXX", true) => "%:z",
                    ("Z", false) => "+0000",
                    ("X" | "XX" | "XXX", false) => "Z",
                    _ => return None,
                }
            }
        }
    }
    Some(quoted(&format))
}

/// Whether `!{timestamp:...}` gives these letters the same meaning.
pub(super) fn is_in_templates(letters: &str) -> bool {
    ["yyyy", "yy", "MM", "M", "dd", "d", "DDD", "HH", "H", "mm"].contains(&letters)
}

/// TimestampConverter, which computes in milliseconds.
pub(super) fn convert(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    let invalid = |name: &str| TransformError::Parameter(name.to_owned());
    let field = own.require("field")?;
    let target = own.require("target.type")?;
    let pattern = own.take("format");
    let format = |is_for_parsing| {
        pattern.as_ref().and_then(|it| jq_format(it, is_for_parsing)).ok_or_else(|| invalid("format"))
    };
    let (from_unit, to_unit) = match own.word("unix.precision").as_str() {
        "" | "milliseconds" => (".", ""),
        "seconds" => (". * 1000", " | . / 1000 | trunc"),
        "microseconds" => ("(. - . % 1000) / 1000", " | . * 1000"),
        "nanoseconds" => ("(. - . % 1000000) / 1000000", " | . * 1000000"),
        _ => return Err(invalid("unix.precision")),
    };
    if target == "Timestamp" && flow.metadata.get(&field) == Some(&"timestamp") {
        return Ok(());
    }
    // An earlier converter has left a number in place of the time.
    let from_number = match flow.types.get(&field).copied() {
        Some("timestamptz(ms)" | "time(ms)") => ".",
        Some("date(days)") => ". * 86400000",
        _ => from_unit,
    };
    let (kind, result) = match target.as_str() {
        "Timestamp" => ("timestamptz(ms)", String::new()),
        "Date" => ("date(days)", " | . / 86400000 | floor".to_owned()),
        "Time" => ("time(ms)", " | (. % 86400000 + 86400000) % 86400000".to_owned()),
        "unix" => ("long", to_unit.to_owned()),
        "string" => ("string", format!(" | . / 1000 | strftime({})", format(false)?)),
        _ => return Err(invalid("target.type")),
    };
    let parse = match pattern {
        Some(_) => format!("(fromdate({}) * 1000 | round)? // tomillis", format(true)?),
        None => "tomillis".to_owned(),
    };
    fields::update(
        flow,
        &field,
        &format!(r#"if type == "number" then {from_number} else {parse} end{result}"#),
    )?;
    flow.types.insert(field, kind);
    Ok(())
}

/// TimestampRouter.
pub(super) fn route(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    let pattern = own.take("timestamp.format").unwrap_or_else(|| "yyyyMMdd".to_owned());
    if pattern.contains("YYYY") {
        flow.differences
            .push("YYYY is the calendar year, whereas Java gives the next year in the last days of December");
    }
    let pattern = pattern.replace("YYYY", "yyyy");
    let is_known = |token: &Token<'_>| !matches!(token, Token::Letters(letters) if !is_in_templates(letters));
    if !tokens(&pattern).is_some_and(|tokens| tokens.iter().all(is_known)) {
        return Err(TransformError::Parameter("timestamp.format".to_owned()));
    }
    let format = own.take("topic.format").unwrap_or_else(|| "${topic}-${timestamp}".to_owned());
    flow.topics.format(&format);
    flow.topics.substitute("${timestamp}", &format!("!{{timestamp:{pattern}}}"));
    Ok(())
}
