//! Tests `weir delivery` against one node that may write to one directory.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::command::{Arguments, weir, weir_command, weir_json, weir_with_input};
use tests::kafka::CommandOutput;
use tests::process::{Node, free_port, runtimes};
use tests::wait::WAIT;

use crate::commands::saved_files::saved;

const SECRET: &str = "a-secret-of-this-test";

/// A node with the topic `clicks`.
struct Rig {
    node: Node,
    lake: tempfile::TempDir,
}

impl Rig {
    fn start() -> Rig {
        let lake = tempfile::tempdir().unwrap();
        let node = Node::start(&[
            &format!("weir.delivery.allowed.destinations=loopback,file://{}/", lake.path().display()),
            "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1",
        ]);
        let rig = Rig { node, lake };
        rig.run("topic create clicks -p 2").out();
        rig
    }

    fn run(&self, args: &(impl Arguments + ?Sized)) -> CommandOutput {
        weir(&self.node.bootstrap(), args)
    }

    #[track_caller]
    fn fails(&self, args: &(impl Arguments + ?Sized), message: &str) -> String {
        let CommandOutput { code, out, err } = self.run(args);
        assert!(code == 1 && err.contains(message), "{:?}: {code}\n{out}{err}", args.to_list());
        out + &err
    }

    fn json(&self, line: &str) -> Value {
        weir_json(&self.node.bootstrap(), line)
    }

    /// The result and the state that a change reports.
    fn change(&self, line: &str) -> String {
        let rows = self.json(&format!("delivery {line}"));
        ["result", "state"].map(|field| rows[0][field].as_str().unwrap()).join(" ")
    }

    fn describe(&self, name: &str) -> Value {
        self.json(&format!("delivery describe {name}"))
    }

    fn produce(&self, lines: &str) {
        weir_with_input(&self.node.bootstrap(), "produce clicks -p 0", lines).out();
    }

    /// The options of a delivery from `clicks` to a directory.
    fn to(&self, directory: &str) -> String {
        format!("--topic clicks --to file://{}/{directory}", self.lake.path().display())
    }

    fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.node.dir.path().join(name);
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Waits until the JSON files of a directory have exactly these values of `n`.
    #[track_caller]
    fn wait_for(&self, directory: &str, expected: &[i64]) {
        let read = || {
            let files = files(&self.lake.path().join(directory), "json").into_iter();
            let text: String = files.map(|file| fs::read_to_string(file).unwrap()).collect();
            let number = |line: &str| serde_json::from_str::<Value>(line).unwrap()["n"].as_i64().unwrap();
            let mut numbers: Vec<i64> = text.lines().map(number).collect();
            numbers.sort_unstable();
            numbers
        };
        WAIT.until_value("the records are delivered", read, |numbers| numbers == expected);
    }
}

/// The files below a directory whose extension starts with `extension`.
fn files(path: &Path, extension: &str) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path(), extension)).collect(),
        Err(_) if path.extension().is_some_and(|it| it.to_string_lossy().starts_with(extension)) => {
            vec![path.to_owned()]
        }
        Err(_) => Vec::new(),
    }
}

#[test]
fn a_delivery_starts_at_an_offset_or_at_the_last_records() {
    let rig = Rig::start();
    rig.produce("{\"n\":0}\n{\"n\":1}\n{\"n\":2}\n");
    let create = format!("delivery create d {} --interval 1s", rig.to("d"));
    rig.fails(&format!("{create} --from 4"), "the highest end offset is 3");
    let created = rig.run(&format!("{create} --from last:1 --set jq="));
    assert!(created.err.contains("their defaults apply: jq"), "{created:?}");
    rig.wait_for("d", &[2]);
    for mode in ["--dry-run", "--execute"] {
        rig.fails(&format!("delivery reset d --from 4 {mode}"), "the highest end offset is 3");
        rig.fails(&format!("delivery reset d --from group:typo {mode}"), "does not exist");
    }
    assert_eq!(rig.describe("d")["settings"]["from"], "last:1");
    rig.run("delivery reset d --from 1 --execute").out();
    rig.wait_for("d", &[1, 2, 2]);
}

#[test]
fn changes_of_a_delivery_at_the_same_time_all_take_effect() {
    let rig = Rig::start();
    let at_the_same_time = |lines: [String; 3]| {
        std::thread::scope(|scope| {
            lines.each_ref().map(|line| scope.spawn(|| rig.run(line.as_str()))).map(|it| it.join().unwrap())
        })
    };
    let created = at_the_same_time([(); 3].map(|()| format!("delivery create d {}", rig.to("d"))));
    let refused = created.iter().filter(|output| output.err.contains("change it with `weir delivery alter`"));
    assert_eq!(refused.count(), 2, "{created:?}");
    let settings = [("interval", "2s"), ("dead.letter.topic", "letters"), ("jq", ".")];
    for altered in
        at_the_same_time(settings.map(|(name, value)| format!("delivery alter d --set {name}={value}")))
    {
        altered.out();
    }
    let stored = rig.describe("d");
    assert_eq!(settings.map(|(name, _)| &stored["settings"][name]), settings.map(|(_, value)| value));
}

#[test]
fn a_delivery_is_created_paused_reset_and_deleted() {
    let rig = Rig::start();
    rig.produce("{\"n\":1}\n");
    let create = format!("create d {} --interval 1s", rig.to("d"));
    assert_eq!(rig.change(&create), "created running");
    rig.produce("{\"n\":2}\n");
    rig.wait_for("d", &[2]);
    rig.fails(&format!("delivery {create}"), "already exists; change it with `weir delivery alter`");
    let listed = rig.json("delivery list");
    assert_eq!(
        [&listed[0]["delivery"], &listed[0]["topic"], &listed[0]["state"]],
        ["d", "clicks", "running"]
    );
    WAIT.until("the record is counted", || rig.describe("d")["records"] == 1);

    assert_eq!(rig.change("pause d"), "paused paused");
    rig.produce("{\"n\":3}\n");
    rig.fails("delivery resend d", "is paused; resume it");
    assert_eq!(rig.change("resume d"), "resumed running");
    rig.wait_for("d", &[2, 3]);

    rig.fails("delivery reset d --from yesterday --execute", "must be earliest, latest or a time");
    let dry_run = rig.run("delivery reset d --from earliest");
    assert!(dry_run.err.contains("add --execute") && dry_run.out().contains("may have them twice"));
    assert_eq!(rig.describe("d")["settings"]["from"], Value::Null);
    assert_eq!(rig.change("reset d --from earliest --execute"), "reset running");
    rig.wait_for("d", &[1, 2, 2, 3, 3]);

    assert_eq!(rig.json("delivery delete d"), json!([{"delivery": "d", "deleted": true}]));
    assert_eq!(rig.json("delivery list"), json!([]));
    assert!(!rig.run("group list").out().contains("weir.delivery"));
    assert!(rig.run("topic list").out().contains("d.dead-letters"));
    for command in ["describe d", "pause d", "alter d --interval 2s", "delete d"] {
        rig.fails(&format!("delivery {command}"), "does not exist; see `weir delivery list`");
    }
}

#[test]
fn a_dry_run_shows_rows_and_stores_nothing() {
    let rig = Rig::start();
    rig.produce("{\"n\":1,\"s\":\"\u{9b}\\u001b[2J\"}\n{\"n\":2}\nnot JSON\n{\"n\":4}\n");
    let options = format!("{} --format parquet --interval 60s --from earliest", rig.to("clicks"));
    let dry_run = format!("delivery create clicks {options} --jq select(.n!=2) --dry-run --rows 3");
    let rows = rig.json(&dry_run);
    let results: Vec<_> = rows.as_array().unwrap().iter().map(|row| &row["result"]).collect();
    assert_eq!(results, ["row", "filtered", "dead-letter"]);
    assert_eq!(rows[0]["tables"][0]["columns"][0]["name"], "n");
    let from_latest = rig.run(&dry_run.replace("earliest", "latest"));
    assert!(from_latest.err.contains("skips 4 stored records"), "{from_latest:?}");
    let table = rig.run(&dry_run).out();
    assert!(table.contains("{\"n\":1,") && !table.contains(['\u{1b}', '\u{9b}']), "{table:?}");
    assert_eq!(rig.json("delivery list"), json!([]));
    assert!(!rig.run("topic list").out().contains("dead-letters"));

    assert_eq!(rig.change(&format!("create clicks {options}")), "created running");
    assert_eq!(rig.change("alter clicks --interval 1s"), "changed running");
    WAIT.until("a file exists", || !files(rig.lake.path(), "parquet").is_empty());
}

#[test]
fn invalid_definitions_are_refused_with_their_reason() {
    let rig = Rig::start();
    let to = rig.to("d");
    let unreachable = format!("--topic clicks --to postgres://127.0.0.1:{}/db", free_port());
    let unreachable = format!("{unreachable} --set user=u --set table=t");
    for (options, message) in [
        ("--topic clicks".to_owned(), "the setting to is required; give it with --to"),
        (format!("{to} --interval 2h"), "interval"),
        (format!("{to} --set colour=red"), "no setting colour"),
        (format!("{to} --tasks 1 --set tasks=2"), "tasks is given twice"),
        (format!("{to} --set pending=resend"), "the cluster maintains it"),
        (to.replace("clicks", "absent"), "absent"),
        (format!("--topic clicks --to file://{}", rig.node.dir.path().display()), "allowed"),
        (unreachable.clone(), "add --force"),
        (format!("{unreachable} --dry-run"), "the destination failed its test"),
    ] {
        rig.fails(&format!("delivery create d {options}"), message);
    }
    let escaped = rig.fails(&format!("delivery create d {to} --jq \u{1b}[2J"), "jq is invalid");
    assert!(!escaped.contains('\u{1b}'));
    assert_eq!(rig.json("delivery list"), json!([]));

    let forced = rig.run(&format!("delivery create d {unreachable} --force"));
    assert!(forced.err.contains("the destination failed its test") && forced.out().contains("created"));
    rig.fails("delivery alter d", "nothing to change");
    rig.fails("delivery alter d --unset topic --unset to", "cannot be deleted");
    rig.run("delivery pause d").out();
    assert_eq!(rig.describe("d")["paused"], true);
}

#[test]
fn apply_makes_a_delivery_match_without_resetting_or_resuming_it() {
    let rig = Rig::start();
    rig.produce("{\"n\":1}\n");
    let apply = format!("apply d {} --interval 1s --from earliest", rig.to("d"));
    assert_eq!(rig.change(&format!("{apply} --jq {{n}}")), "created running");
    rig.wait_for("d", &[1]);
    assert_eq!(rig.change(&format!("{apply} --jq {{n}} --tasks 1")), "unchanged running");
    rig.change("pause d");
    assert_eq!(rig.change(&format!("{apply} --set paused=false")), "changed paused");
    assert_eq!(rig.describe("d")["settings"]["jq"], Value::Null);
    assert_eq!(rig.describe("d")["defaults"], "0.3");
    rig.fails(
        &format!("delivery {}", apply.replace("--topic", "--topic-pattern")),
        "a change of topic needs a reset",
    );
    assert_eq!(rig.change(&format!("{apply} --tasks 2")), "changed paused");
    rig.change("resume d");
    rig.produce("{\"n\":2}\n");
    rig.wait_for("d", &[1, 2]);

    assert_eq!(rig.change("alter d --tasks 2 --reset --from latest"), "changed running");
    assert_eq!(rig.change(&format!("{apply} --tasks 2")), "unchanged running");
    assert_eq!(rig.describe("d")["tasks"].as_array().unwrap().len(), 2);
}

#[test]
fn changes_at_the_same_time_all_apply() {
    let rig = Rig::start();
    let apply = format!("apply d {}", rig.to("d"));
    let all = |lines: &[&str]| {
        std::thread::scope(|scope| lines.iter().for_each(|line| drop(scope.spawn(|| rig.change(line)))));
    };
    all(&[&apply, &apply, &apply]);
    all(&["alter d --interval 5s", "alter d --batch-bytes 4096", "alter d --jq .a"]);
    let settings = &rig.describe("d")["settings"];
    assert_eq!([&settings["interval"], &settings["batch.bytes"], &settings["jq"]], ["5s", "4096", ".a"]);
}

#[test]
fn dead_letters_are_sent_again_after_a_correction() {
    let rig = Rig::start();
    rig.produce("{\"n\":1}\n{\"n\":\"2\"}\n");
    let options = "--interval 1s --from earliest --dead-letter-topic bad --jq {n:(.n+0)}";
    rig.change(&format!("create d {} {options}", rig.to("d")));
    rig.wait_for("d", &[1]);
    WAIT.until("the dead letter is counted", || rig.describe("d")["dead_letters"] == 1);
    rig.change("alter d --jq {n:(.n|tonumber)}");
    rig.run("delivery resend d --dry-run").out();
    assert_eq!(rig.change("resend d --cancel"), "unchanged running");
    assert_eq!(rig.change("resend d"), "resent running");
    rig.wait_for("d", &[1, 2]);
    assert_eq!(rig.change("resend d --cancel"), "unchanged running");
}

#[test]
fn a_skipped_record_is_a_problem_until_it_is_dismissed_also_after_a_restart() {
    let mut rig = Rig::start();
    let options = "--interval 1s --on-reject stop --set reject.retry.time=1s";
    rig.change(&format!(
        "create d {} {options}",
        rig.to("d").replace("--topic clicks", "--topic-pattern cl.*")
    ));
    rig.fails("delivery skip d", "has not stopped at a record");
    rig.produce("{\"n\":1}\nnot JSON\n{\"n\":2}\n");
    WAIT.until_value("it stops", || rig.describe("d"), |it| it["stopped_records"][0]["offset"] == 1);
    rig.fails("delivery skip d --record clicks:0:2", "has not stopped at clicks:0:2");
    rig.run("delivery skip d --dry-run").out();
    assert!(rig.run("delivery skip d").err.contains("clicks:0:1 goes to d.dead-letters"));
    rig.wait_for("d", &[1, 2]);

    rig.change("pause d");
    rig.node.kill();
    rig.node.launch();
    WAIT.until("the letter is counted", || rig.run("delivery list").err.contains("d: 1 dead letter waits"));
    assert_eq!(rig.node.sample(r#"weir_delivery_waiting_dead_letters{delivery="d"}"#), Some(1.0));
    assert_eq!(rig.json("delivery dismiss d --dry-run")[0]["waiting_dead_letters"], 1);
    assert_eq!(rig.change("resend d --cancel"), "unchanged paused");
    assert_eq!(rig.change("dismiss d"), "dismissed paused");
    WAIT.until_value("it has no problem", || rig.describe("d"), |it| it["problems"] == json!([]));
}

#[test]
fn resuming_a_restored_delivery_says_what_may_repeat() {
    let rig = Rig::start();
    rig.change(&format!("create d {}", rig.to("d")));
    let text = "Records since noon may repeat.";
    let changes = [("paused", "true"), ("restored", text)];
    let changes = changes.map(|(name, value)| json!({"name": name, "configOperation": 0, "value": value}));
    let kind = metadata::ResourceType::DELIVERY.0;
    let request = json!({"resources": [{"resourceType": kind, "resourceName": "d", "configs": changes}]});
    tests::process::requests::send(&rig.node.connect(), protocol::ApiKey::IncrementalAlterConfigs, request);
    WAIT.until("it is restored", || rig.describe("d")["restored"] == text);
    assert_eq!(rig.run("delivery resume d").err.trim(), text);
    let after = rig.describe("d");
    assert_eq!((&after["restored"], &after["state"]), (&Value::Null, &json!("running")));
}

#[test]
fn secrets_come_from_files_and_variables_and_appear_in_no_output() {
    let rig = Rig::start();
    let create = format!("delivery create d --topic clicks --to http://127.0.0.1:{}/ --force", free_port());
    let mut outputs = Vec::new();
    for (option, message) in [
        (format!("--set secret.token={SECRET}"), "use --secret"),
        (format!("--set {SECRET}"), "expects NAME=VALUE"),
        (format!("--secret {SECRET}"), "never the secret itself"),
        (format!("--secret token={SECRET}"), "never the secret itself"),
        (format!("--secret token=@{SECRET}"), "its file cannot be read"),
        (format!("--secret token=env:{SECRET}"), "its variable is not set"),
        (format!("--secret token=@{}", rig.file("empty", "\n")), "the secret is empty"),
    ] {
        outputs.push(rig.fails(&format!("{create} {option}"), message));
    }
    outputs.push(rig.fails(&create.replace("http://", &format!("http://user:{SECRET}@")), "password"));
    let mut command = weir_command(&rig.node.bootstrap(), &format!("{create} --secret token=env:TOKEN"));
    command.env("TOKEN", SECRET);
    outputs.push(runtimes::output(command, b"").out());
    assert_eq!(rig.describe("d")["secrets"], json!(["secret.token"]));

    let alter = "delivery alter d --force --set compression=gzip";
    outputs.push(rig.fails(alter, "set or delete secret.token"));
    outputs.push(rig.run(&format!("{alter} --secret secret.token=@{}", rig.file("token", SECRET))).out());
    outputs.extend(
        ["describe d", "describe d -o json", "list"].map(|line| rig.run(&format!("delivery {line}")).out()),
    );
    outputs.push(rig.node.log());
    assert_eq!(outputs.iter().find(|output| output.contains(SECRET)), None);
    rig.fails("delivery alter d --unset token", "use --unset secret.token");
    rig.run("delivery alter d --force --unset secret.token --unset compression").out();
    let after = rig.describe("d");
    assert_eq!((&after["secrets"], &after["settings"]["compression"]), (&json!([]), &Value::Null));
}

#[test]
fn a_file_of_settings_is_read_in_every_form() {
    let rig = Rig::start();
    let to = format!("file://{}/d", rig.lake.path().display());
    let clean = format!("# Clicks\ntopic = clicks\nto={to} \ninterval=9s\njq={{\"größe\": .n}}\n");
    for (at, (form, bytes)) in saved(&clean).into_iter().enumerate() {
        let result = rig.change(&format!("apply d --file {} --interval 5s", rig.file("d.properties", bytes)));
        assert_eq!(result, if at == 0 { "created running" } else { "unchanged running" }, "{form}");
    }
    let expected = json!({"topic": "clicks", "to": to, "interval": "5s", "jq": "{\"größe\": .n}"});
    assert_eq!(rig.describe("d")["settings"], expected);
    let broken = rig.file("d.properties", "secret.key=first line\nMIIEv/second+line\n");
    assert!(
        !rig.fails(&format!("delivery alter d --file {broken}"), "line 2: expected NAME=VALUE")
            .contains("MIIE")
    );
}

#[test]
fn a_jq_expression_means_the_same_in_an_option_a_file_and_an_export() {
    let rig = Rig::start();
    let jq = "# Größe\n{n: \"\\(.a)\"}";
    let create =
        format!("delivery create d {} --from beginning --interval 5 --batch-bytes 1MiB", rig.to("d"));
    rig.fails(&format!("{create} --jq="), "is empty");
    rig.fails(&format!("{create} --jq @{}", rig.file("empty.jq", "\u{feff}# later\r\n")), "is empty");
    rig.fails(&format!("{create} --file {}", rig.file("d", "# \\d\njq=\"\\(.a)\"")), "line 2: a backslash");
    rig.run(&format!("{create} --jq @{}", rig.file("d.jq", jq))).out();
    let settings = rig.describe("d")["settings"].take();
    for (name, value) in [("jq", jq), ("from", "earliest"), ("interval", "5s"), ("batch.bytes", "1048576")] {
        assert_eq!(settings[name], value);
    }
    for (how, bytes) in saved(jq) {
        assert_eq!(
            rig.change(&format!("alter d --jq @{}", rig.file("d.jq", bytes))),
            "unchanged running",
            "{how}"
        );
    }
    let file = rig.run("delivery export d").out();
    assert!(
        weir_with_input(&rig.node.bootstrap(), "delivery apply d --file -", file).out().contains("unchanged")
    );
}
