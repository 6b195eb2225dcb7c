//! The entry point of `weir`: parses the command line, runs the command and prints any error.

use std::io::Write;

fn main() {
    let failure = match tools::cli::parse(std::env::args_os()) {
        Ok(cli) => tools::run(cli).err(),
        Err(usage) if usage.use_stderr() => usage.exit(),
        // For `--help` and `--version`, clap's `exit` would ignore a failed write.
        Err(text) => {
            let written = text.print().and_then(|()| std::io::stdout().flush());
            tools::output::check_write(written.as_ref().err()).err()
        }
    };
    if let Some(failure) = &failure {
        // A failure to print the error cannot be reported.
        let _ = writeln!(std::io::stderr(), "weir: {failure}");
    }
    let _ = std::io::stdout().flush();
    // Skip exit handlers: a thread stuck in RocksDB on a failing disk would use destroyed globals and abort.
    host::real::exit_at_once(i32::from(failure.is_some()))
}
