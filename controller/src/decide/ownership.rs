//! Refuses changes of a topic that would harm the service that owns it.

use metadata::ownership::{Owner, Requirement};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{CLEANUP_POLICY, ErrorCode};

use super::Refusal;
use super::configs::Changes;

pub(super) fn check_deletion(image: &Image, topic: &str) -> Result<(), Refusal> {
    match Owner::of_topic(image, topic) {
        None => Ok(()),
        Some(owner) => {
            Err(Refusal::new(ErrorCode::PolicyViolation, owner.topic_refusal(topic, "topic delete")))
        }
    }
}

/// A stored value may stay. A deleted one is harmless, because the requirements also limit the defaults. Only the
/// registry reads its `cleanup.policy` from the topic itself.
pub(super) fn check_configs(
    image: &Image,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<(), Refusal> {
    let topic = resource.name.as_str();
    let owner = Owner::of_topic(image, topic).filter(|_| resource.kind == ResourceType::TOPIC);
    let Some(owner) = owner else { return Ok(()) };
    let requirements = Requirement::of_topic(image, topic);
    for (name, value) in
        changes.iter().filter(|(name, new)| image.configs.value(resource, name) != new.as_ref())
    {
        let must_be_set = owner == Owner::Registry && name.as_str() == CLEANUP_POLICY;
        let Some(value) = value.as_deref().or(must_be_set.then_some("")) else { continue };
        let needed = match Requirement::unmet(requirements, name, &value) {
            None => continue,
            Some(Requirement::Exactly(text)) => text.to_owned(),
            Some(Requirement::AtLeast(number)) => format!("at least {number}"),
        };
        let message =
            format!("{name} must be {needed}, because {}", owner.topic_refusal(topic, "config set"));
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}
