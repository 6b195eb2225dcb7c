//! Collects the settings of a delivery from a file, options and the sources of secrets.
//!
//! No error repeats a value or a malformed argument, because it may be a secret.

use std::collections::BTreeMap;
use std::path::Path;

use admin::deliveries::Changes;
use admin::deliveries::form::with_stored_unit;
use admin::deliveries::operations::{DEAD_LETTER_TOPIC, FROM, TASKS};
use admin::{pasted, position};
use encoding_rs::{Encoding, UTF_8};
use metadata::deliveries::{OWNER, SECRET_PREFIX, STATE, TO, TOPIC, TOPIC_PATTERN};
use node::settings;
use protocol::{properties, text_file};
use web::UrlParts;

use crate::cli::DeliveryDefinitionArgs;
use crate::user_files;

const SECRET_BYTES_MAX: usize = 32 << 10;
/// These start with `@` in jq, and are no files.
const JQ_FORMATS: [&str; 11] =
    ["text", "json", "html", "uri", "csv", "tsv", "sh", "base64", "base64d", "base32", "base32d"];
const SECRET_FORMS: &str = "NAME=@FILE or NAME=env:VARIABLE";

/// An empty value deletes its setting.
pub(super) fn read(args: &DeliveryDefinitionArgs, unset: &[String], now_ms: i64) -> Result<Changes, String> {
    let options = [
        (TOPIC, args.topic.clone()),
        (TOPIC_PATTERN, args.topic_pattern.clone()),
        (TO, args.to.clone()),
        ("table", args.table.clone()),
        ("mode", args.mode.clone()),
        ("column.types", args.column_types.clone()),
        ("metadata.columns", args.metadata_columns.clone()),
        ("on.reject", args.on_reject.clone()),
        ("format", args.data_format.clone()),
        ("interval", args.interval.clone()),
        (FROM, args.from.clone()),
        ("jq", args.jq.as_deref().map(jq_expression).transpose()?),
        ("transform", args.transform.clone()),
        (TASKS, args.tasks.map(|count| count.to_string())),
        ("batch.bytes", args.batch_bytes.map(|bytes| bytes.to_string())),
        (DEAD_LETTER_TOPIC, args.dead_letter_topic.clone()),
        (OWNER, args.owner.clone()),
        ("credentials", args.credentials.clone()),
    ];
    let named = options.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let named = named.map(|(name, value)| Ok((name.to_owned(), pasted::name(&value).to_owned())));
    let given = named
        .chain(args.set.iter().map(|text| plain_setting(text)))
        .chain(args.secrets.iter().map(|text| secret_setting(text)))
        .chain(unset.iter().map(|name| Ok((pasted::name(name).to_owned(), String::new()))));
    let mut of_options = BTreeMap::new();
    for setting in given {
        let (name, value) = setting?;
        if of_options.insert(name.clone(), value).is_some() {
            return Err(format!("the setting {name} is given twice"));
        }
    }
    let mut values = args.file.as_deref().map(read_file).transpose()?.unwrap_or_default();
    move_user_out_of_url(&mut values)?;
    move_user_out_of_url(&mut of_options)?;
    values.extend(of_options);
    as_changes(values, now_ms)
}

/// Converts the values to their stored form. An empty value deletes its setting.
pub(crate) fn as_changes(mut values: BTreeMap<String, String>, now_ms: i64) -> Result<Changes, String> {
    move_user_out_of_url(&mut values)?;
    if let Some(name) = STATE.into_iter().find(|name| *name != OWNER && values.contains_key(*name)) {
        return Err(format!("{name} is not a setting; the cluster maintains it"));
    }
    for (name, value) in values.iter_mut().filter(|(_, value)| !value.is_empty()) {
        *value = if name == FROM { position::stored(value, now_ms)? } else { with_stored_unit(name, value)? };
    }
    Ok(values.into_iter().map(|(name, value)| (name, Some(value).filter(|it| !it.is_empty()))).collect())
}

/// An empty value usually comes from a missing file or an unset variable of the shell.
pub(super) fn note_of_empty(changes: &Changes, unset: &[String]) -> Option<String> {
    let empty = changes.iter().filter(|(name, value)| value.is_none() && !unset.contains(name));
    let names: Vec<&str> = empty.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty())
        .then(|| format!("these settings are empty, so their defaults apply: {}", names.join(", ")))
}

/// A task cannot distinguish a directory that is not shared from one whose files a user has moved away.
pub(super) fn note_of_directory(to: &str, brokers: usize) -> Option<&'static str> {
    let is_directory = to.trim_start_matches("iceberg+").starts_with("file://");
    (is_directory && brokers > 1).then_some(
        "tasks move between the brokers and workers, so all of them must mount the same shared directory; \
         otherwise each gets a part of the data",
    )
}

/// An empty expression would deliver the fields that the user wants to remove.
fn jq_expression(text: &str) -> Result<String, String> {
    let is_format =
        |rest: &&str| rest.split([' ', '"', '|']).next().is_some_and(|word| JQ_FORMATS.contains(&word));
    let path = text.strip_prefix('@').filter(|rest| !is_format(rest));
    let expression =
        path.map_or_else(|| Ok(text.to_owned()), |path| user_files::read_text(Path::new(path)))?;
    if expression.lines().map(text_file::trim).all(|line| line.is_empty() || line.starts_with('#')) {
        let source = path.unwrap_or("--jq");
        return Err(format!(
            "the jq expression of {source} is empty; `weir delivery alter --unset jq` removes one"
        ));
    }
    Ok(expression)
}

/// Accepts `postgres://USER@HOST/DATABASE`, as PostgreSQL's own tools do. The cluster rejects a URL that keeps an `@`,
/// such as one with a password.
fn move_user_out_of_url(values: &mut BTreeMap<String, String>) -> Result<(), String> {
    if let Some(UrlParts { scheme: scheme @ ("postgres" | "postgresql" | "redshift"), rest, .. }) =
        values.get(TO).and_then(|url| UrlParts::of(url))
        && let Some((user, address)) = rest.split_once('@').filter(|(user, _)| is_name(user))
    {
        if values.get("user").is_some_and(|set| set != user) {
            return Err("the URL and the setting user name different users".to_owned());
        }
        values
            .extend([(TO.to_owned(), format!("{scheme}://{address}")), ("user".to_owned(), user.to_owned())]);
    }
    Ok(())
}

/// The name of a secret setting, whose prefix users may omit.
pub(crate) fn secret_name(name: &str) -> String {
    format!("{SECRET_PREFIX}{}", name.strip_prefix(SECRET_PREFIX).unwrap_or(name))
}

fn read_file(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::new();
    // A malformed line may be the rest of a secret that has several lines.
    let malformed = |line| {
        let advice = r"write a line break in a value as \n, and a backslash as \\";
        format!("{}, line {line}: expected NAME=VALUE; {advice}", path.display())
    };
    let text = user_files::read_text(path)?;
    for property in properties::read(text.as_bytes()).map_err(|error| malformed(error.line))? {
        let name = text_file::trim(&property.name);
        if !is_name(name) {
            return Err(malformed(property.line));
        }
        values.insert(name.to_owned(), text_file::trim(&property.value).to_owned());
    }
    if let Some(line) = properties::line_with_lost_backslash(&text) {
        let advice = r"write each backslash of the value as \\, or give a jq expression with --jq @FILE";
        return Err(format!("{}, line {line}: a backslash would be lost; {advice}", user_files::name(path)));
    }
    settings::resolve(&mut values).map_err(|why| format!("{}: {why}", path.display()))?;
    values.retain(|name, _| !name.starts_with("config.providers"));
    Ok(values)
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || ['.', '-', '_'].contains(&c))
}

fn split(text: &str) -> Option<(&str, &str)> {
    let (name, value) = text.split_once('=')?;
    Some((pasted::name(name), value.trim())).filter(|(name, _)| is_name(name))
}

fn plain_setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = split(text).ok_or("--set expects NAME=VALUE")?;
    if name.starts_with(SECRET_PREFIX) {
        return Err(format!(
            "{name} cannot be given with --set, because other processes can read arguments; use --secret {SECRET_FORMS}"
        ));
    }
    Ok((name.to_owned(), value.to_owned()))
}

#[allow(clippy::disallowed_methods)] // Reads the user's environment.
fn secret_setting(text: &str) -> Result<(String, String), String> {
    let malformed = || format!("--secret expects {SECRET_FORMS}, never the secret itself");
    let (name, source) = split(text).ok_or_else(malformed)?;
    let value = match (source.strip_prefix('@'), source.strip_prefix("env:")) {
        (Some(path), _) => read_text(path).map_err(|why| format!("its file cannot be read: {why}")),
        (_, Some(variable)) => std::env::var(variable).map_err(|_| "its variable is not set".to_owned()),
        _ => return Err(malformed()),
    };
    let value = value.map_err(|why| format!("--secret {name}: {why}"))?;
    match value.trim_end_matches(['\r', '\n']) {
        "" => Err(format!("--secret {name}: the secret is empty")),
        value => Ok((secret_name(name), value.replace("\r\n", "\n"))),
    }
}

/// Accepts UTF-8, and UTF-16 with a byte-order mark.
pub(crate) fn read_text(path: &str) -> Result<String, String> {
    let bytes = user_files::read(Path::new(path), SECRET_BYTES_MAX).map_err(|error| error.to_string())?;
    if bytes.len() > SECRET_BYTES_MAX {
        return Err(format!("it has more than {SECRET_BYTES_MAX} bytes"));
    }
    let (encoding, mark) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    text.filter(|text| !text.contains('\0'))
        .map(String::from)
        .ok_or_else(|| "it is not UTF-8 text".to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods)]
    use super::*;

    #[test]
    fn a_directory_gets_a_note_only_in_a_cluster() {
        let cases = [("file:///a", 3), ("iceberg+file:///a", 2), ("file:///a", 1), ("iceberg+s3://a", 3)];
        let has_note = cases.map(|(to, brokers)| note_of_directory(to, brokers).is_some());
        assert_eq!(has_note, [true, true, false, false]);
    }

    #[test]
    fn only_a_database_user_without_a_password_leaves_the_url() {
        let moved = |pairs: &[(&str, &str)]| {
            let mut values = pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
            move_user_out_of_url(&mut values).map(|()| values.into_values().collect::<Vec<_>>().join(" "))
        };
        assert_eq!(moved(&[(TO, "postgresql://app@db:1/shop")]).as_deref(), Ok("postgresql://db:1/shop app"));
        for url in ["postgres://app:secret@db/shop", "postgres://db/a@b", "https://token@api.example"] {
            assert_eq!(moved(&[(TO, url)]).as_deref(), Ok(url));
        }
        assert!(moved(&[(TO, "postgres://app@db/shop"), ("user", "other")]).is_err());
    }

    #[test]
    fn a_secret_is_the_text_of_its_file_however_it_was_saved() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("secret");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).expect("written");
            secret_setting(&format!("key=@{}", path.display()))
        };
        let utf16: Vec<u8> = "\u{feff} é\r\nb\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [" é\nb".as_bytes(), "\u{feff} é\r\nb\r\n".as_bytes(), &utf16] {
            assert_eq!(read(bytes), Ok(("secret.key".to_owned(), " é\nb".to_owned())));
        }
        for bytes in [&b"\xe9"[..], b"a\0b\0", b"\r\n", &vec![b'x'; SECRET_BYTES_MAX + 1]] {
            assert!(read(bytes).is_err());
        }
    }
}
