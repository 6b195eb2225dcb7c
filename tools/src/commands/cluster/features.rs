//! `weir cluster features`: shows and changes feature levels.

use std::collections::BTreeSet;

use admin::client::Client;
use metadata::MetadataVersion;
use metadata::features::METADATA_VERSION;
use protocol::Str;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{ApiVersionsResponse, UpdateFeaturesRequest};
use serde_json::Value;

use super::{metadata_version, versions_of};
use crate::cli::FeaturesCommand;
use crate::output::Output;

/// Kafka's `FeatureUpdate.UpgradeType`.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

pub(super) async fn run(client: &Client, command: Option<FeaturesCommand>) -> Result<Output, String> {
    let versions = versions_of_any(client).await?;
    match command {
        None | Some(FeaturesCommand::List) => Ok(show(&versions)),
        Some(FeaturesCommand::Set { levels, dry_run }) => set(client, &versions, &levels, dry_run).await,
    }
}

pub(in crate::commands) async fn weir_version(client: &Client) -> Result<i16, String> {
    let levels = versions_of_any(client).await?.finalized_features;
    Ok(levels
        .iter()
        .find(|it| it.name == *metadata::features::WEIR_VERSION)
        .map_or(0, |it| it.max_version_level))
}

/// The metadata lists a frozen broker until its session expires.
async fn versions_of_any(client: &Client) -> Result<ApiVersionsResponse, String> {
    let mut failure = "no broker is alive".to_owned();
    for broker in client.metadata(Some(&[])).await?.brokers {
        match versions_of(client, broker.node_id).await {
            Err(why) => failure = why,
            versions => return versions,
        }
    }
    Err(failure)
}

fn show(versions: &ApiVersionsResponse) -> Output {
    let facts = vec![("epoch", versions.finalized_features_epoch.into())];
    let columns = ["feature", "finalized", "supported_min", "supported_max"];
    let mut output = Output::about("features", facts, &columns);
    let mut supported: Vec<_> = versions.supported_features.iter().collect();
    supported.sort_by(|a, b| a.name.cmp(&b.name));
    for f in supported {
        let level = |level| shown(&f.name, level);
        let finalized = level(finalized(versions, &f.name));
        output.row(vec![f.name.as_str().into(), finalized, level(f.min_version), level(f.max_version)]);
    }
    output
}

/// The finalized level of a feature, or 0 (disabled) if it has none.
fn finalized(versions: &ApiVersionsResponse, name: &str) -> i16 {
    let finalized = versions.finalized_features.iter().find(|level| level.name == *name);
    finalized.map_or(0, |level| level.max_version_level)
}

fn shown(name: &str, level: i16) -> Value {
    if name == METADATA_VERSION { metadata_version(level) } else { level.into() }
}

async fn set(
    client: &Client,
    versions: &ApiVersionsResponse,
    levels: &[String],
    dry_run: bool,
) -> Result<Output, String> {
    let mut output = Output::new(&["feature", "before", "level"]);
    let mut seen = BTreeSet::new();
    let mut feature_updates = Vec::new();
    for text in levels {
        let (name, level) = named_level(text)?;
        if !seen.insert(name) {
            return Err(format!("feature {name} is given twice"));
        }
        let before = finalized(versions, name);
        output.row(vec![name.into(), shown(name, before), shown(name, level)]);
        feature_updates.push(update(name, before, level));
    }
    let request = UpdateFeaturesRequest {
        timeout_ms: client.timeout_ms(),
        feature_updates,
        validate_only: dry_run,
        ..Default::default()
    };
    admin::features::update(client, &request).await?;
    if dry_run {
        output.note("the change is valid; nothing was changed");
    }
    Ok(output)
}

/// A lower level requests a safe downgrade, which the controller rejects if metadata would be lost. Level 0 is always a
/// downgrade, because brokers do not report the level of a feature that they do not support.
fn update(name: &str, before: i16, level: i16) -> FeatureUpdateKey {
    FeatureUpdateKey {
        feature: Str::from(name),
        max_version_level: level,
        upgrade_type: if level < before || level == 0 { SAFE_DOWNGRADE } else { UPGRADE },
        ..Default::default()
    }
}

/// Parses `group.version=1`, `metadata.version=4.3-IV0` or `metadata.version=4.3`.
fn named_level(text: &str) -> Result<(&str, i16), String> {
    let slip = || format!("{text:?} is not NAME=LEVEL, e.g. group.version=1 or metadata.version=4.4");
    let (name, level) = text.split_once('=').ok_or_else(slip)?;
    let (name, level) = (name.trim(), level.trim());
    let by_name = || MetadataVersion::from_name(level).filter(|_| name == METADATA_VERSION);
    let level = level.parse().ok().or_else(|| by_name().map(MetadataVersion::level));
    Ok((name, level.ok_or_else(slip)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_a_number_or_the_name_of_a_metadata_version() {
        assert_eq!(named_level("group.version=1"), Ok(("group.version", 1)));
        assert_eq!(named_level("metadata.version = 4.3-IV0"), Ok(("metadata.version", 30)));
        assert_eq!(named_level("metadata.version=4.3"), Ok(("metadata.version", 30)));
        for slip in ["group.version", "group.version=4.3", "metadata.version=x", "group.version=99999"] {
            assert!(named_level(slip).is_err_and(|message| message.contains("NAME=LEVEL")), "{slip}");
        }
    }

    #[test]
    fn a_lower_level_is_a_downgrade_that_loses_nothing() {
        assert_eq!(update("f", 2, 1).upgrade_type, SAFE_DOWNGRADE);
        assert_eq!(update("f", 1, 1).upgrade_type, UPGRADE);
        assert_eq!(update("f", 0, 1).upgrade_type, UPGRADE);
        assert_eq!(update("f", 0, 0).upgrade_type, SAFE_DOWNGRADE);
    }
}
