//! The permissions that the owner of a delivery needs. Brokers enforce them for each request; this check only names all
//! missing ones at once.

use admin::deliveries::operations::transformed_topic;
use metadata::deliveries::{DISMISS, RESEND, TASKS_MAX, group_of};
use wire::{Operation, Resource};

use super::messages::Needs;

/// It calls `audit` for each of them.
pub(super) fn missing(
    needs: &Needs,
    exists: impl Fn(&str) -> bool,
    is_allowed: impl Fn(Operation, Resource<'_>) -> bool,
    audit: impl Fn(Operation, Resource<'_>),
) -> Vec<String> {
    let mut missing = Vec::new();
    let mut need = |operation: Operation, resource: Resource<'_>, kind: &str| {
        let has_it = is_allowed(operation, resource);
        if !has_it {
            audit(operation, resource);
            missing.push(format!("{operation:?} on the {kind} {}", resource.name));
        }
        has_it
    };
    let (group, letters) = (group_of(&needs.name), Resource::topic(&needs.dead_letter_topic));
    if !needs.topic.is_empty() {
        need(Operation::Read, Resource::topic(&needs.topic), "topic");
    }
    need(Operation::Read, Resource::group(&group), "group");
    for task in 0..needs.tasks.min(TASKS_MAX) {
        if !need(Operation::Write, Resource::transactional_id(&format!("{group}.{task}")), "transactional id")
        {
            break;
        }
    }
    if !needs.pending.is_empty() {
        need(Operation::AlterConfigs, Resource::group(&group), "group");
    }
    if [RESEND, DISMISS].contains(&needs.pending.as_str()) {
        need(Operation::Read, letters, "topic");
        need(Operation::Read, Resource::group(&format!("{group}.resend")), "group");
        need(Operation::Write, Resource::transactional_id(&format!("{group}.resend.0")), "transactional id");
    }
    if needs.has_transform {
        need(Operation::Read, Resource::topic(&transformed_topic(&needs.name)), "topic");
    }
    let mut absent = needs.own_topics();
    // Without Write, the owner must not learn whether the topic exists.
    absent.retain(|(name, _)| need(Operation::Write, Resource::topic(name), "topic") && !exists(name));
    for (name, _) in absent {
        if !is_allowed(Operation::Create, Resource::topic(&name))
            && !is_allowed(Operation::Create, Resource::CLUSTER)
        {
            audit(Operation::Create, Resource::topic(&name));
            missing.push(format!("Create on the topic {name}, which does not exist"));
        }
    }
    missing
}
