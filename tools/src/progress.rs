//! A progress line on standard error. It is updated in place and erased at the end.
//!
//!     resetting  12,000 of 50,000  [#####...............]  24 %
//!
//! The line is not shown if standard error is not a terminal or if the work finishes quickly.

use std::borrow::Cow;
use std::io::{IsTerminal, Write};
use std::time::Duration;

use admin::words::grouped;
use host::{Clock, Instant};

/// The delay before the line appears.
const SHOWN_AFTER: Duration = Duration::from_millis(500);
const SHOWN_EVERY: Duration = Duration::from_millis(100);
const BAR_CHARS: u64 = 20;

pub struct Progress {
    clock: Clock,
    what: Cow<'static, str>,
    /// `None` if the total is unknown.
    total: Option<u64>,
    done: u64,
    /// Shown after the bar.
    detail: String,
    begun: Instant,
    next: Instant,
    /// `None` if the line is hidden.
    terminal: Option<Box<dyn Write + Send>>,
    is_shown: bool,
}

impl Progress {
    /// Tracks `total` items. The line is shown only if standard error is a terminal.
    pub fn new(clock: &Clock, what: impl Into<Cow<'static, str>>, total: Option<u64>) -> Progress {
        let stderr = std::io::stderr();
        let terminal = stderr.is_terminal().then(|| Box::new(stderr) as Box<dyn Write + Send>);
        Progress::on(clock, what.into(), total, terminal)
    }

    /// Like `new`, but hidden if standard output is also a terminal.
    pub fn beside_stdout(clock: &Clock, what: &'static str, total: Option<u64>) -> Progress {
        let mut progress = Progress::new(clock, what, total);
        if std::io::stdout().is_terminal() {
            progress.hide();
        }
        progress
    }

    /// Shows nothing from now on.
    pub fn hide(&mut self) {
        self.clear();
        self.terminal = None;
    }

    fn on(
        clock: &Clock,
        what: Cow<'static, str>,
        total: Option<u64>,
        terminal: Option<Box<dyn Write + Send>>,
    ) -> Progress {
        let begun = clock.now();
        let next = begun + SHOWN_AFTER;
        let detail = String::new();
        Progress {
            clock: clock.clone(),
            what,
            total,
            done: 0,
            detail,
            begun,
            next,
            terminal,
            is_shown: false,
        }
    }

    pub fn add(&mut self, count: u64) {
        self.done += count;
        self.show();
    }

    /// Sets the progress of work that the cluster performs. Both numbers may increase or decrease.
    pub fn set(&mut self, done: u64, total: u64, detail: impl Into<String>) {
        (self.done, self.total, self.detail) = (done, Some(total), detail.into());
        self.show();
    }

    fn show(&mut self) {
        let Some(terminal) = &mut self.terminal else { return };
        let now = self.clock.now();
        if now < self.next {
            return;
        }
        self.next = now + SHOWN_EVERY;
        self.is_shown = true;
        let mut line = line(&self.what, self.done, self.total, now - self.begun);
        if !self.detail.is_empty() {
            line.push_str("  ");
            line.push_str(&self.detail);
        }
        // Ignore errors from a closed terminal.
        let _ = write!(terminal, "\r\x1b[K{line}").and_then(|()| terminal.flush());
    }

    /// Prints a separate line to standard error, even if that is not a terminal.
    pub fn say(&mut self, text: &str) {
        self.clear();
        let _ = writeln!(std::io::stderr(), "{text}");
    }

    /// Erases the line, so that other output can be written.
    pub fn clear(&mut self) {
        if let Some(terminal) = &mut self.terminal
            && std::mem::take(&mut self.is_shown)
        {
            let _ = write!(terminal, "\r\x1b[K").and_then(|()| terminal.flush());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}

fn line(what: &str, done: u64, total: Option<u64>, passed: Duration) -> String {
    match total {
        // The total is not known yet.
        Some(0) => what.to_owned(),
        Some(total) => {
            let done = done.min(total);
            let bar = (done * BAR_CHARS / total) as usize;
            let rest = BAR_CHARS as usize - bar;
            let percent = done * 100 / total;
            format!(
                "{what}  {} of {}  [{}{}]  {percent} %",
                grouped(done),
                grouped(total),
                "#".repeat(bar),
                ".".repeat(rest)
            )
        }
        None => {
            let per_second = done as f64 / passed.as_secs_f64().max(0.001);
            format!("{what}  {}  {} per second", grouped(done), grouped(per_second as u64))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use host::Mutex;

    use super::*;

    #[derive(Clone, Default)]
    struct Screen(Arc<Mutex<Vec<u8>>>);

    impl Write for Screen {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn only_long_work_shows_a_temporary_progress_line() {
        let screen = Screen::default();
        let seen = screen.clone();
        let world = host::sim::World::new(1);
        let clock = world.host().clock().clone();
        let work = async move {
            let mut progress =
                Progress::on(&clock, "reading".into(), Some(2000), Some(Box::new(screen.clone())));
            progress.add(1000);
            assert!(screen.0.lock().is_empty());
            clock.sleep(SHOWN_AFTER).await;
            progress.add(500);
        };
        world.block_on(SHOWN_AFTER * 2, work).expect("it ends");
        let shown = String::from_utf8(seen.0.lock().clone()).expect("text");
        assert_eq!(shown, "\r\x1b[Kreading  1,500 of 2,000  [###############.....]  75 %\r\x1b[K");
    }

    #[test]
    fn polled_progress_shows_its_detail_and_may_decrease() {
        let screen = Screen::default();
        let seen = screen.clone();
        let world = host::sim::World::new(1);
        let clock = world.host().clock().clone();
        let work = async move {
            let mut progress = Progress::on(&clock, "copied".into(), None, Some(Box::new(screen)));
            clock.sleep(SHOWN_AFTER).await;
            progress.set(8, 10, "2 B behind");
            clock.sleep(SHOWN_EVERY).await;
            progress.set(8, 20, "");
        };
        world.block_on(SHOWN_AFTER * 2, work).expect("it ends");
        let shown = String::from_utf8(seen.0.lock().clone()).expect("text");
        let expected = "\r\x1b[Kcopied  8 of 10  [################....]  80 %  2 B behind\
                        \r\x1b[Kcopied  8 of 20  [########............]  40 %\r\x1b[K";
        assert_eq!(shown, expected);
    }

    #[test]
    fn progress_without_a_total_shows_the_rate() {
        let shown = line("sent", 1_234_567, None, Duration::from_secs(2));
        assert_eq!(shown, "sent  1,234,567  617,283 per second");
    }
}
