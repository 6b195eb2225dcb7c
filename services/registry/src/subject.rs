//! Names of subjects. The subject `S` in the context `.c` has the name `:.c:S`.
//!
//! A context is written as the prefix of its subjects: `:.c:`, or the empty text for the default context.

use crate::RegistryError;

/// Its config and mode apply to all contexts. It has no subjects.
pub(crate) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// In a prefix, it selects all contexts.
const ANY_CONTEXT: &str = ":*:";
const NAME_BYTES_MAX: usize = 1024;

/// The context and the rest of a name from `qualify`.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    subject.split_at(end.map_or(0, |at| at + 3))
}

/// The usual spelling of a name. A name without a context is put into `context`.
pub(crate) fn qualify(context: &str, subject: &str) -> String {
    if !subject.starts_with(":.") {
        return format!("{context}{subject}");
    }
    match split(subject) {
        (":.:", name) => qualify("", name.trim_start_matches(":.:")),
        ("", ":.") => String::new(),
        ("", context) => format!("{context}:"),
        _ => subject.to_owned(),
    }
}

/// The context with a name such as `.c`, `c` or `:.c:`.
pub(crate) fn context_named(name: &str) -> String {
    let name = name.trim_matches(':');
    qualify("", &format!(":.{}:", name.strip_prefix('.').unwrap_or(name)))
}

/// The name of a context in lists and records: `.c` or `.`.
pub(crate) fn context_name(context: &str) -> &str {
    if context.is_empty() { "." } else { &context[1..context.len() - 1] }
}

/// The topic whose ACLs apply to a subject.
pub(crate) fn topic_of(subject: &str) -> &str {
    let name = split(subject).1;
    name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
}

/// Whether `subjectPrefix` selects a subject.
pub(crate) fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    match prefix.strip_prefix(ANY_CONTEXT) {
        Some(start) => name.starts_with(start),
        None => context == split(prefix).0 && subject.starts_with(prefix),
    }
}

/// Checks a name that may get a config or a mode, which includes contexts.
pub(crate) fn check_scope(subject: &str) -> Result<(), RegistryError> {
    let is_reserved = ["__GLOBAL", "__EMPTY"].contains(&split(subject).1) || subject.starts_with(ANY_CONTEXT);
    if is_reserved || subject.len() > NAME_BYTES_MAX || subject.contains(char::is_control) {
        return Err(RegistryError::invalid_subject(subject));
    }
    Ok(())
}

/// Checks a name that may get versions.
pub(crate) fn check(subject: &str) -> Result<(), RegistryError> {
    match split(subject) {
        (GLOBAL_CONTEXT, _) | (_, "") => Err(RegistryError::invalid_subject(subject)),
        _ => check_scope(subject),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_spelling_of_a_name_gives_the_same_subject() {
        for (context, subject, expected) in [
            ("", "a", "a"),
            (":.c:", "a", ":.c:a"),
            (":.c:", ":.d:a:b", ":.d:a:b"),
            (":.c:", ":.::.:a", "a"),
            ("", ":.c", ":.c:"),
            ("", ":.", ""),
        ] {
            assert_eq!(qualify(context, subject), expected);
        }
        assert_eq!([".c", "c", ":.c:", "."].map(context_named), [":.c:", ":.c:", ":.c:", ""]);
    }

    #[test]
    fn a_subject_follows_the_acls_of_its_topic() {
        let subjects = ["t-value", ":.c:t-key", "t-key-value", "t-com.Order"];
        assert_eq!(subjects.map(topic_of), ["t", "t", "t-key", "t-com.Order"]);
    }
}
