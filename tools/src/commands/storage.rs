//! `weir storage`: formats and inspects the directories of a node like `kafka-storage`, and shows storage autoscaling.

use admin::client::Client;
use host::Host;
use node::Plan;
use node::format::{self, First, FirstVoters, random_id};
use protocol::ClusterId;

use crate::cli::{FirstControllers, StorageCommand};
use crate::output::Output;
use crate::server::read_plan;

mod autoscaling;
mod rebuild;
pub(super) mod stray;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: StorageCommand) -> Result<Output, String> {
    let host = client.host.clone();
    match command {
        StorageCommand::Format { server, cluster_id, ignore_formatted, first, add_scram } => {
            let cluster_id = ClusterId::from(cluster_id.as_str());
            if cluster_id.as_str().is_empty() {
                return Err("--cluster-id is empty; `weir storage random-uuid` generates one".to_owned());
            }
            let plan = read_plan(&server)?;
            let first = First::new(&host, &plan, &first_voters(first), &add_scram)
                .map_err(|error| error.to_string())?;
            let mut output = Output::new(&["formatted", "directory_id"]);
            if client.is_dry_run || server.check {
                let new = format::unformatted(&host, &plan, cluster_id.as_str(), ignore_formatted).await;
                for dir in new.map_err(|error| error.to_string())? {
                    output.row(vec![dir.display().to_string().into(), serde_json::Value::Null]);
                }
                return Ok(output);
            }
            for (dir, id) in format::directories(&host, &plan, cluster_id, ignore_formatted, first)
                .await
                .map_err(|error| error.to_string())?
            {
                output.row(vec![dir.display().to_string().into(), id.to_string().into()]);
            }
            if output.is_empty() {
                output.note("All of the log directories are already formatted.");
            }
            Ok(output)
        }
        StorageCommand::Info { server } => info(&host, &read_plan(&server)?).await,
        StorageCommand::Autoscaling { history, dry_run } => autoscaling::run(&client, history, dry_run).await,
        StorageCommand::Logs { server } => rebuild::logs(&host, &read_plan(&server)?).await,
        StorageCommand::RebuildMetadata(args) => rebuild::run(&host, args).await,
        StorageCommand::Stray(args) => stray::run(&client, args).await,
        StorageCommand::RandomUuid => {
            let mut output = Output::new(&["uuid"]).bare();
            output.row(vec![random_id(&host).to_string().into()]);
            Ok(output)
        }
    }
}

/// clap allows at most one of the options.
fn first_voters(options: FirstControllers) -> FirstVoters {
    match options.initial_controllers {
        Some(text) => FirstVoters::Listed(text),
        None if options.standalone => FirstVoters::Standalone,
        None if options.no_initial_controllers => FirstVoters::Others,
        None => FirstVoters::Configured,
    }
}

async fn info(host: &Host, plan: &Plan) -> Result<Output, String> {
    let mut output = Output::new(&["directory", "cluster_id", "node_id", "directory_id"]);
    // All directories must have the cluster id of the first.
    let mut first: Option<String> = None;
    for dir in plan.directories() {
        let shown = dir.display();
        match format::read(host, &dir).await {
            Err(why) => output.failure(why.to_string()),
            Ok(None) => output.failure(format!("{shown} is not formatted")),
            Ok(Some(meta)) => {
                let cluster_id = first.get_or_insert_with(|| meta.cluster_id.clone());
                if let Err(foreign) = meta.check(&dir, cluster_id, plan.node_id()) {
                    output.failure(foreign.to_string());
                }
                output.row(vec![
                    shown.to_string().into(),
                    meta.cluster_id.into(),
                    meta.node_id.into(),
                    meta.directory_id.to_string().into(),
                ]);
            }
        }
    }
    Ok(output)
}
