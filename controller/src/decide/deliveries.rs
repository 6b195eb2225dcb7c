//! Creates, changes and deletes the definition of a delivery.

use std::collections::BTreeSet;

use metadata::configs::Values;
use metadata::deliveries::{self, Author, Changes, DELIVERIES_MAX, Delivery};
use metadata::{ConfigResource, Record};
use protocol::ErrorCode;

use super::configs::{check_lengths, record};
use super::{Context, Refusal};

pub(super) fn alter(
    context: &Context<'_>,
    resource: &ConfigResource,
    changes: &Changes,
    author: &Author,
) -> Result<Vec<Record>, Refusal> {
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidConfig, message);
    check_lengths(changes.values().flatten())?;
    let present = context.image.configs.values(resource).map(|it| Values::clone(it)).unwrap_or_default();
    let has_formats_3 = context.image.features.has_weir_formats_3();
    let values = deliveries::decide_change(&resource.name, &present, changes, author, has_formats_3)
        .map_err(invalid)?;
    deliveries::check_formats_4(&context.image.features, &present, &values)
        .map_err(|why| invalid(why.to_string()))?;
    if present.is_empty() && !values.is_empty() {
        if !context.image.features.has_weir_formats_2() {
            return Err(invalid(
                "deliveries cannot be created while the upgrade can be rolled back: first run `weir cluster features \
                 set weir.version=2`"
                    .to_owned(),
            ));
        }
        if Delivery::all(context.image).count() >= DELIVERIES_MAX {
            return Err(invalid(format!("a cluster can have at most {DELIVERIES_MAX} deliveries")));
        }
    }
    let names: BTreeSet<_> = present.keys().chain(values.keys()).collect();
    let changed = names.into_iter().filter(|name| present.get(*name) != values.get(*name));
    Ok(changed.map(|name| record(resource, name, values.get(name).cloned())).collect())
}
