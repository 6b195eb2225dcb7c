//! Streams the series per topic, partition, group, mirror and client in the Prometheus text format.
//!
//! ```text
//!   # HELP name help      once for each family, and all of its series behind it
//!   # TYPE name gauge
//!   name{label="value"} 17
//! ```
//!
//! A node with 10,000 partitions produces 150,000 lines. They are written in pages of `bounds::METRICS_PAGE_BYTES` as
//! the client reads them. A response therefore needs only a few pages of memory, and other tasks run between pages.

use std::fmt::Write;

use bytes::Bytes;
use prometheus::proto::MetricType;
use protocol::bounds;
use tokio::sync::mpsc;

use super::MetricsText;
use super::names::Name;

/// The client has disconnected, so the rest is not needed.
#[derive(Clone, Copy, Debug)]
pub struct ReaderGone;

/// Streams the metrics text to a reader, one page at a time.
#[derive(Debug)]
pub struct Pages {
    /// The metrics with a fixed number of series. They are sent with the last page.
    pub fixed: MetricsText,
    text: String,
    family: String,
    out: mpsc::Sender<Bytes>,
}

impl Pages {
    pub fn new(out: mpsc::Sender<Bytes>) -> Pages {
        let text = String::with_capacity(bounds::METRICS_PAGE_BYTES);
        Pages { fixed: MetricsText::default(), text, family: String::new(), out }
    }

    /// Starts a family, to which the following samples belong.
    pub fn family(&mut self, name: &Name) {
        let kind = if name.kind == MetricType::COUNTER { "counter" } else { "gauge" };
        self.named_family(name.name, kind, name.help);
    }

    /// Starts a family that a client has named. `name` must be a valid metric name.
    pub fn named_family(&mut self, name: &str, kind: &str, help: &str) {
        self.family.clear();
        self.family.push_str(name);
        let written = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        written.expect("a String takes everything");
    }

    /// Writes a sample of the current family. Label values may contain any text.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: f64) {
        self.text.push_str(&self.family);
        for (at, (label, value)) in labels.iter().enumerate() {
            self.text.push(if at == 0 { '{' } else { ',' });
            self.text.push_str(label);
            self.text.push_str("=\"");
            escape(&mut self.text, value);
            self.text.push('"');
        }
        self.text.push_str(if labels.is_empty() { " " } else { "} " });
        // Rust formats infinity as `inf`, but Prometheus uses `+Inf`.
        let written = match value {
            value if value.is_nan() => write!(self.text, "NaN"),
            value if value.is_infinite() => write!(self.text, "{}Inf", if value > 0.0 { '+' } else { '-' }),
            // Most values are integers, which are much faster to format than floats.
            value if value as i64 as f64 == value && value.abs() < 1e15 => {
                write!(self.text, "{}", value as i64)
            }
            value => write!(self.text, "{value}"),
        };
        written.expect("a String takes everything");
        self.text.push('\n');
    }

    /// Starts a family with its series without labels, which covers all topics.
    pub fn total(&mut self, name: &Name, value: f64) {
        self.family(name);
        self.sample(&[], value);
    }

    /// Sends the page if it is full, waiting until the reader has consumed an earlier one. Call this between samples,
    /// at least once in about a hundred.
    ///
    /// Cancellation is safe: the whole response is abandoned.
    pub async fn turn(&mut self) -> Result<(), ReaderGone> {
        if self.text.len() < bounds::METRICS_PAGE_BYTES - bounds::METRICS_PAGE_BYTES / 8 {
            return Ok(());
        }
        self.hand_over().await?;
        // Yield to other tasks even if the send did not block.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Yields to other tasks during work that produces no text.
    pub async fn pause(&self) {
        tokio::task::yield_now().await;
    }

    /// Sends the last page.
    pub async fn end(mut self) -> Result<(), ReaderGone> {
        let fixed = std::mem::take(&mut self.fixed).into_text();
        self.text.push_str(&fixed);
        self.hand_over().await
    }

    async fn hand_over(&mut self) -> Result<(), ReaderGone> {
        let next = String::with_capacity(bounds::METRICS_PAGE_BYTES);
        let page = std::mem::replace(&mut self.text, next);
        self.out.send(Bytes::from(page)).await.map_err(|_| ReaderGone)
    }
}

fn escape(text: &mut String, value: &str) {
    for character in value.chars() {
        match character {
            '\\' => text.push_str("\\\\"),
            '"' => text.push_str("\\\""),
            '\n' => text.push_str("\\n"),
            other => text.push(other),
        }
    }
}
