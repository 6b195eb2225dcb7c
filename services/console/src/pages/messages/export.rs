//! Downloads the selected messages or the results of a search. The name of the file says if it is incomplete.

use std::sync::Arc;
use std::time::Duration;

use protocol::access::Operation;
use protocol::batch::Record;

use super::copy::selection;
use super::search_form;
use crate::messages::copy::{Selection, first_records};
use crate::messages::decode::Decoder;
use crate::messages::export::Layout;
use crate::messages::read::{self, Query, Start};
use crate::messages::source::{Selected, Source};
use crate::prelude::*;
use crate::topic::Topic;
use crate::{page, workers};

pub(super) const MESSAGES_MAX: usize = 10_000;
const FILE_BYTES_MAX: usize = 32 << 20;
/// Proxies wait a minute by default.
const TIME_MAX: Duration = Duration::from_secs(30);
const STEP_ROWS: usize = 500;
/// A step does not keep longer lines. Their messages are read again, one at a time.
const LINE_BYTES_MAX: usize = 32 << 10;

struct File<'a> {
    source: Source<'a>,
    query: Query,
    layout: Arc<Layout>,
    text: String,
    count: usize,
}

pub(super) async fn download(visit: Visit) -> Outcome {
    let topic = Topic::of_page(&visit).await?;
    topic.require(Operation::Read)?;
    let layout = match visit.param("as") {
        "jsonl" => Layout::JsonLines,
        "csv" => Layout::Csv(search_form::preview_fields(&visit)?),
        _ => return Err(Problem::invalid("Select JSON lines or CSV.")),
    };
    let source =
        Source { visit: &visit, topic: &topic, read_committed: visit.param("uncommitted").is_empty() };
    let (query, text, extension) = (search_form::query(&visit, &topic)?, layout.head(), layout.extension());
    let (mut file, mut is_complete) =
        (File { source, query, layout: Arc::new(layout), text, count: 0 }, false);
    let load = async {
        is_complete = match visit.param("message") {
            "" => file.add_results().await?,
            _ => file.add_selected(selection(&visit, MESSAGES_MAX)?).await?,
        };
        Ok(std::mem::take(&mut file.text).into())
    };
    let bytes = workers::download(&visit, Box::pin(load)).await?;
    let suffix = if is_complete && visit.missing_parts().is_empty() { "" } else { "-incomplete" };
    page::download(&format!("{}{suffix}.{extension}", topic.name), bytes)
}

impl File<'_> {
    fn is_at_limit(&self) -> bool {
        let visit = self.source.visit;
        self.count >= MESSAGES_MAX
            || self.text.len() >= FILE_BYTES_MAX
            || visit.host().clock().now() - visit.request().received >= TIME_MAX
    }

    /// Returns whether the file has all of them.
    async fn add_results(&mut self) -> Result<bool, Problem> {
        if self.query.start == Start::Tail {
            return Err(Problem::invalid("Select the records of the live tail that you want to download."));
        }
        let layout = Arc::clone(&self.layout);
        let content = Arc::new(move |record: &Record, decoder: &mut Decoder| {
            Some(layout.content(record, decoder)).filter(|content| content.len() <= LINE_BYTES_MAX)
        });
        self.query.limits.rows = STEP_ROWS;
        loop {
            let step = read::step(self.source, &self.query, content.clone()).await?;
            for row in &step.scan.rows {
                if self.is_at_limit() {
                    return Ok(false);
                }
                match &row.summary {
                    Some(content) => {
                        self.text += &self.layout.line(row.partition, row.offset, row.uncommitted, content);
                        self.count += 1;
                    }
                    None if self.add_selected([(row.partition, row.offset)].into()).await? => {}
                    None => return Ok(false),
                }
            }
            self.query.limits.bytes = self.query.limits.bytes.saturating_sub(step.scan.read_bytes);
            let is_stuck = step.passed == 0 || self.query.limits.bytes == 0;
            if step.scan.unread() == 0 || is_stuck || self.is_at_limit() {
                return Ok(step.scan.unread() == 0);
            }
            self.query.cursor = step.cursor;
        }
    }

    /// Adds them by partition and offset. Returns whether the file has all of them.
    async fn add_selected(&mut self, mut selection: Selection) -> Result<bool, Problem> {
        let Source { visit, topic, .. } = self.source;
        let mut decoder = read::decoder(visit, topic, self.query.choices);
        while let Some(&(partition, _)) = selection.first().filter(|_| !self.is_at_limit()) {
            let _permit = workers::reserve_reader(visit).await?;
            let Selected { records, uncommitted } =
                first_records(Source::uncommitted(visit, topic), partition, &selection).await?;
            let (layout, mut text, count) =
                (Arc::clone(&self.layout), std::mem::take(&mut self.text), selection.len());
            let write = move || {
                for record in records {
                    if text.len() < FILE_BYTES_MAX {
                        let content = layout.content(&record, &mut decoder);
                        text += &layout.line(partition, record.offset.0, uncommitted, &content);
                        selection.remove(&(partition, record.offset.0));
                    }
                }
                (text, selection, decoder)
            };
            (self.text, selection, decoder) = workers::run(visit, write).await?;
            self.count += count - selection.len();
        }
        Ok(selection.is_empty())
    }
}
