//! The settings of an event source mapping.

use std::time::Duration;

use super::filter::Filter;
use crate::options::{Options, SettingError};

const SECOND: Duration = Duration::from_secs(1);
/// As in Lambda.
pub(super) const CALL_TIMEOUT_MAX: Duration = Duration::from_secs(900);
const ARN_BYTES_MAX: usize = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EventSource {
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
}

impl Mapping {
    /// Takes its settings. `concurrency` is the default of that setting.
    pub fn parse(options: &mut Options, concurrency: u64) -> Result<Mapping, SettingError> {
        // AWS writes "without a limit" as -1.
        options.remove_if("retries", "-1");
        options.remove_if("record.age.max", "-1");
        let sources = [
            ("aws:kafka", EventSource::Msk),
            ("SelfManagedKafka", EventSource::SelfManaged),
            ("aws:kinesis", EventSource::Kinesis),
        ];
        let source = options.choice("event.source", &sources)?;
        let parse_filter =
            if source == EventSource::Kinesis { Filter::parse_for_stream } else { Filter::parse };
        let mapping = Mapping {
            batch_size: options.number_in("batch.size", 1..=10_000)?.unwrap_or(100) as usize,
            window: options.duration_in("window", Duration::ZERO..=300 * SECOND)?.unwrap_or(SECOND / 2),
            parallel: options.number_in("parallel", 1..=10)?.unwrap_or(1) as usize,
            concurrency: options.number_in("concurrency", 1..=200)?.unwrap_or(concurrency) as usize,
            filter: parse_filter(options.text("filter").as_deref().unwrap_or("[]"))?,
            retries: options.number_in("retries", 0..=10_000)?,
            record_age_max: options.duration_in("record.age.max", 60 * SECOND..=604_800 * SECOND)?,
            bisects: options.flag("bisect")?,
            has_partial_failures: options.flag("partial.failures")?,
            source,
            source_arn: options.text("source.arn"),
        };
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
}

/// Takes the setting `call.timeout`.
pub(super) fn call_timeout(options: &mut Options, default: Duration) -> Result<Duration, SettingError> {
    Ok(options.duration_in("call.timeout", SECOND..=CALL_TIMEOUT_MAX)?.unwrap_or(default))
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
                       concurrency=0 retries=-2 record.age.max=59s bisect=yes event.source=x source.arn=x filter=x";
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
