//! Where the schemas of records come from.

use admin::registry::{Deleted, RegistryClient, RegistryError, Version};
use futures_util::future::BoxFuture;
use schemas::framing::SchemaId;
use schemas::{Origin, Schema};

use crate::destination::Failure;

pub trait SchemaSource: Send + Sync {
    /// `subject` selects the context of a numeric id.
    fn schema<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, Result<Schema, LoadError>>;

    /// The id of the subject's latest version.
    fn latest<'a>(&'a self, _subject: &'a str) -> BoxFuture<'a, Result<SchemaId, LoadError>> {
        Box::pin(std::future::ready(Err(LoadError::Unusable("the registry has no subjects".to_owned()))))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The schema is unknown or invalid. Its records become dead letters.
    Unusable(String),
    /// The batch waits.
    Failed(Failure),
}

impl SchemaSource for RegistryClient {
    fn schema<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, Result<Schema, LoadError>> {
        Box::pin(async move {
            let resolved = self.load(id, Some(subject)).await.map_err(|error| classify(&error))?;
            resolved.parse(Origin::Stored).map_err(|error| LoadError::Unusable(error.to_string()))
        })
    }

    fn latest<'a>(&'a self, subject: &'a str) -> BoxFuture<'a, Result<SchemaId, LoadError>> {
        Box::pin(async move {
            let version = self.version(subject, Version::Latest, Deleted::Hidden).await;
            version.map(|version| SchemaId::Number(version.id)).map_err(|error| classify(&error))
        })
    }
}

/// A 404 without the registry's own code comes from a wrong URL, which must not turn all records into dead letters.
fn classify(error: &RegistryError) -> LoadError {
    let text = error.to_string();
    if matches!(error, RegistryError::Schema(_)) || (error.is_not_found() && error.code() != Some(404)) {
        LoadError::Unusable(text)
    } else if error.is_transient() {
        LoadError::Failed(Failure::Unavailable(text))
    } else {
        LoadError::Failed(Failure::Refused(text))
    }
}
