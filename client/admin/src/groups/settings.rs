//! Compares the settings of groups in two clusters, because mirrors do not copy them.

use std::collections::BTreeMap;

use protocol::messages::describe_configs_response::DescribeConfigsResult;
use protocol::{CollectMap, ErrorCode, Str};

use super::{GroupType, Listed};
use crate::client::Client;
use crate::configs::{DYNAMIC_GROUP_CONFIG, EntityKind, describe_request};

const ISOLATION_LEVEL: &str = "share.isolation.level";

/// A note for each group that has settings at the source which it lacks here, or whose settings cannot be read.
pub async fn missing_here(client: &Client, source: &Client, groups: &[Listed]) -> Vec<String> {
    // Group settings do not apply to classic groups, and brokers that have only those may not know the resource type.
    let has_settings = |group: &&Listed| {
        group.kind.as_ref().is_some_and(|kind| !kind.eq_ignore_ascii_case(GroupType::Classic.name()))
    };
    let names = groups.iter().filter(has_settings).map(|group| Str::from(group.name.as_str()));
    let request = describe_request(EntityKind::Group, names, &[]);
    if request.resources.is_empty() {
        return Vec::new();
    }
    let there = match source.call(&request).await {
        Ok(response) => response.results,
        Err(why) => return vec![unreadable("groups", why.full_message())],
    };
    let here = client.call(&request).await.map(|response| response.results).unwrap_or_default();
    let here: BTreeMap<&Str, _> = here.iter().map(|result| (&result.resource_name, result)).collect_map();
    there.iter().filter_map(|result| note(result, here.get(&result.resource_name).copied())).collect()
}

fn unreadable(what: &str, why: &str) -> String {
    format!(
        "cannot read the settings of {what} at the source ({why}); settings such as {ISOLATION_LEVEL} are not copied, \
         so set them with `weir config set group`"
    )
}

fn note(there: &DescribeConfigsResult, here: Option<&DescribeConfigsResult>) -> Option<String> {
    let (group, error) = (&there.resource_name, ErrorCode::from_code(there.error_code));
    if error != ErrorCode::None {
        return Some(unreadable(&format!("group {group}"), error.name()));
    }
    let local = here.map_or(&[][..], |here| &here.configs);
    let missing: Vec<String> = there
        .configs
        .iter()
        .filter(|config| config.config_source == DYNAMIC_GROUP_CONFIG)
        .filter(|config| !local.iter().any(|own| (&own.name, &own.value) == (&config.name, &config.value)))
        .map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or_default()))
        .collect();
    let reads_committed = missing.contains(&format!("{ISOLATION_LEVEL}=read_committed"));
    let danger = if reads_committed { ", or they receive aborted records" } else { "" };
    (!missing.is_empty()).then(|| {
        format!(
            "the settings of group {group} are not copied: {}; set them with `weir config set group` before its \
             members start here{danger}",
            missing.join(" ")
        )
    })
}
