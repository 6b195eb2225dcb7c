//! `weir group`: list, describe, lag, reset offsets, delete, delete offsets.

use admin::client::Client;
use admin::groups::describe::Described;
use admin::groups::{self, GroupType, listed};
use admin::ownership;
use admin::permissions::{self, Operation};

use crate::cli::GroupCommand;
use crate::output::Output;

mod delete_offsets;
mod describe;
mod lag;
mod reset;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: GroupCommand) -> Result<Output, String> {
    match command {
        GroupCommand::List { types, states } => list(&client, &types, &states).await,
        GroupCommand::Describe(args) => describe::run(&client, args).await,
        GroupCommand::Lag { names, why } => lag::run(&client, &names, why).await,
        GroupCommand::ResetOffsets(args) => reset::run(&client, args).await,
        GroupCommand::Delete { names } => delete(&client, &names).await,
        GroupCommand::DeleteOffsets { name, topics } => delete_offsets::run(&client, &name, &topics).await,
    }
}

/// The names of all groups, or of those of one type.
async fn every_name(client: &Client, only: Option<GroupType>) -> Result<Vec<String>, String> {
    let types: Vec<String> = only.iter().map(|kind| kind.name().to_owned()).collect();
    if let Some(why) = groups::offline_coordinators(client).await {
        return Err(format!("{why}; name the groups to continue"));
    }
    Ok(listed(client, &types, &[]).await?.into_iter().map(|g| g.name).collect())
}

async fn list(client: &Client, types: &[String], states: &[String]) -> Result<Output, String> {
    let mut output =
        Output::new(&["group", "type", "protocol", "state", "coordinator"]).with_optional(&["owner"]);
    let ownership = ownership::read(client, &[]).await?;
    for g in listed(client, types, states).await? {
        let mut row: Vec<serde_json::Value> = vec![
            g.name.as_str().into(),
            g.kind.as_ref().map(|kind| kind.to_lowercase()).into(),
            g.protocol().into(),
            g.state.into(),
            g.coordinator.into(),
        ];
        row.extend(ownership.of_group(&g.name).map(|owner| owner.to_string().into()));
        output.row(row);
    }
    output.remarks.notes.extend(groups::offline_coordinators(client).await);
    Ok(output)
}

async fn delete(client: &Client, names: &[String]) -> Result<Output, String> {
    let mut output = Output::new(&["group", "deleted"]);
    for name in names {
        let result = match client.is_dry_run {
            true => check_deletion(client, name).await.and_then(|group| check_empty(&group)),
            false => groups::delete(client, name).await.map_err(String::from),
        };
        match result {
            Ok(()) => output.row(vec![name.as_str().into(), true.into()]),
            Err(why) => {
                output.row(vec![name.as_str().into(), false.into()]);
                output.failure(why);
            }
        }
    }
    Ok(output)
}

/// For a dry run, because the requests that delete a group or its offsets cannot be validated.
async fn check_deletion(client: &Client, name: &str) -> Result<Described, String> {
    ownership::read(client, &[]).await?.check_group(name)?;
    let group = groups::describe::describe(client, name).await?.ok_or_else(|| groups::not_found(name))?;
    permissions::check_group(client, name, Operation::Delete).await?;
    Ok(group)
}

fn check_empty(Described { name, members, .. }: &Described) -> Result<(), String> {
    if members.is_empty() {
        Ok(())
    } else {
        Err(format!("group {name} has {} member(s); stop them first", members.len()))
    }
}
