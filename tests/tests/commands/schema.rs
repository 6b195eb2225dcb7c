//! Tests `weir schema`, and `weir produce` and `weir consume` with schemas, against the built-in registry.

mod import;
mod records;

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use tests::command::weir_command;
use tests::kafka::CommandOutput;
use tests::process::{Node, free_port, runtimes};
use tests::secured::Secured;
use tests::wait::WAIT;

use crate::commands::saved_files::saved;

const USER: &str = r#"{"type":"record","name":"User","fields":[{"name":"name","type":"string"}]}"#;
const AGE: &str = r#"{"name":"age","type":"int","default":0}"#;
const STATE: &str = "syntax = \"proto3\";\nenum State { NEW = 0; PAID = 1; }\n";
const ORDER: &str = "syntax = \"proto3\";\nimport \"state.proto\";\nmessage Other { bool a = 1; }\n\
                     message Order { int32 id = 1; State state = 2; }\n";

fn user_with(field: &str) -> String {
    USER.replace("}]}", &format!("}},{field}]}}"))
}

/// A node with a registry. Command lines are split at spaces, and run in a directory for their files.
struct Registry {
    node: Node,
    port: u16,
    dir: tempfile::TempDir,
}

impl Registry {
    fn start(settings: &[&str]) -> Registry {
        let port = free_port();
        let address = format!("weir.registry.address=127.0.0.1:{port}");
        let node = Node::start(&[&[address.as_str(), "offsets.topic.num.partitions=1"], settings].concat());
        let registry = Registry { node, port, dir: tempfile::tempdir().unwrap() };
        WAIT.until("the registry responds", || registry.run("schema list", "").code == 0);
        registry
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join(name), content).unwrap();
    }

    fn run(&self, line: &str, input: &str) -> CommandOutput {
        let mut command = weir_command(&self.node.bootstrap(), line);
        command
            .args(["--timeout", "60"])
            .env("WEIR_SCHEMA_REGISTRY", self.url())
            .current_dir(self.dir.path());
        runtimes::output(command, input.as_bytes())
    }

    fn out(&self, line: &str) -> String {
        self.run(line, "").out()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.out(&format!("{line} -o json"))).unwrap()
    }

    /// `arguments` are the subject and options. Returns the row of the output.
    fn register(&self, arguments: &str, format: &str, schema: &str) -> Value {
        let out = self.run(&format!("schema register {arguments} - --format {format} -o json"), schema).out();
        serde_json::from_str::<Value>(&out).unwrap()[0].take()
    }

    #[track_caller]
    fn fails(&self, line: &str, input: &str, message: &str) -> CommandOutput {
        let output = self.run(line, input);
        assert!(output.code == 1 && output.err.contains(message), "{line}: {output:?}");
        output
    }

    /// Calls the REST API, and expects success. `request` is the method and the path.
    #[track_caller]
    fn call(&self, request: &str, body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        let headers = format!("Host: 127.0.0.1:{}\r\nContent-Type: application/json", self.port);
        write!(stream, "{request} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
            .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert_eq!(response.split(' ').nth(1), Some("200"), "{request}: {response}");
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }
}

#[test]
fn versions_are_registered_checked_compared_and_deleted() {
    let weir = Registry::start(&[]);
    let row = |version, created| json!({"subject": "u-value", "version": version, "id": version, "created": created});
    assert_eq!(weir.register("u-value", "avro", USER), row(1, true));
    assert_eq!(weir.register("u-value", "avro", USER), row(1, false));
    weir.write("bad.avsc", user_with(r#"{"name":"email","type":"string"}"#));
    let checked = weir.fails("schema check u-value bad.avsc", "", "not compatible with the subject u-value");
    assert!(checked.out.contains("version 1: ") && checked.out.contains("email"), "{checked:?}");
    assert!(!weir.fails("schema register u-value bad.avsc", "", "email").err.contains("errorType"));
    assert!(weir.run("schema check u-valeu bad.avsc", "").err.contains("has no versions"));

    weir.write("good.json", user_with(AGE));
    assert_eq!(weir.json("schema check u-value good.json")["compatible"], true);
    let added = "\n+    {\"name\": \"age\", \"type\": \"int\", \"default\": 0}\n";
    assert!(weir.out("schema diff u-value --file good.json").contains(added));
    assert_eq!(weir.json("schema register u-value good.json")[0], row(2, true));
    let diff = weir.out("schema diff u-value");
    assert!(diff.starts_with("--- u-value version 1\n+++ u-value version 2\n@@ -3,5 +3,6 @@\n"), "{diff}");
    assert_eq!(weir.json("schema diff u-value 2 1")["changes"][0]["change"], "removed");
    assert_eq!(weir.out("schema diff u-value --file good.json"), "");

    // What `show` prints is the same schema.
    assert_eq!(weir.register("u-value", "avro", &weir.out("schema show u-value --version 1")), row(1, false));
    let guid = weir.json("schema show u-value")["guid"].as_str().unwrap().to_owned();
    for id in ["2", &guid] {
        let shown = weir.json(&format!("schema show --id {id}"));
        assert_eq!(shown["schema"], user_with(AGE));
        assert_eq!(shown["versions"], json!([{"subject": "u-value", "version": 2}]));
    }

    assert_eq!(weir.json("schema delete u-value --version latest --permanent")[0]["version"], 2);
    weir.fails("schema show --id 2", "", "40403");
    weir.out("schema delete u-value");
    weir.fails("schema delete u-value", "", "add --permanent");
    assert_eq!(weir.out("schema list"), "");
    assert_eq!(weir.json("schema list --deleted"), json!([{"subject": "u-value", "deleted": true}]));
    assert_eq!(weir.json("schema versions u-value --deleted")[0]["deleted"], true);
    weir.out("schema delete u-value --permanent");
    weir.fails("schema versions u-value --deleted", "", "see `weir schema list`");
}

#[test]
fn references_levels_and_modes_are_shown_and_apply() {
    let weir = Registry::start(&[]);
    weir.register("shop/state.proto", "protobuf", STATE);
    weir.register("o-value --reference state.proto=shop/state.proto", "protobuf", ORDER);
    let references = json!([{"name": "state.proto", "subject": "shop/state.proto", "version": 1}]);
    assert_eq!(weir.json("schema show o-value")["references"], references);
    assert_eq!(weir.json("schema show shop/state.proto")["referenced_by"], json!([2]));
    weir.fails("schema delete shop/state.proto", "", "42206");
    assert_eq!(weir.out("schema list --prefix shop"), "shop/state.proto\n");
    let id = |schema| weir.register("j --normalize", "json", schema)["id"].take();
    assert_eq!(id(r#"{"type":"object","title":"J"}"#), id(r#"{"title":"J","type":"object"}"#));

    let level = |line: &str| weir.json(&format!("schema compatibility {line}"))[0].take();
    assert_eq!(level("--set full"), json!({"subject": null, "level": "FULL", "inherited": false}));
    assert_eq!(level("j --set NONE"), json!({"subject": "j", "level": "NONE", "inherited": false}));
    weir.register("j", "avro", USER);
    assert_eq!(level("j --reset"), json!({"subject": "j", "level": "FULL", "inherited": true}));
    weir.call("PUT /config/k", &json!({"normalize": true, "compatibility": "NONE"}));
    assert_eq!(level("k --reset"), json!({"subject": "k", "level": "FULL", "inherited": true}));
    assert_eq!(
        weir.call("GET /config/k", &Value::Null),
        json!({"normalize": true, "compatibilityLevel": "FULL"})
    );
    let invalid = weir.call("POST /compatibility/subjects/j/versions?verbose=true", &json!({"schema": "{"}));
    assert_eq!(invalid["is_compatible"], false);
    assert_eq!(weir.json("schema mode j --set readonly")[0]["mode"], "READONLY");
    weir.fails("schema delete j", "", "42205");
    assert_eq!(weir.json("schema mode j --reset")[0]["mode"], "READWRITE");
    weir.fails("schema mode --set import", "", "42205");
    assert_eq!(weir.json("schema mode --set import --force")[0]["mode"], "IMPORT");
    for usage in ["compatibility --set sideways", "show", "show j --version 0", "mode --reset"] {
        assert_eq!(weir.run(&format!("schema {usage}"), "").code, 2, "{usage}");
    }
}

#[test]
fn a_referenced_subject_may_contain_an_at_sign() {
    let weir = Registry::start(&[]);
    weir.register("pay@eu-value", "protobuf", STATE);
    for (subject, version) in [("a", ""), ("b", "@1"), ("c", "@latest")] {
        weir.register(&format!("{subject} --reference state.proto=pay@eu-value{version}"), "protobuf", ORDER);
        assert_eq!(weir.json(&format!("schema show {subject}"))["references"][0]["subject"], "pay@eu-value");
    }
    assert_eq!(weir.run("schema register d d.proto --reference state.proto=pay@0", "").code, 2);
}

#[test]
fn commands_try_each_url_of_a_list() {
    let weir = Registry::start(&[]);
    let [down, also_down] = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
    let list = format!("--registry {down},{},{also_down}", weir.url());
    for schema in [USER.to_owned(), user_with(AGE)] {
        weir.register(&format!("u {list}"), "avro", &schema);
    }
    assert_eq!(weir.json(&format!("schema delete u --version 2 {list}"))[0]["version"], 2);
    weir.fails(&format!("schema show other {list}"), "", "40401");
    let failed = weir.fails(&format!("schema list --registry {down},{also_down}"), "", &format!("{down}: "));
    assert!(failed.err.contains(&format!("nor at {also_down}: ")), "{failed:?}");

    // A deletion that may have arrived is not sent again.
    let (broken, _) = import::proxy(weir.port, "DELETE ");
    weir.fails(&format!("schema delete u --registry {broken},{}", weir.url()), "", "cannot reach");
    assert_eq!(weir.out("schema list"), "u\n");
}

#[test]
fn a_schema_file_gives_the_same_id_in_every_form_or_a_clear_error() {
    let weir = Registry::start(&[]);
    for (file, clean) in [
        (
            "a.avsc",
            "{\n  \"type\": \"enum\", \"name\": \"E\",\n  \"doc\": \"Z\u{fc}rich\", \"symbols\": [\"A\"]\n}\n",
        ),
        ("b.PROTO", "syntax = \"proto3\"; // Z\u{fc}rich\n// A comment\nmessage M {\n  int32 a = 1;\n}\n"),
        ("c.json", "{\n  \"title\": \"Z\u{fc}rich\"\n}\n"),
    ] {
        for (index, (form, bytes)) in saved(clean).into_iter().enumerate() {
            weir.write(file, bytes);
            let row = weir.json(&format!("schema register {file} {file}"))[0].take();
            assert_eq!((&row["version"], &row["created"]), (&json!(1), &json!(index == 0)), "{file}, {form}");
        }
    }
    let unmarked: Vec<u8> = USER.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (file, bytes, message) in [
        ("x.avsc", &unmarked[..], "x.avsc: the file is binary, or UTF-16 without a byte-order mark"),
        ("x.avsc", b"{\r\n\"type\": }", "at line 2"),
        ("x.avsc", b" \r\n", "x.avsc: the file is empty"),
        ("x.avsc", &vec![b'1'; 10 << 20], "at most 4 MiB"),
        ("x.avro", b"Obj\x01\x04", "Avro data file"),
        ("x.txt", USER.as_bytes(), "add --format"),
    ] {
        weir.write(file, bytes);
        weir.fails(&format!("schema register x {file}"), "", message);
    }
}

#[test]
fn the_kafka_credentials_and_truststore_also_serve_the_registry() {
    let port = free_port();
    let address = format!("weir.registry.address=127.0.0.1:{port}");
    let cluster = Secured::start(1, &[&address, "weir.registry.security.protocol=SSL"]);
    cluster.set_user("ann", "a long password");
    cluster.administer(
        &["acl", "add", "--allow-principal", "User:ann", "--operation", "write", "--topic", "u"],
        "",
    );
    let file = cluster.client_file("ann", "SCRAM-SHA-256", "ann", "a long password");
    let append = |line: &str| {
        let mut properties = std::fs::File::options().append(true).open(cluster.dir.join(&file)).unwrap();
        writeln!(properties, "{line}").unwrap();
    };
    append(&format!("schema.registry.url=https://127.0.0.1:{port}"));
    let register =
        |subject| cluster.client(&file, &["schema", "register", subject, "-", "--format", "avro"], USER);
    WAIT.until("the user may register", || register("u-value").code == 0);
    assert!(register("other-value").err.contains("40301"));
    append("basic.auth.user.info=ann:a wrong password");
    let refused = register("u-value").err;
    assert!(refused.contains("check the credentials") && !refused.contains("wrong password"), "{refused}");
}

#[test]
fn the_audit_log_has_the_new_values_of_a_config() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let weir = Registry::start(&[&format!("weir.audit.file={}", path.display())]);
    weir.call("PUT /config/old", &json!({"alias": "new", "normalize": true}));
    let has_values = |log: &String| log.contains(r#""alias":"new""#) && log.contains(r#""normalize":true"#);
    WAIT.until_value("the change is logged", || std::fs::read_to_string(&path).unwrap(), has_values);
}
