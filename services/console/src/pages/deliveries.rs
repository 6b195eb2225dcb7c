//! The list of deliveries, and the status of one delivery.

mod changes;
mod draft;
mod editor;
mod letters;
mod preview;

use admin::deliveries::{
    self, Description, Gap, LastError, State, StoppedRecord, TaskDescription, TopicDescription, operations,
};
use metadata::deliveries::{Delivery, RESEND, TO, TOPIC, group_of};
use protocol::access::{Operation, Resource, ResourceType};

use crate::cells::{group_link, names, numbers, optional, topic_link};
use crate::chart::{self, Line, Unit};
use crate::page::Page;
use crate::prelude::*;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/deliveries", list),
        Route::get("/deliveries/{name}", show),
        // A delivery can have the name "new".
        Route::get("/delivery/new", editor::choose),
        Route::form("/delivery/new/{kind}", editor::create),
        Route::form("/deliveries/{name}/edit", editor::edit),
        Route::script(editor::SCRIPT, include_str!("../../assets/deliveries.js")),
        Route::form("/deliveries/{name}/dead-letters", letters::show),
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

pub(super) fn url(visit: &Visit, name: &str) -> Url {
    visit.url("/deliveries").segment(name)
}

pub(super) fn link(visit: &Visit, delivery: &Description) -> Markup {
    widgets::link(url(visit, &delivery.name), &delivery.name)
}

pub(super) fn may(visit: &Visit, operation: Operation, name: &str) -> bool {
    visit.may(operation, Resource::group(&group_of(name)))
}

pub(super) fn may_create(visit: &Visit) -> bool {
    visit.may_on_any(Operation::AlterConfigs, ResourceType::Group)
}

/// None if the dispatcher does not respond in time. It sends no request unless the user may see a delivery.
pub(super) async fn all(visit: &Visit) -> Option<Vec<Description>> {
    let image = visit.unfiltered_image();
    if !Delivery::all(&image).any(|delivery| may(visit, Operation::DescribeConfigs, &delivery.name)) {
        return Some(Vec::new());
    }
    visit.part("Deliveries", deliveries::list(visit.client())).await
}

pub(super) fn tone(state: State) -> Tone {
    match state {
        State::Running => Tone::Good,
        State::Starting => Tone::Neutral,
        State::Paused | State::Waiting | State::Retrying => Tone::Warning,
        State::Stopped => Tone::Bad,
    }
}

pub(super) fn state_badge(state: State) -> Markup {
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

fn last_write_age(visit: &Visit, delivery: &Description) -> Markup {
    let age_ms = delivery.last_write.as_ref().map(|write| visit.now_ms().saturating_sub(write.time_ms));
    optional(age_ms.map(format::ago))
}

async fn list(visit: Visit) -> Outcome {
    let page = visit.page("Deliveries").refreshing().actions(html! {
        @if may_create(&visit) { a.button.primary href=(visit.url("/delivery/new")) { "Create delivery" } }
    });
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
        .column(Column::number("Last write", |row: &Description| last_write_age(&visit, row)).secondary())
        .column(numbers("Dead letters", format::count, letters))
        .empty(
            "No deliveries. A delivery writes a topic to an object store, a table, an index or an endpoint.",
        );
    page.body(table.render())
}

/// A page with the tabs of a delivery, and buttons for the changes that the user may make.
fn tabbed_page<'a>(visit: &'a Visit, delivery: &Description) -> Page<'a> {
    let name = &delivery.name;
    let action = |view: &str| url(visit, name).segment(view);
    let mut page = visit.page(name).crumb("Deliveries", visit.url("/deliveries"));
    if visit.may(Operation::Read, Resource::topic(&delivery.dead_letter_topic())) {
        page = page.tab("Status", url(visit, name)).tab("Dead letters", action("dead-letters"));
    }
    if may(visit, Operation::AlterConfigs, name) {
        let button = |view, label: &str| form::post(action(view), html! { button { (label) } });
        page = page.actions(html! {
            @if delivery.pending.as_deref() == Some(RESEND) { (button("cancel-resend", "Cancel resend")) }
            @if delivery.is_paused() { (button("resume", "Resume")) } @else { (button("pause", "Pause")) }
            (widgets::button(action("edit"), "Edit"))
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
    page
}

async fn show(visit: Visit) -> Outcome {
    let delivery = operations::describe(visit.client(), visit.param("name")).await?;
    tabbed_page(&visit, &delivery).refreshing().body(html! {
        (notes(&delivery))
        (totals(&visit, &delivery))
        (facts(&visit, &delivery))
        @if !delivery.stopped_records.is_empty() { (widgets::section("Rejected records", stopped(&visit, &delivery))) }
        (rate_chart(&visit, &delivery))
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
            (note(Tone::Warning, "Batches whose records may appear twice:", &format::count(counts.changed_batches)))
        }
    }
}

/// Empty if the dispatcher has an earlier release.
fn rate_chart(visit: &Visit, delivery: &Description) -> Markup {
    let earlier = delivery.rates.newest_first.iter().copied().map(f64::from);
    let line = Line {
        label: "Records".to_owned(),
        interval_ms: delivery.rates.interval_ms,
        newest_first: std::iter::once(delivery.records_per_second).chain(earlier).collect(),
        ..Line::default()
    };
    html! {
        @if line.interval_ms > 0 { (chart::ranges(visit)) (chart::render(visit, "Rate", Unit::RecordsPerSecond, &[line])) }
    }
}

fn totals(visit: &Visit, delivery: &Description) -> Markup {
    let written = match &delivery.last_write {
        Some(write) => format::counted(write.records, "record"),
        None => "none reported yet".to_owned(),
    };
    let tasks = format::counted(delivery.tasks.len(), "task");
    html! {
        div.stats {
            (widgets::stat("State", state_badge(delivery.state), tasks))
            (widgets::stat("Behind", behind(delivery), "oldest undelivered record"))
            (widgets::stat("Rate", format::rate(delivery.records_per_second), "records"))
            (widgets::stat("Last write", last_write_age(visit, delivery), written))
            (widgets::stat("Records", format::count(delivery.counts.records), "since the tasks started"))
            (widgets::stat("Dead letters", format::count(delivery.waiting_dead_letters), "waiting"))
        }
    }
}

pub(super) fn last_error(error: Option<&LastError>) -> Markup {
    match error {
        Some(error) => html! {
            (widgets::sentence(&error.message)) " " span.muted.nowrap { "(" (format::ago(error.age_ms)) ")" }
        },
        None => html! { span.muted { "none" } },
    }
}

fn facts(visit: &Visit, delivery: &Description) -> Markup {
    let mut facts = vec![
        ("Topic", source(visit, delivery)),
        ("Destination", widgets::name(delivery.setting(TO))),
        ("Owner", widgets::name(&delivery.owner)),
        ("Group", group_link(visit, &group_of(&delivery.name))),
        ("Dead-letter topic", topic_link(visit, &delivery.dead_letter_topic())),
        ("Last error", last_error(delivery.last_error.as_ref())),
    ];
    let place = delivery.last_write.as_ref().and_then(|write| write.place.as_deref());
    facts.extend(place.map(|place| ("Last written to", html! { code { (widgets::name(place)) } })));
    widgets::facts(facts)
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
    Table::new(visit, "Rejected records", &delivery.stopped_records)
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
    Table::new(visit, "Settings", plain.chain(secrets))
        .column(Column::new("Name", |row: &Row<'_>| widgets::name(row.0)))
        .column(Column::new("Value", value))
        .render()
}
