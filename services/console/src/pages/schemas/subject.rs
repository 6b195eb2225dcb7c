//! One version of a subject, the differences between two versions, and a schema by its id.

use admin::registry::{Deleted, RegistryClient, SubjectVersion, Version, unqualified};
use protocol::access::Operation;
use schemas::Guid;
use schemas::framing::SchemaId;

use super::{describe, id_url, is_external, page, registry, subject_url, text, version_link};
use crate::html::form::Field;
use crate::messages::decode::json;
use crate::page::Page;
use crate::prelude::*;
use crate::topic::Topic;

/// Each needs a request.
const REFERRERS_MAX: usize = 20;
const USAGES_MAX: usize = 200;

struct Subject<'a> {
    visit: &'a Visit,
    registry: RegistryClient,
    name: &'a str,
    /// In ascending order, and whether each is soft-deleted.
    versions: Vec<(i32, bool)>,
    /// The highest version that is not deleted, if there is one.
    latest: i32,
    /// The topic whose keys or values have this subject.
    topic: Option<Topic>,
}

impl<'a> Subject<'a> {
    async fn of_page(visit: &'a Visit) -> Result<Subject<'a>, Problem> {
        let registry = registry(visit)?;
        let name = visit.param("subject");
        let versions = registry.version_states(name).await?;
        let latest = versions.iter().rfind(|(_, is_deleted)| !is_deleted).or(versions.last());
        let latest = latest.ok_or_else(|| Problem::not_found("The subject has no versions."))?.0;
        let topic = match ["-value", "-key"].iter().find_map(|suffix| unqualified(name).strip_suffix(suffix))
        {
            Some(topic) => Topic::load(visit, topic).await.ok(),
            None => None,
        };
        Ok(Subject { visit, registry, name, versions, latest, topic })
    }

    fn url(&self) -> Url {
        subject_url(self.visit, self.name)
    }

    async fn version(&self, parameter: &str, default: i32) -> Result<SubjectVersion, Problem> {
        let number = match self.visit.parsed::<Version>(parameter)? {
            Some(Version::Number(number)) => number,
            Some(Version::Latest) => self.latest,
            None => default,
        };
        Ok(self.registry.version(self.name, Version::Number(number), Deleted::Included).await?)
    }

    fn previous(&self, number: i32) -> Option<i32> {
        self.versions.iter().map(|(other, _)| *other).rfind(|other| *other < number)
    }

    /// Selects the buttons to show. Without a topic, the permissions are unknown.
    fn allows(&self, operation: Operation) -> bool {
        !is_external(self.visit) && self.topic.as_ref().is_none_or(|topic| topic.allows(operation))
    }

    fn page(&self) -> Page<'a> {
        let actions = html! {
            @if self.allows(Operation::Write) { a.button.primary href=(self.url().segment("register")) { "New version" } }
        };
        let mut page = page(self.visit, self.name).actions(actions).tab("Schema", self.url());
        page = page.tab("Differences", self.url().segment("differences"));
        page = page.tab("Sample", self.url().segment("sample"));
        if self.allows(Operation::AlterConfigs) {
            page = page.menu_item("Change compatibility", self.url().segment("compatibility"));
        }
        if self.allows(Operation::Delete) {
            page = page.menu_item("Delete subject", self.url().segment("delete"));
        }
        page
    }

    fn versions_table(&self, shown: i32) -> Markup {
        let version = |&(number, is_deleted): &(i32, bool)| {
            html! {
                a href=(self.url().with("version", number)) aria-current=[(number == shown).then_some("true")] { "Version " (number) }
                @if is_deleted { " " (widgets::badge(Tone::Warning, "soft-deleted")) }
            }
        };
        let changes = |&(number, _): &(i32, bool)| {
            let url = self.url().segment("differences").with("new", number);
            html! { @if self.previous(number).is_some() { a href=(url) { "Changes" } } }
        };
        let table = Table::new(self.visit, "Versions", self.versions.iter().rev().copied());
        table.column(Column::new("Version", version)).column(Column::number("Differences", changes)).render()
    }

    /// The versions that refer to this one, and the number of further schemas.
    async fn referrers(&self, number: i32) -> Result<(Vec<(String, i32)>, usize), String> {
        let ids = self.registry.referenced_by(self.name, Version::Number(number)).await.map_err(describe)?;
        let mut referrers = Vec::new();
        let mut others = ids.len().saturating_sub(REFERRERS_MAX);
        let context = admin::registry::context_prefix(self.name);
        for id in ids.into_iter().take(REFERRERS_MAX) {
            match self.registry.usages(id, Some(context), Deleted::Hidden).await {
                Err(error) if error.is_denied() || error.is_not_found() => others += 1,
                usages => referrers.extend(usages.map_err(describe)?),
            }
        }
        Ok((referrers, others))
    }
}

pub(super) async fn show(visit: Visit) -> Outcome {
    let subject = Subject::of_page(&visit).await?;
    let found = subject.version("version", subject.latest).await?;
    let name = subject.name;
    let number = found.version;
    let is_deleted = subject.versions.contains(&(number, true));
    let level = visit
        .part("Compatibility", async { subject.registry.level(Some(name)).await.map_err(describe) })
        .await;
    let referrers =
        if is_deleted { None } else { visit.part("Referenced by", subject.referrers(number)).await };
    let schema = text::schema(&visit, &found.definition, name).await?;
    let version = html! {
        (number) " "
        @if is_deleted { (widgets::badge(Tone::Warning, "soft-deleted")) }
        @else if number == subject.latest { (widgets::badge(Tone::Neutral, "latest")) }
    };
    let level = level.map_or_else(widgets::unknown, |(level, is_own)| {
        html! { (level.name()) @if !is_own { span.muted { " (inherited)" } } }
    });
    let mut facts = vec![
        ("Version", version),
        ("Id", html! { a href=(id_url(&visit, found.id, name)) { (found.id) } }),
        ("Format", html! { (found.definition.format.to_string()) }),
        ("Compatibility", level),
    ];
    let topic = subject.topic.as_ref().map(|topic| topic.name.as_str());
    facts.extend(topic.map(|topic| ("Topic", widgets::link(visit.url("/topics").segment(topic), topic))));
    facts.extend(found.guid.map(|guid| ("GUID", html! { code { (guid.to_string()) } })));
    let mut page = subject.page();
    if subject.allows(Operation::Delete) {
        page = page.menu_item("Delete this version", subject.url().segment("delete").with("version", number));
    }
    page.body(html! {
        (widgets::facts(facts))
        div.schema-columns {
            div.stack {
                (schema)
                @if let Some((referrers, others)) = referrers.filter(|(known, others)| known.len() + others > 0) {
                    (widgets::section("Referenced by", version_list(&visit, &referrers, others)))
                }
            }
            div { (subject.versions_table(number)) }
        }
    })
}

fn version_list(visit: &Visit, versions: &[(String, i32)], others: usize) -> Markup {
    let others = others + versions.len().saturating_sub(USAGES_MAX);
    html! {
        ul.card.schema-links {
            @for (subject, version) in versions.iter().take(USAGES_MAX) { li { (version_link(visit, subject, *version)) } }
            @if others > 0 { li.muted { (format::count(others)) " not shown" } }
        }
    }
}

pub(super) async fn sample(visit: Visit) -> Outcome {
    let subject = Subject::of_page(&visit).await?;
    let found =
        subject.registry.version(subject.name, Version::Number(subject.latest), Deleted::Included).await?;
    let sample =
        crate::messages::registry::sample(&visit, SchemaId::Number(found.id), subject.name, None).await;
    // The form of a topic offers only the subjects without a context.
    let topic = subject
        .topic
        .as_ref()
        .filter(|it| it.allows(Operation::Write) && unqualified(subject.name) == subject.name);
    match sample {
        Ok(sample) => subject.page().body(html! {
            p { "A record that is valid for version " (found.version) "." }
            (text::block(&json::pretty(&sample)))
            @if let Some(topic) = topic {
                (widgets::button(topic.url(&visit).segment("produce").with("sample", "on"), "Edit and produce it"))
            }
        }),
        Err(problem) => subject.page().problem(Some(problem)).body(Markup::default()),
    }
}

pub(super) async fn differences(visit: Visit) -> Outcome {
    let subject = Subject::of_page(&visit).await?;
    if subject.versions.len() == 1 {
        return subject.page().body(widgets::empty("The subject has only one version."));
    }
    let new = subject.version("new", subject.latest).await?;
    let old = subject.version("old", subject.previous(new.version).unwrap_or(new.version)).await?;
    let option = |(number, is_deleted): &(i32, bool)| {
        (number.to_string(), format!("Version {number}{}", if *is_deleted { " (soft-deleted)" } else { "" }))
    };
    let options: Vec<(String, String)> = subject.versions.iter().rev().map(option).collect();
    let fields = html! {
        div.row.schema-versions {
            (Field::new(&visit, "old", "From").value(old.version).select(&options))
            (Field::new(&visit, "new", "To").value(new.version).select(&options))
            button { "Compare" }
        }
    };
    let table = text::differences(&visit, old.definition, new.definition).await?;
    subject.page().body(html! { (form::get(subject.url().segment("differences"), fields)) (table) })
}

pub(super) async fn by_id(visit: Visit) -> Outcome {
    let registry = registry(&visit)?;
    let given = admin::pasted::name(visit.param("id"));
    let id = given.parse().ok().map(SchemaId::Number).or(Guid::parse(given).map(SchemaId::Guid));
    let id = id.ok_or_else(|| Problem::invalid("A schema id is a number or a GUID."))?;
    let context = Some(visit.param("context")).filter(|context| !context.is_empty());
    let definition = registry.schema(id, context).await?;
    let usages =
        visit.part("Subjects", async { registry.all_usages(id, context).await.map_err(describe) }).await;
    let usages = usages.unwrap_or_default();
    let parent = usages.first().map(|(subject, _)| subject.as_str()).or(context).unwrap_or_default();
    let schema = text::schema(&visit, &definition, parent).await?;
    page(&visit, format!("Schema {id}")).body(html! {
        div.schema-columns {
            section.stack { h2 { (definition.format.to_string()) } (schema) }
            @if !usages.is_empty() { (widgets::section("Used by", version_list(&visit, &usages, 0))) }
        }
    })
}
