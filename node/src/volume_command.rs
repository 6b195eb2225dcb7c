//! `weir.storage.autoscaling.command`: runs the operator's command that expands the volume of a log directory.
//!
//! The shell receives the configured command unchanged. The path and sizes are passed as environment variables, so they
//! never become part of the command text.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // The command runs outside of `Host`.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use broker::{GrowthRequest, VolumeGrower};
use host::Host;
use protocol::config::Configs;

use crate::operator_command::until_ended;

const SETTING: &str = "weir.storage.autoscaling.command";
const ENDS_WITHIN: Duration = Duration::from_secs(600);
/// The most bytes of command output in an error message.
const OUTPUT_BYTES_MAX: usize = 500;

#[derive(Debug, thiserror::Error)]
enum CommandError {
    #[error("cannot run {SETTING}: {0}")]
    Start(std::io::Error),
    #[error("{SETTING} failed with {status}: {output}")]
    Failed { status: std::process::ExitStatus, output: String },
    #[error("{SETTING} did not finish within {0} s")]
    TimedOut(u64),
    #[error("cannot wait for {SETTING}: {0}")]
    Wait(std::io::Error),
}

/// Returns None if no command is configured.
pub(crate) fn grower(host: &Host, server: &Configs) -> Option<VolumeGrower> {
    let script = server.opt_string(SETTING).filter(|script| !script.trim().is_empty())?;
    let host = host.clone();
    Some(VolumeGrower(Arc::new(move |request| {
        let ran = run(host.clone(), script.clone(), request);
        Box::pin(async { Ok(ran.await?) })
    })))
}

async fn run(host: Host, script: String, request: GrowthRequest) -> Result<(), CommandError> {
    let output_file = tempfile::tempfile().map_err(CommandError::Start)?;
    let output = || output_file.try_clone().map(Stdio::from).map_err(CommandError::Start);
    let mut command = Command::new("sh");
    command.args(["-c", &script]).stdin(Stdio::null()).stdout(output()?).stderr(output()?);
    command.env("WEIR_LOG_DIR", &request.log_dir);
    command.env("WEIR_FROM_BYTES", request.from_bytes.to_string());
    command.env("WEIR_TO_BYTES", request.to_bytes.to_string());
    // A separate process group allows killing the command together with its children.
    command.process_group(0);
    let mut child = command.spawn().map_err(CommandError::Start)?;
    match until_ended(host.clock(), &mut child, ENDS_WITHIN).await {
        Ok(Some(status)) if status.success() => Ok(()),
        Ok(Some(status)) => Err(CommandError::Failed { status, output: end_of_output(output_file) }),
        Ok(None) => {
            let _ = Command::new("kill").args(["-KILL", "--", &format!("-{}", child.id())]).status();
            let _ = child.wait();
            Err(CommandError::TimedOut(ENDS_WITHIN.as_secs()))
        }
        Err(e) => Err(CommandError::Wait(e)),
    }
}

/// The end of the command's output, on one line.
fn end_of_output(mut output_file: std::fs::File) -> String {
    use std::io::{Read, Seek, SeekFrom};
    let length = output_file.metadata().map_or(0, |metadata| metadata.len());
    let mut bytes = Vec::new();
    let read = output_file
        .seek(SeekFrom::Start(length.saturating_sub(OUTPUT_BYTES_MAX as u64)))
        .and_then(|_| output_file.read_to_end(&mut bytes));
    let text = String::from_utf8_lossy(&bytes).split_whitespace().collect::<Vec<_>>().join(" ");
    if read.is_err() || text.is_empty() { "no output".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run_script(script: &str) -> Result<(), String> {
        let log_dir = std::path::PathBuf::from("/data with $(blanks)");
        let request = GrowthRequest { log_dir, from_bytes: 10, to_bytes: 20 };
        run(host::real::host(), script.to_owned(), request).await.map_err(|why| why.to_string())
    }

    #[tokio::test]
    async fn a_command_gets_the_directory_and_sizes_and_its_failure_includes_its_output() {
        let checks_variables =
            r#"test "$WEIR_LOG_DIR $WEIR_FROM_BYTES $WEIR_TO_BYTES" = '/data with $(blanks) 10 20'"#;
        assert_eq!(run_script(checks_variables).await, Ok(()));
        let failed = run_script("echo no room in the group >&2; exit 5").await.expect_err("it fails");
        assert!(failed.contains("exit status: 5: no room in the group"), "{failed}");
        let silent = run_script("exit 1").await.expect_err("it fails");
        assert!(silent.ends_with("no output"), "{silent}");
    }
}
