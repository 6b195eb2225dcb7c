//! Adds the fields of `schema/weir.schema` to Kafka's messages, and rejects fields that would collide.

use std::collections::{BTreeMap, BTreeSet};

use super::{Message, Versions, depth_of, field_line, parse};

/// Tags from here on are Weir's. Kafka numbers the tags of each struct from 0.
pub const FIRST_WEIR_TAG: u32 = 10_000;

/// One `extend` block.
struct Extension<'a> {
    message: &'a str,
    /// The struct that gets the fields. A message's own struct has the name of the message.
    target: &'a str,
    lines: Vec<&'a str>,
}

/// Parses the schema `kafka`, with the fields of `weir` at the end of the structs that they extend.
pub fn merge(kafka: &str, weir: &str) -> Result<Vec<Message>, String> {
    let mut lines: Vec<String> = kafka.lines().map(str::to_owned).collect();
    for extension in read_extensions(weir)? {
        let start = find_struct(&lines, &extension)?;
        let end = end_of_fields(&lines, start);
        let indent = "  ".repeat(depth_of(&lines[start]));
        lines.splice(end..end, extension.lines.iter().map(|line| format!("{indent}{line}")));
    }
    let messages = parse(&lines.join("\n"));
    for message in &messages {
        check_message(message)?;
    }
    Ok(messages)
}

fn read_extensions(text: &str) -> Result<Vec<Extension<'_>>, String> {
    let mut extensions: Vec<Extension<'_>> = Vec::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        if words.first().is_none_or(|word| word.starts_with('#')) {
            continue;
        }
        if depth_of(line) == 0 {
            let (["extend", message @ target] | ["extend", message, target]) = words[..] else {
                return Err(format!("expected `extend MESSAGE [STRUCT]`, found `{line}`"));
            };
            extensions.push(Extension { message, target, lines: Vec::new() });
            continue;
        }
        let Some(extension) = extensions.last_mut() else {
            return Err(format!("field {} is outside of an `extend` block", words[0]));
        };
        if words.len() < 3 {
            return Err(format!("expected `FIELD TYPE VERSIONS`, found `{}`", line.trim()));
        }
        if depth_of(line) == 1 {
            check_added_field(&words).map_err(|error| format!("{}: {error}", extension.message))?;
        }
        extension.lines.push(line);
    }
    Ok(extensions)
}

/// Kafka and its clients must be able to skip a field that is added to one of their structs.
fn check_added_field(words: &[&str]) -> Result<(), String> {
    let field = field_line(words, Versions::parse("0+"));
    let name = &field.name;
    if !field.is_extension() {
        return Err(format!("{name} needs a tag of at least {FIRST_WEIR_TAG}"));
    }
    if field.tag.is_some_and(|(_, versions)| versions != field.versions) {
        return Err(format!("{name} must be tagged in all of its versions"));
    }
    if !field.ignorable {
        return Err(format!("{name} must be ignorable"));
    }
    Ok(())
}

/// The index of the line above the first field of the extended struct.
fn find_struct(lines: &[String], extension: &Extension<'_>) -> Result<usize, String> {
    let Extension { message, target, .. } = *extension;
    let header = format!("message {message} ");
    let Some(start) = lines.iter().position(|line| line.starts_with(&header)) else {
        return Err(format!("there is no message {message}"));
    };
    if target == message {
        return Ok(start);
    }
    for at in (start + 1..lines.len()).take_while(|at| depth_of(&lines[*at]) > 0) {
        // The second word names the struct, both in `FIELD []STRUCT` and in `struct STRUCT`.
        let name = lines[at].split_whitespace().nth(1).map(|word| word.trim_start_matches("[]"));
        if name == Some(target) && end_of_fields(lines, at) > at + 1 {
            return Ok(at);
        }
    }
    Err(format!("{message} has no struct {target}"))
}

/// The index after the last field below the line `start`. The common structs of a message follow its fields.
fn end_of_fields(lines: &[String], start: usize) -> usize {
    let depth = depth_of(&lines[start]);
    let is_field = |line: &&String| depth_of(line) > depth && !line.starts_with("  struct ");
    start + 1 + lines[start + 1..].iter().take_while(is_field).count()
}

fn check_message(message: &Message) -> Result<(), String> {
    let mut struct_names = BTreeSet::new();
    for owner in &message.structs {
        if !struct_names.insert(&owner.name) {
            return Err(format!("{} has two structs {}", message.name, owner.name));
        }
        let error = |what: String| Err(format!("{} of {}: {what}", owner.name, message.name));
        let mut field_names = BTreeSet::new();
        let mut tags = BTreeMap::new();
        for field in &owner.fields {
            let name = &field.name;
            if !field_names.insert(name) {
                return error(format!("two fields are named {name}"));
            }
            let Some((tag, _)) = field.tag else { continue };
            if let Some(other) = tags.insert(tag, name) {
                return error(format!("{other} and {name} both have tag {tag}"));
            }
            if field.is_extension() && !message.is_flexible(field.versions.first) {
                return error(format!(
                    "version {} cannot carry the tagged field {name}",
                    field.versions.first
                ));
            }
        }
    }
    Ok(())
}
