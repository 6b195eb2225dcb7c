//! Reads configs, modes and contexts. Every user may read those of a context, because they apply to all its subjects.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Call, Outcome, Reply};
use crate::{RegistryError, subject};

pub(super) async fn config(call: &Call, name: &str) -> Outcome {
    let (scope, inherits) = readable_scope(call, name)?;
    let config = call.read(|catalog| {
        let applied = catalog.config(&scope);
        let own = catalog.own_config(&scope).map(|own| own.clone().or_level(applied.level()));
        let config = if inherits { Some(applied) } else { own };
        config.ok_or_else(|| {
            RegistryError::new(
                40408,
                format!("Subject '{scope}' does not have subject-level compatibility configured"),
            )
        })
    });
    Ok(Reply::json(&config.await?.to_map()))
}

pub(super) async fn mode(call: &Call, name: &str) -> Outcome {
    let (scope, inherits) = readable_scope(call, name)?;
    let mode = call.read(|catalog| {
        let mode = if inherits { Some(catalog.mode(&scope)) } else { catalog.own_mode(&scope) };
        mode.ok_or_else(|| {
            RegistryError::new(
                40409,
                format!("Subject '{scope}' does not have subject-level mode configured"),
            )
        })
    });
    Ok(Reply::json(&json!({"mode": mode.await?.name()})))
}

/// Also returns whether the settings of wider scopes apply.
fn readable_scope(call: &Call, name: &str) -> Result<(String, bool), RegistryError> {
    let scope = call.request.subject(name);
    if !subject::split(&scope).1.is_empty() {
        call.permissions.check_read(&scope)?;
    }
    let inherits = scope.is_empty() || call.request.flag("defaultToGlobal");
    Ok((scope, inherits))
}

pub(super) async fn contexts(call: &Call) -> Outcome {
    call.scan(|call, catalog| {
        let prefix = call.request.parameter("contextPrefix").unwrap_or_default();
        let names = catalog.contexts().map(subject::context_name).filter(|name| name.starts_with(prefix));
        Ok(Reply::json(&call.request.page(BTreeSet::from_iter(names))?))
    })
    .await
}
