//! A table that the server filters, sorts and divides into pages. The URL holds its state: `q`, `sort` and `page`.

use std::cmp::Ordering;

use maud::{Markup, Render, html};

use super::widgets::Tone;
use super::{form, widgets};
use crate::format;
use crate::visit::Visit;

const PAGE_ROWS: usize = 100;

type Order<'a, R> = Box<dyn Fn(&R, &R) -> Ordering + 'a>;
type Text<'a, R> = Box<dyn Fn(&R) -> &str + 'a>;

pub(crate) struct Column<'a, R> {
    heading: Heading<'a>,
    cell: Box<dyn Fn(&R) -> Markup + 'a>,
    order: Option<Order<'a, R>>,
}

#[derive(Clone, Copy)]
struct Heading<'a> {
    label: &'a str,
    is_number: bool,
    is_sortable: bool,
    is_secondary: bool,
}

impl Heading<'_> {
    /// The value of `sort` for ascending order. A leading minus sign reverses it.
    fn key(&self) -> String {
        self.label.to_lowercase().replace(' ', "-")
    }

    fn class(&self) -> Option<&'static str> {
        match (self.is_number, self.is_secondary) {
            (true, true) => Some("num secondary"),
            (true, false) => Some("num"),
            (false, is_secondary) => is_secondary.then_some("secondary"),
        }
    }
}

impl<'a, R> Column<'a, R> {
    pub(crate) fn new(label: &'a str, cell: impl Fn(&R) -> Markup + 'a) -> Self {
        let heading = Heading { label, is_number: false, is_sortable: false, is_secondary: false };
        Column { heading, cell: Box::new(cell), order: None }
    }

    /// A right-aligned column. The first click on its heading puts the largest value first.
    pub(crate) fn number(label: &'a str, cell: impl Fn(&R) -> Markup + 'a) -> Self {
        let mut column = Column::new(label, cell);
        column.heading.is_number = true;
        column
    }

    /// Phones omit this column, so that the main ones fit. Another page must show its values.
    pub(crate) fn secondary(mut self) -> Self {
        self.heading.is_secondary = true;
        self
    }

    pub(crate) fn sorted(mut self, order: impl Fn(&R, &R) -> Ordering + 'a) -> Self {
        self.heading.is_sortable = true;
        self.order = Some(Box::new(order));
        self
    }
}

pub(crate) struct Table<'a, R> {
    frame: Frame<'a>,
    rows: Vec<R>,
    columns: Vec<Column<'a, R>>,
    filter: Option<Text<'a, R>>,
    tone: fn(&R) -> Tone,
}

impl<'a, R> Table<'a, R> {
    /// The rows keep their order until the user sorts them.
    pub(crate) fn new(visit: &'a Visit, caption: &'a str, rows: impl IntoIterator<Item = R>) -> Self {
        let frame = Frame { visit, caption, prefix: "", empty: html! { "None." }, choice: None };
        Table {
            frame,
            rows: rows.into_iter().collect(),
            columns: Vec::new(),
            filter: None,
            tone: |_| Tone::Neutral,
        }
    }

    /// Adds a field that searches this text of each row.
    pub(crate) fn filter(self, text: impl Fn(&R) -> &str + 'a) -> Self {
        Table { filter: Some(Box::new(text)), ..self }
    }

    /// Adds a list beside the filter that sets the parameter `name`. The page applies it to the rows.
    pub(crate) fn choice(mut self, name: &'a str, label: &'a str, values: Vec<String>) -> Self {
        self.frame.choice = Some(Choice { name, label, values });
        self
    }

    /// Colours the rows that need attention.
    pub(crate) fn tone(self, tone: fn(&R) -> Tone) -> Self {
        Table { tone, ..self }
    }

    pub(crate) fn column(mut self, column: Column<'a, R>) -> Self {
        self.columns.push(column);
        self
    }

    /// What to show if there are no rows.
    pub(crate) fn empty(mut self, content: impl Render) -> Self {
        self.frame.empty = content.render();
        self
    }

    /// Separates the parameters of this table from those of others on the page.
    pub(crate) fn prefix(mut self, prefix: &'a str) -> Self {
        self.frame.prefix = prefix;
        self
    }

    pub(crate) fn render(self) -> Markup {
        if self.rows.is_empty() {
            return widgets::empty(&self.frame.empty);
        }
        let matching = self.matching();
        let cells =
            |row: &R| ((self.tone)(row), self.columns.iter().map(|column| (column.cell)(row)).collect());
        let rows: Vec<(Tone, Vec<Markup>)> = self.page_of(&matching).into_iter().map(cells).collect();
        let headings: Vec<Heading<'_>> = self.columns.iter().map(|column| column.heading).collect();
        self.frame.render(&headings, &rows, matching.len(), self.filter.is_some())
    }

    /// The indexes of the rows that pass the filter, in the selected order.
    fn matching(&self) -> Vec<usize> {
        let mut indexes: Vec<usize> = (0..self.rows.len()).collect();
        let wanted = self.frame.param("q").trim().to_lowercase();
        if let Some(text) = self.filter.as_ref().filter(|_| !wanted.is_empty()) {
            indexes.retain(|at| text(&self.rows[*at]).to_lowercase().contains(&wanted));
        }
        let (key, is_descending) = self.frame.sorting();
        let column = self.columns.iter().find(|column| column.heading.key() == key);
        if let Some(order) = column.and_then(|column| column.order.as_ref()) {
            sort(&mut indexes, is_descending, &|a, b| order(&self.rows[a], &self.rows[b]));
        }
        indexes
    }

    fn page_of(&self, matching: &[usize]) -> Vec<&R> {
        let before = (self.frame.page(matching.len()) - 1) * PAGE_ROWS;
        matching.iter().skip(before).take(PAGE_ROWS).map(|at| &self.rows[*at]).collect()
    }
}

fn sort(indexes: &mut [usize], is_descending: bool, order: &dyn Fn(usize, usize) -> Ordering) {
    indexes.sort_by(|a, b| if is_descending { order(*b, *a) } else { order(*a, *b) });
}

/// The part of a table that does not depend on the type of its rows, so that it is compiled only once.
struct Frame<'a> {
    visit: &'a Visit,
    caption: &'a str,
    prefix: &'a str,
    empty: Markup,
    choice: Option<Choice<'a>>,
}

struct Choice<'a> {
    name: &'a str,
    /// The label of the empty value.
    label: &'a str,
    values: Vec<String>,
}

impl Frame<'_> {
    fn name(&self, parameter: &str) -> String {
        format!("{}{parameter}", self.prefix)
    }

    fn param(&self, parameter: &str) -> &str {
        self.visit.param(&self.name(parameter))
    }

    /// The key of the sorted column, and whether the order is descending.
    fn sorting(&self) -> (&str, bool) {
        let sort = self.param("sort");
        sort.strip_prefix('-').map_or((sort, false), |key| (key, true))
    }

    /// The number of the current page, from 1.
    fn page(&self, rows: usize) -> usize {
        self.param("page").parse().unwrap_or(1).clamp(1, rows.div_ceil(PAGE_ROWS).max(1))
    }

    fn render(
        &self,
        headings: &[Heading<'_>],
        rows: &[(Tone, Vec<Markup>)],
        total: usize,
        has_filter: bool,
    ) -> Markup {
        html! {
            div.table {
                @if has_filter { (self.filter_form(total)) }
                @if rows.is_empty() { (widgets::empty("Nothing matches the filter.")) } @else {
                    div.scroll tabindex="0" role="group" aria-label=(self.caption) {
                        table {
                            caption.visually-hidden { (self.caption) }
                            thead { tr { @for heading in headings { (self.heading(heading)) } } }
                            tbody {
                                @for (tone, row) in rows {
                                    tr class=[(*tone > Tone::Good).then(|| tone.class())] {
                                        @for (cell, heading) in row.iter().zip(headings) {
                                            td class=[heading.class()] { (cell) }
                                        }
                                    }
                                }
                            }
                        }
                    }
                }
                @if total > PAGE_ROWS { (self.pager(total)) }
            }
        }
    }

    fn filter_form(&self, total: usize) -> Markup {
        let is_abbreviation = self.caption.chars().take(2).all(char::is_uppercase);
        let label = format!(
            "Filter {}",
            if is_abbreviation { self.caption.to_owned() } else { self.caption.to_lowercase() }
        );
        let fields = html! {
            div.row {
                input type="search" name=(self.name("q")) value=(self.param("q"))
                    aria-label=(label) placeholder=(label);
                @if let Some(Choice { name, label, values }) = &self.choice {
                    select name=(name) aria-label={ "Filter by " (name) } {
                        option value="" { (label) }
                        @for value in values { option selected[value == self.visit.param(name)] { (value) } }
                    }
                }
                button { "Filter" }
                span.muted.total { (format::count(total)) @if total == 1 { " row" } @else { " rows" } }
            }
        };
        let url = self.visit.here().without(&self.name("q")).without(&self.name("page"));
        form::get(url.without(self.choice.as_ref().map_or("", |choice| choice.name)), fields)
    }

    fn heading(&self, heading: &Heading<'_>) -> Markup {
        let (key, (sorted, is_descending)) = (heading.key(), self.sorting());
        let is_sorted = heading.is_sortable && sorted == key;
        let state = is_sorted.then_some(if is_descending { "descending" } else { "ascending" });
        let descends_next = if is_sorted { !is_descending } else { heading.is_number };
        let next = if descends_next { format!("-{key}") } else { key };
        let url = self.visit.here().without(&self.name("page")).with(&self.name("sort"), next);
        html! {
            th scope="col" class=[heading.class()] aria-sort=[state] {
                @if heading.is_sortable { a href=(url) { (heading.label) } } @else { (heading.label) }
            }
        }
    }

    fn pager(&self, total: usize) -> Markup {
        let page = self.page(total);
        let (first, last) = ((page - 1) * PAGE_ROWS + 1, total.min(page * PAGE_ROWS));
        let button =
            |page: usize, label| widgets::button(self.visit.here().with(&self.name("page"), page), label);
        html! {
            nav.row.pager aria-label={ "Pages of " (self.caption) } {
                span.muted { (format::count(first)) "–" (format::count(last)) " of " (format::count(total)) }
                @if page > 1 { (button(page - 1, "Previous")) }
                @if last < total { (button(page + 1, "Next")) }
            }
        }
    }
}
