//! Loads the references of a schema, and theirs.

use std::collections::BTreeSet;

use schemas::framing::SchemaId;
use schemas::limits::{REFERENCES_MAX, SCHEMA_WITH_REFERENCES_BYTES_MAX};
use schemas::{Origin, Reference, Schema, SchemaError};

use super::{
    Definition, Deleted, RegistryClient, RegistryError, SchemaReference, Version, VersionName, qualified,
    version_path, with_query,
};

/// A schema with the texts of all its references.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub definition: Definition,
    /// Dependencies come first.
    pub references: Vec<Reference>,
}

impl Resolved {
    /// A large schema can take a second, so a server calls this on a worker thread.
    pub fn parse(&self, origin: Origin) -> Result<Schema, SchemaError> {
        Schema::parse(self.definition.format, &self.definition.text, &self.references, origin)
    }
}

/// A reference whose own references are being loaded.
struct Open {
    key: (String, i32),
    reference: Reference,
    pending: std::vec::IntoIter<SchemaReference>,
}

impl RegistryClient {
    /// The schema of a record. `subject` selects the context of a numeric id.
    pub async fn load(&self, id: SchemaId, subject: Option<&str>) -> Result<Resolved, RegistryError> {
        let json = self.schema_json(id, subject).await?;
        let definition = Definition::from_json(&json)?;
        let parent = match (json["subject"].as_str(), id) {
            (Some(found), _) => qualified(found, subject.unwrap_or_default()),
            (None, SchemaId::Guid(guid)) if !definition.references.is_empty() => {
                self.ids_of(guid).await?.into_iter().min().map(|(prefix, _)| prefix).unwrap_or_default()
            }
            (None, _) => subject.unwrap_or_default().to_owned(),
        };
        self.resolve(definition, &parent).await
    }

    /// Also finds soft-deleted references. Those without a context are in the context of `subject`.
    pub async fn resolve(&self, definition: Definition, subject: &str) -> Result<Resolved, RegistryError> {
        let mut direct = definition.references.clone().into_iter();
        let (mut open, mut references) = (Vec::<Open>::new(), Vec::new());
        let (mut names, mut bytes) = (BTreeSet::new(), definition.text.len());
        loop {
            let Some(next) = open.last_mut().map_or(&mut direct, |last| &mut last.pending).next() else {
                match open.pop() {
                    Some(complete) => references.push(complete.reference),
                    None => return Ok(Resolved { definition, references }),
                }
                continue;
            };
            let parent = open.last().map_or(subject, |last| last.key.0.as_str());
            let key = (qualified(&next.subject, parent), next.version);
            if open.iter().any(|ancestor| ancestor.key == key) {
                let reason =
                    format!("version {} of {} refers to itself through its references", key.1, key.0);
                return Err(SchemaError::invalid(reason).into());
            }
            // As in Confluent's registry, the first reference with a name applies.
            if !names.insert(next.name.clone()) {
                continue;
            }
            if names.len() > REFERENCES_MAX {
                return Err(SchemaError::Limit { what: "references", limit: REFERENCES_MAX }.into());
            }
            let found = self.referenced(&next.name, &key).await?;
            bytes += found.text.len() + found.references.iter().map(reference_bytes).sum::<usize>();
            if bytes > SCHEMA_WITH_REFERENCES_BYTES_MAX {
                let (what, limit) = ("bytes, including its references", SCHEMA_WITH_REFERENCES_BYTES_MAX);
                return Err(SchemaError::Limit { what, limit }.into());
            }
            let reference = Reference { name: next.name, text: found.text };
            open.push(Open { key, reference, pending: found.references.into_iter() });
        }
    }

    /// The references for a new version of `subject`. `latest` becomes the number that it has now.
    pub async fn pin(
        &self,
        references: &[(String, VersionName)],
        subject: &str,
    ) -> Result<Vec<SchemaReference>, RegistryError> {
        let mut pinned = Vec::new();
        for (name, target) in references {
            let version = match target.version {
                Version::Number(number) => number,
                Version::Latest => {
                    self.version(&qualified(&target.subject, subject), Version::Latest, Deleted::Hidden)
                        .await?
                        .version
                }
            };
            pinned.push(SchemaReference { name: name.clone(), subject: target.subject.clone(), version });
        }
        Ok(pinned)
    }

    async fn referenced(&self, name: &str, key: &(String, i32)) -> Result<Definition, RegistryError> {
        let (subject, number) = key;
        let version = if *number == -1 { Version::Latest } else { Version::Number(*number) };
        match self.get(with_query(version_path(subject, version)?, &[Deleted::Included.parameter()])).await {
            Err(error) if error.is_not_found() => {
                let reason = format!("the registry has no version {number} of the subject {subject}");
                Err(SchemaError::invalid(reason).in_reference(name).into())
            }
            found => Definition::from_json(&found?),
        }
    }
}

fn reference_bytes(reference: &SchemaReference) -> usize {
    size_of::<SchemaReference>() + reference.name.len() + reference.subject.len()
}
