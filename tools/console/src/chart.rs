//! Line charts, drawn on the server. The labels are HTML, so that they keep their size on a phone, and a table repeats
//! the values for screen readers.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use crate::prelude::*;

/// The coordinate system. The style sheet stretches it to the space available.
const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 200.0;
/// Longer lines are reduced to the peaks of this many periods.
const POINTS_MAX: usize = 150;
const TABLE_ROWS: i64 = 8;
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
        self.newest_first.get(age_ms.checked_div(self.interval_ms)? as usize).copied()
    }
}

struct Axes {
    past_ms: f64,
    future_ms: f64,
    top: f64,
}

impl Axes {
    fn point(&self, age_ms: f64, value: f64) -> String {
        let x = WIDTH * (self.past_ms - age_ms) / (self.past_ms + self.future_ms);
        format!("{x:.0},{:.0}", HEIGHT * (1.0 - (value / self.top).clamp(0.0, 1.0)))
    }

    fn path(&self, line: &Line) -> String {
        let per_point = line.newest_first.len().div_ceil(POINTS_MAX).max(1);
        let mut path = String::from("M");
        for (at, values) in line.newest_first.chunks(per_point).enumerate() {
            let age_ms = (at * per_point) as f64 * line.interval_ms as f64;
            _ = write!(path, " {}", self.point(age_ms, peak(values)));
        }
        path
    }

    fn forecast(&self, line: &Line) -> Option<String> {
        let (now, per_ms) = (line.at(0)?, line.growth_per_hour? / 3_600_000.0);
        let ahead_ms = self.future_ms.min((self.top - now) / per_ms);
        Some(format!("M {} {}", self.point(0.0, now), self.point(-ahead_ms, now + per_ms * ahead_ms)))
    }
}

fn peak<'a>(values: impl IntoIterator<Item = &'a f64>) -> f64 {
    values.into_iter().copied().fold(0.0, f64::max)
}

pub(crate) fn render(title: &str, unit: Unit, lines: &[Line]) -> Markup {
    let span_ms = lines.iter().map(Line::span_ms).max().unwrap_or_default();
    let gaps: BTreeSet<&String> = lines.iter().flat_map(|line| &line.gaps).collect();
    html! {
        figure.card.chart {
            figcaption { (title) }
            ul.legend {
                @for (at, line) in lines.iter().enumerate() {
                    li class={ "series-" (at + 1) } { (line.label) " " b { (value(unit, line.at(0))) } }
                }
            }
            @if span_ms == 0 {
                p.muted { "There are no earlier samples." }
            } @else {
                (plot(unit, lines, span_ms))
                (table(title, unit, lines, span_ms))
            }
            @for gap in gaps { p.muted { (gap) } }
        }
    }
}

fn plot(unit: Unit, lines: &[Line], span_ms: i64) -> Markup {
    let has_forecast = lines.iter().any(|line| line.growth_per_hour.is_some());
    let axes = Axes {
        past_ms: span_ms as f64,
        future_ms: if has_forecast { span_ms as f64 * FORECAST_SHARE } else { 0.0 },
        top: unit.axis_top(peak(lines.iter().flat_map(|line| &line.newest_first))),
    };
    html! {
        div.plot aria-hidden="true" {
            div.y-axis { @for share in [1.0, 0.5, 0.0] { span { (unit.format(axes.top * share)) } } }
            svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" {
                @for share in [0.0, 0.5, 1.0] { path.rule d={ "M0," (HEIGHT * share) "H" (WIDTH) } {} }
                @for (at, line) in lines.iter().enumerate().filter(|(_, line)| line.span_ms() > 0) {
                    @let path = axes.path(line);
                    g class={ "series-" (at + 1) } {
                        @if at == 0 { path.area d={ (path) "V" (HEIGHT) "L" (axes.point(0.0, 0.0)) } {} }
                        path d=(path) {}
                        @if let Some(forecast) = axes.forecast(line) { path.forecast d=(forecast) {} }
                    }
                }
            }
            div.x-axis {
                span { (age(span_ms)) }
                span { @if has_forecast { "forecast: +" (format::duration(axes.future_ms as i64)) } @else { "now" } }
            }
        }
    }
}

fn table(title: &str, unit: Unit, lines: &[Line], span_ms: i64) -> Markup {
    html! {
        div.visually-hidden {
            table {
                caption { (title) " over time" }
                tr { th { "Time" } @for line in lines { th { (line.label) } } }
                @for age_ms in (0..=TABLE_ROWS).map(|row| span_ms * row / TABLE_ROWS) {
                    tr { td { (age(age_ms)) } @for line in lines { td { (value(unit, line.at(age_ms))) } } }
                }
            }
        }
    }
}

fn age(age_ms: i64) -> String {
    if age_ms == 0 { "now".to_owned() } else { format!("{} ago", format::duration(age_ms)) }
}

fn value(unit: Unit, value: Option<f64>) -> String {
    value.map_or_else(|| "unknown".to_owned(), |value| unit.format(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_peak_survives_the_reduction_of_a_long_line() {
        let mut line = Line { interval_ms: 1, newest_first: vec![0.0; 1440], ..Line::default() };
        line.newest_first[723] = 8.0;
        let path = Axes { past_ms: 1440.0, future_ms: 0.0, top: 8.0 }.path(&line);
        assert!(path.contains(" 300,0 ") && path.matches(',').count() <= POINTS_MAX, "{path}");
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
