//! The subcommands of `weir schema` that only read.

use std::path::Path;

use admin::registry::diff::{self, Change};
use admin::registry::{Definition, Deleted, RegistryClient, SubjectVersion, Version};
use futures_util::future::try_join_all;
use schemas::Origin;
use schemas::framing::SchemaId;
use serde_json::Value;

use super::{CONCURRENCY, Failure, file};
use crate::output::{Output, printable};

const CONTEXT_LINES: usize = 3;

pub(super) async fn subjects(
    client: &RegistryClient,
    prefix: Option<&str>,
    deleted: bool,
) -> Result<Output, Failure> {
    let live = client.subjects(prefix, Deleted::Hidden).await?;
    if !deleted {
        let mut output = Output::new(&["subject"]).bare();
        live.into_iter().for_each(|subject| output.row(vec![subject.into()]));
        return Ok(output);
    }
    let mut output = Output::new(&["subject", "deleted"]);
    for subject in client.subjects(prefix, Deleted::Included).await? {
        let is_deleted = live.binary_search(&subject).is_err();
        output.row(vec![subject.into(), is_deleted.into()]);
    }
    Ok(output)
}

pub(super) async fn versions(
    client: &RegistryClient,
    subject: &str,
    deleted: bool,
) -> Result<Output, Failure> {
    let mut numbers = client.version_states(subject).await?;
    if !deleted {
        numbers.retain(|(_, is_deleted)| !is_deleted);
        if numbers.is_empty() {
            return Err(format!("the subject {} is soft-deleted; add --deleted", printable(subject)).into());
        }
    }
    let mut output = Output::new(&["version", "id", "format", "guid", "deleted"]);
    for chunk in numbers.chunks(CONCURRENCY) {
        let requests: Vec<_> =
            chunk.iter().map(|(number, _)| read(client, subject, Version::Number(*number))).collect();
        for (found, (_, is_deleted)) in try_join_all(requests).await?.into_iter().zip(chunk) {
            let (format, guid) = (found.definition.format.name(), found.guid.map(|guid| guid.to_string()));
            output.row(vec![
                found.version.into(),
                found.id.into(),
                format.into(),
                guid.into(),
                (*is_deleted).into(),
            ]);
        }
    }
    Ok(output)
}

/// A number also selects a soft-deleted version.
async fn read(client: &RegistryClient, subject: &str, version: Version) -> Result<SubjectVersion, Failure> {
    Ok(client.version(subject, version, Deleted::included_if(version != Version::Latest)).await?)
}

pub(super) async fn by_version(
    client: &RegistryClient,
    subject: &str,
    version: Version,
) -> Result<Output, Failure> {
    let found = read(client, subject, version).await?;
    let number = Version::Number(found.version);
    let is_deleted = client.version_states(subject).await?.contains(&(found.version, true));
    let referrers = if is_deleted { Vec::new() } else { client.referenced_by(subject, number).await? };
    let facts = vec![
        ("subject", found.subject.as_str().into()),
        ("version", found.version.into()),
        ("id", found.id.into()),
        ("guid", found.guid.map(|guid| guid.to_string()).into()),
        ("deleted", is_deleted.into()),
        ("referenced_by", referrers.clone().into()),
    ];
    let state = if is_deleted { ", soft-deleted" } else { "" };
    let heading = format!("{} version {number}, id {}{state}", found.subject, found.id);
    let mut output = schema_output(&heading, facts, &found.definition);
    if !referrers.is_empty() {
        let ids: Vec<String> = referrers.iter().map(i32::to_string).collect();
        output.note(format!("referenced by the ids {}", ids.join(", ")));
    }
    Ok(output)
}

pub(super) async fn by_id(
    client: &RegistryClient,
    id: SchemaId,
    subject: Option<&str>,
) -> Result<Output, Failure> {
    let schema = client.schema(id, subject).await?;
    let usages = client.all_usages(id, subject).await?;
    let to_json =
        |(subject, version): &(String, i32)| serde_json::json!({ "subject": subject, "version": version });
    let name = match id {
        SchemaId::Number(number) => ("id", number.into()),
        SchemaId::Guid(guid) => ("guid", guid.to_string().into()),
    };
    let facts = vec![name, ("versions", usages.iter().map(to_json).collect())];
    let mut output = schema_output(&format!("id {id}"), facts, &schema);
    for (subject, version) in usages {
        output.note(printable(&format!("used by {subject} version {version}")));
    }
    Ok(output)
}

/// Standard output gets only the schema, so that it can be saved as a file.
fn schema_output(heading: &str, mut facts: Vec<(&'static str, Value)>, schema: &Definition) -> Output {
    facts.extend([
        ("format", schema.format.name().into()),
        ("schema", schema.text.as_str().into()),
        ("metadata", schema.metadata.clone().into()),
        ("rule_set", schema.rule_set.clone().into()),
    ]);
    let output = Output::about("references", facts, &["name", "subject", "version"]);
    let mut output = output.with_text(diff::pretty(schema.format, &schema.text));
    output.note(printable(&format!("{heading}, {}", schema.format)));
    for reference in &schema.references {
        let (name, subject) = (reference.name.as_str(), reference.subject.as_str());
        output.row(vec![name.into(), subject.into(), reference.version.into()]);
        output.note(printable(&format!("reference {name}={subject}@{}", reference.version)));
    }
    output
}

pub(super) async fn differences(
    client: &RegistryClient,
    subject: &str,
    (old, new): (Option<Version>, Version),
    path: Option<&Path>,
) -> Result<Output, Failure> {
    let old = match (old, path) {
        (Some(old), _) => old,
        (None, Some(_)) => Version::Latest,
        (None, None) => {
            let previous = client.versions(subject, Deleted::Hidden).await?.into_iter().nth_back(1);
            Version::Number(
                previous.ok_or_else(|| format!("the subject {} has only one version", printable(subject)))?,
            )
        }
    };
    let old = read(client, subject, old).await?;
    let label = |version: &SubjectVersion| format!("{} version {}", version.subject, version.version);
    let (new_label, new) = match path {
        Some(path) => (path.display().to_string(), as_stored(client, &old, file::read(path)?).await?),
        None => read(client, subject, new).await.map(|new| (label(&new), new.definition))?,
    };
    Ok(diff_output((&label(&old), &old.definition), (&new_label, &new)))
}

/// The version with the text of a file as a registry would store it, so that comments and layout are no differences.
async fn as_stored(
    client: &RegistryClient,
    old: &SubjectVersion,
    text: String,
) -> Result<Definition, Failure> {
    let resolved = client.resolve(Definition { text, ..old.definition.clone() }, &old.subject).await?;
    // The file may need other references.
    let stored = resolved.parse(Origin::Stored).ok().map(|schema| schema.stored_text().to_owned());
    let mut definition = resolved.definition;
    definition.text = stored.unwrap_or(definition.text);
    Ok(definition)
}

fn diff_output(old: (&str, &Definition), new: (&str, &Definition)) -> Output {
    let (old_text, new_text) = (diff::listing(old.1), diff::listing(new.1));
    let lines = diff::compare(&old_text, &new_text);
    let hunks = diff::hunks(&lines, CONTEXT_LINES);
    let mut text = String::new();
    if !hunks.is_empty() {
        text = format!("--- {}\n+++ {}\n", printable(old.0), printable(new.0));
    }
    for hunk in &hunks {
        let count = |other| hunk.iter().filter(|line| line.change != other).count();
        let (old, new) = (hunk[0].old, hunk[0].new);
        text += &format!("@@ -{old},{} +{new},{} @@\n", count(Change::Added), count(Change::Removed));
        text.extend(hunk.iter().map(|line| format!("{}{}\n", line.change.sign(), line.text)));
    }
    let facts = vec![("old", old.0.into()), ("new", new.0.into()), ("equal", hunks.is_empty().into())];
    let mut output = Output::about("changes", facts, &["change", "line", "text"]).with_text(text);
    for line in &lines {
        match line.change {
            Change::Removed => output.row(vec!["removed".into(), line.old.into(), line.text.into()]),
            Change::Added => output.row(vec!["added".into(), line.new.into(), line.text.into()]),
            Change::Same => {}
        }
    }
    if hunks.is_empty() {
        output.note("no differences");
    }
    output
}
