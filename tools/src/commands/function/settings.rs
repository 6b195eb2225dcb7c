//! Converts the options of `weir function run` to the settings of a mapping.

use std::collections::BTreeMap;

use admin::units::stored_duration;
use delivery::options::SettingError;
use protocol::CollectMap;

use crate::cli::FunctionRunArgs;
use crate::commands::delivery::settings::read_text;

/// AWS writes "without a limit" as -1.
fn duration(option: &str, text: Option<&str>) -> Result<Option<String>, String> {
    let convert = |text: &str| if text == "-1" { Ok(text.to_owned()) } else { stored_duration(text) };
    text.map(convert).transpose().map_err(|why| format!("--{option}: {why}"))
}

/// All except the topic. The topics divide the memory.
pub(super) fn of(args: &FunctionRunArgs) -> Result<BTreeMap<String, String>, String> {
    let filter = |text: &String| match text.strip_prefix('@') {
        Some(path) => read_text(path).map_err(|why| format!("--filter: cannot read {path}: {why}")),
        None => Ok(text.clone()),
    };
    let filters: Vec<String> = args.filters.iter().map(filter).collect::<Result<_, _>>()?;
    let settings = [
        ("to", Some("function+process".to_owned())),
        ("from", Some(args.from.clone())),
        ("batch.size", args.batch_size.clone()),
        ("batch.bytes", Some((args.batch_bytes / args.topics.len() as u64).to_string())),
        ("window", duration("window", args.window.as_deref())?),
        ("filter", Some(serde_json::json!(filters).to_string())),
        ("call.timeout", duration("call-timeout", args.call_timeout.as_deref())?),
        ("retries", args.retries.clone()),
        ("record.age.max", duration("max-record-age", args.max_record_age.as_deref())?),
        ("bisect", Some(args.bisect.to_string())),
        ("partial.failures", Some(args.partial_failures.to_string())),
        ("on.failure", args.on_failure.clone()),
        ("concurrency", args.concurrency.clone()),
        ("parallel", Some(args.parallel.to_string())),
        ("event.source", args.event_source.clone()),
        ("source.arn", args.source_arn.clone()),
        ("decode", args.decode.clone()),
        ("decode.format", args.decode_format.clone()),
    ];
    Ok(settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect_map())
}

/// The error about a setting starts with its name.
pub(super) fn with_option(error: SettingError) -> String {
    let error = error.to_string();
    match error.split_once(' ') {
        Some(("record.age.max", rest)) => format!("--max-record-age {rest}"),
        Some(("dead.letter.topic", _)) => {
            "a function cannot read its own dead letters; give this one another name".to_owned()
        }
        Some(("the", _)) | None => error.replace("a delivery", "a function"),
        Some((name, rest)) => {
            format!("--{} {rest}", name.replace('.', "-"),)
        }
    }
}
