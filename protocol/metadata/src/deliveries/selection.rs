//! The topics that a delivery reads: one by its name, or all that match a pattern.

use super::{TOPIC_PATTERN, check_name};
use crate::mirrors::MirrorError;
use crate::name_pattern::NamePattern;

/// The endings of the topics that deliveries write. Two deliveries that read each other's would never finish.
const ENDINGS_OF_DELIVERIES: [&str; 2] = [".dead-letters", ".transformed"];

#[derive(Clone, Debug)]
pub enum Selection {
    Topic(String),
    Pattern { names: NamePattern, dead_letter_topic: String },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SelectionError {
    #[error("the setting topic is required")]
    Missing,
    #[error("topic and topic.pattern cannot both be set")]
    Both,
    #[error(transparent)]
    Pattern(#[from] MirrorError),
}

impl Selection {
    /// `name` is that of the delivery. The others are its settings, and empty if they are not set.
    pub fn new(
        name: &str,
        topic: &str,
        pattern: &str,
        dead_letter_topic: &str,
    ) -> Result<Selection, SelectionError> {
        match (topic.trim(), pattern.trim()) {
            ("", "") => Err(SelectionError::Missing),
            (topic, "") => Ok(Selection::Topic(topic.to_owned())),
            ("", pattern) => Ok(Selection::Pattern {
                names: NamePattern::new(pattern).map_err(|why| MirrorError::Pattern {
                    setting: TOPIC_PATTERN,
                    pattern: pattern.to_owned(),
                    why: why.to_string(),
                })?,
                dead_letter_topic: match dead_letter_topic.trim() {
                    "" => format!("{name}.dead-letters"),
                    topic => topic.to_owned(),
                },
            }),
            _ => Err(SelectionError::Both),
        }
    }

    /// None for a pattern.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Selection::Topic(topic) => Some(topic),
            Selection::Pattern { .. } => None,
        }
    }

    /// A pattern must match the whole name. It never matches an internal topic, or one that deliveries write.
    pub fn matches(&self, topic: &str) -> bool {
        match self {
            Selection::Topic(own) => own == topic,
            Selection::Pattern { names, dead_letter_topic } => {
                topic != dead_letter_topic && !is_reserved(topic) && names.is_match(topic)
            }
        }
    }

    /// The number of groups in the pattern.
    pub fn groups(&self) -> usize {
        match self {
            Selection::Topic(_) => 0,
            Selection::Pattern { names, .. } => names.main_part().captures_len() - 1,
        }
    }

    /// The part of the name that a group of the pattern matches. Group 0 is the whole name.
    pub fn group<'a>(&self, topic: &'a str, number: usize) -> Option<&'a str> {
        match self {
            Selection::Topic(_) => (number == 0).then_some(topic),
            Selection::Pattern { names, .. } => {
                Some(names.main_part().captures(topic)?.get(number)?.as_str())
            }
        }
    }
}

fn is_reserved(topic: &str) -> bool {
    let mut deliveries = ENDINGS_OF_DELIVERIES.iter().filter_map(|ending| topic.strip_suffix(*ending));
    topic.starts_with("__") || topic == "_schemas" || deliveries.any(|name| check_name(name).is_ok())
}
