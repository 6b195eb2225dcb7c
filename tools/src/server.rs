//! `weir server`: reads the settings, prints the notes about them, and runs a node on the real host.
//!
//! Without a config file, the node is a combined broker and controller on loopback, with its data in `./weir-data`.

use std::time::Duration;

use host::Host;
use host::real::Runtime;
use node::Plan;
use node::settings::Settings;
use wire::BoxFuture;

use crate::cli::{ServerArgs, ServerCommand};

pub(crate) use log::log_to_stderr;
use log::write_note;

mod ephemeral;
mod log;

const QUICK_BUILD: &str = "this is a quick build, which is not for measurements or production; \
    `make build` creates the optimized target/release/weir";

/// Runs the server until a signal or a failure.
pub fn run(command: &ServerCommand) -> Result<(), String> {
    let args = &command.server;
    if command.idle {
        write_note("no node runs; waiting for a signal");
        return start_runtime()?
            .block_on(host::real::until_stopped())
            .map(drop)
            .map_err(|error| error.to_string());
    }
    let settings =
        if command.ephemeral { ephemeral::read_settings(&args.set)? } else { read_settings(args)? };
    if !args.check {
        log::select_format(&settings);
    }
    let ended = match command.ephemeral {
        true => ephemeral::run(settings),
        false => prepare(&settings).and_then(|plan| run_plan(command, plan)),
    };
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
    let read = match &args.properties {
        Some(text) => Settings::read_text(text, std::env::vars(), &args.set),
        None => Settings::read(args.config.as_deref(), std::env::vars(), &args.set),
    };
    let mut settings = read.map_err(|e| e.to_string())?;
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

fn run_plan(command: &ServerCommand, plan: Plan) -> Result<(), String> {
    let args = &command.server;
    if let Some(why) = plan.obstacle() {
        return Err(why.to_owned());
    }
    if args.check {
        let mut notes = Vec::new();
        let checked = start_runtime()?
            .block_on(async { plan.check(&host::real::host(), args.files_may_be_missing, &mut notes).await });
        notes.iter().for_each(|note| write_note(note));
        return checked
            .and_then(|()| if command.as_super_user { plan.check_own_certificate() } else { Ok(()) })
            .map(|()| write_note("a node can start with these settings"))
            .map_err(|error| error.to_string());
    }
    log_to_stderr();
    run_node(move |host| {
        Box::pin(async move { node::serve(host, plan).await.map_err(|error| error.to_string()) })
    })
}

fn start_runtime() -> Result<Runtime, String> {
    Runtime::new().map_err(|error| format!("cannot start the async runtime: {error}"))
}

fn run_node(serve: impl FnOnce(Host) -> BoxFuture<'static, Result<(), String>>) -> Result<(), String> {
    if env!("WEIR_BUILD_PROFILE") != "release" {
        write_note(QUICK_BUILD);
    }
    let runtime = start_runtime()?;
    host::real::raise_open_files();
    let ended = runtime.block_on(async {
        let host = runtime.host_of_process();
        // Run as a host task, so that components can look up their host.
        host.spawn("server", serve(host.clone())).await
    });
    runtime.shut_down(Duration::from_secs(2));
    ended.map_err(|_| "the server's task panicked")?
}
