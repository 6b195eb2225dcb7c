//! Validates the settings of a group against the server's limits and against each other.

use std::collections::BTreeSet;

use metadata::configs::Values;

use super::Context;
use super::configs::static_value;

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const ASSIGNOR: &str = "streams.assignor.name";
const RACK_TAGS: &str = "streams.rack.aware.assignment.tags";

/// The values must match their definitions. Returns the message for INVALID_CONFIG.
pub(super) fn check(context: &Context<'_>, values: &Values) -> Result<(), String> {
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
    if text(DEAD_LETTER_TOPIC).is_some_and(|topic| topic.starts_with("__")) {
        return Err(format!(
            "{DEAD_LETTER_TOPIC} names an internal topic: choose a name that does not begin with __"
        ));
    }
    Ok(())
}

/// The limits of `KIND.X` and `KIND.num.X` are `group.KIND.min.X` and `group.KIND.max.X`, if these settings exist.
fn check_limits(context: &Context<'_>, name: &str, value: &str) -> Result<(), String> {
    let (Some((kind, subject)), Some(value)) = (name.split_once('.'), number(value)) else { return Ok(()) };
    let subject = subject.trim_start_matches("num.");
    let (min, max) = (format!("group.{kind}.min.{subject}"), format!("group.{kind}.max.{subject}"));
    if number(&static_value(context, &min)).is_some_and(|min| value < min) {
        return Err(format!("{name} must be greater than or equal to {min}"));
    }
    if number(&static_value(context, &max)).is_some_and(|max| value > max) {
        return Err(format!("{name} must be less than or equal to {max}"));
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
        return Err(format!("{session} must be greater than {heartbeat}"));
    }
    Ok(())
}

fn number(text: &str) -> Option<i64> {
    text.trim().parse().ok()
}
