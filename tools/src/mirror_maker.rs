//! `weir mirror run`: replicates between any two clusters like MirrorMaker 2, from the same file but without Connect.
//!
//! ```text
//! mm2.properties ─► connector.rs, properties.rs, names.rs, patterns.rs ─► plan.rs ─► flow.rs for each A->B
//!     election.rs      selects the one process that runs the flow
//!     topics.rs        creates topics and partitions in B, named by policy.rs
//!     configs.rs       copies topic configs
//!     acls.rs          copies topic ACLs
//!     copied.rs        reads one partition from A, and finds the offset to continue at (start.rs, takeover.rs)
//!     output.rs        produces the records to B
//!     positions.rs     stores the progress of each partition in B, in MirrorMaker's format
//!     translation.rs   translates offsets of A to offsets of B
//!     groups.rs        writes checkpoints and commits translated group offsets
//! heartbeats.rs        writes periodic records that show the replication topology
//! metrics.rs           measures throughput and latency
//! ```
//!
//! The internal topics are those of MirrorMaker (`internal.rs`), so each program can resume where the other stopped.
//! Records are produced again, so their offsets differ, and a crash may duplicate the last second of records. A mirror
//! (`weir mirror create`) has neither limitation.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::join_all;
use host::Host;

mod acls;
mod configs;
mod connector;
mod copied;
mod election;
mod flow;
mod groups;
mod heartbeats;
mod internal;
mod metrics;
mod names;
mod output;
mod patterns;
mod plan;
mod policy;
mod positions;
mod properties;
mod start;
mod takeover;
mod topics;
mod translation;

use metrics::Metrics;
use plan::Plan;

/// Signals all tasks to save their progress and stop.
type Stopping = Arc<AtomicBool>;

/// Checks the file, and shows the flows that `run` would start.
pub(crate) fn preview(file: &Path, clusters: &[String]) -> Result<crate::output::Output, String> {
    let plan = Plan::read(file, clusters)?;
    let mut output = crate::output::Output::new(&["source", "target"]);
    for flow in plan.flows {
        output.row(vec![flow.source.alias.into(), flow.target.alias.into()]);
    }
    output.remarks.notes = plan.notes;
    Ok(output)
}

/// Replicates until a signal arrives. `clusters` limits the target clusters, like MirrorMaker's `--clusters`. Serves
/// metrics at `metrics_address`, if given.
pub(crate) async fn run(
    host: &Host,
    file: &Path,
    clusters: &[String],
    metrics_address: Option<&str>,
) -> Result<(), String> {
    let plan = Plan::read(file, clusters)?;
    let metrics = Metrics::new(host.clock());
    if let Some(address) = metrics_address {
        let served = metrics.clone();
        operations::serve_metrics(host, address, move || served.text())
            .await
            .map_err(|error| error.to_string())?;
    }
    plan.notes.iter().for_each(|note| tracing::warn!("{note}"));
    let stopping = Stopping::default();
    let mut tasks = Vec::new();
    for beat in plan.heartbeats {
        tasks.push(host.spawn("heartbeats", heartbeats::run(host.clone(), beat, Arc::clone(&stopping))));
    }
    for flow in plan.flows {
        tasks.push(host.spawn("flow", flow::run(host.clone(), flow, metrics.clone(), Arc::clone(&stopping))));
    }
    let signal = host::real::until_stopped().await;
    let signal = signal.map_err(|error| format!("cannot install signal handlers: {error}"))?;
    tracing::info!(signal, "stopping");
    stopping.store(true, Ordering::Relaxed);
    join_all(tasks).await;
    Ok(())
}
