//! The forms that register a schema, change a compatibility level, and delete.

use admin::pasted;
use admin::registry::{Definition, Deleted, RegistryClient, SubjectVersion, Version, VersionName, diff};
use protocol::access::Operation;
use schemas::compatibility::Level;
use schemas::limits::REFERENCES_MAX;
use schemas::{Format, Origin};

use super::{is_external, page, registry, subject_url, text};
use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;
use crate::workers;

const GLOBAL_LEVEL: &str = "This level applies to the subjects that have no level of their own.";

fn writable(visit: &Visit) -> Result<RegistryClient, Problem> {
    match is_external(visit) {
        true => Err(Problem::invalid(
            "The console only reads an external registry. Use `weir schema` to change it.",
        )),
        false => registry(visit),
    }
}

fn sub_page<'a>(visit: &'a Visit, subject: &str, title: &str) -> Page<'a> {
    page(visit, title).crumb(subject, subject_url(visit, subject))
}

async fn latest(registry: &RegistryClient, subject: &str) -> Result<Option<SubjectVersion>, Problem> {
    match registry.version(subject, Version::Latest, Deleted::Hidden).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// The first submission only checks the schema. The button that registers it appears if it is compatible.
pub(super) async fn register(visit: Visit) -> Outcome {
    let registry = writable(&visit)?;
    let has_subject = visit.here().path != visit.url("/schemas/register").path;
    let subject = if has_subject { visit.param("subject") } else { pasted::name(visit.param("subject")) };
    let mut template = Definition::new(Format::Avro, String::new());
    let (mut checked, mut problem) = ((false, Markup::default()), None);
    if !visit.is_post() {
        if has_subject && let Some(SubjectVersion { definition, .. }) = latest(&registry, subject).await? {
            let indent =
                move || Definition { text: diff::pretty(definition.format, &definition.text), ..definition };
            template = workers::run_urgent(&visit, indent).await?;
        }
    } else if visit.is_confirmed() {
        match store(&visit, &registry, subject).await {
            Ok(notice) => return visit.done(subject_url(&visit, subject), notice),
            Err(failure) => problem = Some(failure),
        }
    } else {
        match check(&visit, &registry, subject).await {
            Ok(result) => checked = result,
            Err(failure) => problem = Some(failure),
        }
    }
    let (is_compatible, result) = checked;
    let fields = html! {
        (result)
        div.card.stack.schema-editor {
            @if !has_subject {
                (Field::new(&visit, "subject", "Subject").hint("`orders-value` describes the values of the topic orders.").required().text())
            }
            (schema_fields(&visit, &template))
            div.row {
                button class=[(!is_compatible).then_some("primary")] { "Check compatibility" }
                @if is_compatible { button.primary name="confirmed" value="on" { "Register" } }
            }
        }
    };
    let page = if has_subject {
        sub_page(&visit, subject, "New version")
    } else {
        page(&visit, "Register a schema")
    };
    page.problem(problem).body(form::post(Url::new(visit.here().path), fields))
}

fn schema_fields(visit: &Visit, template: &Definition) -> Markup {
    let formats =
        [Format::Avro, Format::Protobuf, Format::Json].map(|format| (format.name(), format.to_string()));
    let references =
        template.references.iter().map(|it| format!("{}={}@{}\n", it.name, it.subject, it.version));
    let references = Field::new(visit, "references", "References").value(references.collect::<String>());
    html! {
        (Field::new(visit, "format", "Format").value(template.format.name()).select(&formats))
        (Field::new(visit, "schema", "Schema").value(&template.text).required().area())
        (references.hint("One on each line: `NAME=SUBJECT@VERSION`. The default version is the latest.").area())
        (Field::new(visit, "normalize", "Normalize").hint("Ignores differences in order and spelling.").checkbox())
    }
}

/// The schema of the form, and whether to normalize it.
async fn submitted(
    visit: &Visit,
    registry: &RegistryClient,
    subject: &str,
) -> Result<(Definition, bool), Problem> {
    let format =
        Format::from_name(visit.param("format")).ok_or_else(|| Problem::invalid("Select a format."))?;
    let lines = visit.param("references").lines().map(pasted::name).filter(|line| !line.is_empty());
    let references: Result<Vec<_>, _> =
        lines.take(REFERENCES_MAX + 1).map(VersionName::parse_reference).collect();
    let references = references.map_err(|why| Problem::invalid(format!("A reference is invalid: {why}.")))?;
    let references = registry.pin(&references, subject).await?;
    let text = pasted::name(visit.param("schema")).replace("\r\n", "\n");
    Ok((Definition { references, ..Definition::new(format, text) }, !visit.param("normalize").is_empty()))
}

/// Whether the schema can be registered, with the reasons and its differences from the latest version.
async fn check(visit: &Visit, registry: &RegistryClient, subject: &str) -> Result<(bool, Markup), Problem> {
    let (schema, normalize) = submitted(visit, registry, subject).await?;
    let verdict = registry.check(subject, None, &schema, normalize).await?;
    let mut differences = Markup::default();
    if let Some(old) = latest(registry, subject).await? {
        let resolved = registry.resolve(schema, subject).await?;
        let (metadata, rule_set) = (old.definition.metadata.clone(), old.definition.rule_set.clone());
        // The registry stores another layout, and a new version inherits metadata and rules.
        let as_stored = move || {
            let parsed = resolved.parse(Origin::Stored).ok();
            let text =
                parsed.map(|it| if normalize { it.normalized_text() } else { it.stored_text().to_owned() });
            let definition = resolved.definition;
            Definition { text: text.unwrap_or(definition.text), metadata, rule_set, ..definition }
        };
        let new = workers::run_urgent(visit, as_stored).await?;
        let table = text::differences(visit, old.definition, new).await?;
        differences = widgets::section(format!("Differences from version {}", old.version), table);
    }
    let result = html! {
        @if verdict.is_compatible { div.note.good role="status" { "The schema is compatible. It is not registered yet." } }
        (form::warnings("The schema is not compatible", &verdict.reasons()))
        (differences)
    };
    Ok((verdict.is_compatible, result))
}

/// Returns the notice for the next page.
async fn store(visit: &Visit, registry: &RegistryClient, subject: &str) -> Result<String, Problem> {
    let (schema, normalize) = submitted(visit, registry, subject).await?;
    let before = latest(registry, subject).await?.map(|found| found.version);
    let id = registry.register(subject, &schema, normalize).await?;
    Ok(match latest(registry, subject).await {
        Ok(Some(found)) if Some(found.version) == before => {
            format!("The subject already has this schema, with the id {id}.")
        }
        _ => format!("Registered the schema with the id {id}."),
    })
}

pub(super) async fn global_level(visit: Visit) -> Outcome {
    let page = visit.page("Schemas").tab("Subjects", visit.url("/schemas"));
    let page = page.tab("Soft-deleted", visit.url("/schemas").with("deleted", true));
    level_form(&visit, page.tab("Compatibility", visit.url("/schemas/compatibility")), None).await
}

pub(super) async fn subject_level(visit: Visit) -> Outcome {
    let subject = visit.param("subject");
    level_form(&visit, sub_page(&visit, subject, "Compatibility"), Some(subject)).await
}

async fn level_form(visit: &Visit, page: Page<'_>, subject: Option<&str>) -> Outcome {
    let registry = writable(visit)?;
    let (level, is_own) = registry.level(subject).await?;
    if subject.is_none() && !visit.is_post() && !visit.may_on_cluster(Operation::AlterConfigs) {
        return page.body(html! {
            (widgets::facts([("Compatibility level", html! { (level.name()) })]))
            p.muted { (GLOBAL_LEVEL) " To change it, you need the ALTER_CONFIGS permission on the cluster." }
        });
    }
    let inherited = subject.map(|_| ("", "Inherit the global config"));
    let options: Vec<_> =
        inherited.into_iter().chain(Level::ALL.map(|level| (level.name(), level.name()))).collect();
    let current = if is_own || subject.is_none() { level.name() } else { "" };
    let fields = html! {
        @if subject.is_none() { p { (GLOBAL_LEVEL) } }
        (Field::new(visit, "level", "Compatibility level").value(current).select(&options))
        ul.muted {
            li { "BACKWARD: a new schema can read the data of the latest version. Upgrade consumers first." }
            li { "FORWARD: the latest version can read the data of a new schema. Upgrade producers first." }
            li { "FULL: both. TRANSITIVE: the same for all earlier versions. NONE: no check." }
        }
        (form::submit("Save"))
    };
    let submit = async {
        match Level::from_name(visit.param("level")) {
            Some(level) => registry.set_level(subject, level).await?,
            None if subject.is_none() || !visit.param("level").is_empty() => {
                return Err(Problem::invalid("Select a level."));
            }
            None if is_own => registry.reset_level(subject).await?,
            None => {}
        }
        let url = subject.map_or_else(|| visit.url("/schemas"), |subject| subject_url(visit, subject));
        visit.done(url, "Saved the compatibility level.")
    };
    page.form(fields, submit).await
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    let (registry, subject) = (writable(&visit)?, visit.param("subject"));
    let number = visit.parsed::<std::num::NonZeroU32>("version")?;
    let version = visit.parsed::<Version>("version")?;
    let what = number.map_or("the subject".to_owned(), |number| format!("version {number}"));
    let permanent = Field::new(&visit, "permanent", "Delete permanently");
    let fields = html! {
        p { "A soft deletion hides " (what) " from new producers. Consumers can still decode its records." }
        (permanent.hint("Records with these schemas may become unreadable. This cannot be undone.").checkbox())
        @if let Some(number) = number { (form::hidden("version", number)) }
        (form::confirmation(subject))
        (form::danger("Delete"))
    };
    let submit = async {
        visit.confirm(subject)?;
        let is_permanent = !visit.param("permanent").is_empty();
        match registry.delete(subject, version, false).await {
            Err(error) if error.is_soft_deleted() && is_permanent => {}
            Err(error) if error.is_soft_deleted() => {
                return Err(Problem::invalid("It is already soft-deleted."));
            }
            deleted => drop(deleted?),
        }
        if is_permanent {
            let failed = |error| {
                Problem::invalid(format!(
                    "It is soft-deleted, but not permanently: {}",
                    super::describe(error)
                ))
            };
            registry.delete(subject, version, true).await.map_err(failed)?;
        }
        let has_versions = registry.versions(subject, Deleted::Hidden).await.is_ok();
        let url = if has_versions { subject_url(&visit, subject) } else { visit.url("/schemas") };
        let action = if is_permanent { "Permanently deleted" } else { "Soft-deleted" };
        visit.done(
            url,
            format!("{action} {}{subject}.", number.map(|_| format!("{what} of ")).unwrap_or_default()),
        )
    };
    sub_page(&visit, subject, &format!("Delete {what}")).form(fields, submit).await
}
