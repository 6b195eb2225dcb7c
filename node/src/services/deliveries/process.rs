//! `weir delivery worker`: a process that runs the tasks of deliveries for a cluster, and has no state.

use std::path::PathBuf;
use std::sync::Arc;

use delivery::service::{Worker, WorkerContext};
use gateway::{Bootstrap, Links};
use metadata::Image;

use super::LOG_TARGET;
use super::equipment::{POLL_WAIT, Workplace};
use crate::NodeError;

pub struct WorkerOptions {
    /// The status of a task shows it. The default is the name of the machine and the process id.
    pub name: Option<String>,
    /// The default is the number of cores.
    pub threads: Option<usize>,
    pub memory_bytes: u64,
    pub credentials_dir: Option<PathBuf>,
}

/// Runs until a signal, or until the brokers refuse it. `client` has the addresses of their inter-broker listener.
#[allow(clippy::disallowed_methods)] // The number of cores.
pub async fn run_delivery_worker(client: admin::Client, options: WorkerOptions) -> Result<(), NodeError> {
    host::real::raise_open_files();
    let bootstrap = Bootstrap::Addresses(client.bootstrap().to_vec());
    let security = client.cluster.options().node.security.clone();
    let workplace = Workplace {
        bootstrap: bootstrap.clone(),
        security: security.clone(),
        threads: options
            .threads
            .unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)),
        has_low_priority: false,
        takes_weak: false,
        created_dir: None,
        credentials_dir: options.credentials_dir,
    };
    let machine =
        || format!("{}:{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id());
    let name = options.name.unwrap_or_else(machine);
    tracing::info!(target: LOG_TARGET, name, "the worker waits for deliveries");
    let mut worker = Worker::new(WorkerContext {
        client: Arc::new(Links::new(&client.host, security::DELIVERY_CLIENT_ID, bootstrap, security))
            .own_client(&Image::default(), POLL_WAIT),
        name,
        broker_id: None,
        memory_bytes: options.memory_bytes,
        equip: Box::new(move || workplace.equip()),
        until_needed: Box::new(|| Box::pin(std::future::ready(()))),
    });
    // Cancellation is safe: the worker keeps its jobs.
    let signal = tokio::select! {
        biased;
        signal = host::real::until_stopped() => signal.map_err(NodeError::Signals)?,
        error = worker.run() => return Err(NodeError::Failed(error.into())),
    };
    tracing::info!(target: LOG_TARGET, signal, "stopping");
    worker.leave().await;
    Ok(())
}
