//! The settings of an event source mapping.

use std::time::Duration;

use super::filter::Filter;
use crate::decoding::framing::Part;
use crate::options::{Choice, Flag, Number, Options, Seconds, SettingError, Text, settings};

/// As in Lambda.
pub(super) const CALL_TIMEOUT_MAX: Duration = Duration::from_secs(900);
const ARN_BYTES_MAX: usize = 1024;
const SOURCES: &[(&str, EventSource)] = &[
    ("aws:kafka", EventSource::Msk),
    ("SelfManagedKafka", EventSource::SelfManaged),
    ("aws:kinesis", EventSource::Kinesis),
];
const DECODED_PARTS: &[(&str, &[Part])] =
    &[("none", &[]), ("value", &[Part::Value]), ("key", &[Part::Key]), ("all", &[Part::Key, Part::Value])];

settings! { SETTINGS;
    BATCH_SIZE: Number = Number(1..=10_000), "batch.size" = "100", Output,
        "The maximum number of records in an event.";
    WINDOW: Seconds = Seconds(0..=300), "window" = "500ms", Output, "How long a batch waits for more records.";
    PARALLEL: Number = Number(1..=10), "parallel" = "1", Output,
        "Concurrent batches of one partition, in order per key.";
    CONCURRENCY: Number = Number(1..=200), "concurrency", Output,
        "Concurrent calls of each task, at most 32 in the cluster. The default is 8, or 1 for AWS's emulator, \
         whose function is named `function`.";
    FILTER: Text = Text, "filter" = "[]", Output,
        "A [pattern](function-events.md#filters), a JSON list of patterns, or FilterCriteria.";
    RETRIES: Number = Number(0..=10_000), "retries", Output,
        "Calls after the first. The default has no limit; with `on.failure` it is 10, except for `aws:kinesis`.";
    RECORD_AGE_MAX: Seconds = Seconds(60..=604_800), "record.age.max", Output,
        "Records with an older timestamp are given up.";
    BISECT: Flag = Flag, "bisect" = "false", Output, "Halves a failed batch. A split is not an attempt.";
    PARTIAL_FAILURES: Flag = Flag, "partial.failures" = "false", Output,
        "Repeats only [the records that the handler lists](function-events.md#partial-failures).";
    EVENT_SOURCE: Choice<EventSource> = Choice(SOURCES), "event.source" = "aws:kafka", Output,
        "The form of events.";
    SOURCE_ARN: Text = Text, "source.arn", Output, "The ARN of the source in events.";
    FUNCTION_ARN: Text = Text, "function.arn", Output, "The ARN of the function in failure records.";
    DECODE: Choice<&'static [Part]> = Choice(DECODED_PARTS), "decode" = "none", Output,
        "The parts of a record that are [decoded with the registry](function-events.md#schemas) before the filter.";
    DECODE_FORMAT: Choice<bool> = Choice(&[("json", false), ("source", true)]), "decode.format" = "json", Output,
        "Events have these parts as JSON, or as their bytes without the schema id.";
    CALL_TIMEOUT: Seconds = Seconds(1..=CALL_TIMEOUT_MAX.as_secs()), "call.timeout", Output,
        "The time-out of a call. The default is 930 s with `lambda+`, and otherwise 60 s.";
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventSource {
    Msk,
    SelfManaged,
    Kinesis,
}

pub struct Mapping {
    pub(crate) batch_size: usize,
    pub(crate) window: Duration,
    /// The concurrent batches of one partition.
    pub(crate) parallel: usize,
    /// The concurrent calls of all partitions.
    pub(crate) concurrency: usize,
    pub(super) filter: Filter,
    /// None retries without end.
    pub(super) retries: Option<u64>,
    pub(super) record_age_max: Option<Duration>,
    pub(super) bisects: bool,
    pub(super) has_partial_failures: bool,
    pub(super) source: EventSource,
    pub(super) source_arn: Option<String>,
    pub(super) function_arn: Option<String>,
    pub(super) decoded_parts: &'static [Part],
    pub(super) keeps_source_format: bool,
}

impl Mapping {
    /// Takes its settings. `concurrency` is the default of that setting.
    pub fn parse(options: &mut Options, concurrency: u64) -> Result<Mapping, SettingError> {
        // AWS writes "without a limit" as -1.
        options.remove_if(RETRIES.name, "-1");
        options.remove_if(RECORD_AGE_MAX.name, "-1");
        let source = options.get(&EVENT_SOURCE)?;
        let has_format = options.contains(DECODE_FORMAT.name);
        let mapping = Mapping {
            batch_size: options.get(&BATCH_SIZE)? as usize,
            window: options.get(&WINDOW)?,
            parallel: options.get(&PARALLEL)? as usize,
            concurrency: options.find(&CONCURRENCY)?.unwrap_or(concurrency) as usize,
            filter: Filter::parse(&options.get(&FILTER)?, source)?,
            retries: options.find(&RETRIES)?,
            record_age_max: options.find(&RECORD_AGE_MAX)?,
            bisects: options.get(&BISECT)?,
            has_partial_failures: options.get(&PARTIAL_FAILURES)?,
            source,
            source_arn: options.find(&SOURCE_ARN)?,
            function_arn: options.find(&FUNCTION_ARN)?,
            decoded_parts: options.get(&DECODE)?,
            keeps_source_format: options.get(&DECODE_FORMAT)?,
        };
        if mapping.decodes() && source == EventSource::Kinesis {
            return Err(SettingError::conflict("decode is not possible with aws:kinesis events"));
        }
        if has_format && !mapping.decodes() {
            return Err(SettingError::conflict("decode.format has no effect without decode"));
        }
        if mapping.function_arn.as_deref().is_some_and(|arn| !is_function_arn(arn)) {
            return Err(SettingError::invalid(
                FUNCTION_ARN.name,
                "must have the form arn:aws:lambda:REGION:ACCOUNT:function:NAME",
            ));
        }
        match &mapping.source_arn {
            Some(_) if source == EventSource::SelfManaged => {
                Err(SettingError::conflict("source.arn has no effect with SelfManagedKafka"))
            }
            Some(arn) if arn.len() > ARN_BYTES_MAX || !arn.starts_with("arn:") => Err(SettingError::invalid(
                "source.arn",
                format!("must start with arn: and have at most {ARN_BYTES_MAX} bytes"),
            )),
            _ => Ok(mapping),
        }
    }

    pub fn decodes(&self) -> bool {
        !self.decoded_parts.is_empty()
    }
}

fn is_function_arn(arn: &str) -> bool {
    let fields: Vec<&str> = arn.split(':').collect();
    matches!(fields[..], ["arn", _, "lambda", _, _, "function", _, ..])
        && !fields.contains(&"")
        && arn.len() <= ARN_BYTES_MAX
        && arn.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &str, value: &str) -> Result<Mapping, SettingError> {
        Mapping::parse(&mut Options::new([(name, value)]), 1)
    }

    #[test]
    fn a_value_outside_of_lambdas_range_is_named() {
        let invalid = "batch.size=0 batch.size=10001 window=301s window=-1s window=9999999999999999999ms parallel=11 \
                       concurrency=0 retries=-2 record.age.max=59s bisect=yes event.source=x source.arn=x filter=x \
                       function.arn=arn:x decode=x decode.format=json";
        for (name, value) in invalid.split(' ').filter_map(|setting| setting.split_once('=')) {
            assert!(with(name, value).err().unwrap().to_string().starts_with(name), "{name}={value}");
        }
    }

    #[test]
    fn durations_are_seconds_unless_they_have_a_unit() {
        let window = |text| with("window", text).unwrap().window.as_millis();
        assert_eq!(["0", "2", "0.5", "20ms", " 1m "].map(window), [0, 2000, 500, 20, 60_000]);
        assert_eq!(with("retries", "-1").unwrap().retries, None);
    }
}
