//! A handler that runs as local processes. Only `weir function run` creates one; a node never does.
//!
//! A call takes an idle process or starts one. A process that fails, or whose call is dropped, is killed.

use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use host::{Host, Mutex};

use super::event::function_arn;
use super::mapping::call_timeout;
use super::process::Process;
use super::runtime_api::{Invocation, RuntimeApi, RuntimeError};
use super::{CallError, Handler};
use crate::destination::Failure;
use crate::options::{Options, SettingError};

/// The time for a start, unless calls may take longer.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const ADVICE: &str = "the command must start a Lambda runtime, such as python -m awslambdaric";

pub struct Processes {
    host: Host,
    name: String,
    program: OsString,
    arguments: Vec<OsString>,
    timeout: Duration,
    idle: Mutex<Vec<Runtime>>,
}

struct Runtime {
    process: Process,
    api: RuntimeApi,
}

#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("cannot open a port on loopback: {0}")]
    Port(std::io::Error),
    #[error("cannot run {0:?}: {1}")]
    Program(OsString, std::io::Error),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error("it ended before it requested an event ({0}); {ADVICE}")]
    Ended(String),
    #[error("it has not requested an event within {0:?}; {ADVICE}")]
    TimedOut(Duration),
}

impl Processes {
    /// Takes the setting `call.timeout`. The host must have one thread, which lasts as long as the processes.
    pub fn new(
        host: &Host,
        name: &str,
        command: &[OsString],
        options: &mut Options,
    ) -> Result<Processes, SettingError> {
        let (program, arguments) = command.split_first().ok_or(SettingError::NoCommand)?;
        Ok(Processes {
            host: host.clone(),
            name: name.to_owned(),
            program: program.clone(),
            arguments: arguments.to_vec(),
            timeout: call_timeout(options, Duration::from_secs(60))?,
            idle: Mutex::default(),
        })
    }

    /// The process writes directly to this one's output, so that its volume costs no memory here.
    fn command(&self, api: &RuntimeApi) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .stdin(Stdio::null())
            .env("AWS_LAMBDA_RUNTIME_API", api.address().to_string());
        let defaults: [(&str, OsString); 7] = [
            ("AWS_LAMBDA_FUNCTION_NAME", self.name.as_str().into()),
            ("AWS_LAMBDA_FUNCTION_VERSION", "$LATEST".into()),
            ("AWS_LAMBDA_FUNCTION_MEMORY_SIZE", "1024".into()),
            ("AWS_LAMBDA_INITIALIZATION_TYPE", "on-demand".into()),
            ("AWS_LAMBDA_LOG_GROUP_NAME", format!("/aws/lambda/{}", self.name).into()),
            ("AWS_LAMBDA_LOG_STREAM_NAME", format!("[$LATEST]{:032x}", self.host.entropy().u128()).into()),
            ("LAMBDA_TASK_ROOT", std::env::current_dir().unwrap_or_default().into()),
        ];
        command.envs(defaults.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()));
        // They select other protocols.
        command.env_remove("_LAMBDA_SERVER_PORT").env_remove("AWS_LAMBDA_MAX_CONCURRENCY");
        let exempt = match std::env::var("no_proxy").or_else(|_| std::env::var("NO_PROXY")) {
            Ok(all) if all == "*" => all,
            Ok(list) if !list.is_empty() => list + ",127.0.0.1",
            _ => "127.0.0.1".to_owned(),
        };
        command.env("no_proxy", &exempt).env("NO_PROXY", exempt);
        command
    }

    async fn start(&self) -> Result<Runtime, StartError> {
        let api = RuntimeApi::start(&self.host).await.map_err(StartError::Port)?;
        let process = Process::start(self.command(&api))
            .map_err(|why| StartError::Program(self.program.clone(), why))?;
        self.until_ready(Runtime { process, api }, self.timeout.max(START_TIMEOUT)).await
    }

    async fn until_ready(&self, mut runtime: Runtime, timeout: Duration) -> Result<Runtime, StartError> {
        tokio::select! {
            biased;
            ready = runtime.api.until_ready() => ready?,
            status = runtime.process.until_ended() => return Err(StartError::Ended(status)),
            () = self.host.clock().sleep(timeout) => return Err(StartError::TimedOut(timeout)),
        }
        Ok(runtime)
    }

    /// A process that has ended between two calls is replaced without an error.
    async fn take(&self) -> Result<Runtime, Failure> {
        let idle = self.idle.lock().pop();
        if let Some(runtime) = idle
            && let Ok(runtime) = self.until_ready(runtime, self.timeout).await
        {
            return Ok(runtime);
        }
        Box::pin(self.start())
            .await
            .map_err(|why| Failure::Refused(format!("the handler cannot start: {why}")))
    }
}

impl Handler for Processes {
    fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.take().await.map(|runtime| self.idle.lock().push(runtime)) })
    }

    fn call<'a>(&'a self, request_id: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let mut runtime = self.take().await.map_err(CallError::Unreachable)?;
            let (clock, timeout, function_arn) = (self.host.clock(), self.timeout, &function_arn(&self.name));
            let deadline_ms = clock.wall_ms() + timeout.as_millis() as i64;
            let result = tokio::select! {
                biased;
                result = runtime.api.call(Invocation { request_id, function_arn, deadline_ms, event }) => result,
                status = runtime.process.until_ended() => {
                    return Err(CallError::Failed(format!("the handler ended during the call ({status})")));
                }
                () = clock.sleep(timeout) => {
                    return Err(CallError::Failed(format!("the handler timed out after {timeout:?} (--call-timeout)")));
                }
            };
            self.idle.lock().push(runtime);
            result.map_err(|error| CallError::Failed(error.to_string()))
        })
    }
}
