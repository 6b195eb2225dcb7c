//! The form that copies selected messages. For dead letters, it first shows the topics that their headers name.

use std::collections::BTreeMap;

use crate::html::form::Field;
use crate::messages::copy::{Copier, Headers, Selection, Survey, survey};
use crate::messages::fit;
use crate::messages::source::Source;
use crate::pages::topics::sub_page;
use crate::prelude::*;
use crate::topic::Topic;

const SELECTED_MAX: usize = 500;
const CONSENT: &str = "Also copy uncommitted records";

pub(super) async fn page(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    let (source, mut selection) = (Source::uncommitted(&visit, &topic), selection(&visit, SELECTED_MAX)?);
    let mut page = sub_page(&visit, &topic, "Copy records");
    let survey = Box::pin(survey(source, selection.clone())).await.unwrap_or_else(|problem| {
        visit.missing("The selected records", problem.text);
        Survey::default()
    });
    let is_submitted = visit.is_post() && !visit.param("to").is_empty();
    let warnings = if is_submitted { Box::pin(warnings(&visit, &survey)).await } else { Vec::new() };
    let mut has_failed = false;
    if is_submitted && warnings.is_empty() {
        match copy(source, &survey, &mut selection).await {
            Err(problem) => (page, has_failed) = (page.problem(Some(problem)), true),
            done => return done,
        }
    }
    // The survey does not read the originals that dead letters point to.
    let consent = html! {
        @if survey.uncommitted > 0 || has_failed { (Field::new(&visit, "uncommitted", CONSENT).checkbox()) }
    };
    let card = |title: &str, to: &str, fields: Markup| {
        let fields = html! {
            h2 { (title) }
            (form::hidden("to", to))
            @for (partition, offset) in &selection { (form::hidden("message", format!("{partition}-{offset}"))) }
            (consent)
            (fields)
        };
        html! { div.card { (form::post(topic.url(&visit).segment("copy"), fields)) } }
    };
    page.body(html! {
        p {
            strong { (format::counted(selection.len(), "record")) " selected. " }
            "The copies have the same keys and values, and the current time. The originals stay in this topic."
        }
        @if survey.uncommitted > 0 {
            p.note.warning {
                "The selection has " (format::counted(survey.uncommitted, "record"))
                " of aborted or open transactions. "
                "Copies are committed, so all consumers of the target will process them."
            }
        }
        (form::warnings("Nothing has been copied yet.", &warnings))
        div.grid {
            @if !survey.origins.is_empty() {
                (card("Back to the source", "source", source_fields(&visit, &survey.origins)))
            }
            (card("To a topic", "topic", html! {
                (Field::new(&visit, "target", "Target topic").hint("The key selects the partition.").required().text())
                (headers_field(&visit, "all"))
                div.row { (form::submit("Copy")) @if !warnings.is_empty() { (form::anyway("Copy anyway")) } }
            }))
        }
    })
}

fn source_fields(visit: &Visit, origins: &BTreeMap<String, usize>) -> Markup {
    html! {
        p { "Each dead letter returns to the partition that its headers name. All groups there read it again." }
        ul {
            @for (topic, count) in origins {
                li { (format::counted(*count, "record")) " to " strong { (widgets::name(topic)) } }
            }
        }
        (headers_field(visit, "original"))
        (form::submit("Copy back"))
    }
}

fn headers_field(visit: &Visit, default: &str) -> Markup {
    let options =
        [("all", "Keep all"), ("original", "Leave out dead-letter headers"), ("none", "Leave out all")];
    Field::new(visit, "headers", "Headers").value(default).select(&options)
}

pub(super) fn selection(visit: &Visit, count_max: usize) -> Result<Selection, Problem> {
    let position = |text: &str| {
        let (partition, offset) = text.split_once('-')?;
        partition.parse().ok().zip(offset.parse().ok())
    };
    let given = Some(visit.params("message")).filter(|given| (1..=count_max).contains(&given.len()));
    let selection = given.and_then(|given| given.into_iter().map(position).collect());
    selection.ok_or_else(|| Problem::invalid(format!("Select 1 to {count_max} records.")))
}

/// None sends dead letters back to their source.
fn target(visit: &Visit) -> Option<&str> {
    (visit.param("to") != "source").then(|| visit.param("target").trim())
}

/// Compares examples of the selection with the messages of the target.
async fn warnings(visit: &Visit, survey: &Survey) -> Vec<String> {
    let mut warnings = Vec::new();
    // The copy itself reports a target that does not exist.
    if let Some(name) = target(visit).filter(|_| !visit.is_confirmed())
        && let Ok(topic) = Topic::load(visit, name).await
    {
        for message in survey.examples.values() {
            warnings.extend(fit::warnings(visit, &topic, message, None).await);
        }
    }
    warnings
}

async fn copy(source: Source<'_>, survey: &Survey, selection: &mut Selection) -> Outcome {
    let (visit, count) = (source.visit, selection.len());
    let (target, allows_uncommitted) = (target(visit), !visit.param("uncommitted").is_empty());
    if survey.uncommitted > 0 && !allows_uncommitted {
        return Err(Problem::invalid(format!("Nothing was copied. Select \"{CONSENT}\" to continue.")));
    }
    let headers = match visit.param("headers") {
        "none" => Headers::None,
        "original" => Headers::WithoutDeadLetter,
        _ => Headers::All,
    };
    if let Err(mut problem) =
        Box::pin(Copier::new(source, target, headers, allows_uncommitted).run(selection)).await
    {
        let copied = count - selection.len();
        problem.text = format!("Copied {copied} of {count}; the rest is still selected. {}", problem.text);
        return Err(problem);
    }
    let notice =
        format!("Copied {} to {}.", format::counted(count, "record"), target.unwrap_or("the source"));
    visit.done(source.topic.url(visit), notice)
}
