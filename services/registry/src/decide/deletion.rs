//! Deletes versions and subjects. A soft deletion hides a version, and keeps its id readable.

use super::Decision;
use crate::RegistryError;
use crate::catalog::{Catalog, Place, Wanted};
use crate::records::{Change, Key};

pub(crate) fn delete_version(
    catalog: &Catalog,
    subject: &str,
    wanted: Wanted,
    is_permanent: bool,
) -> Decision<i32> {
    let live = catalog.version(subject, wanted, false).ok().filter(|_| !is_permanent);
    let version = live.map_or_else(|| catalog.version(subject, wanted, true), Ok)?;
    let number = version.number;
    if version.is_deleted && !is_permanent {
        let advice = "Set permanent=true to delete permanently";
        return Err(RegistryError::new(
            40406,
            format!("Subject '{subject}' Version {number} was soft deleted.{advice}"),
        ));
    }
    catalog.mode(subject).check_writable(subject)?;
    if catalog.referrers(subject, number).any(|(_, referrer)| is_permanent || !referrer.is_deleted) {
        return Err(referenced(subject, number));
    }
    if !is_permanent {
        let (id, content) = (version.schema.id, version.schema.content.clone());
        let change =
            Change::Schema { subject: subject.to_owned(), version: number, id, is_deleted: true, content };
        return Ok((vec![change], number));
    }
    if !version.is_deleted {
        let why = "was not deleted first before being permanently deleted";
        return Err(RegistryError::new(40407, format!("Subject '{subject}' Version {number} {why}")));
    }
    let mut changes = remove(catalog, &[(subject.into(), number)]);
    if catalog.versions(subject).len() == 1 {
        changes.extend(remove_settings(catalog, subject));
    }
    Ok((changes, number))
}

pub(crate) fn delete_subject(catalog: &Catalog, subject: &str, is_permanent: bool) -> Decision<Vec<i32>> {
    let last = catalog.version(subject, Wanted::Latest, true)?.number;
    let affected = catalog.versions(subject).iter().filter(|version| is_permanent || !version.is_deleted);
    let numbers: Vec<i32> = affected.map(|version| version.number).collect();
    if numbers.is_empty() {
        let advice = "Set permanent=true to delete permanently";
        return Err(RegistryError::new(40404, format!("Subject '{subject}' was soft deleted.{advice}")));
    }
    catalog.mode(subject).check_writable(subject)?;
    for number in &numbers {
        let mut others = catalog.referrers(subject, *number).filter(|(other, _)| ***other != *subject);
        if others.any(|(_, referrer)| is_permanent || !referrer.is_deleted) {
            return Err(referenced(subject, *number));
        }
    }
    if !is_permanent {
        // Compaction keeps only the last such record, so it must also cover versions that are already deleted.
        return Ok((vec![Change::DeleteSubject(subject.to_owned(), last)], numbers));
    }
    if catalog.version(subject, Wanted::Latest, false).is_ok() {
        let why = "was not deleted first before being permanently deleted";
        return Err(RegistryError::new(40405, format!("Subject '{subject}' {why}")));
    }
    let mut changes = remove(catalog, &catalog.deleted_in(subject));
    changes.extend(remove_settings(catalog, subject));
    Ok((changes, numbers))
}

/// Removes versions permanently, and keeps their ids from being used again.
pub(super) fn remove(catalog: &Catalog, places: &[Place]) -> Vec<Change> {
    let tombstones = places
        .iter()
        .rev()
        .map(|(subject, number)| Change::Remove(Key::Schema(subject.to_string(), *number)));
    [Change::MaxIds(catalog.max_ids())].into_iter().chain(tombstones).collect()
}

fn remove_settings(catalog: &Catalog, subject: &str) -> impl Iterator<Item = Change> {
    let config = catalog.own_config(subject).map(|_| Key::Config(subject.to_owned()));
    let mode = catalog.own_mode(subject).map(|_| Key::Mode(subject.to_owned()));
    config.into_iter().chain(mode).map(Change::Remove)
}

pub(super) fn referenced(subject: &str, version: i32) -> RegistryError {
    let key = format!("{{magic=1,keytype=SCHEMA,subject={subject},version={version}}}");
    RegistryError::new(42206, format!("One or more references exist to the schema {key}."))
}
