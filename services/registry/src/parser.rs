//! Parses schemas together with their references, and keeps the recently used ones.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use host::{Clock, Instant, Mutex};
use schemas::limits::{REFERENCES_MAX, SCHEMA_WITH_REFERENCES_BYTES_MAX};
use schemas::{Format, Origin, Schema, SchemaError};

use crate::catalog::Wanted;
use crate::content::{Reference, StoredSchema};
use crate::topic::SharedState;
use crate::{RegistryError, subject};

const CACHED_SCHEMAS_MAX: usize = 256;
/// The size of the cached schemas' texts. The newest schema stays even if it is larger.
const CACHED_TEXT_BYTES_MAX: usize = 4 << 20;

struct Cached {
    stored: Arc<StoredSchema>,
    parsed: Arc<Schema>,
    text_bytes: usize,
}

/// The most recently used schema comes first.
#[derive(Default)]
pub(crate) struct ParsedCache(Mutex<VecDeque<Cached>>);

impl ParsedCache {
    pub(crate) fn get(&self, stored: &Arc<StoredSchema>) -> Option<Arc<Schema>> {
        let mut entries = self.0.lock_anyway();
        let at = entries.iter().position(|entry| Arc::ptr_eq(&entry.stored, stored))?;
        let entry = entries.remove(at)?;
        let parsed = Arc::clone(&entry.parsed);
        entries.push_front(entry);
        Some(parsed)
    }

    fn insert(&self, entry: Cached) {
        let mut entries = self.0.lock_anyway();
        entries.push_front(entry);
        let mut total = 0;
        let fitting = entries.iter().take(CACHED_SCHEMAS_MAX).take_while(|entry| {
            total += entry.text_bytes;
            total <= CACHED_TEXT_BYTES_MAX
        });
        let count = fitting.count().max(1);
        let evicted = entries.split_off(count);
        // Freeing a large schema takes long, and threads that serve clients use this lock.
        drop(entries);
        drop(evicted);
    }
}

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
        let references = &stored.content.extras().references;
        let (parsed, text_bytes) =
            self.parse(stored.format(), stored.text(), (&stored.context, references), Origin::Stored)?;
        let parsed = Arc::new(parsed);
        self.cache.insert(Cached { stored: Arc::clone(stored), parsed: Arc::clone(&parsed), text_bytes });
        Ok(parsed)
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
