//! The progress of a listing, search or live tail. The link to the next step carries the totals.

use super::search_form;
use crate::messages::read::{Query, Start, Step};
use crate::prelude::*;

#[derive(Clone, Copy)]
pub(super) struct Totals {
    pub(super) found: u64,
    /// The bytes that count towards the limit. They start at 0 each time the user continues.
    pub(super) bytes: u64,
    searched: u64,
    skipped: u64,
}

impl Totals {
    pub(super) fn of_earlier_steps(visit: &Visit) -> Totals {
        // A number of 63 bits leaves room for one addition.
        let number = |name| visit.param(name).parse::<i64>().unwrap_or(0).max(0).unsigned_abs();
        Totals {
            found: number("found"),
            bytes: number("bytes"),
            searched: number("searched"),
            skipped: number("skipped"),
        }
    }
}

/// `assets/messages.js` knows these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Searching,
    Tailing,
    PageFull,
    LimitReached,
    /// Only partitions that cannot be read are left.
    Incomplete,
    Finished,
}

pub(super) struct Progress {
    state: State,
    totals: Totals,
    unread: u64,
    limit_bytes: u64,
    is_search: bool,
    /// False if the step ended before it had compared the times in all partitions.
    is_ordered: bool,
    next: Url,
}

impl Progress {
    pub(super) fn after(visit: &Visit, url: Url, query: &Query, step: &Step<Markup>) -> Progress {
        let (scan, unread) = (&step.scan, step.scan.unread().unsigned_abs());
        let state = match () {
            _ if query.start == Start::Tail => State::Tailing,
            _ if unread == 0 && scan.failures.is_empty() => State::Finished,
            _ if scan.rows.len() == query.limits.rows => State::PageFull,
            _ if scan.is_complete() => State::Incomplete,
            _ if scan.read_bytes >= query.limits.bytes => State::LimitReached,
            _ => State::Searching,
        };
        let mut totals = Totals::of_earlier_steps(visit);
        totals.found += scan.rows.len() as u64;
        totals.bytes += scan.read_bytes;
        totals.searched += step.passed.unsigned_abs();
        let next =
            url.with("cursor", &step.cursor).with("found", totals.found).with("searched", totals.searched);
        let next = match state {
            State::Searching => next.with("bytes", totals.bytes),
            State::Tailing => {
                totals.skipped += unread;
                next.with("skipped", totals.skipped)
            }
            _ => next,
        };
        let (limit_bytes, is_search) = (search_form::limit_bytes(visit), !query.filter.is_empty());
        Progress { state, totals, unread, limit_bytes, is_search, is_ordered: scan.is_complete(), next }
    }

    pub(super) fn summary(&self) -> Markup {
        let Totals { found, bytes, searched, skipped } = self.totals;
        let all = searched.saturating_add(self.unread);
        html! {
            div.row id="progress" data-state=(format!("{:?}", self.state)) data-next=(self.next) {
                @if self.state == State::Tailing {
                    strong { (format::count(found)) " received" }
                    span.muted { (format::count(skipped)) " skipped to keep up" }
                } @else if self.is_search || self.state == State::LimitReached {
                    strong { (format::count(found)) " found" }
                    progress aria-label="Searched" value=(searched) max=(all.max(1)) {}
                    span.muted {
                        (format::count(searched)) " of " (format::count(all)) " offsets searched · "
                        (format::bytes(bytes)) " read, limit " (format::bytes(self.limit_bytes))
                    }
                } @else {
                    strong { (format::counted(found, "record")) }
                    @if self.unread > 0 { span.muted { "up to " (format::count(self.unread)) " more" } }
                }
                @match self.state {
                    State::LimitReached => { (widgets::badge(Tone::Warning, "Limit reached")) }
                    State::Incomplete => { (widgets::badge(Tone::Warning, "Incomplete")) }
                    State::Finished if self.is_search => { (widgets::badge(Tone::Good, "Finished")) }
                    State::PageFull if !self.is_ordered => {
                        (widgets::badge(Tone::Warning, "Not all partitions read yet"))
                    }
                    _ => {}
                }
            }
        }
    }

    /// Continues in a browser without scripts too.
    pub(super) fn link(&self) -> Markup {
        html! { a.button id="more" href=(self.next) hidden[self.state == State::Finished] { "Load more" } }
    }
}
