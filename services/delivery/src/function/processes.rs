//! A handler that runs as local processes. Only `weir function run` creates one; a node never does.
//!
//! A call takes an idle process or starts one. A process that fails, or whose call is dropped, is killed.
//! After a time-out and at the end, it gets SIGTERM first.

use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use host::{Host, Mutex};

use super::extensions::Extensions;
use super::mapping::CALL_TIMEOUT;
use super::private_tmp::PrivateTmp;
use super::process::{Process, SHUTDOWN_TIME};
use super::runtime_api::{Invocation, RuntimeApi, RuntimeError};
use super::{CallError, Environment, Handler};
use crate::destination::Failure;
use crate::options::{Options, SettingError};

/// The time for a start, unless calls may take longer.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const ADVICE: &str = "the command must start a Lambda runtime, such as python -m awslambdaric";

pub struct Processes {
    host: Host,
    environment: Environment,
    tmp: Option<PrivateTmp>,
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
        mut environment: Environment,
        command: &[OsString],
        options: &mut Options,
    ) -> Result<Processes, SettingError> {
        let (program, arguments) = command.split_first().ok_or(SettingError::NoCommand)?;
        environment.add_command(program.as_ref(), arguments);
        Ok(Processes {
            host: host.clone(),
            environment,
            tmp: None,
            program: program.clone(),
            arguments: arguments.to_vec(),
            timeout: options.find(&CALL_TIMEOUT)?.unwrap_or(Duration::from_secs(60)),
            idle: Mutex::default(),
        })
    }

    /// Gives each process its own `/tmp`, or warns that the system does not permit it.
    pub fn isolate_tmp(&mut self) {
        match PrivateTmp::new(self.program.as_ref(), &self.arguments, &mut self.environment) {
            Ok(tmp) => {
                if !tmp.shared.is_empty() {
                    tracing::info!(entries = ?tmp.shared, "the processes share the entries of /tmp that the command or its variables name");
                }
                self.tmp = Some(tmp);
            }
            Err(error) => tracing::warn!(
                %error,
                "cannot give each process a private /tmp, so all use that of the machine; if the handler writes to \
                 fixed paths there, use --concurrency 1 in a container; --shared-tmp hides this warning"
            ),
        }
    }

    /// The process writes directly to this one's output, so that its volume costs no memory here.
    fn command(&self, api: &RuntimeApi) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(&self.arguments)
            .stdin(Stdio::null())
            .env_clear()
            .env("AWS_LAMBDA_LOG_STREAM_NAME", format!("[$LATEST]{:032x}", self.host.entropy().u128()))
            .envs(&self.environment.variables)
            .env("AWS_LAMBDA_RUNTIME_API", api.address().to_string());
        if let Some(tmp) = &self.tmp {
            tmp.apply(&mut command);
        }
        command
    }

    /// The API stays open until the end, because a runtime exits when it loses the connection.
    async fn shut_down(&self, Runtime { process, api }: Runtime, reason: &str) {
        let clock = self.host.clock();
        api.announce_shutdown(reason, clock.wall_ms() + SHUTDOWN_TIME.as_millis() as i64);
        process.terminate(clock).await;
    }

    async fn start(&self) -> Result<Runtime, StartError> {
        let api = RuntimeApi::start(&self.host, Extensions::new(&self.environment))
            .await
            .map_err(StartError::Port)?;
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
        let hint = if self.tmp.is_some() {
            "; if it needs files in the machine's /tmp, add --shared-tmp"
        } else {
            ""
        };
        Box::pin(self.start())
            .await
            .map_err(|why| Failure::Refused(format!("the handler cannot start: {why}{hint}")))
    }
}

impl Handler for Processes {
    fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move { self.take().await.map(|runtime| self.idle.lock().push(runtime)) })
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let idle = std::mem::take(&mut *self.idle.lock());
        let all = join_all(idle.into_iter().map(|runtime| self.shut_down(runtime, "spindown")));
        Box::pin(async move { drop(all.await) })
    }

    fn call<'a>(&'a self, request_id: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let mut runtime = self.take().await.map_err(CallError::Unreachable)?;
            let clock = self.host.clock();
            let timeout = self.timeout;
            let function_arn = &self.environment.function_arn;
            let deadline_ms = clock.wall_ms() + timeout.as_millis() as i64;
            let result = tokio::select! {
                biased;
                result = runtime.api.call(Invocation { request_id, function_arn, deadline_ms, event }) => result,
                status = runtime.process.until_ended() => {
                    return Err(CallError::Failed(format!("the handler ended during the call ({status})")));
                }
                () = clock.sleep(timeout) => {
                    self.shut_down(runtime, "timeout").await;
                    return Err(CallError::Failed(format!("the handler timed out after {timeout:?} (--call-timeout)")));
                }
            };
            self.idle.lock().push(runtime);
            result.map_err(|error| CallError::Failed(error.to_string()))
        })
    }
}
