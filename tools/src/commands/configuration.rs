//! `weir configuration`: stores properties files as revisions, and applies them to the cluster.

use std::path::Path;

use admin::Client;
use admin::configurations::{self, Catalog, FILE_BYTES_MAX, RevisionId, SettingChange};
use protocol::calendar::in_utc;
use serde_json::Value;

use crate::cli::ConfigurationCommand;
use crate::output::{Output, printable};
use crate::user_files;

/// Runs the command and returns its output.
pub async fn run(client: Client, command: ConfigurationCommand) -> Result<Output, String> {
    let catalog = configurations::catalog(&client).await?;
    match command {
        ConfigurationCommand::List => Ok(list(&catalog)),
        ConfigurationCommand::History => Ok(history(&catalog)),
        ConfigurationCommand::Store { name, file, description } => {
            let (number, notes) =
                configurations::store(&client, &name, &description.unwrap_or_default(), read(&file)?).await?;
            let mut output = Output::single(&[("name", name.into()), ("revision", number.into())]);
            notes.into_iter().for_each(|note| output.note(note));
            Ok(output)
        }
        ConfigurationCommand::Show { revision } => {
            let id = catalog.find(&revision)?;
            let text = configurations::text_of(&configurations::file(&client, &id).await?);
            let lines = protocol::text_file::lines(text.trim_end())
                .map(|line| printable(&line.replace('\t', " ")) + "\n");
            let mut output = Output::new(&["name", "revision", "properties"]).with_text(lines.collect());
            output.row(vec![id.name.into(), id.number.into(), text.into()]);
            Ok(output)
        }
        ConfigurationCommand::Diff { before, after } => Ok(table_of(
            &configurations::compare(&client, &catalog.find(&before)?, &catalog.find(&after)?).await?,
        )),
        ConfigurationCommand::Apply { revision, execute, .. } => {
            apply(&client, Some(catalog.find(&revision)?), execute).await
        }
        ConfigurationCommand::Rollback { execute, .. } => apply(&client, catalog.previous()?, execute).await,
        ConfigurationCommand::Delete { name } => {
            configurations::delete(&client, &name).await?;
            Ok(Output::single(&[("deleted", name.into())]))
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    user_files::read(path, FILE_BYTES_MAX).map_err(|error| format!("{}: {error}", path.display()))
}

fn list(catalog: &Catalog) -> Output {
    let mut output = Output::new(&["name", "revision", "applied", "created", "user", "description"]);
    for it in catalog.revisions.iter().cloned() {
        let is_applied = catalog.applied() == Some(&it.id);
        output.row(vec![
            it.id.name.into(),
            it.id.number.into(),
            is_applied.into(),
            in_utc(it.created_ms).into(),
            it.user.into(),
            it.description.into(),
        ]);
    }
    output
}

fn history(catalog: &Catalog) -> Output {
    let mut output = Output::new(&["time", "user", "revision", "setting", "before", "after"]);
    for it in &catalog.history {
        let start = vec![
            in_utc(it.time_ms).into(),
            it.user.as_str().into(),
            it.after.as_ref().map(ToString::to_string).into(),
        ];
        for cells in it.changes.iter().map(cells).chain(it.changes.is_empty().then(|| vec![Value::Null; 3])) {
            output.row([start.clone(), cells].concat());
        }
    }
    output
}

fn cells(change: &SettingChange) -> Vec<Value> {
    vec![change.name.as_str().into(), change.before.as_deref().into(), change.after.as_deref().into()]
}

fn table_of(changes: &[SettingChange]) -> Output {
    let mut output = Output::new(&["setting", "before", "after"]);
    changes.iter().for_each(|change| output.row(cells(change)));
    output
}

async fn apply(client: &Client, revision: Option<RevisionId>, execute: bool) -> Result<Output, String> {
    let plan = Box::pin(configurations::plan(client, revision.as_ref())).await?;
    let mut output = table_of(&plan.changes);
    plan.notes.iter().for_each(|note| output.note(note));
    let target = revision.as_ref().map_or("no configuration".to_owned(), |id| format!("the revision {id}"));
    if execute {
        configurations::apply(client, revision.as_ref(), &plan.token).await?;
        output.note(format!("the cluster now uses {target}"));
    } else {
        output.note(format!("nothing was changed; with --execute, the cluster would use {target}"));
    }
    Ok(output)
}
