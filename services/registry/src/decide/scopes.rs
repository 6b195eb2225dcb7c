//! Changes configs, modes and contexts. A scope is a subject or a context.

use serde_json::{Map, Value};

use super::{Decision, check_room, deletion};
use crate::catalog::Catalog;
use crate::records::{Change, Key};
use crate::settings::{Config, Mode};
use crate::{RegistryError, subject};

pub(crate) fn update_config(catalog: &Catalog, scope: &str, update: &Map<String, Value>) -> Decision<Config> {
    let old = catalog.own_config(scope);
    let config = old.cloned().unwrap_or_default().updated(update)?;
    catalog.mode(scope).check_writable(scope)?;
    if old == Some(&config) {
        return Ok((Vec::new(), config));
    }
    check_room(catalog)?;
    let change = match config == Config::default() {
        true => Change::Remove(Key::Config(scope.to_owned())),
        false => Change::Config(scope.to_owned(), Box::new(config.clone())),
    };
    Ok((vec![change], config))
}

/// Returns the config that was deleted.
pub(crate) fn delete_config(catalog: &Catalog, scope: &str) -> Decision<Config> {
    let old = match catalog.own_config(scope) {
        Some(old) => old.clone(),
        None if scope.is_empty() => return Ok((Vec::new(), catalog.config(scope))),
        None => return Err(RegistryError::no_subject(scope)),
    };
    catalog.mode(scope).check_writable(scope)?;
    Ok((vec![Change::Remove(Key::Config(scope.to_owned()))], old))
}

/// As in Confluent's registry, an import without `force` starts with an empty scope: it removes soft-deleted versions.
pub(crate) fn set_mode(catalog: &Catalog, scope: &str, mode: Mode, is_forced: bool) -> Decision<()> {
    let mut changes = Vec::new();
    if mode == Mode::Import && catalog.mode(scope) != Mode::Import && !is_forced {
        if catalog.subjects_in(scope).any(|(_, versions)| versions.iter().any(|version| !version.is_deleted))
        {
            return Err(RegistryError::not_permitted("Cannot import since found existing subjects"));
        }
        let deleted = catalog.deleted_in(scope);
        for (subject, number) in &deleted {
            if catalog.referrers(subject, *number).next().is_some() {
                return Err(deletion::referenced(subject, *number));
            }
        }
        if !deleted.is_empty() {
            changes = deletion::remove(catalog, &deleted);
        }
    }
    changes.push(Change::Mode(scope.to_owned(), mode));
    Ok((changes, ()))
}

/// Returns the mode that was deleted. `is_recursive` also deletes the modes of a context's subjects.
pub(crate) fn delete_mode(catalog: &Catalog, scope: &str, is_recursive: bool) -> Decision<Option<Mode>> {
    if catalog.own_mode(scope).is_none() && !scope.is_empty() && !is_recursive {
        return Err(RegistryError::no_subject(scope));
    }
    let is_affected = |other: &&str| *other == scope || is_recursive && subject::split(other).0 == scope;
    let changes =
        catalog.scopes_with_mode().filter(is_affected).map(|it| Change::Remove(Key::Mode(it.to_owned())));
    Ok((changes.collect(), catalog.own_mode(scope).or_else(|| scope.is_empty().then(|| catalog.mode(scope)))))
}

pub(crate) fn delete_context(catalog: &Catalog, context: &str) -> Decision<()> {
    if catalog.subjects_in(context).next().is_some() {
        let name = subject::context_name(context);
        return Err(RegistryError::new(42211, format!("The specified context '{name}' is not empty.")));
    }
    let change =
        catalog.has_context_record(context).then(|| Change::Remove(Key::Context(context.to_owned())));
    Ok((change.into_iter().collect(), ()))
}
