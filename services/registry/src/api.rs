//! Confluent's REST API: finds the function for a request, and decides how new the catalog must be for it.

mod audience;
mod changes;
mod look_up;
mod reply;
mod request;
mod schema_reads;
mod scope_reads;
mod subject_reads;

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use axum::http::request::Parts;
use bytes::Bytes;
use serde_json::json;

pub(crate) use self::reply::{Body, Reply};
use self::request::Request;
use crate::catalog::{Catalog, Version, Wanted};
use crate::permissions::Permissions;
use crate::registry::CATCH_UP_WAIT;
use crate::{Registry, RegistryError};

/// After this time without the newest records, a read uses the ones in memory.
const FRESH_WAIT: Duration = Duration::from_secs(2);

type Outcome = Result<Reply, RegistryError>;

/// One request of one user.
#[derive(Clone)]
struct Call {
    registry: Arc<Registry>,
    permissions: Permissions,
    request: Arc<Request>,
}

pub(crate) async fn respond(
    registry: &Arc<Registry>,
    permissions: Permissions,
    head: &Parts,
    body: Bytes,
) -> Reply {
    let request = match Request::of(head, body) {
        Ok(request) => Arc::new(request),
        Err(error) => return error.into(),
    };
    let call = Call { registry: Arc::clone(registry), permissions, request };
    let path: Vec<&str> = call.request.segments.iter().map(String::as_str).collect();
    let outcome = match call.request.method {
        Method::GET | Method::HEAD => call.get(&path).await,
        _ => Box::pin(call.other(&path)).await,
    };
    outcome.unwrap_or_else(Reply::from)
}

impl Call {
    async fn get(&self, path: &[&str]) -> Outcome {
        match *path {
            [] => Ok(Reply::json(&json!({}))),
            ["schemas", "types"] => Ok(Reply::json(&schemas::Format::ALL.map(schemas::Format::name))),
            // Serializers ask for these first, and fail at 403 or 405.
            ["associations", "resources" | "subjects", ..] => Ok(Reply::json(&json!([]))),
            ["v1", "metadata", "id"] => {
                let clusters = json!({"kafka-cluster": self.registry.context.cluster_id, "schema-registry-cluster": "weir"});
                Ok(Reply::json(&json!({"scope": {"path": [], "clusters": clusters}, "id": ""})))
            }
            ["v1", "metadata", "deployment"] => Ok(Reply::json(&json!({"attributes": []}))),
            ["v1", "metadata", "version"] => {
                Ok(Reply::json(&json!({"version": env!("CARGO_PKG_VERSION"), "commitId": "unknown"})))
            }
            ["schemas", "ids", id] => schema_reads::by_id(self, id, false).await,
            ["schemas", "ids", id, "schema"] => schema_reads::by_id(self, id, true).await,
            ["schemas", "guids", guid] => schema_reads::by_guid(self, guid).await,
            _ => Box::pin(self.get_changeable(path)).await,
        }
    }

    async fn get_changeable(&self, path: &[&str]) -> Outcome {
        match *path {
            ["schemas"] => subject_reads::schemas(self).await,
            ["schemas", "ids", id, list @ ("subjects" | "versions")] => {
                schema_reads::uses(self, id, list == "versions").await
            }
            ["schemas", "guids", guid, "ids"] => schema_reads::ids_of_guid(self, guid).await,
            ["subjects"] => subject_reads::subjects(self).await,
            ["subjects", subject, "versions"] => subject_reads::versions(self, subject).await,
            ["subjects", subject, "versions", version] => {
                subject_reads::version(self, subject, version, false).await
            }
            ["subjects", subject, "versions", version, "schema"] => {
                subject_reads::version(self, subject, version, true).await
            }
            ["subjects", subject, "versions", version, "referencedby"] => {
                subject_reads::referrers(self, subject, version).await
            }
            ["subjects", subject, "metadata"] => subject_reads::with_metadata(self, subject).await,
            ["config"] => scope_reads::config(self, "").await,
            ["config", scope] => scope_reads::config(self, scope).await,
            ["mode"] => scope_reads::mode(self, "").await,
            ["mode", scope] => scope_reads::mode(self, scope).await,
            ["contexts"] => scope_reads::contexts(self).await,
            _ => Err(unknown(path)),
        }
    }

    async fn other(&self, path: &[&str]) -> Outcome {
        match (self.request.method.as_str(), path) {
            ("POST", []) => Ok(Reply::json(&json!({}))),
            ("POST", ["subjects", subject]) => look_up::look_up(self, subject).await,
            ("POST", ["compatibility", "subjects", subject, "versions", version @ ..])
                if version.len() < 2 =>
            {
                look_up::compatibility(self, subject, version.first().copied()).await
            }
            ("POST", ["subjects", subject, "versions"]) => changes::register(self, subject).await,
            ("DELETE", ["subjects", subject]) => changes::delete_subject(self, subject).await,
            ("DELETE", ["subjects", subject, "versions", version]) => {
                changes::delete_version(self, subject, version).await
            }
            ("PUT", ["config", scope @ ..]) if scope.len() < 2 => {
                changes::update_config(self, &scope.concat()).await
            }
            ("DELETE", ["config", scope @ ..]) if scope.len() < 2 => {
                changes::delete_config(self, &scope.concat()).await
            }
            ("PUT", ["mode", scope @ ..]) if scope.len() < 2 => {
                changes::set_mode(self, &scope.concat()).await
            }
            ("DELETE", ["mode", scope @ ..]) if scope.len() < 2 => {
                changes::delete_mode(self, &scope.concat()).await
            }
            ("DELETE", ["contexts", context]) => changes::delete_context(self, context).await,
            _ => Err(unknown(path)),
        }
    }

    /// Reads the newest state. While the topic is unavailable, it reads the state in memory, but then does not report
    /// anything as missing.
    async fn fresh<T, F: Future<Output = Result<T, RegistryError>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<T, RegistryError> {
        let registry = &self.registry;
        let deadline = registry.after(CATCH_UP_WAIT);
        if registry.follower.catch_up(registry.after(FRESH_WAIT)).await.is_ok() {
            return read().await;
        }
        let is_loaded = registry.state.read().is_loaded;
        if is_loaded {
            match read().await {
                Err(error) if error.status() == 404 => {}
                result => return result,
            }
        }
        registry.follower.catch_up(deadline).await?;
        read().await
    }

    /// `read` must be quick.
    async fn read<T>(&self, read: impl Fn(&Catalog) -> Result<T, RegistryError>) -> Result<T, RegistryError> {
        self.fresh(|| std::future::ready(self.read_now(&read))).await
    }

    /// For a read that visits many subjects.
    async fn scan<T: Send + 'static>(
        &self,
        read: impl Fn(&Call, &Catalog) -> Result<T, RegistryError> + Clone + Send + 'static,
    ) -> Result<T, RegistryError> {
        self.fresh(|| {
            let call = self.clone();
            let read = read.clone();
            self.registry.workers.run(move || call.read_now(|catalog| read(&call, catalog)))
        })
        .await
    }

    fn read_now<T>(
        &self,
        read: impl FnOnce(&Catalog) -> Result<T, RegistryError>,
    ) -> Result<T, RegistryError> {
        let state = self.registry.state.read();
        if state.is_loaded {
            read(&state.catalog)
        } else {
            Err(RegistryError::store("this node is still reading it"))
        }
    }

    /// A version of a hidden subject that the user may read through a reference. Fails in the same way for all others.
    async fn referenced_version(&self, subject: String, wanted: Wanted) -> Result<Version, RegistryError> {
        self.scan(move |call, catalog| {
            let found = catalog.version(&subject, wanted, wanted != Wanted::Latest);
            if !found.as_ref().is_ok_and(|it| call.permissions.may_read_version(catalog, &subject, it.number))
            {
                call.permissions.check_read(&subject)?;
            }
            found.cloned()
        })
        .await
    }

    /// The subject for a name in the path, if the user may read it.
    fn readable_subject(&self, catalog: &Catalog, name: &str) -> Result<String, RegistryError> {
        let subject = self.request.subject(name);
        // Without this check, an error would name the target of an alias.
        self.permissions.check_read(&subject)?;
        let subject = catalog.resolve_alias(subject);
        self.permissions.check_read(&subject).map(|()| subject)
    }
}

/// Distinguishes a path that does not exist from one that needs another method.
fn unknown(path: &[&str]) -> RegistryError {
    match path {
        ["schemas" | "subjects" | "config" | "mode" | "contexts"]
        | ["subjects" | "config" | "mode", _]
        | ["subjects", _, "versions"]
        | ["subjects", _, "versions", _]
        | ["schemas", "ids", _] => RegistryError::new(405, "HTTP 405 Method Not Allowed"),
        _ => RegistryError::no_route(),
    }
}
