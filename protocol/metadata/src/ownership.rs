//! The topics and groups in which Weir's services keep their state, and the configs that these topics need.
//!
//! **Invariant:** ownership follows from the image and is not stored. It therefore covers the objects of earlier
//! releases, and ends with the owner.

use std::fmt;

use protocol::{CLEANUP_POLICY, InternalTopic};
use serde::{Deserialize, Serialize};

use crate::deliveries::{self, Delivery, TOPIC};
use crate::documents::DocumentKind;
use crate::schema_validation::has_registry;
use crate::{Image, Mirror};

pub const SCHEMAS_TOPIC: &str = "_schemas";
/// The name of a Firehose stream follows it.
pub const BUFFER_PREFIX: &str = "firehose.";
/// Only the document of a stream from CreateStream has this field.
pub const STREAM_CREATED: &str = "created";

/// A service that fails or loses data without a topic or group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    Coordinators,
    Registry,
    Firehose(String),
    Delivery(String),
    Pair,
}

impl Owner {
    /// The copy of a mirror has no owner, because it must follow its source.
    pub fn of_topic(image: &Image, topic: &str) -> Option<Owner> {
        let owner = if let Some(name) = firehose_of(image, topic) {
            Owner::Firehose(name.to_owned())
        } else if let Some(name) = transformer_of(image, topic) {
            Owner::Delivery(name.to_owned())
        } else if crate::pair::is_saved_topic(topic) {
            Owner::Pair
        } else {
            Owner::of_topic_name(topic).filter(|it| *it != Owner::Registry || has_registry(image))?
        };
        Mirror::of_topic(image, topic).is_none().then_some(owner)
    }

    /// The owner that such a topic has in any Kafka cluster.
    pub fn of_topic_name(topic: &str) -> Option<Owner> {
        match topic {
            SCHEMAS_TOPIC => Some(Owner::Registry),
            _ => InternalTopic::of(topic).map(|_| Owner::Coordinators),
        }
    }

    pub fn of_group(image: &Image, group: &str) -> Option<Owner> {
        let delivery = Delivery::named(image, delivery_of_group(group)?)?;
        Some(Owner::Delivery(delivery.name.to_string()))
    }

    /// What is lost with the owner's topic.
    pub fn content(&self) -> &'static str {
        match self {
            Owner::Coordinators => "the state of groups or transactions",
            Owner::Registry => "all schemas",
            Owner::Firehose(_) => "the records that are not delivered yet",
            Owner::Delivery(_) => "the results of the transform",
            Owner::Pair => "saved records, which `weir mirror replay` lists",
        }
    }

    /// Why a change of the topic is refused. With `--force`, the `weir` subcommand `command` makes that change.
    pub fn topic_refusal(&self, topic: &str, command: &str) -> String {
        let content = self.content();
        let regular = match self {
            Owner::Firehose(_) => "DeleteDeliveryStream removes both; ",
            _ => "",
        };
        format!(
            "{topic} belongs to {self} and contains {content}; {regular}`weir {command} --force` overrides this \
             protection"
        )
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Owner::Coordinators => f.write_str("the coordinators"),
            Owner::Registry => f.write_str("the schema registry"),
            Owner::Firehose(name) => write!(f, "the Firehose stream {name}"),
            Owner::Delivery(name) => write!(f, "the delivery {name}"),
            Owner::Pair => f.write_str("a pair of clusters"),
        }
    }
}

/// The delivery that has a group of this name, if that delivery exists.
pub fn delivery_of_group(group: &str) -> Option<&str> {
    let name = deliveries::is_group(group).then(|| &group[deliveries::group_of("").len()..])?;
    Some(name.strip_suffix(".resend").unwrap_or(name))
}

/// Why a change of a delivery's group is refused. None for the name of another group.
pub fn group_refusal(group: &str) -> Option<String> {
    let name = delivery_of_group(group)?;
    Some(format!(
        "{group} belongs to the delivery {name}; `weir delivery reset {name}` changes its offsets, and `weir delivery \
         delete {name}` deletes it"
    ))
}

/// Whether CreateStream has made the topic.
pub fn is_created_stream(image: &Image, topic: &str) -> bool {
    DocumentKind::Stream.find(&image.configs, topic).is_some_and(|it| it.contains_key(STREAM_CREATED))
}

/// The name of a delivery has no dots. As with topics, two names that differ only in `.` and `_` collide.
pub fn delivery_of_firehose(name: &str) -> String {
    name.replace('.', "_")
}

/// The topic of a delivery, if that is a Firehose stream.
fn source_of_firehose(image: &Image, delivery: &str) -> Option<String> {
    let document = DocumentKind::Other.find(&image.configs, &format!("firehose/{delivery}"))?;
    let topic = document.get(TOPIC)?.as_str();
    (Delivery::named(image, delivery)?.value(TOPIC) == topic).then(|| topic.to_owned())
}

/// The Firehose stream whose puts go to this topic.
pub fn firehose_of<'a>(image: &Image, topic: &'a str) -> Option<&'a str> {
    let name = topic.strip_prefix(BUFFER_PREFIX)?;
    let reads_it = source_of_firehose(image, &delivery_of_firehose(name))? == topic;
    (reads_it && !is_created_stream(image, topic)).then_some(name)
}

/// The delivery that has this topic for its dead letters by default, if that delivery exists.
pub fn delivery_of_dead_letters(topic: &str) -> Option<&str> {
    topic.strip_suffix(".dead-letters")
}

/// The delivery that keeps the results of its transform in this topic.
fn transformer_of<'a>(image: &Image, topic: &'a str) -> Option<&'a str> {
    let name = topic.strip_suffix(".transformed")?;
    (!Delivery::named(image, name)?.value("transform").is_empty()).then_some(name)
}

/// The value of a topic config on which a promise of a service depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Exactly(&'static str),
    /// -1, which means no limit, meets it too.
    AtLeast(i64),
}

/// By the name of the config.
pub type Requirements = &'static [(&'static str, Requirement)];

const CLEAN_ELECTIONS: (&str, Requirement) =
    ("unclean.leader.election.enable", Requirement::Exactly("false"));
/// A service stamps a record before it sends it, and may have to repeat it.
const LATE_RECORDS: (&str, Requirement) =
    ("message.timestamp.before.max.ms", Requirement::AtLeast(3_600_000));
const OF_STATE: Requirements =
    &[(CLEANUP_POLICY, Requirement::Exactly("compact")), LATE_RECORDS, CLEAN_ELECTIONS];
/// A stream waits while it cannot store a dead letter. Of a larger record, it stores only the position.
const OF_DEAD_LETTERS: Requirements = &[("max.message.bytes", Requirement::AtLeast(32 << 10)), LATE_RECORDS];
/// For Kinesis streams and the buffers of Firehose.
pub const OF_STREAMS: Requirements = &[
    (CLEANUP_POLICY, Requirement::Exactly("delete")),
    ("max.message.bytes", Requirement::AtLeast((1 << 20) + 2048)),
    ("message.timestamp.type", Requirement::Exactly("LogAppendTime")),
    ("retention.bytes", Requirement::Exactly("-1")),
    ("retention.ms", Requirement::AtLeast(86_400_000)),
    CLEAN_ELECTIONS,
];

impl Requirement {
    /// They replace the defaults of brokers that do not meet them. A config of the topic itself still applies.
    pub fn of_topic(image: &Image, topic: &str) -> Requirements {
        match topic {
            SCHEMAS_TOPIC => OF_STATE,
            _ if transformer_of(image, topic).is_some() => OF_STATE,
            _ if is_created_stream(image, topic) || firehose_of(image, topic).is_some() => OF_STREAMS,
            _ if delivery_of_dead_letters(topic)
                .is_some_and(|it| source_of_firehose(image, it).is_some()) =>
            {
                OF_DEAD_LETTERS
            }
            _ => &[],
        }
    }

    /// The requirement that this value of a config does not meet.
    pub fn unmet(all: Requirements, name: &str, value: &dyn fmt::Display) -> Option<Requirement> {
        let (_, requirement) = all.iter().find(|(own, _)| *own == name)?;
        let text = value.to_string();
        let is_met = match *requirement {
            Requirement::Exactly(wanted) => text.trim().eq_ignore_ascii_case(wanted),
            Requirement::AtLeast(min) => text.trim().parse().is_ok_and(|it: i64| it == -1 || it >= min),
        };
        (!is_met).then_some(*requirement)
    }

    /// The lowest value that meets it.
    pub fn value(self) -> String {
        match self {
            Requirement::Exactly(text) => text.to_owned(),
            Requirement::AtLeast(number) => number.to_string(),
        }
    }
}

#[cfg(test)]
mod tests;
