//! The stream or the topics that a mapping reads.

use metadata::deliveries::Selection;
use wire::{Operation, Resource};

use crate::error::{Kind, Result};
use crate::input::Input;
use crate::kinesis;
use crate::request::{Request, resource_in};

pub(super) const KINESIS: &str = "aws:kinesis";
const TOPICS_MAX: usize = 32;

pub(super) struct Source<'a> {
    /// The setting `event.source`.
    pub(super) events: &'static str,
    /// At least one.
    pub(super) topics: Vec<&'a str>,
}

impl<'a> Source<'a> {
    pub(super) fn read(mapping: Input<'a>) -> Result<Source<'a>> {
        let arn = mapping.get("EventSourceArn");
        let events = match (arn.optional_text(0..=1024)?, mapping.get("SelfManagedEventSource").is_on()) {
            ("", true) => "SelfManagedKafka",
            (text, false) if resource_in(text, "kafka").is_some() => "aws:kafka",
            (text, false) if resource_in(text, "kinesis").is_some() && !mapping.get("Topics").is_on() => {
                return Ok(Source { events: KINESIS, topics: vec![kinesis::read_arn(arn)?.0] });
            }
            _ => {
                return Kind::Invalid.fail(
                    "EventSourceArn must be a Kinesis stream, or an MSK cluster with Topics; SelfManagedEventSource \
                     is the alternative",
                );
            }
        };
        let topics = mapping.get("Topics").items(1..=TOPICS_MAX)?;
        Ok(Source { events, topics: topics.into_iter().map(|it| it.identifier(249)).collect::<Result<_>>()? })
    }

    pub(super) fn pattern(&self) -> String {
        self.topics.join("|").replace('.', "[.]")
    }

    /// A delivery with a pattern also waits for a Kafka topic that is created later, as a mapping on AWS does.
    pub(super) fn needs_pattern(&self, request: &Request) -> Result<bool> {
        let image = request.image();
        let is_missing = self.events != KINESIS && image.topics.by_name(self.topics[0]).is_none();
        let waits = is_missing && image.features.has_weir_formats_3();
        // A pattern would silently skip a topic that the owner cannot see.
        self.topics
            .iter()
            .try_for_each(|topic| request.user.check(Operation::Read, Resource::topic(topic)))?;
        if self.topics.len() == 1 && !waits {
            return Ok(false);
        }
        let selection = Selection::new("", "", &self.pattern(), "")
            .map_err(|why| Kind::Invalid.error(why.to_string()))?;
        match self.topics.iter().find(|topic| !selection.matches(topic)) {
            Some(topic) => {
                Kind::Invalid.fail(format!("{topic} must exist, and must be the only topic of its mapping"))
            }
            None => Ok(true),
        }
    }
}
