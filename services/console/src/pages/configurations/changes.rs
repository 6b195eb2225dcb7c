//! The forms that store, apply, roll back and delete.

use admin::configurations::{self, RevisionId};
use admin::pasted;

use super::{differences, find, label, sub_page, text, url};
use crate::html::form::Field;
use crate::prelude::*;

/// With the parameter `revision`, the form starts with a copy of that revision.
pub(super) async fn store(visit: Visit) -> Outcome {
    let (mut name, mut template) = (String::new(), String::new());
    if !visit.param("revision").is_empty() {
        let catalog = configurations::catalog(visit.client()).await?;
        let id = &find(&visit, &catalog, "revision")?.id;
        (name, template) = (id.name.clone(), text(&visit, id).await?);
    }
    let fields = html! {
        p { "A revision has no effect until you apply it." }
        (Field::new(&visit, "name", "Name").value(name).hint("A new name creates a configuration.").required().text())
        (Field::new(&visit, "description", "Description").text())
        (Field::new(&visit, "properties", "Properties").value(template).hint("One on each line: `num.partitions=6`").area())
        (form::submit("Store"))
    };
    let submit = async {
        let (name, description) = (pasted::name(visit.param("name")), visit.param("description").trim());
        let file = visit.param("properties").replace("\r\n", "\n").into_bytes();
        let (number, notes) = configurations::store(visit.client(), name, description, file).await?;
        let id = RevisionId { name: name.to_owned(), number };
        let notice = [vec![format!("Stored {id}")], notes].concat().join("; ");
        visit.done(url(&visit, "show", &id), notice + ".")
    };
    sub_page(&visit, "Store a revision").form(fields, submit).await
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let catalog = configurations::catalog(visit.client()).await?;
    let id = &find(&visit, &catalog, "revision")?.id;
    plan_form(&visit, format!("Apply {id}"), "Apply", Some(id)).await
}

pub(super) async fn roll_back(visit: Visit) -> Outcome {
    let id = configurations::catalog(visit.client()).await?.previous()?;
    plan_form(&visit, format!("Roll back to {}", label(id.as_ref())), "Roll back", id.as_ref()).await
}

/// Applies only the plan that the user has seen. After a refusal, the page shows the current plan.
async fn plan_form(visit: &Visit, title: String, button: &str, id: Option<&RevisionId>) -> Outcome {
    let (target, mut problem) = (label(id), None);
    if visit.is_post() && visit.param("target") != target {
        problem = Some(Problem::invalid("Nothing was changed, because the plan was for another revision."));
    } else if visit.is_post() {
        match configurations::apply(visit.client(), id, visit.param("token")).await {
            Ok(_) => {
                return visit.done(visit.url("/configurations"), format!("The cluster now uses {target}."));
            }
            Err(error) => problem = Some(error.into()),
        }
    }
    let plan = Box::pin(configurations::plan(visit.client(), id)).await?;
    let notes = Vec::from_iter(plan.notes.iter().map(|note| visit.readable(note, false)));
    let fields = html! {
        (form::warnings("Effects of this change", &notes))
        (form::hidden("target", &target))
        (form::hidden("token", &plan.token))
        div.row {
            @if notes.is_empty() { (form::submit(button)) } @else { (form::danger(button)) }
            (widgets::button(visit.url("/configurations"), "Cancel"))
        }
    };
    sub_page(visit, title).problem(problem).body(html! {
        p { "This plan changes the defaults of all brokers, without a restart. It has not been applied yet." }
        (differences(visit, plan.changes))
        (form::post(visit.here(), fields))
    })
}

pub(super) async fn delete(visit: Visit) -> Outcome {
    let catalog = configurations::catalog(visit.client()).await?;
    let name = &find(&visit, &catalog, "revision")?.id.name;
    let count = catalog.revisions.iter().filter(|it| it.id.name == *name).count();
    let fields = html! {
        p { "This deletes the configuration with its " (format::counted(count, "revision")) ". It cannot be undone." }
        (form::hidden("revision", name))
        (form::confirmation(name))
        (form::danger("Delete configuration"))
    };
    let submit = async {
        visit.confirm(name)?;
        configurations::delete(visit.client(), name).await?;
        visit.done(visit.url("/configurations"), format!("Deleted the configuration {name}."))
    };
    sub_page(&visit, format!("Delete {name}")).form(fields, submit).await
}
