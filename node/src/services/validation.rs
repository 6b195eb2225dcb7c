//! Gives the broker the schemas of this node's registry, for topics with schema validation.

use std::sync::Arc;

use broker::{Broker, LoadError, SchemaSource};
use registry::{Registry, StoredSchema};
use schemas::Schema;
use schemas::framing::SchemaId;
use wire::BoxFuture;

pub(super) fn attach(broker: &Broker, registry: &Arc<Registry>) {
    broker.set_schema_source(Arc::new(Source(Arc::clone(registry))));
}

struct Source(Arc<Registry>);

impl Source {
    fn find(&self, subject: Option<&str>, id: SchemaId) -> Option<Arc<StoredSchema>> {
        match subject {
            Some(subject) => self.0.find(subject, id),
            None => self.0.find_id(id),
        }
    }
}

impl SchemaSource for Source {
    fn revision(&self) -> u64 {
        self.0.revision()
    }

    fn has(&self, subject: Option<&str>, id: SchemaId) -> bool {
        self.find(subject, id).is_some()
    }

    fn cached(&self, subject: Option<&str>, id: SchemaId) -> Option<Arc<Schema>> {
        self.0.parsed_now(&self.find(subject, id)?)
    }

    fn load<'a>(
        &'a self,
        subject: Option<&'a str>,
        id: SchemaId,
    ) -> BoxFuture<'a, Result<Arc<Schema>, LoadError>> {
        Box::pin(async move {
            let deleted = || LoadError::Temporary(format!("schema {id} was just deleted"));
            let stored = self.find(subject, id).ok_or_else(deleted)?;
            self.0.parsed(&stored).await.map_err(|error| match error.is_retriable() {
                true => LoadError::Temporary(error.to_string()),
                false => LoadError::Invalid(error.to_string()),
            })
        })
    }

    fn catch_up(&self) -> BoxFuture<'_, Result<(), LoadError>> {
        Box::pin(async { self.0.catch_up().await.map_err(|error| LoadError::Temporary(error.to_string())) })
    }
}
