//! Authorizes requests that name several resources. Each resource is denied separately, and the rest are processed.

use std::collections::{BTreeMap, BTreeSet};

use metadata::mirrors::{TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::resource_kinds::denial_of;
use metadata::{ConfigResource, Image, ResourceKind, ResourceType};
use protocol::{ErrorCode, Str};
use security::denial;
use wire::{Context, Operation, Resource};

use crate::dead_letter_access;
use crate::writer::Error;

/// Rejects a requester that lacks this permission on the cluster.
pub(crate) fn check_cluster(cx: &Context, operation: Operation) -> Result<(), Error> {
    if cx.allowed(operation, Resource::CLUSTER) { Ok(()) } else { Err(Error::not_authorized()) }
}

/// Removes the items that the requester may not access. Duplicates remain, because they are rejected as duplicates
/// regardless of permissions.
pub(crate) fn take_refused<T>(
    items: &mut Vec<T>,
    name: impl Fn(&T) -> &Str,
    may: impl Fn(&str) -> bool,
) -> Vec<Str> {
    let mut times: BTreeMap<Str, usize> = BTreeMap::new();
    items.iter().for_each(|item| *times.entry(name(item).clone()).or_default() += 1);
    let mut refused = Vec::new();
    items.retain(|item| {
        let name = name(item);
        let is_refused = times[name] == 1 && !may(name);
        refused.extend(is_refused.then(|| name.clone()));
        !is_refused
    });
    refused
}

pub(crate) const ONLY_FOR_OPERATORS: &str =
    "weir.mirror and weir.mirror.source.id need the permission DESCRIBE_CONFIGS on the cluster.";

/// Operations on the whole cluster trust the settings that attach a topic to a mirror, so the owner of a topic cannot
/// set them. A rollback sets one, and has this permission because it reads the mirror.
pub(crate) fn may_set_on_topic(cx: &Context, setting: &str) -> bool {
    let is_operator = |operation| cx.allowed(operation, Resource::CLUSTER);
    ![TOPIC_MIRROR, TOPIC_SOURCE_ID].contains(&setting)
        || is_operator(Operation::DescribeConfigs)
        || is_operator(Operation::ClusterAction)
}

/// One setting in an AlterConfigs or IncrementalAlterConfigs request.
pub(crate) struct ConfigChange<'a> {
    pub(crate) name: &'a Str,
    pub(crate) value: Option<&'a Str>,
    pub(crate) is_deletion: bool,
}

/// Removes the resources whose configs the requester may not change in this way. Returns each with its error code and
/// message.
pub(crate) fn take_refused_configs<T>(
    cx: &Context,
    image: &Image,
    resources: &mut Vec<T>,
    id: fn(&T) -> ConfigResource,
    changes: fn(&T) -> Vec<ConfigChange<'_>>,
) -> Vec<(ConfigResource, (i16, Option<Str>))> {
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<_> = resources.iter().map(id).filter(|id| !seen.insert(id.clone())).collect();
    let refusal = |id: &ConfigResource, changes: &[ConfigChange<'_>]| {
        let names = changes.iter().map(|it| (it.name, it.value.is_some() || it.is_deletion));
        if let Some(code) = refusal_to_configure(cx, (id.kind.0, &id.name), names) {
            let code = if repeated.contains(id) { ErrorCode::InvalidRequest } else { code };
            return Some((code.code(), denial(code).or(Some(Str::from_static("Invalid config resource.")))));
        }
        let values = changes.iter().map(|it| (it.name, it.value.filter(|_| !it.is_deletion)));
        let is_new =
            |(name, value): &(&Str, Option<&Str>)| value.is_some() && *value != image.configs.value(id, name);
        let mut set = values.clone().filter(is_new).map(|(name, _)| name);
        let why = match id.kind == ResourceType::TOPIC && !set.all(|name| may_set_on_topic(cx, name)) {
            true => Str::from_static(ONLY_FOR_OPERATORS),
            false => dead_letter_access::refusal(cx, image, (id.kind.0, &id.name), values)?,
        };
        Some((ErrorCode::TopicAuthorizationFailed.code(), Some(why)))
    };
    let mut refused = Vec::new();
    resources.retain(|resource| {
        let id = id(resource);
        refusal(&id, &changes(resource)).map(|error| refused.push((id, error))).is_none()
    });
    refused
}

/// The error if this requester may not change the resource's configs. An invalid resource is rejected as invalid
/// regardless of permissions. `configs` yields each name and whether it has the value that it needs.
fn refusal_to_configure<'a>(
    cx: &Context,
    (kind, name): (i8, &str),
    configs: impl Iterator<Item = (&'a Str, bool)>,
) -> Option<ErrorCode> {
    let configs: Vec<_> = configs.collect();
    // Brokers record the id of their object store, and need no further permission for that.
    let is_store_id = ResourceType(kind) == ResourceType::BROKER
        && matches!(configs[..], [(name, true)] if name.as_str() == "weir.remote.storage.id");
    if is_store_id && cx.allowed(Operation::ClusterAction, Resource::CLUSTER) {
        return None;
    }
    let code = denial_of(ResourceType(kind), name, |resource| cx.allowed(Operation::AlterConfigs, resource))?;
    let mut names = BTreeSet::new();
    let is_valid = ResourceKind::of(ResourceType(kind)).is_some()
        && configs.into_iter().all(|(name, has_value)| has_value && names.insert(name));
    Some(if is_valid { code } else { ErrorCode::InvalidRequest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denied_items_are_removed_unless_they_are_duplicates() {
        let mut names: Vec<Str> = ["a", "b", "b", "c"].map(Str::from).into();
        let refused = take_refused(&mut names, |name| name, |name| name == "a");
        assert_eq!(refused, [Str::from("c")]);
        assert_eq!(names, ["a", "b", "b"].map(Str::from));
    }
}
