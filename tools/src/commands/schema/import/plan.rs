//! Compares two registries, and orders the changes that make the target contain the source.

use std::collections::{BTreeMap, BTreeSet};

use admin::registry::{Definition, context_prefix, qualified, unqualified};
use schemas::json::{self, Comments};
use schemas::{Guid, GuidReference};
use serde_json::Value;

use super::snapshot::{Entry, GLOBAL_CONTEXT, Snapshot};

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
    pub(super) configs: Vec<(&'a str, &'a Value)>,
    pub(super) conflicts: Vec<Conflict>,
    pub(super) notes: Vec<String>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(source: &'a Snapshot, target: &Snapshot) -> Plan<'a> {
        let mut plan = Plan::default();
        let id = |entry: &Entry| (context_prefix(&entry.found.subject).to_owned(), entry.found.id);
        let mut owners: BTreeMap<Key, &Entry> =
            target.versions.values().map(|entry| (id(entry), entry)).collect();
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
                    missing.push(entry);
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
        plan.add_configs(source, target);
        plan
    }

    /// All versions of the source in waves. The others are conflicts.
    fn order(&mut self, source: &'a Snapshot) -> Vec<Vec<&'a Entry>> {
        let (mut waiting, mut referrers) =
            (BTreeMap::<&Key, usize>::new(), BTreeMap::<Key, Vec<&Key>>::new());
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
    fn add_configs(&mut self, source: &'a Snapshot, target: &Snapshot) {
        let shared: BTreeSet<&str> =
            target.subjects.difference(&source.subjects).map(|it| context_prefix(it)).collect();
        for (scope, config) in &source.configs {
            let mut members = config.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
            if members.all(|(name, value)| target.configs.get(scope).is_some_and(|own| own[name] == *value)) {
                continue;
            }
            let is_shared =
                if scope == GLOBAL_CONTEXT { !shared.is_empty() } else { shared.contains(scope.as_str()) };
            if unqualified(scope).is_empty() && is_shared {
                let name = if scope.is_empty() {
                    "the global config".to_owned()
                } else {
                    format!("the config of {scope}")
                };
                self.notes.push(format!(
                    "{name} was not copied, because it would apply to other subjects too: {config}"
                ));
            } else {
                self.configs.push((scope, config));
            }
        }
    }

    fn conflict(&mut self, entry: &Entry, reason: String) {
        let (subject, version) = (entry.found.subject.clone(), Some(entry.found.version));
        self.conflicts.push(Conflict { subject, version, reason });
    }

    fn changed_scopes(&self) -> impl Iterator<Item = &'a str> {
        let entries = self.waves.iter().flatten().chain(&self.deletions);
        entries.map(|entry| entry.found.subject.as_str()).chain(self.configs.iter().map(|(scope, _)| *scope))
    }

    /// The subjects that the target already has and that the plan changes.
    pub(super) fn changed_subjects(&self, target: &Snapshot) -> BTreeSet<&'a str> {
        self.changed_scopes().filter(|scope| target.subjects.contains(*scope)).collect()
    }

    pub(super) fn changed_contexts(&self) -> BTreeSet<&'a str> {
        self.changed_scopes().map(context_prefix).filter(|context| *context != GLOBAL_CONTEXT).collect()
    }
}

/// Registries differ in the defaults that they print in metadata and rules. The GUID ignores those.
fn is_same(a: &Definition, b: &Definition) -> bool {
    let contract = |schema: &Definition| {
        let convert =
            |part: &Option<Value>| json::parse(&part.as_ref()?.to_string(), Comments::Rejected).ok();
        let (metadata, rules) = (convert(&schema.metadata), convert(&schema.rule_set));
        Guid::of("", std::iter::empty::<GuidReference>(), metadata.as_ref(), rules.as_ref())
    };
    a == b
        || (a.format, &a.text, &a.references) == (b.format, &b.text, &b.references)
            && contract(a) == contract(b)
}
