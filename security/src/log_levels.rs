//! The levels of the process's log, which an operator can change while the node runs (KIP-412).
//!
//! A logger is `root`, a crate such as `broker`, or a module such as `broker::replication`. Changes last until the
//! process ends.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use host::Mutex;
use protocol::{CollectMap, ErrorCode};
use tracing::level_filters::LevelFilter;

const ROOT: &str = "root";
const LEVELS: [&str; 7] = ["OFF", "FATAL", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
const LOGGERS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 200;

/// A process has one log, even if it runs several nodes.
static OF_PROCESS: OnceLock<LogLevels> = OnceLock::new();

type Apply = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;
type Levels = BTreeMap<String, String>;

pub struct LogLevels {
    /// The filter of the start, such as `info,openraft=error`.
    initial: String,
    crates: Vec<&'static str>,
    changed: Mutex<Levels>,
    apply: Apply,
}

impl LogLevels {
    /// Makes the levels of this process changeable. `apply` replaces the filter of the log.
    pub fn install(
        initial: &str,
        crates: Vec<&'static str>,
        apply: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static,
    ) {
        OF_PROCESS.get_or_init(|| LogLevels::new(initial, crates, Box::new(apply)));
    }

    /// The loggers of this process with their levels.
    pub fn describe() -> BTreeMap<String, String> {
        let fixed = || BTreeMap::from([(ROOT.to_owned(), LevelFilter::current().to_string().to_uppercase())]);
        OF_PROCESS.get().map_or_else(fixed, LogLevels::loggers)
    }

    pub(crate) fn of_process() -> Option<&'static LogLevels> {
        OF_PROCESS.get()
    }

    fn new(initial: &str, crates: Vec<&'static str>, apply: Apply) -> LogLevels {
        LogLevels { initial: initial.to_owned(), crates, changed: Mutex::default(), apply }
    }

    /// The directives of the initial filter, each with its logger and level.
    fn directives(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.initial.split(',').map(str::trim).filter(|text| !text.is_empty()).map(|text| {
            match text.rsplit_once('=') {
                Some((logger, level)) => (text, logger, level),
                None if text.parse::<LevelFilter>().is_ok() => (text, ROOT, text),
                None => (text, text, "trace"),
            }
        })
    }

    fn loggers(&self) -> Levels {
        let initial = self.directives().map(|(_, logger, level)| (logger.to_owned(), level.to_uppercase()));
        let mut levels: Levels = initial.chain(self.changed.lock().clone()).collect_map();
        let of_root = levels.entry(ROOT.to_owned()).or_insert_with(|| "OFF".to_owned()).clone();
        for &name in &self.crates {
            levels.entry(name.to_owned()).or_insert_with(|| of_root.clone());
        }
        levels
    }

    /// Applies all changes or none. A level of None restores the logger's level of the start.
    pub(crate) fn change(
        &self,
        changes: &[(&str, Option<&str>)],
        validate_only: bool,
    ) -> Result<(), (ErrorCode, String)> {
        let mut current = self.changed.lock();
        let mut changed = current.clone();
        for &(logger, level) in changes {
            if !is_logger(logger, &self.crates) && !self.directives().any(|(_, initial, _)| initial == logger)
            {
                let why = format!(
                    "Logger {logger} does not exist; use root, or one of {} or its modules",
                    self.crates.join(", ")
                );
                return Err((ErrorCode::InvalidConfig, why));
            }
            match level.map(|level| level.trim().to_uppercase()) {
                Some(level) if LEVELS.contains(&level.as_str()) => changed.insert(logger.to_owned(), level),
                Some(level) => {
                    return Err((
                        ErrorCode::InvalidConfig,
                        format!("Invalid level {level}; use {}", LEVELS.join(", ")),
                    ));
                }
                None if logger == ROOT => {
                    let why = "The level of the root logger cannot be deleted; set it instead";
                    return Err((ErrorCode::InvalidRequest, why.to_owned()));
                }
                None => changed.remove(logger),
            };
        }
        if changed.len() > LOGGERS_MAX {
            return Err((
                ErrorCode::InvalidConfig,
                format!("At most {LOGGERS_MAX} loggers can have their own level"),
            ));
        }
        if !validate_only {
            let filter = self.filter(&changed);
            (self.apply)(&filter).map_err(|why| (ErrorCode::InvalidConfig, why))?;
            tracing::info!(filter, "changed the log levels");
            *current = changed;
        }
        Ok(())
    }

    fn filter(&self, changed: &Levels) -> String {
        let kept = self.directives().filter(|(_, logger, _)| !changed.contains_key(*logger));
        let new = changed.iter().map(|(logger, level)| {
            let level = if level == "FATAL" { "error".to_owned() } else { level.to_lowercase() };
            if logger == ROOT { level } else { format!("{logger}={level}") }
        });
        kept.map(|(text, ..)| text.to_owned()).chain(new).collect::<Vec<_>>().join(",")
    }
}

fn is_logger(name: &str, crates: &[&str]) -> bool {
    let is_module =
        |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
    let mut parts = name.split("::");
    name == ROOT
        || name.len() <= NAME_BYTES_MAX
            && parts.next().is_some_and(|it| crates.contains(&it))
            && parts.all(is_module)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn changes_override_the_initial_filter_and_invalid_ones_change_nothing() {
        let applied = Arc::new(Mutex::new(String::new()));
        let of_log = Arc::clone(&applied);
        let apply = move |filter: &str| {
            filter.clone_into(&mut of_log.lock());
            Ok(())
        };
        let levels = LogLevels::new("info,openraft=error", vec!["broker", "wire"], Box::new(apply));
        let filter = || applied.lock().clone();
        levels.change(&[(ROOT, Some("DEBUG")), ("broker::tiering", Some("FATAL"))], false).expect("valid");
        assert_eq!(filter(), "openraft=error,broker::tiering=error,debug");
        assert_eq!(
            ["root", "wire", "openraft"].map(|name| levels.loggers()[name].clone()),
            ["DEBUG", "DEBUG", "ERROR"]
        );
        for (change, code) in [
            (("kafka.server", Some("INFO")), ErrorCode::InvalidConfig),
            (("broker::a=trace,b", Some("INFO")), ErrorCode::InvalidConfig),
            (("broker", Some("LOUD")), ErrorCode::InvalidConfig),
            ((ROOT, None), ErrorCode::InvalidRequest),
        ] {
            assert_eq!(
                levels.change(&[("wire", Some("TRACE")), change], false).map_err(|(code, _)| code),
                Err(code)
            );
        }
        levels.change(&[("wire", Some("TRACE"))], true).expect("valid");
        levels.change(&[("broker::tiering", None)], false).expect("valid");
        assert_eq!(filter(), "openraft=error,debug");
    }
}
