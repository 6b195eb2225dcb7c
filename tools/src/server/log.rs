//! Sets up the log of the process.

use security::LogLevels;
use tracing_subscriber::EnvFilter;

const DEFAULT_FILTER: &str = "info,openraft=error,object_store=error";

/// `WEIR_LOG` filters as `RUST_LOG` does elsewhere; the default is info.
pub(crate) fn log_to_stderr() {
    let initial = std::env::var("WEIR_LOG").ok().filter(|text| EnvFilter::try_new(text).is_ok());
    let initial = initial.as_deref().unwrap_or(DEFAULT_FILTER);
    let builder = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(initial))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::IsTerminal::is_terminal(&std::io::stderr()))
        .with_filter_reloading();
    let handle = builder.reload_handle();
    // A second server in one process keeps the first one's log.
    if builder.try_init().is_ok() {
        LogLevels::install(initial, move |text| {
            let filter = EnvFilter::try_new(text).map_err(|error| error.to_string())?;
            handle.reload(filter).map_err(|error| error.to_string())
        });
    }
}
