//! Reads everything that the REST API of a registry lists.

use std::collections::{BTreeMap, BTreeSet};

use admin::registry::{
    Deleted, RegistryClient, RegistryError, SubjectVersion, Version, context_prefix, unqualified,
};
use host::Host;
use serde_json::Value;

use super::concurrently;
use crate::output::printable;
use crate::progress::Progress;

/// Its config applies to all contexts.
pub(super) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
/// In each context, this subject has a version only while an import reserves an id. It never has a mode.
pub(super) const PLACEHOLDER: &str = "__weir_import_id";
/// Limits the memory of requests that have not started.
const SUBJECTS_PER_ROUND: usize = 1000;

pub(super) struct Entry {
    pub(super) found: SubjectVersion,
    pub(super) is_deleted: bool,
}

impl Entry {
    pub(super) fn name(&self) -> String {
        format!("{} version {}", printable(&self.found.subject), self.found.version)
    }
}

#[derive(Default)]
pub(super) struct Snapshot {
    /// As prefixes of subjects.
    pub(super) contexts: BTreeSet<String>,
    pub(super) subjects: BTreeSet<String>,
    pub(super) versions: BTreeMap<(String, i32), Entry>,
    /// By subject or context.
    pub(super) configs: BTreeMap<String, Value>,
    /// By subject or context.
    pub(super) modes: BTreeMap<String, String>,
    /// What the registry reports for a subject without a mode of its own.
    pub(super) mode_of_any_subject: Option<String>,
    /// The highest id that each context has ever used.
    pub(super) max_ids: BTreeMap<String, i32>,
    /// The contexts in which an interrupted import has left the placeholder.
    pub(super) with_placeholder: BTreeSet<String>,
    /// The kinds of information that the registry does not provide.
    pub(super) unavailable: BTreeSet<&'static str>,
}

impl Snapshot {
    /// `source` is given for the target. Its names select further configs and modes, which a registry does not list.
    pub(super) async fn read(
        host: &Host,
        client: &RegistryClient,
        source: Option<&Snapshot>,
    ) -> Result<Snapshot, RegistryError> {
        let mut subjects = BTreeSet::from_iter(client.subjects(None, Deleted::Included).await?);
        let mut contexts = BTreeSet::from_iter(client.contexts().await?);
        for context in contexts.iter().filter(|context| !context.is_empty()) {
            subjects.extend(client.subjects(Some(context), Deleted::Included).await?);
        }
        let mut snapshot = Snapshot::default();
        for placeholder in subjects.extract_if(.., |subject| unqualified(subject) == PLACEHOLDER) {
            snapshot.with_placeholder.insert(context_prefix(&placeholder).to_owned());
        }
        let mut names = match source {
            Some(source) => {
                source.subjects.iter().chain(source.configs.keys()).chain(&source.contexts).cloned().collect()
            }
            None => snapshot.if_provided("aliases", client.aliases().await)?,
        };
        names.extend(subjects.iter().cloned());
        contexts.extend(names.iter().map(|name| context_prefix(name).to_owned()));
        contexts.insert(String::new());
        contexts.remove(GLOBAL_CONTEXT);
        names.extend(contexts.iter().cloned());
        names.remove(GLOBAL_CONTEXT);
        match client.config(Some(GLOBAL_CONTEXT)).await {
            // A registry without contexts may refuse this name.
            Err(error) if matches!(error.status(), Some(400 | 422)) => {}
            config => snapshot.configs.extend(config?.map(|config| (GLOBAL_CONTEXT.to_owned(), config))),
        }
        let what =
            if source.is_some() { "subjects of the target read" } else { "subjects of the source read" };
        let mut progress = Progress::new(host.clock(), what, Some(names.len() as u64));
        for round in Vec::from_iter(names).chunks(SUBJECTS_PER_ROUND) {
            let requests: Vec<_> =
                round.iter().map(|name| read_scope(client, name, subjects.contains(name))).collect();
            let mut add = |part: Snapshot| {
                snapshot.versions.extend(part.versions);
                snapshot.configs.extend(part.configs);
                snapshot.modes.extend(part.modes);
                snapshot.unavailable.extend(part.unavailable);
                progress.add(1);
            };
            concurrently(requests, &mut add).await?;
        }
        snapshot.mode_of_any_subject =
            snapshot.if_provided("modes", client.own_mode(Some(PLACEHOLDER)).await)?;
        snapshot.read_max_ids(client).await?;
        Ok(Snapshot { contexts, subjects, ..snapshot })
    }

    /// The version with the highest id in each context.
    pub(super) fn highest_versions(&self) -> BTreeMap<&str, &SubjectVersion> {
        let mut highest = BTreeMap::new();
        for Entry { found, .. } in self.versions.values() {
            let known = highest.entry(context_prefix(&found.subject)).or_insert(found);
            if found.id > known.id {
                *known = found;
            }
        }
        highest
    }

    async fn read_max_ids(&mut self, client: &RegistryClient) -> Result<(), RegistryError> {
        let versions: Vec<SubjectVersion> = self.highest_versions().into_values().cloned().collect();
        for version in versions {
            let reported = client.max_id(&version).await?;
            self.unavailable.extend(reported.is_none().then_some("permanently deleted ids"));
            self.max_ids
                .insert(context_prefix(&version.subject).to_owned(), version.id.max(reported.unwrap_or(0)));
        }
        Ok(())
    }

    /// Not every registry has each request, or allows it to each user.
    fn if_provided<T: Default>(
        &mut self,
        what: &'static str,
        result: Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        match result {
            Err(error) if matches!(error.status(), Some(400..=405 | 422 | 501)) => {
                self.unavailable.insert(what);
                Ok(T::default())
            }
            result => result,
        }
    }
}

/// Reads a subject or a context.
async fn read_scope(
    client: &RegistryClient,
    name: &str,
    has_versions: bool,
) -> Result<Snapshot, RegistryError> {
    let (mut part, scope) = (Snapshot::default(), Some(name).filter(|name| !name.is_empty()));
    let mode = part.if_provided("modes", client.own_mode(scope).await)?;
    part.modes.extend(mode.map(|mode| (name.to_owned(), mode)));
    part.configs.extend(client.config(scope).await?.map(|config| (name.to_owned(), config)));
    if has_versions {
        read_versions(client, name, &mut part).await?;
    }
    Ok(part)
}

pub(super) fn has_alias(config: &Value) -> bool {
    config["alias"].as_str().is_some_and(|alias| !alias.is_empty())
}

async fn read_versions(
    client: &RegistryClient,
    subject: &str,
    part: &mut Snapshot,
) -> Result<(), RegistryError> {
    let mut add = |found: SubjectVersion, is_deleted| {
        part.versions.insert((subject.to_owned(), found.version), Entry { found, is_deleted });
    };
    if part.configs.get(subject).is_some_and(has_alias) {
        let live = client.own_versions(subject, Deleted::Hidden).await?;
        let live: BTreeSet<i32> = live.iter().map(|found| found.version).collect();
        for found in client.own_versions(subject, Deleted::Included).await? {
            let is_deleted = !live.contains(&found.version);
            add(found, is_deleted);
        }
    } else {
        for (number, is_deleted) in client.version_states(subject).await? {
            let found = client.version(subject, Version::Number(number), Deleted::Included).await?;
            add(SubjectVersion { subject: subject.to_owned(), ..found }, is_deleted);
        }
    }
    Ok(())
}
