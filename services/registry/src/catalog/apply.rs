//! Applies the records of `_schemas` to the catalog.

use std::sync::Arc;

use super::{Catalog, Context, Place, Version};
use crate::content::{Content, StoredSchema};
use crate::records::{Change, Decoded, Key};
use crate::subject;

/// The memory of the indexes for one version, besides the name of its subject.
const VERSION_BYTES: u64 = 400;

impl Catalog {
    pub(crate) fn apply(&mut self, Decoded { change, other_spelling }: Decoded, time_ms: i64) {
        match other_spelling {
            Some(spelling) if matches!(change, Change::Remove(_)) => {
                _ = self.other_spellings.remove(&spelling)
            }
            Some(spelling) => _ = self.other_spellings.insert(spelling),
            None => {}
        }
        match change {
            Change::Schema { subject, version, id, is_deleted, content } => {
                self.put_version(&subject, version, id, is_deleted, content, time_ms);
            }
            Change::Remove(Key::Schema(subject, version)) => self.remove_version(&subject, version),
            Change::Config(scope, config) => {
                self.remove_config(&scope);
                self.size_bytes += config.size_bytes(&scope);
                self.configs.insert(scope, *config);
            }
            Change::Remove(Key::Config(scope)) => self.remove_config(&scope),
            Change::Mode(scope, mode) => _ = self.modes.insert(scope, mode),
            Change::Remove(Key::Mode(scope)) => _ = self.modes.remove(&scope),
            Change::DeleteSubject(subject, last) => {
                let versions = self.subjects.get_mut(subject.as_str()).into_iter().flatten();
                versions
                    .filter(|version| version.number <= last)
                    .for_each(|version| version.is_deleted = true);
            }
            Change::ClearSubject(scope) => {
                for (subject, number) in self.deleted_in(&scope).iter().rev() {
                    self.remove_version(subject, *number);
                }
            }
            Change::Context(context) => self.context_mut(&context).has_record = true,
            Change::Remove(Key::Context(context)) => self.context_mut(&context).has_record = false,
            Change::MaxIds(ids) => {
                for (name, id) in ids {
                    let context = self.context_mut(&subject::context_named(&name));
                    context.max_id = context.max_id.max(id);
                }
            }
            Change::Remove(Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Noop) => {}
        }
    }

    /// The soft-deleted versions of a subject or a context.
    pub(crate) fn deleted_in(&self, scope: &str) -> Vec<Place> {
        let mut places = Vec::new();
        for (subject, versions) in self.subjects_in(scope) {
            places.extend(
                versions.iter().filter(|it| it.is_deleted).map(|it| (Arc::clone(subject), it.number)),
            );
        }
        places
    }

    fn remove_config(&mut self, scope: &str) {
        self.size_bytes -= self.configs.remove(scope).map_or(0, |config| config.size_bytes(scope));
    }

    fn context_mut(&mut self, context: &str) -> &mut Context {
        if !self.contexts.contains_key(context) {
            self.contexts.insert(context.into(), Context::default());
        }
        self.contexts.get_mut(context).expect("it was just inserted")
    }

    /// Ignores a version that gives a used id another text, as Confluent's registry does.
    fn put_version(
        &mut self,
        subject: &str,
        number: i32,
        id: i32,
        is_deleted: bool,
        content: Content,
        time_ms: i64,
    ) {
        let context = subject::split(subject).0;
        if self.schema(context, id).is_some_and(|known| known.content.text != content.text) {
            return;
        }
        let versions = self.subjects.get_mut(subject).map_or(&mut [][..], Vec::as_mut_slice);
        if let Ok(at) = versions.binary_search_by_key(&number, |version| version.number) {
            if versions[at].schema.id == id && versions[at].schema.content.is_same(&content) {
                versions[at].is_deleted = is_deleted;
                versions[at].time_ms = time_ms;
                return;
            }
            self.remove_version(subject, number);
        }
        let schema = self.intern(context, id, content);
        let name =
            self.subjects.get_key_value(subject).map_or_else(|| subject.into(), |(name, _)| Arc::clone(name));
        let place = (Arc::clone(&name), number);
        self.referrers.extend(targets(&schema).map(|target| (target, place.clone())));
        self.context_mut(context).uses.insert((id, place));
        self.size_bytes += VERSION_BYTES + subject.len() as u64;
        let versions = self.subjects.entry(name).or_insert_with(|| Vec::with_capacity(1));
        let at = versions.partition_point(|version| version.number < number);
        versions.insert(at, Version { number, is_deleted, time_ms, schema });
    }

    fn intern(&mut self, context: &str, id: i32, content: Content) -> Arc<StoredSchema> {
        if let Some(known) = self.schema(context, id) {
            return Arc::clone(known);
        }
        self.size_bytes += u64::from(content.size_bytes);
        let name =
            self.contexts.get_key_value(context).map_or_else(|| context.into(), |(name, _)| Arc::clone(name));
        let schema =
            Arc::new(StoredSchema { id, context: Arc::clone(&name), content, fingerprint: 0.into() });
        let context = self.contexts.entry(name).or_default();
        context.max_id = context.max_id.max(id);
        context.guids.insert((schema.content.guid, id));
        context.schemas.insert(id, Arc::clone(&schema));
        schema
    }

    fn remove_version(&mut self, subject: &str, number: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Ok(at) = versions.binary_search_by_key(&number, |version| version.number) else { return };
        let schema = versions.remove(at).schema;
        if versions.is_empty() {
            self.subjects.remove(subject);
        }
        self.size_bytes -= VERSION_BYTES + subject.len() as u64;
        let place: Place = (subject.into(), number);
        for target in targets(&schema) {
            self.referrers.remove(&(target, place.clone()));
        }
        self.context_mut(&schema.context).uses.remove(&(schema.id, place));
        if self.uses(&schema).next().is_none() {
            self.size_bytes -= u64::from(schema.content.size_bytes);
            let context = self.context_mut(&schema.context);
            context.schemas.remove(&schema.id);
            context.guids.remove(&(schema.content.guid, schema.id));
        }
    }
}

/// The versions to which a schema has references.
fn targets(schema: &StoredSchema) -> impl Iterator<Item = Place> {
    let references = schema.content.extras().references.iter();
    references
        .map(|reference| (subject::qualify(&schema.context, &reference.subject).into(), reference.version))
}
