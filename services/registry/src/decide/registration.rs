//! Registers a schema in two steps. `prepare` parses and compares it, which may take long. `decide` gives it an id.

use schemas::Origin;

use super::matching::{Basis, Candidate, Submission};
use super::{Decision, check_room, compatibility};
use crate::catalog::{Catalog, Version, Wanted};
use crate::content::Content;
use crate::contract::VERSION_PROPERTY;
use crate::parser::{Parser, no_reference};
use crate::records::{Change, Key};
use crate::settings::Mode;
use crate::{RegistryError, subject};

/// A version that the subject has, or will get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Registered {
    pub(crate) id: i32,
    pub(crate) version: i32,
    pub(crate) content: Content,
}

pub(crate) enum Prepared {
    Exists(Registered),
    /// It is valid as long as the basis is unchanged. Only an import has an id.
    New {
        id: Option<i32>,
        version: i32,
        content: Content,
    },
}

pub(crate) fn prepare(
    parser: &Parser,
    basis: &Basis,
    submission: &Submission,
) -> Result<Prepared, RegistryError> {
    if submission.text.trim().is_empty() {
        return prepare_new_contract(parser, basis, submission);
    }
    // Some clients send 0 for no id.
    let id = submission.id.filter(|id| *id > 0 || basis.mode == Mode::Import);
    let version = submission.version.filter(|version| *version > 0);
    let is_strict = id.is_none() && basis.config.validate_new_schemas != Some(false);
    let strict = is_strict.then(|| Candidate::parse(parser, basis, submission, Origin::New));
    // A producer may keep registering a schema that an older registry has accepted.
    let (candidate, refusal) = match strict {
        Some(Ok(candidate)) => (candidate, None),
        Some(Err(error)) if basis.versions.is_empty() => return Err(error),
        other => (Candidate::parse(parser, basis, submission, Origin::Stored)?, other.and_then(Result::err)),
    };
    let oldest =
        basis.live().next_back().filter(|_| submission.version == Some(-1)).map_or(i32::MIN, |it| it.number);
    let is_wanted = |it: &&Version| {
        it.number >= oldest
            && id.is_none_or(|id| id == it.schema.id)
            // Without an id, a version number requests a new version.
            && version.is_none_or(|number| id.is_some() && number == it.number)
    };
    if let Some(found) = candidate.find(parser, basis, submission, basis.live().filter(is_wanted))? {
        let content = found.schema.content.clone();
        return Ok(Prepared::Exists(Registered { id: found.schema.id, version: found.number, content }));
    }
    check_mode(basis, id)?;
    if let Some(error) = refusal {
        return Err(error);
    }
    match id {
        Some(_) => {
            let version = version.map_or_else(|| next_version(basis), Ok)?;
            Ok(Prepared::New { id, version, content: candidate.content })
        }
        None => prepare_next_version(parser, basis, submission, &candidate),
    }
}

/// A request without a text changes only the metadata or the rules of the latest version.
fn prepare_new_contract(
    parser: &Parser,
    basis: &Basis,
    submission: &Submission,
) -> Result<Prepared, RegistryError> {
    let has_contract = submission.extras.has_contract();
    let latest = basis.live().next_back().filter(|it| has_contract && !it.schema.text().trim().is_empty());
    let content = &latest.ok_or_else(|| RegistryError::new(42201, "Empty schema"))?.schema.content;
    let mut filled =
        Submission { format: content.format, text: content.text.to_string(), ..submission.clone() };
    filled.extras.references.clone_from(&content.extras().references);
    let referenced = Basis::of(&parser.state.read().catalog, &basis.subject, &filled).referenced;
    let subject = basis.subject.clone();
    let config = basis.config.clone();
    let versions = basis.versions.clone();
    prepare(parser, &Basis { subject, mode: basis.mode, config, versions, referenced }, &filled)
}

fn check_mode(basis: &Basis, id: Option<i32>) -> Result<(), RegistryError> {
    basis.mode.check_writable(&basis.subject)?;
    let needed = match (id, basis.mode) {
        (Some(_), Mode::ReadWrite) => "import",
        (None, Mode::Import) => "read-write",
        _ => return Ok(()),
    };
    Err(RegistryError::not_permitted(format!("Subject {} is not in {needed} mode", basis.subject)))
}

fn next_version(basis: &Basis) -> Result<i32, RegistryError> {
    let next = basis.versions.last().map_or(0, |last| last.number.max(0)).checked_add(1);
    next.ok_or_else(|| {
        RegistryError::not_permitted(format!("Subject {} has reached the highest version", basis.subject))
    })
}

fn prepare_next_version(
    parser: &Parser,
    basis: &Basis,
    submission: &Submission,
    candidate: &Candidate,
) -> Result<Prepared, RegistryError> {
    let mut references = submission.extras.references.iter().zip(&basis.referenced);
    if let Some((reference, _)) = references.find(|(_, found)| found.as_ref().is_some_and(|it| it.is_deleted))
    {
        return Err(no_reference(reference));
    }
    let version = next_version(basis)?;
    if submission.version.is_some_and(|wanted| wanted > 0 && wanted != version) {
        return Err(RegistryError::invalid_schema("Version is not one more than previous version"));
    }
    let mut extras = basis.inherit(candidate.content.extras());
    if submission.version.is_some()
        || extras.metadata.as_ref().is_some_and(|it| it.properties.contains_key(VERSION_PROPERTY))
    {
        extras
            .metadata
            .get_or_insert_default()
            .properties
            .insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }
    let violations = match submission.is_forced {
        true => Vec::new(),
        false => {
            compatibility::violations(parser, &basis.config, (&candidate.parsed, &extras), basis.live())?
        }
    };
    if !violations.is_empty() {
        return Err(RegistryError::new(
            409,
            format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{}\", details: [{}]",
                basis.subject,
                violations.join(", ")
            ),
        ));
    }
    let content = Content::new(candidate.content.format, &candidate.content.text, extras);
    Ok(Prepared::New { id: None, version, content })
}

pub(crate) fn decide(catalog: &Catalog, subject: &str, prepared: &Prepared) -> Decision<Registered> {
    let (id, version, content) = match prepared {
        Prepared::Exists(registered) => return Ok((Vec::new(), registered.clone())),
        Prepared::New { id, version, content } => (*id, *version, content),
    };
    check_room(catalog)?;
    let context = subject::split(subject).0;
    let mut changes = Vec::new();
    if !context.is_empty() && !catalog.has_context_record(context) {
        changes.push(Change::Context(context.to_owned()));
    }
    let new_id = match id {
        Some(id) => check_import(catalog, (subject, version), id, content).map(|()| id)?,
        None => {
            let known = catalog.with_content(context, content).map(|schema| schema.id);
            let id = known.or(catalog.max_id(context).max(catalog.id_floor).checked_add(1));
            id.ok_or_else(|| RegistryError::not_permitted("The context has reached the highest schema id"))?
        }
    };
    let subject = subject.to_owned();
    let content = content.clone();
    changes.push(Change::Schema {
        subject: subject.clone(),
        version,
        id: new_id,
        is_deleted: false,
        content: content.clone(),
    });
    // The new version replaces soft-deleted ones with the same id. An import copies a subject as it is.
    for old in catalog
        .versions(&subject)
        .iter()
        .filter(|old| id.is_none() && old.is_deleted && old.schema.id == new_id)
    {
        if catalog.referrers(&subject, old.number).next().is_none() {
            changes.push(Change::Remove(Key::Schema(subject.clone(), old.number)));
        }
    }
    Ok((changes, Registered { id: new_id, version, content }))
}

fn check_import(
    catalog: &Catalog,
    (subject, version): (&str, i32),
    id: i32,
    content: &Content,
) -> Result<(), RegistryError> {
    if catalog.schema(subject::split(subject).0, id).is_some_and(|known| !known.content.is_same(content)) {
        return Err(RegistryError::not_permitted(format!(
            "Overwrite new schema with id {id} is not permitted."
        )));
    }
    match catalog.version(subject, Wanted::Number(version), true) {
        Ok(known) if known.schema.id != id => Err(RegistryError::not_permitted(format!(
            "Version {version} of subject {subject} already has the schema id {}",
            known.schema.id
        ))),
        _ => Ok(()),
    }
}
