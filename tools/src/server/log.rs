//! Sets up the log of the process, as text or as JSON (`weir.log.format`).

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{IsTerminal, Write};
use std::panic::PanicHookInfo;
use std::sync::atomic::{AtomicBool, Ordering};

use node::settings::Settings;
use security::LogLevels;
use serde_json::{Value, json};
use tracing::{Level, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, reload};

const DEFAULT_FILTER: &str = "info,openraft=error,object_store=error";

/// It is global because standard error and the panic hook are.
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Applies `weir.log.format` before the settings are validated, so that the notes about them have that format too.
pub(super) fn select_format(settings: &Settings) {
    if settings.values.get("weir.log.format").is_some_and(|format| format == "json") {
        IS_JSON.store(true, Ordering::Relaxed);
        std::panic::set_hook(Box::new(|panic| write_json(Level::ERROR, &panic_fields(panic))));
    }
}

pub(super) fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// `WEIR_LOG` filters as `RUST_LOG` does elsewhere; the default is info.
pub(crate) fn log_to_stderr() {
    install(DEFAULT_FILTER);
}

/// Like `log_to_stderr`, but the default is warn.
pub(super) fn log_warnings_to_stderr() {
    install(&DEFAULT_FILTER.replacen("info", "warn", 1));
}

fn install(default_filter: &str) {
    let initial = std::env::var("WEIR_LOG").ok().filter(|text| EnvFilter::try_new(text).is_ok());
    let initial = initial.as_deref().unwrap_or(default_filter);
    let has_colours = std::io::stderr().is_terminal();
    let (subscriber, set_filter) = subscriber(initial, is_json(), has_colours, std::io::stderr);
    // A second server in one process keeps the first one's log.
    if subscriber.try_init().is_ok() {
        LogLevels::install(initial, loggers(), set_filter);
    }
}

/// The crates of the workspace, and the libraries that log.
fn loggers() -> Vec<&'static str> {
    let dependencies =
        include_str!("../../../Cargo.toml").lines().take_while(|line| !line.starts_with("[patch"));
    let own = dependencies.filter_map(|line| line.split_once(" = { path = "));
    let own = own.filter(|(_, path)| !path.starts_with("\"patches/"));
    // The other parts of the broker log under its name.
    let own = own.filter(|(name, path)| {
        !path.starts_with("\"broker/") || ["coordinator", "operations"].contains(name)
    });
    let libraries = DEFAULT_FILTER.split(',').filter_map(|directive| directive.split_once('='));
    let mut names: Vec<_> = own.chain(libraries).map(|(name, _)| name).collect();
    names.sort_unstable();
    names
}

type SetFilter = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// Only JSON shows spans. Operators match the text lines, so a span must not change them.
fn subscriber(
    filter: &str,
    is_json: bool,
    has_colours: bool,
    writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> (impl Subscriber + Send + Sync + 'static, SetFilter) {
    let lines = fmt::layer().with_writer(writer);
    let lines = if is_json {
        lines.with_ansi(false).json().with_current_span(false).boxed()
    } else {
        lines.with_ansi(has_colours).log_internal_errors(true).boxed()
    };
    let (filter, handle) = reload::Layer::new(EnvFilter::new(filter));
    // Text lines show the spans of openraft, and no others.
    let spans = filter_fn(move |it| is_json || !it.is_span() || it.target().starts_with("openraft"));
    let set_filter = move |text: &str| {
        let filter = EnvFilter::try_new(text).map_err(|error| error.to_string())?;
        handle.reload(filter).map_err(|error| error.to_string())
    };
    (tracing_subscriber::registry().with(lines).with(filter).with(spans), Box::new(set_filter))
}

/// Prints a note to standard error, whatever the log level is.
pub(super) fn write_note(text: &str) {
    if is_json() {
        write_json(Level::WARN, &json!({"message": text}));
    } else {
        let _ = writeln!(std::io::stderr(), "weir: note: {text}");
    }
}

/// Writes a line in the form of the subscriber's JSON. No filter applies, and the subscriber need not exist yet.
pub(super) fn write_json(level: Level, fields: &Value) {
    let mut timestamp = String::new();
    // Writing to a string cannot fail.
    let _ = SystemTime.format_time(&mut fmt::format::Writer::new(&mut timestamp));
    let line = json!({"timestamp": timestamp, "level": level.as_str(), "fields": fields, "target": "weir"});
    let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
}

fn panic_fields(panic: &PanicHookInfo<'_>) -> Value {
    let mut fields = json!({
        "message": "a thread panicked",
        "panic": panic.payload_as_str(),
        "location": panic.location().map(ToString::to_string),
        "thread": std::thread::current().name(),
    });
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        fields["backtrace"] = backtrace.to_string().into();
    }
    fields
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    /// Logs inside a span, before and after the level is raised to debug.
    #[allow(clippy::disallowed_methods)]
    fn logged_lines(is_json: bool) -> Vec<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (subscriber, set_filter) = subscriber("info", is_json, false, Arc::new(file.reopen().unwrap()));
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("compaction", partition = "orders-0").entered();
            tracing::info!(target: "cleaner", bytes = 7, "first");
            tracing::debug!(target: "cleaner", "hidden");
            set_filter("debug").unwrap();
            tracing::debug!(target: "cleaner", "second");
        });
        std::fs::read_to_string(file.path()).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn each_crate_and_each_released_logger_is_a_logger() {
        let released = "admin aws broker cloud console controller coordinator host metadata object_store openraft \
                        registry security storage tiered tools wire";
        for name in released.split(' ').chain(["client", "delivery", "iceberg"]) {
            assert!(loggers().contains(&name), "{name}");
        }
        assert!(!loggers().contains(&"base2histogram"));
    }

    #[test]
    fn text_shows_no_span() {
        let lines = logged_lines(false);
        let without_time: Vec<_> = lines.iter().map(|line| line.split_once(' ').unwrap().1).collect();
        assert_eq!(without_time, [" INFO cleaner: first bytes=7", "DEBUG cleaner: second"]);
    }

    #[test]
    fn json_shows_spans_and_follows_the_level() {
        let lines: Vec<Value> =
            logged_lines(true).iter().map(|it| serde_json::from_str(it).unwrap()).collect();
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert_eq!(lines[0]["fields"], json!({"message": "first", "bytes": 7}));
        assert_eq!(lines[0]["spans"], json!([{"name": "compaction", "partition": "orders-0"}]));
        assert_eq!(lines[1]["level"], "DEBUG");
    }
}
