//! The list of mirrors, and the progress of one mirror.

mod cutover;

use admin::configs::{self, EntityKind};
use admin::mirrors::{self, Copied, Known, Summary, pair};
use metadata::pair::Pair;
use wire::client::NamedPartition;

use crate::cells::{names, numbers, optional, partition_table};
use crate::jobs;
use crate::prelude::*;

/// With the local end offset.
type Partition = (NamedPartition, (Copied, Option<i64>));

pub(crate) fn routes() -> Vec<Route> {
    vec![
        Route::get("/mirrors", list),
        Route::get("/mirrors/show", show),
        Route::post("/mirrors/pause", pause),
        Route::get("/mirrors/cutover", cutover::show),
        Route::post("/mirrors/cutover", cutover::start),
    ]
}

fn url(visit: &Visit, view: &str, name: &str) -> Url {
    visit.url("/mirrors").segment(view).with("name", name)
}

async fn known(visit: &Visit) -> Result<Known, Problem> {
    let known = mirrors::known(visit.client()).await?;
    for why in known.silent.iter().map(String::from).chain(known.offline()) {
        visit.missing("Partitions", why);
    }
    Ok(known)
}

fn state_badge(state: &str) -> Markup {
    let tone = match state {
        "" => return widgets::unknown(),
        "copying" | "primary" | "standby" => Tone::Good,
        "paused" | "waiting" => Tone::Warning,
        "unreachable" | "diverged" | "deposed" => Tone::Bad,
        _ => Tone::Neutral,
    };
    widgets::badge(tone, state)
}

async fn list(visit: Visit) -> Outcome {
    type Row = (String, Summary);
    let all = configs::names(visit.client(), EntityKind::Mirror).await?;
    let known = if all.is_empty() { Known::default() } else { known(&visit).await? };
    let status = pair::status(visit.client()).await.unwrap_or_default();
    let is_paired = |name: &str| status.pair.as_ref().is_some_and(|pair| pair.mirror == name);
    let mut rows = Vec::new();
    for name in all {
        let summary = known.summary(&name, &mirrors::settings_of(visit.client(), &name).await?);
        let summary = summary.in_pair(&name, &status);
        rows.push((name, summary));
    }
    let table = Table::new(&visit, "Mirrors", rows)
        .column(Column::new("Name", |row: &Row| widgets::link(url(&visit, "show", &row.0), &row.0)))
        .column(Column::new("State", |row: &Row| state_badge(row.1.state)))
        .column(names("Source", |row: &Row| row.1.source.as_deref().unwrap_or_default()).secondary())
        .column(numbers("Topics", format::count, |row: &Row| Some(row.1.topics as i64)).secondary())
        .column(numbers("Partitions", format::count, |row: &Row| Some(row.1.partitions as i64)).secondary())
        .column(numbers("Behind", format::duration, |row: &Row| row.1.behind_ms))
        .column(Column::number("Actions", |row: &Row| {
            html! { @if !is_paired(&row.0) { (widgets::button(url(&visit, "cutover", &row.0), "Cut over…")) } }
        }))
        .empty(widgets::sentence(
            "No mirrors. `weir mirror create` copies topics and groups from another cluster.",
        ));
    visit.page("Mirrors").refreshing().body(table.render())
}

/// How far a mirror has copied its source.
struct Progress {
    summary: Summary,
    copies: Vec<Partition>,
    /// Whether `copies` lacks partitions.
    is_partial: bool,
    /// Sentences about what the mirror does not copy.
    left_out: Vec<String>,
    pair: Option<Pair>,
    possible_loss_ms: Option<i64>,
}

impl Progress {
    async fn read(visit: &Visit, name: &str) -> Result<Progress, Problem> {
        let settings = mirrors::settings_of(visit.client(), name).await?;
        let known = known(visit).await?;
        let ends = visit.part("End offsets", async {
            Ok::<_, String>(mirrors::ends(visit.client(), &known, name).await)
        });
        let ends = ends.await.unwrap_or_default();
        let status = pair::status(visit.client()).await.unwrap_or_default();
        let summary = known.summary(name, &settings).in_pair(name, &status);
        let pair = status.pair.filter(|pair| pair.mirror == name);
        let possible_loss_ms =
            known.possible_loss_ms(name).filter(|_| pair.as_ref().is_some_and(|pair| pair.phase.copies()));
        let left_out =
            known.statuses.get(name).map(|statuses| mirrors::left_out(statuses)).unwrap_or_default();
        let is_partial = known.is_partial(name);
        let own = known.copies.into_iter().filter(|(_, copy)| *copy.mirror == *name);
        let copies = own.map(|(key, copy)| (key.clone(), (copy, ends.get(&key).copied()))).collect();
        Ok(Progress { summary, copies, is_partial, left_out, pair, possible_loss_ms })
    }

    fn totals(&self) -> Markup {
        if let Some(pair) = self.pair.as_ref().filter(|pair| pair.phase.is_primary()) {
            return html! {
                @if let Some(why) = &self.summary.obstacle { (widgets::note(Tone::Bad, widgets::sentence(why))) }
                div.stats {
                    @let partner = html! { "paired with cluster " (widgets::name(&pair.partner)) };
                    (widgets::stat("State", state_badge(self.summary.state), partner))
                }
            };
        }
        let Summary { state, source, topics, partitions, behind_ms, obstacle, .. } = &self.summary;
        let partitions = format!("{} partitions", format::count(*partitions));
        let sum = |sum: i64, copy: &Partition| Some(sum.saturating_add(remaining(copy)?));
        let left = self.copies.iter().try_fold(0, sum).filter(|_| !self.is_partial);
        html! {
            @if let Some(why) = obstacle { (widgets::note(Tone::Bad, widgets::sentence(why))) }
            div.stats {
                @let source = html! { "from " (widgets::name(source.as_deref().unwrap_or_default())) };
                (widgets::stat("State", state_badge(state), source))
                (widgets::stat("Left to copy", optional(left.map(format::count)), "records, at the last contact"))
                @if self.pair.is_some() {
                    @let loss = self.possible_loss_ms.map(format::duration);
                    (widgets::stat("Possible loss", optional(loss), "of records, if the primary is lost now"))
                } @else {
                    (widgets::stat("Behind", optional(behind_ms.map(format::duration)), "in the slowest partition"))
                }
                (widgets::stat("Topics", format::count(*topics), partitions))
            }
            @if !self.left_out.is_empty() {
                details.card {
                    summary { "Not copied (" (self.left_out.len()) ")" }
                    ul { @for why in &self.left_out { li { (widgets::sentence(why)) } } }
                }
            }
        }
    }
}

fn remaining((_, (copy, end)): &Partition) -> Option<i64> {
    copy.lag((*end)?)
}

async fn show(visit: Visit) -> Outcome {
    let name = visit.param("name");
    let progress = Progress::read(&visit, name).await?;
    let is_paused = progress.summary.state == "paused";
    let toggle = html! { (form::hidden("paused", !is_paused)) button { @if is_paused { "Resume" } @else { "Pause" } } };
    let actions = html! {
        (form::post(url(&visit, "pause", name), toggle))
        @if !progress.copies.is_empty() && progress.pair.is_none() { a.button.primary href=(url(&visit, "cutover", name)) { "Cut over…" } }
    };
    visit.page(name).crumb("Mirrors", visit.url("/mirrors")).actions(actions).refreshing().body(html! {
        (jobs::status(&visit, &cutover::subject(name)).unwrap_or_default())
        (progress.totals())
        @if progress.pair.is_none() || !progress.copies.is_empty() { (partitions(&visit, progress.copies)) }
    })
}

fn partitions(visit: &Visit, copies: Vec<Partition>) -> Markup {
    let state = |(_, (copy, _)): &Partition| html! { (state_badge(&copy.state)) " " (widgets::sentence(&copy.obstacle)) };
    let progress = |row @ (_, (copy, _)): &Partition| {
        optional(remaining(row).map(|left| {
            let percent = (100.0 - 100.0 * left as f64 / copy.source_end.max(1) as f64) as u8;
            html! { span.nowrap { (widgets::meter("Copied", percent, 100)) " " (percent) " %" } }
        }))
    };
    partition_table(visit, "Partitions", copies)
        .filter(|((topic, _), _)| topic.as_str())
        .column(Column::new("State", state))
        .column(Column::new("Progress", progress))
        .column(numbers("End offset", format::count, |(_, (_, end)): &Partition| *end))
        .column(numbers("Left to copy", format::count, remaining))
        .column(numbers("Behind", format::duration, |(_, (copy, _)): &Partition| {
            Some(copy.behind_ms).filter(|ms| *ms >= 0)
        }))
        .empty("This mirror has no copies: no topic matches yet, or all were cut over.")
        .render()
}

async fn pause(visit: Visit) -> Outcome {
    let (name, is_paused) = (visit.param("name"), visit.param("paused") == "true");
    mirrors::set_paused(visit.client(), name, is_paused).await?;
    visit
        .done(url(&visit, "show", name), if is_paused { "Paused the mirror." } else { "Resumed the mirror." })
}
