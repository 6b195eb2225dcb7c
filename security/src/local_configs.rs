//! The parts of AlterConfigs and IncrementalAlterConfigs that only the named node can handle: its log levels, and the
//! trial of its security settings. The controller decides the rest.

use std::collections::BTreeMap;

use metadata::configs::Values;
use metadata::{ConfigResource, Image, ResourceType};
use protocol::messages::{
    AlterConfigsRequest, IncrementalAlterConfigsRequest, alter_configs_request, alter_configs_response,
    incremental_alter_configs_request as incremental, incremental_alter_configs_response,
};
use protocol::{ErrorCode, Str, config};
use wire::{Context, Operation, Resource};

use crate::settings::is_of_security;
use crate::settings_trial::SettingsTrial;
use crate::{LogLevels, denial};

/// Kafka's `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Outcome = Result<(), (ErrorCode, String)>;

/// Handles the changes that concern this node's process.
#[derive(Clone)]
pub struct LocalConfigs(pub(crate) SettingsTrial);

impl LocalConfigs {
    /// Removes the resources that are done or rejected from the request, and returns their responses.
    pub fn take_incremental(
        &self,
        cx: &Context,
        image: &Image,
        request: &mut IncrementalAlterConfigsRequest,
    ) -> Vec<incremental_alter_configs_response::AlterConfigsResourceResponse> {
        let id = |it: &incremental::AlterConfigsResource| id(it.resource_type, &it.resource_name);
        let validate_only = request.validate_only;
        let taken = take(&mut request.resources, id, |requested| match id(requested) {
            ConfigResource { kind: ResourceType::BROKER_LOGGER, .. } => {
                Some(self.set_levels(cx, requested, validate_only))
            }
            resource => {
                let named = requested.configs.iter().map(|config| config.name.clone()).collect();
                self.refusal(cx, image, &resource, named, |values| apply(values, &requested.configs)).map(Err)
            }
        });
        let response = |(resource, error_code, error_message): Taken| {
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.kind.0,
                resource_name: resource.name,
            }
        };
        taken.into_iter().map(response).collect()
    }

    /// Like `take_incremental`, for the request that replaces all configs of a resource.
    pub fn take_replacing(
        &self,
        cx: &Context,
        image: &Image,
        request: &mut AlterConfigsRequest,
    ) -> Vec<alter_configs_response::AlterConfigsResourceResponse> {
        let id = |it: &alter_configs_request::AlterConfigsResource| id(it.resource_type, &it.resource_name);
        let taken = take(&mut request.resources, id, |requested| {
            let new = || {
                requested
                    .configs
                    .iter()
                    .filter_map(|config| Some((config.name.clone(), config.value.clone()?)))
            };
            let resource = id(requested);
            let present =
                image.configs.values(&resource).into_iter().flat_map(|values| values.keys().cloned());
            let named = present.chain(new().map(|(name, _)| name)).collect();
            self.refusal(cx, image, &resource, named, |values| *values = new().collect()).map(Err)
        });
        let response = |(resource, error_code, error_message): Taken| {
            alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: resource.kind.0,
                resource_name: resource.name,
            }
        };
        taken.into_iter().map(response).collect()
    }

    /// Tries a change of the settings in `named`. None if the controller should decide.
    fn refusal(
        &self,
        cx: &Context,
        image: &Image,
        resource: &ConfigResource,
        named: Vec<Str>,
        change: impl FnOnce(&mut Values),
    ) -> Option<(ErrorCode, String)> {
        let id: i32 = resource.name.parse().ok().filter(|_| resource.kind == ResourceType::BROKER)?;
        // A trial reads files, so it needs the permission. The controller reports that it is missing.
        if !named.iter().any(|name| is_of_security(name))
            || !cx.allowed(Operation::AlterConfigs, Resource::CLUSTER)
        {
            return None;
        }
        let present = image.configs.values(resource).map(|values| Values::clone(values)).unwrap_or_default();
        let mut wanted = present.clone();
        change(&mut wanted);
        if *resource == ConfigResource::broker(self.0.settings.node_id) {
            return self
                .0
                .check(&image.configs, &wanted, &named)
                .err()
                .map(|why| (ErrorCode::InvalidRequest, why));
        }
        // The settings of a broker that is down must remain repairable. A controller gets changes that were tried.
        let is_running = image.cluster.broker(id).is_some_and(|broker| !broker.fenced);
        let is_changed = |name: &&Str| name.contains("ssl.") && present.get(*name) != wanted.get(*name);
        let name = named.iter().find(is_changed).filter(|_| is_running && !cx.is_forwarded())?;
        let why = format!("Broker {id} must try a change of {name}; send the request to that broker");
        Some((ErrorCode::InvalidRequest, why))
    }

    fn set_levels(
        &self,
        cx: &Context,
        requested: &incremental::AlterConfigsResource,
        validate_only: bool,
    ) -> Outcome {
        let invalid = |why: String| Err((ErrorCode::InvalidRequest, why));
        if !cx.allowed(Operation::AlterConfigs, Resource::CLUSTER) {
            let code = ErrorCode::ClusterAuthorizationFailed;
            return Err((code, denial(code).unwrap_or_default().to_string()));
        }
        let own = self.0.settings.node_id;
        let name = &requested.resource_name;
        if name.parse() != Ok(own) {
            return invalid(format!("Unexpected broker id, expected {own} but received {name}"));
        }
        let mut changes = BTreeMap::new();
        for config in &requested.configs {
            let level = match (config.config_operation, config.value.as_deref()) {
                (SET, Some(level)) => Some(level),
                (DELETE, _) => None,
                _ => {
                    return invalid(format!(
                        "The level of {} can only be set to a value or deleted",
                        config.name
                    ));
                }
            };
            if changes.insert(config.name.as_str(), level).is_some() {
                return invalid("Error due to duplicate config keys".to_owned());
            }
        }
        match LogLevels::of_process() {
            Some(levels) => levels.change(&changes.into_iter().collect::<Vec<_>>(), validate_only),
            None => invalid("This process cannot change its log levels".to_owned()),
        }
    }
}

/// A resource with its error code and message.
type Taken = (ConfigResource, i16, Option<Str>);

fn id(kind: i8, name: &Str) -> ConfigResource {
    ConfigResource { kind: ResourceType(kind), name: name.clone() }
}

/// Removes the resources for which `handle` has an outcome. Repeated ones remain, and the controller rejects them.
fn take<T>(
    resources: &mut Vec<T>,
    id: impl Fn(&T) -> ConfigResource,
    handle: impl Fn(&T) -> Option<Outcome>,
) -> Vec<Taken> {
    let mut counts: BTreeMap<ConfigResource, usize> = BTreeMap::new();
    resources.iter().for_each(|resource| *counts.entry(id(resource)).or_default() += 1);
    let mut taken = Vec::new();
    resources.retain(|resource| {
        let Some(outcome) = (counts[&id(resource)] == 1).then(|| handle(resource)).flatten() else {
            return true;
        };
        let (code, why) =
            outcome.map_or_else(|(code, why)| (code, Some(Str::from(why))), |()| (ErrorCode::None, None));
        taken.push((id(resource), code.code(), why));
        false
    });
    taken
}

/// Changes the values as the controller will.
fn apply(values: &mut Values, changes: &[incremental::AlterableConfig]) {
    for incremental::AlterableConfig { name, config_operation, value, .. } in changes {
        match (*config_operation, value) {
            (SET, Some(value)) => drop(values.insert(name.clone(), value.clone())),
            (DELETE, _) => drop(values.remove(name)),
            (operation @ (APPEND | SUBTRACT), Some(given)) => {
                let default = || {
                    Some(config::server().get(name)?.default_value()?.to_string()).filter(|it| it != "null")
                };
                let present = values.get(name).map(Str::to_string).or_else(default).unwrap_or_default();
                let is_kept = |item: &&str| !item.is_empty() && given.split(',').all(|given| given != *item);
                let added = given.split(',').filter(|_| operation == APPEND);
                let items: Vec<&str> = present.split(',').filter(is_kept).chain(added).collect();
                values.insert(name.clone(), Str::from(items.join(",")));
            }
            _ => {}
        }
    }
}
