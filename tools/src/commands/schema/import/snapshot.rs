//! Reads everything that the REST API of a registry lists.

use std::collections::{BTreeMap, BTreeSet};

use admin::registry::{Deleted, RegistryClient, RegistryError, SubjectVersion, Version, context_prefix};
use host::Host;
use serde_json::Value;

use super::concurrently;
use crate::output::printable;
use crate::progress::Progress;

/// Its config applies to all contexts.
pub(super) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";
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
}

impl Snapshot {
    pub(super) async fn read(
        host: &Host,
        client: &RegistryClient,
        what: &'static str,
    ) -> Result<Snapshot, RegistryError> {
        let mut subjects = BTreeSet::from_iter(client.subjects(None, Deleted::Included).await?);
        let mut contexts = BTreeSet::from_iter(client.contexts().await?);
        for context in contexts.iter().filter(|context| !context.is_empty()) {
            subjects.extend(client.subjects(Some(context), Deleted::Included).await?);
        }
        contexts.extend(subjects.iter().map(|subject| context_prefix(subject).to_owned()));
        contexts.insert(String::new());
        let mut snapshot = Snapshot::default();
        match client.config(Some(GLOBAL_CONTEXT)).await {
            // A registry without contexts may refuse this name.
            Err(error) if matches!(error.status(), Some(400 | 422)) => {}
            config => snapshot.configs.extend(config?.map(|config| (GLOBAL_CONTEXT.to_owned(), config))),
        }
        for context in &contexts {
            let config = client.config(Some(context.as_str()).filter(|context| !context.is_empty())).await?;
            snapshot.configs.extend(config.map(|config| (context.clone(), config)));
        }
        let mut progress = Progress::new(host.clock(), what, Some(subjects.len() as u64));
        for round in Vec::from_iter(subjects).chunks(SUBJECTS_PER_ROUND) {
            let requests: Vec<_> = round.iter().map(|subject| read_subject(client, subject)).collect();
            let mut add = |part: Snapshot| {
                snapshot.subjects.extend(part.subjects);
                snapshot.versions.extend(part.versions);
                snapshot.configs.extend(part.configs);
                progress.add(1);
            };
            concurrently(requests, &mut add).await?;
        }
        Ok(Snapshot { contexts, ..snapshot })
    }
}

async fn read_subject(client: &RegistryClient, subject: &str) -> Result<Snapshot, RegistryError> {
    let mut part = Snapshot { subjects: [subject.to_owned()].into(), ..Snapshot::default() };
    let config = client.config(Some(subject)).await?;
    let mut add = |found: SubjectVersion, is_deleted| {
        part.versions.insert((subject.to_owned(), found.version), Entry { found, is_deleted });
    };
    if config.as_ref().and_then(|config| config["alias"].as_str()).is_some_and(|alias| !alias.is_empty()) {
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
    part.configs.extend(config.map(|config| (subject.to_owned(), config)));
    Ok(part)
}
