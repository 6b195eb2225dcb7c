//! Parses schemas together with their references.

use std::collections::BTreeSet;
use std::sync::Arc;

use host::{Clock, Instant};
use schemas::limits::{REFERENCES_MAX, SCHEMA_WITH_REFERENCES_BYTES_MAX};
use schemas::{Format, Origin, Schema, SchemaError};

use crate::cache::ParsedCache;
use crate::catalog::Wanted;
use crate::content::{Reference, StoredSchema};
use crate::topic::SharedState;
use crate::{RegistryError, subject};

/// The memory of the smallest schema in a cache.
const ENTRY_BYTES: usize = 2 << 10;
/// A short text counts as this long, because its compiled patterns can be large.
const TEXT_BYTES_MIN: usize = 16 << 10;

/// For one job on a worker. It locks the catalog only to find a reference.
pub(crate) struct Parser {
    pub(crate) state: SharedState,
    pub(crate) cache: Arc<ParsedCache>,
    pub(crate) clock: Clock,
    /// A subject may have any number of versions, so the limits of one comparison do not bound a job.
    pub(crate) deadline: Instant,
}

/// The transitive references of a schema, with dependencies first.
#[derive(Default)]
struct Resolved {
    names: BTreeSet<String>,
    texts: Vec<schemas::Reference>,
    size_bytes: usize,
}

impl Parser {
    pub(crate) fn stored(&self, stored: &Arc<StoredSchema>) -> Result<Arc<Schema>, RegistryError> {
        if self.clock.now() > self.deadline {
            return Err(RegistryError::timed_out("comparing the versions of the subject takes too long"));
        }
        if let Some(parsed) = self.cache.get(stored) {
            return Ok(parsed);
        }
        let (parsed, text_bytes) = self.parse_stored(stored)?;
        Ok(self.cache.insert(stored, parsed, text_bytes.max(TEXT_BYTES_MIN)))
    }

    /// Like `stored`, but the result can only check payloads, and is kept in `cache`.
    pub(crate) fn for_checks(
        &self,
        stored: &Arc<StoredSchema>,
        cache: &ParsedCache,
    ) -> Result<Arc<Schema>, RegistryError> {
        if let Some(parsed) = cache.get(stored) {
            return Ok(parsed);
        }
        let (mut parsed, _) = self.parse_stored(stored)?;
        let size_bytes = parsed.shrink_to_checks();
        Ok(cache.insert(stored, parsed, ENTRY_BYTES + size_bytes))
    }

    fn parse_stored(&self, stored: &StoredSchema) -> Result<(Schema, usize), RegistryError> {
        let references = &stored.content.extras().references;
        self.parse(stored.format(), stored.text(), (&stored.context, references), Origin::Stored)
    }

    /// Also returns the size of all texts.
    pub(crate) fn parse(
        &self,
        format: Format,
        text: &str,
        (context, references): (&str, &[Reference]),
        origin: Origin,
    ) -> Result<(Schema, usize), RegistryError> {
        let mut resolved = Resolved::default();
        self.resolve(context, references, &mut resolved)?;
        let schema = Schema::parse(format, text, &resolved.texts, origin).map_err(|error| match error {
            SchemaError::Limit { what: "bytes", .. } => RegistryError::too_large(error),
            _ => RegistryError::invalid_schema(error),
        })?;
        Ok((schema, text.len() + resolved.size_bytes))
    }

    /// Visits each name once, which also ends a cycle.
    fn resolve(
        &self,
        context: &str,
        references: &[Reference],
        resolved: &mut Resolved,
    ) -> Result<(), RegistryError> {
        for reference in references {
            if resolved.names.contains(&reference.name) {
                continue;
            }
            resolved.names.insert(reference.name.clone());
            let subject = subject::qualify(context, &reference.subject);
            let wanted =
                if reference.version == -1 { Wanted::Latest } else { Wanted::Number(reference.version) };
            let found =
                self.state.read().catalog.version(&subject, wanted, true).map(|it| Arc::clone(&it.schema));
            let schema = found.map_err(|_| no_reference(reference))?;
            resolved.size_bytes += schema.text().len();
            if resolved.names.len() > REFERENCES_MAX || resolved.size_bytes > SCHEMA_WITH_REFERENCES_BYTES_MAX
            {
                return Err(RegistryError::invalid_schema(format!(
                    "it has more than {REFERENCES_MAX} references, or they have more than {SCHEMA_WITH_REFERENCES_BYTES_MAX} bytes"
                )));
            }
            self.resolve(&schema.context, &schema.content.extras().references, resolved)?;
            resolved
                .texts
                .push(schemas::Reference { name: reference.name.clone(), text: schema.text().to_owned() });
        }
        Ok(())
    }
}

pub(crate) fn no_reference(Reference { subject, version, .. }: &Reference) -> RegistryError {
    RegistryError::invalid_schema(format!(
        "No schema reference found for subject {subject:?} and version {version}"
    ))
}
