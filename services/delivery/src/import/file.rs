//! Finds the connectors in a file. An error has only a line number, because the line may contain a secret.

use std::collections::BTreeMap;

use protocol::CollectMap;
use protocol::text_file::{self, is_blank};
use serde_json::{Map, Value};

use super::{CLASS, FILE_BYTES_MAX, ImportError, NAME};

pub(super) const SETTINGS_MAX: usize = 1000;
pub(super) const VALUE_BYTES_MAX: usize = 64 << 10;

/// The settings of a connector, with its name and class.
pub(super) type Config = BTreeMap<String, String>;

pub(super) fn connectors(bytes: &[u8]) -> Result<Vec<Config>, ImportError> {
    if bytes.len() > FILE_BYTES_MAX {
        return Err(ImportError::TooLarge);
    }
    let text = text_file::lines(&text_file::decode(bytes)?).collect::<Vec<_>>().join("\n");
    let is_properties = text.lines().any(|line| line.trim_start_matches(is_blank).starts_with(CLASS));
    let found = if is_properties { vec![of_properties(bytes)?] } else { of_json(&text)? };
    let is_large =
        |it: &Config| it.len() > SETTINGS_MAX || it.values().any(|value| value.len() > VALUE_BYTES_MAX);
    if found.iter().any(is_large) { Err(ImportError::LargeSettings) } else { Ok(found) }
}

fn of_properties(bytes: &[u8]) -> Result<Config, ImportError> {
    let properties = protocol::properties::read(bytes)
        .map_err(|error| ImportError::Syntax { line: error.line, format: "properties" })?;
    let config: Config = properties.into_iter().map(|it| (it.name, it.value)).collect_map();
    // YAML is often valid as properties, but its values would keep their quotes.
    let is_yaml =
        config.contains_key("config") || config.values().any(|it| it.starts_with('"') && it.ends_with('"'));
    if is_yaml { Err(ImportError::NoConnector) } else { Ok(config) }
}

/// Skips the text around objects, such as a curl command or the headers of a response.
fn of_json(text: &str) -> Result<Vec<Config>, ImportError> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let after = &rest[first.len_utf8()..];
        let before = &text[..text.len() - rest.len()];
        if first == '{' && after.trim_start_matches(is_blank).starts_with(['"', '/', '#', '\'', '“']) {
            let object = serde_json::from_str(&take_object(&mut rest)).map_err(|error| {
                ImportError::Syntax { line: before.matches('\n').count() + error.line(), format: "JSON" }
            })?;
            collect(&object, &mut found);
        } else {
            // The slashes of a URL start no comment.
            let comment = comment_bytes(rest).filter(|_| before.chars().next_back().is_none_or(is_blank));
            rest = comment.map_or(after, |length| &rest[length..]);
        }
    }
    Ok(found)
}

fn comment_bytes(text: &str) -> Option<usize> {
    if text.starts_with("/*") {
        return Some(text.find("*/").map_or(text.len(), |at| at + 2));
    }
    (text.starts_with("//") || text.starts_with('#')).then(|| text.find('\n').unwrap_or(text.len()))
}

fn string_bytes(text: &str) -> usize {
    let mut is_escaped = true;
    let end = text.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |at| at + 1)
}

/// Returns the first object with the same lines, but without comments, trailing commas and invisible characters.
fn take_object(rest: &mut &str) -> String {
    let mut json = String::new();
    let mut depth = 0;
    while let Some(first) = rest.chars().next() {
        let comment = comment_bytes(rest);
        let length = if first == '"' { string_bytes(rest) } else { comment.unwrap_or(first.len_utf8()) };
        let (token, after) = rest.split_at(length);
        *rest = after;
        if comment.is_some() || is_blank(first) {
            json.push(' ');
            json.extend(token.matches('\n'));
            continue;
        }
        if matches!(first, '}' | ']') && json.trim_end().ends_with(',') {
            json.remove(json.trim_end().len() - 1);
        }
        json.push_str(token);
        depth += i32::from(first == '{') - i32::from(first == '}');
        if depth == 0 {
            break;
        }
    }
    json
}

fn collect(json: &Value, found: &mut Vec<Config>) {
    match (connector(json), json) {
        (Some(config), _) => found.push(config),
        (None, Value::Object(members)) => members.values().for_each(|it| collect(it, found)),
        (None, Value::Array(items)) => items.iter().for_each(|it| collect(it, found)),
        (None, _) => {}
    }
}

fn connector(json: &Value) -> Option<Config> {
    let spec = &json["spec"];
    // The settings, the name and the class: for Connect's API, MSK Connect, Strimzi, and settings alone.
    let forms = [
        (&json["config"], &json[NAME], &json["config"][CLASS]),
        (&json["connectorConfiguration"], &json["connectorName"], &json["connectorConfiguration"][CLASS]),
        (&spec["config"], &json["metadata"][NAME], &spec["class"]),
        (json, &json[NAME], &json[CLASS]),
    ];
    let (settings, name, class) = forms.into_iter().find(|(_, _, class)| class.is_string())?;
    let mut config = texts(settings.as_object()?);
    for (setting, value) in [(NAME, name), (CLASS, class), ("tasks.max", &spec["tasksMax"])] {
        config.extend(text(value).map(|text| (setting.to_owned(), text)));
    }
    Some(config)
}

fn texts(settings: &Map<String, Value>) -> Config {
    settings
        .iter()
        .filter_map(|(name, value)| Some((name.trim_matches(is_blank).to_owned(), text(value)?)))
        .collect_map()
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        Value::Array(items) => Some(items.iter().filter_map(text).collect::<Vec<_>>().join(",")),
        other => Some(other.to_string()),
    }
}
