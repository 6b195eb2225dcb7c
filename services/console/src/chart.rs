//! Line charts, drawn on the server. The labels are HTML, so that they keep their size on a phone, and a table repeats
//! the values for screen readers. `console.js` shows the values at the pointer.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::prelude::*;

/// The coordinate system. The style sheet stretches it to the space available.
const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 200.0;
/// Longer lines are reduced to the peaks of this many periods.
const POINTS_MAX: usize = 120;
const TABLE_ROWS: usize = 8;
const MINUTE_MS: i64 = 60_000;
/// The values of the parameter `range`, with their labels and lengths.
const RANGES: [(&str, &str, i64); 4] = [
    ("5m", "5 min", 5 * MINUTE_MS),
    ("15m", "15 min", 15 * MINUTE_MS),
    ("1h", "1 h", 60 * MINUTE_MS),
    ("all", "All", i64::MAX),
];
/// A forecast extends the time axis by this fraction.
const FORECAST_SHARE: f64 = 0.25;
/// The style sheet has a colour for each.
pub(crate) const LINES_MAX: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Records,
    RecordsPerSecond,
    Bytes,
    BytesPerSecond,
    Milliseconds,
    Percent,
}

impl Unit {
    pub(crate) fn format(self, value: f64) -> String {
        let number = |value: f64| match value {
            10.0.. => format::count(value.round() as u64),
            _ => ((value * 100.0).round() / 100.0).to_string(),
        };
        match self {
            Unit::Records => number(value),
            Unit::RecordsPerSecond => format!("{}/s", number(value)),
            Unit::Bytes => format::bytes(value.round() as u64),
            Unit::BytesPerSecond => format!("{}/s", format::bytes(value.round() as u64)),
            Unit::Milliseconds => format!("{} ms", number(value)),
            Unit::Percent => format!("{} %", number(value)),
        }
    }

    /// The top of the axis: a round number that is at least `peak`.
    fn axis_top(self, peak: f64) -> f64 {
        let power = match self {
            Unit::Percent => return 100.0,
            _ if peak <= 0.0 => return 10.0,
            _ => 10f64.powf(peak.log10().floor()),
        };
        [1.0, 2.0, 4.0, 6.0, 8.0]
            .map(|step| step * power)
            .into_iter()
            .find(|top| *top >= peak)
            .unwrap_or(10.0 * power)
    }
}

/// Samples at equal intervals that end now.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Line {
    pub(crate) label: String,
    pub(crate) interval_ms: i64,
    /// A missing sample is NaN.
    pub(crate) newest_first: Vec<f64>,
    /// Continues the line into the future.
    pub(crate) growth_per_hour: Option<f64>,
    /// Sentences about what the values leave out.
    pub(crate) gaps: Vec<String>,
}

impl Line {
    pub(crate) fn span_ms(&self) -> i64 {
        self.newest_first.len().saturating_sub(1) as i64 * self.interval_ms
    }

    pub(crate) fn at(&self, age_ms: i64) -> Option<f64> {
        let value = self.newest_first.get(age_ms.checked_div(self.interval_ms)? as usize);
        value.copied().filter(|value| !value.is_nan())
    }

    /// For a measure that brokers report as zero while they have no value.
    pub(crate) fn without_zeros(mut self) -> Line {
        self.newest_first.iter_mut().filter(|value| **value == 0.0).for_each(|value| *value = f64::NAN);
        self
    }
}

/// The peak of each line in one period.
struct Point {
    age_ms: i64,
    values: Vec<Option<f64>>,
}

/// The newest point first.
fn points(lines: &[Line], span_ms: i64) -> Vec<Point> {
    let interval_ms = lines.iter().map(|line| line.interval_ms).fold(1, i64::max);
    let ages: Vec<i64> = (0..=span_ms / interval_ms).map(|step| step * interval_ms).collect();
    let point = |ages: &[i64]| {
        let peak = |line: &Line| ages.iter().filter_map(|age_ms| line.at(*age_ms)).reduce(f64::max);
        Point { age_ms: ages[0], values: lines.iter().map(peak).collect() }
    };
    ages.chunks(ages.len().div_ceil(POINTS_MAX)).map(point).collect()
}

struct Axes {
    past_ms: f64,
    future_ms: f64,
    top: f64,
}

impl Axes {
    /// The horizontal position, from 0 to 1.
    fn share(&self, age_ms: f64) -> f64 {
        (self.past_ms - age_ms) / (self.past_ms + self.future_ms)
    }

    fn point(&self, age_ms: f64, value: f64) -> String {
        format!(
            "{:.0},{:.0}",
            WIDTH * self.share(age_ms),
            HEIGHT * (1.0 - (value / self.top).clamp(0.0, 1.0))
        )
    }

    /// The paths of a line and of the area below it. Both are interrupted where samples are missing.
    fn paths(&self, points: &[Point], line: usize) -> (String, String) {
        let (mut path, mut area) = (String::new(), String::new());
        for run in points.split(|point| point.values[line].is_none()).filter(|run| !run.is_empty()) {
            let start = path.len();
            path.push('M');
            for point in run {
                _ = write!(
                    path,
                    " {}",
                    self.point(point.age_ms as f64, point.values[line].unwrap_or_default())
                );
            }
            // This draws a single sample as a dot.
            path.push_str("h0");
            _ = write!(area, "{}V{HEIGHT}L{}", &path[start..], self.point(run[0].age_ms as f64, 0.0));
        }
        (path, area)
    }

    fn forecast(&self, line: &Line) -> Option<String> {
        let (now, per_ms) = (line.at(0)?, line.growth_per_hour? / 3_600_000.0);
        let ahead_ms = self.future_ms.min((self.top - now) / per_ms);
        Some(format!("M {} {}", self.point(0.0, now), self.point(-ahead_ms, now + per_ms * ahead_ms)))
    }
}

fn range(visit: &Visit) -> (&'static str, &'static str, i64) {
    RANGES.into_iter().find(|(name, ..)| *name == visit.param("range")).unwrap_or(RANGES[RANGES.len() - 1])
}

/// The links that select the time range of all charts of the page.
pub(crate) fn ranges(visit: &Visit) -> Markup {
    html! {
        nav.row.ranges aria-label="Range of the charts" {
            @for (name, label, _) in RANGES {
                @let current = (name == range(visit).0).then_some("true");
                a href=(visit.here().with("range", name)) aria-current=[current] { (label) }
            }
        }
    }
}

pub(crate) fn render(visit: &Visit, title: &str, unit: Unit, lines: &[Line]) -> Markup {
    let span_ms = lines.iter().map(Line::span_ms).max().unwrap_or_default().min(range(visit).2);
    let gaps: BTreeSet<&String> = lines.iter().flat_map(|line| &line.gaps).collect();
    let chart = Chart { visit, unit, lines, span_ms, points: points(lines, span_ms), now_ms: visit.now_ms() };
    html! {
        figure.card.chart {
            figcaption { (title) }
            ul.legend {
                @for (at, line) in lines.iter().enumerate() {
                    li class={ "series-" (at + 1) } { span { (line.label) } " " b { (chart.value(line.at(0))) } }
                }
            }
            @if span_ms == 0 {
                p.muted { "There are no earlier samples." }
            } @else {
                (chart.plot())
                (chart.table(title))
            }
            @for gap in gaps { p.muted { (gap) } }
        }
    }
}

struct Chart<'a> {
    visit: &'a Visit,
    unit: Unit,
    lines: &'a [Line],
    span_ms: i64,
    points: Vec<Point>,
    now_ms: i64,
}

impl Chart<'_> {
    fn plot(&self) -> Markup {
        let has_forecast = self.lines.iter().any(|line| line.growth_per_hour.is_some());
        let values = self.points.iter().flat_map(|point| &point.values).flatten();
        let axes = Axes {
            past_ms: self.span_ms as f64,
            future_ms: if has_forecast { self.span_ms as f64 * FORECAST_SHARE } else { 0.0 },
            top: self.unit.axis_top(values.copied().fold(0.0, f64::max)),
        };
        let tick = |share: f64| {
            let age_ms = axes.past_ms - share * (axes.past_ms + axes.future_ms);
            self.clock(age_ms as i64, self.span_ms < 10 * MINUTE_MS)
        };
        html! {
            div.plot aria-hidden="true" data-points=(self.for_script(&axes)) {
                div.y-axis { @for share in [1.0, 0.5, 0.0] { span { (self.unit.format(axes.top * share)) } } }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" {
                    @for share in [0.0, 0.5, 1.0] { path.rule d={ "M0," (HEIGHT * share) "H" (WIDTH) } {} }
                    @for (at, line) in self.lines.iter().enumerate() {
                        @let (path, area) = axes.paths(&self.points, at);
                        g class={ "series-" (at + 1) } {
                            @if at == 0 { path.area d=(area) {} }
                            path.line d=(path) {}
                            @if let Some(forecast) = axes.forecast(line) { path.forecast d=(forecast) {} }
                        }
                    }
                    path.cursor {}
                }
                div.x-axis {
                    @for share in [0.0, 0.25, 0.5, 0.75] { span { (tick(share)) } }
                    span { @if has_forecast { "forecast " } (tick(1.0)) }
                }
            }
        }
    }

    fn for_script(&self, axes: &Axes) -> String {
        let point = |point: &Point| {
            let share = (axes.share(point.age_ms as f64) * 1000.0).round() / 1000.0;
            let values = point.values.iter().map(|value| json!(self.value(*value)));
            [json!(share), json!(self.clock(point.age_ms, true))].into_iter().chain(values).collect::<Value>()
        };
        self.points.iter().map(point).collect::<Value>().to_string()
    }

    fn table(&self, title: &str) -> Markup {
        html! {
            div.visually-hidden {
                table {
                    caption { (title) " over time" }
                    tr { th { "Time" } @for line in self.lines { th { (line.label) } } }
                    @for point in self.points.iter().step_by(self.points.len().div_ceil(TABLE_ROWS)) {
                        tr {
                            td { (self.clock(point.age_ms, true)) }
                            @for value in &point.values { td { (self.value(*value)) } }
                        }
                    }
                }
            }
        }
    }

    /// The time of day in the user's zone.
    fn clock(&self, age_ms: i64, with_seconds: bool) -> String {
        let pattern = match with_seconds {
            _ if self.span_ms >= 24 * 60 * MINUTE_MS => "%m-%d %H:%M",
            true => "%H:%M:%S",
            false => "%H:%M",
        };
        let time = Timestamp::from_millisecond(self.now_ms - age_ms).unwrap_or_default();
        time.to_zoned_datetime(self.visit.zone().clone()).strftime(pattern).to_string()
    }

    fn value(&self, value: Option<f64>) -> String {
        value.map_or_else(|| "no data".to_owned(), |value| self.unit.format(value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_peak_survives_the_reduction_of_a_long_line() {
        let mut line = Line { interval_ms: 1, newest_first: vec![0.0; 1440], ..Line::default() };
        line.newest_first[723] = 8.0;
        let (path, _) = Axes { past_ms: 1440.0, future_ms: 0.0, top: 8.0 }.paths(&points(&[line], 1439), 0);
        assert!(path.contains(" 300,0 ") && path.matches(',').count() <= POINTS_MAX, "{path}");
    }

    #[test]
    fn missing_samples_interrupt_a_line_and_a_range_ends_it() {
        let line =
            Line { interval_ms: 1, newest_first: vec![1.0, 1.0, f64::NAN, 2.0, 2.0], ..Line::default() };
        let (path, _) = Axes { past_ms: 3.0, future_ms: 0.0, top: 2.0 }.paths(&points(&[line], 3), 0);
        assert_eq!(path, "M 600,100 400,100h0M 0,0h0");
    }

    #[test]
    fn a_forecast_ends_when_the_disk_is_full() {
        let axes = Axes { past_ms: 4.0 * 3_600_000.0, future_ms: 3_600_000.0, top: 100.0 };
        let line = |growth| Line {
            interval_ms: 1,
            newest_first: vec![80.0],
            growth_per_hour: Some(growth),
            ..Line::default()
        };
        assert_eq!(axes.forecast(&line(40.0)).as_deref(), Some("M 480,40 540,0"));
        assert_eq!(axes.forecast(&line(0.0)).as_deref(), Some("M 480,40 600,40"));
    }
}
