//! Reads subjects and their versions. Lists leave out the subjects that the user may not read.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::reply::SchemaJson;
use super::request::parse_version;
use super::{Call, Outcome, Reply};
use crate::catalog::{Catalog, Version, Wanted};
use crate::{RegistryError, subject};

/// Whether `subjectPrefix` selects a name that the user may read. Without it, a list of subjects covers all contexts.
fn selector<'a>(call: &'a Call, default: &str) -> impl Fn(&str) -> bool + use<'a> {
    let default = if call.request.context.is_none() { default } else { "" };
    let prefix = call.request.subject(call.request.parameter("subjectPrefix").unwrap_or(default));
    move |name| subject::has_prefix(name, &prefix) && call.permissions.may_read(name)
}

/// The selected aliases by the subject for which they stand, if the request asks for them.
fn selected_aliases(call: &Call, catalog: &Catalog) -> BTreeMap<String, Vec<String>> {
    let is_selected = selector(call, "");
    let mut aliases = BTreeMap::<_, Vec<_>>::new();
    if call.request.flag("aliases") {
        for alias in catalog.aliases().filter(|alias| is_selected(alias)) {
            aliases.entry(catalog.resolve_alias(alias.clone())).or_default().push(alias.clone());
        }
    }
    aliases.retain(|subject, _| call.permissions.may_read(subject));
    aliases
}

pub(super) async fn subjects(call: &Call) -> Outcome {
    call.scan(|call, catalog| {
        let has_prefix = selector(call, ":*:");
        let is_selected = call.request.deleted_filter();
        let subjects = catalog.subjects().filter(|(name, versions)| {
            has_prefix(name) && is_selected(versions.iter().all(|it| it.is_deleted))
        });
        Ok(Reply::json(&call.request.page(subjects.map(|(name, _)| name))?))
    })
    .await
}

pub(super) async fn schemas(call: &Call) -> Outcome {
    call.scan(|call, catalog| {
        let is_selected = &call.request.deleted_filter();
        let rule_type = call.request.parameter("ruleType").filter(|it| !it.is_empty());
        let only_latest = call.request.flag("latestOnly");
        let has_prefix = selector(call, "");
        let aliases = selected_aliases(call, catalog);
        let subjects =
            catalog.subjects().filter(|(name, _)| has_prefix(name) || aliases.contains_key(&***name));
        let versions = subjects.flat_map(|(name, versions)| {
            let latest =
                versions.iter().rposition(|version| is_selected(version.is_deleted)).filter(|_| only_latest);
            versions[latest.unwrap_or(0)..]
                .iter()
                .filter(|version| is_selected(version.is_deleted))
                .map(move |version| (name, version))
        });
        let has_rule = |(_, version): &(_, &Version)| {
            let rules = version.schema.content.extras().rule_set.as_ref();
            rule_type.is_none_or(|wanted| rules.is_some_and(|rules| rules.has_rule_of_type(wanted)))
        };
        let page = call
            .request
            .page(versions.filter(has_rule).map(|(name, version)| (Arc::clone(name), version.clone())))?;
        Ok(Reply::list_of_versions(page, aliases, call.request.audience))
    })
    .await
}

pub(super) async fn versions(call: &Call, name: &str) -> Outcome {
    let numbers = call.read(|catalog| {
        let subject = call.readable_subject(catalog, name)?;
        let is_selected = call.request.deleted_filter();
        let is_negative = call.request.flag("deletedAsNegative");
        catalog.version(&subject, Wanted::Latest, is_selected(true) || is_negative)?;
        let versions = catalog
            .versions(&subject)
            .iter()
            .filter(|it| is_selected(it.is_deleted) || is_negative && it.is_deleted);
        call.request.page(
            versions
                .map(|it| if is_negative && it.is_deleted { it.number.saturating_neg() } else { it.number }),
        )
    });
    Ok(Reply::json(&numbers.await?))
}

pub(super) async fn version(call: &Call, name: &str, version: &str, only_text: bool) -> Outcome {
    let wanted = parse_version(version)?;
    let with_deleted = call.request.flag("deleted");
    let named = call.request.subject(name);
    if !call.permissions.may_read(&named) {
        let version = call.referenced_version(named.clone(), wanted).await?;
        return call
            .reply_with_schema(&version.schema, SchemaJson::of_version(&named, &version), only_text)
            .await;
    }
    let found = call.read(|catalog| {
        let subject = call.readable_subject(catalog, name)?;
        let find = |subject: &str| {
            catalog.version(subject, wanted, with_deleted).map(|it| (subject.to_owned(), it.clone()))
        };
        // A subject that exists is never replaced by one from another context.
        let elsewhere = || {
            catalog
                .search_path(&subject)
                .filter(|_| catalog.versions(&subject).is_empty())
                .find_map(|it| find(&it).ok())
        };
        find(&subject).or_else(|error| elsewhere().ok_or(error))
    });
    let (subject, version) = found.await?;
    call.reply_with_schema(&version.schema, SchemaJson::of_version(&subject, &version), only_text).await
}

/// The ids of the schemas that have a reference to a version.
pub(super) async fn referrers(call: &Call, name: &str, version: &str) -> Outcome {
    let wanted = parse_version(version)?;
    let name = name.to_owned();
    call.scan(move |call, catalog| {
        let subject = call.readable_subject(catalog, &name)?;
        let is_selected = call.request.deleted_filter();
        let number = catalog.version(&subject, wanted, true)?.number;
        let referrers = catalog
            .referrers(&subject, number)
            .filter(|(name, it)| is_selected(it.is_deleted) && call.permissions.may_read(name));
        let mut ids: Vec<i32> = referrers.map(|(_, version)| version.schema.id).collect();
        ids.sort_unstable();
        ids.dedup();
        Ok(Reply::json(&call.request.page(ids)?))
    })
    .await
}

/// The newest version whose metadata has the given properties.
pub(super) async fn with_metadata(call: &Call, name: &str) -> Outcome {
    let request = &call.request;
    let wanted: Vec<(&str, &str)> = request.parameters("key").zip(request.parameters("value")).collect();
    let found = call.read(|catalog| {
        let subject = call.readable_subject(catalog, name)?;
        let with_deleted = request.flag("deleted");
        catalog.version(&subject, Wanted::Latest, with_deleted)?;
        let has_properties = |version: &&Version| {
            let metadata = version.schema.content.extras().metadata.as_ref();
            metadata.is_some_and(|it| {
                wanted.iter().all(|(key, value)| it.properties.get(*key).is_some_and(|it| it == value))
            })
        };
        let mut versions =
            catalog.versions(&subject).iter().filter(|version| with_deleted || !version.is_deleted);
        let version = versions.rfind(has_properties).ok_or_else(RegistryError::no_match)?.clone();
        Ok((subject, version))
    });
    let (subject, version) = found.await?;
    call.reply_with_schema(&version.schema, SchemaJson::of_version(&subject, &version), false).await
}
