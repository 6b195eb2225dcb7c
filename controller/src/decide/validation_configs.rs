//! Checks the topic settings of schema validation.
//!
//! **Invariant:** a change is rejected only for a conflict that it introduces, so validation can always be turned off.

use metadata::configs::Values;
use metadata::schema_validation::{has_registry, is_on, settings, switches};
use protocol::{ErrorCode, InternalTopic};

use super::{Context, Refusal};

const DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

pub(super) fn check(
    context: &Context<'_>,
    topic: &str,
    values: &Values,
    present: &Values,
) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidConfig, message));
    let is_turned_on = |name: &str| is_on(values, name) && !is_on(present, name);
    let turned_on = switches().find(|name| is_turned_on(name));
    if let Some(name) = turned_on {
        if topic == "_schemas" || InternalTopic::of(topic).is_some() {
            return refuse(format!("{name}=true is not for {topic}, whose records have no schema ids."));
        }
        if !has_registry(context.image) {
            return refuse(format!(
                "{name}=true needs the schema registry: set weir.registry.address on at least one broker, and restart it."
            ));
        }
    }
    if let Some(name) = switches().find(|name| is_on(values, name))
        && is_on(values, DEAD_LETTERS)
        && (turned_on.is_some() || is_turned_on(DEAD_LETTERS))
    {
        return refuse(format!(
            "A dead-letter topic must accept invalid records: {name} and {DEAD_LETTERS} cannot both be true."
        ));
    }
    Ok(())
}

/// A setting that the change adds or turns on. Releases before `weir.version` 2 do not know any of them.
pub(super) fn added(values: &Values, present: &Values) -> Option<&'static str> {
    settings().find(|name| {
        (values.contains_key(*name) && !present.contains_key(*name))
            || (is_on(values, name) && !is_on(present, name))
    })
}
