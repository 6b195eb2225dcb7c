//! The requests that send a schema and change nothing: the look-up and the compatibility check.

use std::sync::Arc;

use schemas::Origin;
use serde_json::json;

use super::reply::SchemaJson;
use super::request::parse_version;
use super::{Call, Outcome, Reply};
use crate::catalog::{Catalog, Version, Wanted};
use crate::content::Content;
use crate::decide::compatibility::violations;
use crate::decide::matching::{Basis, Candidate, Submission};
use crate::parser::Parser;
use crate::{RegistryError, subject};

/// A larger body is read on a worker.
const INLINE_BODY_BYTES_MAX: usize = 64 << 10;
/// Older versions of a subject are compared on a worker.
const INLINE_VERSIONS_MAX: usize = 64;

impl Call {
    /// The schema in the body. The user must be able to read its references, because errors quote them.
    pub(super) async fn submission(&self, subject: &str) -> Result<Arc<Submission>, RegistryError> {
        let request = Arc::clone(&self.request);
        let submission = match request.body.len() {
            ..=INLINE_BODY_BYTES_MAX => request.submission()?,
            _ => self.registry.workers.run(move || request.submission()).await?,
        };
        for reference in &submission.extras.references {
            let target = subject::qualify(subject::split(subject).0, &reference.subject);
            if !self.permissions.may_read(&target) {
                // The version -1 is denied, because the latest version can change after this check.
                Box::pin(self.referenced_version(target, Wanted::Number(reference.version))).await?;
            }
        }
        Ok(Arc::new(submission))
    }

    /// Runs a job with the state of a subject. `name` is from the path.
    async fn with_basis<T: Send + 'static>(
        &self,
        (name, submission): (&str, &Arc<Submission>),
        job: impl FnOnce(&Parser, Basis, &Submission) -> Result<T, RegistryError> + Send + 'static,
    ) -> Result<T, RegistryError> {
        let basis = self.read_now(|catalog| {
            let subject = self.readable_subject(catalog, name)?;
            // An alias can lead to another context, in which the references name other versions.
            for reference in &submission.extras.references {
                let target = subject::qualify(subject::split(&subject).0, &reference.subject);
                if !self.permissions.may_read_version(catalog, &target, reference.version) {
                    self.permissions.check_read(&target)?;
                }
            }
            Ok(Basis::of(catalog, &subject, submission))
        })?;
        let submission = Arc::clone(submission);
        self.registry.with_parser(move |parser| job(parser, basis, &submission)).await
    }
}

pub(super) async fn look_up(call: &Call, name: &str) -> Outcome {
    let subject = call.request.subject(name);
    if !call.permissions.may_read(&subject) {
        return Box::pin(look_up_reference(call, subject)).await;
    }
    let submission = call.submission(&subject).await?;
    let with_deleted = call.request.flag("deleted");
    let find = || {
        call.with_basis((name, &submission), move |parser, basis, it| {
            find_in_contexts(parser, basis, it, with_deleted)
        })
    };
    let found = match call.read_now(|catalog| find_exact(call, catalog, name, &submission)) {
        Ok(found) => Ok(found),
        Err(_) => find().await,
    };
    // Serializers look schemas up all the time, so only a miss asks the leader.
    let (subject, version) = match found {
        Ok(found) if !found.1.is_deleted => found,
        _ => call.fresh(find).await?,
    };
    call.reply_with_schema(&version.schema, SchemaJson::of_version(&subject, &version), false).await
}

/// A serializer looks up each import. In a hidden subject, it finds only the versions that readable schemas reference.
async fn look_up_reference(call: &Call, subject: String) -> Outcome {
    let name = subject.clone();
    let readable = call.scan(move |call, catalog| {
        let mut versions = catalog.versions(&name).to_vec();
        versions.retain(|it| call.permissions.may_read_version(catalog, &name, it.number));
        Ok(versions)
    });
    let versions = readable.await?;
    if versions.is_empty() {
        call.permissions.check_read(&subject)?;
    }
    let submission = call.submission(&subject).await?;
    let basis =
        call.read_now(|catalog| Ok(Basis { versions, ..Basis::of(catalog, &subject, &submission) }))?;
    let with_deleted = call.request.flag("deleted");
    let found =
        call.registry.with_parser(move |parser| find_in_subject(parser, basis, &submission, with_deleted));
    let (subject, version) = found.await?;
    call.reply_with_schema(&version.schema, SchemaJson::of_version(&subject, &version), false).await
}

/// Finds a text that is exactly the stored one, without parsing it.
fn find_exact(
    call: &Call,
    catalog: &Catalog,
    name: &str,
    submission: &Submission,
) -> Result<(String, Version), RegistryError> {
    let subject = catalog.resolve_alias(call.request.subject(name));
    let is_quick = submission.text.len() <= INLINE_BODY_BYTES_MAX && call.permissions.may_read(&subject);
    let is_plain = is_quick && !submission.normalize && catalog.config(&subject).normalize != Some(true);
    let is_same = |content: &Content| {
        (content.format, &*content.text, content.extras())
            == (submission.format, &*submission.text, &submission.extras)
    };
    let mut newest =
        catalog.versions(&subject).iter().rev().take(if is_plain { INLINE_VERSIONS_MAX } else { 0 });
    let version = newest.find(|version| !version.is_deleted && is_same(&version.schema.content));
    Ok((subject, version.ok_or_else(RegistryError::no_match)?.clone()))
}

/// A subject that exists is never replaced by one from another context.
fn find_in_contexts(
    parser: &Parser,
    basis: Basis,
    submission: &Submission,
    with_deleted: bool,
) -> Result<(String, Version), RegistryError> {
    if basis.versions.is_empty() {
        let others: Vec<Basis> = {
            let catalog = &parser.state.read().catalog;
            let others =
                catalog.search_path(&basis.subject).filter(|other| !catalog.versions(other).is_empty());
            others.map(|other| Basis::of(catalog, &other, submission)).collect()
        };
        if let Some(found) =
            others.into_iter().find_map(|other| find_in_subject(parser, other, submission, with_deleted).ok())
        {
            return Ok(found);
        }
    }
    find_in_subject(parser, basis, submission, with_deleted)
}

fn find_in_subject(
    parser: &Parser,
    basis: Basis,
    submission: &Submission,
    with_deleted: bool,
) -> Result<(String, Version), RegistryError> {
    let versions = basis.versions.iter().filter(|version| with_deleted || !version.is_deleted);
    versions.clone().next().ok_or_else(|| RegistryError::no_subject(&basis.subject))?;
    if submission.text.trim().is_empty() {
        return Err(RegistryError::no_match());
    }
    let candidate = Candidate::parse(parser, &basis, submission, Origin::Stored)?;
    let version = candidate.look_up(parser, &basis, versions)?.ok_or_else(RegistryError::no_match)?.clone();
    Ok((basis.subject, version))
}

/// Without a version, it compares as a registration would.
pub(super) async fn compatibility(call: &Call, name: &str, version: Option<&str>) -> Outcome {
    let subject = call.request.subject(name);
    let wanted = version.map(parse_version).transpose()?;
    call.permissions.check_read(&subject)?;
    let submission = call.submission(&subject).await?;
    let check =
        || call.with_basis((name, &submission), move |parser, basis, it| compare(parser, &basis, it, wanted));
    let messages = match call.fresh(check).await {
        Err(error) if error.is_invalid_schema() && call.request.flag("verbose") => vec![error.to_string()],
        messages => messages?,
    };
    let mut response = json!({"is_compatible": messages.is_empty()});
    if call.request.flag("verbose") {
        response["messages"] = messages.into();
    }
    Ok(Reply::json(&response))
}

fn compare(
    parser: &Parser,
    basis: &Basis,
    submission: &Submission,
    wanted: Option<Wanted>,
) -> Result<Vec<String>, RegistryError> {
    let versions: Vec<&Version> = match wanted {
        None => basis.live().collect(),
        Some(Wanted::Latest) => basis.live().next_back().into_iter().collect(),
        Some(Wanted::Number(number)) => {
            vec![
                basis
                    .live()
                    .find(|version| version.number == number)
                    .ok_or_else(|| RegistryError::no_version(number))?,
            ]
        }
    };
    let origin = if basis.config.validate_new_schemas == Some(false) { Origin::Stored } else { Origin::New };
    let candidate = Candidate::parse(parser, basis, submission, origin)?;
    let extras = basis.inherit(candidate.content.extras());
    violations(parser, &basis.config, (&candidate.parsed, &extras), versions.into_iter())
}
