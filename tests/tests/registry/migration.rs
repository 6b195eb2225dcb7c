//! `weir mirror` moves a registry with all its ids, and `weir mirror rollback` moves it back.

use serde_json::{Value, json};
use tests::command::weir;
use tests::kafka::CommandOutput;
use tests::process::Node;
use tests::wait::WAIT;

use crate::registry::records::{self, SCHEMAS, schema_key, schema_value, write_entry};
use crate::registry::support::{self, Api, avro};

/// Registries before Confluent 8.2 accepted this default. The spaces must stay, because the GUID depends on them.
const INVALID_DEFAULT: &str =
    r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int", "default": null}]}"#;
const INVALID_DEFAULT_GUID: &str = "56214a23-c66f-6009-4928-02b326ab9214";

/// Runs `weir mirror COMMAND` in the target.
fn mirror(target: &Node, source: &Node, command: &str) -> CommandOutput {
    let file = source.dir.path().join("source.properties");
    std::fs::write(&file, format!("bootstrap.servers={}\n", source.bootstrap())).unwrap();
    let output = weir(&target.bootstrap(), &format!("mirror {command} --from {}", file.display()));
    assert_eq!(output.code, 0, "{output:?}");
    output
}

fn wait_for_subjects(api: &Api, expected: &Value) {
    WAIT.until_value(
        "the registry has the subjects",
        || api.get("/subjects").json(),
        |found| found == expected,
    );
}

/// Records as several generations of registries wrote them.
fn write_old_registry(there: &str) {
    records::create_schemas_topic(there);
    let old_key = r#"{"subject":"old","version":1,"magic":0,"keytype":"SCHEMA"}"#;
    write_entry(there, old_key, &schema_value("old", 1, 21, INVALID_DEFAULT));
    // Of Redpanda's two records for offset 1, the second has lost.
    for (subject, schema) in [("winner", r#""string""#), ("loser", r#""long""#)] {
        let key =
            format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1,"seq":1,"node":0}}"#);
        write_entry(there, &key, &schema_value(subject, 1, 22, schema));
    }
    write_entry(there, r#"{"keytype":"NOOP","magic":0}"#, &Value::Null);
    write_entry(there, &schema_key("thief", 1), &schema_value("thief", 1, 21, r#""bytes""#));
    write_entry(there, &schema_key("deleted", 1), &schema_value("deleted", 1, 40, r#""int""#));
    let deletion = json!({"subject": "deleted", "version": 1});
    write_entry(there, r#"{"keytype":"DELETE_SUBJECT","subject":"deleted","magic":0}"#, &deletion);
    write_entry(
        there,
        r#"{"keytype":"CONFIG","subject":null,"magic":0}"#,
        &json!({"compatibilityLevel": "FULL"}),
    );
}

/// Other registries stop at an unknown key type or field, or at a transaction.
fn assert_other_registries_can_read(there: &str) {
    let known = "subject version id schemaType references metadata ruleSet schema deleted compatibilityLevel mode \
                 tenant context";
    assert!(records::read_batches(there, SCHEMAS).iter().all(|batch| !batch.header.is_transactional()));
    for record in records::read(there, SCHEMAS) {
        let key: Value = serde_json::from_slice(record.key.as_ref().unwrap()).unwrap();
        let key_type = key["keytype"].as_str().unwrap();
        assert!(
            ["SCHEMA", "CONFIG", "MODE", "DELETE_SUBJECT", "CLEAR_SUBJECT", "CONTEXT", "NOOP"]
                .contains(&key_type)
        );
        if let Some(value) = record.value.filter(|_| key_type != "NOOP") {
            let value: serde_json::Map<String, Value> = serde_json::from_slice(&value).unwrap();
            assert!(value.keys().all(|name| known.split(' ').any(|field| field == name)), "{key} {value:?}");
        }
    }
}

#[test]
fn a_mirror_keeps_all_ids_and_a_rollback_returns_the_changes() {
    let (mut source, (target, api)) = (Node::start(&[]), support::start(&[]));
    let there = source.bootstrap();
    write_old_registry(&there);
    mirror(&target, &source, "create old --topics .*");
    wait_for_subjects(&api, &json!(["old", "winner"]));
    WAIT.until("the last record is copied", || api.get("/config").ok()["compatibilityLevel"] == "FULL");
    let old = api.get("/subjects/old/versions/1").ok();
    assert_eq!(
        [&old["id"], &old["schema"], &old["guid"]],
        [&json!(21), &json!(INVALID_DEFAULT), &json!(INVALID_DEFAULT_GUID)]
    );
    assert_eq!(api.get("/schemas/ids/21").ok()["schema"], INVALID_DEFAULT);
    assert_eq!(api.get("/schemas/ids/22").ok()["schema"], r#""string""#);
    assert_eq!(api.get("/schemas/ids/40").ok()["schema"], r#""int""#);
    // Producers that register their schema at each start can move before the cut-over.
    assert_eq!(api.register("winner", "AVRO", r#""string""#), 22);
    assert_eq!(api.register("old", "AVRO", INVALID_DEFAULT), 21);
    assert!(api.post("/subjects/new/versions", &avro(r#""float""#)).error(42205).contains("mirror"));
    api.delete("/subjects/old").error(42205);
    write_entry(&there, &schema_key("late", 1), &schema_value("late", 1, 41, r#""double""#));
    wait_for_subjects(&api, &json!(["late", "old", "winner"]));

    let notes = mirror(&target, &source, "cutover old --still 0").err;
    assert!(notes.contains("weir.registry.compatibility.level"), "{notes}");
    assert_eq!(api.register("new", "AVRO", r#""float""#), 42);
    api.register(":.team:new", "JSON", "{}");
    api.put("/config/new", &json!({"compatibility": "NONE"})).ok();
    api.put("/mode/late", &json!({"mode": "READONLY"})).ok();
    for path in ["/subjects/winner", "/subjects/old", "/subjects/old?permanent=true"] {
        api.delete(path).ok();
    }
    let paths =
        ["/schemas?deleted=true&subjectPrefix=:*:", "/subjects", "/config", "/config/new", "/mode/late"];
    let state = |api: &Api| paths.map(|path| api.get(path).ok());
    let before = state(&api);

    mirror(&target, &source, "rollback old");
    api.post("/subjects/newer/versions", &avro(r#""null""#)).error(42205);
    assert_other_registries_can_read(&there);
    let of_old_key =
        |record: &protocol::batch::Record| record.key.as_ref().unwrap().starts_with(br#"{"subject":"old""#);
    let last = records::read(&there, SCHEMAS).into_iter().rfind(of_old_key);
    assert_eq!(last.unwrap().value, None, "compaction must remove the key in its old spelling");
    source.stop();
    let returned = Api::add_to(&mut source);
    source.launch();
    returned.wait_until_ready();
    assert_eq!(state(&returned), before);
}

#[test]
fn the_commands_report_a_registry_that_is_not_moved() {
    let ((source, old), (target, api)) = (support::start(&[]), support::start(&[]));
    let here = target.bootstrap();
    old.register("orders-value", "AVRO", r#""string""#);
    weir(&source.bootstrap(), "topic create orders").out();
    let notes = |command: &str| mirror(&target, &source, command).err;
    assert!(notes("plan --topics orders").contains("add _schemas to the topics"));
    assert!(!notes("plan --topics .*").contains("schema registry"));
    assert!(notes("plan --topics .*").contains("weir.registry.compatibility.level"));

    assert_eq!(api.register("own-value", "AVRO", r#""long""#), 1);
    assert!(notes("plan --topics .*").contains("has its own _schemas"));
    assert!(
        notes("create old --topics .* --set sync.topic.configs=false")
            .contains("topic _schemas is not copied")
    );
    assert!(notes("verify old").contains("has its own _schemas"));
    assert_eq!(api.get("/subjects").ok(), json!(["own-value"]));

    weir(&here, "topic delete _schemas --force").out();
    wait_for_subjects(&api, &json!(["orders-value"]));
    assert_eq!(api.get("/schemas/ids/1").ok()["schema"], r#""string""#);
    // Without the settings of its source, the copy has a lower limit for records.
    let verified = notes("verify old --accept-differences");
    assert!(!verified.contains("schema registry") && verified.contains("max.message.bytes"), "{verified}");
    assert!(weir(&here, "config describe topic _schemas").out().contains("compact"));
}

#[test]
fn validation_settings_are_copied_only_to_a_cluster_with_a_registry() {
    let ((source, _), (with_registry, _), without) =
        (support::start(&[]), support::start(&[]), Node::start(&[]));
    let settings = ["confluent.key.schema.validation", "weir.value.schema.payload.validation"];
    weir(
        &source.bootstrap(),
        &format!("topic create orders -c {}=true -c {}=true", settings[0], settings[1]),
    )
    .out();
    assert!(mirror(&without, &source, "plan --topics orders").err.contains("1 topics validate schemas"));
    for (target, is_copied) in [(&with_registry, true), (&without, false)] {
        mirror(target, &source, "create old --topics orders");
        let describe = || weir(&target.bootstrap(), "config describe topic orders");
        let configs = WAIT.until_value("the copy exists", describe, |output| output.code == 0).out;
        assert_eq!(settings.map(|name| configs.contains(name)), [is_copied; 2], "{configs}");
        assert_eq!(target.log().contains("not copying the settings of schema validation"), !is_copied);
    }
}

#[test]
fn an_import_reports_what_the_target_refuses_and_copies_the_rest() {
    let (source, old) = support::start(&[]);
    let (target, api) = support::start(&[]);
    let write = |key: Value, value: Option<Value>| {
        let value = value.map(|it| it.to_string().into_bytes());
        records::write(&source.bootstrap(), SCHEMAS, key.to_string().as_bytes(), value.as_deref(), None);
    };
    let import = |options: &str| {
        let urls = format!("http://127.0.0.1:{} --registry http://127.0.0.1:{}", old.port, api.port);
        weir(&target.bootstrap(), &format!("schema import {urls}{options}"))
    };
    old.register("a", "AVRO", r#""int""#);
    let config = json!({"compatibilityLevel": "FULL", "validateFields": true, "compatibilityPolicy": "LOGICAL",
        "defaultRuleSet": {"enableAt": "LATER"}});
    write(json!({"keytype": "CONFIG", "subject": "a", "magic": 0}), Some(config));
    let key = json!({"keytype": "SCHEMA", "subject": "e", "version": 1, "magic": 1});
    write(key.clone(), Some(json!({"id": 2, "schemaType": "PROTOBUF", "schema": "edition = \"2023\";"})));
    let plan = import(" --dry-run");
    assert!(
        plan.code != 0 && plan.out.contains("cannot read its schema") && plan.err.contains("LOGICAL"),
        "{plan:?}"
    );

    write(key, None);
    let done = import("");
    assert!(done.code == 0 && done.err.contains("defaultRuleSet in the config of a"), "{done:?}");
    assert_eq!(api.get("/config/a").ok(), json!({"compatibilityLevel": "FULL", "validateFields": true}));
}
