//! Compares and registers schemas. No version is ever deleted.

use std::collections::BTreeSet;

use admin::Client;
use admin::claims::Object;
use admin::registry::{Definition, Deleted, RegistryClient, RegistryError, Version, VersionName};
use schemas::compatibility::Level;
use schemas::{Origin, Policy};

use super::Differences;
use crate::cluster_file::{ClusterFile, Declared, Fault, Schema};
use crate::commands::schema::connection::{Registry, Settings};

#[derive(Default)]
pub(super) struct SchemaChanges {
    registry: Option<Registry>,
    /// A subject follows those that it refers to.
    changes: Vec<Declared<Change>>,
}

struct Change {
    subject: String,
    level: Option<Level>,
    definition: Option<Definition>,
    references: Vec<(String, VersionName)>,
    /// A subject that it refers to gets a new version first, so it cannot be checked yet.
    awaits_reference: bool,
}

impl SchemaChanges {
    pub(super) async fn new(
        client: &Client,
        settings: &Settings,
        file: &ClusterFile,
        found: &mut Differences,
    ) -> Result<SchemaChanges, Fault> {
        let Some(first) = file.schemas.values().next() else { return Ok(SchemaChanges::default()) };
        let registry = settings.connect(&client.host).await.map_err(|why| Fault::at(first.line, why))?;
        let (mut changes, mut registered) = (Vec::new(), BTreeSet::new());
        for (subject, Declared { line, value: schema }) in in_order(file)? {
            let compared = compare(&registry.client, subject, schema, &registered, found).await;
            let change = compared.map_err(|error| Fault::at(*line, registry.explain(&error)))?;
            let object = Object::Schema(subject.clone());
            if let Some(level) = change.level {
                found.add("change", &object, format!("compatibility: {}", level.name()));
            }
            if change.definition.is_some() {
                found.add("create", &object, "a new version");
                registered.insert(subject.as_str());
            }
            changes.push(Declared { line: *line, value: change });
        }
        Ok(SchemaChanges { registry: Some(registry), changes })
    }

    pub(super) async fn carry_out(&self, is_dry_run: bool) -> Result<(), Fault> {
        let Some(registry) = &self.registry else { return Ok(()) };
        for Declared { line, value: change } in &self.changes {
            let done = change.carry_out(&registry.client, is_dry_run).await;
            let reasons = done.unwrap_or_else(|error| vec![registry.explain(&error)]);
            if !reasons.is_empty() {
                return Err(Fault::at(
                    *line,
                    format!("schema {} is refused: {}", change.subject, reasons.join("; ")),
                ));
            }
        }
        Ok(())
    }
}

fn in_order(file: &ClusterFile) -> Result<Vec<(&String, &Declared<Schema>)>, Fault> {
    let (mut ordered, mut waiting) = (Vec::new(), Vec::from_iter(&file.schemas));
    while let Some((subject, schema)) = waiting.first().copied() {
        let names: BTreeSet<&String> = waiting.iter().map(|(name, _)| *name).collect();
        let waits = |(_, it): &(&String, &Declared<Schema>)| {
            it.value.references.iter().any(|(_, to)| names.contains(&to.subject))
        };
        let (later, ready): (Vec<_>, Vec<_>) = waiting.into_iter().partition(waits);
        if ready.is_empty() {
            return Err(Fault::at(
                schema.line,
                format!("the references of schema {subject} lead to a circle"),
            ));
        }
        ordered.extend(ready);
        waiting = later;
    }
    Ok(ordered)
}

/// `registered` has the subjects that get a new version.
async fn compare(
    client: &RegistryClient,
    subject: &str,
    schema: &Schema,
    registered: &BTreeSet<&str>,
    found: &mut Differences,
) -> Result<Change, RegistryError> {
    let mut change = Change {
        subject: subject.to_owned(),
        level: schema.compatibility,
        definition: schema.definition.clone(),
        references: schema.references.clone(),
        awaits_reference: schema
            .references
            .iter()
            .any(|(_, to)| to.version == Version::Latest && registered.contains(to.subject.as_str())),
    };
    if let Some(level) = change.level
        && client.level(Some(subject)).await? == (level, true)
    {
        change.level = None;
    }
    if !change.awaits_reference
        && let Some(definition) = change.pinned(client).await?
    {
        let refers_to_new = schema.references.iter().any(|(_, to)| registered.contains(to.subject.as_str()));
        match client.look_up(subject, &definition, false).await {
            Ok(Some(same)) => {
                let latest =
                    client.version(subject, Version::Latest, Deleted::included_if(false)).await?.version;
                if same.version < latest {
                    found.note(&format!(
                        "schema {subject} matches version {}, but version {latest} stays the latest",
                        same.version
                    ));
                }
                change.definition = None;
            }
            Ok(None) | Err(_) if refers_to_new => change.awaits_reference = true,
            other => drop(other?),
        }
    }
    Ok(change)
}

impl Change {
    async fn pinned(&self, client: &RegistryClient) -> Result<Option<Definition>, RegistryError> {
        let Some(definition) = self.definition.clone() else { return Ok(None) };
        Ok(Some(Definition { references: client.pin(&self.references, &self.subject).await?, ..definition }))
    }

    /// Returns why the schema is not compatible.
    async fn carry_out(
        &self,
        client: &RegistryClient,
        is_dry_run: bool,
    ) -> Result<Vec<String>, RegistryError> {
        if let Some(level) = self.level.filter(|_| !is_dry_run) {
            client.set_level(Some(&self.subject), level).await?;
        }
        if is_dry_run && self.awaits_reference {
            return Ok(Vec::new());
        }
        let Some(definition) = self.pinned(client).await? else { return Ok(Vec::new()) };
        if !is_dry_run {
            return client.register(&self.subject, &definition, false).await.map(|_| Vec::new());
        }
        let parsed = client.resolve(definition.clone(), &self.subject).await?.parse(Origin::New)?;
        match self.level {
            // The registry would check it with the former level.
            Some(level) => incompatibilities(client, &self.subject, &parsed, level).await,
            None => {
                let verdict = client.check(&self.subject, None, &definition, false).await?;
                Ok(if verdict.is_compatible { Vec::new() } else { verdict.reasons() })
            }
        }
    }
}

async fn incompatibilities(
    client: &RegistryClient,
    subject: &str,
    new: &schemas::Schema,
    level: Level,
) -> Result<Vec<String>, RegistryError> {
    let numbers = match client.versions(subject, Deleted::included_if(false)).await {
        Err(error) if error.is_not_found() => Vec::new(),
        numbers => numbers?,
    };
    let config = client.config(Some(subject)).await?.unwrap_or_default();
    let policy = if config["compatibilityPolicy"] == "LENIENT" { Policy::Lenient } else { Policy::Strict };
    let mut reasons = Vec::new();
    for number in level.versions(numbers.into_iter()) {
        let old =
            client.version(subject, Version::Number(number), Deleted::included_if(false)).await?.definition;
        let old = client.resolve(old, subject).await?.parse(Origin::Stored)?;
        for direction in level.directions() {
            let (reader, writer) = direction.reader_and_writer(new, &old);
            reasons.extend(
                schemas::Schema::incompatibilities(reader, writer, policy)
                    .iter()
                    .map(|it| format!("version {number}: {it}")),
            );
        }
    }
    Ok(reasons)
}
