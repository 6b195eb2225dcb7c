//! The schema validation of a topic, in parsed form.

use std::sync::atomic::{AtomicU64, Ordering};

use metadata::configs::Values;
use metadata::schema_validation::{KEY, Rule, Strategy, VALUE};

/// What the broker checks in the records of a topic. At least one part is set.
#[derive(Debug)]
pub struct Validation {
    pub topic: String,
    pub key: Option<Part>,
    pub value: Option<Part>,
}

/// The check of keys, or that of values.
#[derive(Debug)]
pub struct Part {
    /// `key` or `value`
    pub name: &'static str,
    pub checks_payload: bool,
    pub subject: Subject,
    pub last_id: LastId,
}

/// The id that the subject was last seen to have. It saves the look-up until the registry changes.
#[derive(Debug, Default)]
pub struct LastId(AtomicU64);

impl LastId {
    pub fn get(&self, revision: u64) -> Option<i32> {
        let both = self.0.load(Ordering::Relaxed);
        (both >> 32 == revision + 1).then_some(both as i32)
    }

    /// `revision` must have been read before the look-up.
    pub fn set(&self, revision: u64, id: i32) {
        if revision < u32::MAX.into() {
            self.0.store((revision + 1) << 32 | u64::from(id.cast_unsigned()), Ordering::Relaxed);
        }
    }
}

#[derive(Debug)]
pub enum Subject {
    Fixed(String),
    /// The name of the record type follows this text.
    Prefix(String),
}

impl Validation {
    /// None if the topic validates nothing.
    pub fn of(topic: &str, values: &Values) -> Option<Validation> {
        let part = |name, rule: Rule| Part {
            name,
            checks_payload: rule.checks_payload,
            last_id: LastId::default(),
            subject: match rule.strategy {
                Strategy::Topic => Subject::Fixed(format!("{topic}-{name}")),
                Strategy::Record => Subject::Prefix(String::new()),
                Strategy::TopicRecord => Subject::Prefix(format!("{topic}-")),
            },
        };
        let key = KEY.rule(values).map(|rule| part("key", rule));
        let value = VALUE.rule(values).map(|rule| part("value", rule));
        (key.is_some() || value.is_some()).then(|| Validation { topic: topic.to_owned(), key, value })
    }

    pub fn checks_payload(&self) -> bool {
        self.key.iter().chain(&self.value).any(|part| part.checks_payload)
    }
}
