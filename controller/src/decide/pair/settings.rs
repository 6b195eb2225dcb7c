//! Rejects the settings that would break a pair.

use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::pair::calls::{Creation, Failure};
use metadata::{ConfigResource, Image, Mirror, ResourceType};
use protocol::{ErrorCode, Str};

use crate::decide::configs::Changes;
use crate::decide::{Context, Refusal};

/// With other values, a standby would accept writes, delete records or lack the positions of groups.
const REQUIRED: [(&str, &str); 3] =
    [("forward.produce", "false"), ("on.divergence", "fail"), ("sync.group.offsets", "true")];

fn objection(name: &str, value: &str) -> Option<String> {
    let (_, required) = REQUIRED.iter().find(|(setting, _)| *setting == name)?;
    (!value.trim().eq_ignore_ascii_case(required))
        .then(|| format!("the mirror of a pair needs {name}={required}"))
}

pub(super) fn check_creation(context: &Context<'_>, creation: &Creation) -> Result<(), Failure> {
    let cluster = context.settings.cluster_id.as_str();
    let features = &context.image.features;
    let why = if !features.has_weir_formats_3() || !features.metadata_version().has_controller_registration()
    {
        Some(format!(
            "cluster {cluster} cannot be paired while its upgrade can be rolled back: first run `weir cluster \
             features set weir.version=3` there"
        ))
    } else if creation.partner == cluster {
        Some(format!("a pair needs two clusters with different ids, but both are {cluster}"))
    } else if context.image.configs.values(&ConfigResource::mirror(&creation.mirror)).is_some() {
        Some(format!("cluster {cluster} already has a mirror {}", creation.mirror))
    } else if creation.settings.is_empty() {
        Some("the mirror of a pair needs bootstrap.servers".to_owned())
    } else {
        creation.settings.iter().find_map(|(name, value)| objection(name, value))
    };
    why.map_or(Ok(()), |why| Err(Failure::Refused(why)))
}

/// Each cluster writes its own audit log. Empty if there is none.
pub(super) fn audit_topic(context: &Context<'_>) -> Str {
    context.settings.static_value("weir.audit.topic")
}

pub(super) fn of_new_mirror(context: &Context<'_>, creation: &Creation) -> Changes {
    let mut settings = creation.settings.clone();
    let audit_pattern = audit_topic(context).replace('.', r"\.");
    if !audit_pattern.is_empty() {
        let excluded = settings.entry("topics.exclude".to_owned()).or_default();
        *excluded = format!("{excluded},{audit_pattern}").trim_start_matches(',').to_owned();
    }
    settings.into_iter().map(|(name, value)| (Str::from(name), Some(Str::from(value)))).collect()
}

/// `changes` has only the values that differ from the stored ones.
pub(in crate::decide) fn check_configs(
    image: &Image,
    resource: &ConfigResource,
    changes: &Changes,
) -> Result<(), Refusal> {
    let Some(pair) = image.configs.pair() else { return Ok(()) };
    let mirror = pair.mirror.as_str();
    let why = match resource.kind {
        ResourceType::TOPIC => {
            let writers =
                [Mirror::of_topic(image, &resource.name), changes.get(TOPIC_MIRROR).and_then(Option::as_ref)];
            let is_paired = writers.into_iter().flatten().any(|writer| writer.as_str() == mirror);
            let changed =
                [TOPIC_MIRROR, TOPIC_END, TOPIC_SOURCE_ID].into_iter().find(|it| changes.contains_key(*it));
            changed.filter(|_| is_paired).map(|name| {
                format!("{name} cannot be changed in a pair: use `weir mirror switchover` or `weir mirror failover`")
            })
        }
        ResourceType::MIRROR if resource.name.as_str() == mirror => match changes.get("bootstrap.servers") {
            Some(None) => {
                Some(format!("mirror {mirror} belongs to a pair: use `weir mirror delete {mirror}`"))
            }
            _ => changes.iter().find_map(|(name, value)| objection(name, value.as_deref()?)),
        },
        _ => None,
    };
    why.map_or(Ok(()), |why| Err(Refusal::new(ErrorCode::PolicyViolation, why)))
}
