//! `weir server`: reads the settings, prints the notes about them, and runs a node on the real host.
//!
//! Without a config file, the node is a combined broker and controller on loopback, with its data in `./weir-data`.

use std::time::Duration;

use node::Plan;
use node::settings::Settings;

use crate::cli::ServerArgs;

pub(crate) use log::log_to_stderr;
use log::write_note;

mod log;

/// Runs the server until a signal or a failure.
pub fn run(args: &ServerArgs) -> Result<(), String> {
    let settings = read_settings(args)?;
    if !args.check {
        log::select_format(&settings);
    }
    let ended = prepare(&settings).and_then(|plan| run_plan(args, plan));
    if let Err(why) = &ended
        && log::is_json()
    {
        // The caller would print the error as text.
        log::write_json(tracing::Level::ERROR, &serde_json::json!({"message": why}));
        host::real::exit_at_once(1);
    }
    ended
}

fn read_settings(args: &ServerArgs) -> Result<Settings, String> {
    let mut settings =
        Settings::read(args.config.as_deref(), std::env::vars(), &args.set).map_err(|e| e.to_string())?;
    settings.is_dev = args.dev;
    Ok(settings)
}

/// Prints the notes about the settings, also those that precede an error.
fn prepare(settings: &Settings) -> Result<Plan, String> {
    let mut notes = Vec::new();
    let plan = Plan::prepare(settings, &mut notes);
    notes.iter().for_each(|note| write_note(note));
    plan.map_err(|error| error.to_string())
}

/// Reads the command line, the environment and the file.
pub(crate) fn read_plan(args: &ServerArgs) -> Result<Plan, String> {
    prepare(&read_settings(args)?)
}

fn run_plan(args: &ServerArgs, plan: Plan) -> Result<(), String> {
    if let Some(why) = plan.obstacle() {
        return Err(why.to_owned());
    }
    let runtime = host::real::Runtime::new().map_err(|e| format!("cannot start the async runtime: {e}"))?;
    if args.check {
        let mut notes = Vec::new();
        let checked = runtime
            .block_on(async { plan.check(&host::real::host(), args.files_may_be_missing, &mut notes).await });
        notes.iter().for_each(|note| write_note(note));
        return checked
            .map(|()| write_note("a node can start with these settings"))
            .map_err(|error| error.to_string());
    }
    log_to_stderr();
    host::real::raise_open_files();
    let ended = runtime.block_on(async {
        let host = runtime.host_of_process();
        // Run as a host task, so that components can look up their host.
        let inner = host.clone();
        host.spawn("server", async move { node::serve(inner, plan).await }).await
    });
    runtime.shut_down(Duration::from_secs(2));
    ended.map_err(|_| "the server's task panicked")?.map_err(|error| error.to_string())
}
