//! The requests that change the registry. Each checks a permission, commits a decision and writes the audit log.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use wire::Operation;

use super::audience::Audience;
use super::reply::SchemaJson;
use super::request::parse_version;
use super::{Call, FRESH_WAIT, Outcome, Reply};
use crate::catalog::Catalog;
use crate::decide::matching::{Basis, Submission};
use crate::decide::registration::{self, Prepared, Registered};
use crate::decide::{Decision, deletion, scopes};
use crate::registry::CATCH_UP_WAIT;
use crate::settings::{LEVEL_FIELD, Mode};
use crate::{RegistryError, subject};

/// Clients wait 30 s or longer for a response.
const WRITE_WAIT: Duration = Duration::from_secs(25);

pub(super) async fn register(call: &Call, name: &str) -> Outcome {
    let named = call.request.subject(name);
    subject::check(&named)?;
    let submission = call.submission(&named).await?;
    if submission.id.is_none() {
        call.permissions.check_subject(Operation::Write, &named)?;
    }
    // While the topic is unavailable, producers can still register the schemas that it has.
    let caught_up = call.registry.follower.catch_up(call.registry.after(FRESH_WAIT)).await;
    let early = prepare(call, &named, &submission).await;
    let (basis, prepared) = match early {
        Ok((basis, Prepared::Exists(registered))) => {
            return reply_with_version(call, &basis.subject, &registered).await;
        }
        _ if caught_up.is_err() => {
            call.registry.follower.catch_up(call.registry.after(CATCH_UP_WAIT)).await?;
            prepare(call, &named, &submission).await?
        }
        early => early?,
    };
    let task_call = call.clone();
    let subject = basis.subject.clone();
    let registered =
        detached(call, async move { commit_version(&task_call, &submission, basis, prepared).await });
    reply_with_version(call, &subject, &registered.await?).await
}

async fn prepare(
    call: &Call,
    named: &str,
    submission: &Arc<Submission>,
) -> Result<(Basis, Prepared), RegistryError> {
    let basis = call
        .read_now(|catalog| Ok(Basis::of(catalog, &catalog.resolve_alias(named.to_owned()), submission)))?;
    subject::check(&basis.subject)?;
    if basis.mode == Mode::Import && submission.id.is_some() {
        call.permissions.check_cluster(Operation::Alter)?;
    } else {
        call.permissions.check_subject(Operation::Write, &basis.subject)?;
    }
    if submission.is_forced && basis.mode != Mode::Import {
        // It has the same effect as the level NONE.
        call.permissions.check_subject(Operation::AlterConfigs, &basis.subject)?;
    }
    if subject::split(&basis.subject).0 != subject::split(named).0 && !submission.extras.references.is_empty()
    {
        return Err(RegistryError::not_permitted(
            "A schema with references cannot be registered through an alias in another context",
        ));
    }
    let submission = Arc::clone(submission);
    call.registry
        .with_parser(move |parser| registration::prepare(parser, &basis, &submission).map(|it| (basis, it)))
        .await
}

async fn commit_version(
    call: &Call,
    submission: &Arc<Submission>,
    mut basis: Basis,
    mut prepared: Prepared,
) -> Result<Registered, RegistryError> {
    let mut write = call.registry.writer.begin(call.registry.after(WRITE_WAIT)).await?;
    let subject = basis.subject.clone();
    loop {
        let decide = |catalog: &Catalog| match Basis::of(catalog, &subject, submission) == basis {
            true => {
                registration::decide(catalog, &subject, &prepared).map(|(changes, it)| (changes, Some(it)))
            }
            false => Ok((Vec::new(), None)),
        };
        match write.attempt(decide).await? {
            Some(Some(registered)) => {
                if matches!(prepared, Prepared::New { .. }) {
                    audit(
                        call,
                        "RegisterSchema",
                        json!({"subject": subject, "version": registered.version, "id": registered.id}),
                    );
                }
                return Ok(registered);
            }
            Some(None) => {
                (basis, prepared) = prepare(call, &subject, submission).await?;
                if basis.subject != subject {
                    return Err(RegistryError::timed_out("the subject has just got an alias"));
                }
            }
            None => {}
        }
    }
}

async fn reply_with_version(
    call: &Call,
    subject: &str,
    Registered { id, version, content }: &Registered,
) -> Outcome {
    // Clients from 7.4 on need the metadata and rules that the registry has added.
    if call.request.audience == Audience::OldJava && !content.extras().has_contract() {
        return Ok(Reply::json(&json!({"id": id})));
    }
    let mut json = SchemaJson::of(content);
    json.id = Some(*id);
    json.version = Some(*version);
    let stored = call.read_now(|catalog| Ok(catalog.schema(subject::split(subject).0, *id).cloned()));
    match stored {
        Ok(Some(schema)) => call.reply_with_schema(&schema, json, false).await,
        _ => Ok(Reply::json(&json.for_audience(call.request.audience))),
    }
}

pub(super) async fn delete_subject(call: &Call, name: &str) -> Outcome {
    let subject = deletable_subject(call, name)?;
    let is_permanent = call.request.flag("permanent");
    let requested = json!({"subject": subject, "permanent": is_permanent});
    let decide = move |catalog: &Catalog| deletion::delete_subject(catalog, &subject, is_permanent);
    Ok(Reply::json(&commit(call, ("DeleteSubject", requested), decide).await?))
}

pub(super) async fn delete_version(call: &Call, name: &str, version: &str) -> Outcome {
    let subject = deletable_subject(call, name)?;
    let wanted = parse_version(version)?;
    let is_permanent = call.request.flag("permanent");
    let requested = json!({"subject": subject, "version": version, "permanent": is_permanent});
    let decide = move |catalog: &Catalog| deletion::delete_version(catalog, &subject, wanted, is_permanent);
    Ok(Reply::json(&commit(call, ("DeleteSchemaVersion", requested), decide).await?))
}

/// A deletion does not follow an alias, so that it removes only what the user has named.
fn deletable_subject(call: &Call, name: &str) -> Result<String, RegistryError> {
    let subject = call.request.subject(name);
    call.permissions.check_subject(Operation::Delete, &subject)?;
    if subject::split(&subject).1.is_empty() {
        Err(RegistryError::invalid_subject(&subject))
    } else {
        Ok(subject)
    }
}

pub(super) async fn update_config(call: &Call, name: &str) -> Outcome {
    let scope = configurable_scope(call, name)?;
    let update = call.request.config()?;
    let mut requested = json!({"subject": scope, "config": update.keys().collect::<Vec<_>>(), "compatibility": update.get("compatibility")});
    // Metadata and rule sets may be large, and their parameters may be secrets.
    for (name, value) in update.iter().filter(|(_, value)| !value.is_object() && !value.is_array()) {
        if requested.get(name).is_none() {
            requested[name] = value.clone();
        }
    }
    let sent: BTreeSet<String> = update.keys().cloned().collect();
    let decide = move |catalog: &Catalog| scopes::update_config(catalog, &scope, &update);
    let mut fields = commit(call, ("UpdateSchemaConfig", requested), decide).await?.to_map();
    if let Some(level) = fields.remove(LEVEL_FIELD) {
        fields.insert("compatibility".to_owned(), level);
    }
    fields.retain(|name, _| call.request.audience != Audience::OldJava || sent.contains(name));
    Ok(Reply::json(&fields))
}

pub(super) async fn delete_config(call: &Call, name: &str) -> Outcome {
    let scope = configurable_scope(call, name)?;
    let requested = json!({"subject": scope});
    let deleted = commit(call, ("DeleteSchemaConfig", requested), move |catalog| {
        scopes::delete_config(catalog, &scope)
    });
    Ok(Reply::json(&deleted.await?.to_map()))
}

fn configurable_scope(call: &Call, name: &str) -> Result<String, RegistryError> {
    let scope = call.request.subject(name);
    match subject::split(&scope).1 {
        "" => call.permissions.check_cluster(Operation::AlterConfigs)?,
        _ => call.permissions.check_subject(Operation::AlterConfigs, &scope)?,
    }
    subject::check_scope(&scope).map(|()| scope)
}

/// The mode `null` removes the scope's own mode.
pub(super) async fn set_mode(call: &Call, name: &str) -> Outcome {
    call.permissions.check_cluster(Operation::Alter)?;
    let scope = call.request.subject(name);
    let is_forced = call.request.flag("force");
    subject::check_scope(&scope)?;
    let name = call.request.settings()?.remove("mode");
    if name == Some(Value::Null) {
        let requested = json!({"subject": scope, "recursive": false});
        let decide = move |catalog: &Catalog| match catalog.own_mode(&scope) {
            Some(_) => scopes::delete_mode(catalog, &scope, false).map(|(changes, _)| (changes, ())),
            None => Ok((Vec::new(), ())),
        };
        commit(call, ("DeleteSchemaMode", requested), decide).await?;
        return Ok(Reply::json(&json!({"mode": null})));
    }
    let mode = name.as_ref().and_then(Value::as_str).and_then(Mode::from_name);
    let invalid = "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.";
    let mode = mode.ok_or_else(|| RegistryError::new(42204, invalid))?;
    let requested = json!({"subject": scope, "mode": mode.name(), "force": is_forced});
    commit(call, ("UpdateSchemaMode", requested), move |catalog| {
        scopes::set_mode(catalog, &scope, mode, is_forced)
    })
    .await?;
    Ok(Reply::json(&json!({"mode": mode.name()})))
}

pub(super) async fn delete_mode(call: &Call, name: &str) -> Outcome {
    call.permissions.check_cluster(Operation::Alter)?;
    let scope = call.request.subject(name);
    let is_recursive = call.request.flag("recursive");
    let requested = json!({"subject": scope, "recursive": is_recursive});
    let deleted = commit(call, ("DeleteSchemaMode", requested), move |catalog| {
        scopes::delete_mode(catalog, &scope, is_recursive)
    });
    Ok(Reply::json(&json!({"mode": deleted.await?.map(Mode::name)})))
}

pub(super) async fn delete_context(call: &Call, name: &str) -> Outcome {
    call.permissions.check_cluster(Operation::Alter)?;
    let context = subject::context_named(name);
    let requested = json!({"subject": context});
    commit(call, ("DeleteSchemaContext", requested), move |catalog| {
        scopes::delete_context(catalog, &context)
    })
    .await?;
    Ok(Reply { status: 204, ..Reply::text(String::new()) })
}

/// Decides with the newest state, and again whenever another node was faster.
async fn commit<T: Send + 'static>(
    call: &Call,
    (request, requested): (&'static str, Value),
    decide: impl Fn(&Catalog) -> Decision<T> + Send + Sync + 'static,
) -> Result<T, RegistryError> {
    let registry = Arc::clone(&call.registry);
    let task_call = call.clone();
    detached(call, async move {
        let deadline = registry.after(WRITE_WAIT);
        registry.follower.catch_up(registry.after(CATCH_UP_WAIT)).await?;
        let mut write = registry.writer.begin(deadline).await?;
        loop {
            if let Some(result) = write.attempt(&decide).await? {
                audit(&task_call, request, requested);
                return Ok(result);
            }
        }
    })
    .await
}

/// Finishes a change even if the client disconnects, so that the audit log has it.
async fn detached<T: Send + 'static>(
    call: &Call,
    change: impl Future<Output = Result<T, RegistryError>> + Send + 'static,
) -> Result<T, RegistryError> {
    let permit = Arc::clone(&call.registry.changes).try_acquire_owned();
    let permit = permit.map_err(|_| RegistryError::timed_out("too many changes are waiting"))?;
    let task = call.registry.host.spawn_isolated("schema registry change", async move {
        let _permit = permit;
        change.await
    });
    task.await.unwrap_or_else(|_| Err(RegistryError::internal()))
}

fn audit(call: &Call, request: &str, requested: Value) {
    if let Some(log) = &call.registry.context.audit_log {
        log.service_change(
            (security::REGISTRY_LISTENER, request),
            &call.permissions.user,
            call.permissions.address,
            requested,
        );
    }
}
