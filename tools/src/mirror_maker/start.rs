//! `auto.offset.reset`: the start offset of a partition without a stored position.

use std::time::Duration;

use admin::client::to_message;
use admin::offsets::{EARLIEST, LATEST};
use admin::units;
use wire::client::{Cluster, NamedPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    Earliest,
    Latest,
    /// `by_duration:P1D`: start at the first record within this age.
    Within(Duration),
    /// `none`: the partition is not copied.
    Nowhere,
}

impl Start {
    pub(super) fn read(text: &str) -> Result<Start, String> {
        let known = match text.to_lowercase().as_str() {
            "earliest" => Some(Start::Earliest),
            "latest" => Some(Start::Latest),
            "none" => Some(Start::Nowhere),
            other => {
                other.strip_prefix("by_duration:").and_then(|age| units::period(age).ok()).map(Start::Within)
            }
        };
        known.ok_or_else(|| {
            format!("auto.offset.reset is {text:?}; expected earliest, latest, none or e.g. by_duration:P1D")
        })
    }

    /// The offset of the first record that is copied.
    pub(super) async fn find(
        self,
        source: &Cluster,
        (topic, partition): &NamedPartition,
        now_ms: i64,
    ) -> Result<i64, String> {
        let at = async |time| source.offset_for(topic, *partition, time).await.map_err(to_message);
        match self {
            Start::Earliest => at(EARLIEST).await,
            Start::Latest => at(LATEST).await,
            Start::Within(age) => {
                let since_ms = now_ms - i64::try_from(age.as_millis()).unwrap_or(now_ms);
                match at(since_ms.max(0)).await? {
                    // All records are older.
                    -1 => at(LATEST).await,
                    found => Ok(found),
                }
            }
            Start::Nowhere => {
                Err("the partition has no valid position, and auto.offset.reset=none: set earliest or latest"
                    .to_owned())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_are_those_of_kafkas_consumer() {
        for (text, start) in [
            ("earliest", Start::Earliest),
            ("LATEST", Start::Latest),
            ("none", Start::Nowhere),
            ("by_duration:P1DT2H", Start::Within(Duration::from_secs(26 * 3600))),
            ("by_duration:PT1M30.5S", Start::Within(Duration::from_millis(90_500))),
        ] {
            assert_eq!(Start::read(text), Ok(start), "{text}");
        }
        for unknown in ["newest", "by_duration:", "by_duration:P", "by_duration:P1H", "by_duration:PT-5S"] {
            assert!(Start::read(unknown).is_err(), "{unknown}");
        }
    }
}
