//! Describes a change of a delivery's definition as a short sentence.

use admin::deliveries::operations::FROM;
use metadata::deliveries::{
    DISMISS, PAUSED, PENDING, PREVIOUS_VERSION, RESEND, RESET, RESTORED, SECRET_PREFIX, TO, TOPIC,
    TOPIC_PATTERN,
};

/// `changes` has the new value of each setting, or None for a deleted one.
pub(super) fn describe(name: &str, mut changes: Vec<(&str, Option<&str>)>) -> String {
    let mut take = |setting: &str| {
        let at = changes.iter().position(|(name, _)| *name == setting)?;
        Some(changes.remove(at).1)
    };
    let (is_new, restored) = (take(PREVIOUS_VERSION) == Some(Some("0")), take(RESTORED));
    if is_new {
        let verb = if restored.is_some() { "restore" } else { "create" };
        let topic = take(TOPIC).or_else(|| take(TOPIC_PATTERN)).flatten().unwrap_or_default();
        let to = take(TO).flatten().unwrap_or_default();
        let with = if changes.is_empty() { "" } else { "; " };
        return format!("{verb} delivery {name} from {topic} to {to}{with}{}", settings(&changes));
    }
    let mut parts = Vec::new();
    parts.extend(take(PAUSED).map(|paused| match paused {
        Some(value) if value.trim().eq_ignore_ascii_case("true") => format!("pause delivery {name}"),
        _ => format!("resume delivery {name}"),
    }));
    parts.extend(take(PENDING).map(|work| match work {
        Some(RESET) => match take(FROM).flatten() {
            Some(from) => format!("reset delivery {name} to {from}"),
            None => format!("reset delivery {name}"),
        },
        Some(RESEND) => format!("resend the dead letters of delivery {name}"),
        Some(DISMISS) => format!("dismiss the dead letters of delivery {name}"),
        Some(other) => format!("set {PENDING}={other} on delivery {name}"),
        None => format!("end the reset or resend of delivery {name}"),
    }));
    if [TOPIC, TO].iter().all(|setting| changes.contains(&(setting, None))) {
        return format!("delete delivery {name}");
    }
    if !changes.is_empty() {
        parts.push(format!("{} on delivery {name}", settings(&changes)));
    }
    if parts.is_empty() { format!("change delivery {name}") } else { parts.join("; ") }
}

fn settings(changes: &[(&str, Option<&str>)]) -> String {
    let change = |(name, value): &(&str, Option<&str>)| match value {
        None => format!("delete {name}"),
        Some(_) if name.starts_with(SECRET_PREFIX) => format!("set {name}"),
        Some(value) => format!("set {name}={value}"),
    };
    changes.iter().map(change).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_change_has_a_sentence() {
        for (changes, expected) in [
            (
                "previous.version=0 topic=t to=s3://b secret.k=x",
                "create delivery d from t to s3://b; set secret.k",
            ),
            ("previous.version=0 topic=t to=s3://b restored=x", "restore delivery d from t to s3://b"),
            ("previous.version=7 topic to", "delete delivery d"),
            ("previous.version=0 topic.pattern=t.* to=s3://b", "create delivery d from t.* to s3://b"),
            ("pending=dismiss", "dismiss the dead letters of delivery d"),
            ("paused=true", "pause delivery d"),
            ("paused restored", "resume delivery d"),
            (
                "from=earliest pending=reset tasks=2",
                "reset delivery d to earliest; set tasks=2 on delivery d",
            ),
            ("pending=resend", "resend the dead letters of delivery d"),
            ("pending", "end the reset or resend of delivery d"),
            ("interval=5s jq", "set interval=5s, delete jq on delivery d"),
        ] {
            let change =
                |text: &'static str| text.split_once('=').map_or((text, None), |(a, b)| (a, Some(b)));
            assert_eq!(describe("d", changes.split(' ').map(change).collect()), expected);
        }
    }
}
