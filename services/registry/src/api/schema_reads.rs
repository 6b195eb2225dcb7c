//! Reads a schema by its id or GUID. An id never gets another schema, so a known one is served from memory.

use std::sync::Arc;

use schemas::Guid;
use schemas::framing::SchemaId;
use serde_json::json;

use super::audience::Audience;
use super::reply::SchemaJson;
use super::{Call, Outcome, Reply};
use crate::catalog::{Catalog, Version, Wanted};
use crate::registry::with_id;
use crate::{RegistryError, StoredSchema, subject};

/// A readable version that has the schema.
struct Found {
    version: Version,
    /// Set if the version is in the subject of the request.
    subject: Option<String>,
}

impl Found {
    fn json(&self, audience: Audience) -> SchemaJson<'_> {
        let json = SchemaJson::of(&self.version.schema.content);
        if audience == Audience::Tolerant { json.with_state(&self.version) } else { json }
    }
}

pub(super) async fn by_id(call: &Call, id: &str, only_text: bool) -> Outcome {
    let found = find_readable(call, parse_id(id)?).await?;
    let mut json = found.json(call.request.audience);
    if found.subject.is_some() && call.request.audience != Audience::OldJava {
        json.subject = found.subject.as_deref();
        json.version = Some(found.version.number);
    }
    if call.request.flag("fetchMaxId") {
        json.max_id = Some(call.read(|catalog| Ok(catalog.max_id(&found.version.schema.context))).await?);
    }
    call.reply_with_schema(&found.version.schema, json, only_text).await
}

pub(super) async fn by_guid(call: &Call, guid: &str) -> Outcome {
    let found = find_readable(call, parse_guid(guid)?).await?;
    call.reply_with_schema(&found.version.schema, found.json(call.request.audience), false).await
}

/// The subjects or the versions that have an id.
pub(super) async fn uses(call: &Call, id: &str, with_versions: bool) -> Outcome {
    let id = parse_id(id)?;
    call.scan(move |call, catalog| {
        let schema = find(call, catalog, id)?.ok_or_else(|| call.permissions.deny_schema(id))?.version.schema;
        let with_deleted = call.request.flag("deleted");
        let mut uses: Vec<_> = catalog.uses(&schema).collect();
        uses.retain(|(subject, number)| {
            call.permissions.may_read(subject)
                && catalog.version(subject, Wanted::Number(*number), with_deleted).is_ok()
        });
        uses.dedup_by(|next, previous| !with_versions && next.0 == previous.0);
        let item = |(subject, version): &(Arc<str>, i32)| match with_versions {
            true => json!({"subject": subject, "version": version}),
            false => json!(subject),
        };
        Ok(Reply::json(&call.request.page(uses.into_iter().map(item))?))
    })
    .await
}

pub(super) async fn ids_of_guid(call: &Call, guid: &str) -> Outcome {
    let id = parse_guid(guid)?;
    call.scan(move |call, catalog| {
        find(call, catalog, id)?.ok_or_else(|| call.permissions.deny_schema(id))?;
        let schemas = catalog.contexts().flat_map(|context| with_id(catalog, context, id));
        let item = |schema: &Arc<StoredSchema>| json!({"context": subject::context_name(&schema.context), "id": schema.id});
        Ok(Reply::json(&schemas.filter(|schema| readable_use(call, catalog, schema).is_some()).map(item).collect::<Vec<_>>()))
    })
    .await
}

fn parse_id(text: &str) -> Result<SchemaId, RegistryError> {
    text.parse().map(SchemaId::Number).map_err(|_| RegistryError::no_schema(text))
}

fn parse_guid(text: &str) -> Result<SchemaId, RegistryError> {
    Guid::parse(text).map(SchemaId::Guid).ok_or_else(|| RegistryError::no_schema(text))
}

async fn find_readable(call: &Call, id: SchemaId) -> Result<Found, RegistryError> {
    // With a subject, a context that has just got the id takes precedence over the default context.
    let is_final = |found: &Found, catalog: &Catalog| {
        found.subject.is_some()
            || hint(call).is_empty()
            || catalog.contexts().nth(1).is_none()
            || !found.version.schema.context.is_empty()
    };
    if let Ok(Some(found)) =
        call.read_now(|catalog| Ok(find(call, catalog, id)?.filter(|it| is_final(it, catalog))))
    {
        return Ok(found);
    }
    Box::pin(call.read(|catalog| find(call, catalog, id)))
        .await?
        .ok_or_else(|| call.permissions.deny_schema(id))
}

/// The subject or the context in which to look for an id.
fn hint(call: &Call) -> String {
    call.request.subject(call.request.parameter("subject").unwrap_or_default())
}

/// Prefers a context in which the hinted subject has the id. None if the user may read no subject that has it.
fn find(call: &Call, catalog: &Catalog, id: SchemaId) -> Result<Option<Found>, RegistryError> {
    let hint = catalog.resolve_alias(hint(call));
    let (context, name) = subject::split(&hint);
    if !name.is_empty() && call.permissions.may_read(&hint) {
        for subject in catalog.search_path(&hint) {
            let mut schemas = with_id(catalog, subject::split(&subject).0, id);
            if let Some(version) = schemas.find_map(|schema| catalog.version_with(&subject, schema)) {
                return Ok(Some(Found { version: version.clone(), subject: Some(subject) }));
            }
        }
    }
    let others = catalog.contexts().take(if matches!(id, SchemaId::Guid(_)) { usize::MAX } else { 0 });
    let mut schemas =
        [context].into_iter().chain(others).flat_map(|context| with_id(catalog, context, id)).peekable();
    schemas.peek().ok_or_else(|| RegistryError::no_schema(id))?;
    let readable = schemas.find_map(|schema| readable_use(call, catalog, schema));
    Ok(readable.map(|version| Found { version: version.clone(), subject: None }))
}

fn readable_use<'a>(call: &Call, catalog: &'a Catalog, schema: &StoredSchema) -> Option<&'a Version> {
    let (subject, number) = catalog
        .uses(schema)
        .find(|(subject, number)| call.permissions.may_read_version(catalog, subject, *number))?;
    catalog.version(subject, Wanted::Number(*number), true).ok()
}
