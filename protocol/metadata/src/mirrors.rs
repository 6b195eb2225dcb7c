//! Mirror configuration: a `mirror` resource specifies a source cluster and the data to copy from it.
//!
//! The controller validates the resource before storing it, and brokers run the mirror. A mirrored topic names its
//! mirror in the topic config `weir.mirror`. Only that mirror can write to the topic.

pub mod copies;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::config::{self, Configs};
use protocol::pattern::PatternError;
use protocol::{InternalTopic, Str};
use regex::{Regex, RegexBuilder};

use crate::configs::{ConfigResource, Values};
use crate::{Image, ResourceType};

/// The config of a topic that names its mirror.
pub const TOPIC_MIRROR: &str = "weir.mirror";
pub(crate) const GRACE_MS: &str = "deleted.topics.grace.ms";
/// The config that is set on a mirrored topic when its cut-over begins.
pub const TOPIC_END: &str = "weir.mirror.end";
/// The value of `TOPIC_END` that stops a copy without its source.
pub const END_FROZEN: &str = "frozen";
/// A cluster with mirrors allocates producer ids far above those of its sources, because mirrored records keep their
/// producer ids. Two producers with the same id would share their state. Clusters that mirror each other start at
/// different ids.
pub const MIRRORING_FROM_BITS: u32 = 22;
/// The config of a mirrored topic that holds the source topic's id, because names can be reused.
pub const TOPIC_SOURCE_ID: &str = "weir.mirror.source.id";
/// The setting of a mirror that selects whose defaults its copies get.
pub const TOPIC_DEFAULTS: &str = "topic.defaults";
/// A copy without a response of its source for this long no longer counts as caught up.
pub const STALE_AFTER_MS: i64 = 3_000;
/// The size limit of a compiled pattern.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// An invalid mirror configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MirrorError {
    #[error("a mirror needs a name")]
    NoName,
    #[error("unknown mirror setting: {0}")]
    UnknownSetting(String),
    #[error("{0}")]
    Value(String),
    #[error("{setting}: {pattern:?} is not a valid regular expression: {why}")]
    Pattern { setting: &'static str, pattern: String, why: String },
}

/// The action for a partition that cannot continue mirroring from its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDivergence {
    Fail,
    Skip,
    Restart,
}

/// Selects names by include and exclude patterns.
#[derive(Clone, Debug)]
struct NameFilter {
    wanted: Vec<Regex>,
    excluded: Vec<Regex>,
}

/// A parsed mirror configuration.
#[derive(Clone)]
pub struct Mirror {
    pub name: Str,
    /// The source's bootstrap servers, as `host:port`.
    pub bootstrap: Vec<String>,
    /// Kafka client settings, including secrets.
    pub client: BTreeMap<String, String>,
    pub client_id: Str,
    /// The limit for all brokers together. None means unlimited.
    pub bytes_per_second_max: Option<u64>,
    pub on_divergence: OnDivergence,
    /// Whether producers may write to mirrored topics. Their records are forwarded to the source.
    pub forwards_produce: bool,
    pub is_paused: bool,
    /// How long a primary waits for its partner after all controllers were down. None means unlimited.
    pub partner_wait: Option<Duration>,
    /// How long a standby keeps the records of a topic that was deleted at its primary.
    pub deleted_topics_grace_ms: i64,
    pub syncs_configs: bool,
    /// Whether copies get the replication factor and the inherited settings of their source.
    pub has_defaults_of_source: bool,
    pub syncs_groups: bool,
    /// Whether it was set up at `weir.version` 4 or later, so that an offset without its mark is from a client.
    pub marks_all_offsets: bool,
    pub syncs_acls: bool,
    pub syncs_quotas: bool,
    topics: NameFilter,
    groups: NameFilter,
}

impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Mirror({} of {})", self.name, self.bootstrap.join(","))
    }
}

impl Mirror {
    /// Reads the settings of a mirror.
    ///
    /// # Errors
    /// A one-sentence message that never contains a secret.
    pub fn parse(name: &str, values: &Values) -> Result<Mirror, MirrorError> {
        if name.is_empty() {
            return Err(MirrorError::NoName);
        }
        let given = values.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let configs = Configs::parse(config::mirror(), given);
        let configs = configs.map_err(|error| MirrorError::Value(error.to_string()))?;
        if let Some(unknown) = configs.unknown().first() {
            return Err(MirrorError::UnknownSetting(unknown.clone()));
        }
        configs.check_required().map_err(|error| MirrorError::Value(error.to_string()))?;
        let on_divergence = match configs.string("on.divergence").as_str() {
            "skip" => OnDivergence::Skip,
            "restart" => OnDivergence::Restart,
            _ => OnDivergence::Fail,
        };
        let limit = configs.long("bytes.per.second.max");
        Ok(Mirror {
            name: Str::from(name),
            bootstrap: configs.list("bootstrap.servers"),
            client: values.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            client_id: Str::from(configs.string("client.id")),
            bytes_per_second_max: (limit < i64::MAX).then_some(limit.unsigned_abs()),
            on_divergence,
            forwards_produce: configs.bool("forward.produce"),
            is_paused: configs.bool("paused"),
            partner_wait: u64::try_from(configs.long("partner.wait.ms")).ok().map(Duration::from_millis),
            deleted_topics_grace_ms: configs.long(GRACE_MS),
            syncs_configs: configs.bool("sync.topic.configs"),
            has_defaults_of_source: configs.string(TOPIC_DEFAULTS) == "source",
            syncs_groups: configs.bool("sync.group.offsets"),
            marks_all_offsets: values.contains_key(TOPIC_DEFAULTS),
            syncs_acls: configs.bool("sync.acls"),
            syncs_quotas: configs.bool("sync.client.quotas"),
            topics: NameFilter::read(&configs, "topics", "topics.exclude")?,
            groups: NameFilter::read(&configs, "groups", "groups.exclude")?,
        })
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.has(name)
    }

    /// Whether both clusters of a pair have this topic. Each keeps the topics of its coordinators for itself.
    pub fn pairs_topic(&self, image: &Image, name: &str) -> bool {
        InternalTopic::of(name).is_none()
            && self.has_topic(name)
            && crate::pair::objects::deleted_ms(image, name).is_none()
    }

    pub fn has_group(&self, name: &str) -> bool {
        self.groups.has(name) && !crate::deliveries::is_group(name)
    }

    /// The configs of all mirrors in an image, by mirror name.
    pub fn all(image: &Image) -> BTreeMap<Str, std::sync::Arc<Values>> {
        let mirrors = image.configs.iter().filter(|(resource, _)| resource.kind == ResourceType::MIRROR);
        mirrors.map(|(resource, values)| (resource.name.clone(), std::sync::Arc::clone(values))).collect()
    }

    /// The mirror that writes to a topic; None if clients may write to it.
    pub fn of_topic<'a>(image: &'a Image, topic: &str) -> Option<&'a Str> {
        let mirror = image.configs.value(&ConfigResource::topic(topic), TOPIC_MIRROR);
        mirror.filter(|name| !name.is_empty())
    }

    /// How long a standby keeps the records that its primary has purged from a topic. None for all other topics, and for
    /// those that Kafka Streams purges as soon as it has read them.
    pub fn purge_grace(image: &Image, topic: &str) -> Option<std::time::Duration> {
        let pair = image.configs.pair().filter(|_| image.features.has_weir_formats_4())?;
        Mirror::of_topic(image, topic).filter(|name| **name == *pair.mirror)?;
        crate::deletions::grace(image).filter(|_| !has_repartition_name(topic))
    }
}

/// Whether Kafka Streams would give this name to a repartition topic.
pub fn has_repartition_name(topic: &str) -> bool {
    const ENDINGS: [&str; 3] =
        ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
    // The topics of a foreign-key join without a name have a number before `-topic`.
    let is_of_join = topic.contains("KTABLE-FK-JOIN-SUBSCRIPTION-") && topic.ends_with("-topic");
    is_of_join || ENDINGS.iter().any(|ending| topic.ends_with(ending))
}

/// The value of `topics.exclude` that also excludes `topics`.
pub fn excluding<'a>(present: Option<&str>, topics: impl IntoIterator<Item = &'a Str>) -> String {
    let default = config::mirror().get("topics.exclude").and_then(|it| it.default_value());
    let present = present.map(str::to_owned).or(default.map(|it| it.to_string()));
    let added = topics.into_iter().map(|topic| topic.replace('.', r"\."));
    present.into_iter().filter(|it| !it.is_empty()).chain(added).collect::<Vec<_>>().join(",")
}

impl NameFilter {
    fn read(
        configs: &Configs,
        wanted: &'static str,
        excluded: &'static str,
    ) -> Result<NameFilter, MirrorError> {
        let read = |setting: &'static str| -> Result<Vec<Regex>, MirrorError> {
            let compile = |pattern: &str| {
                whole(pattern).map_err(|why| MirrorError::Pattern {
                    setting,
                    pattern: pattern.to_owned(),
                    why: why.to_string(),
                })
            };
            configs.list(setting).iter().map(|pattern| compile(pattern)).collect()
        };
        Ok(NameFilter { wanted: read(wanted)?, excluded: read(excluded)? })
    }

    fn has(&self, name: &str) -> bool {
        let has = |patterns: &[Regex]| patterns.iter().any(|pattern| pattern.is_match(name));
        has(&self.wanted) && !has(&self.excluded)
    }
}

/// A pattern that a name must match from end to end, as in MirrorMaker 2.
///
/// Java's syntax applies only if the `regex` crate rejects the pattern, so that stored patterns keep their meaning.
pub(crate) fn whole(pattern: &str) -> Result<Regex, PatternError> {
    let build =
        |text: &str| RegexBuilder::new(&format!("^(?:{text})$")).size_limit(PATTERN_BYTES_MAX).build();
    let regex = build(pattern).or_else(|error| match protocol::pattern::from_java(pattern) {
        Ok(translated) => build(&translated),
        Err(_) => Err(error),
    });
    // The last line is the reason. The earlier lines only show the position in the pattern.
    regex.map_err(|error| {
        PatternError::Invalid(error.to_string().lines().last().unwrap_or_default().trim().to_owned())
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn values(given: &[(&str, &str)]) -> Values {
        let all = [("bootstrap.servers", "a:1, b:2")].iter().chain(given);
        all.map(|(name, value)| (Str::from(*name), Str::from(*value))).collect()
    }

    #[test]
    fn patterns_match_whole_names_and_exclusions_win() {
        let given = [("topics", r"orders.*, a\.b"), ("topics.exclude", "orders-old"), ("groups", "")];
        let mirror = Mirror::parse("m", &values(&given)).unwrap();
        assert_eq!(mirror.bootstrap, ["a:1", "b:2"]);
        let all = ["orders", "orders-old", "my-orders", "a.b", "aXb", "a.b.c"];
        assert_eq!(all.map(|name| mirror.has_topic(name)), [true, false, false, true, false, false]);
        assert!(!mirror.has_group("g"));
        let mirror = Mirror::parse("m", &values(&[])).unwrap();
        assert!(mirror.has_topic("anything") && !mirror.has_topic("__consumer_offsets"));
        assert!(mirror.has_group("g") && !mirror.has_group("connect-sink"));
        assert!(!mirror.has_group(&crate::deliveries::group_of("d")));
        assert_eq!((mirror.bytes_per_second_max, mirror.on_divergence), (None, OnDivergence::Fail));
    }

    #[test]
    fn invalid_configs_are_rejected_without_showing_secrets() {
        let refused = |given: &[(&str, &str)]| Mirror::parse("m", &values(given)).unwrap_err().to_string();
        assert!(refused(&[("topics", "a(")]).starts_with("topics: \"a(\" is not a valid regular expression"));
        assert_eq!(refused(&[("acks", "all")]), "unknown mirror setting: acks");
        assert!(refused(&[("on.divergence", "ignore")]).contains("on.divergence"));
        assert!(refused(&[("bytes.per.second.max", "0")]).contains("bytes.per.second.max"));
        assert_eq!(Mirror::parse("", &values(&[])).unwrap_err(), MirrorError::NoName);
        let error = Mirror::parse("m", &Values::new()).unwrap_err().to_string();
        assert!(error.contains("bootstrap.servers"), "{error}");
        let secret = Mirror::parse("m", &values(&[("sasl.jaas.config", "password=secret")])).unwrap();
        assert!(!format!("{secret:?}").contains("secret"));
    }

    #[test]
    fn java_patterns_are_accepted_and_stored_patterns_keep_their_meaning() {
        let mirror = Mirror::parse("m", &values(&[("topics", r"\Qa.b\E, [[:digit:]]")])).unwrap();
        // In Java, the second pattern would match "d" but not "7".
        assert_eq!(["a.b", "aXb", "7", "d"].map(|name| mirror.has_topic(name)), [true, false, true, false]);
    }
}
