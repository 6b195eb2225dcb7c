//! The state of the registry in memory. It is a function of the records of `_schemas`, and performs no I/O.

mod apply;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use protocol::CollectMap;
use schemas::Guid;
use schemas::compatibility::Level;

use crate::RegistryError;
use crate::content::{Content, StoredSchema};
use crate::records::{Change, Key};
use crate::settings::{Config, Mode};
use crate::subject::{self, GLOBAL_CONTEXT};

/// A subject and the number of one of its versions.
pub(crate) type Place = (Arc<str>, i32);

#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) number: i32,
    pub(crate) is_deleted: bool,
    /// The timestamp of its latest record.
    pub(crate) time_ms: i64,
    pub(crate) schema: Arc<StoredSchema>,
}

impl PartialEq for Version {
    fn eq(&self, other: &Version) -> bool {
        (self.number, self.is_deleted) == (other.number, other.is_deleted)
            && Arc::ptr_eq(&self.schema, &other.schema)
    }
}

/// A version in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wanted {
    Latest,
    Number(i32),
}

#[derive(Debug, Default)]
struct Context {
    schemas: BTreeMap<i32, Arc<StoredSchema>>,
    guids: BTreeSet<(Guid, i32)>,
    /// The versions that have each id.
    uses: BTreeSet<(i32, Place)>,
    max_id: i32,
    has_record: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Catalog {
    contexts: BTreeMap<Arc<str>, Context>,
    /// The versions of a subject are sorted, and never empty.
    subjects: BTreeMap<Arc<str>, Vec<Version>>,
    configs: BTreeMap<String, Config>,
    modes: BTreeMap<String, Mode>,
    /// A version, and a version that has a reference to it.
    referrers: BTreeSet<(Place, Place)>,
    other_spellings: BTreeSet<(Key, Vec<u8>)>,
    size_bytes: u64,
    default_level: Level,
    /// New schemas get higher ids in every context.
    pub(crate) id_floor: i32,
}

impl Catalog {
    pub(crate) fn new(default_level: Level) -> Catalog {
        Catalog { default_level, ..Catalog::default() }
    }

    /// An estimate of the catalog's memory.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    pub(crate) fn schema_count(&self) -> usize {
        self.contexts.values().map(|context| context.schemas.len()).sum()
    }

    pub(crate) fn subjects(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &[Version])> {
        self.subjects.iter().map(|(name, versions)| (name, versions.as_slice()))
    }

    /// The subject with this name, or all subjects of this context.
    pub(crate) fn subjects_in<'a>(
        &'a self,
        scope: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a [Version])> {
        let (context, name) = subject::split(scope);
        let start = if scope == GLOBAL_CONTEXT { "" } else { scope };
        let from_start = self.subjects.range::<str, _>((Bound::Included(start), Bound::Unbounded));
        from_start
            .take_while(
                move |(subject, _)| {
                    if name.is_empty() { subject.starts_with(start) } else { &***subject == scope }
                },
            )
            .filter(move |(subject, _)| scope == GLOBAL_CONTEXT || subject::split(subject).0 == context)
            .map(|(name, versions)| (name, versions.as_slice()))
    }

    /// Oldest first, with soft-deleted ones.
    pub(crate) fn versions(&self, subject: &str) -> &[Version] {
        self.subjects.get(subject).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn version(
        &self,
        subject: &str,
        wanted: Wanted,
        with_deleted: bool,
    ) -> Result<&Version, RegistryError> {
        let versions = self.versions(subject);
        let is_visible = |version: &&Version| with_deleted || !version.is_deleted;
        let latest = versions.iter().rfind(is_visible).ok_or_else(|| RegistryError::no_subject(subject))?;
        let Wanted::Number(number) = wanted else { return Ok(latest) };
        let found =
            versions.binary_search_by_key(&number, |version| version.number).ok().map(|at| &versions[at]);
        found.filter(is_visible).ok_or_else(|| RegistryError::no_version(number))
    }

    /// The default context comes first.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let exists = |context: &Context| context.has_record || !context.schemas.is_empty();
        let others = self.contexts.iter().filter(move |(name, context)| !name.is_empty() && exists(context));
        [""].into_iter().chain(others.map(|(name, _)| &**name))
    }

    pub(crate) fn has_context_record(&self, context: &str) -> bool {
        self.contexts.get(context).is_some_and(|context| context.has_record)
    }

    /// The subjects in which a read looks for `subject`. A name without a context also matches in other contexts.
    pub(crate) fn search_path<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = String> {
        let count = if subject::split(subject).0.is_empty() { usize::MAX } else { 1 };
        self.contexts().take(count).map(move |context| subject::qualify(context, subject))
    }

    pub(crate) fn schema(&self, context: &str, id: i32) -> Option<&Arc<StoredSchema>> {
        self.contexts.get(context)?.schemas.get(&id)
    }

    pub(crate) fn with_guid<'a>(
        &'a self,
        context: &str,
        guid: Guid,
    ) -> impl Iterator<Item = &'a Arc<StoredSchema>> + use<'a> {
        self.contexts.get(context).into_iter().flat_map(move |context| {
            let ids = context.guids.range((guid, i32::MIN)..=(guid, i32::MAX));
            ids.filter_map(|(_, id)| context.schemas.get(id))
        })
    }

    pub(crate) fn with_content(&self, context: &str, content: &Content) -> Option<&Arc<StoredSchema>> {
        self.with_guid(context, content.guid).find(|schema| schema.content.is_same(content))
    }

    pub(crate) fn max_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |context| context.max_id)
    }

    /// By the names of the contexts.
    pub(crate) fn max_ids(&self) -> BTreeMap<String, i32> {
        let used = self.contexts.iter().filter(|(_, context)| context.max_id > 0);
        used.map(|(name, context)| (subject::context_name(name).to_owned(), context.max_id)).collect_map()
    }

    /// The versions that have this schema, sorted by subject.
    pub(crate) fn uses(&self, schema: &StoredSchema) -> impl Iterator<Item = &Place> {
        self.uses_from(schema, Arc::clone(&schema.context))
    }

    /// The newest version of the subject that has this schema.
    pub(crate) fn version_with(&self, subject: &str, schema: &StoredSchema) -> Option<&Version> {
        let (name, _) = self.subjects.get_key_value(subject)?;
        let (_, number) =
            self.uses_from(schema, Arc::clone(name)).take_while(|(other, _)| other == name).last()?;
        self.version(subject, Wanted::Number(*number), true).ok()
    }

    fn uses_from(&self, schema: &StoredSchema, subject: Arc<str>) -> impl Iterator<Item = &Place> {
        let id = schema.id;
        let uses = self.contexts.get(&schema.context).map(|context| &context.uses);
        let from_start = uses.map(|uses| uses.range((id, (subject, i32::MIN))..)).into_iter().flatten();
        from_start.take_while(move |(other, _)| *other == id).map(|(_, place)| place)
    }

    /// The versions that have a reference to this one, with soft-deleted ones.
    pub(crate) fn referrers(
        &self,
        subject: &str,
        number: i32,
    ) -> impl Iterator<Item = (&Arc<str>, &Version)> {
        let target: Place = (subject.into(), number);
        let from_start = self.referrers.range((target.clone(), ("".into(), i32::MIN))..);
        from_start.take_while(move |(other, _)| *other == target).filter_map(|(_, (subject, number))| {
            Some((subject, self.version(subject, Wanted::Number(*number), true).ok()?))
        })
    }

    /// Whether a selected subject references this version, directly or through other versions.
    pub(crate) fn is_needed_by(
        &self,
        subject: &str,
        number: i32,
        is_selected: impl Fn(&str) -> bool,
    ) -> bool {
        let mut visited = BTreeSet::new();
        let mut pending = vec![(subject, number)];
        while let Some((subject, number)) = pending.pop() {
            for (referrer, version) in self.referrers(subject, number) {
                if is_selected(referrer) {
                    return true;
                }
                if visited.insert((referrer, version.number)) {
                    pending.push((&**referrer, version.number));
                }
            }
        }
        false
    }

    pub(crate) fn own_config(&self, scope: &str) -> Option<&Config> {
        self.configs.get(scope)
    }

    /// The config that applies, by the rules of Confluent's registry. A scope with its own config takes only some options
    /// from the default context. Any other scope has the config of its context, or else the global one.
    pub(crate) fn config(&self, scope: &str) -> Config {
        let config = match self.own_config(scope) {
            Some(own) => self.own_config("").into_iter().fold(own.clone(), Config::or_options),
            None => {
                let wider = self.own_config(subject::split(scope).0).or(self.own_config(GLOBAL_CONTEXT));
                let mut config = wider.cloned().unwrap_or_default();
                config.alias = None;
                config
            }
        };
        // Unlike in Confluent's registry, setting an option does not change the level.
        let wider = [subject::split(scope).0, GLOBAL_CONTEXT];
        let level = wider.into_iter().find_map(|it| self.own_config(it)?.own_level());
        config.or_level(level.unwrap_or(self.default_level))
    }

    /// Keeps the meaning of a config from Confluent's registry, in which a missing level is the default one.
    pub(crate) fn complete_foreign(&self, change: &mut Change) {
        if let Change::Config(_, config) = change {
            **config = std::mem::take(&mut **config).or_level(self.default_level);
        }
    }

    /// The subject for which this name stands.
    pub(crate) fn resolve_alias(&self, subject: String) -> String {
        match self.own_config(&subject).and_then(|config| config.alias.as_deref()) {
            Some(alias) if !alias.is_empty() => subject::qualify(subject::split(&subject).0, alias),
            _ => subject,
        }
    }

    /// The names that stand for another subject.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = &String> {
        let has_alias = |config: &Config| config.alias.as_deref().is_some_and(|alias| !alias.is_empty());
        self.configs.iter().filter(move |(_, config)| has_alias(config)).map(|(name, _)| name)
    }

    pub(crate) fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.modes.get(scope).copied()
    }

    pub(crate) fn scopes_with_mode(&self) -> impl Iterator<Item = &str> {
        self.modes.keys().map(String::as_str)
    }

    pub(crate) fn mode(&self, scope: &str) -> Mode {
        let modes = [scope, subject::split(scope).0, GLOBAL_CONTEXT].map(|scope| self.own_mode(scope));
        let overriding = modes.into_iter().flatten().find(|mode| *mode == Mode::ReadOnlyOverride);
        overriding.or(modes.into_iter().flatten().next()).unwrap_or_default()
    }

    /// The bytes under which other registries have stored this key.
    pub(crate) fn other_spellings<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = &'a [u8]> {
        let from_start = self.other_spellings.range((key.clone(), Vec::new())..);
        from_start.take_while(move |(other, _)| other == key).map(|(_, bytes)| bytes.as_slice())
    }
}
