//! `weir schema import`: reads both registries, plans what is missing, and writes it in the mode IMPORT.
//!
//! The command keeps no state of its own. Each run compares the registries again, so it resumes an interrupted one.

mod modes;
mod plan;
mod snapshot;
mod support;

use admin::registry::{Definition, RegistryClient, RegistryError, SubjectVersion, Version, codes};
use futures_util::stream::{FuturesUnordered, StreamExt};
use host::Host;
use schemas::Format;
use serde_json::{Value, json};

use super::CONCURRENCY;
use super::connection::Registry;
use crate::output::{Output, printable};
use crate::progress::Progress;
use plan::Plan;
use snapshot::{Entry, PLACEHOLDER, Snapshot};

const CONFLICTS_SHOWN_MAX: usize = 100;
const PLACEHOLDER_SCHEMA: &str = r#"{"type":"record","name":"WeirImportPlaceholder","fields":[]}"#;

pub(super) async fn run(
    host: &Host,
    source: &Registry,
    target: &Registry,
    dry_run: bool,
) -> Result<Output, String> {
    let from = Snapshot::read(host, &source.client, None).await;
    let from = from.map_err(|error| format!("cannot read the source: {}", source.explain(&error)))?;
    let unreadable = |error| format!("cannot read the target: {}", target.explain(&error));
    let to = Snapshot::read(host, &target.client, Some(&from)).await.map_err(unreadable)?;
    let plan = Plan::new(&from, &to);
    let mut output = summary(&from, &plan, dry_run);
    if dry_run || !plan.conflicts.is_empty() {
        return Ok(output);
    }
    let write = async {
        modes::start(&target.client, plan.changed_contexts())
            .await
            .map_err(|error| format!("cannot set the mode IMPORT: {}", target.explain(&error)))?;
        prepare(target, &plan).await?;
        apply(host, target, &plan).await
    };
    // Cancellation is safe: the next run finds out what was written.
    let written = tokio::select! {
        biased;
        Ok(_) = host::real::until_stopped() => Err("the import was interrupted".to_owned()),
        written = Box::pin(write) => written,
    };
    let restored = modes::restore(&target.client, &from.contexts).await;
    let restored = restored.map_err(|error| format!("cannot restore the mode: {}", target.explain(&error)));
    let restored = match restored {
        Ok(()) if written.is_ok() => copy_modes(target, &plan).await,
        other => other,
    };
    let failures: Vec<&str> =
        [written.as_ref().err(), restored.as_ref().err()].into_iter().flatten().map(String::as_str).collect();
    if !failures.is_empty() {
        return Err(format!("{}\nweir: run the command again to resume", failures.join("\nweir: ")));
    }
    written?.into_iter().for_each(|note| output.note(note));
    Ok(output)
}

fn summary(source: &Snapshot, plan: &Plan, dry_run: bool) -> Output {
    let facts = vec![
        ("source_subjects", source.subjects.len().into()),
        ("source_versions", source.versions.len().into()),
        ("new_versions", plan.waves.iter().map(Vec::len).sum::<usize>().into()),
        ("soft_deletions", plan.deletions.len().into()),
        ("changed_configs", plan.configs.len().into()),
        ("changed_modes", plan.modes.iter().filter(|it| !plan.unlocked.contains(it.0)).count().into()),
        ("reserved_ids", plan.reserved_ids.len().into()),
        ("applied", (!dry_run && plan.conflicts.is_empty()).into()),
    ];
    let mut output = Output::about("conflicts", facts, &["subject", "version", "conflict"]);
    for conflict in plan.conflicts.iter().take(CONFLICTS_SHOWN_MAX) {
        output.row(vec![
            conflict.subject.as_str().into(),
            conflict.version.into(),
            conflict.reason.as_str().into(),
        ]);
    }
    plan.notes.iter().for_each(|note| output.note(printable(note)));
    match plan.conflicts.len() {
        0 => {}
        1 => output.failure("nothing was imported, because of 1 conflict"),
        count => output.failure(format!("nothing was imported, because of {count} conflicts")),
    }
    output
}

/// Removes what would block the versions, and reserves ids.
async fn prepare(target: &Registry, plan: &Plan<'_>) -> Result<(), String> {
    let client = &target.client;
    for subject in &plan.unlocked {
        client.delete_mode(subject).await.map_err(|error| {
            format!("cannot remove the mode of {}: {}", printable(subject), target.explain(&error))
        })?;
    }
    let failed =
        |error| format!("cannot reserve the ids of permanently deleted schemas: {}", target.explain(&error));
    for context in &plan.with_placeholder {
        remove_placeholder(client, context).await.map_err(failed)?;
    }
    // The API has no request for this, but a registry remembers the highest id of a permanently deleted schema.
    for (context, id) in &plan.reserved_ids {
        let definition = Definition::new(Format::Avro, PLACEHOLDER_SCHEMA.to_owned());
        let subject = format!("{context}{PLACEHOLDER}");
        client
            .import(&SubjectVersion { subject, version: 1, id: *id, guid: None, definition })
            .await
            .map_err(failed)?;
        remove_placeholder(client, context).await.map_err(failed)?;
    }
    Ok(())
}

async fn remove_placeholder(client: &RegistryClient, context: &str) -> Result<(), RegistryError> {
    let subject = format!("{context}{PLACEHOLDER}");
    match client.delete_subject(&subject, false).await {
        Err(error) if !error.is_soft_deleted() => Err(error),
        _ => client.delete_subject(&subject, true).await.map(drop),
    }
}

/// This is the last step, because the contexts are in the mode IMPORT until then.
async fn copy_modes(target: &Registry, plan: &Plan<'_>) -> Result<(), String> {
    for (scope, mode) in &plan.modes {
        target.client.set_mode(Some(scope), mode, false).await.map_err(|error| {
            format!("cannot copy the mode of {}: {}", printable(scope), target.explain(&error))
        })?;
    }
    Ok(())
}

/// Returns notes. Deletions follow all versions, because a registry refuses a reference to a deleted one. Configs come
/// last, because their default metadata and rules must not enter the imported versions.
async fn apply(host: &Host, target: &Registry, plan: &Plan<'_>) -> Result<Vec<String>, String> {
    let total = plan.waves.iter().map(Vec::len).sum::<usize>() + plan.deletions.len() + plan.configs.len();
    let mut progress = Progress::new(host.clock(), "changes written", Some(total as u64));
    for wave in &plan.waves {
        let requests: Vec<_> =
            wave.chunk_by(is_same_subject).map(|versions| import_all(target, versions)).collect();
        concurrently(requests, &mut |count| progress.add(count)).await?;
    }
    let mut notes = Vec::new();
    for entry in &plan.deletions {
        let found = &entry.found;
        match target.client.delete_version(&found.subject, Version::Number(found.version), false).await {
            Err(error) if error.code() == Some(codes::REFERENCED) => {
                notes.push(format!(
                    "{} was not soft-deleted, because another schema refers to it",
                    entry.name()
                ));
            }
            deleted => drop(deleted.map_err(|error| failed(target, "soft-delete", entry, &error))?),
        }
        progress.add(1);
    }
    for (scope, config) in &plan.configs {
        notes.extend(copy_config(target, scope, config).await?);
        progress.add(1);
    }
    Ok(notes)
}

/// If the target refuses a field, this copies the others and returns notes, because another run would fail again.
async fn copy_config(target: &Registry, scope: &str, config: &Value) -> Result<Vec<String>, String> {
    let subject = Some(scope).filter(|scope| !scope.is_empty());
    let name = printable(subject.unwrap_or("the registry"));
    let failed =
        |error: RegistryError| format!("cannot copy the config of {name}: {}", target.explain(&error));
    let is_refusal = |error: &RegistryError| matches!(error.status(), Some(400 | 413 | 422));
    match target.client.set_config(subject, config).await {
        Err(error) if is_refusal(&error) => {}
        result => return result.map(|()| Vec::new()).map_err(failed),
    }
    let mut notes = Vec::new();
    for (field, value) in config.as_object().into_iter().flatten() {
        match target.client.set_config(subject, &json!({ field.as_str(): value })).await {
            Err(error) if is_refusal(&error) && field != "compatibilityLevel" => {
                let reason = target.explain(&error);
                notes.push(format!("{} in the config of {name} was not copied: {reason}", printable(field)));
            }
            result => result.map_err(failed)?,
        }
    }
    Ok(notes)
}

fn is_same_subject(a: &&Entry, b: &&Entry) -> bool {
    a.found.subject == b.found.subject
}

/// Returns the number of versions.
async fn import_all(target: &Registry, versions: &[&Entry]) -> Result<u64, String> {
    for entry in versions {
        let id = target
            .client
            .import(&entry.found)
            .await
            .map_err(|error| failed(target, "import", entry, &error))?;
        if id != entry.found.id {
            return Err(format!(
                "the target gave {} the id {id} instead of {}",
                entry.name(),
                entry.found.id
            ));
        }
    }
    Ok(versions.len() as u64)
}

fn failed(target: &Registry, action: &str, entry: &Entry, error: &RegistryError) -> String {
    format!("cannot {action} {}: {}", entry.name(), target.explain(error))
}

/// Passes each result to `finished`. After an error it starts no further request, and waits for the running ones.
async fn concurrently<T, E>(
    requests: Vec<impl Future<Output = Result<T, E>>>,
    finished: &mut (dyn FnMut(T) + Send),
) -> Result<(), E> {
    let mut waiting = requests.into_iter();
    let mut failure = None;
    let mut running: FuturesUnordered<_> = waiting.by_ref().take(CONCURRENCY).collect();
    while let Some(result) = running.next().await {
        match result {
            Ok(value) => finished(value),
            Err(error) => failure = failure.or(Some(error)),
        }
        if failure.is_none() {
            running.extend(waiting.next());
        }
    }
    failure.map_or(Ok(()), Err)
}
