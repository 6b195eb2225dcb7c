//! A client of Confluent's REST API for schema registries. It works with the built-in registry and with others.
//!
//! The client caches nothing. It repeats a request only at another server of the registry, and never a deletion.

pub mod diff;
mod error;
mod message_indexes;
mod model;
mod references;
mod transport;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::Arc;

use hyper::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schemas::Guid;
use schemas::compatibility::Level;
use schemas::framing::SchemaId;
use serde_json::{Value, json};

pub use error::{RegistryError, codes};
pub use message_indexes::split_indexes;
pub use model::{
    Definition, Deleted, SchemaReference, SubjectVersion, Verdict, Version, VersionName, context_prefix,
    qualified, unqualified,
};
pub use references::Resolved;
pub use transport::{Credentials, HttpOptions, RegistryUrl};

use model::{integer, list, text};
use transport::Transport;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
/// The most that Confluent's registry returns by default.
const PAGE_SCHEMAS_MAX: usize = 1000;

/// Clones share their connections. Where a function takes an optional subject, None selects the global setting.
#[derive(Clone)]
pub struct RegistryClient {
    transport: Arc<Transport>,
}

/// Reading.
impl RegistryClient {
    /// As prefixes of subjects, such as `:.staging:`. That of the default context is empty.
    pub async fn contexts(&self) -> Result<Vec<String>, RegistryError> {
        match self.get("/contexts".to_owned()).await {
            Err(error) if error.is_not_found() => Ok(vec![String::new()]),
            response => list(&response?, |name| Ok(model::prefix_of(&text(name)?))),
        }
    }

    /// Sorted. Without a prefix, the subjects of all contexts.
    pub async fn subjects(
        &self,
        prefix: Option<&str>,
        deleted: Deleted,
    ) -> Result<Vec<String>, RegistryError> {
        let path = with_query("/subjects".to_owned(), &[("subjectPrefix", prefix), deleted.parameter()]);
        let mut subjects = list(&self.get(path).await?, text)?;
        // Some registries ignore the parameter.
        if let Some(prefix) = prefix.filter(|prefix| !prefix.starts_with(':')) {
            subjects.retain(|subject| subject.starts_with(prefix));
        }
        subjects.sort_unstable();
        Ok(subjects)
    }

    /// In ascending order.
    pub async fn versions(&self, subject: &str, deleted: Deleted) -> Result<Vec<i32>, RegistryError> {
        let path = with_query(format!("/subjects/{}/versions", segment(subject)?), &[deleted.parameter()]);
        let mut versions = list(&self.get(path).await?, integer)?;
        versions.sort_unstable();
        Ok(versions)
    }

    /// All versions in ascending order, and whether each is soft-deleted.
    pub async fn version_states(&self, subject: &str) -> Result<Vec<(i32, bool)>, RegistryError> {
        let all = self.versions(subject, Deleted::Included).await?;
        let live = optional(self.versions(subject, Deleted::Hidden).await)?.unwrap_or_default();
        Ok(all.into_iter().map(|number| (number, live.binary_search(&number).is_err())).collect())
    }

    /// The subject's own versions. Other requests follow its alias instead.
    pub async fn own_versions(
        &self,
        subject: &str,
        deleted: Deleted,
    ) -> Result<Vec<SubjectVersion>, RegistryError> {
        let mut versions = Vec::new();
        self.each_schema(&[("subjectPrefix", Some(subject)), deleted.parameter()], &mut |json| {
            let version = SubjectVersion::from_json(subject, json)?;
            versions.extend(Some(version).filter(|version| version.subject == subject));
            Ok(())
        })
        .await?;
        Ok(versions)
    }

    /// The names in all contexts that stand for a subject with versions.
    pub async fn aliases(&self) -> Result<BTreeSet<String>, RegistryError> {
        let mut aliases = BTreeSet::new();
        let latest = flag("latestOnly", true);
        let deleted = Deleted::Included.parameter();
        let parameters = [("subjectPrefix", Some(":*:")), flag("aliases", true), latest, deleted];
        self.each_schema(&parameters, &mut |json| {
            if !json["aliases"].is_null() {
                aliases.extend(list(&json["aliases"], text)?);
            }
            Ok(())
        })
        .await?;
        Ok(aliases)
    }

    /// Reads all pages of `/schemas`.
    async fn each_schema(
        &self,
        parameters: &[(&str, Option<&str>)],
        visit: &mut (dyn FnMut(&Value) -> Result<(), RegistryError> + Send),
    ) -> Result<(), RegistryError> {
        let path = with_query("/schemas".to_owned(), parameters);
        let mut offset = 0;
        let mut limit = PAGE_SCHEMAS_MAX;
        let mut previous = None;
        loop {
            let page = match self.get(format!("{path}&offset={offset}&limit={limit}")).await {
                // The page may be too large.
                Err(RegistryError::InvalidResponse(_)) if limit > 1 => {
                    limit /= 10;
                    continue;
                }
                page => page?,
            };
            // Some registries ignore the offset.
            if page.get(0).is_none_or(|first| Some(first) == previous.as_ref()) {
                return Ok(());
            }
            for json in page.as_array().into_iter().flatten() {
                visit(json)?;
                offset += 1;
            }
            previous = page.get(0).cloned();
        }
    }

    /// The highest id that the context of this version has ever used, if the registry reports it.
    pub async fn max_id(&self, version: &SubjectVersion) -> Result<Option<i32>, RegistryError> {
        let context = Some(context_prefix(&version.subject)).filter(|prefix| !prefix.is_empty());
        let parameters = [("subject", context), flag("fetchMaxId", true)];
        let found =
            optional(self.get(with_query(format!("/schemas/ids/{}", version.id), &parameters)).await)?;
        Ok(found.and_then(|json| integer(&json["maxId"]).ok()))
    }

    pub async fn version(
        &self,
        subject: &str,
        version: Version,
        deleted: Deleted,
    ) -> Result<SubjectVersion, RegistryError> {
        let path = with_query(version_path(subject, version)?, &[deleted.parameter()]);
        SubjectVersion::from_json(subject, &self.get(path).await?)
    }

    /// The ids of the schemas that refer to this version.
    pub async fn referenced_by(&self, subject: &str, version: Version) -> Result<Vec<i32>, RegistryError> {
        list(&self.get(format!("{}/referencedby", version_path(subject, version)?)).await?, integer)
    }

    /// `subject` selects the context of a numeric id. The schema need not belong to that subject.
    pub async fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Definition, RegistryError> {
        Definition::from_json(&self.schema_json(id, subject).await?)
    }

    async fn schema_json(&self, id: SchemaId, subject: Option<&str>) -> Result<Value, RegistryError> {
        match id {
            SchemaId::Guid(guid) => self.get(format!("/schemas/guids/{guid}")).await,
            SchemaId::Number(id) => {
                self.get_in_context(format!("/schemas/ids/{id}"), subject, Deleted::Hidden).await
            }
        }
    }

    /// The id of a GUID in each context that has it, with the prefix of that context.
    pub async fn ids_of(&self, guid: Guid) -> Result<Vec<(String, i32)>, RegistryError> {
        let entry = |json: &Value| Ok((model::prefix_of(&text(&json["context"])?), integer(&json["id"])?));
        list(&self.get(format!("/schemas/guids/{guid}/ids")).await?, entry)
    }

    /// The subjects and versions that have this id, sorted.
    pub async fn usages(
        &self,
        id: i32,
        subject: Option<&str>,
        deleted: Deleted,
    ) -> Result<Vec<(String, i32)>, RegistryError> {
        let response = self.get_in_context(format!("/schemas/ids/{id}/versions"), subject, deleted).await?;
        let mut usages = list(&response, |json| Ok((text(&json["subject"])?, integer(&json["version"])?)))?;
        usages.sort_unstable();
        Ok(usages)
    }

    /// Like `usages` with soft-deleted versions. For a GUID, it covers all contexts.
    pub async fn all_usages(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Vec<(String, i32)>, RegistryError> {
        let ids = match id {
            SchemaId::Number(id) => vec![(subject.unwrap_or_default().to_owned(), id)],
            SchemaId::Guid(guid) => self.ids_of(guid).await?,
        };
        let mut usages = Vec::new();
        for (context, id) in ids {
            usages.extend(self.usages(id, Some(&context), Deleted::Included).await?);
        }
        Ok(usages)
    }

    /// Some registries find an id only if the subject has it. The second request names only the context.
    async fn get_in_context(
        &self,
        path: String,
        subject: Option<&str>,
        deleted: Deleted,
    ) -> Result<Value, RegistryError> {
        let get = |subject| self.get(with_query(path.clone(), &[("subject", subject), deleted.parameter()]));
        let subject = subject.filter(|subject| !subject.is_empty());
        let context = subject.map(context_prefix).filter(|prefix| !prefix.is_empty());
        match get(subject).await {
            Err(error) if (error.is_not_found() || error.is_denied()) && context != subject => {
                get(context).await
            }
            response => response,
        }
    }

    /// The version of the subject that has this schema, or None.
    pub async fn look_up(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Option<SubjectVersion>, RegistryError> {
        let path = with_query(format!("/subjects/{}", segment(subject)?), &[flag("normalize", normalize)]);
        let found = optional(self.transport.call(Method::POST, &path, Some(schema.to_json())).await)?;
        found.map(|json| SubjectVersion::from_json(subject, &json)).transpose()
    }

    /// Compares a schema with one version, or with the versions that a registration would compare it with.
    pub async fn check(
        &self,
        subject: &str,
        version: Option<Version>,
        schema: &Definition,
        normalize: bool,
    ) -> Result<Verdict, RegistryError> {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let path = format!("/compatibility/subjects/{}/versions{version}", segment(subject)?);
        let path = with_query(path, &[flag("verbose", true), flag("normalize", normalize)]);
        match self.transport.call(Method::POST, &path, Some(schema.to_json())).await {
            Err(error) if version.is_empty() && error.code() == Some(codes::SUBJECT_NOT_FOUND) => {
                Ok(Verdict { is_compatible: true, messages: Vec::new() })
            }
            response => Verdict::from_json(&response?),
        }
    }

    async fn get(&self, path: String) -> Result<Value, RegistryError> {
        self.transport.call(Method::GET, &path, None).await
    }
}

/// Changing subjects.
impl RegistryClient {
    /// Returns the id. A schema that the subject already has gets no new version.
    pub async fn register(
        &self,
        subject: &str,
        schema: &Definition,
        normalize: bool,
    ) -> Result<i32, RegistryError> {
        let path = format!("/subjects/{}/versions", segment(subject)?);
        let path = with_query(path, &[flag("normalize", normalize)]);
        integer(&self.transport.call(Method::POST, &path, Some(schema.to_json())).await?["id"])
    }

    /// Registers a version with its id and number, which needs the mode IMPORT. Returns the id.
    pub async fn import(&self, version: &SubjectVersion) -> Result<i32, RegistryError> {
        let mut body = version.definition.to_json();
        (body["id"], body["version"]) = (version.id.into(), version.version.into());
        let path = format!("/subjects/{}/versions?normalize=false", segment(&version.subject)?);
        integer(&self.transport.call(Method::POST, &path, Some(body)).await?["id"])
    }

    /// Deletes one version, or without a version the subject.
    pub async fn delete(
        &self,
        subject: &str,
        version: Option<Version>,
        permanent: bool,
    ) -> Result<Vec<i32>, RegistryError> {
        match version {
            Some(version) => Ok(vec![self.delete_version(subject, version, permanent).await?]),
            None => self.delete_subject(subject, permanent).await,
        }
    }

    /// Returns the deleted versions. A permanent deletion must follow a soft one.
    pub async fn delete_subject(&self, subject: &str, permanent: bool) -> Result<Vec<i32>, RegistryError> {
        let path = with_query(format!("/subjects/{}", segment(subject)?), &[flag("permanent", permanent)]);
        list(&self.transport.call(Method::DELETE, &path, None).await?, integer)
    }

    /// Returns the number of the version. A permanent deletion must follow a soft one.
    pub async fn delete_version(
        &self,
        subject: &str,
        version: Version,
        permanent: bool,
    ) -> Result<i32, RegistryError> {
        let path = with_query(version_path(subject, version)?, &[flag("permanent", permanent)]);
        integer(&self.transport.call(Method::DELETE, &path, None).await?)
    }
}

/// Configs and modes.
impl RegistryClient {
    /// The subject's own config as the registry returns it, or None.
    pub async fn config(&self, subject: Option<&str>) -> Result<Option<Value>, RegistryError> {
        optional(self.get(setting_path("config", subject)?).await)
    }

    /// The id of the Kafka cluster that stores the schemas, if the registry reports it.
    pub async fn cluster_id(&self) -> Result<Option<String>, RegistryError> {
        let found = optional(self.get("/v1/metadata/id".to_owned()).await)?;
        Ok(found.and_then(|json| json["scope"]["clusters"]["kafka-cluster"].as_str().map(str::to_owned)))
    }

    /// Takes a result of `config`.
    pub async fn set_config(&self, subject: Option<&str>, config: &Value) -> Result<(), RegistryError> {
        let mut body = config.as_object().cloned().unwrap_or_default();
        if let Some(level) = body.remove("compatibilityLevel") {
            body.insert("compatibility".to_owned(), level);
        }
        self.transport.call(Method::PUT, &setting_path("config", subject)?, Some(body.into())).await.map(drop)
    }

    /// Succeeds also if the subject has no config.
    pub async fn delete_config(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        optional(self.transport.call(Method::DELETE, &setting_path("config", subject)?, None).await).map(drop)
    }

    /// The level that applies, and whether it is the subject's own.
    pub async fn level(&self, subject: Option<&str>) -> Result<(Level, bool), RegistryError> {
        let (name, is_own) = self.setting("config", "compatibilityLevel", subject).await?;
        let level = name.map_or(Some(Level::default()), |name| Level::from_name(&name));
        Ok((level.ok_or(RegistryError::InvalidResponse("the compatibility level is unknown"))?, is_own))
    }

    /// Keeps the other fields of the config, such as an alias.
    pub async fn reset_level(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        let config = self.config(subject).await?.unwrap_or_default();
        let mut fields = config.as_object().into_iter().flatten();
        match fields.any(|(name, value)| name != "compatibilityLevel" && !value.is_null()) {
            true => self.set_config(subject, &json!({ "compatibility": null })).await,
            false => self.delete_config(subject).await,
        }
    }

    pub async fn set_level(&self, subject: Option<&str>, level: Level) -> Result<(), RegistryError> {
        self.set_config(subject, &json!({ "compatibility": level.name() })).await
    }

    /// The mode that applies, such as `READWRITE`, and whether it is the subject's own.
    pub async fn mode(&self, subject: Option<&str>) -> Result<(String, bool), RegistryError> {
        let (mode, is_own) = self.setting("mode", "mode", subject).await?;
        Ok((mode.unwrap_or_else(|| "READWRITE".to_owned()), is_own))
    }

    pub async fn own_mode(&self, subject: Option<&str>) -> Result<Option<String>, RegistryError> {
        optional(self.get(setting_path("mode", subject)?).await)?.map(|json| text(&json["mode"])).transpose()
    }

    /// `force` allows IMPORT although subjects exist.
    pub async fn set_mode(
        &self,
        subject: Option<&str>,
        mode: &str,
        force: bool,
    ) -> Result<(), RegistryError> {
        let path = with_query(setting_path("mode", subject)?, &[flag("force", force)]);
        self.transport.call(Method::PUT, &path, Some(json!({ "mode": mode }))).await.map(drop)
    }

    /// Succeeds also if the subject has no mode.
    pub async fn delete_mode(&self, subject: &str) -> Result<(), RegistryError> {
        let path = setting_path("mode", Some(subject))?;
        optional(self.transport.call(Method::DELETE, &path, None).await).map(drop)
    }

    /// Tries the subject's own value, then the one that it inherits. Some registries ignore `defaultToGlobal`.
    async fn setting(
        &self,
        resource: &str,
        field: &str,
        subject: Option<&str>,
    ) -> Result<(Option<String>, bool), RegistryError> {
        let own = setting_path(resource, subject)?;
        let inherited = subject.map(|_| [format!("{own}?defaultToGlobal=true"), format!("/{resource}")]);
        for (index, path) in [own].into_iter().chain(inherited.into_iter().flatten()).enumerate() {
            if let Some(value) =
                optional(self.get(path).await)?.as_ref().and_then(|json| json[field].as_str())
            {
                return Ok((Some(value.to_owned()), index == 0));
            }
        }
        Ok((None, false))
    }
}

fn optional<T>(response: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match response {
        Err(error) if error.is_not_found() => Ok(None),
        response => response.map(Some),
    }
}

/// Servers and proxies resolve dots in a path, even if they are escaped.
fn segment(subject: &str) -> Result<String, RegistryError> {
    if matches!(subject, "" | "." | "..") {
        return Err(RegistryError::InvalidRequest(format!("{subject:?} is not a valid subject")));
    }
    Ok(utf8_percent_encode(subject, ESCAPED).to_string())
}

fn version_path(subject: &str, version: Version) -> Result<String, RegistryError> {
    Ok(format!("/subjects/{}/versions/{version}", segment(subject)?))
}

fn setting_path(resource: &str, subject: Option<&str>) -> Result<String, RegistryError> {
    match subject {
        Some(subject) => Ok(format!("/{resource}/{}", segment(subject)?)),
        None => Ok(format!("/{resource}")),
    }
}

fn flag(name: &'static str, is_set: bool) -> (&'static str, Option<&'static str>) {
    (name, is_set.then_some("true"))
}

fn with_query(mut path: String, parameters: &[(&str, Option<&str>)]) -> String {
    let given = parameters.iter().filter_map(|(name, value)| Some((name, (*value)?)));
    for (index, (name, value)) in given.enumerate() {
        let separator = if index == 0 { '?' } else { '&' };
        let _ = write!(path, "{separator}{name}={}", utf8_percent_encode(value, ESCAPED));
    }
    path
}

#[cfg(test)]
mod tests;
