//! `weir profile`: list, describe, create, use, delete. It contacts no cluster.

use std::collections::BTreeMap;
use std::path::Path;

use protocol::CollectMap;
use protocol::properties;

use crate::cli::{ProfileCommand, RegistryOption, Target};
use crate::client_config;
use crate::output::Output;
use crate::profiles::Profiles;

const BOOTSTRAP: &str = "bootstrap.servers";
const REGISTRY: &str = "schema.registry.url";
/// The last words of the names of settings that are shown. Any other setting may be a secret.
const PUBLIC: [&str; 12] = [
    "servers",
    "list",
    "url",
    "protocol",
    "mechanism",
    "mechanisms",
    "username",
    "location",
    "type",
    "id",
    "ms",
    "class",
];

pub(crate) fn run(target: &Target, command: ProfileCommand) -> Result<Output, String> {
    let profiles = Profiles::of_user()?;
    match command {
        ProfileCommand::List => list(&profiles),
        ProfileCommand::Describe { name } => {
            let name = name.or(target.profile.clone()).or(profiles.current()?);
            let name = name.ok_or("there is no current profile; name one of `weir profile list`")?;
            let path = profiles.existing(&name)?;
            Ok(describe(&name, &path, &unresolved(&path)?))
        }
        ProfileCommand::Create { name, replace, registry } => {
            let path = profiles.path(&name)?;
            if path.exists() && !replace {
                return Err(format!(
                    "the profile {name} already exists; add --replace, or edit {}",
                    path.display()
                ));
            }
            let values = settings(target, registry)?;
            if !target.is_dry_run {
                let lines = values.iter().map(|(name, value)| properties::legible_line(name, value));
                profiles.write(&path, &lines.collect::<String>())?;
            }
            let mut output = describe(&name, &path, &values);
            output.note(format!("select it with `--profile {name}` or `weir profile use {name}`"));
            Ok(output)
        }
        ProfileCommand::Use { name, .. } => select(&profiles, name.as_deref(), target.is_dry_run),
        ProfileCommand::Delete { name } => {
            profiles.existing(&name)?;
            let mut output = Output::single(&[("deleted", name.as_str().into())]);
            if !target.is_dry_run {
                profiles.delete(&name)?;
                if profiles.current()? == Some(name) {
                    profiles.set_current(None)?;
                    output.note("there is no current profile now");
                }
            }
            Ok(output)
        }
    }
}

/// References to secrets, such as `${env:NAME}`, stay references.
fn unresolved(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let read = node::settings::read_file(path).map_err(|error| error.to_string())?;
    Ok(read.into_iter().map(|property| (property.name, property.value)).collect_map())
}

/// librdkafka has another name for the setting.
fn brokers(values: &BTreeMap<String, String>) -> Option<&str> {
    values.get(BOOTSTRAP).or(values.get("metadata.broker.list")).map(String::as_str)
}

fn settings(target: &Target, registry: RegistryOption) -> Result<BTreeMap<String, String>, String> {
    if target.profile.is_some() {
        return Err("to copy a profile, give its file with --command-config".to_owned());
    }
    let mut values = target.command_config.as_deref().map(unresolved).transpose()?.unwrap_or_default();
    // A profile is used from any directory.
    for (name, value) in &mut values {
        if name.ends_with(".location") && Path::new(value).exists() {
            let absolute = std::path::absolute(&*value).map_err(|error| format!("{name}: {error}"))?;
            *value = absolute.display().to_string();
        }
    }
    let timeout = target.timeout.map(|timeout| timeout.as_millis().to_string());
    let options =
        [(BOOTSTRAP, target.bootstrap.clone()), (REGISTRY, registry.url), ("request.timeout.ms", timeout)];
    values.extend(options.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
    let brokers = brokers(&values).ok_or("a profile needs brokers; give -b HOST:PORT or --command-config")?;
    if !brokers.contains("${") {
        client_config::addresses(brokers)?;
    }
    Ok(values)
}

fn list(profiles: &Profiles) -> Result<Output, String> {
    let current = profiles.current()?;
    let mut output = Output::new(&["profile", "current", "bootstrap_servers"]);
    for name in profiles.names()? {
        let is_current = current.as_ref() == Some(&name);
        match profiles.path(&name).and_then(|path| unresolved(&path)) {
            Ok(values) => output.row(vec![name.into(), is_current.into(), brokers(&values).into()]),
            Err(why) => output.failure(why),
        }
    }
    note_variables(&mut output);
    Ok(output)
}

fn describe(name: &str, path: &Path, values: &BTreeMap<String, String>) -> Output {
    let facts = vec![("profile", name.into()), ("file", path.display().to_string().into())];
    let mut output = Output::about("settings", facts, &["setting", "value"]);
    for (name, value) in values {
        let last_word = name.rsplit('.').next().unwrap_or_default();
        let has_credentials = last_word == "url" && value.contains(['@', '?']);
        let shown = if PUBLIC.contains(&last_word) && !has_credentials { value.as_str() } else { "(hidden)" };
        output.row(vec![name.as_str().into(), shown.into()]);
    }
    output
}

fn select(profiles: &Profiles, name: Option<&str>, is_dry_run: bool) -> Result<Output, String> {
    name.map(|name| profiles.existing(name)).transpose()?;
    if !is_dry_run {
        profiles.set_current(name)?;
    }
    let mut output = Output::single(&[("current", name.into())]);
    note_variables(&mut output);
    Ok(output)
}

fn note_variables(output: &mut Output) {
    for variable in ["WEIR_PROFILE", "WEIR_BOOTSTRAP", "WEIR_COMMAND_CONFIG", "WEIR_SCHEMA_REGISTRY"] {
        if std::env::var_os(variable).is_some() {
            output.note(format!("{variable} is set, and has precedence over the current profile"));
        }
    }
}
