//! UpdateFeatures: finalizes levels (KIP-584, KIP-778, KIP-1022).

use std::collections::BTreeMap;

use metadata::features::{
    ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION, METADATA_VERSION, SHARE_VERSION, STREAMS_VERSION,
    TRANSACTION_VERSION, WEIR_VERSION, find,
};
use metadata::{FeatureRange, MetadataVersion, Record};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::update_features_response::UpdatableFeatureResult;
use protocol::messages::{ClearElrRecord, FeatureLevelRecord, UpdateFeaturesRequest, UpdateFeaturesResponse};
use protocol::{CollectMap, ErrorCode, Message, Str};

use super::{Context, Decision, Refusal, bootstrap, configs};

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;
const UNSAFE_DOWNGRADE: i8 = 3;

/// The features that old releases register without serving their requests, and what these releases lack.
const UNSERVED_BY_OLD_RELEASES: [(&str, &str); 3] = [
    (TRANSACTION_VERSION, "transactions"),
    (SHARE_VERSION, "share groups"),
    (STREAMS_VERSION, "streams groups"),
];
/// The highest `metadata.version` of those releases. Nothing else in a registration identifies them.
const LAST_LEVEL_OF_OLD_RELEASES: i16 = 30;

/// The first version whose response has no per-feature results.
const WITHOUT_RESULTS_FROM: i16 = 2;

/// UpdateFeatures: applies all updates or none. `members` are the node ids of the voters and observers of the quorum.
pub fn update_features(
    context: &Context<'_>,
    request: &UpdateFeaturesRequest,
    version: i16,
    members: &[i32],
) -> Result<Decision<UpdateFeaturesResponse>, Refusal> {
    assert!(UpdateFeaturesRequest::VERSIONS.contains(&version), "the handler serves no other version");
    let mut levels: BTreeMap<Str, i16> =
        context.image.features.iter().map(|(name, level)| (name.clone(), level)).collect_map();
    for update in &request.feature_updates {
        levels.insert(update.feature.clone(), update.max_version_level);
    }
    let mut records = Vec::new();
    for update in &request.feature_updates {
        records.extend(update_one(context, update, &levels, version, members)?);
    }
    if !context.image.features.has_weir_formats_3() && levels.get(WEIR_VERSION).is_some_and(|it| *it >= 3) {
        records.extend(super::balancer::mode_of_upgraded_cluster(context));
    }
    if request.validate_only {
        records.clear();
    }
    let ok = |update: &FeatureUpdateKey| UpdatableFeatureResult {
        feature: update.feature.clone(),
        // Kafka's success message from version 1 on.
        error_message: (version > 0).then(|| Str::from_static("NONE")),
        ..Default::default()
    };
    let results = if version < WITHOUT_RESULTS_FROM {
        request.feature_updates.iter().map(ok).collect()
    } else {
        Vec::new()
    };
    Ok(Decision {
        records,
        response: UpdateFeaturesResponse { error_message: None, results, ..Default::default() },
    })
}

/// The `kraft.version` level in an accepted request, if any.
pub fn kraft_version_update(request: &UpdateFeaturesRequest) -> Option<i16> {
    let mut updates = request.feature_updates.iter().filter(|_| !request.validate_only);
    updates.find(|update| update.feature == *KRAFT_VERSION).map(|update| update.max_version_level)
}

fn update_one(
    context: &Context<'_>,
    update: &FeatureUpdateKey,
    levels: &BTreeMap<Str, i16>,
    version: i16,
    members: &[i32],
) -> Result<Vec<Record>, Refusal> {
    let name = &update.feature;
    let wanted = update.max_version_level;
    let current = context.image.features.level(name);
    let invalid = |reason: &str| {
        let message = format!("Invalid update version {wanted} for feature {name}. {reason}");
        Refusal::new(ErrorCode::InvalidUpdateVersion, message)
    };
    let upgrade_type = match (version, update.allow_downgrade) {
        (0, true) => SAFE_DOWNGRADE,
        (0, false) => UPGRADE,
        _ => update.upgrade_type,
    };
    if !(UPGRADE..=UNSAFE_DOWNGRADE).contains(&upgrade_type) {
        return Err(invalid("The controller does not support the given upgrade type."));
    }
    if wanted < 0 {
        return Err(invalid("A feature version cannot be less than 0."));
    }
    if let Some(reason) = why_unsupported(context, name, wanted, members) {
        return Err(invalid(&reason));
    }
    if wanted < current && upgrade_type == UPGRADE {
        let reason = "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe \
                      downgrade.";
        return Err(invalid(reason));
    }
    if wanted > current && upgrade_type != UPGRADE {
        return Err(invalid("Can't downgrade to a newer version."));
    }
    if let Some((_, lacking)) = UNSERVED_BY_OLD_RELEASES.iter().find(|(feature, _)| *name == **feature)
        && wanted > current
        && let Some(id) = broker_of_old_release(context)
    {
        return Err(invalid(&format!("Broker {id} runs a release without {lacking}. Upgrade it first.")));
    }
    if *name == *KRAFT_VERSION {
        if wanted < current {
            // The voters may have changed, so the static voter list may be out of date.
            return Err(invalid("Can't downgrade the version of this feature."));
        }
        // A quorum control record finalizes this feature, so no metadata record is needed.
        return Ok(Vec::new());
    }
    if *name == *WEIR_VERSION && wanted < current && current >= 2 && upgrade_type != UNSAFE_DOWNGRADE {
        return Err(invalid(
            "Nodes may have written data that earlier releases cannot read, even at a lower level.",
        ));
    }
    if *name == *METADATA_VERSION {
        check_metadata_version(context, wanted, upgrade_type)?;
    }
    check_dependencies(name, wanted, levels).map_err(|reason| invalid(&reason))?;
    Ok(level_records(context, name, wanted))
}

fn broker_of_old_release(context: &Context<'_>) -> Option<i32> {
    let is_old = |range: &FeatureRange| range.max <= LAST_LEVEL_OF_OLD_RELEASES;
    let mut brokers = context.image.cluster.brokers();
    brokers.find(|broker| broker.features.get(METADATA_VERSION).is_some_and(is_old)).map(|broker| broker.id)
}

/// The feature level record and the changes that it requires.
fn level_records(context: &Context<'_>, name: &Str, wanted: i16) -> Vec<Record> {
    let record = FeatureLevelRecord { name: name.clone(), feature_level: wanted, ..Default::default() };
    let mut records = vec![Record::from(record)];
    let turns_elr_on =
        *name == *ELIGIBLE_LEADER_REPLICAS_VERSION && wanted > 0 && context.image.features.level(name) == 0;
    if turns_elr_on {
        // ELR requires a cluster-wide min.insync.replicas and no per-broker values.
        if context
            .image
            .configs
            .value(&metadata::ConfigResource::cluster_default(), configs::MIN_INSYNC_REPLICAS)
            .is_none()
        {
            records.push(bootstrap::cluster_min_isr(context));
        }
        records.extend(configs::without_broker_min_isr(context));
    }
    let turns_elr_off =
        *name == *ELIGIBLE_LEADER_REPLICAS_VERSION && wanted == 0 && context.image.features.level(name) > 0;
    if turns_elr_off && context.level().has_eligible_leader_replicas() {
        records.push(Record::from(ClearElrRecord::default()));
    }
    records
}

fn check_metadata_version(context: &Context<'_>, wanted: i16, upgrade_type: i8) -> Result<(), Refusal> {
    let invalid = |reason: &str| {
        let message = format!("Invalid metadata.version {wanted}. {reason}");
        Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message))
    };
    let Some(new) = MetadataVersion::from_level(wanted) else { return invalid("Unknown metadata.version.") };
    let current = context.level();
    if new < current && current.changes_metadata_since(new) {
        return match upgrade_type {
            UNSAFE_DOWNGRADE => invalid("Unsafe metadata downgrade is not supported in this version."),
            _ => invalid(
                "Refusing to perform the requested downgrade because it might delete metadata information.",
            ),
        };
    }
    Ok(())
}

/// Every node must support a level before it is finalized. Unlike in Kafka, a controller that has left the quorum does
/// not count. Its registration would block the very level that allows unregistering it.
fn why_unsupported(context: &Context<'_>, name: &str, wanted: i16, members: &[i32]) -> Option<String> {
    let unless = |range: Option<FeatureRange>, who: &str| {
        let Some(range) = range.or((wanted == 0).then_some(FeatureRange { min: 0, max: 0 })) else {
            return Some(format!("{who} does not support this feature."));
        };
        let (min, max) = (range.min, range.max);
        (!range.contains(wanted)).then(|| format!("{who} only supports versions {min}-{max}"))
    };
    let own = find(name).map(|f| FeatureRange { min: *f.supported.start(), max: *f.supported.end() });
    let cluster = &context.image.cluster;
    unless(own, &format!("Local controller {}", context.settings.node_id))
        .or_else(|| {
            cluster.brokers().find_map(|b| unless(b.features.get(name).copied(), &format!("Broker {}", b.id)))
        })
        .or_else(|| {
            let others =
                cluster.controllers().filter(|c| c.id != context.settings.node_id && members.contains(&c.id));
            others
                .into_iter()
                .find_map(|c| unless(c.features.get(name).copied(), &format!("Controller {}", c.id)))
        })
}

/// The ELR feature needs a metadata.version whose records carry an ELR.
fn check_dependencies(name: &str, wanted: i16, levels: &BTreeMap<Str, i16>) -> Result<(), String> {
    let level = |name: &str| levels.get(name).copied().unwrap_or_default();
    let elr = if name == ELIGIBLE_LEADER_REPLICAS_VERSION {
        wanted
    } else {
        level(ELIGIBLE_LEADER_REPLICAS_VERSION)
    };
    let knows_elr = MetadataVersion::from_level(level(METADATA_VERSION))
        .is_some_and(|v| v.has_eligible_leader_replicas());
    if elr > 0 && !knows_elr {
        let metadata = level(METADATA_VERSION);
        return Err(format!(
            "{ELIGIBLE_LEADER_REPLICAS_VERSION} could not be set to {elr} because it depends on {METADATA_VERSION} level 23 \
             (it is {metadata})"
        ));
    }
    Ok(())
}
