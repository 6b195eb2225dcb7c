//! Reads and writes the JSON files of `kafka-reassign-partitions` and `kafka-leader-election`.

use std::collections::BTreeSet;
use std::path::Path;

use admin::client::Client;
use admin::reassignments::Assignment;
use admin::reassignments::log_dirs::Placed;
use protocol::{CollectMap, Str, text_file};
use serde_json::{Value, json};
use wire::client::NamedPartition;

/// Lets the broker choose the directory.
const ANY: &str = "any";

/// A parsed JSON file, with its name for error messages.
pub(crate) struct Named {
    name: String,
    value: Value,
}

pub(crate) async fn read(client: &Client, path: &Path) -> Result<Named, String> {
    let name = path.display().to_string();
    let (path, dir) = (path.to_owned(), directory(path));
    let read = client.host.disk(&dir).run(move |fs| fs.read_to_end(&path)).await;
    let read = read.map_err(|_| format!("{name}: the disk is unavailable"))?;
    let bytes = read.map_err(|e| format!("{name} cannot be read: {e}"))?;
    let value = parse(&bytes).map_err(|why| format!("{name} is not valid JSON: {why}"))?;
    Ok(Named { name, value })
}

/// The error identifies typographic spaces and quotes, because they look like valid JSON.
fn parse(bytes: &[u8]) -> Result<Value, String> {
    let text = text_file::decode(bytes).map_err(|e| e.to_string())?;
    let lines: Vec<&str> = text_file::lines(&text).collect();
    serde_json::from_str(&lines.join("\n")).map_err(|error| {
        let line = lines.get(error.line().saturating_sub(1)).copied().unwrap_or_default();
        let column = error.column().saturating_sub(1).min(line.len());
        let found = line[line.floor_char_boundary(column)..].chars().next().filter(|c| !c.is_ascii());
        let cure = found.map(|c| {
            format!("; found U+{:04X} ({c}) instead of an ordinary space or a straight quote", u32::from(c))
        });
        format!("{error}{}", cure.unwrap_or_default())
    })
}

pub(crate) async fn write(
    client: &Client,
    path: &Path,
    assignment: &Assignment,
    placed: &[Placed],
) -> Result<(), String> {
    let name = path.display().to_string();
    let text = format!("{:#}\n", to_json(assignment, placed));
    let (path, dir) = (path.to_owned(), directory(path));
    // Write atomically: this may be the only rollback file.
    let job = move |fs: &host::Fs| fs.atomic_write(&path, text.as_bytes());
    let done = client.host.disk(&dir).run(job).await;
    let done = done.map_err(|_| format!("{name}: the disk is unavailable"))?;
    done.map_err(|e| format!("{name} cannot be written: {e}"))
}

fn directory(path: &Path) -> std::path::PathBuf {
    match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir.to_owned(),
        _ => std::path::PathBuf::from("."),
    }
}

fn to_json(assignment: &Assignment, placed: &[Placed]) -> Value {
    let dirs = placed.iter().map(|it| ((it.key.clone(), it.broker), it.log_dir.as_str())).collect_map();
    let partition = |(key, replicas): &(NamedPartition, Vec<i32>)| {
        let mut entry = json!({ "topic": key.0.as_str(), "partition": key.1, "replicas": replicas });
        let log_dirs: Vec<&str> =
            replicas.iter().map(|id| dirs.get(&(key.clone(), *id)).copied().unwrap_or(ANY)).collect();
        if log_dirs.iter().any(|dir| *dir != ANY) {
            entry["log_dirs"] = log_dirs.into();
        }
        entry
    };
    json!({ "version": 1, "partitions": assignment.iter().map(partition).collect::<Vec<_>>() })
}

/// `{"topics": [{"topic": "t"}]}`
pub(crate) fn topics(file: &Named) -> Result<Vec<String>, String> {
    let topics = list(file, "topics")?;
    topics.iter().map(|entry| text(file, entry, "topic")).collect()
}

/// Parses `{"partitions": [{"topic": "t", "partition": 0}]}` and rejects duplicates.
pub(crate) fn partitions(file: &Named) -> Result<Vec<NamedPartition>, String> {
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for entry in list(file, "partitions")? {
        let topic = text(file, entry, "topic")?;
        let index = number(file, entry.get("partition"), "partition")?;
        let key = (Str::from(topic.as_str()), index);
        if !seen.insert(key.clone()) {
            return Err(format!("{}: {topic}-{index} is listed twice", file.name));
        }
        found.push(key);
    }
    Ok(found)
}

/// `{"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2]}]}`
pub(crate) fn assignment(file: &Named) -> Result<Assignment, String> {
    let keys = partitions(file)?;
    let entries = list(file, "partitions")?;
    let mut found = Assignment::new();
    for (key, entry) in keys.into_iter().zip(entries) {
        let what = format!("{}: {}-{}", file.name, key.0, key.1);
        let replicas = entry.get("replicas").and_then(Value::as_array);
        let replicas = replicas.ok_or_else(|| format!("{what} has no \"replicas\""))?;
        let replicas: Vec<i32> =
            replicas.iter().map(|id| number(file, Some(id), "replicas")).collect::<Result<_, _>>()?;
        let distinct: BTreeSet<&i32> = replicas.iter().collect();
        if replicas.is_empty() || distinct.len() < replicas.len() {
            return Err(format!("{what}: {replicas:?} must be a non-empty list of different brokers"));
        }
        found.push((key, replicas));
    }
    Ok(found)
}

/// The replicas with an explicit directory in `"log_dirs": ["/data", "any"]`. `assignment` must be from the same file.
pub(crate) fn log_dirs(file: &Named, assignment: &Assignment) -> Result<Vec<Placed>, String> {
    let mut found = Vec::new();
    for (entry, (key, replicas)) in list(file, "partitions")?.iter().zip(assignment) {
        let Some(dirs) = entry.get("log_dirs") else { continue };
        let dirs: Option<Vec<&str>> =
            dirs.as_array().and_then(|dirs| dirs.iter().map(Value::as_str).collect());
        let dirs = dirs.filter(|dirs| dirs.len() == replicas.len()).ok_or_else(|| {
            format!(
                "{}: {}-{}: \"log_dirs\" must have one directory for each replica",
                file.name, key.0, key.1
            )
        })?;
        let named = replicas.iter().zip(dirs).filter(|(_, dir)| *dir != ANY);
        found.extend(named.map(|(broker, dir)| Placed {
            key: key.clone(),
            broker: *broker,
            log_dir: Str::from(dir),
        }));
    }
    Ok(found)
}

fn list<'a>(file: &'a Named, name: &str) -> Result<&'a Vec<Value>, String> {
    let list = file.value.get(name).and_then(Value::as_array).filter(|list| !list.is_empty());
    list.ok_or_else(|| format!("{} must contain a non-empty list {name:?}", file.name))
}

fn text(file: &Named, entry: &Value, name: &str) -> Result<String, String> {
    let text = entry.get(name).and_then(Value::as_str);
    Ok(text.ok_or_else(|| format!("{}: {entry} has no {name:?}", file.name))?.to_owned())
}

fn number(file: &Named, value: Option<&Value>, name: &str) -> Result<i32, String> {
    let number = value.and_then(Value::as_i64).and_then(|n| i32::try_from(n).ok()).filter(|n| *n >= 0);
    number.ok_or_else(|| {
        let shown = value.map_or_else(|| "nothing".to_owned(), Value::to_string);
        format!("{}: {name:?} must be a non-negative integer, not {shown}", file.name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(value: Value) -> Named {
        Named { name: "plan.json".to_owned(), value }
    }

    #[test]
    fn a_written_plan_reads_back() {
        let plan: Assignment =
            vec![((Str::from_static("t"), 0), vec![3, 1]), ((Str::from_static("u"), 2), vec![2])];
        assert_eq!(assignment(&named(to_json(&plan, &[]))), Ok(plan));
    }

    #[test]
    fn a_file_is_read_in_every_form_in_which_it_is_saved() {
        let clean = "{\n  \"topics\": [\n    {\"topic\": \"z\u{fc}\"}\n  ]\n}\n";
        let expected = json!({ "topics": [{ "topic": "z\u{fc}" }] });
        let utf16 = |order: fn(u16) -> [u8; 2]| {
            "\u{feff}".encode_utf16().chain(clean.encode_utf16()).flat_map(order).collect::<Vec<u8>>()
        };
        let forms = [
            clean.as_bytes().to_vec(),
            format!("\u{feff}{clean}").into_bytes(),
            clean.replace('\n', "\r\n").into_bytes(),
            clean.replace('\n', "\r").into_bytes(),
            clean.replace("  ", "\t").trim_end().as_bytes().to_vec(),
            clean.chars().map(|c| c as u8).collect(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ];
        for bytes in forms {
            assert_eq!(super::parse(&bytes), Ok(expected.clone()), "{bytes:x?}");
        }
        for (from, to) in [("  {", "\u{a0}{"), ("\"topic\"", "\u{201c}topic\u{201d}")] {
            let why = super::parse(clean.replace(from, to).as_bytes()).expect_err("no JSON");
            let found = format!("U+{:04X}", u32::from(to.chars().next().expect("one")));
            assert!(why.contains("line 3") && why.contains(&found), "{why}");
        }
    }

    #[test]
    fn kafkas_own_file_is_read() {
        let file = named(json!({ "version": 1, "partitions": [
            { "topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "any"] } ] }));
        assert_eq!(assignment(&file), Ok(vec![((Str::from_static("t"), 0), vec![1, 2])]));
        let file = named(json!({ "topics": [{ "topic": "a" }, { "topic": "b" }], "version": 1 }));
        assert_eq!(topics(&file), Ok(vec!["a".to_owned(), "b".to_owned()]));
    }

    #[test]
    fn directories_are_read_where_they_are_named() {
        let entry = |dirs: Value| {
            let entry = json!({ "topic": "t", "partition": 3, "replicas": [1, 2], "log_dirs": dirs });
            let file = named(json!({ "partitions": [entry] }));
            log_dirs(&file, &assignment(&file).expect("it is one"))
        };
        let placed =
            Placed { key: (Str::from_static("t"), 3), broker: 2, log_dir: Str::from_static("/data") };
        assert_eq!(entry(json!(["any", "/data"])), Ok(vec![placed]));
        assert_eq!(entry(json!(["any", "any"])), Ok(Vec::new()));
        let message = entry(json!(["/data"])).expect_err("one is missing");
        assert!(
            message.contains("plan.json: t-3") && message.contains("one directory for each"),
            "{message}"
        );
    }

    #[test]
    fn errors_in_a_plan_name_the_file() {
        let one = |entry: Value| json!({ "partitions": [entry] });
        let slips = [
            (json!({}), "non-empty list \"partitions\""),
            (one(json!({ "partition": 0, "replicas": [1] })), "no \"topic\""),
            (
                one(json!({ "topic": "t", "partition": "0", "replicas": [1] })),
                "a non-negative integer, not \"0\"",
            ),
            (one(json!({ "topic": "t", "partition": 0 })), "has no \"replicas\""),
            (one(json!({ "topic": "t", "partition": 0, "replicas": [] })), "different brokers"),
            (one(json!({ "topic": "t", "partition": 0, "replicas": [1, 1] })), "different brokers"),
        ];
        for (value, expected) in slips {
            let message = assignment(&named(value)).expect_err(expected);
            assert!(message.contains("plan.json") && message.contains(expected), "{message}");
        }
        let twice = json!({ "topic": "t", "partition": 0, "replicas": [1] });
        let message = assignment(&named(json!({ "partitions": [twice.clone(), twice] }))).expect_err("twice");
        assert!(message.contains("t-0 is listed twice"), "{message}");
    }
}
