//! Validates the settings of a group against the server's limits and against each other.

use std::collections::BTreeSet;

use metadata::configs::Values;
use metadata::{ConfigResource, topic_name};
use protocol::{CLEANUP_POLICY, config};

use super::configs::static_value;
use super::{Context, catalog};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const ASSIGNOR: &str = "streams.assignor.name";
const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";

/// The values must match their definitions. `present` are the stored ones. Returns the message for INVALID_CONFIG.
pub(super) fn check(context: &Context<'_>, values: &Values, present: &Values) -> Result<(), String> {
    for (name, value) in values {
        check_limits(context, name, value)?;
    }
    for kind in ["consumer", "share", "streams"] {
        check_session(context, kind, values)?;
    }
    let text = |name: &str| values.get(name).map(|value| value.trim());
    if text(ASSIGNOR).is_some_and(|name| name != "sticky") {
        return Err(format!("{ASSIGNOR} must be sticky"));
    }
    let mut tags = BTreeSet::new();
    if text(RACK_TAGS).is_some_and(|list| !list.split(',').all(|tag| tags.insert(tag.trim()))) {
        return Err(format!("{RACK_TAGS} names a tag twice"));
    }
    // A stored name does not prevent other changes. The brokers log why they cannot write to it.
    match text(DEAD_LETTER_TOPIC) {
        Some(topic)
            if !topic.is_empty() && values.get(DEAD_LETTER_TOPIC) != present.get(DEAD_LETTER_TOPIC) =>
        {
            check_dead_letter_topic(context, topic).map_err(|why| format!("{DEAD_LETTER_TOPIC} {why}"))
        }
        _ => Ok(()),
    }
}

/// Rejects a topic that can never take the letters, because its group would stop at the first one. The topic may be
/// created and enabled later.
fn check_dead_letter_topic(context: &Context<'_>, topic: &str) -> Result<(), String> {
    if topic.starts_with("__") {
        return Err("names an internal topic: choose a name that does not begin with __".into());
    }
    let layers = catalog::broker_layers(context);
    let prefix = layers.into_iter().flatten().find_map(|values| values.get(DEAD_LETTER_PREFIX).cloned());
    let prefix = prefix.unwrap_or_else(|| static_value(context, DEAD_LETTER_PREFIX));
    if !topic.starts_with(prefix.trim()) {
        return Err(format!("must start with \"{}\", the value of {DEAD_LETTER_PREFIX}", prefix.trim()));
    }
    topic_name::check(topic).map_err(|why| format!("must be a topic name. {why}"))?;
    let own = context.image.configs.value(&ConfigResource::topic(topic), CLEANUP_POLICY);
    let definition = config::topic().get(CLEANUP_POLICY).expect("a topic config of Kafka");
    let policy = catalog::topic_value(context, own, definition).0.unwrap_or_default();
    if context.image.topics.id(topic).is_some() && policy.split(',').any(|policy| policy.trim() == "compact")
    {
        return Err(format!(
            "names a compacted topic, which would reject or remove letters: set {CLEANUP_POLICY}=delete for {topic}"
        ));
    }
    Ok(())
}

/// The limits of `KIND.X` and `KIND.num.X` are `group.KIND.min.X` and `group.KIND.max.X`, if these settings exist.
fn check_limits(context: &Context<'_>, name: &str, value: &str) -> Result<(), String> {
    let (Some((kind, subject)), Some(value)) = (name.split_once('.'), number(value)) else { return Ok(()) };
    let subject = subject.trim_start_matches("num.");
    let (min, max) = (format!("group.{kind}.min.{subject}"), format!("group.{kind}.max.{subject}"));
    let (lowest, highest) = (number(&static_value(context, &min)), number(&static_value(context, &max)));
    let allowed = match (lowest, highest) {
        (Some(lowest), Some(highest)) => format!("{lowest} to {highest}"),
        (Some(lowest), None) => format!("{lowest} or more"),
        (None, Some(highest)) => format!("up to {highest}"),
        (None, None) => return Ok(()),
    };
    if lowest.is_some_and(|lowest| value < lowest) {
        return Err(format!(
            "{name} must be greater than or equal to {min}; the allowed values are {allowed}"
        ));
    }
    if highest.is_some_and(|highest| value > highest) {
        return Err(format!("{name} must be less than or equal to {max}; the allowed values are {allowed}"));
    }
    Ok(())
}

/// A session must last longer than the interval between heartbeats.
fn check_session(context: &Context<'_>, kind: &str, values: &Values) -> Result<(), String> {
    let (session, heartbeat) =
        (format!("{kind}.session.timeout.ms"), format!("{kind}.heartbeat.interval.ms"));
    let own = |name: &str| number(values.get(name)?);
    let effective =
        |name: &str| own(name).or_else(|| number(&static_value(context, &format!("group.{name}"))));
    if own(&session).or(own(&heartbeat)).is_some() && effective(&session) <= effective(&heartbeat) {
        let [timeout, interval] = [&session, &heartbeat].map(|name| effective(name).unwrap_or_default());
        return Err(format!(
            "{session} must be greater than {heartbeat}, but they would be {timeout} and {interval}"
        ));
    }
    Ok(())
}

fn number(text: &str) -> Option<i64> {
    text.trim().parse().ok()
}
