//! The form that creates or edits a delivery. Its fields follow from the tables of settings.
//!
//! **Invariant:** no response contains a secret, not even one that the user has just typed.

use admin::AdminError;
use admin::deliveries::form::{DestinationForm, Input, SettingField};
use admin::deliveries::operations::{self, Change, FROM};
use metadata::deliveries::{SECRET_PREFIX, TO, TOPIC, TOPIC_PATTERN};

use super::changes::requested;
use super::draft::{Draft, OTHER_GROUP, POSITION_HINT, is_long};
use super::{may_create, preview, url};
use crate::html::form::Field;
use crate::page::Page;
use crate::prelude::*;
use crate::settings::without_links;

pub(super) const SCRIPT: &str = "/assets/deliveries.js";
const PREVIEW_ROWS: usize = 10;

fn forms(visit: &Visit) -> impl Iterator<Item = DestinationForm> + use<> {
    (visit.request().console.delivery_forms)().into_iter()
}

fn new_page<'a>(visit: &'a Visit, title: &str) -> Result<Page<'a>, Problem> {
    // A submitted form reaches the broker, which records the denial.
    if !visit.is_post() && !may_create(visit) {
        return Err(Problem::denied("You need the ALTER_CONFIGS permission on the group of the delivery."));
    }
    Ok(visit.page(title).crumb("Deliveries", visit.url("/deliveries")))
}

pub(super) async fn choose(visit: Visit) -> Outcome {
    new_page(&visit, "Create a delivery")?.body(html! {
        p.muted { "Select the kind of destination." }
        div.kinds {
            @for DestinationForm { title, kind, .. } in forms(&visit) {
                div.card {
                    h2 { a href=(visit.here().segment(kind.id)) { (title) } }
                    p { (kind.summary) }
                    p { code.muted { (kind.url_prefixes.join(" ")) } }
                }
            }
        }
    })
}

pub(super) async fn create(visit: Visit) -> Outcome {
    let form = forms(&visit).find(|form| form.kind.id == visit.param("kind"));
    let form = form.ok_or_else(|| Problem::not_found("There is no such kind of destination."))?;
    let page = new_page(&visit, form.title)?.crumb("Create", visit.url("/delivery/new"));
    respond(page, &Draft::new(&visit, form, None)).await
}

pub(super) async fn edit(visit: Visit) -> Outcome {
    let (delivery, page) = requested(&visit, "Edit").await?;
    let fits =
        |form: &DestinationForm| form.kind.url_prefixes.iter().any(|it| delivery.setting(TO).starts_with(it));
    // A delivery with an invalid URL gets the first form, in which the user can correct it.
    let form = forms(&visit).min_by_key(|form| !fits(form)).expect("the node has destinations");
    respond(page, &Draft::new(&visit, form, Some(delivery))).await
}

async fn respond(page: Page<'_>, draft: &Draft<'_>) -> Outcome {
    let visit = draft.visit;
    let result = match visit.param("step") {
        _ if !visit.is_post() => Ok(html! {
            p.muted { "The preview tests the destination, and shows what the first records become. It stores nothing." }
        }),
        "preview" => Box::pin(try_out(draft)).await,
        "check" => Box::pin(check(draft)).await.map(|()| Markup::default()),
        _ => match Box::pin(save(draft)).await {
            Ok(notice) => return visit.done(url(visit, draft.name()), notice),
            Err(problem) => Err(problem),
        },
    };
    let force = Field::new(visit, "force", "Save even if the destination fails its test").replaced("");
    page.script(SCRIPT).problem(result.as_ref().err().cloned()).body(html! {
        @if draft.has_typed_secret() { p.note.warning { "Enter the secrets again, because pages never contain them." } }
        form.editor method="post" action=(visit.here().path) {
            div.stack { (fields(draft)) }
            section.card.stack aria-label="Preview" {
                div.row {
                    button name="step" value="preview" { "Preview" }
                    (form::submit(if draft.present.is_some() { "Save" } else { "Create delivery" }))
                }
                (force.checkbox())
                div.stack id="preview" aria-live="polite" { (result.unwrap_or_default()) }
            }
        }
    })
}

/// The advice names options of the command.
fn without_advice(error: AdminError) -> Problem {
    Problem { text: error.to_string(), ..Problem::from(error) }
}

async fn try_out(draft: &Draft<'_>) -> Result<Markup, Problem> {
    let trial = operations::preview(draft.visit.client(), draft.name(), &draft.change()?, PREVIEW_ROWS).await;
    Ok(preview::render(&trial.map_err(without_advice)?))
}

fn confirmed_change(draft: &Draft<'_>) -> Result<Change, Problem> {
    let change = draft.change()?;
    if matches!(change, Change::Alter { resets: true, .. }) {
        draft.visit.confirm(draft.name())?;
    }
    Ok(change)
}

fn is_forced(draft: &Draft<'_>) -> bool {
    !draft.submitted("force").is_empty()
}

/// Fails if `save` would. The script calls it first, because a rejected form returns without its secrets.
async fn check(draft: &Draft<'_>) -> Result<(), Problem> {
    let trial = operations::preview(draft.visit.client(), draft.name(), &confirmed_change(draft)?, 0).await;
    match trial.map_err(without_advice)?.destination_error {
        Some(why) if !is_forced(draft) => {
            Err(Problem::invalid(format!("The destination failed its test, so nothing was changed: {why}")))
        }
        _ => Ok(()),
    }
}

/// Returns the notice for the next page.
async fn save(draft: &Draft<'_>) -> Result<String, Problem> {
    let client = draft.visit.client();
    let stored = operations::change(client, draft.name(), &confirmed_change(draft)?, is_forced(draft)).await;
    let stored = stored.map_err(without_advice)?;
    operations::wait_until_known(client, draft.name(), &stored).await?;
    let mut notice = String::from(match stored.before {
        None => "Created the delivery.",
        Some(_) if stored.is_changed => "Changed the delivery.",
        Some(_) => "Nothing was changed, because the delivery already has these settings.",
    });
    if stored.skipped_records > 0 {
        notice += &format!(" It skips {}.", format::counted(stored.skipped_records, "stored record"));
    }
    if stored.destination_error.is_some() {
        notice += " Its destination failed the test.";
    }
    Ok(notice)
}

fn fields(draft: &Draft<'_>) -> Markup {
    let usual = [&[TOPIC, TOPIC_PATTERN, TO], draft.kind.usual_settings].concat();
    let others: Vec<&SettingField> =
        draft.fields.iter().filter(|it| !usual.contains(&it.name.as_str())).collect();
    let field = |name, label| Field::new(draft.visit, name, label).replaced(draft.submitted(name));
    let from = || field(FROM, "Start at").hint(POSITION_HINT);
    html! {
        div.card { div.settings {
            @if draft.present.is_none() {
                (field("name", "Name").required().text())
                (from().placeholder(Some("latest")).text())
            }
            @for found in usual.iter().filter_map(|name| draft.fields.iter().find(|it| it.name == *name)) {
                (setting(draft, found))
            }
        } }
        @for group in others.chunk_by(|a, b| a.group == b.group) { (folded(draft, group)) }
        @if draft.present.is_some() {
            details.card open[!draft.submitted(FROM).is_empty()] {
                summary { "Reset with this change" }
                p { "A change of the topic needs a reset. The destination may then have records twice, or lack some." }
                div.settings { (from().text()) (field("confirmation", "Type the name of the delivery to confirm").text()) }
            }
        }
    }
}

fn folded(draft: &Draft<'_>, group: &[&SettingField]) -> Markup {
    // These titles of the reference would be unclear in the form of one delivery.
    let title = match group[0].group {
        "All deliveries" => "Batches, tasks and rejections",
        "Changes" => "Keys and deletes",
        "Fitting" => "Column types",
        "Object stores" => "Access to the object store",
        title => title,
    };
    let set =
        group.iter().filter(|it| !draft.value(&it.name).is_empty() || draft.has_secret(&it.name)).count();
    let is_edited = group.iter().any(|it| draft.value(&it.name) != draft.initial(&it.name));
    let field = |name, label| Field::new(draft.visit, name, label).replaced(draft.submitted(name));
    let hint = "One per line, such as `transform.call.timeout=30s`";
    html! {
        details.card open[is_edited] {
            summary { (title) @if set > 0 { " " (widgets::badge(Tone::Neutral, format!("{set} set"))) } }
            div.settings {
                @for found in group { (setting(draft, found)) }
                @if title == OTHER_GROUP {
                    (field("others", "Further settings").hint(hint).area())
                    (field("secret-name", "Name of a further secret").hint("Such as `transform.token`").text())
                    (Field::new(draft.visit, "secret", "Value of that secret").password())
                }
            }
        }
    }
}

fn setting(draft: &Draft<'_>, setting: &SettingField) -> Markup {
    let SettingField { name, default, input, .. } = setting;
    let mut hint = without_links(setting.meaning);
    if let Input::Number(range) | Input::Duration(range) = input {
        hint += &format!(" Range: {range}.");
    }
    let parameter = format!("set.{name}");
    let field = Field::new(draft.visit, &parameter, name).hint(hint);
    if name.starts_with(SECRET_PREFIX) {
        return secret(draft, name, field);
    }
    let initial = draft.initial(name);
    let value = draft.value(name);
    let field = field.replaced(&value).placeholder(*default);
    html! {
        @if !initial.is_empty() { (form::hidden(&format!("was.{name}"), &initial)) }
        @match input {
            _ if is_long(setting) || value.contains(['\r', '\n']) => (field.area()),
            Input::Choice(words) => (field.select(&options(words, *default, &value))),
            _ if name == TO => (field.placeholder(Some(draft.kind.example_url)).required().text()),
            _ => (field.text()),
        }
    }
}

fn secret(draft: &Draft<'_>, name: &str, field: Field<'_>) -> Markup {
    if !draft.has_secret(name) {
        return field.password();
    }
    html! {
        div {
            (field.placeholder(Some("Stored. Leave it blank to keep it.")).password())
            (Field::new(draft.visit, &format!("delete.{name}"), &format!("Delete {name}")).replaced("").checkbox())
        }
    }
}

/// A stored value may have another spelling, which must stay unless the user selects one.
fn options<'a>(words: &[&'a str], default: Option<&str>, value: &'a str) -> Vec<(&'a str, String)> {
    let unset = default.map_or_else(|| "Default".to_owned(), |word| format!("Default ({word})"));
    let own = Some(value).filter(|it| !it.is_empty() && !words.contains(it));
    let listed = words.iter().copied().chain(own).map(|word| (word, word.to_owned()));
    std::iter::once(("", unset)).chain(listed).collect()
}
