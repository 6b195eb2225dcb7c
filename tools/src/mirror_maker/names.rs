//! Checks property names and warns about those without effect, so that no MirrorMaker setting is silently ignored.

use super::properties::{FORMER_NAMES, Properties, is_security};

/// Supported flow settings.
const ACTS: &[&str] = &[
    "enabled",
    "topics",
    "topics.exclude",
    "groups",
    "groups.exclude",
    "config.properties.exclude",
    "use.defaults.from",
    "replication.factor",
    "refresh.topics.enabled",
    "refresh.groups.enabled",
    "sync.topic.configs.enabled",
    "sync.topic.configs.interval.seconds",
    "sync.topic.acls.enabled",
    "offset.lag.max",
    "offset-syncs.topic.location",
    "offset-syncs.topic.replication.factor",
    "emit.offset-syncs.enabled",
    "emit.checkpoints.enabled",
    "emit.checkpoints.interval.seconds",
    "checkpoints.topic.replication.factor",
    "sync.group.offsets.enabled",
    "sync.group.offsets.interval.seconds",
    "emit.heartbeats.enabled",
    "emit.heartbeats.interval.seconds",
    "heartbeats.topic.replication.factor",
    "heartbeats.replication.enabled",
    "replication.policy.class",
    "replication.policy.separator",
    "replication.policy.internal.topic.separator.enabled",
    "source.cluster.alias",
    "target.cluster.alias",
    "errors.tolerance",
    "name",
];
/// Settings of the topic that stores positions.
const STORAGE: &[&str] =
    &["offset.storage.topic", "offset.storage.replication.factor", "offset.storage.partitions"];
/// Supported settings of the source consumer.
const CONSUMER: &[&str] = &["isolation.level", "auto.offset.reset"];
/// Unsupported settings with a visible effect: the name, the neutral value, and what Weir does instead.
const WITHOUT_EFFECT: &[(&str, &str, &str)] = &[
    ("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter", "--metrics serves the metrics"),
    ("offsets.storage.topic", "", "positions are stored in offset.storage.topic"),
    ("compression.type", "", "records keep the compression that they have at the source"),
    ("client.rack", "", "records are fetched from the leaders"),
];
const BYTES: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";
/// Connect worker and client tuning settings. A name that ends with a dot is a prefix.
const NEEDLESS: &[&str] = &[
    "tasks.",
    "refresh.",
    "sync.topic.acls.interval.seconds",
    "admin.",
    "consumer.",
    "offset.flush.",
    "config.storage.",
    "status.storage.",
    "dedicated.mode.",
    "listeners",
    "rest.",
    "worker.",
    "errors.",
    "metric.",
    "metrics.",
    "config.providers",
    "client.",
    "request.timeout.ms",
    "group.id",
    "connector.class",
    "exactly.once.",
    "plugin.",
    "topic.creation.",
    "connections.",
    "receive.",
    "send.",
    "socket.",
    "reconnect.",
    "retry.",
    "retries",
    "metadata.",
    "scheduled.",
];
/// Unsupported settings that would change the copied data: the name and the neutral value.
const REFUSED: &[(&str, &str)] = &[
    ("transforms", ""),
    ("predicates", ""),
    ("topic.filter.class", "org.apache.kafka.connect.mirror.DefaultTopicFilter"),
    ("group.filter.class", "org.apache.kafka.connect.mirror.DefaultGroupFilter"),
    ("config.property.filter.class", "org.apache.kafka.connect.mirror.DefaultConfigPropertyFilter"),
];

/// Java plug-ins that workers and clients can have, and their neutral values.
const PLUG_INS: &[(&str, &str)] = &[
    ("key.converter", BYTES),
    ("value.converter", BYTES),
    ("header.converter", BYTES),
    ("interceptor.classes", ""),
    ("forwarding.admin.class", "org.apache.kafka.clients.admin.ForwardingAdmin"),
    ("ssl.engine.factory.class", "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"),
];

/// The scope of a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    All,
    Cluster,
    Flow,
}

/// Rejects unsupported settings that would change the copied data. Returns a note for each property without effect.
pub(super) fn check(properties: &Properties, clusters: &[&str]) -> Result<Vec<String>, String> {
    let mut notes = vec!["records are delivered at least once".to_owned()];
    for (full, value) in properties.0.iter().filter(|(name, _)| *name != "clusters") {
        let (place, name) = place_of(full, clusters);
        if let Some((_, harmless)) = PLUG_INS.iter().find(|(known, _)| name.ends_with(known)) {
            if value.is_empty() || value == harmless {
                continue;
            }
            return Err(format!("{full} is not supported, because Weir cannot load the Java class {value}"));
        }
        if place != Place::Cluster
            && let Some((_, harmless)) = REFUSED.iter().find(|(known, _)| begins(name, known))
        {
            if value.is_empty() || value == harmless {
                continue;
            }
            return Err(format!("{full} is not supported, and ignoring it would change the copied data"));
        }
        notes.extend(note(place, name, value).map(|why| format!("{full} {why}")));
    }
    Ok(notes)
}

fn begins(name: &str, known: &str) -> bool {
    match known.ends_with('.') {
        true => name.starts_with(known),
        false => name == known || name.strip_prefix(known).is_some_and(|rest| rest.starts_with('.')),
    }
}

/// Returns the scope of a property and its name without the prefix.
fn place_of<'a>(full: &'a str, clusters: &[&str]) -> (Place, &'a str) {
    let of_cluster =
        |text: &'a str| clusters.iter().find_map(|alias| text.strip_prefix(*alias)?.strip_prefix('.'));
    let of_flow =
        clusters.iter().find_map(|source| of_cluster(full.strip_prefix(*source)?.strip_prefix("->")?));
    match (of_flow, of_cluster(full)) {
        (Some(name), _) => (Place::Flow, name),
        // A cluster may be called `source`.
        (None, Some(name)) if !ACTS.contains(&full) => (Place::Cluster, name),
        _ => (Place::All, full),
    }
}

/// The note for a property, or `None` if it is supported or makes no visible difference.
fn note(place: Place, name: &str, value: &str) -> Option<String> {
    let side = ["source.", "target."].iter().find_map(|side| name.strip_prefix(side)).unwrap_or(name);
    let roles = ["consumer.", "producer.", "admin."];
    if let Some((role, setting)) = roles.iter().find_map(|role| Some((role, side.strip_prefix(role)?))) {
        let setting = setting.strip_prefix("override.").unwrap_or(setting);
        let acts = is_security(setting) || *role == "consumer." && CONSUMER.contains(&setting);
        return match (acts, place) {
            (true, Place::All) => Some(format!(
                "has no effect in Weir or MirrorMaker: prefix it with a cluster alias (a.{name})"
            )),
            (true, _) => None,
            (false, _) => without_effect(setting, value),
        };
    }
    if let Some((_, present)) = FORMER_NAMES.iter().find(|(former, _)| *former == name) {
        return Some(match place {
            Place::Cluster => format!("has no effect: use {present} or a->b.{present}"),
            _ => format!("acts as {present}, which is its name since Kafka 4"),
        });
    }
    let is_of_clients = is_security(name) || name == "bootstrap.servers";
    match place {
        Place::Flow if STORAGE.contains(&name) => {
            Some(format!("has no effect in MirrorMaker: use {name} or b.{name}, where b is the target"))
        }
        Place::Flow if is_of_clients => Some(format!("has no effect in Weir or MirrorMaker: use a.{name}")),
        Place::Cluster if ACTS.contains(&name) => {
            Some(format!("has no effect in Weir or MirrorMaker: use {name} or a->b.{name}"))
        }
        _ if ACTS.contains(&name) || STORAGE.contains(&name) || is_of_clients => None,
        _ if WITHOUT_EFFECT.iter().any(|(known, ..)| *known == name) => without_effect(name, value),
        _ if NEEDLESS.iter().any(|known| begins(name, known)) => None,
        _ => Some("is not a MirrorMaker or Weir setting; it is ignored".to_owned()),
    }
}

fn without_effect(name: &str, value: &str) -> Option<String> {
    let (_, harmless, instead) = WITHOUT_EFFECT.iter().find(|(known, ..)| *known == name)?;
    (!value.is_empty() && value != *harmless).then(|| format!("has no effect: {instead}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note_for(property: &str) -> Result<Option<String>, String> {
        let (name, value) = property.split_once('=').expect("a property");
        let properties = Properties([(name.to_owned(), value.to_owned())].into());
        let notes = check(&properties, &["a", "b", "source"])?;
        assert!(notes.len() <= 2, "{notes:?}");
        Ok(notes.into_iter().nth(1))
    }

    #[test]
    fn supported_and_harmless_properties_cause_no_warning() {
        for property in [
            "topics=x",
            "a->b.topics=x",
            "offset.storage.topic=x",
            "b.offset.storage.topic=x",
            "a.consumer.auto.offset.reset=latest",
            "a->b.source.consumer.isolation.level=read_committed",
            "a.ssl.truststore.location=x",
            "b.producer.sasl.jaas.config=x",
            "b.producer.batch.size=1",
            "source.cluster.alias=x",
            "source.bootstrap.servers=x",
            "key.converter=org.apache.kafka.connect.converters.ByteArrayConverter",
            "topic.filter.class=org.apache.kafka.connect.mirror.DefaultTopicFilter",
            "transforms=",
            "config.providers.f.param.x=y",
            "tasks.max=4",
            "b.exactly.once.source.support=enabled",
        ] {
            assert_eq!(note_for(property), Ok(None), "{property}");
        }
    }

    #[test]
    fn properties_without_effect_cause_a_warning() {
        for (property, why) in [
            ("b.topics=x", "a->b.topics"),
            ("a->b.offset.storage.topic=x", "has no effect in MirrorMaker"),
            ("consumer.auto.offset.reset=latest", "a.consumer.auto.offset.reset"),
            ("a->b.security.protocol=SSL", "a.security.protocol"),
            ("topics.blacklist=x", "acts as topics.exclude"),
            ("a->b.groups.blacklist=x", "acts as groups.exclude"),
            ("b.producer.compression.type=zstd", "keep the compression"),
            ("a->b.producer.override.compression.type=zstd", "keep the compression"),
            ("a.consumer.client.rack=r1", "from the leaders"),
            ("a->b.topix=x", "not a MirrorMaker or Weir setting"),
        ] {
            let note = note_for(property).expect("not refused").unwrap_or_default();
            assert!(note.contains(why), "{property}: {note:?}");
        }
    }

    #[test]
    fn properties_that_would_change_the_copied_records_are_rejected() {
        for property in [
            "a->b.transforms=mask",
            "predicates=x",
            "topic.filter.class=com.example.Own",
            "value.converter=org.apache.kafka.connect.json.JsonConverter",
            "b.producer.interceptor.classes=com.example.Encrypt",
        ] {
            assert!(note_for(property).expect_err("refused").contains("not supported"), "{property}");
        }
    }
}
