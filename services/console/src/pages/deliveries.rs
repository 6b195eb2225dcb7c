//! The list of deliveries, and the status of one delivery.

mod changes;

use admin::deliveries::{
    self, Description, Gap, State, StoppedRecord, TaskDescription, TopicDescription, operations,
};
use metadata::deliveries::{Delivery, RESEND, TO, TOPIC, group_of};
use protocol::access::{Operation, Resource};

use crate::cells::{names, numbers, topic_link};
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/deliveries", list),
        Route::get("/deliveries/{name}", show),
        Route::post("/deliveries/{name}/pause", changes::pause),
        Route::post("/deliveries/{name}/resume", changes::resume),
        Route::form("/deliveries/{name}/resend", changes::resend),
        Route::post("/deliveries/{name}/cancel-resend", changes::cancel_resend),
        Route::form("/deliveries/{name}/dismiss", changes::dismiss),
        Route::form("/deliveries/{name}/skip", changes::skip),
        Route::form("/deliveries/{name}/reset", changes::reset),
        Route::form("/deliveries/{name}/delete", changes::delete),
    ]
}

fn url(visit: &Visit, name: &str) -> Url {
    visit.url("/deliveries").segment(name)
}

pub(super) fn link(visit: &Visit, delivery: &Description) -> Markup {
    widgets::link(url(visit, &delivery.name), &delivery.name)
}

fn may(visit: &Visit, operation: Operation, name: &str) -> bool {
    visit.may(operation, Resource::group(&group_of(name)))
}

/// None if the dispatcher does not respond in time. It sends no request unless the user may see a delivery.
pub(super) async fn all(visit: &Visit) -> Option<Vec<Description>> {
    let image = visit.unfiltered_image();
    if !Delivery::all(&image).any(|delivery| may(visit, Operation::DescribeConfigs, &delivery.name)) {
        return Some(Vec::new());
    }
    visit.part("Deliveries", deliveries::list(visit.client())).await
}

fn tone(state: State) -> Tone {
    match state {
        State::Running => Tone::Good,
        State::Starting => Tone::Neutral,
        State::Paused | State::Waiting | State::Retrying => Tone::Warning,
        State::Stopped => Tone::Bad,
    }
}

fn state_badge(state: State) -> Markup {
    widgets::badge(tone(state), state.name())
}

/// Its topic or its pattern.
fn source(visit: &Visit, delivery: &Description) -> Markup {
    match delivery.setting(TOPIC) {
        "" => widgets::name(delivery.source()),
        topic => topic_link(visit, topic),
    }
}

fn state_with_error(state: State, error: Option<&str>) -> Markup {
    html! { (state_badge(state)) " " (widgets::sentence(error.unwrap_or_default())) }
}

fn state_with_problems(delivery: &Description) -> Markup {
    html! {
        (state_badge(delivery.state))
        @if !delivery.problems.is_empty() { " " (widgets::badge(Tone::Warning, "needs attention")) }
    }
}

/// The age of the oldest undelivered message.
fn behind(delivery: &Description) -> Markup {
    match delivery.oldest_undelivered_age_ms {
        Some(ms) => html! { (format::duration(ms.max(0))) },
        None if delivery.state == State::Running => html! { span.muted { "none" } },
        None => widgets::unknown(),
    }
}

async fn list(visit: Visit) -> Outcome {
    let page = visit.page("Deliveries").refreshing();
    let Some(rows) = all(&visit).await else {
        return page.body(widgets::empty("The status of deliveries is not available."));
    };
    let age = |row: &Description| row.oldest_undelivered_age_ms;
    let name = Column::new("Name", |row: &Description| link(&visit, row));
    let state = Column::new("State", state_with_problems);
    let rate = Column::number("Rate", |row: &Description| html! { (format::rate(row.records_per_second)) });
    let letters = |row: &Description| row.waiting_dead_letters.try_into().ok();
    let table = Table::new(&visit, "Deliveries", rows)
        .filter(|row| &row.name)
        .column(name.sorted(|a, b| a.name.cmp(&b.name)))
        .column(state.sorted(|a, b| a.state.cmp(&b.state)))
        .column(Column::new("Topic", |row: &Description| source(&visit, row)).secondary())
        .column(names("Destination", |row: &Description| row.setting(TO)).secondary())
.column(names("Owner", |row: &Description| row.owner.as_str()).secondary())
        .column(Column::number("Behind", behind).sorted(move |a, b| age(a).cmp(&age(b))))
        .column(rate.sorted(|a, b| a.records_per_second.total_cmp(&b.records_per_second)))
        .column(numbers("Dead letters", format::count, letters))
        .empty(widgets::sentence(
            "No deliveries. `weir delivery create` writes a topic to an object store, a table, an index or an endpoint.",
        ));
    page.body(table.render())
}

async fn show(visit: Visit) -> Outcome {
    let name = visit.param("name");
    let delivery = operations::describe(visit.client(), name).await?;
    let action = |view: &str| url(&visit, name).segment(view);
    let mut page = visit.page(name).crumb("Deliveries", visit.url("/deliveries")).refreshing();
    if may(&visit, Operation::AlterConfigs, name) {
        let button = |view, label: &str| form::post(action(view), html! { button { (label) } });
        page = page.actions(html! {
            @if delivery.pending.as_deref() == Some(RESEND) { (button("cancel-resend", "Cancel resend")) }
            @if delivery.is_paused() { (button("resume", "Resume")) } @else { (button("pause", "Pause")) }
        });
        for (label, view) in [
            ("Resend dead letters", "resend"),
            ("Dismiss dead letters", "dismiss"),
            ("Reset", "reset"),
            ("Delete", "delete"),
        ] {
            page = page.menu_item(label, action(view));
        }
    }
    page.body(html! {
        (notes(&delivery))
        (totals(&delivery))
        (facts(&visit, &delivery))
        @if !delivery.stopped_records.is_empty() { (widgets::section("Rejected messages", stopped(&visit, &delivery))) }
        (widgets::section("Tasks", tasks(&visit, &delivery)))
        @if !delivery.topics.is_empty() { (widgets::section("Topics", topics(&visit, &delivery))) }
        @if !delivery.gaps.is_empty() { (widgets::section("Gaps", gaps(&visit, &delivery))) }
        (widgets::section("Settings", settings(&visit, &delivery)))
    })
}

fn notes(delivery: &Description) -> Markup {
    let note = |tone, heading: &str, text: &str| {
        widgets::note(tone, html! { strong { (heading) } " " (widgets::sentence(text)) })
    };
    let Description { state, counts, .. } = delivery;
    html! {
        @if let Some(why) = &delivery.error { (note(tone(*state), &format!("This delivery is {}:", state.name()), why)) }
        @if let Some(text) = &delivery.restored { (note(Tone::Warning, "Read this before you resume it.", text)) }
        @for problem in &delivery.problems { (note(Tone::Warning, "Needs attention:", problem)) }
        @if let Some(work) = &delivery.pending { (widgets::note(Tone::Neutral, format!("A {work} is in progress."))) }
        @if counts.lost_offsets > 0 {
            (note(Tone::Bad, "Offsets that were deleted before their delivery:", &format::count(counts.lost_offsets)))
        }
        @if counts.changed_batches > 0 {
            (note(Tone::Warning, "Batches whose messages may appear twice:", &format::count(counts.changed_batches)))
        }
    }
}

fn totals(delivery: &Description) -> Markup {
    let tasks = format::counted(delivery.tasks.len(), "task");
    html! {
        div.stats {
            (widgets::stat("State", state_badge(delivery.state), tasks))
            (widgets::stat("Behind", behind(delivery), "oldest undelivered message"))
            (widgets::stat("Rate", format::rate(delivery.records_per_second), "messages"))
            (widgets::stat("Messages", format::count(delivery.counts.records), "since the tasks started"))
            (widgets::stat("Dead letters", format::count(delivery.waiting_dead_letters), "waiting"))
        }
    }
}

fn facts(visit: &Visit, delivery: &Description) -> Markup {
    let group = group_of(&delivery.name);
    let group = match visit.may(Operation::Describe, Resource::group(&group)) {
        true => widgets::link(visit.url("/groups/show").with("id", &group), &group),
        false => widgets::name(&group),
    };
    let last_error = match &delivery.last_error {
        Some(error) => html! {
            (widgets::sentence(&error.message)) " " span.muted.nowrap { "(" (format::duration(error.age_ms)) " ago)" }
        },
        None => html! { span.muted { "none" } },
    };
    widgets::facts([
        ("Topic", source(visit, delivery)),
        ("Destination", widgets::name(delivery.setting(TO))),
        ("Owner", widgets::name(&delivery.owner)),
        ("Group", group),
        ("Dead-letter topic", topic_link(visit, &delivery.dead_letter_topic())),
        ("Last error", last_error),
    ])
}

fn tasks(visit: &Visit, delivery: &Description) -> Markup {
    let worker = |task: &&TaskDescription| match &task.worker {
        Some(worker) => widgets::name(worker),
        None => html! { span.muted { "none" } },
    };
    let state = |task: &&TaskDescription| state_with_error(task.state, task.error.as_deref());
    Table::new(visit, "Tasks", &delivery.tasks)
        .prefix("task-")
        .column(Column::new("Task", |task: &&TaskDescription| widgets::name(&task.name)))
        .column(Column::new("Worker", worker))
        .column(Column::new("State", state))
        .empty("No task has started.")
        .render()
}

fn stopped(visit: &Visit, delivery: &Description) -> Markup {
    let skip = |record: &&StoppedRecord| {
        let url = url(visit, &delivery.name).segment("skip").with("record", record.position());
        html! { @if may(visit, Operation::AlterConfigs, &delivery.name) { (widgets::button(url, "Skip")) } }
    };
    Table::new(visit, "Rejected messages", &delivery.stopped_records)
        .prefix("stop-")
        .column(Column::new("Topic", |record: &&StoppedRecord| topic_link(visit, &record.topic)))
        .column(Column::new("Partition", |record: &&StoppedRecord| html! { (record.partition) }))
        .column(Column::new("Offset", |record: &&StoppedRecord| html! { (record.offset) }))
        .column(Column::new("Reason", |record: &&StoppedRecord| widgets::sentence(&record.reason)))
        .column(Column::new("Action", skip))
        .render()
}

fn topics(visit: &Visit, delivery: &Description) -> Markup {
    let mut topics: Vec<&TopicDescription> = delivery.topics.iter().collect();
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.state));
    Table::new(visit, "Topics", topics)
        .prefix("topic-")
        .column(Column::new("Topic", |topic: &&TopicDescription| topic_link(visit, &topic.name)))
        .column(Column::new("State", |topic: &&TopicDescription| {
            state_with_error(topic.state, topic.error.as_deref())
        }))
        .render()
}

fn gaps(visit: &Visit, delivery: &Description) -> Markup {
    Table::new(visit, "Gaps", delivery.gaps.iter().cloned())
        .prefix("gap-")
        .column(names("Topic", |gap: &Gap| gap.topic.as_str()))
        .column(Column::new("Partition", |gap: &Gap| html! { (gap.partition) }))
        .column(numbers("First lost offset", format::count, |gap: &Gap| Some(gap.start_offset)))
        .column(numbers("Last lost offset", format::count, |gap: &Gap| Some(gap.end_offset - 1)))
        .render()
}

fn settings(visit: &Visit, delivery: &Description) -> Markup {
    type Row<'a> = (&'a str, Option<&'a str>);
    let plain = delivery.definition().into_iter().map(|(name, value)| (name, Some(value)));
    let secrets = delivery.secrets.iter().map(|name| (name.as_str(), None));
    let value = |row: &Row<'_>| row.1.map_or_else(|| html! { span.muted { "hidden" } }, widgets::name);
    let table = Table::new(visit, "Settings", plain.chain(secrets))
        .column(Column::new("Name", |row: &Row<'_>| widgets::name(row.0)))
        .column(Column::new("Value", value));
    let hint = format!("`weir delivery alter {}` changes the settings.", delivery.name);
    html! { (table.render()) p.muted { (widgets::sentence(&hint)) } }
}
