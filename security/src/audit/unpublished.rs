//! Audit lines that are in the file but not yet published to the topic.
//!
//! The published position is stored next to the file, so a restarted node resumes from it. If publishing falls behind
//! or the topic does not exist, lines are buffered up to a limit. Beyond the limit, the oldest lines remain only in the
//! file, and `weir audit verify` reports the gap.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, Fs, Mutex, OpenMode};
use tokio::sync::Notify;

use super::{TAIL_BYTES_MAX, beside, check_line};

/// The maximum number of lines published in one batch.
const TOGETHER_MAX: usize = 500;
const TOGETHER_BYTES_MAX: usize = 512 << 10;

/// A line without its newline, and its sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NumberedLine {
    pub sequence: u64,
    pub text: String,
}

#[derive(Debug, Default)]
struct State {
    lines: VecDeque<NumberedLine>,
    bytes: usize,
}

#[derive(Debug)]
pub(super) struct Unpublished {
    state: Mutex<State>,
    added: Notify,
    position: PathBuf,
}

impl Unpublished {
    /// Loads the unpublished lines from the end of the log.
    pub(super) fn open(fs: &Fs, log: &Path) -> io::Result<Unpublished> {
        let position = beside(log, "published");
        let published = fs.read_to_end(&position).unwrap_or_default();
        let published = std::str::from_utf8(&published).ok().and_then(|text| text.trim().parse::<u64>().ok());
        let unpublished = Unpublished { state: Mutex::default(), added: Notify::new(), position };
        let file = fs.open(log, OpenMode::Read)?;
        let from = file.len()?.saturating_sub(TAIL_BYTES_MAX);
        let mut tail = vec![0; (file.len()? - from) as usize];
        file.read_exact_at(&mut tail, from)?;
        for text in String::from_utf8_lossy(&tail).lines() {
            // The first line may be incomplete.
            if let Ok(line) = check_line(text)
                && line.sequence > published.unwrap_or(0)
            {
                unpublished.add(line.sequence, vec![text.to_owned()]);
            }
        }
        Ok(unpublished)
    }

    pub(super) fn add(&self, first: u64, lines: Vec<String>) {
        let mut state = self.state.lock();
        for (sequence, mut text) in (first..).zip(lines) {
            text.truncate(text.trim_end().len());
            // The bound counts only the length.
            text.shrink_to_fit();
            state.bytes += text.len();
            state.lines.push_back(NumberedLine { sequence, text });
        }
        let mut dropped = 0;
        while state.bytes as u64 > TAIL_BYTES_MAX
            && let Some(oldest) = state.lines.pop_front()
        {
            (state.bytes, dropped) = (state.bytes - oldest.text.len(), dropped + 1);
        }
        drop(state);
        if dropped > 0 {
            tracing::warn!(
                lines = dropped,
                "publishing to weir.audit.topic has fallen behind; the skipped lines are only in the audit log file"
            );
        }
        self.added.notify_one();
    }

    pub(super) async fn first(&self) -> Vec<NumberedLine> {
        loop {
            let found: Vec<NumberedLine> = {
                let state = self.state.lock();
                let mut bytes = 0;
                let fits = |line: &&NumberedLine| {
                    let fits = bytes < TOGETHER_BYTES_MAX;
                    bytes += line.text.len();
                    fits
                };
                state.lines.iter().take(TOGETHER_MAX).take_while(fits).cloned().collect()
            };
            if !found.is_empty() {
                return found;
            }
            self.added.notified().await;
        }
    }

    pub(super) async fn published(&self, disk: &Disk, sequence: u64) {
        {
            let mut state = self.state.lock();
            while let Some(line) = state.lines.pop_front_if(|line| line.sequence <= sequence) {
                state.bytes -= line.text.len();
            }
        }
        let position = self.position.clone();
        // The length is fixed, so the file can be overwritten in place.
        let text = format!("{sequence:020}\n");
        let written =
            disk.run(move |fs| fs.open(&position, OpenMode::Create)?.write_all_at(text.as_bytes(), 0)).await;
        if !matches!(written, Ok(Ok(()))) {
            tracing::warn!(
                "cannot save the publishing position for weir.audit.topic; the topic may get duplicate lines"
            );
        }
    }
}
