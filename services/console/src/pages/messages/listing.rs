//! A searchable table of the messages of a topic. The audit log uses it with other columns.
//!
//! GET returns the page with the first step. The script then requests further steps with POST, because the cursor of a
//! topic with many partitions is too long for a URL.

use std::sync::Arc;

use admin::offsets::LATEST;
use admin::position::TIMESTAMP_MS_MIN;
use protocol::access::Operation;

use super::progress::Progress;
use super::{CONTROLS_SCRIPT, LIST_SCRIPT, export, search_form, start};
use crate::cells::some_of;
use crate::messages::read::{self, Query, Start, Until};
use crate::messages::scan::{Row, Summarize};
use crate::messages::source::Source;
use crate::page::{self, Page};
use crate::prelude::*;
use crate::topic::{Topic, message_url};

pub(crate) struct Listing<'a> {
    pub(crate) visit: &'a Visit,
    pub(crate) topic: &'a Topic,
    pub(crate) url: Url,
    /// The headings of the cells that `cells` renders.
    pub(crate) columns: &'a [&'a str],
    pub(crate) cells: Summarize<Markup>,
    /// Whether rows show their partition and offset, and can be selected for copying.
    pub(crate) shows_positions: bool,
}

impl Listing<'_> {
    /// `fields` are those of the search form.
    pub(crate) async fn respond(&self, page: Page<'_>, fields: Markup) -> Outcome {
        let visit = self.visit;
        let topic = self.topic;
        if let Err(problem) = topic.require(Operation::Read) {
            return page.problem(Some(problem)).body(Markup::default());
        }
        let target = if visit.param("tz").is_empty() {
            self.url.clone()
        } else {
            self.url.clone().with("tz", visit.zone_name())
        };
        let page = page.script(CONTROLS_SCRIPT);
        let form = html! { div id="search" role="search" { (form::get(target, fields)) } };
        let query = match search_form::query(visit, topic) {
            Ok(query) => query,
            Err(why) => return page.error(Some(&why)).body(form),
        };
        if let Start::Time(time_ms) = query.start
            && !start::is_exact(visit.param("from"))
        {
            return visit.redirect(self.url_from(time_ms));
        }
        if let Some(Until::Time(time_ms)) = query.until
            && !start::is_exact(visit.param("until"))
        {
            return visit.redirect(self.search_url().with("until", start::exact(time_ms, visit.zone())));
        }
        let source = Source { visit, topic, read_committed: visit.param("uncommitted").is_empty() };
        if let Some(time_ms) = pasted_timestamp(source, &query).await {
            return visit.redirect(self.url_from(time_ms));
        }
        let step = read::step(source, &query, Arc::clone(&self.cells)).await?;
        let progress = Progress::after(visit, self.search_url(), &query, &step);
        let rows = html! { tbody id="rows" { @for row in &step.scan.rows { (self.row(row)) } } };
        if visit.is_post() {
            return page::fragment(
                html! { (page::missing_note(visit)) (progress.summary()) table { (rows) } },
            );
        }
        page.script(LIST_SCRIPT)
            .body(html! { (form) (self.notes(&query)) (self.table(&query, &progress, rows)) })
    }

    fn search_url(&self) -> Url {
        search_form::with_search(self.visit, self.url.clone())
    }

    fn url_from(&self, time_ms: i64) -> Url {
        self.search_url().with("from", start::exact(time_ms, self.visit.zone()))
    }

    /// Explains the choices that the console made for the user.
    fn notes(&self, query: &Query) -> Markup {
        let visit = self.visit;
        let count = self.topic.partitions.len();
        let other_ms =
            if let Start::Time(ms) = query.start { start::other_occurrence(ms, visit.zone()) } else { None };
        html! {
            @if let Some(other_ms) = other_ms {
                p.note.neutral {
                    "This time occurs twice in " (visit.zone_name()) ", because the clocks go back. "
                    a href=(self.url_from(other_ms)) { "Start at " (visit.time(other_ms)) " instead" }
                }
            }
            @if query.partitions.len() < count && visit.param("partition").trim().is_empty() {
                p.note.neutral {
                    @match &query.partitions[..] {
                        [only] => { "Only partition " (only) " is read, " }
                        several => { "Only partitions " (some_of(several)) " are read, " }
                    }
                    "to which Kafka's Java client sends this key. "
                    "If the producer uses another partitioner, as librdkafka does, or partitions were added, "
                    a href=(self.search_url().with("partition", "all")) { "search all " (count) " partitions" } "."
                }
            }
        }
    }

    fn table(&self, query: &Query, progress: &Progress, rows: Markup) -> Markup {
        html! {
            form.table.listing id="listing" method="post" action=(self.topic.url(self.visit).segment("copy")) {
                div.row.toolbar {
                    button id="toggle" type="button" hidden { "Stop" }
                    span id="activity" role="status" {}
                    (progress.summary())
                    span.muted.total {
                        @match query.start {
                            Start::Newest | Start::Tail => { "Newest first" }
                            Start::Offset(_) | Start::Last(_) => { "Oldest first" }
                            Start::Time(time_ms) => { "Oldest first, from " (self.visit.time(time_ms)) }
                        }
                        @if let Some(Until::Time(time_ms)) = query.until { ", until " (self.visit.time(time_ms)) }
                    }
                    @if self.shows_positions { (self.actions()) }
                }
                div.scroll tabindex="0" role="group" aria-label="Records" {
                    table {
                        thead { tr {
                            @if self.shows_positions {
                                td.select { input id="all" type="checkbox" aria-label="Select all" hidden; }
                                th.num scope="col" { "Partition" }
                                th.num scope="col" { "Offset" }
                            }
                            th scope="col" { "Time" }
                            @for column in self.columns { th scope="col" { (widgets::text(column)) } }
                        } }
                        (rows)
                    }
                }
                (widgets::empty(if query.start == Start::Tail { "No new records yet." } else { "No records." }))
                div.row.pager { (progress.link()) }
            }
        }
    }

    fn actions(&self) -> Markup {
        let export = search_form::with_search(self.visit, self.topic.url(self.visit).segment("export"));
        html! {
            details.picker id="download" {
                summary.button { "Download" }
                div.panel {
                    button formaction=(export.clone().with("as", "jsonl")) { "JSON lines" }
                    button formaction=(export.with("as", "csv")) { "CSV" }
                    small { "The selected records, or else the first " (format::count(export::MESSAGES_MAX)) " results" }
                }
            }
            button id="copy" { "Copy to a topic" }
        }
    }

    fn row(&self, row: &Row<Markup>) -> Markup {
        let Row { partition, offset, timestamp, .. } = *row;
        let url = search_form::with_formats(
            self.visit,
            message_url(self.visit, &self.topic.name, partition, offset),
        );
        html! {
            tr {
                @if self.shows_positions {
                    td.select {
                        input type="checkbox" name="message" value={ (partition) "-" (offset) }
                            aria-label={ "Select offset " (offset) " of partition " (partition) };
                    }
                    td.num.partition { (partition) }
                    td.num.offset { (offset) }
                }
                td.time {
                    a href=(url) { (super::content::time(self.visit, timestamp)) }
                    @if let Some(state) = row.uncommitted { div { (super::content::uncommitted(state)) } }
                }
                (row.summary)
            }
        }
    }
}

/// The number in the field "From", if it is a time in milliseconds that no partition has reached as an offset.
async fn pasted_timestamp(source: Source<'_>, query: &Query) -> Option<i64> {
    let Start::Offset(number @ TIMESTAMP_MS_MIN..) = query.start else { return None };
    if !query.cursor.0.is_empty() || jiff::Timestamp::from_millisecond(number).is_err() {
        return None;
    }
    let ends = Source { read_committed: false, ..source }.offsets(&query.partitions, LATEST).await;
    ends.into_values().flatten().max().filter(|end| *end < number).map(|_| number)
}
