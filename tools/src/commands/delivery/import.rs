//! `weir delivery import`, which contacts no broker.

use std::path::PathBuf;

use delivery::import::{self, FILE_BYTES_MAX, Imported, Request, Severity};
use serde_json::json;

use crate::output::Output;
use crate::user_files;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The connector as JSON or properties, or - for standard input
    file: PathBuf,
    /// Name of the connector, if the file has several or lacks the name
    #[arg(long)]
    name: Option<String>,
    /// Import only this one of the connector's topics
    #[arg(long)]
    topic: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<Output, String> {
    let path = args.file.display();
    let bytes =
        user_files::read(&args.file, FILE_BYTES_MAX).map_err(|why| format!("cannot read {path}: {why}"))?;
    let request = Request { name: args.name.as_deref(), topic: args.topic.as_deref() };
    Ok(output(&import::translate(&bytes, request).map_err(|why| format!("{path}: {why}"))?))
}

fn output(imported: &Imported) -> Output {
    let facts = vec![
        ("delivery", json!(imported.name)),
        ("complete", json!(imported.is_complete())),
        ("settings", json!(imported.settings)),
    ];
    let mut output =
        Output::about("findings", facts, &["kind", "setting", "text"]).with_text(imported.properties());
    for finding in &imported.findings {
        output.row(vec![json!(finding.severity.name()), json!(finding.setting), json!(finding.text)]);
        match finding.severity {
            Severity::Unresolved => output.failure(finding.to_string()),
            Severity::NotNeeded => {}
            _ => output.note(finding.to_string()),
        }
    }
    output
}
