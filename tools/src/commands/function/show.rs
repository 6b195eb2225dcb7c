//! `weir function list` and `weir function describe`.

use admin::functions::{self, Function, Kind};
use admin::{Client, Remarks};
use serde_json::Value;

use crate::cli::FunctionRunArgs;
use crate::output::Output;

const COLUMNS: [&str; 15] = [
    "function",
    "kind",
    "topics",
    "state",
    "copies",
    "lag",
    "calls",
    "failed_calls",
    "given_up",
    "records",
    "group",
    "url",
    "error",
    "last_error",
    "last_error_age_seconds",
];
/// The last columns, which a table of all functions lacks.
const DETAILS: usize = 6;

fn row(function: &Function) -> Vec<Value> {
    let last_error = function.last_error.as_ref();
    vec![
        function.name.as_str().into(),
        function.kind.name().into(),
        function.topics.clone().into(),
        function.state.name().into(),
        function.copies.into(),
        function.lag.into(),
        function.calls.into(),
        function.failed_calls.into(),
        function.given_up.into(),
        function.records.into(),
        function.group.as_str().into(),
        function.url.as_deref().into(),
        function.error.as_deref().into(),
        last_error.map(|error| error.message.as_str()).into(),
        last_error.map(|error| error.age_ms / 1000).into(),
    ]
}

pub(crate) async fn list(client: Client) -> Result<Output, String> {
    let mut output = Output::new(&COLUMNS).only_in_json(DETAILS);
    for function in functions::list(&client, &mut output.remarks).await? {
        output.row(row(&function));
        if let Some(error) = &function.error {
            output.note(format!("{}: {error}", function.name));
        }
    }
    Ok(output)
}

pub(crate) async fn describe(client: Client, name: String) -> Result<Output, String> {
    let mut remarks = Remarks::default();
    let found = functions::describe(&client, &name, &mut remarks).await;
    // What could not be read may be the reason why the function is missing.
    let function = found.map_err(|why| [remarks.failures, vec![why.into()]].concat().join("\n"))?;
    let facts = COLUMNS.into_iter().zip(row(&function)).filter(|(name, _)| *name != "topics");
    let mut output = Output::about("topics", facts.collect(), &["topic"]);
    function.topics.iter().for_each(|topic| output.row(vec![topic.as_str().into()]));
    output.remarks.notes = remarks.notes;
    if function.kind == Kind::Mapping {
        output.note(format!("`weir delivery describe {}` shows its settings", function.name));
    }
    Ok(output)
}

pub(super) fn preview(args: &FunctionRunArgs) -> Output {
    let mut output = Output::single(&[
        ("function", args.name.as_str().into()),
        ("topics", args.topics.clone().into()),
        ("group", args.group_name().into()),
        ("from", args.from.as_str().into()),
        ("output_topic", args.output_topic.as_deref().into()),
    ]);
    output.note_dry_run();
    output
}
