//! Compares two registries, and orders the changes that make the target contain the source.

use std::collections::{BTreeMap, BTreeSet};

use admin::registry::{Definition, context_prefix, qualified, unqualified};
use protocol::CollectMap;
use schemas::json::{self, Comments};
use schemas::{Guid, GuidReference};
use serde_json::Value;

use super::modes::IMPORT;
use super::snapshot::{Entry, GLOBAL_CONTEXT, Snapshot, has_alias};
use super::support;

type Key = (String, i32);

pub(super) struct Conflict {
    pub(super) subject: String,
    pub(super) version: Option<i32>,
    pub(super) reason: String,
}

#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The missing versions. Each refers only to earlier waves, and a wave is sorted by subject and version.
    pub(super) waves: Vec<Vec<&'a Entry>>,
    /// A version comes before those that it refers to.
    pub(super) deletions: Vec<&'a Entry>,
    /// By subject or context.
    pub(super) configs: Vec<(&'a str, Value)>,
    /// By subject or context.
    pub(super) modes: Vec<(&'a str, &'a str)>,
    /// The subjects that lose their mode while they change. `modes` gives it back.
    pub(super) unlocked: BTreeSet<&'a str>,
    /// By context, the highest id of the source, if its schema is permanently deleted.
    pub(super) reserved_ids: Vec<(&'a str, i32)>,
    /// The contexts from which a placeholder must be removed.
    pub(super) with_placeholder: Vec<&'a str>,
    pub(super) conflicts: Vec<Conflict>,
    pub(super) notes: Vec<String>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(source: &'a Snapshot, target: &Snapshot) -> Plan<'a> {
        let mut plan = Plan::default();
        let id = |entry: &Entry| (context_prefix(&entry.found.subject).to_owned(), entry.found.id);
        let mut owners: BTreeMap<Key, &Entry> =
            target.versions.values().map(|entry| (id(entry), entry)).collect_map();
        for wave in plan.order(source) {
            let mut missing = Vec::new();
            for entry in wave {
                let found = &entry.found;
                let owner = *owners.entry(id(entry)).or_insert(entry);
                let existing = target.versions.get(&(found.subject.clone(), found.version));
                if let Some(other) = existing.filter(|other| other.found.id != found.id) {
                    plan.conflict(
                        entry,
                        format!("its id is {} in the source and {} in the target", found.id, other.found.id),
                    );
                } else if !is_same(&owner.found.definition, &found.definition) {
                    plan.conflict(
                        entry,
                        format!("its id {} belongs to another schema, of {}", found.id, owner.name()),
                    );
                } else if existing.is_none() {
                    match support::obstacle(found) {
                        Some(reason) => plan.conflict(entry, reason),
                        None => missing.push(entry),
                    }
                }
                match (entry.is_deleted, existing.is_some_and(|other| other.is_deleted)) {
                    (true, false) => plan.deletions.push(entry),
                    (false, true) => {
                        plan.notes.push(format!("{} stays soft-deleted in the target", entry.name()))
                    }
                    _ => {}
                }
            }
            plan.waves.push(missing);
        }
        plan.deletions.reverse();
        let shared = target.subjects.difference(&source.subjects).map(|it| context_prefix(it)).collect();
        plan.add_configs(source, target, &shared);
        plan.add_modes(source, target, &shared);
        plan.add_reserved_ids(source, target);
        for what in &source.unavailable {
            plan.notes.push(format!("{what} were not copied, because the source does not report them"));
        }
        plan
    }

    /// All versions of the source in waves. The others are conflicts.
    fn order(&mut self, source: &'a Snapshot) -> Vec<Vec<&'a Entry>> {
        let mut waiting = BTreeMap::<&Key, usize>::new();
        let mut referrers = BTreeMap::<Key, Vec<&Key>>::new();
        for (key, entry) in &source.versions {
            let references = entry.found.definition.references.iter();
            let targets: BTreeSet<Key> =
                references.map(|it| (qualified(&it.subject, &key.0), it.version)).collect();
            waiting.insert(key, targets.len());
            targets.into_iter().for_each(|target| referrers.entry(target).or_default().push(key));
        }
        let mut ready: Vec<&Key> =
            waiting.iter().filter(|(_, count)| **count == 0).map(|(key, _)| *key).collect();
        let mut waves = Vec::new();
        while !ready.is_empty() {
            ready.sort_unstable();
            waves.push(ready.iter().map(|key| &source.versions[*key]).collect());
            for key in std::mem::take(&mut ready).into_iter().filter_map(|key| referrers.get(key)).flatten() {
                let count = waiting.get_mut(key).expect("every version has a count");
                *count -= 1;
                ready.extend((*count == 0).then_some(*key));
            }
        }
        for (key, _) in waiting.into_iter().filter(|(_, count)| *count > 0) {
            let reason = "its references are circular, or lead to a version that the source does not list";
            self.conflict(&source.versions[key], reason.to_owned());
        }
        waves
    }

    /// The config of a context is copied only if it changes nothing for the target's other subjects.
    fn add_configs(&mut self, source: &'a Snapshot, target: &Snapshot, shared: &BTreeSet<&str>) {
        for (scope, config) in &source.configs {
            let name = if scope.is_empty() {
                "the global config".to_owned()
            } else {
                format!("the config of {scope}")
            };
            let mut config = config.clone();
            for field in support::remove_unsupported(&mut config) {
                self.notes
                    .push(format!("{field} in {name} was not copied, because Weir does not support it"));
            }
            let mut members = config.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
            if members.all(|(name, value)| target.configs.get(scope).is_some_and(|own| own[name] == *value)) {
                continue;
            }
            let is_shared =
                if scope == GLOBAL_CONTEXT { !shared.is_empty() } else { shared.contains(scope.as_str()) };
            if unqualified(scope).is_empty() && is_shared {
                self.notes.push(format!(
                    "{name} was not copied, because it would apply to other subjects too: {config}"
                ));
            } else if has_alias(&config)
                && target.subjects.contains(scope)
                && !source.subjects.contains(scope)
            {
                self.subject_conflict(
                    scope,
                    "it is an alias in the source, and has versions in the target".to_owned(),
                );
            } else {
                self.configs.push((scope, config));
            }
        }
    }

    /// The global mode is not copied, because operators make the source read-only for a migration.
    fn add_modes(&mut self, source: &'a Snapshot, target: &Snapshot, shared: &BTreeSet<&str>) {
        let changed: BTreeSet<&str> =
            self.changed_scopes().filter(|scope| !unqualified(scope).is_empty()).collect();
        // A subject's own mode has precedence over the mode IMPORT of its context.
        for subject in changed {
            match target.modes.get(subject).filter(|mode| *mode != IMPORT) {
                Some(mode) if source.modes.get(subject) == Some(mode) => _ = self.unlocked.insert(subject),
                Some(mode) => self.subject_conflict(
                    subject,
                    format!(
                        "it has the mode {mode} in the target; remove that with `weir schema mode --reset`"
                    ),
                ),
                None => {}
            }
        }
        for (scope, mode) in &source.modes {
            let is_context = unqualified(scope).is_empty();
            let wider =
                source.modes.get(context_prefix(scope)).filter(|_| !is_context).or(source.modes.get(""));
            // Some registries report the inherited mode as the subject's own.
            let may_be_inherited =
                wider == Some(mode) && (mode == "READWRITE" || source.mode_of_any_subject.is_some());
            let is_missing = !may_be_inherited && target.modes.get(scope) != Some(mode);
            if !is_missing && !self.unlocked.contains(scope.as_str()) {
                continue;
            }
            if scope.is_empty() {
                self.notes.push(format!("the global mode {mode} was not copied"));
            } else if !["READWRITE", "READONLY", "READONLY_OVERRIDE"].contains(&mode.as_str()) {
                self.notes.push(format!("the mode {mode} of {scope} was not copied"));
            } else if is_context && shared.contains(scope.as_str()) {
                self.notes.push(format!(
                    "the mode {mode} of {scope} was not copied, because it would apply to other subjects too"
                ));
            } else {
                self.modes.push((scope, mode));
            }
        }
    }

    fn add_reserved_ids(&mut self, source: &'a Snapshot, target: &Snapshot) {
        for (context, version) in source.highest_versions() {
            let used = target.max_ids.get(context).map_or(version.id, |id| version.id.max(*id));
            self.reserved_ids
                .extend(source.max_ids.get(context).filter(|id| **id > used).map(|id| (context, *id)));
        }
        let contexts = source.contexts.iter().filter(|context| target.with_placeholder.contains(*context));
        self.with_placeholder = contexts.map(String::as_str).collect();
    }

    fn subject_conflict(&mut self, subject: &str, reason: String) {
        self.conflicts.push(Conflict { subject: subject.to_owned(), version: None, reason });
    }

    fn conflict(&mut self, entry: &Entry, reason: String) {
        let subject = entry.found.subject.clone();
        let version = Some(entry.found.version);
        self.conflicts.push(Conflict { subject, version, reason });
    }

    fn changed_scopes(&self) -> impl Iterator<Item = &'a str> {
        let entries = self.waves.iter().flatten().chain(&self.deletions);
        entries.map(|entry| entry.found.subject.as_str()).chain(self.configs.iter().map(|(scope, _)| *scope))
    }

    pub(super) fn changed_contexts(&self) -> BTreeSet<&'a str> {
        let contexts = self.changed_scopes().map(context_prefix).filter(|context| *context != GLOBAL_CONTEXT);
        let reserving = self.reserved_ids.iter().map(|(context, _)| *context);
        contexts.chain(reserving).chain(self.with_placeholder.iter().copied()).collect()
    }
}

/// Registries differ in the defaults that they print in metadata and rules. The GUID ignores those.
fn is_same(a: &Definition, b: &Definition) -> bool {
    let contract = |schema: &Definition| {
        let convert =
            |part: &Option<Value>| json::parse(&part.as_ref()?.to_string(), Comments::Rejected).ok();
        let metadata = convert(&schema.metadata);
        let rules = convert(&schema.rule_set);
        Guid::of("", std::iter::empty::<GuidReference>(), metadata.as_ref(), rules.as_ref())
    };
    a == b
        || (a.format, &a.text, &a.references) == (b.format, &b.text, &b.references)
            && contract(a) == contract(b)
}
